//! Decides whether `status`, `members`, `transfer` and `report` mean a RaftCluster or endpoints.

use anyhow::{Result, anyhow, ensure};

use crate::args::{DirectArgs, KubeArgs, NodeArgs};
use crate::{cluster, target};

const VARIABLES: [&str; 2] = ["RAFTERY_ENDPOINT", "ETCDCTL_ENDPOINTS"];

/// What a command line says about its cluster.
pub(crate) struct Subject<'a> {
    /// A RaftCluster, or addresses.
    pub(crate) name: Option<&'a str>,
    pub(crate) kube: &'a KubeArgs,
    pub(crate) is_for_all_namespaces: bool,
    pub(crate) direct: &'a DirectArgs,
}

impl Subject<'_> {
    /// Returns `None` for a RaftCluster. A variable may be left over from another cluster, so it counts only if there
    /// is certainly no RaftCluster to take: an API server that fails never redirects a command.
    pub(crate) async fn endpoints(&self, program: &str) -> Result<Option<NodeArgs>> {
        let (name, mut node) = target::take_address(self.name, &self.direct.node())?;
        let names_kubernetes = name.is_some() || self.kube.is_set() || self.is_for_all_namespaces;
        if let Some(list) = &node.endpoint {
            ensure!(!names_kubernetes, target::NOT_BOTH);
            ensure!(!is_blank(list), "--endpoint is empty; name a member");
            return Ok(Some(node));
        }
        let Some((_, list)) = variable().filter(|_| !names_kubernetes && program == "raftery")
        else {
            return Ok(None);
        };
        node.endpoint = Some(list);
        Ok(cluster::is_absent(self.kube).await.then_some(node))
    }

    /// Adds the other way to an error from Kubernetes, unless the user has asked for Kubernetes.
    pub(crate) fn advise(&self, error: anyhow::Error, program: &str) -> anyhow::Error {
        let is_named = self.name.is_some() || self.kube.is_set() || self.is_for_all_namespaces;
        if is_named || program != "raftery" || error.is::<std::io::Error>() {
            return error;
        }
        let value = variable().map_or("URL".to_owned(), |(name, _)| format!("\"${name}\""));
        anyhow!("{error:#}\nFor a cluster without Kubernetes, add --endpoint {value}")
    }
}

fn variable() -> Option<(&'static str, String)> {
    let read = |name| Some((name, std::env::var(name).ok().filter(|it| !is_blank(it))?));
    VARIABLES.into_iter().find_map(read)
}

fn is_blank(list: &str) -> bool {
    list.split(',').all(|address| address.trim().is_empty())
}
