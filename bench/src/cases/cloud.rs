//! The cases with single puts and gets.

use std::time::Duration;

use anyhow::{Context, Result};
use raftery_rig::proxy::{Link, Shape};
use raftery_rig::slowfs::Fault;

use super::rented::Limit;
use super::trial::{OPERATIONS_PER_SECOND, SETTLE_TIME, Trial};
use crate::readings::Unit;

const SYNC_MS: u32 = 1;

impl Trial<'_> {
    pub(super) async fn zones(&mut self, round_trip_ms: f64) -> Result<()> {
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
        tokio::time::sleep(SETTLE_TIME).await;
        for (role, index) in [("the leader", leader), ("a follower", (leader + 1) % 3)] {
            for (call, sync_ms) in [("put", SYNC_MS), ("get", 0)] {
                let outcome = self
                    .load(&urls[index], &format!("paced-{call}"), size)
                    .await?;
                let limit = round_trip_ms + f64::from(sync_ms);
                self.note(
                    &format!("{call} at {role} (limit {limit} ms)"),
                    outcome.p50_us / 1e3,
                    Unit::Millis,
                );
            }
        }
        Ok(())
    }

    pub(super) async fn small_volume(&mut self) -> Result<()> {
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
        self.note_latency("puts", &outcome);
        Ok(())
    }

    pub(super) async fn large_values(&mut self) -> Result<()> {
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
        self.note_latency("puts", &outcome);
        for (title, way) in [
            ("bytes on the volume for each", "Total"),
            ("of them written", "Write"),
            ("of them discards of deleted files", "Discard"),
        ] {
            self.note(
                title,
                volume.moved_bytes(way)? / (60.0 * 20e6),
                Unit::Number,
            );
        }
        Ok(())
    }

    pub(super) async fn cold_data(&mut self) -> Result<()> {
        let megabytes = self.megabytes;
        // In etcd, a value of 4 kB takes two pages.
        self.ensure_room(if self.system.is_raftery() { 110 } else { 220 })?;
        let mut cluster = self.start(1, None).await?;
        let url = &cluster.endpoints()[0];
        let all = format!("-keys={} -value-bytes=4000", megabytes * 250);
        self.load(url, "fill", &all).await?;
        let (seconds, [volume, _memory]) = self.reboot(&mut cluster).await?;
        self.note("cold start", seconds, Unit::Seconds);
        self.note(
            "share of the values read for it",
            volume.moved_bytes("Read")? / 1e4 / megabytes as f64,
            Unit::Percent,
        );
        for (kind, keys) in [("warm", "-keys=100"), ("cold", &all)] {
            let gets = format!("{keys} -callers=32 -measured=4s");
            let (_, puts) = tokio::try_join!(
                self.load(url, "get", &gets),
                self.load(url, "paced-put", "-keys=1 -rate=100 -measured=4s")
            )?;
            self.note(
                &format!("put beside {kind} gets"),
                puts.p50_us / 1e3,
                Unit::Millis,
            );
        }
        Ok(())
    }
}
