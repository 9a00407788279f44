//! `backup`: the recovery point and the memory of a continuous backup, and what it costs the cluster.

mod rewind;
pub(crate) mod runner;

use std::collections::HashMap;
use std::process::ExitCode;
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use raftery_rig::procfs;
use raftery_rig::writer::{Pace, Settings, Writer};

use self::runner::BackupProcess;
use crate::cli::BackupArgs;
use crate::cluster::{Cluster, System};
use crate::figures::Spread;
use crate::keys::Keys;
use crate::load::{LoadGenerator, RunSettings};
use crate::programs::Programs;
use crate::progress::Progress;
use crate::wire::Connection;
use crate::workload::Workload;
use crate::writer::Puts;

/// The callers of the constant load. Each has one request at a time.
const CALLERS: usize = 256;
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Those of the first base, of its chain, and of the second base.
const VERIFICATIONS_MIN: usize = 3;
const VERIFICATIONS_TIMEOUT: Duration = Duration::from_secs(300);
/// One interval of the backup, so that each measurement has an upload.
const FULL_LOAD_TIME: Duration = Duration::from_secs(10);

/// Prints one line for each amount of data, and one for the throughput.
pub(crate) async fn backup(args: BackupArgs) -> Result<ExitCode> {
    let progress = Progress::start();
    let programs = Programs::new(args.paths.clone())?;
    if args.rewind {
        progress.print(&format!("writing and backing up {} keys", args.size.keys));
        let (cluster, ..) = filled_cluster(&args, &programs, args.size.keys).await?;
        rewind::measure(&args, &programs, &cluster).await?;
        return Ok(ExitCode::SUCCESS);
    }
    let mut lines = Vec::new();
    for keys in [args.size.keys, 10 * args.size.keys] {
        progress.print(&format!("{keys} keys, {} puts a second", args.rate));
        lines.push(follow(&args, &programs, keys).await?);
    }
    let (mut without, mut with, mut percent) = (Vec::new(), Vec::new(), Vec::new());
    for round in 0..args.rounds as usize {
        // So neither case always runs first.
        for has_backup in [round % 2 == 0, round % 2 == 1] {
            let (rate, word) = match has_backup {
                true => (&mut with, "with"),
                false => (&mut without, "without"),
            };
            rate.push(throughput(&args, &programs, has_backup).await?);
            progress.print(&format!(
                "full load {word} backup: {:.0} puts a second",
                rate[round]
            ));
        }
        percent.push(100.0 * (with[round] / without[round] - 1.0));
    }
    let show = |values: &[f64], show: fn(f64) -> String| {
        let spread = Spread::of(values).context("no round has run")?;
        anyhow::Ok(spread.show(show))
    };
    println!("{}", lines.join("\n"));
    println!(
        "puts a second at full load, median (range): {} without backup, {} with it, {}",
        show(&without, |rate| format!("{rate:.0}"))?,
        show(&with, |rate| format!("{rate:.0}"))?,
        show(&percent, |percent| format!("{percent:+.1} %"))?,
    );
    Ok(ExitCode::SUCCESS)
}

async fn filled_cluster(
    args: &BackupArgs,
    programs: &Programs,
    count: u32,
) -> Result<(Cluster, LoadGenerator, Rc<Keys>)> {
    let cluster = programs
        .start(
            System::Raftery,
            3,
            &["--quota-backend-bytes=8589934592"],
            None,
        )
        .await?;
    let keys = Rc::new(Keys::incompressible(
        count as usize,
        args.size.value_bytes as usize,
    ));
    let connections = args.size.connections as usize;
    let load =
        LoadGenerator::connect(&cluster.endpoints(), None, connections, Rc::clone(&keys)).await?;
    load.fill().await?;
    Ok((cluster, load, keys))
}

/// Backs up a cluster under a constant load, until a second base is verified.
async fn follow(args: &BackupArgs, programs: &Programs, count: u32) -> Result<String> {
    let (cluster, _, keys) = filled_cluster(args, programs, count).await?;
    let load = start_writer(cluster.endpoints(), keys, args.rate).await?;
    let base_interval = format!("--base-interval={}ms", args.seconds.as_millis() / 2);
    let backup = BackupProcess::start(args, programs, &cluster, &[&base_interval])?;
    backup.wait_for("recoverableUntil").await?;
    let (began, puts_before) = (Instant::now(), load.acknowledged());
    let cpu_before = procfs::cpu_time(&[backup.process.id()])?;
    let (mut worst_lag, mut verifications) = (0.0_f64, Vec::new());
    while began.elapsed() < args.seconds || verifications.len() < VERIFICATIONS_MIN {
        let status = backup.status().await?;
        ensure!(
            began.elapsed() < args.seconds + VERIFICATIONS_TIMEOUT,
            "no second base was verified: {status}"
        );
        worst_lag = worst_lag.max(
            status["lagSeconds"]
                .as_f64()
                .context("the status has no lag")?,
        );
        verifications.extend(status["verifiedAt"].as_str().map(str::to_owned));
        verifications.dedup();
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let cpu = procfs::cpu_time(&[backup.process.id()])? - cpu_before;
    load.history().check_no_failure()?;
    Ok(format!(
        "{count} keys, {:.0} puts a second for {:.0} s, {} verifications: recovery point at most {worst_lag:.1} s \
         old; the backup used at most {} MiB, and {:.0} % of a core",
        (load.acknowledged() - puts_before) as f64 / began.elapsed().as_secs_f64(),
        began.elapsed().as_secs_f64(),
        verifications.len(),
        backup.process.peak_memory_mib()?,
        100.0 * cpu.div_duration_f64(began.elapsed()),
    ))
}

/// Puts random keys at a constant rate. The callers share one connection to each member.
async fn start_writer(endpoints: Vec<String>, keys: Rc<Keys>, rate: u32) -> Result<Writer> {
    let mut shared = HashMap::new();
    for endpoint in &endpoints {
        shared.insert(endpoint.clone(), Connection::open(endpoint, None).await?);
    }
    let values = Rc::clone(&keys);
    let key = move || keys.key(fastrand::usize(..keys.count()));
    let puts = Puts {
        key: Box::new(move |_| String::from_utf8_lossy(&key()).into_owned()),
        value: Box::new(move |_| values.value(&mut fastrand::Rng::new())),
        shared,
    };
    let settings = Settings {
        clients: CALLERS,
        pace: Pace::Sequential(rate),
        timeout: Duration::MAX,
    };
    Ok(puts.start(endpoints, settings))
}

/// Returns the most puts a second that a new cluster takes.
async fn throughput(args: &BackupArgs, programs: &Programs, has_backup: bool) -> Result<f64> {
    let (cluster, load, _) = filled_cluster(args, programs, args.size.keys).await?;
    let mut backup = None;
    if has_backup {
        let started = backup.insert(BackupProcess::start(
            args,
            programs,
            &cluster,
            &["--base-bytes=8GiB"],
        )?);
        started.wait_for("verifiedAt").await?;
    }
    let plan = RunSettings {
        workload: Workload::Put,
        callers: Workload::Put.default_callers(),
        warm_up: args.size.warm_up,
        measured: FULL_LOAD_TIME,
    };
    let outcome = load.run(plan, &cluster.process_ids()).await?;
    ensure!(outcome.errors == 0, "{}", outcome.problems().join("; "));
    if let Some(backup) = &backup {
        backup.status().await?;
    }
    Ok(outcome.per_second())
}
