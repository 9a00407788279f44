//! The options of `raftery accept-loss`.

use clap::Args;

use super::kube::ClusterArgs;
use super::subject::DirectArgs;

/// Continues from copied volumes without the absent members.
///
/// A member whose volume is a copy does not vote while an absent member may have newer data. This command ends that
/// wait, and gives up the writes that only the absent members have. It also ends the report of writes that the cluster
/// has already lost. With authentication, it needs the role root.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  raftery accept-loss demo -n shop
  raftery accept-loss --endpoint node-1:2379,node-2:2379")]
pub(crate) struct AcceptLossArgs {
    #[command(flatten)]
    pub(crate) target: ClusterArgs,
    #[command(flatten)]
    pub(crate) direct: DirectArgs,
}
