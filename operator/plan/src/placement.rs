//! Gets pods onto the right Kubernetes nodes.
//!
//! Only the scheduler knows where there is room. So the operator states preferences, looks at the
//! result, and tries again later if it is of no use. An attempt restarts a voter whose volume can
//! follow it. Otherwise it adds a pod, and touches no voter unless that pod runs in a better place.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::decision::Decision;
use crate::domains::Domain;
use crate::health::START_TIMEOUT;
use crate::notes::{Eviction, Move, Rebalance, Steering};
use crate::restore_state::Note;
use crate::view::ClusterView;
use crate::{disks, replace, rollout, size};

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

/// Restarts the voter that the running attempt has chosen.
pub(crate) fn restart_voter(view: &ClusterView<'_>) -> Option<Decision> {
    let attempt = view.notes.spread.running_attempt()?;
    let eviction = attempt.eviction.as_ref()?;
    let voter = view.member_at(eviction.ordinal)?;
    view.pod(voter.ordinal)
        .filter(|it| it.version.uid == eviction.pod && !it.terminating)?;
    let purpose = "on a better Kubernetes node";
    // The first plan of an attempt only gives the StatefulSet its scheduling preferences.
    let restart = rollout::restart_unchanged(view, voter, purpose);
    let restart = restart.filter(|_| attempt.since < view.now);
    Some(restart.unwrap_or_else(|| Decision::wait(format!("waiting to restart {voter} {purpose}"))))
}

/// The cluster stays steady meanwhile, because it matches its spec.
pub(crate) fn describe_wait_for_slot(view: &ClusterView<'_>) -> Option<String> {
    let text = "a member will move to a better Kubernetes node once other clusters have finished their moves";
    (view.admission.mobility.lacks_slot && view.notes.spread.wants_move()).then(|| text.to_owned())
}

impl ClusterView<'_> {
    pub(crate) fn refresh_placement(&mut self) {
        if self.knows_members() && self.spec.replicas > 0 {
            self.refresh_survived_domains();
            let was_running = self.notes.spread.running_attempt().is_some();
            self.notes.spread.rebalance = self.next_rebalance();
            if !was_running && self.notes.spread.running_attempt().is_some() {
                self.notes.spread.moving = Some(self.announce_move());
            }
            self.notes.spread.steering = self.steering();
        }
    }

    fn announce_move(&self) -> Move {
        let method = match self.notes.spread.running_eviction() {
            Some(it) => format!("restart {} with its volume", self.spec.pod_name(it.ordinal)),
            None => format!(
                "let {} copy the data and take over a vote",
                self.spec.pod_name(self.first_vacancy())
            ),
        };
        Move {
            since: self.now,
            summary: format!("try to {method} on a better Kubernetes node"),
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
        // After a restart that has helped, the next one need not wait any longer than the first.
        let has_helped = |it: &Eviction| self.excess_after(None) < it.excess;
        let known = self.notes.spread.rebalance.clone();
        let known = known.filter(|it| !it.eviction.as_ref().is_some_and(has_helped));
        let mut note = known.unwrap_or(Rebalance {
            since: self.now,
            attempts: 0,
            is_running: false,
            tried: BTreeSet::new(),
            misplaced_claim: None,
            eviction: None,
        });
        let time = self.time_since(note.since);
        if let Some(eviction) = note.eviction.as_ref().filter(|_| note.is_running) {
            let is_back = (self.pod(eviction.ordinal))
                .is_some_and(|it| it.version.uid != eviction.pod)
                && self.place(eviction.ordinal).is_some();
            note.is_running = !is_back && time < self.spec.patience();
            return Some(note);
        }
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
        let is_due = time >= delay * 4_u32.pow(note.attempts.min(BACKOFFS_MAX));
        if !is_due
            || !self.is_at_rest()
            || self.admission.mobility.lacks_slot
            || self.is_outside_window()
        {
            return Some(note);
        }
        // If a restart was in vain, a new volume may reach nodes that have room.
        let may_evict = ordinal == self.spec.replicas && note.eviction.is_none();
        let eviction = self.best_eviction().filter(|_| may_evict);
        Some(Rebalance {
            since: self.now,
            attempts: note.attempts + 1,
            is_running: true,
            tried: better,
            misplaced_claim: claim.filter(|_| eviction.is_none()),
            eviction,
        })
    }

    /// Only considers voters that could return to their own nodes, because the better ones may be full.
    fn best_eviction(&self) -> Option<Eviction> {
        let options = self.voters().filter_map(|voter| {
            let (ordinal, own) = (voter.ordinal, self.place(voter.ordinal)?);
            let places = self.admission.mobility.reachable.get(&ordinal)?;
            let results = places
                .iter()
                .map(|it| self.excess_after(Some((ordinal, it))));
            let best = results.min().filter(|_| places.contains(own))?;
            Some((best, self.is_leader(voter), ordinal))
        });
        let excess = self.excess_after(None);
        let (.., ordinal) = options.min().filter(|it| it.0 < excess)?;
        Some(Eviction {
            ordinal,
            pod: self.pod(ordinal)?.version.uid.clone(),
            excess,
        })
    }

    /// Returns whether the StatefulSet is going to create a pod for a new member at this ordinal.
    pub(crate) fn gets_new_pod(&self, ordinal: u32) -> bool {
        self.member_at(ordinal).is_none()
            && (self.pod(ordinal).is_none_or(|it| it.terminating)
                || (self.claim(ordinal)).is_none_or(|it| it.terminating || it.member.is_some()))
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
        let gets_new_pod = |ordinal| self.gets_new_pod(ordinal);
        let outgoing = replace::outgoing(self).map(|it| it.ordinal);
        let is_needed = outgoing.is_some()
            || self.notes.spread.running_attempt().is_some()
            || (0..size::wanted_ordinals(self)).any(gets_new_pod);
        if !is_needed || !self.notes.founded {
            return None;
        }
        let leaving = outgoing.or(self.notes.spread.running_eviction().map(|it| it.ordinal));
        let voters = self.voter_notes().filter(|it| {
            Some(it.ordinal) != leaving
                && (it.ordinal < self.spec.replicas || !self.has_all_voters())
        });
        let mut staying = Vec::from_iter(voters.map(|it| (it.ordinal, it.place.as_ref())));
        staying.extend(self.newcomers().into_iter().map(|it| (it, self.place(it))));
        let [nodes, zones] = Domain::ALL.map(|domain| {
            let mut counts = domain.count(staying.iter().filter_map(|it| it.1));
            counts.retain(|_, count| *count >= Domain::voters_max(self.spec.replicas as usize));
            counts
        });
        let first_on = |node: &&str| {
            let mut members = staying.iter();
            members.find_map(|it| (it.1?.node == *node).then_some(it.0))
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
            staying: staying.iter().map(|it| it.0).collect(),
            on_full_nodes: nodes.keys().filter_map(first_on).collect(),
            avoided_zones: avoided.into_keys().map(str::to_owned).collect(),
        };
        Some(steering).filter(|it| !it.staying.is_empty())
    }
}
