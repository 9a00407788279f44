//! The options of `raftery report`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

use super::amounts::duration;
use super::kube::ClusterArgs;
use super::subject::DirectArgs;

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
