//! Restarts pods in turn if their CSI driver only expands a file system when a pod starts.
//!
//! Only a pod that is older than the first such request for its present size is restarted. So a
//! driver that never finishes causes no loop.

use std::time::Duration;

use jiff::Timestamp;

use crate::decision::Decision;
use crate::notes::Since;
use crate::step::{Grace, Step};
use crate::view::ClusterView;
use crate::{leadership, rollout};

/// An online expansion has the same condition until the kubelet next syncs the pod.
const ONLINE_TIME: Duration = Duration::from_secs(300);

/// Restarts the next voter whose expansion waits for that, the leader last. `StorageFits` reports
/// one that cannot be restarted.
pub(crate) fn restart_voter(view: &ClusterView<'_>) -> Option<Decision> {
    let voter = (view.voters().filter(|it| view.awaits_restart(it.ordinal)))
        .min_by_key(|it| (view.is_well(*it), view.is_leader(*it)))?;
    let (ordinal, pod) = (voter.ordinal, view.pod(voter.ordinal)?);
    let set = view.observed.statefulset.as_ref()?;
    // The pod must come back, and as it is. A deleted PVC would end with it.
    let returns = set.is_settled
        && set.template == pod.template
        && view.statefulset_template(false) == pod.template
        && set.create_error.is_none()
        && view.room_for_pods(&[ordinal], 1).is_ok()
        && !view.is_claim_terminating(ordinal);
    let is_in_doubt =
        !view.notes.quarantined.is_empty() || view.voters().any(|it| view.difference(it).is_some());
    if !returns || is_in_doubt || rollout::wait_before_restart(view, voter, pod).is_some() {
        return None;
    }
    if view.is_leader(voter) && view.voter_count() > 1 {
        return Some(leadership::hand_over(
            view,
            voter,
            "the leader will be restarted",
        ));
    }
    let version = pod.version.clone();
    // One or two voters have no disruption budget to spend.
    let step = if view.voter_count() > 2 {
        Step::EvictPod {
            ordinal,
            uid: version.uid,
        }
    } else {
        Step::DeletePod {
            ordinal,
            version,
            grace: Grace::Normal,
        }
    };
    let (name, budgets) = (
        &voter.member.name,
        view.spec.kubectl("get poddisruptionbudgets"),
    );
    let summary = format!("restart pod {name} to finish the expansion of its volume");
    Some(
        Decision::step(step, summary).advise(format!("If its eviction is refused, see {budgets}.")),
    )
}

impl ClusterView<'_> {
    pub(crate) fn refresh_expansion(&mut self) {
        let notes = self
            .observed
            .supply
            .expansions
            .keys()
            .filter_map(|ordinal| {
                let value = (*ordinal, self.claim(*ordinal)?.size.requested_bytes);
                let known = self
                    .notes
                    .resize_pending
                    .iter()
                    .find(|it| it.value == value);
                let new = self.overdue_since(*ordinal).map(|_| self.now);
                let since = known.map(|it| it.since).or(new)?;
                Some(Since { value, since })
            });
        self.notes.resize_pending = notes.collect();
    }

    fn awaits_restart(&self, ordinal: u32) -> bool {
        let note = self
            .notes
            .resize_pending
            .iter()
            .find(|it| it.value.0 == ordinal);
        let asked = self.overdue_since(ordinal);
        // The margin covers the difference between the clocks of operator and API server.
        let before = asked.min(note.map(|it| it.since - ONLINE_TIME / 5));
        self.pod(ordinal)
            .is_some_and(|pod| Some(pod.created) <= before)
    }

    fn overdue_since(&self, ordinal: u32) -> Option<Timestamp> {
        let since = self.observed.supply.expansions.get(&ordinal)?.pending_since;
        since.filter(|it| self.time_since(*it) >= ONLINE_TIME)
    }
}
