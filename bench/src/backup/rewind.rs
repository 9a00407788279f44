//! `backup --rewind`: the time and the memory that 1,000 deleted keys need to return.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use raftery_rig::process::{Process, run};

use super::runner::{BackupProcess, raftery};
use crate::cli::BackupArgs;
use crate::cluster::Cluster;
use crate::programs::Programs;
use crate::wire::Connection;

/// The prefix of the first 1,000 keys.
const PREFIX: &str = "bench/00000";
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Prints a line for each round from the cluster, and then for each round from the backup.
pub(super) async fn measure(
    args: &BackupArgs,
    programs: &Programs,
    cluster: &Cluster,
) -> Result<()> {
    let mut backup = BackupProcess::start(args, programs, cluster, &[])?;
    backup.wait_for("verifiedAt").await?;
    backup.process.kill()?;
    let mut member = Connection::open(&cluster.endpoints()[0], None).await?;
    let status = member.status().await?;
    let revision = status.header.context("no header")?.revision;
    let command = |line: String| {
        let mut command = raftery(args, programs, cluster)?;
        command.args(line.split(' '));
        anyhow::Ok(command)
    };
    let megabytes = u64::from(args.size.keys) * u64::from(args.size.value_bytes) / 1_000_000;
    for source in ["cluster", "backup"] {
        if source == "backup" {
            run(&mut command(format!("compact {}", revision + 1))?.into()).await?;
        }
        for _ in 0..args.rounds {
            run(&mut command(format!("del {PREFIX} --prefix"))?.into()).await?;
            let directory = tempfile::tempdir_in(programs.directory())?;
            let mut rewind = command(format!(
                "rewind --prefix {PREFIX} --revision {revision} --yes"
            ))?;
            rewind.arg("--plan").arg(directory.path().join("plan"));
            if source == "backup" {
                rewind.arg("--backup").arg(&backup.destination);
                rewind.arg("--scratch-dir").arg(directory.path());
            }
            let (seconds, mib) = time(&rewind, &directory.path().join("log")).await?;
            println!(
                "1000 keys from a {source} of {megabytes} MB: {seconds:.1} s, at most {mib} MiB"
            );
        }
    }
    Ok(())
}

/// Returns the seconds and the peak memory in MiB.
async fn time(rewind: &Command, log: &Path) -> Result<(f64, u64)> {
    let (began, mut mib) = (Instant::now(), 0);
    let mut process = Process::start("the rewind", rewind, log)?;
    while process.exit_status()?.is_none() {
        mib = process.peak_memory_mib().unwrap_or(mib);
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let output = process.output();
    ensure!(
        output.contains("Rewound 1000 of 1000"),
        "the rewind did not return 1000 keys: {output}"
    );
    Ok((began.elapsed().as_secs_f64(), mib))
}
