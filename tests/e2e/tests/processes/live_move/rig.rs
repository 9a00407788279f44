//! An etcd, a Raftery that waits for an import, and addresses for clients that lead to one of them.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_client::{AlarmAction, AlarmType, Client, ConnectOptions, HashKvResponse};
use raftery_e2e::bare::{Cluster, LOOPBACK, Node, Program};
use raftery_e2e::etcd::tls_options;
use raftery_e2e::pki::{Credentials, replace_file};
use raftery_e2e::ports::free_port;
use raftery_e2e::process::Process;
use raftery_e2e::{environment, process};
use raftery_proto::imports::import_client::ImportClient;
use raftery_proto::imports::{MoveRequest, MoveState};
use raftery_tls::Authority;
use serde_json::Value;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::TIMEOUT;
use crate::snapshots::etcds::Etcd;
use crate::snapshots::{channel, isolated, start_waiting};

pub(super) struct Rig {
    pub(super) etcd: Cluster,
    pub(super) target: Cluster,
    /// The URLs of clients, one for each member. As with a Service, a switch leaves open connections alone.
    pub(super) addresses: Vec<String>,
    /// The mover's URLs of etcd and of the target.
    pub(super) from: Vec<String>,
    pub(super) to: Vec<String>,
    /// Further options of each mover.
    pub(super) options: Vec<String>,
    pub(super) credentials: Option<Credentials>,
    _forwarders: JoinSet<()>,
}

impl Rig {
    /// Starts two clusters without TLS.
    pub(super) async fn plain(etcd: &Etcd, size: usize) -> Result<Self> {
        Self::start(etcd.cluster(size)?, Cluster::new(size)?).await
    }

    /// Creates two clusters of three whose client ports have the same CA.
    pub(super) fn clusters_with_tls() -> Result<(Cluster, Cluster)> {
        let (mut etcd, mut target) = (Cluster::with_tls(3)?, Cluster::with_tls(3)?);
        for node in &mut etcd.nodes {
            node.switch_to(Program::Etcd);
            node.settings.retain(|(flag, _)| !flag.starts_with("admin"));
            // The gateway would call the member with a certificate that is not for clients.
            node.set("enable-grpc-gateway", "false");
        }
        let (shared, own) = (etcd.pki().client.authority.pem(), target.pki_mut());
        own.client.authority = Authority::load(shared.clone())?;
        replace_file(&own.client.bundle, &shared.certificate)?;
        target.renew_certificates()?;
        Ok((etcd, target))
    }

    pub(super) async fn start(mut etcd: Cluster, mut target: Cluster) -> Result<Self> {
        etcd.set("bcrypt-cost", "4");
        target.set("bcrypt-cost", "4");
        tokio::try_join!(etcd.start(), start_waiting(&mut target))?;
        let (from, to) = (etcd.client_urls(), target.client_urls());
        let (mut addresses, mut forwarders) = (Vec::new(), JoinSet::new());
        for (before, after) in from.iter().zip(&to) {
            let (scheme, before) = before.split_once("://").context("no scheme")?;
            let (_, after) = after.split_once("://").context("no scheme")?;
            let listener = TcpListener::bind((LOOPBACK, free_port())).await?;
            addresses.push(format!("{scheme}://{}", listener.local_addr()?));
            let ends = [before, after].map(str::to_owned);
            forwarders.spawn(forward(listener, switch_file(&etcd), ends));
        }
        Ok(Self {
            credentials: from[0].starts_with("https").then(|| etcd.pki().user()),
            etcd,
            target,
            addresses,
            from,
            to,
            options: Vec::new(),
            _forwarders: forwarders,
        })
    }

    /// Returns the shell command that leads new connections to the target.
    pub(super) fn redirect(&self) -> String {
        format!(": > '{}'", switch_file(&self.etcd).display())
    }

    /// Returns the time since the switch command has redirected the clients.
    pub(super) fn since_switch(&self) -> Result<Duration> {
        Ok(switch_file(&self.etcd).metadata()?.modified()?.elapsed()?)
    }

    /// Leads new connections to etcd again.
    pub(super) fn direct_back(&self) -> Result<()> {
        Ok(std::fs::remove_file(switch_file(&self.etcd))?)
    }

    /// Returns the option that redirects the clients, and then kills the members of etcd that still run.
    pub(super) fn switch(&mut self) -> Result<String> {
        let mut option = format!("--switch={}", self.redirect());
        for node in &mut self.etcd.nodes {
            // A process keeps its ID until the test asks for its status again.
            if node.process()?.exit_status()?.is_none() {
                option += &format!(" && kill -KILL {}", node.process()?.id());
            }
        }
        Ok(option)
    }

    /// Starts etcd again on its data.
    pub(super) async fn restart_etcd(&mut self) -> Result<()> {
        self.etcd.nodes.iter_mut().try_for_each(Node::kill)?;
        self.etcd.nodes.iter_mut().try_for_each(Node::start)?;
        self.etcd.wait_until_all_ready(TIMEOUT).await
    }

    fn mover(&self, options: &[&str]) -> Result<Command> {
        let mut command = isolated(&environment::raftery()?);
        command.envs(self.credentials.iter().flat_map(Credentials::environment));
        let (from, to) = (self.from.join(","), self.to.join(","));
        command.args(["move", "--from", &from, "--to", &to]);
        command.arg("--scratch-dir").arg(self.etcd.directory());
        command.args(&self.options).args(options);
        Ok(command)
    }

    pub(super) fn start_mover(&self, options: &[&str]) -> Result<Process> {
        let log = format!("mover-{}.log", fastrand::u32(..));
        let log = self.etcd.directory().join(log);
        Process::start("raftery move", &self.mover(options)?, &log)
    }

    /// Runs `raftery move --json`, which must succeed.
    pub(super) async fn json(&self, options: &[&str]) -> Result<Value> {
        let mut command = self.mover(&[options, &["--json"]].concat())?.into();
        Ok(serde_json::from_str(&process::run(&mut command).await?)?)
    }

    /// Runs `raftery move`, and returns its output. Fails unless it ends with `code`.
    pub(super) async fn run(&self, options: &[&str], code: i32) -> Result<String> {
        let mut mover = self.start_mover(options)?;
        let (status, output) = (mover.ended(2 * TIMEOUT).await?, mover.output());
        println!("raftery move {}: {status}\n{output}", options.join(" "));
        ensure!(status.code() == Some(code), "{status}: {output}");
        Ok(output)
    }

    /// Runs the whole move.
    pub(super) async fn complete(&mut self) -> Result<String> {
        let switch = self.switch()?;
        self.run(&[&switch], 0).await
    }

    /// Returns the target's state. This needs a target without TLS.
    pub(super) async fn state(&self) -> Result<MoveState> {
        let mut client = ImportClient::new(channel(&self.target.nodes[0])?);
        Ok(client.r#move(MoveRequest::default()).await?.into_inner())
    }

    /// Returns true if etcd has any alarm.
    pub(super) async fn is_fenced(&self) -> Result<bool> {
        let mut client = self.etcd.nodes[0].client().await?;
        let listed = client.alarm(AlarmAction::Get, AlarmType::None, None);
        Ok(!listed.await?.alarms().is_empty())
    }

    /// Starts the fenced etcd again, and compares its hash with the one that each member of the target has for the same
    /// revision. The target must not have compacted since. Returns that revision.
    pub(super) async fn compare_with_fenced_etcd(&mut self) -> Result<i64> {
        self.restart_etcd().await?;
        ensure!(self.is_fenced().await?, "the fence is gone");
        let theirs = self.hash(&self.etcd.nodes[0], 0).await?;
        let revision = theirs.header().context("no header")?.revision();
        self.target.wait_until_all_ready(TIMEOUT).await?;
        for node in &self.target.nodes {
            let ours = self.hash(node, revision).await?;
            ensure!(
                (ours.hash(), ours.compact_version()) == (theirs.hash(), theirs.compact_version()),
                "{} has {ours:?}, but etcd has {theirs:?}",
                node.name
            );
        }
        Ok(revision)
    }

    /// This reads all data, so it may take longer than the usual client waits.
    async fn hash(&self, node: &Node, revision: i64) -> Result<HashKvResponse> {
        let mut options = ConnectOptions::new().with_timeout(2 * TIMEOUT);
        if let Some(files) = &self.credentials {
            options = options.with_tls(tls_options(files)?);
        }
        let mut client = Client::connect([node.client_url()], Some(options)).await?;
        Ok(client.hash_kv(revision).await?)
    }
}

/// The addresses lead to the target while this file exists.
fn switch_file(etcd: &Cluster) -> PathBuf {
    etcd.directory().join("switched")
}

async fn forward(listener: TcpListener, switch_file: PathBuf, ends: [String; 2]) {
    let mut connections = JoinSet::new();
    while let Ok((mut client, _)) = listener.accept().await {
        while connections.try_join_next().is_some() {}
        let end = ends[usize::from(switch_file.exists())].clone();
        connections.spawn(async move {
            let mut server = TcpStream::connect(end).await?;
            client.set_nodelay(true)?;
            server.set_nodelay(true)?;
            tokio::io::copy_bidirectional(&mut client, &mut server).await
        });
    }
}
