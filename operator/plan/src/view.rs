//! Facts that follow directly from the observed cluster. All parts of the planner use them.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use jiff::Timestamp;

use crate::admission::{Admission, NOT_ASKED};
use crate::fence::PendingRecovery;
use crate::ids::{Lineage, MemberId};
use crate::notes::{MemberNote, Notes};
use crate::observed::{
    Claim, Container, Identity, MachineState, Member, NodeReport, Observed, Ordinal, Pod, Role,
    WaitingFor,
};
use crate::spec::Spec;

/// The observed cluster from the point of view of its current leader.
pub struct ClusterView<'a> {
    /// What the user asks for.
    pub spec: &'a Spec,
    pub(crate) observed: &'a Observed,
    pub(crate) admission: &'a Admission,
    pub(crate) notes: Notes,
    pub(crate) now: Timestamp,
    /// The current leader, if a majority of the voters confirms it.
    pub leader: Option<Leader<'a>>,
    /// The members according to the leader, by ordinal. Empty without a leader.
    pub members: Vec<PlacedMember<'a>>,
}

/// The node that leads.
#[derive(Clone, Copy)]
pub struct Leader<'a> {
    /// Its place in the StatefulSet.
    pub ordinal: u32,
    /// What it reports.
    pub identity: &'a Identity,
}

/// A member of the Raft configuration and its StatefulSet ordinal.
#[derive(Clone, Copy)]
pub struct PlacedMember<'a> {
    /// Its place in the StatefulSet.
    pub ordinal: u32,
    /// What the leader reports about it.
    pub member: &'a Member,
}

impl fmt::Display for PlacedMember<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (member {})", self.member.name, self.member.id)
    }
}

/// Which node responds at a member's ordinal.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Presence<'a> {
    ExpectedMember(&'a Identity),
    /// A node that has the expected disk, but no identity yet.
    Unassigned,
    OtherDisk,
    NoResponse,
}

impl<'a> ClusterView<'a> {
    /// Finds the leader and its members.
    pub fn new(spec: &'a Spec, observed: &'a Observed, notes: Notes, now: Timestamp) -> Self {
        let mut view = Self {
            spec,
            observed,
            admission: &NOT_ASKED,
            notes,
            now,
            leader: None,
            members: Vec::new(),
        };
        view.leader = view
            .identities()
            .filter(|(_, identity)| view.is_confirmed_leader(identity))
            .max_by_key(|(_, identity)| identity.term)
            .map(|(ordinal, identity)| Leader { ordinal, identity });
        if let Some(leader) = view.leader {
            view.members = view.members_known_to(leader.identity).collect();
            view.members.sort_by_key(|placed| placed.ordinal);
        }
        view
    }

    /// A former leader may not know yet that it was replaced, and a compromised node can claim
    /// anything. So the word of one node only counts in a cluster of one.
    fn is_confirmed_leader(&self, leader: &'a Identity) -> bool {
        // During a pending recovery, it is not known which lineage counts.
        if self.pending_recovery().is_some() {
            return false;
        }
        let voters = leader.members.iter().filter(|member| !member.is_learner);
        // The notes are stored before each step, so they are at most one change behind.
        let noted = self.notes.members.iter().filter(|note| !note.is_learner);
        if voters.count() == 1 && noted.count() > 2 && self.notes.founded && self.spec.replicas > 1
        {
            return false;
        }
        self.is_followed_by_majority(leader)
    }

    /// Returns whether this node leads, and a majority of the voters that it knows says so too.
    pub(crate) fn is_followed_by_majority(&self, leader: &'a Identity) -> bool {
        leader.role == Role::Leader
            && self.majority_agrees(leader, |member, own| {
                let follows = own.leader == Some(leader.member_id) && own.term == leader.term;
                member.id == leader.member_id || (member.active && follows)
            })
    }

    /// Returns whether `agrees` holds for the own reports of a majority of this leader's voters.
    fn majority_agrees(
        &self,
        leader: &'a Identity,
        agrees: impl Fn(&Member, &Identity) -> bool,
    ) -> bool {
        let voters = || leader.members.iter().filter(|member| !member.is_learner);
        let agreeing = self.identities().filter(|(_, own)| {
            voters().any(|member| member.id == own.member_id && agrees(member, own))
        });
        agreeing.count() > voters().count() / 2
    }

    /// Returns whether there is a leader, and its list of members is up to date.
    pub(crate) fn knows_members(&self) -> bool {
        self.leader
            .is_some_and(|leader| !leader.identity.members_may_be_stale)
    }

    /// Returns the nodes that have an identity, by ordinal, except those whose lineage has ended.
    pub fn identities(&self) -> impl Iterator<Item = (u32, &'a Identity)> + use<'a, '_> {
        self.all_identities()
            .filter(|(_, own)| !self.has_ended(own.lineage))
    }

    /// Returns whether another lineage has replaced this one after a lost quorum.
    pub(crate) fn has_ended(&self, lineage: Lineage) -> bool {
        (self.notes.fence.as_ref()).is_some_and(|fence| fence.ended.contains(&lineage))
    }

    pub(crate) fn pending_recovery(&self) -> Option<PendingRecovery> {
        self.notes.fence.as_ref()?.pending
    }

    pub(crate) fn all_identities(&self) -> impl Iterator<Item = (u32, &'a Identity)> + use<'a> {
        let ordinals = self.observed.ordinals.iter();
        ordinals
            .filter_map(|(ordinal, seen)| Some((*ordinal, seen.node.as_ref()?.identity.as_ref()?)))
    }

    /// Returns the members in the configuration of this node.
    pub(crate) fn members_known_to(
        &self,
        identity: &'a Identity,
    ) -> impl Iterator<Item = PlacedMember<'a>> + use<'a> {
        let spec = self.spec;
        identity.members.iter().filter_map(move |member| {
            let ordinal = spec.ordinal_of(&member.name)?;
            Some(PlacedMember { ordinal, member })
        })
    }

    /// Returns the voters according to the leader, by ordinal.
    pub fn voters(&self) -> impl DoubleEndedIterator<Item = PlacedMember<'a>> {
        self.members
            .iter()
            .copied()
            .filter(|placed| !placed.member.is_learner)
    }

    pub(crate) fn other_voters(
        &self,
        placed: PlacedMember<'a>,
    ) -> impl Iterator<Item = PlacedMember<'a>> {
        self.voters()
            .filter(move |other| other.member.id != placed.member.id)
    }

    pub(crate) fn voter_count(&self) -> u32 {
        self.voters().map(|_| 1).sum()
    }

    pub(crate) fn learner(&self) -> Option<PlacedMember<'a>> {
        self.members
            .iter()
            .copied()
            .find(|placed| placed.member.is_learner)
    }

    pub(crate) fn member_at(&self, ordinal: u32) -> Option<PlacedMember<'a>> {
        self.members
            .iter()
            .copied()
            .find(|placed| placed.ordinal == ordinal)
    }

    /// Returns whether the leader and a majority of the voters list this ID as removed.
    pub(crate) fn is_removed(&self, id: MemberId) -> bool {
        self.leader.is_some_and(|Leader { identity, .. }| {
            identity.removed.contains(&id)
                && self.majority_agrees(identity, |_, own| own.removed.contains(&id))
        })
    }

    /// Returns whether this member is the current leader.
    pub fn is_leader(&self, placed: PlacedMember<'_>) -> bool {
        self.leader
            .is_some_and(|leader| leader.identity.member_id == placed.member.id)
    }

    /// Returns whether the leader has heard from this member within the last election timeout.
    pub fn is_heard(&self, placed: PlacedMember<'_>) -> bool {
        placed.member.active || self.is_leader(placed)
    }

    pub(crate) fn config_index(&self) -> u64 {
        self.leader.map_or(0, |leader| leader.identity.config_index)
    }

    pub(crate) fn note(&self, placed: PlacedMember<'_>) -> Option<&MemberNote> {
        self.notes.member(placed.member.id)
    }

    pub(crate) fn seen(&self, ordinal: u32) -> Option<&'a Ordinal> {
        self.observed.ordinals.get(&ordinal)
    }

    /// Returns the pod at this ordinal.
    pub fn pod(&self, ordinal: u32) -> Option<&'a Pod> {
        self.seen(ordinal)?.pod.as_ref()
    }

    pub(crate) fn pods(&self) -> impl Iterator<Item = (u32, &'a Pod)> + use<'a> {
        let ordinals = self.observed.ordinals.iter();
        ordinals.filter_map(|(ordinal, seen)| Some((*ordinal, seen.pod.as_ref()?)))
    }

    /// Returns the number of pods in the spec of the StatefulSet.
    pub(crate) fn pods_requested(&self) -> u32 {
        self.observed
            .statefulset
            .as_ref()
            .map_or(0, |set| set.replicas)
    }

    pub(crate) fn node(&self, ordinal: u32) -> Option<&'a NodeReport> {
        self.seen(ordinal)?.node.as_ref()
    }

    /// Returns whether the node responds to the operator, even if only with a refusal.
    /// If its machine is down, a refusal may come from another pod that has taken over its address.
    pub(crate) fn responds(&self, ordinal: u32) -> bool {
        let is_down = matches!(
            self.machine_state(ordinal),
            Some(MachineState::NotReady(_) | MachineState::Lost)
        );
        self.node(ordinal).is_some() || (self.refuses_operator(ordinal) && !is_down)
    }

    pub(crate) fn refuses_operator(&self, ordinal: u32) -> bool {
        self.seen(ordinal).is_some_and(|seen| seen.refuses_operator)
    }

    pub(crate) fn has_expired_certificate(&self, ordinal: u32) -> bool {
        let expires = self.seen(ordinal).and_then(|seen| seen.certificate_expires);
        expires.is_some_and(|expires| expires < self.now)
    }

    pub(crate) fn claim(&self, ordinal: u32) -> Option<&'a Claim> {
        self.seen(ordinal)?.claim.as_ref()
    }

    pub(crate) fn is_claim_terminating(&self, ordinal: u32) -> bool {
        self.claim(ordinal).is_some_and(|claim| claim.terminating)
    }

    /// Returns true if there are volumes of members, but no StatefulSet yet.
    pub fn has_only_retained_volumes(&self) -> bool {
        self.observed.statefulset.is_none() && self.marked_claims().next().is_some()
    }

    /// Returns the ordinals whose claim names a member, with that member.
    pub(crate) fn marked_claims(&self) -> impl Iterator<Item = (u32, MemberId)> + use<'a> {
        let ordinals = self.observed.ordinals.iter();
        ordinals.filter_map(|(ordinal, seen)| Some((*ordinal, seen.claim.as_ref()?.member?)))
    }

    pub(crate) fn machine_state(&self, ordinal: u32) -> Option<MachineState> {
        Some(self.seen(ordinal)?.machine.as_ref()?.state)
    }

    /// Returns whether the state of its Kubernetes node keeps a pod from starting or stopping.
    pub(crate) fn is_machine_away(&self, ordinal: u32) -> bool {
        match self.machine_state(ordinal) {
            None | Some(MachineState::Ready(_)) => false,
            Some(MachineState::Cordoned | MachineState::NotReady(_) | MachineState::Lost) => true,
        }
    }

    /// Returns whether the volume at this ordinal is in the way of a drain, and should be given up.
    pub(crate) fn must_leave_machine(&self, ordinal: u32) -> bool {
        // A cache may still show the claim of the previous member at this ordinal.
        let mark = self.claim(ordinal).and_then(|claim| claim.member);
        self.spec.leaves_cordoned_nodes
            && self.seen(ordinal).is_some_and(|seen| seen.is_cordoned)
            && (self.member_at(ordinal)).is_none_or(|placed| mark == Some(placed.member.id))
    }

    /// Returns whether the pod at such an ordinal is evicted already, and cannot return.
    pub(crate) fn is_stranded(&self, ordinal: u32) -> bool {
        self.must_leave_machine(ordinal) && self.is_unschedulable(ordinal)
    }

    pub(crate) fn is_unschedulable(&self, ordinal: u32) -> bool {
        (self.pod(ordinal))
            .is_some_and(|it| matches!(it.container, Container::Waiting(WaitingFor::Machine, _)))
    }

    pub(crate) fn presence(&self, placed: PlacedMember<'_>) -> Presence<'a> {
        let Some(node) = self.node(placed.ordinal) else {
            return Presence::NoResponse;
        };
        match &node.identity {
            Some(own) if self.has_ended(own.lineage) => Presence::OtherDisk,
            Some(own) if own.member_id == placed.member.id => Presence::ExpectedMember(own),
            None if placed.member.incarnation == Some(node.incarnation) => Presence::Unassigned,
            Some(_) | None => Presence::OtherDisk,
        }
    }

    pub(crate) fn time_since(&self, since: Timestamp) -> Duration {
        Duration::try_from(self.now.duration_since(since)).unwrap_or_default()
    }

    /// Returns how long the container has been running, or zero if it is stopped or still starting.
    pub(crate) fn uptime(&self, pod: &Pod) -> Duration {
        match pod.container {
            Container::Started(since) => self.time_since(since),
            Container::Creating
            | Container::Waiting(..)
            | Container::Exited
            | Container::Starting => Duration::ZERO,
        }
    }

    /// Returns for how long the pod has existed while its Kubernetes node was ready.
    pub(crate) fn time_to_start(&self, ordinal: u32) -> Duration {
        let age = self
            .pod(ordinal)
            .map_or(Duration::ZERO, |pod| self.time_since(pod.created));
        match self.machine_state(ordinal) {
            None => age,
            Some(MachineState::Ready(since)) => age.min(self.time_since(since)),
            Some(MachineState::Cordoned | MachineState::NotReady(_) | MachineState::Lost) => {
                Duration::ZERO
            }
        }
    }

    /// Returns how long the current leader has led, as far as the operator knows.
    pub(crate) fn time_in_term(&self) -> Duration {
        self.notes
            .term
            .as_ref()
            .map_or(Duration::ZERO, |term| self.time_since(term.since))
    }

    /// Returns the time since the last progress, or without a leader the time since there was one.
    pub(crate) fn time_without_progress(&self) -> Duration {
        let progress = self.notes.progress.as_ref().map(|progress| progress.since);
        self.notes
            .leaderless_since
            .or(progress)
            .map_or(Duration::ZERO, |since| self.time_since(since))
    }

    /// Returns the rank of each voter in the preferred order of leadership, starting with 1.
    pub fn leadership_ranks(&self) -> BTreeMap<MemberId, u32> {
        let scores = self.voters().map(|placed| {
            let id = raftery_behaviour::MemberId(placed.member.id.0);
            (id, placed.member.scores())
        });
        let ranked = raftery_behaviour::rank_members(&scores.collect());
        ranked
            .into_iter()
            .map(|id| MemberId(id.0))
            .zip(1..)
            .collect()
    }
}
