//! The commands that look into a running cluster.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::Args;

use super::kube::KubeArgs;
use super::login::{LoginArgs, describe_user};
use super::node::NodeArgs;
use super::transfer::describe_endpoints;
use super::values::{Output, cluster_name};

/// Serves a read-only page with the members, their verdicts, the data and the clients of a cluster.
///
/// Prints an address on this machine, which contains a token, and runs until Ctrl-C. The page has the rights of your
/// credentials. For a RaftCluster, the command makes its own port-forwards. It needs members of 0.8.0 or later.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  raftery console demo -n shop       the RaftCluster demo
  raftery console                    the cluster of $ETCDCTL_ENDPOINTS
  raftery console --endpoint https://node-1:2379 --cacert ca.crt --cert tls.crt --key tls.key
  raftery console demo --mongodb-uri-file uri
                                     also verdicts from before the last twelve hours")]
pub(crate) struct ConsoleArgs {
    #[command(flatten)]
    pub(crate) subject: SubjectArgs,
    /// Port of 127.0.0.1 for the page [default: any free one].
    #[arg(long, default_value_t = 0, hide_default_value = true)]
    pub(crate) port: u16,
    /// Address of `raftery backup run --listen`, whose state the page then shows. A RaftCluster names its own backup.
    #[arg(long, value_name = "HOST:PORT", conflicts_with = "name")]
    pub(crate) backup_status: Option<String>,
    /// File with the connection string of the MongoDB that has the ledger.
    #[arg(long, value_name = "FILE", env = "RAFTERY_LEDGER_MONGODB_URI_FILE")]
    pub(crate) mongodb_uri_file: Option<PathBuf>,
    /// CAs that sign MongoDB's certificate; turns on TLS [default: public CAs].
    #[arg(long, value_name = "FILE", requires = "mongodb_uri_file")]
    pub(crate) mongodb_ca_file: Option<PathBuf>,
    /// File with the client certificate for MongoDB and its key; turns on TLS.
    #[arg(long, value_name = "FILE", requires = "mongodb_uri_file")]
    pub(crate) mongodb_cert_key_file: Option<PathBuf>,
}

/// Shows which prefixes fill a running cluster: keys and bytes for each part up to the next slash.
///
/// One member adds up its index, and reads no value. Only the keys that you may read count. SIZE is that of the present
/// keys and values. WITH HISTORY is what the quota counts.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  raftery usage demo --prefix /registry/    for Kubernetes: by resource
  raftery usage /shop/ -o json              the cluster of $ETCDCTL_ENDPOINTS")]
pub(crate) struct UsageArgs {
    #[command(flatten)]
    pub(crate) subject: SubjectArgs,
    /// Count only the keys that begin with this text, in which `\xNN` is any byte [default: the longest path that all keys share].
    #[arg(long, allow_hyphen_values = true)]
    pub(crate) prefix: Option<OsString>,
    /// Output format.
    #[arg(short, long, visible_short_alias = 'w', visible_aliases = ["format", "write-out"], value_enum, default_value = "table")]
    pub(crate) output: Output,
}

/// A RaftCluster, or endpoints.
#[derive(Debug, Args)]
#[command(
    mut_arg("endpoint", describe_endpoints),
    mut_arg("user", describe_user)
)]
pub(crate) struct SubjectArgs {
    /// The RaftCluster, as NAME or raftcluster/NAME; or HOST:PORT. Without it, --endpoint names the cluster; but as a plugin of kubectl,
    /// or with -n, the command takes the only RaftCluster of the namespace.
    #[arg(value_parser = cluster_name)]
    pub(crate) name: Option<String>,
    #[command(flatten)]
    pub(crate) kube: KubeArgs,
    #[command(flatten)]
    pub(crate) node: NodeArgs,
    #[command(flatten)]
    pub(crate) login: LoginArgs,
}
