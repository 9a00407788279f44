//! `raftery restore`.

use std::time::Duration;

use clap::Args;
use jiff::Timestamp;
use raftery_backup::name::HistoryId;

use super::amounts::duration;
use super::kube::KubeArgs;
use super::time::past_time;
use super::values::{cluster_name, revision};

/// Replaces the data of a RaftCluster with a state from its own backup.
///
/// The operator first proves that this state can be restored. The command shows what will be lost,
/// and asks for the name of the cluster. Then clients are locked out, the last write is stored, and
/// the data is replaced. Services and certificates stay. At the end, it prints how to undo the restore.
///
/// Sets the annotation raftery.dev/restore. If a restore is under way, the command follows it. To fill
/// a new cluster, use `backup restore` or `import`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  raftery restore demo -n shop --time '10m ago'
  raftery restore demo --revision 4711 --dry-run
  raftery restore demo --discard    the newest state, after a lost quorum
  raftery restore demo --cancel")]
pub(crate) struct InPlaceArgs {
    /// The RaftCluster, as NAME or raftcluster/NAME.
    #[arg(value_name = "NAME", value_parser = cluster_name)]
    pub(crate) cluster: String,
    /// Restore the state at this time, which needs a zone: 2026-01-05T10:00:00Z, '2026-01-05 11:00
    /// Europe/Berlin', or '10m ago'.
    #[arg(long, value_parser = past_time, conflicts_with = "revision")]
    pub(crate) time: Option<Timestamp>,
    /// Restore this revision [default: the newest].
    #[arg(long, value_name = "N", value_parser = revision, allow_negative_numbers = true)]
    pub(crate) revision: Option<i64>,
    /// The history to restore from, as `backup list` shows it. It must hold the time or revision
    /// [default: the one of the cluster's histories that does].
    #[arg(long)]
    pub(crate) history: Option<HistoryId>,
    /// Stop after the proof, and change no data.
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Give up the old data even if its last write cannot be stored, as without a quorum. Writes
    /// that the backup lacks are then lost for good.
    #[arg(long)]
    pub(crate) discard: bool,
    /// End the restore that is under way, if the old data still exists.
    #[arg(long, conflicts_with_all = ["time", "revision", "history", "dry_run", "discard"])]
    pub(crate) cancel: bool,
    /// Accept the losses without a question.
    #[arg(short, long)]
    pub(crate) yes: bool,
    /// Stop waiting for the proof, or for the restore, after this time. The operator goes on.
    #[arg(long, value_name = "DURATION", default_value = "2h", value_parser = duration("1s", "7d"))]
    pub(crate) timeout: Duration,
    #[command(flatten)]
    pub(crate) kube: KubeArgs,
}
