//! Finds the cluster or the member that the user means.

use anyhow::{Context, Result, bail, ensure};

use super::resource::{Member, RaftCluster};

/// The RaftClusters of one namespace or, with -A, of all.
pub(super) struct Namespace {
    pub(super) name: String,
    pub(super) clusters: Vec<RaftCluster>,
}

impl Namespace {
    /// Returns the cluster with this name. Without a name, returns the only cluster.
    pub(super) fn cluster(&self, name: Option<&str>) -> Result<&RaftCluster> {
        self.check_not_empty()?;
        let namespace = &self.name;
        let known = list(self.clusters.iter().map(|cluster| &cluster.metadata.name));
        match (name, &self.clusters[..]) {
            (None, [only]) => Ok(only),
            (None, _) => {
                bail!("namespace {namespace} has several RaftClusters; name one of: {known}")
            }
            (Some(name), all) => all
                .iter()
                .find(|cluster| cluster.metadata.name == name)
                .with_context(|| {
                    format!("namespace {namespace} has no RaftCluster {name:?}, only: {known}")
                }),
        }
    }

    /// Like [`Self::cluster`], but drops the other clusters.
    pub(super) fn into_cluster(mut self, name: &str) -> Result<RaftCluster> {
        self.cluster(Some(name))?;
        self.clusters
            .retain(|cluster| cluster.metadata.name == name);
        Ok(self.clusters.swap_remove(0))
    }

    /// Returns the member with this pod name or ID, and its cluster.
    pub(super) fn member(&self, name_or_id: &str) -> Result<(&RaftCluster, &Member)> {
        self.check_not_empty()?;
        let found: Vec<_> = self
            .members()
            .filter(|(_, member)| member.name == name_or_id || member.has_id(name_or_id))
            .collect();
        match found[..] {
            [only] => Ok(only),
            [] => bail!(
                "no member in namespace {} has the pod name or ID {name_or_id:?}; known members: {}",
                self.name,
                list(self.members().map(|(_, member)| &member.name))
            ),
            _ => bail!(
                "{name_or_id:?} is ambiguous; name one of: {}",
                list(found.iter().map(|(_, member)| member))
            ),
        }
    }

    /// Leaves out pods that have not joined yet.
    fn members(&self) -> impl Iterator<Item = (&RaftCluster, &Member)> {
        let all = self.clusters.iter().flat_map(|cluster| {
            let members = cluster.status.members.iter();
            members.map(move |member| (cluster, member))
        });
        all.filter(|(_, member)| !member.id.is_empty())
    }

    fn check_not_empty(&self) -> Result<()> {
        ensure!(
            !self.clusters.is_empty(),
            "namespace {} has no RaftCluster; find yours with `kubectl get raftclusters -A`, and \
             pass its namespace with -n",
            self.name
        );
        Ok(())
    }
}

fn list(items: impl Iterator<Item = impl ToString>) -> String {
    let items = items.map(|item| item.to_string());
    let joined = items.reduce(|all, item| all + ", " + &item);
    joined.unwrap_or_else(|| "none".to_owned())
}
