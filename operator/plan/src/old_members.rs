//! Leaves a cluster alone whose members are too old for the steps of this operator. It can still be
//! stopped, which needs no request to a member.

use std::time::Duration;

use crate::decision::{Decision, Obstacle};
use crate::view::ClusterView;

pub(crate) fn report(view: &ClusterView<'_>) -> Option<Decision> {
    let spec = view.spec;
    let ordinal = view.observed.old_member().filter(|_| spec.replicas > 0)?;
    let stop = spec.kubectl(&format!(
        r#"patch raftcluster {} --type=merge -p '{{"spec":{{"replicas":0,"version":"{}","image":null}}}}'"#,
        spec.name,
        env!("CARGO_PKG_VERSION")
    ));
    let start = spec.kubectl(&format!(
        "scale raftcluster {} --replicas={}",
        spec.name, spec.replicas
    ));
    let summary = format!(
        "{} runs a release before 0.11.0, so the operator only renews certificates",
        spec.pod_name(ordinal)
    );
    let advice = format!(
        "Install the operator 0.12.0, upgrade the members to 0.12.0, and upgrade the operator again. \
         Or stop all members with {stop}, wait until their pods are gone, and start them on this \
         release with {start}."
    );
    let wait = Decision::wait(summary).because(Obstacle::OldMembers);
    Some(wait.stalls_after(Duration::ZERO).advise(advice))
}
