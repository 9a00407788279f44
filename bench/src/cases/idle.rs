//! What an idle cluster with one lease costs. The disk's own counters include the journal of the file system, and
//! whatever else the machine writes meanwhile.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use raftery_proto::etcdserverpb::{LeaseGrantRequest, LeaseKeepAliveRequest};
use raftery_rig::procfs;
use tokio::time::sleep;

use super::trial::Trial;
use crate::readings::Unit;

const MEMBERS: usize = 3;
const TTL_S: i64 = 60;
/// As Go's client, a third of the time to live.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(20);
/// A new cluster prepares its files and publishes its members.
const SETTLE_TIME: Duration = Duration::from_secs(8);

impl Trial<'_> {
    pub(super) async fn idle(&mut self) -> Result<()> {
        let (directory, measured) = (
            self.programs.directory(),
            self.sizes.pause(RENEWAL_INTERVAL),
        );
        let mut cluster = self.programs.start(self.system, MEMBERS, &[], None).await?;
        let mut connection = cluster.members()[0].connect().await?;
        let grant = LeaseGrantRequest { ttl: TTL_S, id: 0 };
        let id = connection.grant(&grant).await?.id;
        sleep(self.sizes.pause(SETTLE_TIME)).await;
        rustix::fs::sync();
        let disk = DiskCounters::of(directory)?;
        let cpu = procfs::cpu_time(&cluster.process_ids())?;
        let renewed = connection.keep_alive(&LeaseKeepAliveRequest { id }).await?;
        ensure!(renewed.ttl > 0, "the lease of {} has expired", self.system);
        sleep(measured).await;
        let after = DiskCounters::of(directory)?;
        let cpu = procfs::cpu_time(&cluster.process_ids())? - cpu;

        let each_second = |amount: f64| amount / measured.as_secs_f64() / MEMBERS as f64;
        let syncs = each_second((after.flushes - disk.flushes) as f64);
        let bytes = each_second((after.bytes - disk.bytes) as f64);
        let share = each_second(cpu.as_secs_f64());
        self.note("Syncs per second", syncs, Unit::Number);
        self.note("Written per day", bytes * 86_400.0 / 1e9, Unit::Gigabytes);
        self.note("Share of a core", share * 100.0, Unit::Percent);
        Ok(())
    }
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
                "{} is on no block device with counters; choose another --dir",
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
