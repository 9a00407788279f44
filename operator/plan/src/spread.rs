//! Chooses the voters that a cluster keeps, so that it survives the failures that it survived before.
//!
//! One ranking decides both who leaves a cluster with too many voters, and who may join one that
//! has enough. Each such change improves the rank, so the changes come to an end.
//!
//! The goal comes from the cluster's own past, so an upgrade of the operator moves no member. If the status is lost
//! while the spread is poor, the operator only reports the problem.

use std::time::Duration;

use crate::domains::{Domain, Place};
use crate::notes::MemberNote;
use crate::view::ClusterView;

/// A pod that is unschedulable for this long is not merely waiting for its volume or predecessor.
const NO_ROOM_AFTER: Duration = Duration::from_secs(30);
/// Well below the time after which a rollout blames its template for an unschedulable pod.
const KEPT_OUT_AFTER: Duration = Duration::from_secs(10);

/// Ranks a set of voters. Less is better.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    /// For nodes and for zones.
    excess: [usize; 2],
    /// The voters with an ordinal beyond `spec.replicas`.
    temporary: usize,
}

impl<'a> ClusterView<'a> {
    pub(crate) fn refresh_survived_domains(&mut self) {
        for domain in Domain::ALL {
            if self.survives(domain) {
                self.notes.spread.survived.insert(domain);
            }
        }
    }

    /// Returns whether the quorum of the present voters survives the loss of any domain of this kind.
    pub(crate) fn survives(&self, domain: Domain) -> bool {
        let size = self.voter_notes().count();
        let counts = domain.count(self.voter_notes().flat_map(|it| &it.place));
        size >= 3
            && counts.values().sum::<usize>() == size
            && counts.values().all(|it| *it <= Domain::voters_max(size))
    }

    /// Returns the ordinals of the best `spec.replicas` voters.
    pub(crate) fn voters_to_keep(&self) -> Vec<u32> {
        self.best_voters(None).map(|it| it.1).unwrap_or_default()
    }

    /// Returns whether another voter at this ordinal and place would be among those to keep.
    pub(crate) fn is_improved_by(&self, ordinal: u32, place: Option<&Place>) -> bool {
        let rank = |newcomer| self.best_voters(newcomer).map(|it| it.0);
        rank(None).is_none_or(|now| rank(Some((ordinal, place))) < Some(now))
    }

    /// Returns the excess for nodes and for zones, once the voter at this ordinal has moved to this place.
    pub(crate) fn excess_after(&self, moved: Option<(u32, &Place)>) -> [usize; 2] {
        Domain::ALL.map(|domain| {
            let places = self.voter_notes().filter_map(|it| match moved {
                Some((ordinal, place)) if ordinal == it.ordinal => Some(place),
                Some(_) | None => it.place.as_ref(),
            });
            let counts = self.notes.spread.survived.contains(&domain);
            domain.excess(places.filter(|_| counts), self.spec.replicas as usize)
        })
    }

    /// Returns whether no new member could improve the cluster, wherever it ran.
    pub(crate) fn is_placed_ideally(&self) -> bool {
        (self.best_voters(None)).is_some_and(|(it, _)| it.excess == [0; 2] && it.temporary == 0)
    }

    /// Returns whether the cluster has all its voters, and replaces none. A new member is then optional.
    pub(crate) fn has_all_voters(&self) -> bool {
        self.notes.founded
            && self.voter_notes().count() >= self.spec.replicas as usize
            && self.voter_notes().all(|it| it.replacing_since.is_none())
    }

    /// Returns whether a blank node runs where a vote would only do harm.
    pub(crate) fn is_misplaced(&self, ordinal: u32) -> bool {
        self.has_all_voters()
            && self.is_vacant(ordinal)
            && self.is_blank(ordinal)
            && !self.is_improved_by(ordinal, self.place(ordinal))
    }

    pub(crate) fn describe_misplaced(&self, ordinal: u32) -> Option<String> {
        let (name, node) = (self.spec.pod_name(ordinal), &self.place(ordinal)?.node);
        Some(format!(
            "{name} was scheduled on Kubernetes node {node}, where its vote would weaken the spread"
        ))
    }

    /// Returns whether a blank node runs at this ordinal, and is going to stay there.
    pub(crate) fn may_join(&self, ordinal: u32) -> bool {
        self.may_succeed_voter(ordinal) && !self.is_misplaced(ordinal)
    }

    /// Like [`Self::may_join`], but includes a misplaced node, which may join once a replacement has started.
    pub(crate) fn may_succeed_voter(&self, ordinal: u32) -> bool {
        self.is_vacant(ordinal)
            && self.is_blank(ordinal)
            && self.claim(ordinal).is_some_and(|it| !it.terminating)
            && self.pod(ordinal).is_some_and(|it| !it.terminating)
            && self.displaced_voter(ordinal).is_none()
            && !self.must_leave_machine(ordinal)
            && !self.is_blank_outside_pool(ordinal)
    }

    /// Returns the voter that cannot be scheduled since this blank node has taken its Kubernetes node. A new
    /// cluster needs all of its pods, so each counts as a voter.
    pub(crate) fn displaced_voter(&self, ordinal: u32) -> Option<u32> {
        let place = self
            .place(ordinal)
            .filter(|_| self.is_vacant(ordinal))
            .filter(|_| self.notes.founded || !self.is_irreplaceable(ordinal))?;
        // With a leader, the lack of a mark proves that a pod that is still starting has no data.
        let is_starting = self.knows_members() && self.node(ordinal).is_none();
        if self.claim(ordinal)?.member.is_some() || !(self.is_blank(ordinal) || is_starting) {
            return None;
        }
        self.voter_waiting_for(place)
    }

    /// Returns whether this learner joined on the Kubernetes node of a voter that had no pod, and keeps it out.
    pub(crate) fn keeps_voter_out(&self, learner: u32) -> bool {
        let voter = self
            .place(learner)
            .and_then(|it| self.voter_waiting_for(it));
        (voter.and_then(|it| self.pod(it)))
            .is_some_and(|it| self.time_since(it.created) >= KEPT_OUT_AFTER)
    }

    fn voter_waiting_for(&self, place: &Place) -> Option<u32> {
        // If the notes are lost, only the volumes tell where the members belong.
        let has_volume_there = |at: u32| {
            let needed = self.seen(at).and_then(|it| it.machine.as_ref());
            needed.is_some_and(|it| it.name == place.node)
        };
        if self.notes.members.is_empty() {
            return self.pods().map(|it| it.0).find(|&at| {
                (!self.notes.founded || self.marked_claims().any(|it| it.0 == at))
                    && self.is_unschedulable(at)
                    && !self.is_machine_away(at)
                    && has_volume_there(at)
            });
        }
        let neighbours = self.voter_notes().filter(|it| match &it.place {
            Some(known) => known == place,
            None => has_volume_there(it.ordinal),
        });
        neighbours
            .filter(|it| it.replacing_since.is_none() || self.leader.is_none())
            .filter(|it| {
                self.claim(it.ordinal)
                    .is_some_and(|claim| claim.member == Some(it.id))
            })
            .map(|it| it.ordinal)
            .find(|it| self.is_unschedulable(*it) && !self.is_machine_away(*it))
    }

    /// Returns whether a pod cannot be scheduled because its volume is on the Kubernetes node of a voter.
    pub(crate) fn is_crowded_out(&self, ordinal: u32) -> bool {
        let needed = self.seen(ordinal).and_then(|it| it.machine.as_ref());
        let mut taken = self.voters().filter_map(|it| self.place(it.ordinal));
        self.is_unschedulable(ordinal)
            && !self.is_machine_away(ordinal)
            && needed.is_some_and(|needed| taken.any(|it| it.node == needed.name))
    }

    /// Returns a pod without data that runs on the Kubernetes node which has the volume of this ordinal.
    pub(crate) fn blank_occupant(&self, ordinal: u32) -> Option<u32> {
        let needed = self.seen(ordinal)?.machine.as_ref()?;
        self.observed.ordinals.keys().copied().find(|at| {
            self.node(*at).is_some_and(|it| it.identity.is_none())
                && (self.claim(*at)).is_some_and(|it| it.member.is_none() && !it.terminating)
                && self.place(*at).is_some_and(|it| it.node == needed.name)
        })
    }

    /// Returns why a temporary member keeps voting in place of this vacant ordinal.
    pub(crate) fn why_vacant(&self, ordinal: u32) -> Option<String> {
        if !self.has_all_voters()
            || ordinal >= self.spec.replicas
            || (self.claim(ordinal)).is_some_and(|it| it.terminating)
        {
            return None;
        }
        if self.is_misplaced(ordinal) {
            return self.describe_misplaced(ordinal);
        }
        let has_no_room = match self.pod(ordinal) {
            Some(pod) => {
                self.is_unschedulable(ordinal) && self.time_since(pod.created) >= NO_ROOM_AFTER
            }
            // The StatefulSet also reports an error while the previous PVC is being deleted.
            None => {
                let age = self.claim(ordinal).map(|it| self.time_since(it.created));
                self.observed.statefulset.as_ref()?.create_error.is_some()
                    && (self.lacks_volume() || age >= Some(NO_ROOM_AFTER))
            }
        };
        has_no_room.then(|| self.wait_for(ordinal).summary)
    }

    /// Describes the temporary member that stays for lack of room.
    pub(crate) fn describe_temporary_member(&self) -> Option<String> {
        let (vacant, temporary) = (self.first_vacancy(), self.voters().next_back()?);
        Some(format!(
            "{} stays a voter until there is room for {}: {}",
            temporary.member.name,
            self.spec.pod_name(vacant),
            self.why_vacant(vacant)?
        ))
    }

    /// Returns the lowest ordinal without a voter.
    pub(crate) fn first_vacancy(&self) -> u32 {
        let is_vacant = |at: &u32| self.voter_notes().all(|it| it.ordinal != *at);
        (0..self.spec.replicas)
            .find(is_vacant)
            .unwrap_or(self.spec.replicas)
    }

    pub(crate) fn voter_notes(&self) -> impl Iterator<Item = &MemberNote> + Clone {
        self.notes.members.iter().filter(|note| !note.is_learner)
    }

    pub(crate) fn place(&self, ordinal: u32) -> Option<&'a Place> {
        self.seen(ordinal)?.place.as_ref()
    }

    fn is_vacant(&self, ordinal: u32) -> bool {
        self.notes.members.iter().all(|it| it.ordinal != ordinal)
    }

    fn is_blank(&self, ordinal: u32) -> bool {
        self.node(ordinal).is_some_and(|it| it.identity.is_none())
    }

    /// Tries every choice, which is cheap with at most ten voters. Lower ordinals win a tie. Returns
    /// `None` if there are too few voters.
    fn best_voters(&self, newcomer: Option<(u32, Option<&Place>)>) -> Option<(Rank, Vec<u32>)> {
        let size = self.spec.replicas;
        let voters = self.voter_notes().map(|it| (it.ordinal, it.place.as_ref()));
        let all = Vec::from_iter(voters.chain(newcomer));
        let chosen = |bits: u32| {
            let numbered = all.iter().enumerate();
            numbered.filter_map(move |(at, it)| (bits >> at & 1 == 1).then_some(*it))
        };
        let rank = |bits| Rank {
            excess: Domain::ALL.map(|domain| {
                let counts = self.notes.spread.survived.contains(&domain);
                let places = chosen(bits).filter_map(|it| it.1.filter(|_| counts));
                domain.excess(places, size as usize)
            }),
            temporary: chosen(bits).filter(|it| it.0 >= size).count(),
        };
        let choices = (0..1_u32 << all.len()).filter(|bits| bits.count_ones() == size);
        let (rank, bits) = choices.map(|bits| (rank(bits), bits)).min()?;
        Some((rank, chosen(bits).map(|it| it.0).collect()))
    }
}
