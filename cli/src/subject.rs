//! Decides whether `status`, `members`, `transfer` and `report` mean a RaftCluster or endpoints.

use std::io::ErrorKind;
use std::path::PathBuf;

use anyhow::{Result, anyhow, bail, ensure};

use crate::args::{ClusterArgs, DirectArgs, KubeArgs, NodeArgs, program};
use crate::target;

const VARIABLES: [&str; 2] = ["RAFTERY_ENDPOINT", "ETCDCTL_ENDPOINTS"];

/// What a command line says about its cluster.
pub(crate) struct Subject<'a> {
    /// A RaftCluster, or addresses.
    pub(crate) name: Option<&'a str>,
    pub(crate) kube: &'a KubeArgs,
    pub(crate) is_for_all_namespaces: bool,
    pub(crate) direct: &'a DirectArgs,
}

impl<'a> Subject<'a> {
    pub(crate) fn of(target: &'a ClusterArgs, direct: &'a DirectArgs) -> Self {
        Self {
            name: target.cluster.as_deref(),
            kube: &target.kube,
            is_for_all_namespaces: false,
            direct,
        }
    }

    /// Returns `None` for a RaftCluster. A variable counts like `--endpoint`, unless the command line names
    /// Kubernetes.
    pub(crate) async fn endpoints(&self) -> Result<Option<NodeArgs>> {
        let (name, mut node) = target::take_address(self.name, &self.direct.node())?;
        let names_kubernetes = name.is_some() || self.kube.is_set() || self.is_for_all_namespaces;
        if node.endpoint.is_some() {
            ensure!(!names_kubernetes, target::NOT_BOTH);
            ensure_not_blank(&node)?;
            return Ok(Some(node));
        }
        if names_kubernetes || program() != "raftery" {
            return Ok(None);
        }
        let Some(list) = variable() else {
            return local_member(node).await;
        };
        node.endpoint = Some(list);
        Ok(Some(node))
    }

    /// Adds the other way to an error from Kubernetes, unless the user has asked for Kubernetes.
    pub(crate) fn advise(&self, error: anyhow::Error) -> anyhow::Error {
        let is_named = self.name.is_some() || self.kube.is_set() || self.is_for_all_namespaces;
        if is_named || program() != "raftery" || error.is::<std::io::Error>() {
            return error;
        }
        anyhow!("{error:#}\nFor a cluster without Kubernetes, add --endpoint URL")
    }
}

/// Returns the default endpoint if this host has no kubeconfig at all. A kubeconfig that is broken still means
/// Kubernetes.
async fn local_member(node: NodeArgs) -> Result<Option<NodeArgs>> {
    if has_kubeconfig() {
        return Ok(None);
    }
    for endpoint in target::endpoints(&node)? {
        if let Err(error) = endpoint.dial().await {
            bail!(
                "found no cluster: there is no kubeconfig, and no member is reachable at {}: {error}\n\
                 For a RaftCluster, set --kubeconfig or $KUBECONFIG. For a cluster without Kubernetes, add \
                 --endpoint URL or set $ETCDCTL_ENDPOINTS",
                endpoint.name()
            );
        }
    }
    Ok(Some(node))
}

/// In a pod, the service account counts as a kubeconfig.
fn has_kubeconfig() -> bool {
    let read = |name| std::env::var_os(name).filter(|it| !it.is_empty());
    let paths = match read("KUBECONFIG") {
        Some(list) => Vec::from_iter(std::env::split_paths(&list)),
        None => Vec::from_iter(std::env::home_dir().map(|it| it.join(".kube/config"))),
    };
    let is_missing = |path: &PathBuf| {
        path.as_os_str() == "/dev/null"
            || (path.symlink_metadata()).is_err_and(|it| it.kind() == ErrorKind::NotFound)
    };
    read("KUBERNETES_SERVICE_HOST").is_some() || !paths.iter().all(is_missing)
}

/// An unset variable in a script must not select the default endpoint.
pub(crate) fn ensure_not_blank(node: &NodeArgs) -> Result<()> {
    ensure!(
        !node.endpoint.as_deref().is_some_and(is_blank),
        "--endpoint is empty; name a member"
    );
    Ok(())
}

/// Returns the value of the first environment variable that names endpoints.
pub(crate) fn variable() -> Option<String> {
    let read = |name| std::env::var(name).ok().filter(|it| !is_blank(it));
    VARIABLES.into_iter().find_map(read)
}

fn is_blank(list: &str) -> bool {
    list.split(',').all(|address| address.trim().is_empty())
}
