//! One run of one case on one system, and the steps that cases share.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};

use super::rented::{Limit, evict};
use crate::cli::CloudArgs;
use crate::cluster::{Cluster, ClusterSettings, System};
use crate::figures::format_three_digits;
use crate::go_load::{Outcome, execute};
use crate::programs::Programs;
use crate::progress::Progress;

pub(super) const OPERATIONS_PER_SECOND: u64 = 3_000;
/// Work in the background can end in this time.
pub(super) const SETTLE_TIME: Duration = Duration::from_secs(3);
/// No step with large data may take longer.
pub(super) const STEP_TIMEOUT: Duration = Duration::from_secs(3_600);

pub(super) struct Trial<'a> {
    pub(super) programs: &'a Programs,
    pub(super) progress: &'a Progress,
    pub(super) args: &'a CloudArgs,
    pub(super) system: System,
    pub(super) program: &'a Path,
    /// Less is better for each.
    pub(super) figures: Vec<(String, f64)>,
}

impl Trial<'_> {
    pub(super) fn note(&mut self, title: &str, value: f64) {
        (self.progress).print(&format!("  {title}: {}", format_three_digits(value)));
        self.figures.push((title.to_owned(), value));
    }

    pub(super) fn note_latency(&mut self, calls: &str, outcome: &Outcome) {
        self.note(&format!("p50 of {calls}, ms"), outcome.p50_us / 1e3);
        self.note(&format!("p99 of {calls}, ms"), outcome.p99_us / 1e3);
    }

    /// Fails unless the disk has room for so many percent of `--megabytes`.
    pub(super) fn ensure_room(&self, percent: u64) -> Result<()> {
        let space = rustix::fs::statvfs(self.programs.directory())?;
        let free = space.f_bavail * space.f_frsize / 1_000_000;
        let needed = 2_000 + self.args.megabytes * percent / 100;
        ensure!(
            needed <= free,
            "{needed} MB of disk are needed, but {free} are free; lower --megabytes"
        );
        Ok(())
    }

    pub(super) fn quota_flag(&self) -> String {
        format!(
            "--quota-backend-bytes={}",
            (self.args.megabytes * 3 + 8_000) << 20
        )
    }

    pub(super) async fn start(&self, members: usize, slowfs: Option<&Path>) -> Result<Cluster> {
        let settings = ClusterSettings {
            system: self.system,
            program: self.program,
            members,
            parent: self.programs.directory(),
            arguments: &[&self.quota_flag()],
            slowfs,
            has_proxies: slowfs.is_some(),
            certificates: None,
        };
        Cluster::start(settings).await
    }

    /// Returns the volume and the memory that a process now has.
    pub(super) fn rent(&self, id: u32) -> Result<[Limit; 2]> {
        let volume = Limit::volume(id, self.programs.directory(), OPERATIONS_PER_SECOND)?;
        Ok([volume, Limit::memory(id, self.args.memory_mib << 20)?])
    }

    /// Starts the only member again as after a reboot, on a rented machine. Returns the seconds until it serves.
    pub(super) async fn reboot(&self, cluster: &mut Cluster) -> Result<(f64, [Limit; 2])> {
        tokio::time::sleep(SETTLE_TIME).await;
        cluster.stop_member(0).await?;
        evict(cluster.directory())?;
        let began = Instant::now();
        cluster.members()[0].start()?;
        let limits = self.rent(cluster.process_ids()[0])?;
        cluster.members()[0]
            .wait_until_ready_within(STEP_TIMEOUT)
            .await?;
        Ok((began.elapsed().as_secs_f64(), limits))
    }

    /// Fails if a call fails. Each of the `options` begins with a dash.
    pub(super) async fn load(
        &self,
        endpoints: &str,
        workload: &str,
        options: &str,
    ) -> Result<Outcome> {
        let words = format!(
            "endpoints={endpoints} -workload={workload} -connections=1 -warm-up=500ms {options}"
        );
        let arguments = Vec::from_iter(words.split(" -").map(|it| format!("-{it}")));
        let outcome: Outcome = execute(&self.programs.go_load(None)?, &arguments).await?;
        if let Some(problem) = outcome.problems().next() {
            bail!("{workload}: {problem}");
        }
        Ok(outcome)
    }
}
