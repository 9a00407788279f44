//! `MembersSpread`: the quorum survives the loss of any one Kubernetes node.

use super::conditions::ConditionValue;
use crate::api::MemberStatus;

pub(super) fn condition(voters: &[&MemberStatus]) -> ConditionValue {
    let size = voters.len();
    if size < 3 {
        return ConditionValue::unknown(
            "TooFewMembers",
            "fewer than three voters tolerate no failure",
        );
    }
    let nodes = || voters.iter().filter_map(|voter| voter.node_name.as_ref());
    for node in nodes() {
        let count = nodes().filter(|other| *other == node).count();
        if size - count <= size / 2 {
            let message = format!(
                "Kubernetes node {node} runs {count} of {size} voters, so its failure would \
                 cause a loss of quorum. Add Kubernetes nodes, and set \
                 spec.podTemplate.spec.affinity"
            );
            return ConditionValue::no("SharedNode", message);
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
