//! A cluster of three with default settings, and the events that it goes through.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use etcd_client::{Client, ConnectOptions};
use raftery_e2e::bare::{Cluster, LOOPBACK, Program};
use raftery_e2e::etcd::unpackable;
use raftery_e2e::pki::Credentials;
use raftery_e2e::wait;
use raftery_tls::{Http, Profile, Usage};
use rustix::process::{Pid, Signal, kill_process};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::TIMEOUT;
use crate::shares::raw_client::connect_socket;
use crate::snapshots::start_waiting;

const MEMBERS: usize = 3;
const QUOTA_BYTES: usize = 4 << 20;
/// Less than a compaction keeps of the history, so that it overtakes no watcher.
const BALLAST_BYTES: usize = QUOTA_BYTES / 7;
const STOPPED_TIME: Duration = Duration::from_millis(300);
const RUNNING_TIME: Duration = Duration::from_millis(100);
/// A member that sheds keeps a connection for about this long.
const SHEDDING_PERIOD: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum System {
    Raftery,
    Etcd,
    /// Raftery while it waits for the end of a migration. It serves no clients yet.
    MigrationTarget,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Event {
    /// The first member, a follower, stutters. etcd gets the same fault, and does nothing about it.
    Shedding,
    LeaderTransfer,
    /// etcd gets the same writes, and is compacted by the test.
    QuotaCompaction,
    CertificateReload,
    RollingRestart,
}

pub(super) struct Stage {
    /// Dropped before the cluster, whose process it signals.
    stutter: Option<AbortOnDropHandle<()>>,
    pub(super) cluster: Cluster,
    pub(super) system: System,
    pub(super) event: Event,
    /// The password of root, if authentication is enabled.
    pub(super) password: Option<&'static str>,
    occurrences: usize,
}

impl Stage {
    pub(super) async fn start(system: System, event: Event) -> Result<Self> {
        let mut stage = Self::new(system, event)?;
        stage.launch().await?;
        Ok(stage)
    }

    pub(super) fn new(system: System, event: Event) -> Result<Self> {
        let mut cluster = match event {
            Event::CertificateReload => Cluster::with_tls(MEMBERS)?,
            _ => Cluster::new(MEMBERS)?,
        };
        if system == System::Etcd {
            for node in &mut cluster.nodes {
                node.switch_to(Program::Etcd);
                node.settings.retain(|(flag, _)| !flag.starts_with("admin"));
            }
        }
        if (system, event) == (System::Raftery, Event::QuotaCompaction) {
            cluster.set("quota-backend-bytes", &QUOTA_BYTES.to_string());
            cluster.set("auto-compaction-mode", "quota");
        }
        Ok(Self {
            stutter: None,
            cluster,
            system,
            event,
            password: None,
            occurrences: 0,
        })
    }

    /// Starts the members. The first one is a follower afterwards.
    pub(super) async fn launch(&mut self) -> Result<()> {
        if self.credentials().is_some() {
            self.issue_certificates()?;
        }
        match self.system {
            System::Raftery | System::Etcd => self.cluster.start().await?,
            System::MigrationTarget => start_waiting(&mut self.cluster).await?,
        }
        self.make_leader(1).await
    }

    pub(super) fn credentials(&self) -> Option<Credentials> {
        (self.event == Event::CertificateReload).then(|| self.cluster.pki().user())
    }

    /// Returns the environment variables with which a program reaches the first `members` members.
    pub(super) fn environment(&self, members: usize) -> Vec<(String, String)> {
        let endpoints = self.cluster.client_urls()[..members].join(",");
        let credentials = self.credentials();
        let files = credentials.iter().flat_map(Credentials::environment);
        let files = files.map(|(name, path)| (name.to_owned(), path.display().to_string()));
        Vec::from_iter(files.chain([("ETCDCTL_ENDPOINTS".to_owned(), endpoints)]))
    }

    /// Returns a command that reaches the first `members` members.
    pub(super) fn command(&self, program: &Path, members: usize) -> Command {
        let mut command = crate::snapshots::isolated(program);
        command.envs(self.environment(members));
        command
    }

    /// Returns the revision of a put at a member that doesn't stutter.
    pub(super) async fn put(&self, key: &str, value: &str) -> Result<i64> {
        let put = async || Ok(self.client().await?.put(key, value, None).await?);
        let (response, _) = wait::until("the test can write", TIMEOUT, put).await?;
        Ok(response.header().context("no header")?.revision())
    }

    /// Takes a step toward the event, and returns true if the step has proved that it occurred. All watchers have
    /// received their events up to the revision `seen`.
    pub(super) async fn advance(&mut self, seen: i64) -> Result<bool> {
        match self.event {
            Event::Shedding => {
                // A watch that moves must not resume at the revision of its last event.
                self.compact(seen).await?;
                self.shed().await?;
                if self.occurrences == 0 && self.system == System::Raftery {
                    // The streams of older clients move only while the last write is none of their events.
                    self.put("unwatched", "test").await?;
                    self.shed().await?;
                }
            }
            Event::LeaderTransfer => {
                self.make_leader((self.leader().await? + 1) % MEMBERS)
                    .await?;
            }
            Event::QuotaCompaction => {
                self.put("ballast", &unpackable(BALLAST_BYTES)).await?;
                if self.system == System::Etcd {
                    self.compact(seen).await?;
                } else if self.quota_compactions().await? <= self.occurrences {
                    return Ok(false);
                }
            }
            Event::CertificateReload => self.reload_certificates().await?,
            Event::RollingRestart => self.restart(self.occurrences % MEMBERS).await?,
        }
        self.occurrences += 1;
        Ok(true)
    }

    /// Each member has its turn while the applications write, which they don't do during the first occurrence.
    pub(super) fn has_had_enough(&self) -> bool {
        match self.event {
            Event::LeaderTransfer | Event::RollingRestart => self.occurrences > MEMBERS,
            Event::Shedding | Event::QuotaCompaction | Event::CertificateReload => {
                self.occurrences > 2
            }
        }
    }

    /// Runs the event on the target of a migration. Its compactions are those of the source.
    pub(super) async fn go_through_event(&mut self) -> Result<()> {
        while self.event != Event::QuotaCompaction && !self.has_had_enough() {
            self.advance(0).await?;
        }
        self.heal().await
    }

    pub(super) async fn heal(&mut self) -> Result<()> {
        if let Some(stutter) = self.stutter.take() {
            stutter.abort();
            ensure!(stutter.await.is_err(), "the stuttering member has exited");
            self.cluster.nodes[0].thaw()?;
        }
        Ok(())
    }

    async fn client(&self) -> Result<Client> {
        let node = &self.cluster.nodes[1];
        let Some(password) = self.password else {
            return node.client().await;
        };
        let options = ConnectOptions::new().with_user("root", password);
        Ok(Client::connect([node.client_url()], Some(options)).await?)
    }

    async fn compact(&self, revision: i64) -> Result<()> {
        let compact = async || match self.client().await?.compact(revision, None).await {
            // An earlier attempt has succeeded.
            Err(error) if error.to_string().contains("has been compacted") => Ok(()),
            result => Ok(result.map(drop)?),
        };
        if self.system != System::MigrationTarget {
            wait::until("the history is compacted", TIMEOUT, compact).await?;
        }
        Ok(())
    }

    /// Returns once the member has sent GOAWAY on a connection that is younger than those of all clients.
    async fn shed(&mut self) -> Result<()> {
        let node = &self.cluster.nodes[0];
        if self.stutter.is_none() {
            let id = node.node_address().process_id().cast_signed();
            let id = Pid::from_raw(id).context("the member doesn't run")?;
            self.stutter = Some(AbortOnDropHandle::new(tokio::spawn(stutter(id))));
        }
        // A cluster that waits for its data doesn't judge its members, so none of them sheds.
        if self.system != System::Raftery {
            sleep(SHEDDING_PERIOD).await;
            return Ok(());
        }
        wait::until("the member sheds its clients", TIMEOUT, async || {
            ensure!(node.metric("raftery_shedding_clients").await? == 1);
            Ok(())
        })
        .await?;
        let (_requests, connection) = h2::client::handshake(connect_socket(node).await?).await?;
        let ended = timeout(TIMEOUT, connection).await;
        Ok(ended.context("the member sends no GOAWAY")??)
    }

    async fn leader(&self) -> Result<usize> {
        if self.system != System::Etcd {
            return Ok(self.cluster.leader(TIMEOUT).await?.0);
        }
        let find = async || {
            for (index, node) in self.cluster.nodes.iter().enumerate() {
                let status = node.client().await?.status().await?;
                if status.leader() == status.header().context("no header")?.member_id() {
                    return Ok(index);
                }
            }
            bail!("no member leads")
        };
        Ok(wait::until("etcd has a leader", TIMEOUT, find).await?.0)
    }

    async fn make_leader(&self, index: usize) -> Result<()> {
        let nodes = &self.cluster.nodes;
        wait::until("the leader is transferred", TIMEOUT, async || {
            let leader = self.leader().await?;
            if leader == index {
                return Ok(());
            }
            if self.system == System::Etcd {
                let status = nodes[index].client().await?.status().await?;
                let id = status.header().context("no header")?.member_id();
                nodes[leader].client().await?.move_leader(id).await?;
            } else {
                let id = nodes[index].admin()?.status().await?.member_id;
                nodes[leader].admin()?.transfer(id).await?;
            }
            bail!("{} led at the last check", nodes[leader].name)
        })
        .await?;
        Ok(())
    }

    async fn quota_compactions(&self) -> Result<usize> {
        let mut sum = 0;
        for node in &self.cluster.nodes {
            let read = async || node.metric("raftery_quota_compactions_total").await;
            sum += wait::until("the metrics are served", TIMEOUT, read)
                .await?
                .0;
        }
        Ok(sum.try_into()?)
    }

    fn issue_certificates(&self) -> Result<()> {
        let pki = self.cluster.pki();
        for node in &self.cluster.nodes {
            pki.peer.issue(&node.peer_profile())?;
            // The JSON gateway of etcd is a client of its own member.
            pki.client.issue(&Profile {
                usage: Usage::Both,
                ..node.server_profile()
            })?;
        }
        Ok(())
    }

    async fn reload_certificates(&self) -> Result<()> {
        self.issue_certificates()?;
        let pki = self.cluster.pki();
        let tls = pki.user().tls()?;
        for node in &self.cluster.nodes {
            let issued = pki.client.credentials(&node.name).certificate()?;
            wait::until("the new certificate is served", TIMEOUT, async || {
                let socket = TcpStream::connect(node.client_url().replace("https://", "")).await?;
                let (_, server) = tls.connect(socket, LOOPBACK, Http::V2).await?;
                ensure!(*server.certificate() == issued, "it is the old one");
                Ok(())
            })
            .await?;
        }
        Ok(())
    }

    async fn restart(&mut self, index: usize) -> Result<()> {
        let node = &mut self.cluster.nodes[index];
        node.process()?.signal(Signal::TERM)?;
        node.process()?.ended(TIMEOUT).await?;
        node.start()?;
        match self.system {
            System::Raftery | System::Etcd => node.serves(TIMEOUT).await.map(drop),
            System::MigrationTarget => {
                node.wait_for_status(TIMEOUT).await?;
                self.cluster.wait_until_caught_up(TIMEOUT).await
            }
        }
    }
}

async fn stutter(process: Pid) {
    while kill_process(process, Signal::STOP).is_ok() {
        sleep(STOPPED_TIME).await;
        // The next signal also fails if the process has exited.
        let _ = kill_process(process, Signal::CONT);
        sleep(RUNNING_TIME).await;
    }
}
