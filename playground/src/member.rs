//! The process of one member, and its faults.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::net::{Ipv4Addr, TcpListener};
use std::ops::Range;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};

use super::relay::{Host, Relay, Route};

pub(super) const MEMBERS: usize = 3;
/// This is far slower than any disk, but below the time after which a leader steps down at once.
pub(super) const SYNC_DELAY_MS: u64 = 150;
/// A member with a slow CPU runs and stops in turns, like a container at its limit.
pub(super) const CPU_RUN: Duration = Duration::from_millis(20);
pub(super) const CPU_STOP: Duration = Duration::from_millis(80);
const PROGRAM: &str = "raftery-node";
/// The kernel takes no ports for outgoing connections from here, so a killed member finds its ports free.
const PORTS: Range<u16> = 15_000..19_000;
const LOG_LINES_SHOWN: usize = 5;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Fault {
    SlowDisk,
    SlowNetwork,
    SlowCpu,
    Frozen,
    Killed,
}

/// Dropping it kills the process.
pub(super) struct Member {
    pub(super) name: String,
    client_port: u16,
    command: Command,
    delay_file: PathBuf,
    log_file: PathBuf,
    process: Option<Child>,
    route: Route,
    /// It exists as long as the process.
    relay: Option<Relay>,
    faults: BTreeSet<Fault>,
}

pub(super) fn find_program(named: Option<&Path>) -> Result<PathBuf> {
    if let Some(path) = named {
        ensure!(
            path.is_file(),
            "--node-program {}: there is no such file",
            path.display()
        );
        return Ok(std::path::absolute(path)?);
    }
    find_installed(PROGRAM).with_context(|| {
        format!(
            "{PROGRAM} is neither in the directory of this binary nor on the PATH; name it with --node-program"
        )
    })
}

/// Looks beside this program, and then on the PATH.
pub(super) fn find_installed(name: &str) -> Option<PathBuf> {
    let beside = std::env::current_exe()
        .ok()
        .map(|own| own.with_file_name(name));
    let path = std::env::var_os("PATH").unwrap_or_default();
    let on_path = std::env::split_paths(&path).map(|directory| directory.join(name));
    beside
        .into_iter()
        .chain(on_path)
        .find(|file| file.is_file())
}

impl Member {
    /// Returns the members of a new cluster. [`Member::heal`] starts each.
    pub(super) fn plan_cluster(program: &Path, directory: &Path) -> Result<Vec<Self>> {
        let ports = free_ports(3 * MEMBERS)?;
        let (client_ports, peer_ports) = ports.split_at(MEMBERS);
        let (peer_ports, inner_ports) = peer_ports.split_at(MEMBERS);
        let hosts: Arc<[Host]> = (0..MEMBERS).map(|_| Host::default()).collect();
        let name = |at: usize| format!("node-{}", at + 1);
        let peers =
            Vec::from_iter((0..MEMBERS).map(|at| format!("{}={}", name(at), url(peer_ports[at]))));
        let member = |at: usize| {
            let (name, client_url, peer_url) =
                (name(at), url(client_ports[at]), url(peer_ports[at]));
            let delay_file = directory.join(format!("{name}.delay"));
            let mut command = Command::new(program);
            // The user's variables may be meant for a real member. Ctrl-C reaches only the playground.
            command
                .env_clear()
                .env("RAFTERY_ALLOW_TEST_FLAGS", "1")
                .process_group(0);
            command.args(["--name", &name, "--initial-cluster", &peers.join(",")]);
            command.args([
                "--listen-client-urls",
                &client_url,
                "--advertise-client-urls",
                &client_url,
            ]);
            command.args([
                "--listen-peer-urls",
                &url(inner_ports[at]),
                "--initial-advertise-peer-urls",
                &peer_url,
            ]);
            command.args(["--segment-bytes=4194304", "--auto-compaction-retention=10m"]);
            // This is the cluster's name in MongoDB.
            command.arg("--initial-cluster-token=playground");
            command.arg("--data-dir").arg(directory.join(&name));
            command.arg("--test-playground-file").arg(&delay_file);
            let log_file = directory.join(format!("{name}.log"));
            Self {
                name,
                client_port: client_ports[at],
                command,
                delay_file,
                log_file,
                process: None,
                route: Route {
                    hosts: Arc::clone(&hosts),
                    position: at,
                    advertised_port: peer_ports[at],
                    member_port: inner_ports[at],
                },
                relay: None,
                faults: BTreeSet::new(),
            }
        };
        Ok((0..MEMBERS).map(member).collect())
    }

    /// Takes effect at the next start.
    pub(super) fn export_to(&mut self, uri_file: &Path) {
        self.command.arg("--ledger-mongodb-uri-file").arg(uri_file);
    }

    pub(super) fn client_url(&self) -> String {
        url(self.client_port)
    }

    pub(super) fn harm(&mut self, fault: Fault) -> Result<()> {
        let name = &self.name;
        let process = self
            .process
            .as_ref()
            .with_context(|| format!("{name} is not running. Type `heal` to start it."))?;
        match fault {
            Fault::SlowDisk => fs::write(&self.delay_file, SYNC_DELAY_MS.to_string())?,
            Fault::SlowNetwork => self.route.host().is_slow.store(true, Relaxed),
            // See `throttle`.
            Fault::SlowCpu => {}
            Fault::Frozen => kill_process(Pid::from_child(process), Signal::STOP)?,
            Fault::Killed => self.kill(),
        }
        self.faults.insert(fault);
        Ok(())
    }

    /// Stops or continues the process if its CPU is slow.
    pub(super) fn throttle(&self, runs: bool) -> Result<()> {
        if let Some(process) = &self.process
            && self.faults.contains(&Fault::SlowCpu)
            && !self.faults.contains(&Fault::Frozen)
        {
            let signal = if runs { Signal::CONT } else { Signal::STOP };
            kill_process(Pid::from_child(process), signal)?;
        }
        Ok(())
    }

    /// Returns `None` if there is nothing to heal.
    pub(super) fn describe_faults(&self) -> Option<String> {
        let mut faults = Vec::from_iter(self.faults.iter().map(|fault| match fault {
            Fault::SlowDisk => "slow disk",
            Fault::SlowNetwork => "slow network",
            Fault::SlowCpu => "slow CPU",
            Fault::Frozen => "frozen",
            Fault::Killed => "killed",
        }));
        faults.extend(
            (self.process.is_none() && !self.faults.contains(&Fault::Killed)).then_some("ended"),
        );
        (!faults.is_empty()).then(|| format!("{}: {}", self.name, faults.join(", ")))
    }

    /// Ends all faults. Starts the process unless it runs.
    pub(super) fn heal(&mut self) -> Result<()> {
        fs::write(&self.delay_file, "0")?;
        self.route.host().is_slow.store(false, Relaxed);
        self.faults.clear();
        if let Some(process) = &self.process {
            return Ok(kill_process(Pid::from_child(process), Signal::CONT)?);
        }
        let log = File::options()
            .create(true)
            .append(true)
            .open(&self.log_file)?;
        let port = self.route.advertised_port;
        let relay = Relay::start(self.route.clone())
            .with_context(|| format!("cannot listen on port {port} for {}", self.name))?;
        let started = self
            .command
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn();
        let process = started
            .with_context(|| format!("cannot start {}", self.command.get_program().display()))?;
        self.route.host().pid.store(process.id(), Relaxed);
        (self.process, self.relay) = (Some(process), Some(relay));
        Ok(())
    }

    /// Fails once if the process has ended by itself.
    pub(super) fn check(&mut self) -> Result<()> {
        let Some(status) = self
            .process
            .as_mut()
            .map(Child::try_wait)
            .transpose()?
            .flatten()
        else {
            return Ok(());
        };
        (self.process, self.relay) = (None, None);
        let last = last_lines(&self.log_file);
        // With this code, the node refuses its flags.
        let advice = match status.code() {
            Some(2) => " It must have the same version as this binary.",
            _ => "",
        };
        bail!(
            "{} has exited with {status}.{advice} Its log ends with:\n{last}",
            self.name
        )
    }

    fn kill(&mut self) {
        self.relay = None;
        if let Some(mut process) = self.process.take() {
            // Both fail only if the process has ended already.
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.kill();
    }
}

pub(super) fn last_lines(log_file: &Path) -> String {
    let log = fs::read_to_string(log_file).unwrap_or_default();
    let lines = Vec::from_iter(log.lines());
    lines[lines.len().saturating_sub(LOG_LINES_SHOWN)..].join("\n")
}

fn url(port: u16) -> String {
    format!("http://127.0.0.1:{port}")
}

/// Begins at a random port, so that playgrounds that start together choose different ones.
pub(super) fn free_ports(count: usize) -> Result<Vec<u16>> {
    let first = getrandom::u32().map_err(std::io::Error::other)? as usize % PORTS.len();
    let candidates = PORTS.cycle().skip(first).take(PORTS.len());
    let free = candidates.filter(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok());
    let ports = Vec::from_iter(free.take(count));
    ensure!(
        ports.len() == count,
        "127.0.0.1 has too few free ports from {} to {}",
        PORTS.start,
        PORTS.end
    );
    Ok(ports)
}
