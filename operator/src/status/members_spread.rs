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
                "Kubernetes node {node} runs {count} of {size} voters, so losing it costs the \
                 quorum. Add Kubernetes nodes, and set spec.podTemplate.spec.affinity"
            );
            return ConditionValue::no("SharedNode", message);
        }
    }
    if nodes().count() < size {
        return ConditionValue::unknown("NotScheduled", "not all voters have a Kubernetes node");
    }
    let message = if voters.iter().all(|voter| voter.ready) {
        "the quorum survives the loss of any one Kubernetes node"
    } else {
        "the voters are spread, but not all are ready: another failure may cost the quorum"
    };
    ConditionValue::yes("Spread", message)
}
