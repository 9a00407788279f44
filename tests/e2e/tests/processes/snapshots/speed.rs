//! Measures restores and snapshots of Raftery and of etcd, with the same file.

use std::ops::Range;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use etcd_client::TxnOp;
use raftery_e2e::bare::{Cluster, Node, Program};
use raftery_e2e::etcd::fill;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::procfs;
use raftery_e2e::writer::{self, Record, Writer};

use super::etcds::Etcd;
use super::{TIMEOUT, import, start_waiting};

const MEGABYTES: usize = 2_000;
const VALUE_BYTES: usize = 1_000;
const PUTS_PER_TXN: usize = 125;
const PUTS_PER_SECOND: u32 = 1_000;
/// How long the load runs before it is measured, and how long it is measured without a snapshot.
const WARM_UP: Duration = Duration::from_secs(5);
const UNDISTURBED: Duration = Duration::from_secs(10);
const RESTORE_TIMEOUT: Duration = Duration::from_secs(900);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a benchmark: CASE=snapshot-speed make soak"]
async fn restores_and_snapshots_are_timed_beside_etcd() -> Outcome {
    let chosen = std::env::var("MEGABYTES").map_or(Ok(MEGABYTES), |text| text.parse());
    let largest = chosen.context("MEGABYTES must be a number")?;
    let (etcd, directory) = (Etcd::pinned()?, tempfile::tempdir()?);
    let source = directory.path().join("source.db");
    // A backup job has a disk of its own. On the members' disk, its writes delay their syncs.
    let memory = tempfile::tempdir_in("/dev/shm")?;
    let destinations = [("memory", &memory), ("the members' disk", &directory)];
    for megabytes in [largest.div_ceil(10), largest] {
        let revision = write_file(&etcd, &source, megabytes).await?;
        for program in [Program::Etcd, Program::Raftery] {
            let (mut cluster, took) = restore(&etcd, program, &source).await?;
            let read = cluster.nodes[2].client().await?.get("any", None).await?;
            assert_eq!(
                read.header().map(|header| header.revision()),
                Some(revision)
            );
            println!("figure: {program:?}, {megabytes} MB: into three members in {took:.1?}");
            for (place, destination) in destinations {
                let saved = destination.path().join("saved.db");
                let figures = save_under_load(&etcd, &mut cluster, &saved).await?;
                println!("figure: {program:?}, {megabytes} MB, saved to {place}: {figures}");
                assert!(etcd.status(&saved).await?["revision"].as_i64() > Some(revision));
                std::fs::remove_file(&saved)?;
            }
        }
    }
    Ok(())
}

/// Saves a snapshot of etcd with values of this total size. Returns its revision.
async fn write_file(etcd: &Etcd, file: &Path, megabytes: usize) -> Result<i64> {
    let source = etcd.single(None).await?;
    let (mut rng, mut value) = (fastrand::Rng::with_seed(1), [0; VALUE_BYTES]);
    let put = |number| {
        rng.fill(&mut value);
        TxnOp::put(format!("/registry/objects/{number:08}"), value, None)
    };
    let keys = megabytes * 1_000_000 / VALUE_BYTES;
    let revision = fill(&source.nodes[0].client().await?, keys, PUTS_PER_TXN, 1, put).await?;
    etcd.save(&source.nodes[0], file).await?;
    Ok(revision)
}

/// Returns three members with the file's data, and the time from empty disks until all of them served.
async fn restore(etcd: &Etcd, program: Program, file: &Path) -> Result<(Cluster, Duration)> {
    let mut cluster = Cluster::running(program, 3)?;
    cluster.set("quota-backend-bytes", &(8_u64 << 30).to_string());
    for node in &mut cluster.nodes {
        node.unset("runtime-threads");
        node.unset("segment-bytes");
    }
    // The pages that earlier steps have left in the cache must not be written during this one.
    rustix::fs::sync();
    let began = Instant::now();
    match program {
        Program::Etcd => {
            etcd.restore(file, &cluster, &[]).await?;
            cluster.nodes.iter_mut().try_for_each(Node::start)?;
        }
        Program::Raftery => {
            start_waiting(&mut cluster).await?;
            import(&cluster.nodes[0], file, &[]).await?;
        }
    }
    cluster.wait_until_all_ready(RESTORE_TIMEOUT).await?;
    Ok((cluster, began.elapsed()))
}

/// Runs `etcdctl snapshot save` on the first member while clients write to all. Describes the effects.
async fn save_under_load(etcd: &Etcd, cluster: &mut Cluster, file: &Path) -> Result<String> {
    rustix::fs::sync();
    let writer = Writer::start(cluster.client_urls(), "load", PUTS_PER_SECOND);
    writer.wait_for_put_after(Instant::now(), TIMEOUT).await?;
    tokio::time::sleep(WARM_UP + UNDISTURBED).await;
    let node = &mut cluster.nodes[0];
    node.process()?.reset_peak_memory()?;
    let before_mib = procfs::resident_bytes(&[node.process()?.id()])? >> 20;
    let began = Instant::now();
    etcd.save(node, file).await?;
    let ended = Instant::now();
    let more_mib = node
        .process()?
        .peak_memory_mib()?
        .saturating_sub(before_mib);
    let record = writer.stop().await;
    Ok(format!(
        "out in {:.1?} as a file of {} MB, {more_mib} MiB more memory; p99 of puts {:.1?} before and {:.1?} \
         meanwhile, {} failed",
        ended - began,
        file.metadata()?.len() / 1_000_000,
        p99(&record, began - UNDISTURBED..began)?,
        p99(&record, began..ended)?,
        record.failed.values().sum::<usize>(),
    ))
}

/// Returns the 99th percentile of the puts that began in this period.
fn p99(record: &Record, period: Range<Instant>) -> Result<Duration> {
    let puts = record
        .acknowledged
        .iter()
        .filter(|put| period.contains(&put.begun));
    writer::p99(puts.map(|put| put.at - put.begun).collect()).with_context(|| record.summary())
}
