//! One run of one case on one system, and the steps that cases share.

use std::io::BufReader;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};

use crate::case::{Column, Sizes};
use crate::cluster::{Cluster, ClusterSettings, System};
use crate::fault_case::FaultCase;
use crate::faults::FaultTrial;
use crate::go_load::{Outcome, execute};
use crate::programs::Programs;
use crate::progress::Progress;
use crate::readings::{PutRateTimeline, Reading, Unit};

/// Work in the background can end in this time.
const SETTLE_TIME: Duration = Duration::from_secs(3);
/// No step with large data may take longer.
pub(super) const STEP_TIMEOUT: Duration = Duration::from_secs(3_600);

pub(super) struct Trial<'a> {
    pub(super) programs: Programs,
    pub(super) progress: &'a Progress,
    pub(super) sizes: Sizes,
    pub(super) megabytes: u64,
    pub(super) column: Column,
    pub(super) system: System,
    pub(super) program: PathBuf,
    pub(super) readings: Vec<Reading>,
}

impl Trial<'_> {
    pub(super) fn note(&mut self, name: &str, value: f64, unit: Unit) {
        self.progress
            .print(&format!("  {name}: {}", unit.show(value)));
        self.readings.push(Reading {
            name: name.to_owned(),
            value,
            unit,
        });
    }

    /// Lowers a number of keys in a smoke test.
    pub(super) fn keys(&self, full: u64) -> u64 {
        full / if self.sizes.is_quick { 100 } else { 1 }
    }

    /// Fails unless the disk has room for so many percent of `--megabytes`.
    pub(super) fn ensure_room(&self, percent: u64) -> Result<()> {
        let space = rustix::fs::statvfs(self.programs.directory())?;
        let free = space.f_bavail * space.f_frsize / 1_000_000;
        let needed = 2_000 + self.megabytes * percent / 100;
        ensure!(
            needed <= free,
            "{needed} MB of disk are needed, but {free} are free; free some, or lower --megabytes"
        );
        Ok(())
    }

    pub(super) fn quota_flag(&self) -> String {
        format!(
            "--quota-backend-bytes={}",
            (self.megabytes * 3 + 8_000) << 20
        )
    }

    pub(super) fn settings(&self, members: usize) -> ClusterSettings<'_> {
        ClusterSettings {
            system: self.system,
            program: &self.program,
            members,
            parent: self.programs.directory(),
            arguments: &[],
            slowfs: None,
            has_proxies: false,
            certificates: self.programs.certificates.as_ref(),
        }
    }

    /// Starts one member with room for `--megabytes`.
    pub(super) async fn start_single(&self) -> Result<Cluster> {
        let settings = ClusterSettings {
            arguments: &[&self.quota_flag()],
            ..self.settings(1)
        };
        Cluster::start(settings).await
    }

    /// Writes each key once, and lets the background work end.
    pub(super) async fn fill(&self, url: &str, size: &str) -> Result<()> {
        self.load(url, "fill", size).await?;
        tokio::time::sleep(self.sizes.pause(SETTLE_TIME)).await;
        Ok(())
    }

    pub(super) async fn fault(&mut self, case: FaultCase) -> Result<Option<PutRateTimeline>> {
        let trial = FaultTrial::start(&self.programs, self.sizes, case, self.column).await?;
        let (figures, timeline) = trial.run().await?;
        for (name, value, unit) in figures {
            self.note(name, value, unit);
        }
        Ok(timeline)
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
        let outcome: Outcome = execute(&self.programs.go_load()?, &arguments).await?;
        if let Some(problem) = outcome.problems().next() {
            bail!("{workload}: {problem}");
        }
        Ok(outcome)
    }
}

pub(super) async fn wait_until_listening(urls: &[String]) -> Result<()> {
    let began = Instant::now();
    for url in urls {
        while let Err(error) = std::net::TcpStream::connect(url.trim_start_matches("http://")) {
            ensure!(
                began.elapsed() < Duration::from_secs(60),
                "no server listens at {url}: {error}"
            );
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
    Ok(())
}

/// Reads a file once, which also loads it into the page cache.
pub(super) fn read_through(path: &Path) -> Result<()> {
    let mut file = BufReader::with_capacity(1 << 18, std::fs::File::open(path)?);
    std::io::copy(&mut file, &mut std::io::sink())?;
    Ok(())
}
