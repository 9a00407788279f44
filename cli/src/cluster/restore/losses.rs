//! Explains what a restore in place brings back, and what it costs.

use raftery_status::RestoreStatus;

use crate::cluster::resource::RaftCluster;
use crate::cluster::screen::Screen;
use crate::output::{count, format_bytes};

pub(super) fn explain(
    cluster: &RaftCluster,
    restore: &RestoreStatus,
    discards: bool,
    screen: &mut Screen,
) {
    if let Some(target) = &restore.target {
        screen.paragraph("", &format!("A test restore for {cluster} has succeeded."));
        screen.section();
        let data = format!(
            "revision {} of history {}: {}, {}, {}",
            target.revision,
            target.history,
            count(target.keys.unsigned_abs(), "key"),
            count(target.users.unsigned_abs(), "user"),
            format_bytes(target.bytes)
        );
        screen.paragraph("Data:    ", &data);
        let present = restore
            .revision_before
            .map(|it| format!(" The cluster has reached revision {it}."));
        let lost = format!(
            "All writes after {}, including those from now on.{} Users and roles outside \
             spec.auth are rolled back too.",
            target.time,
            present.unwrap_or_default()
        );
        screen.paragraph("Lost:    ", &lost);
        for warning in &target.warnings {
            screen.paragraph("Warning: ", warning);
        }
    }
    for member in (cluster.status.members.iter()).filter(|it| it.quarantined.is_some()) {
        let lost = format!("All writes that only the quarantined {member} has, permanently.");
        screen.paragraph("Lost:    ", &lost);
    }
    screen.paragraph(
        "Clients: ",
        "They are locked out until the restore finishes. Then they reconnect with the same \
         certificates, and must list their keys again.",
    );
    let undo = match (discards, &cluster.status.leader) {
        (true, _) => {
            "The old data is erased even if its last write cannot be stored (--discard). \
             Writes that the backup lacks are then lost permanently."
        }
        (false, Some(_)) => {
            "The old data is erased only after the backup has its last write, so a second \
             restore can undo this one."
        }
        (false, None) => {
            "The cluster has no leader, so the last write cannot be stored. The restore will \
             wait until a quorum returns, or until you abandon the old data with --discard."
        }
    };
    screen.paragraph("Undo:    ", undo);
}
