//! Watches of kube-apiserver. It has a client for each kind, so some of them use each member.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use raftery_e2e::api_server::ApiServer;
use raftery_e2e::bare::Cluster;
use raftery_e2e::process::{Process, run};
use raftery_e2e::wait;
use serde_json::json;

use super::TIMEOUT;

/// Kinds whose objects need nothing but a name.
const KINDS: [(&str, &str); 12] = [
    ("v1", "ConfigMap"),
    ("v1", "Secret"),
    ("v1", "ServiceAccount"),
    ("v1", "LimitRange"),
    ("v1", "ResourceQuota"),
    ("v1", "Endpoints"),
    ("v1", "Node"),
    ("v1", "Namespace"),
    ("coordination.k8s.io/v1", "Lease"),
    ("rbac.authorization.k8s.io/v1", "Role"),
    ("rbac.authorization.k8s.io/v1", "ClusterRole"),
    ("scheduling.k8s.io/v1", "PriorityClass"),
];

/// One API server that uses all members and has watches, and one that writes through the healthy members.
pub(super) struct Kubernetes {
    watches: Vec<Process>,
    _watched: ApiServer,
    writing: ApiServer,
    manifest: PathBuf,
}

impl Kubernetes {
    /// The first of `urls` belongs to the faulty member.
    pub(super) async fn start(cluster: &Cluster, urls: &[String]) -> Result<Self> {
        let directory = cluster.directory();
        let watched = ApiServer::start(&directory.join("watched"), urls).await?;
        let writing = ApiServer::start(&directory.join("writing"), &urls[1..]).await?;
        let watch = |(_, kind): &(&str, &str)| {
            let command = watched.kubectl(&["get", kind, "--watch", "--output=name"])?;
            Process::start(kind, &command, &directory.join(format!("{kind}.log")))
        };
        Ok(Self {
            watches: KINDS.iter().map(watch).collect::<Result<_>>()?,
            _watched: watched,
            writing,
            manifest: directory.join("objects.json"),
        })
    }

    /// Creates an object of each kind. Returns the time from the first write until all watches saw theirs.
    pub(super) async fn watches_see_writes(&self, number: usize) -> Result<Duration> {
        let name = format!("object-{number}-new");
        let items = KINDS.map(|(version, kind)| {
            json!({ "apiVersion": version, "kind": kind, "metadata": { "name": name } })
        });
        let list = json!({ "apiVersion": "v1", "kind": "List", "items": items });
        std::fs::write(&self.manifest, list.to_string())?;
        let file = format!("--filename={}", self.manifest.display());
        let create = self
            .writing
            .kubectl(&["create", "--validate=false", &file])?;
        let began = Instant::now();
        run(&mut create.into()).await?;
        wait::until("all watches see their object", TIMEOUT, async || {
            for watch in &self.watches {
                ensure!(watch.output().contains(&name), "{}", watch.last_log_lines());
            }
            Ok(())
        })
        .await?;
        Ok(began.elapsed())
    }
}
