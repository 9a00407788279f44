//! The operator as a child process, which can reach the pods on their loopback addresses.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};
use raftery_e2e::process::Process;
use raftery_e2e::{environment, http, ports};
use rustix::process::Signal;

use super::control_plane::ControlPlane;
use crate::READY_LIMIT;

pub(super) struct Operator {
    pub(super) process: Process,
    command: Command,
    log: PathBuf,
    metrics_address: String,
}

impl Operator {
    pub(super) fn start(plane: &ControlPlane, namespace: &str) -> Result<Self> {
        let metrics_address = format!("127.0.0.1:{}", ports::free_port());
        let measured = std::env::var_os("RAFTERY_MEASURED_OPERATOR").map(PathBuf::from);
        let mut command = Command::new(measured.map_or_else(environment::operator, Ok)?);
        command
            .env("KUBECONFIG", &plane.kubeconfig)
            .args(["--node-image", "example.invalid/node:first"])
            .args(["--watch-namespaces", namespace])
            .args(["--lease-namespace", namespace])
            .args(["--http-address", "127.0.0.1:0"])
            .args(["--metrics-address", &metrics_address]);
        let log = plane.kubeconfig.with_file_name(format!("{namespace}.log"));
        Ok(Self {
            process: Process::start("raftery-operator", &command, &log)?,
            command,
            log,
            metrics_address,
        })
    }

    /// A clean end releases the Lease, so the next process is active at once.
    pub(super) async fn restart_with(&mut self, flag: &str) -> Result<()> {
        self.process.signal(Signal::TERM)?;
        self.process.ended(READY_LIMIT).await?;
        self.command.arg(flag);
        self.kill_and_start()
    }

    pub(super) fn kill_and_start(&mut self) -> Result<()> {
        self.process.kill()?;
        self.process = Process::start("raftery-operator", &self.command, &self.log)?;
        Ok(())
    }

    pub(super) async fn api_requests(&self) -> Result<f64> {
        let (_, metrics) = http::get(&format!("http://{}/metrics", self.metrics_address)).await?;
        let mut lines = metrics.lines();
        let count = lines.find_map(|it| it.strip_prefix("raftery_operator_api_requests_total "));
        Ok(count
            .context("the metric of API requests is missing")?
            .parse()?)
    }
}
