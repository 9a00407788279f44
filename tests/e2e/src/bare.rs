//! Nodes as processes on this machine, formed into a cluster by etcd's flags or as by the operator.

mod managed;
mod node;

use std::path::Path;
use std::sync::Arc;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use raftery_proto::admin::{Role, StatusResponse};
use raftery_rig::launcher::{self, PortRetry};
use tempfile::TempDir;

use crate::etcd::Etcdctl;
use crate::pki::Pki;
use crate::proxy::NodeAddress;
use crate::wait;
pub use managed::{add_learner, add_voter, found};
pub use node::{Node, Program};
pub use raftery_rig::launcher::{FlagStyle, LOOPBACK};

/// Time limit for a new cluster of three to elect a leader and answer reads.
const CLUSTER_START_TIMEOUT: Duration = Duration::from_secs(30);
const TOKEN: &str = "e2e";

/// Nodes that form a cluster. On a busy machine, its leader may change at any time, unless its timers are fixed.
pub struct Cluster {
    /// The nodes `m1`, `m2` and so on.
    pub nodes: Vec<Node>,
    directory: TempDir,
    pki: Option<Pki>,
}

impl Cluster {
    /// Creates the nodes `m1` to `mN` without starting them.
    pub fn new(size: usize) -> Result<Self> {
        Self::running(Program::Raftery, size)
    }

    /// The same as `new`.
    pub fn adaptive(size: usize) -> Result<Self> {
        Self::new(size)
    }

    /// Like `new`, followed by `fix_timers`.
    pub fn with_fixed_timers(size: usize, reason: &'static str) -> Result<Self> {
        let mut cluster = Self::new(size)?;
        cluster.fix_timers(reason);
        Ok(cluster)
    }

    /// Like `new`, but the product chooses the size of segments.
    pub fn with_default_segments(size: usize) -> Result<Self> {
        let mut cluster = Self::new(size)?;
        for node in &mut cluster.nodes {
            node.unset("segment-bytes");
        }
        Ok(cluster)
    }

    /// Like `new`, but the nodes run the given program.
    pub fn running(program: Program, size: usize) -> Result<Self> {
        let directory = tempfile::Builder::new().prefix("raftery-").tempdir()?;
        let names = (1..=size).map(|number| format!("m{number}"));
        let nodes = names
            .map(|name| Node::running(program, directory.path(), &name))
            .collect();
        let mut cluster = Self {
            nodes,
            directory,
            pki: None,
        };
        launcher::bootstrap(&mut cluster.nodes, TOKEN);
        Ok(cluster)
    }

    /// Like `new`, with mutual TLS on all ports. The peer port of `m1` is on 127.0.0.11, that of `m2` on
    /// 127.0.0.12 and so on, so that a certificate can name one member.
    pub fn with_tls(size: usize) -> Result<Self> {
        let mut cluster = Self::new(size)?;
        let pki = Pki::new(cluster.directory())?;
        for (number, node) in (1..).zip(&mut cluster.nodes) {
            node.use_tls(&pki, number)?;
        }
        cluster.pki = Some(pki);
        launcher::bootstrap(&mut cluster.nodes, TOKEN);
        Ok(cluster)
    }

    /// The CAs of a cluster that was created `with_tls`.
    #[must_use]
    pub fn pki(&self) -> &Pki {
        self.pki.as_ref().expect("the cluster has TLS")
    }

    /// Like `pki`, for replacing a CA.
    pub fn pki_mut(&mut self) -> &mut Pki {
        self.pki.as_mut().expect("the cluster has TLS")
    }

    /// Writes new certificates for all nodes, the user and the operator.
    pub fn renew_certificates(&mut self) -> Result<()> {
        let pki = self.pki.as_ref().context("the cluster has no TLS")?;
        for node in &mut self.nodes {
            node.issue_certificates(pki)?;
        }
        pki.issue_to_callers()
    }

    /// Starts a new cluster and waits until all nodes answer reads.
    pub async fn started(size: usize) -> Result<Self> {
        let mut cluster = Self::new(size)?;
        cluster.start().await?;
        Ok(cluster)
    }

    /// The same as `started`.
    pub async fn started_adaptive(size: usize) -> Result<Self> {
        Self::started(size).await
    }

    /// Like `started`, with `fix_timers` before the start.
    pub async fn started_with_fixed_timers(size: usize, reason: &'static str) -> Result<Self> {
        let mut cluster = Self::with_fixed_timers(size, reason)?;
        cluster.start().await?;
        Ok(cluster)
    }

    /// Starts all nodes and waits until each answers reads. If another process has taken a port in
    /// the meantime, tries again with other ports.
    pub async fn start(&mut self) -> Result<()> {
        let mut retry = PortRetry::default();
        loop {
            self.nodes.iter_mut().try_for_each(Node::start)?;
            let ready = self.wait_until_all_ready(CLUSTER_START_TIMEOUT).await;
            if ready.is_ok() || !retry.prepare(&mut self.nodes)? {
                return ready;
            }
        }
    }

    /// Calls [`Node::fix_timers`] for all nodes.
    pub fn fix_timers(&mut self, reason: &'static str) {
        for node in &mut self.nodes {
            node.fix_timers(reason);
        }
    }

    /// Sets a flag of all nodes. Takes effect at their next start.
    pub fn set(&mut self, flag: &str, value: &str) {
        for node in &mut self.nodes {
            node.set(flag, value);
        }
    }

    /// Like `start`, with `--managed`.
    pub async fn start_managed(&mut self) -> Result<()> {
        self.start_blank()?;
        self.form().await
    }

    /// Starts all nodes with `--managed`. They wait for `form`.
    pub fn start_blank(&mut self) -> Result<()> {
        self.nodes.iter_mut().try_for_each(Node::start_managed)
    }

    /// Forms the cluster through the admin ports, and waits until all nodes answer reads.
    pub async fn form(&mut self) -> Result<()> {
        managed::form(&self.nodes).await?;
        self.wait_until_all_ready(CLUSTER_START_TIMEOUT).await
    }

    /// Creates another node without starting it. It can join after its peer URL was added to the cluster.
    pub fn add_node(&mut self) {
        let number = self.nodes.len() + 1;
        let name = format!("m{number}");
        let mut node = Node::running(self.nodes[0].program, self.directory(), &name);
        if let Some(pki) = &self.pki {
            node.use_tls(pki, number)
                .expect("certificates can be written");
        }
        self.nodes.push(node);
        let members = launcher::initial_cluster(&self.nodes);
        if let Some(node) = self.nodes.last_mut() {
            node.set("initial-cluster", &members);
            node.set("initial-cluster-state", "existing");
            node.set("initial-cluster-token", TOKEN);
        }
    }

    /// Makes the nodes advertise these peer ports, which belong to proxies in front of them.
    pub fn advertise(&mut self, ports: &[u16]) {
        launcher::advertise(&mut self.nodes, ports);
    }

    /// Process IDs and peer ports of the nodes, for proxies between them.
    #[must_use]
    pub fn node_addresses(&self) -> Vec<Arc<NodeAddress>> {
        launcher::node_addresses(&self.nodes)
    }

    /// The directory that contains the files of all nodes.
    #[must_use]
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Makes every node export its ledger to this MongoDB URI.
    pub fn export_to(&mut self, uri: &str) -> Result<()> {
        let file = self.directory().join("mongodb-uri");
        std::fs::write(&file, uri)?;
        for node in &mut self.nodes {
            node.set("ledger-mongodb-uri-file", &file.display().to_string());
        }
        Ok(())
    }

    /// Waits until every node answers reads.
    pub async fn wait_until_all_ready(&mut self, limit: Duration) -> Result<()> {
        let began = Instant::now();
        for node in &mut self.nodes {
            node.serves(limit.saturating_sub(began.elapsed())).await?;
        }
        Ok(())
    }

    /// The nodes' URLs for clients.
    #[must_use]
    pub fn client_urls(&self) -> Vec<String> {
        self.nodes.iter().map(Node::client_url).collect()
    }

    /// Returns an etcdctl that uses all nodes.
    #[must_use]
    pub fn etcdctl(&self) -> Etcdctl {
        Etcdctl::new(&self.client_urls()).with_credentials(self.pki.as_ref().map(Pki::user))
    }

    /// Returns the index and the status of the leader with the highest term.
    pub async fn leader(&self, limit: Duration) -> Result<(usize, StatusResponse)> {
        let (leader, _) = wait::until("a leader is elected", limit, async || {
            let requests = self
                .nodes
                .iter()
                .map(async |node| node.admin()?.status().await);
            let answers = futures::future::join_all(requests).await;
            let leading = answers
                .into_iter()
                .enumerate()
                .filter_map(|(index, answer)| {
                    let status = answer.ok()?;
                    (status.role() == Role::Leader).then_some((index, status))
                });
            leading
                .max_by_key(|(_, status)| status.term)
                .context("no node reports that it leads")
        })
        .await?;
        Ok(leader)
    }

    /// Waits until every member has published its name. Before that, etcd treats a member as never
    /// started and refuses to remove others.
    pub async fn wait_until_names_published(&self, limit: Duration) -> Result<()> {
        wait::until(
            "all members have published their names",
            limit,
            async || {
                let listed = self.etcdctl().run(&["member", "list"]).await?;
                let started = listed.lines().filter(|line| line.contains(", started, "));
                ensure!(
                    started.count() == self.nodes.len(),
                    "some members have no name yet: {listed}"
                );
                Ok(())
            },
        )
        .await?;
        Ok(())
    }

    /// Waits until every member is active and has caught up with the leader's log.
    /// Every entry that was committed before this call is then on all disks.
    pub async fn wait_until_caught_up(&self, limit: Duration) -> Result<()> {
        let committed = OnceLock::new();
        wait::until("all members are caught up", limit, async || {
            let (_, status) = self.leader(Duration::from_secs(1)).await?;
            let committed = *committed.get_or_init(|| status.commit_index);
            for member in &status.members {
                ensure!(
                    member.active && member.caught_up && member.match_index >= Some(committed),
                    "member {} hasn't caught up: {member:?}",
                    member.name
                );
            }
            ensure!(!status.members.is_empty(), "the leader lists no members");
            Ok(())
        })
        .await?;
        Ok(())
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.directory.disable_cleanup(true);
            eprintln!(
                "data and logs are kept in {}",
                self.directory.path().display()
            );
        }
    }
}
