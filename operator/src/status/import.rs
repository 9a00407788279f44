//! `status.import`, and why a cluster that imports serves no clients yet.

use raftery_plan::{ClusterView, Identity};

use crate::api::{ImportPhase, ImportStatus};

/// Without a leader, the last known progress stays.
pub(super) fn import(
    view: &ClusterView<'_>,
    previous: Option<&ImportStatus>,
) -> Option<ImportStatus> {
    let Some(leader) = view.leader else {
        return previous.cloned();
    };
    let import = leader.identity.import?;
    Some(ImportStatus {
        phase: phase(leader.identity)?.into(),
        revision: import.revision,
        done_bytes: import.done_bytes.try_into().unwrap_or(i64::MAX),
        total_bytes: import.total_bytes.try_into().unwrap_or(i64::MAX),
    })
}

/// Returns reason and message for the conditions, until the import is finished.
pub(super) fn unfinished(leader: &Identity) -> Option<(&'static str, &'static str)> {
    match phase(leader)? {
        ImportPhase::Waiting => Some(("WaitingForImport", "the cluster waits for an import")),
        ImportPhase::Running => Some(("Importing", "the import is not finished")),
        ImportPhase::Finished => None,
    }
}

fn phase(own: &Identity) -> Option<ImportPhase> {
    Some(match own.import?.revision {
        _ if own.open => ImportPhase::Finished,
        0 => ImportPhase::Waiting,
        _ => ImportPhase::Running,
    })
}
