//! `status.members`, and the fields that summarise them. Without a leader, they show what the last
//! leader reported.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use raftery_plan::{MachineState, MemberNote, Ordinal, PlanState, Shedding, Slowness};

use super::conditions::ConditionValue;
use super::inputs::StatusInputs;
use super::storage::disk_free_bytes;
use crate::api::{
    MemberPhase, MemberRole, MemberStatus, RaftClusterStatus, SheddingReason, SheddingStatus,
    SlowStatus, SwapStatus,
};
use crate::observe::{claim_capacity, node_name};

pub(super) fn member_status(
    inputs: &StatusInputs<'_>,
    note: &MemberNote,
    previous: &[MemberStatus],
) -> MemberStatus {
    let (view, children, ordinal) = (inputs.view, &inputs.snapshot.children, note.ordinal);
    let id = note.id.to_string();
    let known = previous.iter().find(|member| member.id == id);
    let placed = view
        .members
        .iter()
        .find(|placed| placed.member.id == note.id);
    let member = placed.map(|placed| placed.member);
    let role = match placed {
        Some(placed) if view.is_leader(*placed) => MemberRole::Leader,
        _ if note.is_learner => MemberRole::Learner,
        Some(_) | None => MemberRole::Follower,
    };
    let claim = children.claims.get(&ordinal);
    let rank = view
        .leadership_ranks()
        .get(&note.id)
        .map(|rank| rank.cast_signed());
    let phase = phase(inputs, note, role);
    MemberStatus {
        name: inputs.desired.goal.pod_name(ordinal),
        id,
        ordinal: ordinal.cast_signed(),
        role: role.into(),
        phase: phase.into(),
        phase_since: known
            .filter(|known| known.phase == phase)
            .and_then(|known| known.phase_since.clone()),
        ready: view.pod(ordinal).is_some_and(|pod| pod.ready),
        node_name: children
            .pods
            .get(&ordinal)
            .and_then(|pod| node_name(pod))
            .map(str::to_owned),
        claim: claim.map(|claim| claim.name_any()),
        claim_uid: claim.and_then(|claim| claim.uid()),
        incarnation: member
            .and_then(|member| member.incarnation)
            .map(|incarnation| incarnation.to_string())
            .or_else(|| known?.incarnation.clone()),
        capacity: claim
            .and_then(|claim| claim_capacity(claim))
            .map(str::to_owned),
        disk_free_bytes: disk_free_bytes(view, ordinal),
        // In a steady cluster, a member at most lags behind for a moment.
        problem: view
            .problem(ordinal)
            .filter(|_| !matches!(inputs.plan.state, PlanState::Steady | PlanState::Stopped)),
        quarantined: (view.quarantine_at(ordinal))
            .filter(|quarantine| quarantine.id == note.id)
            .map(|quarantine| quarantine.proof.clone()),
        score: member.map(|member| member.score).or_else(|| known?.score),
        fast_score: member.map_or_else(|| known?.fast_score, |member| member.fast_score),
        rank: rank.or_else(|| known?.rank),
        last_verdict: member
            .map(|member| member.last_verdict.clone())
            .filter(|verdict| !verdict.is_empty())
            .or_else(|| known?.last_verdict.clone()),
        slow_since: note.slowness.since.map(stored_time),
        slow: slow_status(&note.slowness),
        shedding: match view.identities().find(|(_, own)| own.member_id == note.id) {
            Some((_, own)) => own.shedding.map(shedding_status),
            // A slow member also misses some of the operator's requests.
            None => view.pod(ordinal).and_then(|_| known?.shedding.clone()),
        },
    }
}

/// Adds the fields that follow from the rest of `status`, and the times of changes since `previous`.
pub(super) fn add_derived_fields(
    status: &mut RaftClusterStatus,
    inputs: &StatusInputs<'_>,
    previous: &RaftClusterStatus,
    now: Timestamp,
) {
    let (notes, now) = (&inputs.plan.notes, stored_time(now));
    for member in &mut status.members {
        member.phase_since.get_or_insert_with(|| now.clone());
    }
    let is_same_leader = (&status.leader, status.term) == (&previous.leader, previous.term);
    let since = previous.leader_since.clone().filter(|_| is_same_leader);
    status.leader_since = status.leader.as_ref().map(|_| since.unwrap_or(now));
    let release = status.operator.release.as_ref();
    status.image = release.map(|release| release.image.clone());
    let replacements = notes.replacements.iter().copied();
    status.replacements = replacements.map(stored_time).collect();
    let mut slow = notes
        .members
        .iter()
        .filter(|note| note.slowness.since.is_some());
    status.swap = slow.find_map(|note| {
        Some(SwapStatus {
            since: stored_time(note.replacing_since?),
            id: note.id.to_string(),
            ordinal: note.ordinal.cast_signed(),
            extra: inputs.desired.goal.replicas.cast_signed(),
        })
    });
}

/// Returns the condition `NodeLost`, which is absent unless it is true.
pub(super) fn node_lost(inputs: &StatusInputs<'_>) -> Option<ConditionValue> {
    let is_stuck = |seen: &Ordinal| {
        let state = seen.machine.as_ref().map(|machine| machine.state);
        matches!(state, Some(MachineState::NotReady(_)))
            && seen.pod.as_ref().is_some_and(|pod| pod.terminating)
    };
    let mut ordinals = inputs.snapshot.observed.ordinals.iter();
    let (ordinal, _) = ordinals.find(|(_, seen)| is_stuck(seen))?;
    let pod = inputs.desired.goal.pod_name(*ordinal);
    Some(ConditionValue::yes(
        "PodStuckTerminating",
        format!("pod {pod} cannot terminate, because its Kubernetes node is not ready"),
    ))
}

fn shedding_status(shedding: Shedding) -> SheddingStatus {
    let (reason, waits) = match shedding {
        Shedding::Behind => (SheddingReason::Behind, None),
        Shedding::Slow { delay, usual } => (SheddingReason::Slow, Some([delay, usual])),
    };
    SheddingStatus {
        reason: reason.into(),
        message: raftery_diagnosis::describe_shedding(waits),
    }
}

fn slow_status(slowness: &Slowness) -> Option<SlowStatus> {
    let (minutes, until) = slowness.history().unzip();
    (until.is_some() || slowness.since.is_some()).then(|| SlowStatus {
        since: slowness.since.map(stored_time),
        minutes: minutes.unwrap_or_default(),
        until: until.map(Time),
    })
}

/// Kubernetes stores whole seconds. A fraction would look like a change each time.
fn stored_time(time: Timestamp) -> Time {
    Time(Timestamp::from_second(time.as_second()).unwrap_or(time))
}

fn phase(inputs: &StatusInputs<'_>, note: &MemberNote, role: MemberRole) -> MemberPhase {
    let responds = match inputs.view.leader {
        Some(_) => note.unreachable_since.is_none(),
        None => inputs
            .view
            .identities()
            .any(|(_, own)| own.member_id == note.id),
    };
    if inputs.plan.state == PlanState::Stopped {
        MemberPhase::Stopped
    } else if note.replacing_since.is_some() {
        MemberPhase::Replacing
    } else if role == MemberRole::Learner {
        MemberPhase::Joining
    } else if responds {
        MemberPhase::Active
    } else {
        MemberPhase::Unreachable
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use raftery_plan::certificates::{self, Report, State};
    use raftery_plan::{ClusterView, Machine, Notes, Observed};
    use raftery_walks::Model;
    use serde_json::json;

    use super::*;
    use crate::api::DesiredCluster;
    use crate::observe::Snapshot;
    use crate::status::compute_status;

    /// Returns the status that a plan with these notes leads to.
    fn status_with(
        model: &Model,
        observed: Observed,
        notes: Notes,
        previous: &RaftClusterStatus,
    ) -> RaftClusterStatus {
        let mut plan = model.plan();
        plan.notes = notes.clone();
        let snapshot = Snapshot {
            observed,
            ..Snapshot::default()
        };
        let inputs = StatusInputs {
            desired: &DesiredCluster::example(json!({})).unwrap(),
            snapshot: &snapshot,
            view: &ClusterView::new(&model.spec, &snapshot.observed, notes, model.now),
            plan: &plan,
            rollout: None,
            users: &crate::status::UsersInputs::default(),
            certificates: &certificates::Plan {
                steps: Vec::new(),
                report: Report {
                    state: State::Valid,
                    summary: String::new(),
                    advice: None,
                    idle_for: Duration::MAX,
                },
            },
            is_template_refused: false,
            problems: Vec::new(),
            mongodb: None,
            mongodb_plan: &Default::default(),
            mongodb_problem: None,
            mongodb_held: None,
            is_mongodb_refused: false,
            backup: &crate::status::inputs::BackupInputs::default(),
            backup_problem: None,
            monitoring: None,
        };
        compute_status(&inputs, previous.operator.clone(), previous, model.now)
    }

    #[test]
    fn times_of_changes_stay_until_the_next_change() {
        let mut model = Model::founded(3);
        let release = json!({"release": {"version": "0.4.0", "image": "node:4"}});
        let latched = serde_json::from_value(json!({"operator": release})).unwrap();
        let mut first = status_with(&model, model.observe(), model.notes.clone(), &latched);
        assert_eq!(first.image.as_deref(), Some("node:4"));
        assert!(first.members[0].incarnation.is_some() && first.members[0].slow.is_none());

        let began = Some(stored_time(model.now));
        model.pass(60);
        let now = Some(stored_time(model.now));
        let later = status_with(&model, model.observe(), model.notes.clone(), &first);
        assert_eq!(later.leader_since, began);
        assert_eq!(later.members[0].phase_since, began);
        (first.term, first.members[0].phase) = (None, MemberPhase::Joining.into());
        let changed = status_with(&model, model.observe(), model.notes.clone(), &first);
        assert_eq!(changed.leader_since, now);
        assert_eq!(changed.members[0].phase_since, now);
    }

    #[test]
    fn a_slow_member_is_shown_with_its_replacement() {
        let model = Model::founded(3);
        let (time, mut notes) = ("1970-01-01T01:00:00Z", model.notes.clone());
        let slowness = json!({"minutes": 0b1101, "newestMinute": 60, "since": time});
        notes.members[2].slowness = serde_json::from_value(slowness).unwrap();
        notes.members[2].replacing_since = time.parse().ok();
        notes.replacements.extend(notes.members[2].replacing_since);
        let previous = RaftClusterStatus::default();
        let status = json!(status_with(&model, model.observe(), notes, &previous));
        let (member, minutes) = (&status["members"][2], ".".repeat(26) + "##.#");
        assert_eq!(
            member["slow"],
            json!({"since": time, "minutes": minutes, "until": time})
        );
        assert_eq!(
            status["swap"],
            json!({"id": member["id"], "ordinal": 2, "extra": 3, "since": time})
        );
        assert_eq!(status["replacements"], json!([time]));
    }

    #[test]
    fn shedding_is_reported_once_with_its_evidence() {
        let model = Model::founded(3);
        let mut status = status_with(
            &model,
            model.observe(),
            model.notes.clone(),
            &RaftClusterStatus::default(),
        );
        let (delay, usual) = (Duration::from_millis(300), Duration::from_millis(2));
        let slow = Some(Shedding::Slow { delay, usual });
        let mut notes = Vec::new();
        for (responds, shedding) in [(true, slow), (false, None), (true, slow), (true, None)] {
            let mut observed = model.observe();
            let node = &mut observed.ordinals.get_mut(&1).unwrap().node;
            node.as_mut().unwrap().identity.as_mut().unwrap().shedding = shedding;
            node.take_if(|_| !responds);
            let next = status_with(&model, observed, model.notes.clone(), &status);
            let events = crate::events::of_status(&status, &next).into_iter();
            notes.extend(
                events
                    .filter(|it| it.reason.contains("Shedding"))
                    .filter_map(|it| it.note),
            );
            status = next;
        }
        assert_eq!(notes.len(), 2, "{notes:?}");
        assert!(notes[0].contains("300 ms at this member, and 2 ms"));
        assert!(notes[1].contains("no longer"));
    }

    #[test]
    fn node_lost_is_present_while_a_pod_cannot_end() {
        let (model, previous) = (Model::founded(3), RaftClusterStatus::default());
        for terminating in [false, true] {
            let mut observed = model.observe();
            let seen = observed.ordinals.get_mut(&1).unwrap();
            seen.pod.as_mut().unwrap().terminating = terminating;
            seen.machine = Some(Machine {
                name: "a".to_owned(),
                state: MachineState::NotReady(model.now),
            });
            let status = status_with(&model, observed, model.notes.clone(), &previous);
            assert_eq!(status.condition("NodeLost").is_some(), terminating);
        }
    }
}
