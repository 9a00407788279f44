//! `raftery rewind`.

use std::path::PathBuf;

use clap::{ArgGroup, Args};
use jiff::Timestamp;
use raftery_backup::catalog::Moment;

use super::console::SubjectArgs;
use super::history::{SelectionArgs, SourceArgs};
use super::time::past_time;
use super::values::revision;

const FIXED_BY_PLAN: [&str; 5] = ["prefix", "patterns", "deleted_until", "backup", "history"];

/// Takes some keys back in time, while the cluster keeps serving.
///
/// By default, the command only brings back missing keys. It shows the difference, asks for
/// confirmation, and saves a plan with which you can resume or undo the rewind. It skips keys that
/// have or had a lease. It writes with your permissions, and also works with etcd.
///
/// A key that another client writes after the preview is listed as a conflict, and keeps that
/// write. The exit code is 1 if a key is missing at the end, or still differs because of a conflict
/// or its size. A key that is updated after its rewind is only reported.
#[derive(Debug, Args)]
#[command(
    group(ArgGroup::new("goal").required(true).args(["time", "revision", "from_plan", "resume", "undo"])),
    after_help = "\
Examples:
  raftery rewind --prefix /shop/ --revision 1200         brings back deleted keys
  raftery rewind demo --prefix /shop/ --time '10m ago'   uses the backup of the RaftCluster demo
  raftery rewind --prefix /shop/ --revision 1200 --exact --dry-run --plan shop.plan
                                                         saves a plan, and changes no key
  raftery rewind --resume shop.plan                      applies or continues that plan
  raftery rewind --undo shop.plan                        reverts its writes"
)]
pub(crate) struct RewindArgs {
    #[command(flatten)]
    pub(crate) selection: SelectionArgs,
    /// Rewind to this time, which requires a backup. Examples: 2026-01-05T10:00:00Z, '10m ago'.
    #[arg(long, value_parser = past_time)]
    time: Option<Timestamp>,
    /// Rewind to this revision. `raftery history` shows the revision before a mass delete.
    #[arg(long, value_name = "N", value_parser = revision, allow_negative_numbers = true)]
    revision: Option<i64>,
    /// Do not bring back keys that still existed at this revision, and were deleted later.
    #[arg(long, value_name = "N", value_parser = revision)]
    pub(crate) deleted_until: Option<i64>,
    /// Start a new rewind with the keys and past values of this saved plan.
    #[arg(long, value_name = "FILE", conflicts_with_all = FIXED_BY_PLAN)]
    pub(crate) from_plan: Option<PathBuf>,
    /// Also reset the keys that have changed, and delete the keys that are new.
    #[arg(long)]
    pub(crate) exact: bool,
    /// Save the plan as this new file. It contains the keys and their values, unencrypted [default:
    /// rewind-TIME-PID.plan in the current directory].
    #[arg(long, value_name = "FILE")]
    pub(crate) plan: Option<PathBuf>,
    /// Make the remaining writes of this plan.
    #[arg(long, value_name = "FILE", conflicts_with_all = FIXED_BY_PLAN, conflicts_with_all = ["exact", "plan"])]
    pub(crate) resume: Option<PathBuf>,
    /// Revert the writes of this plan. If the undo is interrupted, run the same command again.
    #[arg(long, value_name = "FILE", conflicts_with_all = FIXED_BY_PLAN, conflicts_with_all = ["exact", "plan"])]
    pub(crate) undo: Option<PathBuf>,
    /// List all differences and check the permissions and quotas, but change no key. With --plan,
    /// save the plan for --resume.
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Write Kubernetes namespaces, CRDs and their objects even if the namespace or CRD is or was
    /// terminating.
    #[arg(long)]
    pub(crate) allow_terminating: bool,
    /// Write Kubernetes objects even if no present object uses their encryption key.
    #[arg(long)]
    pub(crate) allow_rotated_keys: bool,
    /// Print the values of the listed keys.
    #[arg(long)]
    pub(crate) show_values: bool,
    /// Skip the confirmation prompt.
    #[arg(short, long)]
    pub(crate) yes: bool,
    #[command(flatten)]
    pub(crate) source: SourceArgs,
    #[command(flatten)]
    pub(crate) subject: SubjectArgs,
}

impl RewindArgs {
    /// Returns `None` if a saved plan has the past values.
    pub(crate) fn moment(&self) -> Option<Moment> {
        (self.time.map(Moment::Time)).or(self.revision.map(Moment::Revision))
    }
}
