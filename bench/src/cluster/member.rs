//! A member of a measured cluster: its process, its settings, and its disk.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use raftery_ledger::LedgerPage;
use raftery_proto::etcdserverpb::RangeRequest;
use raftery_rig::http;
use raftery_rig::process::Process;
use raftery_rig::proxy::NodeAddress;
use raftery_rig::slowfs::SlowFs;
use raftery_tls::Tls;

use super::{ClusterSettings, System, member_name};
use crate::wire::Connection;

/// Storage quota of both systems. Most measurements don't compact, and minutes of puts need more
/// than the default quota of 2 GiB.
const STORAGE_QUOTA_BYTES: u64 = 16 << 30;
/// Time limit for a new cluster to elect a leader, and for a restarted member with a million keys
/// to answer reads.
const READY_TIMEOUT: Duration = Duration::from_secs(120);
/// Time limit of a single read that checks whether a member is ready.
const READ_TIMEOUT: Duration = Duration::from_secs(2);
/// Interval between the reads that check whether a member is ready, and thus the resolution of
/// measured restart times.
const READY_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A member's process and settings, and its disk if disk faults can be injected.
///
/// The field `disk` must stay first, because fields are dropped in order and a process that waits
/// for a frozen disk can't be killed.
pub(crate) struct Member {
    disk: Option<SlowFs>,
    pub(super) process: Option<Process>,
    name: String,
    pub(super) client_url: String,
    /// The TLS of the member's clients.
    pub(super) tls: Option<Tls>,
    metrics_url: String,
    arguments: Vec<String>,
    program: PathBuf,
    log: PathBuf,
    address: Arc<NodeAddress>,
}

impl Member {
    pub(super) fn prepare(
        settings: ClusterSettings<'_>,
        directory: &Path,
        index: usize,
        [client_url, metrics_url, admin_url]: [String; 3],
        address: Arc<NodeAddress>,
    ) -> Result<Self> {
        let name = member_name(index);
        let mut disk = None;
        let mut data = directory.join(&name);
        if let Some(slowfs) = settings.slowfs {
            let mounted = SlowFs::mount(slowfs, directory, &name)?;
            data = mounted.directory().join(&name);
            disk = Some(mounted);
        }
        let mut arguments = vec![
            format!("--name={name}"),
            format!("--data-dir={}", data.display()),
            format!("--listen-client-urls={client_url}"),
            format!("--advertise-client-urls={client_url}"),
            "--initial-cluster-state=new".to_owned(),
            "--initial-cluster-token=bench".to_owned(),
            format!("--quota-backend-bytes={STORAGE_QUOTA_BYTES}"),
        ];
        let listens_for_metrics = match settings.system {
            System::Raftery => {
                arguments.push(format!("--listen-admin-urls={admin_url}"));
                true
            }
            System::Etcd => settings.has_proxies,
        };
        if listens_for_metrics {
            arguments.push(format!("--listen-metrics-urls={metrics_url}"));
        }
        arguments.extend(
            settings
                .arguments
                .iter()
                .map(|&argument| argument.to_owned()),
        );
        Ok(Self {
            disk,
            process: None,
            log: directory.join(format!("{name}.log")),
            name,
            client_url,
            tls: settings.certificates.map(|all| all.client.clone()),
            metrics_url,
            arguments,
            program: std::path::absolute(settings.program)?,
            address,
        })
    }

    pub(super) fn with_arguments(mut self, arguments: Vec<String>) -> Self {
        self.arguments.extend(arguments);
        self
    }

    pub(crate) fn start(&mut self) -> Result<()> {
        let mut command = Command::new(&self.program);
        command.args(&self.arguments);
        // Measure the default settings, not those in the caller's environment.
        for (variable, _) in std::env::vars_os() {
            if variable.to_string_lossy().starts_with("ETCD_") {
                command.env_remove(variable);
            }
        }
        let process = Process::start(&self.name, &command, &self.log)?;
        self.address.set_process_id(process.id());
        self.process = Some(process);
        Ok(())
    }

    pub(crate) fn process(&mut self) -> Result<&mut Process> {
        self.process.as_mut().context("the member wasn't started")
    }

    pub(crate) fn disk(&mut self) -> Result<&mut SlowFs> {
        let disk = self.disk.as_mut();
        disk.context("the cluster was started without fault injection")
    }

    /// Reads a series, whose labels are a part of `name`.
    pub(crate) async fn read_metric(&self, name: &str) -> Result<f64> {
        let (_, page) = http::get(&format!("{}/metrics", self.metrics_url)).await?;
        let mut lines = page.lines();
        let value = lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        let value = value.with_context(|| format!("the member exports no metric {name}"))?;
        Ok(value.parse()?)
    }

    /// Reads the last windows of the ledger of scores, which only Raftery has.
    pub(crate) async fn read_ledger(&self, windows: usize) -> Result<LedgerPage> {
        let url = format!("{}/ledger?last={windows}", self.metrics_url);
        let (_, page) = http::get(&url).await?;
        Ok(serde_json::from_str(&page)?)
    }

    /// Waits until the member answers a linearizable read.
    pub(crate) async fn wait_until_ready(&mut self) -> Result<()> {
        self.wait_until_ready_within(READY_TIMEOUT).await
    }

    pub(crate) async fn wait_until_ready_within(&mut self, limit: Duration) -> Result<()> {
        let began = Instant::now();
        loop {
            let process = self.process.as_mut().context("the member wasn't started")?;
            if let Some(status) = process.exit_status()? {
                bail!(
                    "member {} exited with {status}; end of its log:\n{}",
                    self.name,
                    process.last_log_lines()
                );
            }
            let read = send_linearizable_read(&self.client_url, self.tls.as_ref());
            match tokio::time::timeout(READ_TIMEOUT, read).await {
                Ok(Ok(())) => return Ok(()),
                Ok(Err(error)) => ensure!(
                    began.elapsed() < limit,
                    "member {} isn't ready: {error:#}; end of its log:\n{}",
                    self.name,
                    process.last_log_lines()
                ),
                Err(_) => ensure!(
                    began.elapsed() < limit,
                    "member {} doesn't answer; end of its log:\n{}",
                    self.name,
                    process.last_log_lines()
                ),
            }
            tokio::time::sleep(READY_POLL_INTERVAL).await;
        }
    }
}

async fn send_linearizable_read(url: &str, tls: Option<&Tls>) -> Result<()> {
    let mut connection = Connection::open(url, tls).await?;
    let request = RangeRequest {
        key: "ready?".into(),
        ..Default::default()
    };
    connection.range(&request).await?;
    Ok(())
}
