//! A note of the last forced recovery, for incident reports. It is on disk because the member restarts right after a
//! recovery, which erases its other administrative actions. No decision depends on the note.

use raftery_config::NodeConfig;
use raftery_fs::{RealFs, small};
use raftery_proto::insight::Action;
use tracing::warn;

use crate::clock::wall_clock_ms;

/// Contains the time in milliseconds since 1970, and the bump of the revision.
const FILE: &str = "last-recovery";

/// Notes that this member has just become the only one. A failure does not stop the recovery.
pub(crate) fn note(config: &NodeConfig, bump: u64) {
    let contents = [wall_clock_ms(), bump].map(u64::to_le_bytes).concat();
    if let Err(error) = small::replace(&RealFs, &config.data_dir.join(FILE), &contents) {
        warn!(%error, "cannot record the recovery, so `raftery report` will not list it");
    }
}

/// Returns the last recovery as an administrative action, or `None` if there is no readable note.
pub(crate) fn action(config: &NodeConfig) -> Option<Action> {
    let contents = small::read(&RealFs, &config.data_dir.join(FILE)).ok()??;
    let (at_unix_ms, bump) = contents.split_first_chunk()?;
    Some(Action {
        at_unix_ms: u64::from_le_bytes(*at_unix_ms),
        method: "ForcedRecovery".to_owned(),
        client: None,
        subject: match u64::from_le_bytes(bump.try_into().ok()?) {
            0 => "revision not bumped".to_owned(),
            bump => format!("revision bumped by {bump}"),
        },
        code: "OK".to_owned(),
        count: 1,
    })
}
