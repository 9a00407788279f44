//! Computes the status of a RaftCluster from the observed state and the plan.
//!
//! Each condition has a pure function in its own file. The status is written whenever it changes in
//! substance. Changes of scores and sizes alone are written less often.

mod backup_current;
mod backup_stopped;
mod certificates_ready;
mod clients_authenticated;
mod cluster_version;
mod conditions;
mod disaster_recovery;
mod import;
mod inputs;
mod ledger_exported;
mod members;
mod members_spread;
mod peers_identified;
mod problem;
mod quorum_healthy;
mod quotas;
mod ready;
mod reconciling;
mod recovery;
mod restore;
mod restore_progress;
mod restore_succeeded;
mod rollout;
mod stalled;
mod storage;
mod users_ready;
mod writable;

#[cfg(test)]
mod health_test;
#[cfg(test)]
mod status_test;

use std::time::Duration;

use k8s_openapi::jiff::Timestamp;
use raftery_plan::PlanState;
use raftery_status::names::conditions::{
    BACKUP_CURRENT, CERTIFICATES_READY, CLIENTS_AUTHENTICATED, DISASTER_RECOVERY_READY,
    LEDGER_EXPORTED, MEMBERS_SPREAD, MONITORING_READY, NODE_LOST, PEERS_IDENTIFIED, QUORUM_HEALTHY,
    QUOTAS_APPLIED, QUOTAS_FIT, READY, RECONCILING, RESTORE_SUCCEEDED, STALLED, STORAGE_FITS,
    USERS_READY, WRITABLE, ZONES_SPREAD,
};

use crate::api::{
    Handled, MemberRole, MemberStatus, OperatorNotes, QuotasStatus, RaftClusterStatus,
};
use crate::resources::{COMPONENT_NODE, selector_text};

pub(crate) use backup_current::{backup_status, may_be_reconnecting, restore_problem, with_fields};
pub(crate) use conditions::{ConditionValue, merge_conditions};
pub(crate) use inputs::{BackupInputs, StatusInputs, UsersInputs};
pub(crate) use problem::{Failure, Problem};

/// Minimum time between two writes of the status if only scores have changed.
const SCORES_WRITE_INTERVAL: Duration = Duration::from_secs(30);

/// Computes the new status. It adds the notes of the plan to `operator`.
pub(crate) fn compute_status(
    inputs: &StatusInputs<'_>,
    operator: OperatorNotes,
    previous: &RaftClusterStatus,
    now: Timestamp,
) -> RaftClusterStatus {
    let (view, plan, goal) = (inputs.view, inputs.plan, &inputs.desired.goal);
    let problem = stalled::main_problem(inputs);
    let members: Vec<_> = plan
        .notes
        .members
        .iter()
        .map(|note| members::member_status(inputs, note, &previous.members))
        .collect();
    let voters: Vec<_> = members
        .iter()
        .filter(|member| member.role != MemberRole::Learner && plan.state != PlanState::Stopped)
        .collect();
    let leader = view.leader.map(|leader| leader.identity);
    let is_restarted = plan.is_rolled_out && !inputs.is_template_refused;
    let restart = if is_restarted {
        &operator.restart
    } else {
        &previous.handled.restart
    };
    let authorities = inputs.snapshot.credentials.authorities.as_ref();
    let recovery = recovery::recovery(view, goal);
    let auth = users_ready::auth(inputs, previous.auth.as_ref());
    let is_auth_enabled = auth.as_ref().is_some_and(|auth| auth.enabled);
    let quotas = quotas::levels(inputs, previous.quotas.as_ref());
    let mut status = RaftClusterStatus {
        auth,
        lineage: leader
            .map(|leader| leader.lineage.to_string())
            .or_else(|| Some(recovery.as_ref()?.lineage.clone()))
            .or_else(|| previous.lineage.clone()),
        import: import::import(view, previous.import.as_ref()),
        backup: inputs.backup.status.clone(),
        recovery,
        restore: restore::status(inputs, previous.restore.as_ref(), now),
        rollout: inputs.rollout.cloned(),
        defaults: inputs.desired.applied_defaults.clone(),
        observed_generation: Some(goal.generation),
        version: operator
            .release
            .as_ref()
            .map(|release| release.version.clone()),
        cluster_version: cluster_version::status(inputs, previous.cluster_version.as_ref(), now),
        leader: view.leader.map(|leader| goal.pod_name(leader.ordinal)),
        term: leader
            .and_then(|leader| leader.term.try_into().ok())
            .or(previous.term),
        replicas: voters.len().try_into().unwrap_or(i32::MAX),
        ready_replicas: voters.iter().map(|voter| i32::from(voter.ready)).sum(),
        selector: Some(selector_text(&goal.name, COMPONENT_NODE)),
        ledger_windows_lost: leader
            .and_then(|leader| i64::try_from(leader.ledger.lost).ok())
            .filter(|lost| *lost > 0)
            .or(previous.ledger_windows_lost),
        plan: certificates_ready::summary(inputs)
            .or_else(|| rollout::summary(inputs).filter(|_| plan.only_awaits_slot()))
            .or_else(|| Some(stalled::plan_summary(inputs))),
        client_access: clients_authenticated::access(inputs),
        storage: storage::storage(view, previous.storage.as_ref()),
        alarms: storage::alarms(view, &previous.alarms),
        advice: problem
            .as_ref()
            .map(|problem| &problem.advice)
            .or(plan.advice.as_ref())
            .or(inputs.certificates.report.advice.as_ref())
            .cloned()
            .or_else(|| Some(users_ready::problem(inputs)?.advice))
            .map(|advice| rollout::advise(inputs, advice)),
        handled: Handled {
            recover: plan.notes.handled.recover.clone(),
            replace: plan.notes.handled.replace.map(|id| id.to_string()),
            restart: restart.clone(),
            restore: inputs.desired.restore_annotation.clone(),
            rotate_ca: authorities
                .and_then(|own| own.rotation.request.clone())
                .or_else(|| previous.handled.rotate_ca.clone()),
            transfer: plan.notes.handled.transfer.clone(),
        },
        conditions: merge_conditions(
            &previous.conditions,
            condition_values(inputs, &voters, is_auth_enabled, quotas.as_ref()),
            goal.generation,
            now,
        ),
        members,
        quotas,
        operator,
        ..RaftClusterStatus::default()
    };
    status.operator.backup_stop = inputs.backup.stop;
    status.set_notes(plan.notes.clone());
    members::add_derived_fields(&mut status, inputs, previous, now);
    status
}

/// Returns the status for a cluster that the operator could not plan for. Once that lasts, the
/// status no longer claims that the cluster is healthy.
pub(crate) fn status_without_plan(
    previous: &RaftClusterStatus,
    generation: i64,
    problem: &Problem,
    now: Timestamp,
) -> RaftClusterStatus {
    let mut values = vec![(RECONCILING, reconciling::of_problem(problem))];
    if problem.stalls {
        values.extend([
            (READY, ConditionValue::no(problem.reason, &problem.summary)),
            (STALLED, stalled::of_problem(problem)),
        ]);
        let why = "the operator does not observe the members";
        let unknown = |type_| (type_, ConditionValue::unknown(problem.reason, why));
        values.extend([QUORUM_HEALTHY, WRITABLE].map(unknown));
        values.extend((previous.condition(BACKUP_CURRENT)).map(|_| unknown(BACKUP_CURRENT)));
    }
    let mut status = previous.clone();
    for condition in merge_conditions(&previous.conditions, values, generation, now) {
        match status
            .conditions
            .iter_mut()
            .find(|known| known.type_ == condition.type_)
        {
            Some(known) => *known = condition,
            None => status.conditions.push(condition),
        }
    }
    // Until then, `Ready` still describes the earlier generation.
    if problem.stalls {
        status.observed_generation = Some(generation);
    }
    status.plan = Some(problem.summary.clone());
    status.advice = Some(problem.advice.clone());
    status
}

/// Returns whether to write the status. If only scores, sizes and times have changed, at least
/// `SCORES_WRITE_INTERVAL` must have passed since the last write.
pub(crate) fn is_worth_writing(
    previous: &RaftClusterStatus,
    next: &RaftClusterStatus,
    since_status_write: Duration,
) -> bool {
    let without_numbers = |status: &RaftClusterStatus| {
        let mut status = status.clone();
        backup_current::clear_numbers(&mut status);
        // The first lost window is worth a write, a higher number is not.
        status.ledger_windows_lost = status.ledger_windows_lost.map(|_| 0);
        if let Some(storage) = &mut status.storage {
            (storage.data_bytes, storage.disk_free_bytes) = (0, None);
            storage.compacted_for_quota = storage.compacted_for_quota.map(|_| 0);
        }
        for member in &mut status.members {
            member.disk_free_bytes = None;
            member.score = None;
            member.fast_score = None;
            member.rank = None;
            member.last_verdict = None;
            if let Some(shedding) = &mut member.shedding {
                shedding.message.clear();
            }
        }
        status
    };
    previous != next
        && (since_status_write >= SCORES_WRITE_INTERVAL
            || without_numbers(previous) != without_numbers(next))
}

fn condition_values(
    inputs: &StatusInputs<'_>,
    voters: &[&MemberStatus],
    is_auth_enabled: bool,
    quota_levels: Option<&QuotasStatus>,
) -> Vec<(&'static str, ConditionValue)> {
    let (mut ready, stalled) = (ready::condition(inputs), stalled::condition(inputs));
    let is_stalled = stalled.is_true == Some(true);
    if is_stalled && ready.is_true != Some(true) {
        ready.reason.clone_from(&stalled.reason);
    }
    let mut values = vec![
        (READY, ready),
        (WRITABLE, writable::condition(inputs)),
        (RECONCILING, reconciling::condition(inputs, is_stalled)),
        (STALLED, stalled),
        (QUORUM_HEALTHY, quorum_healthy::condition(inputs)),
        (STORAGE_FITS, storage::condition(inputs)),
        (
            MEMBERS_SPREAD,
            members_spread::condition(voters, &inputs.desired.goal),
        ),
        (CERTIFICATES_READY, certificates_ready::condition(inputs)),
        (PEERS_IDENTIFIED, peers_identified::condition(inputs)),
        (
            CLIENTS_AUTHENTICATED,
            clients_authenticated::condition(inputs, is_auth_enabled),
        ),
    ];
    values.extend(members_spread::zones(inputs).map(|value| (ZONES_SPREAD, value)));
    values.extend(users_ready::condition(inputs).map(|value| (USERS_READY, value)));
    values.extend(quotas::applied(inputs).map(|value| (QUOTAS_APPLIED, value)));
    values.extend(quota_levels.map(|levels| (QUOTAS_FIT, quotas::fit(inputs, levels))));
    values.extend(ledger_exported::condition(inputs).map(|value| (LEDGER_EXPORTED, value)));
    let backup = backup_current::condition(inputs);
    let is_broken =
        inputs.backup.is_rolled_back || backup.iter().any(|it| it.is_true == Some(false));
    values.extend(backup.map(|value| (BACKUP_CURRENT, value)));
    let after_disaster =
        disaster_recovery::condition(inputs.desired, inputs.backup.status.is_some(), is_broken);
    values.extend(after_disaster.map(|value| (DISASTER_RECOVERY_READY, value)));
    values.extend(restore_succeeded::condition(inputs).map(|value| (RESTORE_SUCCEEDED, value)));
    values.extend((inputs.monitoring.clone()).map(|value| (MONITORING_READY, value)));
    values.extend(members::node_lost(inputs).map(|value| (NODE_LOST, value)));
    values
}
