//! The arguments of the commands that move all data into a cluster, or out of it.

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use clap::{Arg, Args};

use super::kube::KubeArgs;
use super::login::LoginArgs;
use super::node::NodeArgs;
use super::values::cluster_name;

/// A file or a backup, and either a RaftCluster or endpoints.
#[derive(Debug, Args)]
#[command(mut_arg("endpoint", describe_endpoints))]
pub(crate) struct TargetArgs {
    /// The RaftCluster, as NAME or raftcluster/NAME. If this is the only argument, it is the FILE,
    /// and --endpoint selects the cluster.
    #[arg(value_name = "NAME|FILE")]
    first: PathBuf,
    /// The file, if the first argument is a RaftCluster.
    #[arg(value_name = "FILE")]
    second: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) kube: KubeArgs,
    #[command(flatten)]
    pub(crate) node: NodeArgs,
    #[command(flatten)]
    pub(crate) login: LoginArgs,
}

impl TargetArgs {
    pub(crate) fn file(&self) -> &Path {
        self.second.as_ref().unwrap_or(&self.first)
    }

    /// Returns the name of the RaftCluster. Options for the other kind of target are refused, since
    /// the data would go to a cluster that the user does not mean.
    pub(crate) fn cluster(&self) -> Result<Option<String>> {
        if self.second.is_none() {
            ensure!(
                !self.kube.is_set(),
                "-n, --context and --kubeconfig need two arguments, of which the first is the RaftCluster's NAME, or --cluster"
            );
            return Ok(None);
        }
        ensure!(
            self.node.without_variables().endpoint.is_none(),
            "name either a RaftCluster or --endpoint, not both"
        );
        let Ok(name) = cluster_name(&self.first.to_string_lossy());
        Ok(Some(name))
    }
}

pub(super) fn describe_endpoints(arg: Arg) -> Arg {
    arg.long_help(None).help(
        "The client URLs of members, separated by commas. A URL without a scheme uses TLS if --cacert or \
         --cert is set [default: $ETCDCTL_ENDPOINTS, or 127.0.0.1:2379]",
    )
}
