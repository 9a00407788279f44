//! The flags that the commands for keys and members share with etcdctl.

use std::time::Duration;

use clap::{Arg, Args, ValueEnum};

use super::amounts::duration;
use super::kube::KubeArgs;
use super::subject::DirectArgs;
use super::values::cluster_name;

#[derive(Debug, Args)]
#[command(mut_arg("endpoint", describe_endpoints))]
pub(crate) struct ClientArgs {
    #[command(flatten)]
    pub(crate) direct: DirectArgs,
    /// The RaftCluster to use instead of endpoints.
    #[arg(long, visible_alias = "raftcluster", value_name = "NAME", value_parser = cluster_name)]
    pub(crate) cluster: Option<String>,
    #[command(flatten)]
    pub(crate) kube: KubeArgs,
    /// The timeout for connecting to each member [default: 2s, or 15s with --cluster].
    #[arg(long, value_name = "DURATION", env = "ETCDCTL_DIAL_TIMEOUT", value_parser = duration("1ms", "365d"))]
    pub(crate) dial_timeout: Option<Duration>,
    /// The timeout for each request, and for waiting until the cluster has a leader.
    #[arg(
        long, value_name = "DURATION", env = "ETCDCTL_COMMAND_TIMEOUT", default_value = "5s",
        value_parser = duration("1ms", "365d")
    )]
    pub(crate) command_timeout: Duration,
    /// The output format. simple and json are the same as in etcdctl. table affects only `member
    /// list`, and fields requires `get --count-only`.
    #[arg(
        short, long, visible_short_alias = 'w', visible_aliases = ["format", "write-out"],
        value_enum, env = "ETCDCTL_WRITE_OUT", default_value = "simple"
    )]
    pub(crate) output: WriteOut,
    /// Print keys and values in hexadecimal. In the JSON of `member`, print IDs in hexadecimal.
    #[arg(long)]
    pub(crate) hex: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum WriteOut {
    Simple,
    Json,
    Yaml,
    Table,
    Fields,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Consistency {
    #[value(name = "l", alias = "linearizable")]
    Linearizable,
    #[value(name = "s", alias = "serializable")]
    Serializable,
}

fn describe_endpoints(arg: Arg) -> Arg {
    arg.help(
        "The client URLs of members, separated by commas. They are tried in order [default: \
         $RAFTERY_ENDPOINT, $ETCDCTL_ENDPOINTS, or 127.0.0.1:2379]",
    )
}
