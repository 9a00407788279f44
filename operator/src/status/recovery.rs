//! `status.recovery`: the survivors of a lost quorum.

use raftery_plan::{ClusterView, Spec};

use crate::api::{RecoveryStatus, SurvivorStatus};

pub(super) fn recovery(view: &ClusterView<'_>, goal: &Spec) -> Option<RecoveryStatus> {
    let lost = view.lost_quorum()?;
    let number = |value: u64| value.try_into().unwrap_or(i64::MAX);
    let survivors = lost.survivors.iter().map(|(ordinal, own)| SurvivorStatus {
        id: own.member_id.to_string(),
        pod: goal.pod_name(*ordinal),
        term: number(own.last_entry.0),
        index: number(own.last_entry.1),
        revision: own.revision,
    });
    let survivors: Vec<_> = survivors.collect();
    Some(RecoveryStatus {
        lineage: lost.lineage.to_string(),
        best: survivors.first()?.id.clone(),
        survivors,
        silent: lost.silent.iter().map(|at| goal.pod_name(*at)).collect(),
    })
}
