//! The options of `raftery report`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

use super::amounts::duration;
use super::kube::ClusterArgs;
use super::subject::DirectArgs;

/// Collects a support bundle, and prints its summary.
///
/// The summary shows the impact on clients with its likely cause, the current status, unhealthy members, a timeline, and
/// the slowest requests. Slow requests and administrative actions require a user with the role root.
///
/// The archive contains the status, metrics and ledger of the members. For a RaftCluster, it also contains the object,
/// its Events and the logs. It contains no keys, values, passwords, Secrets or connection strings. The command works
/// without a quorum, and lists the parts that it could not collect.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  raftery report demo -n shop        covers the last hour of the RaftCluster demo
  raftery report --endpoint node-1:2379 --since 6h --file night.tar.gz")]
pub(crate) struct ReportArgs {
    /// How far to look back. Members keep their records for twelve hours.
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = duration("1s", "30d"))]
    pub(crate) since: Duration,
    /// The archive to write, which must not exist yet [default: raftery-report-TIME.tar.gz].
    #[arg(long)]
    pub(crate) file: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) target: ClusterArgs,
    #[command(flatten)]
    pub(crate) direct: DirectArgs,
}
