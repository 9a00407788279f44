//! What an idle cluster with one lease costs. The disk's own counters include the journal of the file system, and
//! whatever else the machine writes meanwhile.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use raftery_proto::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
};
use raftery_rig::procfs;
use tokio::time::sleep;

use super::MEMBERS;
use crate::cluster::System;
use crate::figures::{FigureKind, Table};
use crate::programs::Programs;
use crate::runner::Runner;
use crate::wire::Connection;

const TTL_S: i64 = 60;
/// As Go's client, a third of the time to live.
pub(crate) const RENEWAL_INTERVAL: Duration = Duration::from_secs(20);
const RENEWALS: u32 = 3;
/// A new cluster prepares its files and publishes its members.
pub(crate) const SETTLE_TIME: Duration = Duration::from_secs(8);

pub(super) async fn measure(runner: &Runner, table: &mut Table) -> Result<()> {
    let measured = RENEWAL_INTERVAL * RENEWALS;
    for system in [System::Raftery, System::Etcd] {
        runner
            .progress
            .print(&format!("{system} is idle for {measured:?}"));
        let figures = observe(
            &runner.programs,
            system,
            [SETTLE_TIME, RENEWAL_INTERVAL],
            RENEWALS,
        )
        .await?;
        runner.record(table, ("one lease of a minute", system, 1), &figures, []);
    }
    Ok(())
}

/// Returns the syncs per second, the bytes per day and the share of a core of one member.
pub(crate) async fn observe(
    programs: &Programs,
    system: System,
    [settle_time, interval]: [Duration; 2],
    renewals: u32,
) -> Result<[(FigureKind, f64); 3]> {
    let (directory, measured) = (programs.directory(), interval * renewals);
    let cluster = programs.start(system, MEMBERS, &[], None).await?;
    let mut connection = Connection::open(&cluster.endpoints()[0], None).await?;
    let id = connection
        .grant(&LeaseGrantRequest { ttl: TTL_S, id: 0 })
        .await?
        .id;
    sleep(settle_time).await;
    rustix::fs::sync();
    let (disk, cpu) = (
        DiskCounters::of(directory)?,
        procfs::cpu_time(&cluster.process_ids())?,
    );
    for _ in 0..renewals {
        let mut stream = connection.keep_alive(&LeaseKeepAliveRequest { id }).await?;
        let renewed = stream.next::<LeaseKeepAliveResponse>().await?;
        ensure!(
            renewed.is_some_and(|it| it.ttl > 0),
            "the lease of {system} has expired"
        );
        sleep(interval).await;
    }
    let (after, cpu) = (
        DiskCounters::of(directory)?,
        procfs::cpu_time(&cluster.process_ids())? - cpu,
    );
    let each_second = |amount: f64| amount / measured.as_secs_f64() / MEMBERS as f64;
    Ok([
        (
            FigureKind::SyncsPerSecond,
            each_second((after.flushes - disk.flushes) as f64),
        ),
        (
            FigureKind::BytesPerDay,
            each_second((after.bytes - disk.bytes) as f64) * 86_400.0,
        ),
        (FigureKind::CoreShare, each_second(cpu.as_secs_f64())),
    ])
}

/// What a block device has done since the machine started.
#[derive(PartialEq, Debug)]
struct DiskCounters {
    bytes: u64,
    flushes: u64,
}

impl DiskCounters {
    fn of(directory: &Path) -> Result<Self> {
        let device = directory.metadata()?.dev();
        let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
        let mut device = Path::new("/sys/dev/block").join(format!("{major}:{minor}"));
        if device.join("partition").exists() {
            // Only the whole disk counts flushes.
            device.push("..");
        }
        let stat = std::fs::read_to_string(device.join("stat")).ok();
        stat.as_deref().and_then(Self::parse).with_context(|| {
            format!(
                "{} is on no block device with counters; choose another --dir, or leave `idle` out of --parts",
                directory.display()
            )
        })
    }

    /// The 7th field counts written sectors, and the 16th flushes.
    fn parse(stat: &str) -> Option<Self> {
        let field = |at: usize| stat.split_whitespace().nth(at)?.parse::<u64>().ok();
        Some(Self {
            bytes: field(6)? * 512,
            flushes: field(15)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sectors_and_flushes_are_read_from_their_fields() {
        let counters = DiskCounters::parse("  1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17\n");
        assert_eq!(
            counters,
            Some(DiskCounters {
                bytes: 3_584,
                flushes: 16
            })
        );
        assert_eq!(DiskCounters::parse("1 2 3 4 5 6 7 8 9 10 11"), None);
    }
}
