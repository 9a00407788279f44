//! The options that name a RaftCluster and its Kubernetes cluster.

use std::path::PathBuf;

use clap::Args;

use super::values::cluster_name;

#[derive(Debug, Args)]
pub(crate) struct ClusterArgs {
    /// The RaftCluster, as NAME or raftcluster/NAME [default: the only one in the namespace].
    #[arg(value_parser = cluster_name)]
    pub(crate) cluster: Option<String>,
    #[command(flatten)]
    pub(crate) kube: KubeArgs,
}

#[derive(Clone, Debug, Default, Args)]
pub(crate) struct KubeArgs {
    /// The namespace of the RaftCluster [default: the namespace of the context].
    #[arg(short, long)]
    pub(crate) namespace: Option<String>,
    /// The kubeconfig context to use [default: the current context].
    #[arg(long)]
    pub(crate) context: Option<String>,
    /// The kubeconfig file [default: $KUBECONFIG, or ~/.kube/config].
    #[arg(long, value_name = "FILE")]
    pub(crate) kubeconfig: Option<PathBuf>,
}

impl KubeArgs {
    pub(crate) fn is_set(&self) -> bool {
        self.namespace.is_some() || self.context.is_some() || self.kubeconfig.is_some()
    }
}
