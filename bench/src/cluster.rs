//! A cluster of Raftery or etcd on this machine. Each member is a process with its own data
//! directory. If faults are to be injected, traffic between members passes through proxies and data
//! directories are on `slowfs`, a file system with faults.

mod member;

use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use clap::ValueEnum;
use raftery_rig::launcher::{self, PortRetry};
use raftery_rig::process::Process;
use raftery_rig::proxy::{Network, NodeAddress};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;
use tokio::runtime::Runtime;

use crate::certificates::Certificates;
use member::Member;
use raftery_rig::procfs;

/// A measured system.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum System {
    Raftery,
    Etcd,
}

impl System {
    pub(crate) fn is_raftery(self) -> bool {
        self == Self::Raftery
    }
}

impl fmt::Display for System {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        to.pad(match self {
            Self::Raftery => "raftery",
            Self::Etcd => "etcd",
        })
    }
}

/// Settings of a cluster.
#[derive(Clone, Copy)]
pub(crate) struct ClusterSettings<'a> {
    pub(crate) system: System,
    /// Path of the server's executable.
    pub(crate) program: &'a Path,
    /// Number of members.
    pub(crate) members: usize,
    /// Parent of the cluster's directory.
    pub(crate) parent: &'a Path,
    /// Additional arguments of every member.
    pub(crate) arguments: &'a [&'a str],
    /// Path of `slowfs`. If it is given, disk faults can be injected.
    pub(crate) slowfs: Option<&'a Path>,
    /// Whether network faults can be injected.
    pub(crate) has_proxies: bool,
    /// If they are given, the client and peer ports use mutual TLS.
    pub(crate) certificates: Option<&'a Certificates>,
}

/// A running cluster. When dropped, it kills the members and removes their data.
pub(crate) struct Cluster {
    // Fields are dropped in order: the members must stop before the directory to which they write
    // is removed.
    members: Vec<Member>,
    links: Option<PeerLinks>,
    directory: TempDir,
}

/// The proxies between the members. They have their own thread, so that the load generator can't
/// delay them.
struct PeerLinks {
    network: Network,
    _thread: ProxyThread,
}

impl PeerLinks {
    /// Starts the proxies. Also returns the ports that the members must advertise to their peers.
    async fn start(members: Vec<Arc<NodeAddress>>) -> Result<(Self, Vec<u16>)> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .context("cannot start the proxies' thread")?;
        let formed = runtime.spawn(Network::between(members));
        let _thread = ProxyThread(Some(runtime));
        let (network, ports) = formed.await??;
        Ok((Self { network, _thread }, ports))
    }
}

struct ProxyThread(Option<Runtime>);

impl Drop for ProxyThread {
    fn drop(&mut self) {
        // Dropping a runtime blocks, which panics inside another runtime.
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

impl Cluster {
    /// Starts members with empty data directories and waits until each answers reads.
    pub(crate) async fn start(settings: ClusterSettings<'_>) -> Result<Self> {
        let mut cluster = Self::prepare(settings).await?;
        let mut retry = PortRetry::default();
        while let Err(error) = cluster.start_members().await {
            if !retry.prepare(&mut cluster.members)? {
                return Err(error);
            }
        }
        Ok(cluster)
    }

    /// Chooses the directories, ports and flags of the members, and starts none.
    pub(crate) async fn prepare(settings: ClusterSettings<'_>) -> Result<Self> {
        let directory = tempfile::Builder::new()
            .prefix(&format!("bench-{}-", settings.system))
            .tempdir_in(settings.parent)
            .with_context(|| {
                format!("cannot create a directory in {}", settings.parent.display())
            })?;
        let mut members = (1..=settings.members)
            .map(|number| Member::prepare(settings, directory.path(), &format!("m{number}")))
            .collect::<Result<Vec<_>>>()?;
        launcher::bootstrap(&mut members, "bench");
        let mut links = None;
        if settings.has_proxies {
            let (proxies, ports) = PeerLinks::start(launcher::node_addresses(&members)).await?;
            launcher::advertise(&mut members, &ports);
            links = Some(proxies);
        }
        Ok(Self {
            members,
            links,
            directory,
        })
    }

    async fn start_members(&mut self) -> Result<()> {
        for member in &mut self.members {
            member.start()?;
        }
        for member in &mut self.members {
            member.wait_until_ready().await?;
        }
        Ok(())
    }

    /// Client URLs of the members.
    pub(crate) fn endpoints(&self) -> Vec<String> {
        self.members.iter().map(|m| m.client_url()).collect()
    }

    /// Process IDs of the members.
    pub(crate) fn process_ids(&self) -> Vec<u32> {
        let processes = self.members.iter().filter_map(|m| m.process.as_ref());
        processes.map(Process::id).collect()
    }

    /// Total resident memory of all members, in bytes.
    pub(crate) fn resident_bytes(&self) -> Result<u64> {
        procfs::resident_bytes(&self.process_ids())
    }

    /// Returns the leader's index, and the IDs of all members.
    pub(crate) async fn leader_and_ids(&self) -> Result<(usize, Vec<u64>)> {
        let (mut leader, mut ids) = (None, Vec::new());
        for (index, member) in self.members.iter().enumerate() {
            let status = member.connect().await?.status().await?;
            let id = status.header.unwrap_or_default().member_id;
            leader = leader.or((status.leader == id).then_some(index));
            ids.push(id);
        }
        Ok((leader.context("no member leads")?, ids))
    }

    /// Restarts a follower. Returns the time from its start until it answers a linearizable read.
    pub(crate) async fn restart_follower(&mut self) -> Result<Duration> {
        let index = (self.leader_and_ids().await?.0 + 1) % self.members.len();
        self.stop_member(index).await?;
        let member = &mut self.members[index];
        let began = Instant::now();
        member.start()?;
        member.wait_until_ready().await?;
        Ok(began.elapsed())
    }

    pub(crate) async fn stop_member(&mut self, index: usize) -> Result<()> {
        let process = self.members[index].process.take();
        process.context("the member wasn't started")?.stop().await
    }

    /// The directory with the data and the logs of all members.
    pub(crate) fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Lets all members exit, instead of killing them.
    pub(crate) async fn stop(mut self) -> Result<()> {
        for process in self.members.iter_mut().filter_map(|m| m.process.take()) {
            process.stop().await?;
        }
        Ok(())
    }

    /// Returns the members, in the same order as `endpoints`.
    pub(crate) fn members(&mut self) -> &mut [Member] {
        &mut self.members
    }

    pub(crate) fn network(&self) -> Result<&Network> {
        let links = self.links.as_ref();
        Ok(&links
            .context("the cluster was started without fault injection")?
            .network)
    }
}
