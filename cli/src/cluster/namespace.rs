//! Finds the cluster or the member that the user means.

use anyhow::{Context, Result, bail, ensure};

use super::resource::{Member, RaftCluster};
use crate::args::MemberArgs;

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
    pub(super) fn member(&self, args: &MemberArgs) -> Result<(&RaftCluster, &Member)> {
        self.check_not_empty()?;
        let (name_or_id, named) = (args.member.as_str(), args.cluster.as_deref());
        let place = match named {
            Some(_) => self.cluster(named)?.to_string(),
            None => format!("namespace {}", self.name),
        };
        let all = self.members(named);
        let found: Vec<_> = all
            .iter()
            .copied()
            .filter(|(_, member)| member.name == name_or_id || member.has_id(name_or_id))
            .collect();
        match found[..] {
            [only] => Ok(only),
            [] => bail!(
                "no member in {place} has the pod name or ID {name_or_id:?}; known members: {}",
                list(all.iter().map(|(_, member)| &member.name))
            ),
            _ => bail!(
                "{name_or_id:?} is ambiguous; name one of: {}",
                list(found.iter().map(|(_, member)| member))
            ),
        }
    }

    /// Leaves out pods that have not joined yet.
    fn members(&self, cluster: Option<&str>) -> Vec<(&RaftCluster, &Member)> {
        let clusters = self.clusters.iter();
        let named = clusters.filter(|it| cluster.is_none_or(|name| it.metadata.name == name));
        let all = named.flat_map(|it| it.status.members.iter().map(move |member| (it, member)));
        all.filter(|(_, member)| !member.id.is_empty()).collect()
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

pub(super) fn list(items: impl Iterator<Item = impl ToString>) -> String {
    let items = items.map(|item| item.to_string());
    let joined = items.reduce(|all, item| all + ", " + &item);
    joined.unwrap_or_else(|| "none".to_owned())
}
