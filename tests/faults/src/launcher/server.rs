//! One server with its flags, ports and data directory, and its process while it runs.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use anyhow::{Context, Result};
use raftery_tls::Tls;

use crate::http;
use crate::ports::free_port;
use crate::process::Process;
use crate::proxy::NodeAddress;

/// The address on which nodes listen, and from which their connections come.
pub const LOOPBACK: &str = "127.0.0.1";

/// How settings are passed to a server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FlagStyle {
    /// `--flag=value`
    Joined,
    /// `--flag value`
    Separate,
    /// `ETCD_FLAG=value` in the environment
    Environment,
}

/// The ports whose URLs begin with `https`.
#[derive(Clone, Copy, Default, Debug)]
pub struct TlsPorts {
    pub client: bool,
    pub peer: bool,
    pub metrics_and_admin: bool,
}

/// A server of Raftery or etcd. Changes of its settings take effect at the next start.
pub struct Server {
    /// Name of the member.
    pub name: String,
    /// Data directory.
    pub data: PathBuf,
    /// Flags, without the leading dashes, and their values.
    pub settings: Vec<(String, String)>,
    pub flag_style: FlagStyle,
    /// Arguments that follow the flags unchanged.
    pub arguments: Vec<String>,
    /// Additional environment variables.
    pub environment: Vec<(String, String)>,
    /// The process's hard limit on open files, if it isn't that of the caller. The soft limit is half of it.
    pub open_files_max: Option<u64>,
    /// The directory of the control group in which the process starts, if it isn't that of the caller.
    pub control_group: Option<PathBuf>,
    /// A command that runs the program, such as `env NAME=VALUE`. Usually empty.
    pub launcher: Vec<String>,
    /// The process of the last start, which may have exited.
    pub process: Option<Process>,
    log: PathBuf,
    tls: TlsPorts,
    peer_host: String,
    address: Arc<NodeAddress>,
    /// The peer port that the server advertises, if a proxy is in front of its own.
    advertised_port: Option<u16>,
    client_port: u16,
    metrics_port: u16,
    admin_port: u16,
}

impl Server {
    /// Creates a server with free ports, without starting it. Its data and its log are in `directory`. The metrics
    /// and admin ports are reserved, but the caller decides whether the server listens on them.
    #[must_use]
    pub fn new(directory: &Path, name: &str) -> Self {
        let mut server = Self {
            name: name.to_owned(),
            data: PathBuf::new(),
            settings: vec![("name".to_owned(), name.to_owned())],
            flag_style: FlagStyle::Joined,
            arguments: Vec::new(),
            environment: Vec::new(),
            open_files_max: None,
            control_group: None,
            launcher: Vec::new(),
            process: None,
            log: directory.join(format!("{name}.log")),
            tls: TlsPorts::default(),
            peer_host: LOOPBACK.to_owned(),
            address: Arc::default(),
            advertised_port: None,
            client_port: 0,
            metrics_port: 0,
            admin_port: 0,
        };
        server.set_data_parent(directory);
        server.choose_ports();
        server.set_urls(TlsPorts::default(), LOOPBACK);
        server
    }

    /// Returns the old and the new number of each port. The flags still contain the old ones.
    pub(super) fn choose_ports(&mut self) -> [(u16, u16); 4] {
        let mut peer_port = self.address.peer_port();
        let changes = [
            &mut self.client_port,
            &mut peer_port,
            &mut self.metrics_port,
            &mut self.admin_port,
        ]
        .map(|port| (std::mem::replace(port, free_port()), *port));
        self.address.set_peer_port(peer_port);
        changes
    }

    /// Sets the flags with the client and peer URLs.
    pub fn set_urls(&mut self, tls: TlsPorts, peer_host: &str) {
        (self.tls, self.peer_host) = (tls, peer_host.to_owned());
        let own_peer_url = url(tls.peer, peer_host, self.address.peer_port());
        self.set("listen-peer-urls", &own_peer_url);
        self.set("initial-advertise-peer-urls", &self.peer_url());
        self.set_client_urls();
    }

    /// Takes TLS off the client port alone.
    pub fn serve_clients_in_plaintext(&mut self) {
        self.tls.client = false;
        self.set_client_urls();
    }

    fn set_client_urls(&mut self) {
        for flag in ["listen-client-urls", "advertise-client-urls"] {
            self.set(flag, &self.client_url());
        }
    }

    /// Makes peers call this server at `host`, and its peer port listen on all addresses, as in a pod.
    pub fn set_peer_host(&mut self, host: &str) {
        host.clone_into(&mut self.peer_host);
        let everywhere = url(self.tls.peer, "0.0.0.0", self.address.peer_port());
        self.set("listen-peer-urls", &everywhere);
        self.set("initial-advertise-peer-urls", &self.peer_url());
    }

    pub(super) fn advertise(&mut self, proxy_port: u16) {
        self.advertised_port = Some(proxy_port);
        self.set("initial-advertise-peer-urls", &self.peer_url());
    }

    /// Changes the parent of the data directory.
    pub fn set_data_parent(&mut self, directory: &Path) {
        self.data = directory.join(&self.name);
        self.set("data-dir", &self.data.display().to_string());
    }

    /// Sets the value of a flag.
    pub fn set(&mut self, flag: &str, value: &str) {
        self.unset(flag);
        self.settings.push((flag.to_owned(), value.to_owned()));
    }

    /// Removes a flag.
    pub fn unset(&mut self, flag: &str) {
        self.settings.retain(|(known, _)| known != flag);
    }

    /// Returns the value of a flag.
    #[must_use]
    pub fn flag(&self, flag: &str) -> Option<&str> {
        let found = self.settings.iter().find(|(known, _)| known == flag);
        found.map(|(_, value)| value.as_str())
    }

    /// The URL for clients.
    #[must_use]
    pub fn client_url(&self) -> String {
        url(self.tls.client, LOOPBACK, self.client_port)
    }

    /// The URL for peers.
    #[must_use]
    pub fn peer_url(&self) -> String {
        let port = self.advertised_port.unwrap_or(self.address.peer_port());
        url(self.tls.peer, &self.peer_host, port)
    }

    /// The host in the URL for peers.
    #[must_use]
    pub fn peer_host(&self) -> &str {
        &self.peer_host
    }

    /// The URL of probes, metrics and the ledger.
    #[must_use]
    pub fn metrics_url(&self) -> String {
        url(self.tls.metrics_and_admin, LOOPBACK, self.metrics_port)
    }

    /// The URL of the admin service.
    #[must_use]
    pub fn admin_url(&self) -> String {
        url(self.tls.metrics_and_admin, LOOPBACK, self.admin_port)
    }

    /// The port of the admin service.
    #[must_use]
    pub fn admin_port(&self) -> u16 {
        self.admin_port
    }

    /// The server's process ID and peer port, which are updated when the server restarts.
    #[must_use]
    pub fn node_address(&self) -> Arc<NodeAddress> {
        Arc::clone(&self.address)
    }

    /// Starts `program` with the server's settings. It inherits no `ETCD_*` variable from the caller.
    pub fn start(&mut self, program: &Path) -> Result<()> {
        let mut words = self.prefix();
        words.push(program.into());
        let mut command = Command::new(&words[0]);
        command.args(&words[1..]);
        for (name, _) in std::env::vars_os() {
            if name.to_string_lossy().starts_with("ETCD_") {
                command.env_remove(name);
            }
        }
        for (flag, value) in &self.settings {
            match self.flag_style {
                FlagStyle::Joined => command.arg(format!("--{flag}={value}")),
                FlagStyle::Separate => command.arg(format!("--{flag}")).arg(value),
                FlagStyle::Environment => {
                    let name = flag.replace('-', "_").to_uppercase();
                    command.env(format!("ETCD_{name}"), value)
                }
            };
        }
        command.args(&self.arguments).envs(self.environment.clone());
        let process = Process::start(&self.name, &command, &self.log)?;
        self.address.set_process_id(process.id());
        self.process = Some(process);
        Ok(())
    }

    /// Returns the commands that precede the program. Each replaces itself with the next one.
    fn prefix(&self) -> Vec<OsString> {
        let mut words = Vec::new();
        if let Some(group) = &self.control_group {
            let script = r#"echo $$ > "$0/cgroup.procs" && exec "$@""#;
            words.extend(["sh".into(), "-c".into(), script.into(), group.into()]);
        }
        words.extend(self.launcher.iter().map(OsString::from));
        if let Some(files) = self.open_files_max {
            let limits = format!("--nofile={}:{files}", files / 2);
            words.extend(["prlimit".into(), limits.into()]);
        }
        words
    }

    /// Returns the process of the last start.
    pub fn process(&mut self) -> Result<&mut Process> {
        let name = &self.name;
        (self.process.as_mut()).with_context(|| format!("node {name} was never started"))
    }

    /// Returns the whole log of this server, including earlier processes.
    #[must_use]
    pub fn log(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap_or_default()
    }

    /// Reads the value of a metric. Its labels are part of `name`.
    pub async fn metric_text(&self, name: &str, tls: Option<&Tls>) -> Result<String> {
        let url = format!("{}/metrics", self.metrics_url());
        let (_, page) = http::get_with(&url, tls.map(|tls| (tls, LOOPBACK))).await?;
        let mut lines = page.lines();
        let value = lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        let value = value.with_context(|| format!("the node exports no metric {name}"))?;
        Ok(value.to_owned())
    }

    pub(super) fn had_port_conflict(&self) -> bool {
        let log = self.log().to_lowercase();
        log.contains("address already in use") || log.contains("os error 98")
    }

    /// Kills the process, and removes the data and the log.
    pub(super) fn wipe(&mut self) -> Result<()> {
        if let Some(process) = &mut self.process {
            process.kill()?;
        }
        // Neither exists if the process has failed early.
        let _ = std::fs::remove_dir_all(&self.data);
        let _ = std::fs::remove_file(&self.log);
        Ok(())
    }
}

fn url(has_tls: bool, host: &str, port: u16) -> String {
    let scheme = if has_tls { "https" } else { "http" };
    format!("{scheme}://{host}:{port}")
}
