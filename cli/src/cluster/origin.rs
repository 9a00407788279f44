//! Describes a restore in place, from which the data comes.

use raftery_status::{RestorePhase, RestoreProgress, RestoreStatus};

use crate::output::format_seconds;

pub(super) fn describe_restore(restore: &RestoreStatus) -> String {
    if restore.advice.is_none() && restore.dry_run && restore.phase == RestorePhase::Cancelled {
        return "only a test restore was performed".to_owned();
    }
    restore.describe()
}

pub(super) fn describe_progress(progress: &RestoreProgress) -> String {
    let mut parts = vec![progress.step.clone()];
    parts.extend(progress.percent.map(|percent| format!("{percent}%")));
    if let Some(seconds) = progress.seconds_left {
        parts.push(format!("{} left", format_seconds(seconds.unsigned_abs())));
    }
    parts.join(", ")
}
