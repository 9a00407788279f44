//! The real etcd, etcdctl and etcdutl, in several versions.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use raftery_e2e::bare::{Cluster, Node, Program};
use raftery_e2e::environment;
use rustix::process::Signal;
use serde_json::Value;

use super::{TIMEOUT, isolated, run, start};

/// One version of etcd's programs.
pub(crate) struct Etcd {
    pub(crate) version: &'static str,
    directory: PathBuf,
}

impl Etcd {
    pub(crate) fn pinned() -> Result<Self> {
        let program = environment::tool("etcdutl")?;
        Ok(Self {
            version: "3.7",
            directory: program.parent().context("no directory")?.to_owned(),
        })
    }

    /// Returns the pinned version, after the earlier ones in a soak.
    pub(crate) async fn all() -> Result<Vec<Self>> {
        let mut all = Vec::new();
        if environment::is_soak() {
            let script = environment::checkout("hack/tools/older-etcds.sh");
            let homes = PathBuf::from(run(isolated(&script)).await?.trim());
            all.extend(["3.4", "3.5", "3.6"].map(|version| Self {
                version,
                directory: homes.join(version),
            }));
        }
        all.push(Self::pinned()?);
        Ok(all)
    }

    /// Whether a compaction keeps the deletes of its own revision, as Raftery does. Debian's 3.4 drops them.
    pub(crate) fn compacts_like_raftery(&self) -> bool {
        self.version != "3.4"
    }

    /// Creates members without starting them.
    pub(crate) fn cluster(&self, size: usize) -> Result<Cluster> {
        let mut cluster = Cluster::running(Program::Etcd, size)?;
        for node in &mut cluster.nodes {
            node.executable = Some(self.directory.join("etcd"));
        }
        Ok(cluster)
    }

    /// Starts one member that is quick and not durable, empty or with the data of a snapshot.
    pub(crate) async fn single(&self, snapshot: Option<&Path>) -> Result<Cluster> {
        let mut cluster = self.cluster(1)?;
        cluster.set("heartbeat-interval", "5");
        cluster.set("election-timeout", "50");
        cluster.set("unsafe-no-fsync", "true");
        cluster.set("bcrypt-cost", "4");
        cluster.set("quota-backend-bytes", &(8_u64 << 30).to_string());
        if let Some(file) = snapshot {
            self.restore(file, &cluster, &[]).await?;
        }
        start(&mut cluster).await?;
        Ok(cluster)
    }

    /// Runs `etcdctl snapshot save`.
    pub(crate) async fn save(&self, node: &Node, file: &Path) -> Result<()> {
        let mut command = isolated(&self.directory.join("etcdctl"));
        command.args(["--endpoints", &node.client_url(), "snapshot", "save"]);
        command.arg(file);
        run(command).await.map(drop)
    }

    /// Runs `etcdutl snapshot status`, which checks all pages of the file.
    pub(crate) async fn status(&self, file: &Path) -> Result<Value> {
        let mut command = isolated(&self.directory.join("etcdutl"));
        command.args(["snapshot", "status", "--write-out=json"]);
        command.arg(file);
        Ok(serde_json::from_str(&run(command).await?)?)
    }

    /// Writes the data directories of all nodes with `etcdutl snapshot restore`.
    pub(crate) async fn restore(
        &self,
        file: &Path,
        cluster: &Cluster,
        flags: &[&str],
    ) -> Result<()> {
        let restores = cluster.nodes.iter().map(|node| {
            let mut command = isolated(&self.directory.join("etcdutl"));
            command.args(["snapshot", "restore"]).arg(file).args(flags);
            for flag in [
                "name",
                "data-dir",
                "initial-cluster",
                "initial-cluster-token",
                "initial-advertise-peer-urls",
            ] {
                command.args(node.flag(flag).map(|value| format!("--{flag}={value}")));
            }
            run(command)
        });
        futures::future::try_join_all(restores).await.map(drop)
    }
}

/// Stops the members with SIGTERM, once each has applied all writes. The leader is the last one, because it would
/// wait for a successor.
pub(crate) async fn stop(nodes: &mut [Node]) -> Result<()> {
    let mut order = Vec::new();
    for node in nodes {
        node.serves(TIMEOUT).await?;
        let status = node.client().await?.status().await?;
        let id = status.header().context("no header")?.member_id();
        order.push((status.leader() == id, node));
    }
    order.sort_by_key(|(leads, _)| *leads);
    for (_, node) in order {
        node.process()?.signal(Signal::TERM)?;
        let status = node.process()?.ended(TIMEOUT).await?;
        ensure!(status.code().unwrap_or(0) == 0, "etcd ended with {status}");
    }
    Ok(())
}
