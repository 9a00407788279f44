//! The condition `BackupCurrent` of a stopped cluster. Alerts ignore only `Stopping` and `Stopped`.

use raftery_plan::backup_stop::{Doubt, Outcome};

use super::conditions::ConditionValue;
use super::inputs::StatusInputs;

/// Returns `None` while the members run, and for a stop that the operator has not seen.
pub(super) fn condition(inputs: &StatusInputs<'_>) -> Option<ConditionValue> {
    let stop = inputs.backup.stop.filter(|it| !it.keeps_members())?;
    let stored = inputs.backup.status.as_ref().and_then(|it| it.revision);
    let has = match stored {
        Some(revision) => format!("the backup has revision {revision}"),
        None => "the backup has no known revision".to_owned(),
    };
    let (goal, size) = (&inputs.desired.goal, inputs.plan.notes.size.unwrap_or(3));
    let advice = format!(
        "Keep the volumes. Start the cluster with {}, stop its clients, and stop it again once the \
         backup is current.",
        goal.kubectl(&format!(
            "scale raftcluster {} --replicas={size}",
            goal.name
        ))
    );
    Some(match stop.outcome(stored) {
        None => ConditionValue::unknown(
            "Stopping",
            "the members are shutting down, and the backup is storing their last writes",
        ),
        Some(Outcome::Complete) => ConditionValue::unknown(
            "Stopped",
            format!("spec.replicas is 0, and {has}, the last one that the members reported"),
        ),
        Some(Outcome::Incomplete) => {
            let last = stop.revision.unwrap_or_default();
            ConditionValue::no(
                "Incomplete",
                format!("the cluster stopped at revision {last}, but {has}. {advice}"),
            )
        }
        Some(Outcome::Unconfirmed(doubt)) => {
            let why = match doubt {
                Doubt::NoLeader => "the cluster had no leader when it stopped",
                Doubt::NotCurrent => "it was not current when the cluster stopped",
                Doubt::LateWrites => "clients wrote while the members were shutting down",
            };
            ConditionValue::no(
                "Unconfirmed",
                format!("{has}, and may lack writes: {why}. {advice}"),
            )
        }
    })
}
