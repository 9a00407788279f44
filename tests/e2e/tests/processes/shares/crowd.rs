//! Many of etcd's Go clients at one member, each with its own connection. The program is in hack/tools/crowd.

use std::path::PathBuf;
use std::process::Stdio;

use anyhow::{Context, Result, bail, ensure};
use raftery_e2e::bare::Node;
use raftery_e2e::environment::checkout;
use raftery_e2e::pki::Credentials;
use raftery_e2e::process;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};

/// Stays below the limit on open files that the tests need.
const CLIENTS_MAX: u64 = 16_000;

/// Dropping it closes all connections.
pub(super) struct Crowd {
    program: Child,
    reports: Lines<BufReader<ChildStdout>>,
}

/// Who a client is, and what it holds besides its connection.
#[derive(Default, Serialize)]
pub(super) struct Profile {
    prefix: String,
    has_watch: bool,
    has_lease: bool,
    ca: PathBuf,
    cert: PathBuf,
    key: PathBuf,
    user: &'static str,
    password: &'static str,
}

#[derive(Debug, Deserialize)]
pub(super) struct Report {
    served: u64,
    error: Option<String>,
    /// The admitted clients that have ever lost their connection or a stream.
    pub(super) interrupted: u64,
    /// The events that all watches have received.
    pub(super) events: usize,
}

impl Crowd {
    pub(super) async fn at(node: &Node) -> Result<Self> {
        let path = process::run(&mut Command::new(checkout("hack/tools/crowd.sh"))).await?;
        let mut program = Command::new(path.trim())
            .arg(node.client_url())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let reports = BufReader::new(program.stdout.take().context("no output")?).lines();
        Ok(Self { program, reports })
    }

    pub(super) async fn add(&mut self, count: u64, profile: &Profile) -> Result<()> {
        let command = json!({"verb": "add", "count": count, "profile": profile});
        self.run(&command).await.map(drop)
    }

    /// Returns how many clients were added, and what happened to the next one.
    pub(super) async fn add_until_failure(&mut self, profile: &Profile) -> Result<(u64, String)> {
        let command = json!({"verb": "add", "count": CLIENTS_MAX, "profile": profile});
        let Report { served, error, .. } = self.send(&command).await?;
        let error = error.with_context(|| format!("all {served} clients were admitted"))?;
        ensure!(served > 0, "the first client failed: {error}");
        Ok((served, error))
    }

    /// Adds clients at the test's own address that keep trying to open a watch.
    pub(super) async fn add_retrying(&mut self, count: u64, profile: &Profile) -> Result<()> {
        let command = json!({"verb": "retry", "count": count, "profile": profile});
        self.run(&command).await.map(drop)
    }

    /// Lets the first client of each prefix write a key. Fails unless all clients can read, all watches get that
    /// event, and all leases exist.
    pub(super) async fn check(&mut self) -> Result<Report> {
        self.run(&json!({"verb": "check"})).await
    }

    /// Lets the first client send these puts at the same time.
    pub(super) async fn put(&mut self, count: u64, value_bytes: usize) -> Result<()> {
        let command = json!({"verb": "put", "count": count, "value_bytes": value_bytes});
        self.run(&command).await.map(drop)
    }

    async fn run(&mut self, command: &Value) -> Result<Report> {
        let report = self.send(command).await?;
        if let Some(error) = report.error {
            bail!("{error}, after {} successes of {command}", report.served);
        }
        Ok(report)
    }

    async fn send(&mut self, command: &Value) -> Result<Report> {
        let input = self.program.stdin.as_mut().context("no input")?;
        input.write_all(format!("{command}\n").as_bytes()).await?;
        let line = self.reports.next_line().await?;
        Ok(serde_json::from_str(
            &line.context("the Go clients have exited")?,
        )?)
    }
}

impl Profile {
    /// A client that keeps only its connection open.
    pub(super) fn idle(prefix: &str) -> Self {
        Self {
            prefix: prefix.to_owned(),
            ..Self::default()
        }
    }

    pub(super) fn watcher(prefix: &str) -> Self {
        Self {
            has_watch: true,
            ..Self::idle(prefix)
        }
    }

    /// A client with a watch, and with a lease of 60 s that it keeps alive.
    pub(super) fn service(prefix: &str) -> Self {
        Self {
            has_lease: true,
            ..Self::watcher(prefix)
        }
    }

    pub(super) fn with_certificate(self, files: Credentials) -> Self {
        let Credentials { ca, cert, key } = files;
        Self {
            ca,
            cert,
            key,
            ..self
        }
    }

    pub(super) fn with_password(self, user: &'static str, password: &'static str) -> Self {
        Self {
            user,
            password,
            ..self
        }
    }
}
