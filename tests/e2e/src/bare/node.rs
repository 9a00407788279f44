//! A node as a process on this machine.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use raftery_proto::admin::StatusResponse;
use raftery_tls::{Profile, Usage};
use rustix::process::Signal;

use crate::admin::Admin;
use crate::pki::{Credentials, Pki, profile};
use crate::ports::free_port;
use crate::process::Process;
use crate::proxy::NodeAddress;
use crate::{environment, etcd, http, wait};

/// The address on which nodes listen, and from which their connections come.
pub const LOOPBACK: &str = "127.0.0.1";

/// The program that runs as a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Program {
    Raftery,
    /// The pinned version of etcd, for comparisons.
    Etcd,
}

impl Program {
    fn path(self) -> Result<PathBuf> {
        match self {
            Self::Raftery => environment::node(),
            Self::Etcd => environment::tool("etcd"),
        }
    }
}

/// How settings are passed to a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FlagStyle {
    /// `--flag=value`
    Joined,
    /// `--flag value`
    Separate,
    /// `ETCD_FLAG=value` in the environment
    Environment,
}

/// A node with its settings and its data, and its process while it runs.
pub struct Node {
    /// Name of the member.
    pub name: String,
    pub(super) program: Program,
    /// The file to run instead of the program's usual one, such as an earlier release.
    pub executable: Option<PathBuf>,
    /// Data directory.
    pub data: PathBuf,
    /// Flags, without the leading dashes, and their values.
    pub settings: Vec<(String, String)>,
    pub flag_style: FlagStyle,
    /// The process's hard limit on open files, if it isn't that of the test. The soft limit is half of it.
    pub open_files_max: Option<u64>,
    /// The directory of the control group in which the process starts, if it isn't that of the test.
    pub control_group: Option<PathBuf>,
    /// A command that runs the program, such as `env NAME=VALUE`. Usually empty.
    pub launcher: Vec<String>,
    pub(super) log: PathBuf,
    client_port: u16,
    address: Arc<NodeAddress>,
    /// The peer port that the node advertises, if a proxy is in front of its own.
    pub(super) advertised: Option<u16>,
    metrics_port: u16,
    admin_port: u16,
    peer_host: String,
    /// What the test presents to the client port and to the admin port, if the node uses TLS.
    user: Option<Credentials>,
    operator: Option<Credentials>,
    /// The client port has no TLS, even if the others have.
    has_plain_clients: bool,
    process: Option<Process>,
}

impl Node {
    /// Creates a node with free ports, without starting it. Its files are in `directory`.
    #[must_use]
    pub fn new(directory: &Path, name: &str) -> Self {
        Self::running(Program::Raftery, directory, name)
    }

    /// Like `new`, but the node runs the given program.
    #[must_use]
    pub fn running(program: Program, directory: &Path, name: &str) -> Self {
        let mut node = Self {
            name: name.to_owned(),
            program,
            executable: None,
            data: directory.join(name),
            settings: Vec::new(),
            flag_style: FlagStyle::Joined,
            open_files_max: None,
            control_group: None,
            launcher: Vec::new(),
            log: directory.join(format!("{name}.log")),
            client_port: 0,
            address: Arc::default(),
            advertised: None,
            metrics_port: 0,
            admin_port: 0,
            peer_host: LOOPBACK.to_owned(),
            user: None,
            operator: None,
            has_plain_clients: false,
            process: None,
        };
        node.choose_ports();
        node
    }

    pub(super) fn choose_ports(&mut self) {
        self.client_port = free_port();
        let peer_port = free_port();
        self.address.set_peer_port(peer_port);
        self.metrics_port = free_port();
        self.admin_port = free_port();
        let data = self.data.display().to_string();
        self.settings.clear();
        for (flag, value) in [
            ("name", self.name.clone()),
            ("data-dir", data),
            ("listen-client-urls", self.client_url()),
            ("advertise-client-urls", self.client_url()),
            ("listen-peer-urls", self.url(&self.peer_host, peer_port)),
            ("initial-advertise-peer-urls", self.peer_url()),
            ("listen-metrics-urls", self.metrics_url()),
            ("heartbeat-interval", "100".to_owned()),
            ("election-timeout", "1000".to_owned()),
        ] {
            self.set(flag, &value);
        }
        self.switch_to(self.program);
    }

    /// Returns the program that runs as this node.
    #[must_use]
    pub fn program(&self) -> Program {
        self.program
    }

    /// Chooses the program of the next start. Both programs get the same flags, except for a few that only
    /// Raftery has.
    pub fn switch_to(&mut self, program: Program) {
        if program != self.program {
            (self.program, self.executable) = (program, None);
        }
        // Clusters mix the runtime of small machines with that of large ones, so that the tests
        // cover both on any machine.
        let threads = if self.name == "m1" { "4" } else { "1" };
        for (flag, value) in [
            ("listen-admin-urls", self.admin_url().as_str()),
            ("runtime-threads", threads),
            // With short timeouts, the load of other tests would cause elections.
            ("adaptive-timers", "false"),
        ] {
            match program {
                Program::Raftery => self.set(flag, value),
                Program::Etcd => self.unset(flag),
            }
        }
    }

    /// Moves all ports to mutual TLS, and the peer port to an address of its own. Resets all flags.
    pub(super) fn use_tls(&mut self, pki: &Pki, number: usize) -> Result<()> {
        self.peer_host = format!("127.0.0.{}", 10 + number);
        (self.user, self.operator) = (Some(pki.user()), Some(pki.operator()));
        self.choose_ports();
        self.issue_certificates(pki)
    }

    /// Makes peers call this node at `host`, and its peer port listen on all addresses, as in a pod.
    pub fn set_peer_host(&mut self, host: &str) {
        host.clone_into(&mut self.peer_host);
        let everywhere = self.url("0.0.0.0", self.address.peer_port());
        self.set("listen-peer-urls", &everywhere);
        self.set("initial-advertise-peer-urls", &self.peer_url());
    }

    /// Takes TLS off the client port alone. Takes effect at the next start.
    pub fn serve_clients_in_plaintext(&mut self) {
        self.has_plain_clients = true;
        for flag in ["listen-client-urls", "advertise-client-urls"] {
            self.set(flag, &self.client_url());
        }
    }

    /// Writes new certificates for all ports of this node.
    pub fn issue_certificates(&mut self, pki: &Pki) -> Result<()> {
        self.set_credentials("", &pki.client.issue(&self.server_profile())?);
        self.set_credentials("peer-", &pki.peer.issue(&self.peer_profile())?);
        self.set_credentials("admin-", &pki.peer.issue(&self.admin_profile())?);
        Ok(())
    }

    /// Describes the certificate of the client port.
    #[must_use]
    pub fn server_profile(&self) -> Profile {
        profile(&self.name, &[LOOPBACK], Usage::Server)
    }

    /// Describes the certificate of the peer port.
    #[must_use]
    pub fn peer_profile(&self) -> Profile {
        profile(&self.name, &[&self.peer_host, LOOPBACK], Usage::Both)
    }

    /// Describes the certificate of the admin port.
    #[must_use]
    pub fn admin_profile(&self) -> Profile {
        profile(&format!("{}-admin", self.name), &[LOOPBACK], Usage::Server)
    }

    /// Sets the TLS files of one port. `prefix` is empty, `peer-` or `admin-`.
    pub fn set_credentials(&mut self, prefix: &str, files: &Credentials) {
        for (flag, path) in files.flags(prefix) {
            self.set(&flag, &path);
        }
    }

    /// Sets the value of a flag. Takes effect at the next start.
    pub fn set(&mut self, flag: &str, value: &str) {
        self.unset(flag);
        self.settings.push((flag.to_owned(), value.to_owned()));
    }

    /// Returns the value of a flag.
    #[must_use]
    pub fn flag(&self, flag: &str) -> Option<&str> {
        let found = self.settings.iter().find(|(known, _)| known == flag);
        found.map(|(_, value)| value.as_str())
    }

    /// Removes a flag. Takes effect at the next start.
    pub fn unset(&mut self, flag: &str) {
        self.settings.retain(|(known, _)| known != flag);
    }

    /// The URL for clients.
    #[must_use]
    pub fn client_url(&self) -> String {
        if self.has_plain_clients {
            return format!("http://{LOOPBACK}:{}", self.client_port);
        }
        self.url(LOOPBACK, self.client_port)
    }

    /// The URL for peers.
    #[must_use]
    pub fn peer_url(&self) -> String {
        self.url(
            &self.peer_host,
            self.advertised.unwrap_or(self.address.peer_port()),
        )
    }

    /// The node's process ID and peer port, which are updated when the node restarts.
    #[must_use]
    pub fn node_address(&self) -> Arc<NodeAddress> {
        Arc::clone(&self.address)
    }

    /// Changes the parent of the data directory.
    pub fn set_data_parent(&mut self, directory: &Path) {
        self.data = directory.join(&self.name);
        self.set("data-dir", &self.data.display().to_string());
    }

    /// The port of the admin service.
    #[must_use]
    pub fn admin_port(&self) -> u16 {
        self.admin_port
    }

    /// The URL of the admin service.
    #[must_use]
    pub fn admin_url(&self) -> String {
        self.url(LOOPBACK, self.admin_port)
    }

    /// The URL of probes, metrics and the ledger.
    #[must_use]
    pub fn metrics_url(&self) -> String {
        self.url(LOOPBACK, self.metrics_port)
    }

    /// Returns a client of the node's admin service.
    pub fn admin(&self) -> Result<Admin> {
        let tls = self.operator.as_ref().map(Credentials::tls).transpose()?;
        Admin::new(&self.admin_url(), tls.as_ref().map(|tls| (tls, LOOPBACK)))
    }

    /// Waits until the admin service answers.
    pub async fn wait_for_status(&self, limit: Duration) -> Result<StatusResponse> {
        let status = async || self.admin()?.status().await;
        Ok(wait::until("the admin service answers", limit, status)
            .await?
            .0)
    }

    /// Returns an etcd client that uses only this node.
    pub async fn client(&self) -> Result<etcd_client::Client> {
        let user = self.user.as_ref().filter(|_| !self.has_plain_clients);
        let tls = user.map(etcd::tls_options).transpose()?;
        etcd::client_with(&[self.client_url()], tls).await
    }

    /// Starts the node with `--managed`.
    pub fn start_managed(&mut self) -> Result<()> {
        self.settings
            .retain(|(flag, _)| !flag.starts_with("initial-cluster"));
        self.set("managed", "true");
        self.start()
    }

    /// Starts the node's process.
    pub fn start(&mut self) -> Result<()> {
        let program = self
            .executable
            .clone()
            .map_or_else(|| self.program.path(), Ok)?;
        let mut command = match self.open_files_max {
            None => Command::new(program),
            Some(files) => {
                let mut limited = Command::new("prlimit");
                limited
                    .arg(format!("--nofile={}:{files}", files / 2))
                    .arg(program);
                limited
            }
        };
        if let [launcher, arguments @ ..] = &self.launcher[..] {
            let inner = std::mem::replace(&mut command, Command::new(launcher));
            command.args(arguments).arg(inner.get_program());
            command.args(inner.get_args());
        }
        if let Some(group) = &self.control_group {
            let inner = std::mem::replace(&mut command, Command::new("sh"));
            command.args(["-c", r#"echo $$ > "$0/cgroup.procs" && exec "$@""#]);
            command.arg(group).arg(inner.get_program());
            command.args(inner.get_args());
        }
        for (name, _) in std::env::vars_os() {
            if name.to_string_lossy().starts_with("ETCD_") {
                command.env_remove(name);
            }
        }
        command.env("RAFTERY_ALLOW_TEST_FLAGS", "1");
        // With fixed timers, the load of other tests must move neither leadership nor clients. These are variables,
        // since earlier releases would refuse the flags.
        if self.flag("adaptive-timers") == Some("false") {
            for (flag, value) in [("leader-placement", "false"), ("shed-clients", "off")] {
                if self.flag(flag).is_none() {
                    command.env(variable_of(flag), value);
                }
            }
        }
        for (flag, value) in &self.settings {
            match self.flag_style {
                FlagStyle::Joined => command.arg(format!("--{flag}={value}")),
                FlagStyle::Separate => command.arg(format!("--{flag}")).arg(value),
                FlagStyle::Environment => command.env(variable_of(flag), value),
            };
        }
        let process = Process::start(&self.name, &command, &self.log)?;
        self.address.set_process_id(process.id());
        self.process = Some(process);
        Ok(())
    }

    pub fn process(&mut self) -> Result<&mut Process> {
        let name = &self.name;
        self.process
            .as_mut()
            .with_context(|| format!("node {name} was never started"))
    }

    pub fn kill(&mut self) -> Result<()> {
        self.process()?.kill()
    }

    /// Stops the process with SIGSTOP: its connections stay open, but it doesn't answer.
    pub fn freeze(&mut self) -> Result<()> {
        self.process()?.signal(Signal::STOP)
    }

    /// Lets a frozen process continue.
    pub fn thaw(&mut self) -> Result<()> {
        self.process()?.signal(Signal::CONT)
    }

    /// Returns the whole log of this node, including earlier processes.
    #[must_use]
    pub fn log(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap_or_default()
    }

    /// Reads a metric that is a whole number. Its labels are part of `name`.
    pub async fn metric(&self, name: &str) -> Result<u64> {
        Ok(self.metric_text(name).await?.parse()?)
    }

    /// Reads the value of any metric.
    pub async fn metric_text(&self, name: &str) -> Result<String> {
        let tls = self.user.as_ref().map(Credentials::tls).transpose()?;
        let url = format!("{}/metrics", self.metrics_url());
        let (_, page) = http::get_with(&url, tls.as_ref().map(|tls| (tls, LOOPBACK))).await?;
        let mut lines = page.lines();
        let value = lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        let value = value.with_context(|| format!("the node exports no metric {name}"))?;
        Ok(value.to_owned())
    }

    /// Waits until the node answers a linearizable read.
    pub async fn serves(&mut self, limit: Duration) -> Result<Duration> {
        let what = format!("node {} answers reads", self.name);
        let ((), took) = wait::until(&what, limit, async || {
            if let Some(status) = self.process()?.exit_status()? {
                bail!("node {} exited with {status}", self.name);
            }
            let mut client = self.client().await?;
            let read = client.get("ready?", None);
            tokio::time::timeout(Duration::from_secs(2), read)
                .await
                .context("no answer within 2 s")??;
            Ok(())
        })
        .await?;
        Ok(took)
    }

    fn url(&self, host: &str, port: u16) -> String {
        let scheme = if self.user.is_some() { "https" } else { "http" };
        format!("{scheme}://{host}:{port}")
    }
}

fn variable_of(flag: &str) -> String {
    format!("ETCD_{}", flag.replace('-', "_").to_uppercase())
}
