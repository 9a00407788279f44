//! Restarts pods in turn if their CSI driver only expands a file system when a pod starts.
//!
//! Only a pod that is older than the first such request for its present size is restarted. So a
//! driver that never finishes causes no loop.

use std::time::Duration;

use jiff::Timestamp;

use crate::decision::Decision;
use crate::notes::Since;
use crate::rollout;
use crate::view::ClusterView;

/// An online expansion has the same condition until the kubelet next syncs the pod.
const ONLINE_TIME: Duration = Duration::from_secs(300);

/// Restarts the next voter whose expansion waits for that, the leader last. `StorageFits` reports
/// one that cannot be restarted.
pub(crate) fn restart_voter(view: &ClusterView<'_>) -> Option<Decision> {
    let voter = (view.voters().filter(|it| view.awaits_restart(it.ordinal)))
        .min_by_key(|it| (view.is_well(*it), view.is_leader(*it)))?;
    rollout::restart_unchanged(view, voter, "to finish the expansion of its volume")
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
