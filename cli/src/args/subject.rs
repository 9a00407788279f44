//! The options of the commands that prefer a RaftCluster, but also take endpoints.

use std::path::PathBuf;
use std::time::Duration;

use clap::builder::{OsStringValueParser, TypedValueParser};
use clap::{Arg, Args};

use super::amounts::duration;
use super::cluster::ClusterArgs;
use super::console::describe_user;
use super::login::LoginArgs;
use super::node::NodeArgs;

/// Writes one archive about an incident, and prints its first page: who was bad, when, why, and what followed.
///
/// The archive has the status, the metrics and the ledger of the members; for a RaftCluster also its status, Events and
/// logs. It has no keys, values, passwords, Secrets or connection strings. The command works without a quorum, and lists
/// what it could not get.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  raftery report demo -n shop        the last hour of the RaftCluster demo
  raftery report --endpoint node-1:2379 --since 6h --file night.tar.gz")]
pub(crate) struct IncidentArgs {
    /// How far to look back. Members keep twelve hours of verdicts.
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = duration("1s", "30d"))]
    pub(crate) since: Duration,
    /// The archive, which must not exist yet [default: raftery-report-TIME.tar.gz].
    #[arg(long)]
    pub(crate) file: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) target: ClusterArgs,
    #[command(flatten)]
    pub(crate) direct: DirectArgs,
}

// No variable that is meant for etcdctl may break or redirect a command for a RaftCluster.
#[derive(Debug, Args)]
#[command(
    mut_arg("endpoint", describe_endpoint),
    mut_arg("user", describe_user),
    mut_args(allow_empty_file)
)]
pub(crate) struct DirectArgs {
    #[command(flatten)]
    node: NodeArgs,
    #[command(flatten)]
    pub(crate) login: LoginArgs,
}

impl DirectArgs {
    /// The endpoint is set only if it was typed.
    pub(crate) fn node(&self) -> NodeArgs {
        let mut node = self.node.clone();
        for file in [&mut node.cacert, &mut node.cert, &mut node.key] {
            file.take_if(|path| path.as_os_str().is_empty());
        }
        node
    }
}

fn describe_endpoint(arg: Arg) -> Arg {
    arg.env(None).alias("endpoints").long_help(None).help(
        "Client URLs of members, separated by commas, in place of a RaftCluster. $RAFTERY_ENDPOINT and \
         $ETCDCTL_ENDPOINTS count only if there is no kubeconfig, or no RaftCluster in its namespace",
    )
}

fn allow_empty_file(arg: Arg) -> Arg {
    match arg.get_id().as_str() {
        "cacert" | "cert" | "key" => {
            arg.value_parser(OsStringValueParser::new().map(PathBuf::from))
        }
        _ => arg,
    }
}
