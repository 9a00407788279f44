//! Searches for seeds that violate a property, or repeats a run and prints its events.

#[path = "sim/lies.rs"]
mod lies;

use std::io::{BufWriter, Write};
use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use raftery_sim::hours::sound_hour;
use raftery_sim::{FIRST_CLOUD_SEED, Options, Report, Violation, run, run_traced};

const HELP: &str = "\
Searches for seeds that violate a property, or repeats a run and prints its events.

  sim                          new seeds for 180 s, one thread per core
  sim --seconds 20             new seeds for 20 s
  sim --seeds 10000 --from 1   the given seeds
  sim --seed 17                one seed, printing each event (--quiet: only the result)
  sim --hours 1000 [--from 1]  hours of sound clusters, in which no member may be blamed
  sim --lies [OPTIONS]         disks go back to volume snapshots; takes the first three forms' options

Seeds from 1000000000000000 on run in a cloud, with slow links and greedy clients. A search
for new seeds spends half of its time on those. Seeds from 800000000000000 to 899999999999999
begin with a staged import.

--events N sets the length of the phase with faults (default 10000). The exit code is 1 if a
property was violated, or if a kind of fault never happened in 1,000 new runs or more.";
/// After this many runs, every kind of fault should have happened.
const RUNS_FOR_ALL: u64 = 1_000;
const PROGRESS_EVERY: Duration = Duration::from_secs(10);
/// The search ends after this many violations.
const VIOLATIONS_MAX: usize = 20;

struct Search {
    from: u64,
    /// The seed after the last one; `u64::MAX` if the search is limited by time.
    end: u64,
    until: Option<Instant>,
    events: u64,
    next: AtomicU64,
    stops: AtomicBool,
    sum: Mutex<Sum>,
}

#[derive(Default)]
struct Sum {
    runs: u64,
    report: Report,
    violations: Vec<Violation>,
}

fn main() -> ExitCode {
    let words: Vec<String> = std::env::args().skip(1).collect();
    if words.iter().any(|word| word == "--help") {
        println!("{HELP}");
        return ExitCode::SUCCESS;
    }
    let number = |name: &str| -> Option<u64> {
        let place = words.iter().position(|word| word == name)?;
        let value = words.get(place + 1).and_then(|word| word.parse().ok());
        Some(value.unwrap_or_else(|| panic!("{name} requires a number")))
    };
    if words.iter().any(|word| word == "--lies") {
        return match number("--seed") {
            Some(seed) => lies::repeat(seed),
            None => lies::search(
                number("--from").unwrap_or_else(new_seed),
                number("--seeds"),
                Duration::from_secs(number("--seconds").unwrap_or(180)),
            ),
        };
    }
    let events = number("--events").unwrap_or(10_000);
    if let Some(seed) = number("--seed") {
        return repeat(
            Options::new(seed, events),
            words.iter().any(|word| word == "--quiet"),
        );
    }
    let from = number("--from").unwrap_or_else(new_seed);
    if let Some(hours) = number("--hours") {
        return live_through(from, hours);
    }
    let seconds = number("--seconds").unwrap_or(180);
    let seeds = number("--seeds");
    search(&Search {
        from,
        end: seeds.map_or(u64::MAX, |seeds| from + seeds),
        until: (seeds.is_none()).then(|| Instant::now() + Duration::from_secs(seconds)),
        events,
        next: AtomicU64::new(from),
        stops: AtomicBool::new(false),
        sum: Mutex::default(),
    })
}

/// A seed that is short enough to type and leaves room for the seeds of a day.
fn new_seed() -> u64 {
    fastrand::u64(1..1 << 40)
}

fn repeat(options: Options, is_quiet: bool) -> ExitCode {
    let mut out = BufWriter::new(std::io::stdout().lock());
    let result = if is_quiet {
        run(options)
    } else {
        run_traced(options, &mut |line| {
            // An error means that the pipe was closed.
            let _ = writeln!(out, "{line}");
        })
    };
    let _ = match &result {
        Ok(report) => writeln!(out, "{report:#?}"),
        Err(violation) => writeln!(out, "VIOLATED: {violation}"),
    };
    if result.is_ok() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

fn live_through(from: u64, hours: u64) -> ExitCode {
    let (mut hand_overs, mut violated) = (0, 0);
    for (seed, done) in (from..).zip(1..=hours) {
        match sound_hour(seed) {
            Ok(count) => hand_overs += count,
            Err(violation) => {
                violated += 1;
                println!("VIOLATED: {violation}");
            }
        }
        if done % 20 == 0 || done == hours {
            println!("{done} hours from seed {from}: {hand_overs} hand-overs, {violated} violated");
        }
    }
    ExitCode::from(u8::from(violated > 0))
}

fn search(search: &Search) -> ExitCode {
    let begun = Instant::now();
    println!("seeds from {}, {} events each", search.from, search.events);
    let threads = thread::available_parallelism().map_or(1, usize::from);
    thread::scope(|scope| {
        let workers: Vec<_> = (0..threads).map(|_| scope.spawn(|| work(search))).collect();
        let mut shown = Instant::now();
        while !workers.iter().all(thread::ScopedJoinHandle::is_finished) {
            thread::sleep(Duration::from_millis(100));
            if shown.elapsed() >= PROGRESS_EVERY {
                shown = Instant::now();
                progress(search, begun);
            }
        }
    });
    progress(search, begun);
    let sum = search.sum.lock().expect("no thread panics");
    let Sum {
        runs,
        report,
        violations,
    } = &*sum;
    for (kind, count) in report.work().chain(report.faults.kinds()) {
        println!("{count:>12} {kind}");
    }
    for violation in violations {
        println!("VIOLATED: {violation}");
    }
    let missing: Vec<_> = report.missing().collect();
    let is_missing = search.until.is_some() && *runs >= RUNS_FOR_ALL && !missing.is_empty();
    if is_missing {
        println!("NEVER HAPPENED: {missing:?}");
    }
    if violations.is_empty() && !is_missing {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

fn work(search: &Search) {
    // The time that this thread has spent outside of clouds, and in them.
    let mut spent = [Duration::ZERO; 2];
    while !search.stops.load(Ordering::Relaxed)
        && search.until.is_none_or(|until| Instant::now() < until)
    {
        let seed = search.next.fetch_add(1, Ordering::Relaxed);
        if seed >= search.end {
            return;
        }
        let is_cloud = search.until.is_some() && spent[1] < spent[0];
        let seed = seed + u64::from(is_cloud) * FIRST_CLOUD_SEED;
        let begun = Instant::now();
        let result = run(Options::new(seed, search.events));
        spent[usize::from(is_cloud)] += begun.elapsed();
        let mut sum = search.sum.lock().expect("no thread panics");
        sum.runs += 1;
        match result {
            Ok(report) => sum.report.add(&report),
            Err(violation) => {
                println!("VIOLATED: {violation}");
                sum.violations.push(violation);
                if sum.violations.len() >= VIOLATIONS_MAX {
                    search.stops.store(true, Ordering::Relaxed);
                }
            }
        }
    }
}

fn progress(search: &Search, begun: Instant) {
    let sum = search.sum.lock().expect("no thread panics");
    let seconds = begun.elapsed().as_secs_f64();
    #[expect(clippy::cast_precision_loss, reason = "only displayed")]
    let rate = sum.report.events as f64 / seconds;
    println!(
        "{seconds:>6.0} s: {} seeds, {} events ({rate:.0}/s), {:.0} h simulated, {} violated",
        sum.runs,
        sum.report.events,
        sum.report.elapsed.as_secs_f64() / 3600.0,
        sum.violations.len()
    );
}
