//! `MembersSpread` and `ZonesSpread`: the quorum survives the loss of any one Kubernetes node, or zone.

use raftery_plan::{Domain, Spec};
use raftery_status::names::reasons::{SHARED_NODE, SHARED_ZONE, TOO_FEW_MEMBERS};

use super::conditions::ConditionValue;
use super::inputs::StatusInputs;
use crate::api::MemberStatus;

pub(super) fn condition(voters: &[&MemberStatus], goal: &Spec) -> ConditionValue {
    let size = voters.len();
    if size < 3 {
        return ConditionValue::unknown(
            TOO_FEW_MEMBERS,
            "fewer than three voters tolerate no failure",
        );
    }
    let nodes = || voters.iter().filter_map(|voter| voter.node_name.as_ref());
    for (voter, node) in (voters.iter().rev()).filter_map(|it| Some((it, it.node_name.as_ref()?))) {
        let count = nodes().filter(|other| *other == node).count();
        if size - count <= size / 2 {
            let message = format!(
                "Kubernetes node {node} runs {count} of {size} voters, so its failure would \
                 cause a loss of quorum. {}",
                advise(goal, size, "Kubernetes node", &voter.name)
            );
            return ConditionValue::no(SHARED_NODE, message);
        }
    }
    if nodes().count() < size {
        return ConditionValue::unknown("NotScheduled", "not all voters have a Kubernetes node");
    }
    let ready = || voters.iter().filter(|voter| voter.ready);
    let survivors = |node| {
        ready()
            .filter(|voter| voter.node_name.as_ref() != Some(node))
            .count()
    };
    if let Some(down) = voters.iter().find(|voter| !voter.ready)
        && nodes().any(|node| survivors(node) <= size / 2)
    {
        let message = format!(
            "{} is not ready, so losing another Kubernetes node can cause a loss of quorum",
            down.name
        );
        return ConditionValue::no("MemberNotReady", message);
    }
    ConditionValue::yes(
        "Spread",
        "the quorum survives the loss of any one Kubernetes node",
    )
}

/// Returns `None` unless the cluster has, or could have, enough zones to survive the loss of one.
pub(super) fn zones(inputs: &StatusInputs<'_>) -> Option<ConditionValue> {
    let (notes, goal) = (&inputs.plan.notes, &inputs.desired.goal);
    let voters = || notes.members.iter().filter(|it| !it.is_learner);
    let (size, places) = (voters().count(), || voters().flat_map(|it| &it.place));
    let available = Domain::Zone.count(places().chain(&inputs.snapshot.observed.schedulable));
    if goal.replicas < 3 || (available.len() < 3 && !notes.spread.survived.contains(&Domain::Zone))
    {
        return None;
    }
    let counts = Domain::Zone.count(places());
    if size < 3 || counts.values().sum::<usize>() < size {
        return Some(ConditionValue::unknown(
            "NotScheduled",
            "not all voters have a zone",
        ));
    }
    let crowded = voters().rev().find_map(|voter| {
        let zone = Domain::Zone.of(voter.place.as_ref()?)?;
        (counts[zone] > Domain::voters_max(size)).then_some((voter.ordinal, zone))
    });
    let Some((ordinal, zone)) = crowded else {
        return Some(ConditionValue::yes(
            "Spread",
            "the quorum survives the loss of any one zone",
        ));
    };
    let message = format!(
        "zone {zone} has {} of {size} voters, so its failure would cause a loss of quorum. {}",
        counts[zone],
        advise(goal, size, "zone", &goal.pod_name(ordinal))
    );
    Some(ConditionValue::no(SHARED_ZONE, message))
}

fn advise(goal: &Spec, voters: usize, domain: &str, pod: &str) -> String {
    if voters != goal.replicas as usize {
        let plan = goal.kubectl(&format!("raftery plan {}", goal.name));
        return format!("The membership is still changing; see {plan}");
    }
    format!(
        "Once another {domain} has room, the operator restores an earlier spread. If it starts no \
         move, run {}",
        goal.kubectl(&format!("raftery replace {pod}"))
    )
}
