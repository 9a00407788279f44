//! The mode `--lies`, in which disks go back to volume snapshots.

use std::collections::BTreeMap;
use std::io::{BufWriter, Write};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use raftery_sim::lies::{Tally, run};

use super::{RUNS_FOR_ALL, VIOLATIONS_MAX};

/// Runs one seed, and prints its events.
pub(super) fn repeat(seed: u64) -> ExitCode {
    let mut out = BufWriter::new(std::io::stdout().lock());
    // An error means that the pipe was closed.
    let result = run(seed, Some(&mut |line| _ = writeln!(out, "{line}")));
    let _ = match &result {
        Ok(tally) => write!(out, "{tally}"),
        Err(violation) => writeln!(out, "VIOLATED: {violation}"),
    };
    ExitCode::from(u8::from(result.is_err()))
}

/// Runs the seeds from `from` on: so many if `seeds` is given, and otherwise for the given time. Counts the
/// violations of each property.
pub(super) fn search(from: u64, seeds: Option<u64>, time: Duration) -> ExitCode {
    println!("seeds from {from}; repeat one with: LIES=1 SEED=n make sim");
    let (begun, mut sum, mut runs, mut violated) = (Instant::now(), Tally::default(), 0, 0);
    let mut by_property = BTreeMap::<_, usize>::new();
    while seeds.map_or(begun.elapsed() < time && violated < VIOLATIONS_MAX, |it| {
        runs < it
    }) {
        match run(from + runs, None) {
            Ok(tally) => sum.add(&tally),
            Err(violation) => {
                violated += 1;
                let count = by_property.entry(violation.property).or_default();
                *count += 1;
                if *count <= VIOLATIONS_MAX {
                    println!("VIOLATED: {violation}");
                }
            }
        }
        runs += 1;
    }
    print!("{sum}");
    let missing = sum.missing();
    let is_missing = runs >= RUNS_FOR_ALL && !missing.is_empty();
    if is_missing {
        println!("NEVER HAPPENED: {missing:?}");
    }
    for (property, count) in by_property {
        println!("{count:>12} violations of: {property}");
    }
    println!("{runs} seeds from {from}, {violated} violated");
    ExitCode::from(u8::from(violated > 0 || is_missing))
}
