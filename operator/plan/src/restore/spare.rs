//! Restarts one member before a restore restarts the others. Only a real pod shows that it can start.

use std::time::Duration;

use super::volumes;
use crate::health::START_TIMEOUT;
use crate::observed::{Container, Pod};
use crate::restore_state::Note;
use crate::view::{ClusterView, PlacedMember};

const NO_SPARE: &str = "the cluster cannot spare a member for a trial restart, so the restore \
                        relies on a dry run of its pods";

/// Returns a follower without which the others keep their quorum. The proof gets a warning for each
/// check that is not possible.
pub(super) fn choose<'a>(view: &ClusterView<'a>, note: &mut Note) -> Option<u32> {
    let is_spare = |voter: &PlacedMember<'a>| {
        let others = view.other_voters(*voter).filter(|it| view.is_well(*it));
        view.is_well(*voter)
            && !view.is_leader(*voter)
            && others.count() > view.voters().count() / 2
            && volumes::is_placed(view, voter.ordinal)
            && !view.is_claim_terminating(voter.ordinal)
    };
    let spare = view.voters().rfind(is_spare).map(|voter| voter.ordinal);
    let unavailable = view.admission.unavailable.as_ref();
    let unavailable =
        unavailable.map(|why| format!("a dry run of the pods is not possible: {why}"));
    let no_spare = spare.is_none().then(|| NO_SPARE.to_owned());
    for warning in no_spare.into_iter().chain(unavailable) {
        if let Some(proof) = &mut note.proof
            && !proof.warnings.contains(&warning)
        {
            proof.warnings.push(warning);
        }
    }
    spare
}

/// Returns whether the member runs behind the fence, or the cause of a refusal once it is overdue.
pub(super) fn has_returned(
    view: &ClusterView<'_>,
    ordinal: u32,
    waited: Duration,
    patience: Duration,
) -> Result<bool, String> {
    let is_fenced = view.observed.restore.fenced_pods.contains(&ordinal);
    let pod = (view.pod(ordinal)).filter(|pod| is_fenced && !pod.terminating);
    if pod.is_some() && view.node(ordinal).is_some() {
        return Ok(true);
    }
    let is_starting = |pod: &Pod| {
        matches!(pod.container, Container::Creating | Container::Starting)
            && pod.last_exit.is_none()
    };
    if waited < patience || (waited < START_TIMEOUT && pod.is_some_and(is_starting)) {
        return Ok(false);
    }
    Err(format!(
        "{} did not return from a trial restart, so no other member was restarted: {}",
        view.spec.pod_name(ordinal),
        view.wait_for(ordinal).summary
    ))
}
