//! Gets the pods of new members onto the right Kubernetes nodes.
//!
//! Only the scheduler knows where there is room. So the operator states preferences, looks at the
//! result, and tries again later if it is of no use. No attempt touches a voter.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::decision::Decision;
use crate::domains::Domain;
use crate::health::START_TIMEOUT;
use crate::notes::{Rebalance, Steering};
use crate::restore_state::Note;
use crate::view::ClusterView;
use crate::{disks, replace, size};

/// The wait before the first attempt with a better Kubernetes node.
const NEW_NODE_DELAY: Duration = Duration::from_secs(30);
/// The wait if all better nodes have been tried. Their other pods may have left since.
const SAME_NODES_DELAY: Duration = Duration::from_secs(900);
/// Each failed attempt may use up a volume, so it quadruples the wait, up to this many times.
const BACKOFFS_MAX: u32 = 4;

/// Deletes a blank pod with its empty volume, so that it is scheduled again. This needs no quorum.
pub(crate) fn release_blank_pod(view: &ClusterView<'_>) -> Option<Decision> {
    view.pods().find_map(|(ordinal, pod)| {
        let claim = view.claim(ordinal)?;
        if let Some(voter) = view.displaced_voter(ordinal) {
            // The voter may be unschedulable for another reason, so each repetition waits twice as long.
            let waited = view.time_since(view.pod(voter)?.created);
            let why = format!(
                "it is empty, and {} needs its node",
                view.spec.pod_name(voter)
            );
            let is_due = view.time_since(pod.created) >= waited / 2;
            return disks::wipe(view, ordinal, &why).filter(|_| is_due);
        }
        let uid = view
            .notes
            .spread
            .running_attempt()?
            .misplaced_claim
            .as_ref()?;
        let is_due =
            view.knows_members() && claim.version.uid == *uid && view.is_misplaced(ordinal);
        let why = "it is empty, and a better Kubernetes node may have room";
        disks::wipe(view, ordinal, why).filter(|_| is_due)
    })
}

impl ClusterView<'_> {
    pub(crate) fn refresh_placement(&mut self) {
        if self.knows_members() && self.spec.replicas > 0 {
            self.refresh_survived_domains();
            self.notes.spread.rebalance = self.next_rebalance();
            self.notes.spread.steering = self.steering();
        }
    }

    fn next_rebalance(&self) -> Option<Rebalance> {
        if self.voter_count() != self.spec.replicas
            || !self.has_all_voters()
            || self.is_placed_ideally()
            || self.spec.replacements_per_hour_max == 0
        {
            return None;
        }
        let ordinal = self.first_vacancy();
        let claim = self.claim(ordinal).map(|it| it.version.uid.clone());
        let known = self.notes.spread.rebalance.clone();
        let mut note = known.unwrap_or(Rebalance {
            since: self.now,
            attempts: 0,
            is_running: false,
            tried: BTreeSet::new(),
            misplaced_claim: None,
        });
        let time = self.time_since(note.since);
        if note.is_running {
            let timeout = (self.place(ordinal)).map_or(self.spec.patience(), |_| START_TIMEOUT);
            let is_in_vain = self.is_misplaced(ordinal) && claim != note.misplaced_claim;
            note.is_running = self.learner().is_some() || (time < timeout && !is_in_vain);
            return Some(note);
        }
        let places = self.observed.schedulable.iter();
        let better = places.filter(|it| self.is_improved_by(ordinal, Some(it)));
        let better = BTreeSet::from_iter(better.map(|it| it.node.clone()));
        // The scheduler itself keeps trying for a pod that it has not placed.
        if better.is_empty() || (ordinal < self.spec.replicas && !self.is_misplaced(ordinal)) {
            return Some(note).filter(|it| it.attempts > 0);
        }
        let delay = if better.is_subset(&note.tried) {
            SAME_NODES_DELAY
        } else {
            NEW_NODE_DELAY
        };
        if time < delay * 4_u32.pow(note.attempts.min(BACKOFFS_MAX)) || !self.is_at_rest() {
            return Some(note);
        }
        Some(Rebalance {
            since: self.now,
            attempts: note.attempts + 1,
            is_running: true,
            tried: better,
            misplaced_claim: claim,
        })
    }

    fn is_at_rest(&self) -> bool {
        !self.spec.paused
            && self.learner().is_none()
            && self.refusal().is_none()
            && !self.notes.restore.as_ref().is_some_and(Note::is_under_way)
            && self.voters().all(|voter| {
                let template = self.pod(voter.ordinal).map(|pod| &*pod.template);
                self.is_well(voter) && template == Some(self.target_template())
            })
    }

    fn steering(&self) -> Option<Steering> {
        let gets_new_pod = |ordinal| {
            self.member_at(ordinal).is_none()
                && (self.pod(ordinal).is_none_or(|it| it.terminating)
                    || (self.claim(ordinal)).is_none_or(|it| it.terminating || it.member.is_some()))
        };
        let outgoing = replace::outgoing(self).map(|it| it.ordinal);
        let is_needed = outgoing.is_some()
            || self.notes.spread.running_attempt().is_some()
            || (0..size::wanted_ordinals(self)).any(gets_new_pod);
        if !is_needed || !self.notes.founded {
            return None;
        }
        let staying = self.voter_notes().filter(|it| {
            Some(it.ordinal) != outgoing
                && (it.ordinal < self.spec.replicas || !self.has_all_voters())
        });
        let [nodes, zones] = Domain::ALL.map(|domain| {
            let mut counts = domain.count(staying.clone().flat_map(|it| &it.place));
            counts.retain(|_, count| *count >= Domain::voters_max(self.spec.replicas as usize));
            counts
        });
        let first_on = |node: &&str| {
            let mut voters = staying.clone();
            voters.find_map(|it| (it.place.as_ref()?.node == *node).then_some(it.ordinal))
        };
        let places = self.observed.schedulable.iter();
        let mut open =
            Domain::Zone.count(places.clone().filter(|it| !nodes.contains_key(&*it.node)));
        // Sharing a zone is better than sharing a node.
        if open.keys().any(|zone| !zones.contains_key(zone)) {
            open.retain(|zone, _| !zones.contains_key(zone));
        }
        let mut avoided = Domain::Zone.count(places);
        avoided.retain(|zone, _| !open.contains_key(zone));
        let steering = Steering {
            staying: staying.clone().map(|it| it.ordinal).collect(),
            on_full_nodes: nodes.keys().filter_map(first_on).collect(),
            avoided_zones: avoided.into_keys().map(str::to_owned).collect(),
        };
        Some(steering).filter(|it| !it.staying.is_empty())
    }
}
