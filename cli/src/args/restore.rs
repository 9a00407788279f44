//! `raftery restore`.

use std::time::Duration;

use clap::Args;
use jiff::Timestamp;
use raftery_backup::catalog::name::HistoryId;

use super::amounts::duration;
use super::kube::KubeArgs;
use super::time::past_time;
use super::values::{cluster_name, revision};

/// Takes a whole RaftCluster back to a point in its own backup.
///
/// The operator first performs a test restore. The command then shows the data that will be lost,
/// and asks you to type the name of the cluster. The operator blocks clients, backs up the last
/// writes, and replaces the data. Services and certificates are kept. At the end, the command
/// prints how to undo the restore.
///
/// The command sets the annotation raftery.dev/restore. If a restore is already in progress, the
/// command shows its progress. To restore into a new cluster, use `backup restore` or `import`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  raftery restore demo -n shop --time '10m ago'
  raftery restore demo --revision 4711 --dry-run
  raftery restore demo --discard    restores the newest backup after quorum loss
  raftery restore demo --cancel")]
pub(crate) struct InPlaceArgs {
    /// The RaftCluster, as NAME or raftcluster/NAME.
    #[arg(value_name = "NAME", value_parser = cluster_name)]
    pub(crate) cluster: String,
    /// Restore the data as it was at this time. A date requires a time zone. Examples:
    /// 2026-01-05T10:00:00Z, '2026-01-05 11:00 Europe/Berlin', '10m ago'.
    #[arg(long, value_parser = past_time, conflicts_with = "revision")]
    pub(crate) time: Option<Timestamp>,
    /// Restore this revision [default: the newest].
    #[arg(long, value_name = "N", value_parser = revision, allow_negative_numbers = true)]
    pub(crate) revision: Option<i64>,
    /// The backup history to restore from, as `backup list` shows it [default: the history of this
    /// cluster that contains the time or revision].
    #[arg(long)]
    pub(crate) history: Option<HistoryId>,
    /// Stop after the test restore, without changing any data.
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Discard the current data even if its last writes cannot be backed up, for example without a
    /// quorum or with a quarantined member. Writes that are missing from the backup are then lost
    /// permanently.
    #[arg(long)]
    pub(crate) discard: bool,
    /// Cancel the restore that is in progress, if the old data still exists.
    #[arg(long, conflicts_with_all = ["time", "revision", "history", "dry_run", "discard"])]
    pub(crate) cancel: bool,
    /// Accept the data loss without a confirmation prompt.
    #[arg(short, long)]
    pub(crate) yes: bool,
    /// The timeout for the test restore, and again for the restore. A timeout cancels the test
    /// restore, but not the restore.
    #[arg(long, value_name = "DURATION", default_value = "2h", value_parser = duration("1s", "7d"))]
    pub(crate) timeout: Duration,
    #[command(flatten)]
    pub(crate) kube: KubeArgs,
}
