//! Runs `raftery-load nodes`, and reads its reports.

use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, Result, bail};
use serde::Deserialize;
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};

use super::result::{Load, Parameters, WATCH_LAG_MS_MAX, WRITE_P99_MS_MAX};

#[derive(Deserialize, Debug)]
#[serde(rename_all = "lowercase")]
pub(super) enum Report {
    /// The objects are stored, and the generator waits for [`Generator::begin`].
    Prepared {},
    Began {},
    Progress {
        seconds: f64,
        writes: u64,
        write_p99_ms: f64,
        watch_lag_max_ms: f64,
    },
    Ended {},
    Outcome(Load),
}

/// The process is killed when this is dropped.
pub(super) struct Generator {
    child: Child,
    lines: Lines<BufReader<ChildStdout>>,
}

impl Generator {
    pub(super) fn start(program: &Path, parameters: &Parameters, more: &[String]) -> Result<Self> {
        let mut child = Command::new(program)
            .arg("nodes")
            .args([
                format!("-nodes={}", parameters.nodes),
                format!("-mix={}", parameters.mix.name()),
                format!("-measured={}s", parameters.seconds),
                format!("-compact-every={}s", parameters.compact_every_seconds),
                format!("-retry={}", parameters.has_faults),
                format!("-write-p99-max={WRITE_P99_MS_MAX}ms"),
                format!("-watch-lag-max={WATCH_LAG_MS_MAX}ms"),
            ])
            .args(more)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .with_context(|| format!("cannot run {}", program.display()))?;
        let output = child.stdout.take().context("the generator has no output")?;
        let lines = BufReader::new(output).lines();
        Ok(Self { child, lines })
    }

    pub(super) fn id(&self) -> Result<u32> {
        self.child.id().context("the load generator has exited")
    }

    /// Starts the warm-up.
    pub(super) fn begin(&mut self) {
        self.child.stdin = None;
    }

    /// It is safe to cancel this.
    pub(super) async fn next(&mut self) -> Result<Report> {
        match self.lines.next_line().await? {
            Some(line) => serde_json::from_str(&line)
                .with_context(|| format!("the load generator printed {line}")),
            None => bail!("the load generator ended with {}", self.child.wait().await?),
        }
    }
}
