//! What each case of `cloud` measures.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use raftery_rig::proxy::{Link, Shape};
use raftery_rig::slowfs::Fault;

use super::rented::{Limit, evict};
use crate::cli::CloudCase;
use crate::cluster::{Cluster, ClusterSettings, System};
use crate::go_load::{Outcome, execute};
use crate::programs::Programs;

const SYNC_MS: u32 = 1;
const OPERATIONS_PER_SECOND: u64 = 3_000;
/// Work in the background can end in this time.
const SETTLE_TIME: Duration = Duration::from_secs(3);

/// One case on one system.
pub(super) struct Trial<'a> {
    pub(super) programs: &'a Programs,
    pub(super) system: System,
    pub(super) program: &'a Path,
    pub(super) megabytes: u64,
    pub(super) memory_mib: u64,
    /// The same titles in the same order for each system, up to a failure.
    pub(super) figures: Vec<(String, f64)>,
}

impl Trial<'_> {
    pub(super) async fn run(&mut self, case: CloudCase) -> Result<()> {
        match case {
            CloudCase::NearZones => self.zones(1.5).await,
            CloudCase::FarZones => self.zones(4.0).await,
            CloudCase::SmallVolume => self.small_volume().await,
            CloudCase::ColdData => self.cold_data().await,
            CloudCase::LargeValues => self.large_values().await,
        }
    }

    async fn zones(&mut self, round_trip_ms: f64) -> Result<()> {
        let mut cluster = self.start(3, Some(&self.programs.slowfs(None)?)).await?;
        cluster.network()?.set_all(Link::Shaped(Shape {
            delay: Duration::from_secs_f64(round_trip_ms / 2e3),
            is_precise: true,
            ..Shape::default()
        }));
        let mut leader = None;
        for (index, member) in cluster.members().iter_mut().enumerate() {
            let sync = Duration::from_millis(SYNC_MS.into());
            member.disk()?.inject(Fault::SlowSyncs(sync))?;
            if member.read_metric("etcd_server_is_leader").await? > 0.0 {
                leader = Some(index);
            }
        }
        let (leader, urls) = (leader.context("no member leads")?, cluster.endpoints());
        let size = "-keys=1000 -value-bytes=1024 -rate=500 -measured=3s";
        self.load(&urls[leader], "fill", size).await?;
        for (role, index) in [("the leader", leader), ("a follower", (leader + 1) % 3)] {
            for (call, sync_ms) in [("put", SYNC_MS), ("get", 0)] {
                let outcome = self
                    .load(&urls[index], &format!("paced-{call}"), size)
                    .await?;
                let limit = round_trip_ms + f64::from(sync_ms);
                let title =
                    format!("Round trip {round_trip_ms} ms: {call} at {role}, ms (limit {limit})");
                self.figures.push((title, outcome.p50_us / 1e3));
            }
        }
        Ok(())
    }

    async fn small_volume(&mut self) -> Result<()> {
        let cluster = self.start(3, None).await?;
        let rent = |id| Limit::volume(id, cluster.directory(), 500);
        let _volumes: Vec<_> = cluster
            .process_ids()
            .into_iter()
            .map(rent)
            .collect::<Result<_>>()?;
        let size = "-keys=10000 -value-bytes=2048 -rate=1000 -measured=20s -connections=3";
        let outcome = self
            .load(&cluster.endpoints().join(","), "paced-put", size)
            .await?;
        self.note_latency("500 operations a second", &outcome);
        Ok(())
    }

    async fn large_values(&mut self) -> Result<()> {
        let cluster = self.start(1, None).await?;
        let url = &cluster.endpoints()[0];
        let size = "-keys=2000 -value-bytes=100000 -rate=200 -measured=60s -warm-up=0s";
        self.load(url, "fill", size).await?;
        tokio::time::sleep(SETTLE_TIME).await;
        let volume = Limit::volume(
            cluster.process_ids()[0],
            cluster.directory(),
            OPERATIONS_PER_SECOND,
        )?;
        let outcome = self.load(url, "paced-put-and-compact", size).await?;
        self.note_latency("20 MB/s of 100 kB values", &outcome);
        let title = "20 MB/s of 100 kB values: bytes on the volume for each".to_owned();
        self.figures
            .push((title, volume.moved_bytes("Total")? / (60.0 * 20e6)));
        Ok(())
    }

    async fn cold_data(&mut self) -> Result<()> {
        let (megabytes, space) = (
            self.megabytes,
            rustix::fs::statvfs(self.programs.directory())?,
        );
        let free = space.f_bavail * space.f_frsize / 1_000_000;
        // In etcd, a value of 4 kB takes two pages.
        let needed = 2_000 + megabytes * if self.system.is_raftery() { 11 } else { 22 } / 10;
        ensure!(
            needed <= free,
            "{needed} MB of disk are needed, but {free} are free; lower --megabytes"
        );
        let mut cluster = self.start(1, None).await?;
        let url = &cluster.endpoints()[0];
        let all = format!("-keys={} -value-bytes=4000", megabytes * 250);
        self.load(url, "fill", &all).await?;
        tokio::time::sleep(SETTLE_TIME).await;
        cluster.stop_member(0).await?;
        evict(cluster.directory())?;

        let began = Instant::now();
        cluster.members()[0].start()?;
        let id = cluster.process_ids()[0];
        let volume = Limit::volume(id, cluster.directory(), OPERATIONS_PER_SECOND)?;
        let _memory = Limit::memory(id, self.memory_mib << 20)?;
        cluster.members()[0].wait_until_ready().await?;
        let subject = format!("{megabytes} MB in {} MiB", self.memory_mib);
        let percent = volume.moved_bytes("Read")? / 1e4 / megabytes as f64;
        self.figures.extend([
            (
                format!("{subject}: cold start, s"),
                began.elapsed().as_secs_f64(),
            ),
            (format!("{subject}: read for it, % of the values"), percent),
        ]);
        for (kind, keys) in [("warm", "-keys=100"), ("cold", &all)] {
            let gets = format!("{keys} -callers=32 -measured=4s");
            let (_, puts) = tokio::try_join!(
                self.load(url, "get", &gets),
                self.load(url, "paced-put", "-keys=1 -rate=100 -measured=4s")
            )?;
            let title = format!("{subject}: put beside {kind} gets, ms");
            self.figures.push((title, puts.p50_us / 1e3));
        }
        Ok(())
    }

    fn note_latency(&mut self, subject: &str, outcome: &Outcome) {
        self.figures.extend([
            (format!("{subject}: put, ms"), outcome.p50_us / 1e3),
            (format!("{subject}: p99 of puts, ms"), outcome.p99_us / 1e3),
        ]);
    }

    async fn start(&self, members: usize, slowfs: Option<&Path>) -> Result<Cluster> {
        let quota = format!(
            "--quota-backend-bytes={}",
            (self.megabytes * 3 + 8_000) << 20
        );
        let settings = ClusterSettings {
            system: self.system,
            program: self.program,
            members,
            parent: self.programs.directory(),
            arguments: &[&quota],
            slowfs,
            has_proxies: slowfs.is_some(),
            certificates: None,
        };
        Cluster::start(settings).await
    }

    async fn load(&self, endpoints: &str, workload: &str, options: &str) -> Result<Outcome> {
        let words = format!(
            "-endpoints={endpoints} -workload={workload} -connections=1 -warm-up=500ms {options}"
        );
        let arguments = Vec::from_iter(words.split(' ').map(str::to_owned));
        let outcome: Outcome = execute(&self.programs.go_load(None)?, &arguments).await?;
        if let Some(problem) = outcome.problems().next() {
            bail!("{workload}: {problem}");
        }
        Ok(outcome)
    }
}
