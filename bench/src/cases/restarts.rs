//! The cases with a restarted member.

use std::time::{Duration, Instant};

use anyhow::Result;
use raftery_rig::process::run;
use tokio::process::Command;

use super::trial::{Trial, read_through};
use crate::case::Column;
use crate::cluster::Cluster;
use crate::readings::Unit;

const RESTART: &str = "Restart";

impl Trial<'_> {
    pub(super) async fn restart(&mut self, keys: u64, value_bytes: u64) -> Result<()> {
        let keys = self.keys(keys);
        if self.column == Column::Limit {
            return self.bare_restart(keys * value_bytes).await;
        }
        let mut cluster = Cluster::start(self.settings(3)).await?;
        let (urls, size) = (
            cluster.endpoints(),
            format!("-keys={keys} -value-bytes={value_bytes}"),
        );
        self.fill(&urls[0], &size).await?;
        let memory = cluster.resident_bytes()? >> 20;
        let took = cluster.restart_follower().await?;
        self.note(RESTART, took.as_secs_f64() * 1e3, Unit::Millis);
        let busy = self.sizes.pause(Duration::from_secs(3)).as_millis();
        let puts = format!("{size} -connections=16 -warm-up=0s -measured={busy}ms");
        self.load(&urls.join(","), "put", &puts).await?;
        let took = cluster.restart_follower().await?;
        self.note(
            "Restart after saturated puts",
            took.as_secs_f64() * 1e3,
            Unit::Millis,
        );
        self.note("Memory of three members", memory as f64, Unit::Mebibytes);
        Ok(())
    }

    async fn bare_restart(&mut self, bytes: u64) -> Result<()> {
        let file = tempfile::NamedTempFile::new_in(self.programs.directory())?;
        std::fs::write(&file, vec![1; bytes as usize])?;
        file.as_file().sync_all()?;
        let began = Instant::now();
        run(&mut Command::new("true")).await?;
        read_through(file.path())?;
        file.as_file().sync_all()?;
        self.note(RESTART, began.elapsed().as_secs_f64() * 1e3, Unit::Millis);
        Ok(())
    }
}
