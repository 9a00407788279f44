//! The commands that look into a running cluster.

use std::ffi::OsString;

use clap::Args;

use super::kube::KubeArgs;
use super::login::{LoginArgs, describe_user};
use super::mongodb::{MongodbArgs, with_uri_variable};
use super::node::NodeArgs;
use super::target::describe_endpoints;
use super::values::{Output, cluster_name};

/// Serves a read-only web console for health, keys and clients.
///
/// The command prints a local URL that contains an access token, and runs until you press Ctrl-C.
/// The console has the permissions of your credentials. For a RaftCluster, the command sets up port
/// forwarding itself.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  raftery console demo -n shop       shows the RaftCluster demo
  raftery console                    shows the cluster in $ETCDCTL_ENDPOINTS
  raftery console --endpoint https://node-1:2379 --cacert ca.crt --cert tls.crt --key tls.key
  raftery console --mongodb-uri-file uri    also shows verdicts older than twelve hours")]
#[command(mut_arg("mongodb_uri_file", with_uri_variable))]
pub(crate) struct ConsoleArgs {
    #[command(flatten)]
    pub(crate) subject: SubjectArgs,
    /// The port on 127.0.0.1 at which to serve the console [default: any free port].
    #[arg(long, default_value_t = 0, hide_default_value = true)]
    pub(crate) port: u16,
    /// The address of `raftery backup run --listen`, so that the console shows the state of the
    /// backup. A RaftCluster does not need this flag.
    #[arg(long, value_name = "HOST:PORT", conflicts_with = "name")]
    pub(crate) backup_status: Option<String>,
    #[command(flatten)]
    pub(crate) mongodb: MongodbArgs,
}

/// Shows the number and size of the keys under each prefix.
///
/// One member computes the totals from its index, without reading values. Only the keys that you
/// are permitted to read are counted. SIZE covers the current keys and values. WITH HISTORY
/// includes old revisions, and is what counts against the quota.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  raftery usage demo --prefix /registry/    groups Kubernetes' objects by resource
  raftery usage /shop/ -o json              shows the cluster in $ETCDCTL_ENDPOINTS")]
pub(crate) struct UsageArgs {
    #[command(flatten)]
    pub(crate) subject: SubjectArgs,
    /// Count only the keys with this prefix, in which `\xNN` stands for a byte [default: the
    /// longest path that all keys share].
    #[arg(long, allow_hyphen_values = true)]
    pub(crate) prefix: Option<OsString>,
    /// The output format.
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
    /// The RaftCluster, as NAME or raftcluster/NAME, or an endpoint, as HOST:PORT. Without this
    /// argument, the command uses --endpoint. As a kubectl plugin or with -n, it uses the only
    /// RaftCluster in the namespace instead.
    #[arg(value_parser = cluster_name)]
    pub(crate) name: Option<String>,
    #[command(flatten)]
    pub(crate) kube: KubeArgs,
    #[command(flatten)]
    pub(crate) node: NodeArgs,
    #[command(flatten)]
    pub(crate) login: LoginArgs,
}
