//! Volumes that were restored into another namespace, and how one of them continues.

use raftery_plan::{Identity, Lineage, MemberId, Plan, Role, Step};

use super::raft::Raft;
use super::{Flaw, Model};

/// What a restored volume contains, until it continues or is emptied. A disk whose lineage has ended
/// is like a copy that was not moved.
#[derive(Clone, Debug)]
pub struct Copy {
    pub report: Identity,
    raft: Raft,
}

impl Model {
    /// Continues as the copy of this cluster in another namespace. The volumes at `older` are taken
    /// from an `earlier` moment.
    pub fn restore_elsewhere(&mut self, earlier: &Self, older: &[u32]) {
        let mut claims = self.claims.clone();
        for (ordinal, claim) in &mut claims {
            let is_older = older.contains(ordinal)
                && earlier.claims.contains_key(ordinal)
                && claim.machine.is_some();
            let source = if is_older { earlier } else { &*self };
            let original = &source.claims[ordinal];
            (claim.identity, claim.incarnation) = (original.identity, original.incarnation);
            claim.object.member = original.object.member;
            claim.object.terminating = false;
            claim.copy = source.copy_of(*ordinal);
        }
        self.claims = claims;
        self.pods.clear();
        self.fence = None;
        (self.raft.leader, self.raft.unlisted) = (None, None);
        self.pass(0);
    }

    /// Returns whether the members wait for one of the copies to continue.
    pub fn awaits_recovery(&self) -> bool {
        let mut copies = self.claims.values().flat_map(|claim| &claim.copy);
        copies.any(|copy| copy.report.lineage == self.lineage())
    }

    pub(super) fn lineage(&self) -> Lineage {
        let first = self.raft.cluster_id.map_or(0, |id| id.0);
        Lineage(first.wrapping_add(self.raft.recoveries))
    }

    pub(super) fn copy_at(&self, ordinal: u32) -> Option<&Copy> {
        self.claims.get(&ordinal)?.copy.as_deref()
    }

    pub(super) fn recover(&mut self, id: MemberId, ordinal: u32) {
        let claim = self.claims.get_mut(&ordinal);
        let Some(copy) = claim.and_then(|claim| claim.copy.take()) else {
            return;
        };
        self.claims.entry(ordinal).and_modify(|claim| {
            claim.flaw.take_if(|flaw| *flaw == Flaw::Diverged);
        });
        let present = std::mem::replace(&mut self.raft, copy.raft);
        let others: Vec<MemberId> = self.raft.members.keys().copied().collect();
        for other in others.into_iter().filter(|other| *other != id) {
            self.remove_member(other);
        }
        self.promote(id);
        self.raft.config_index += present.config_index;
        self.raft.term = present.term;
        // A person who has ended the alarms also ends those that the copy brings along.
        self.raft.alarm = self.raft.alarm.filter(|_| present.alarm.is_some());
        self.raft.recoveries = present.recoveries + 1;
        (self.raft.leader, self.raft.joint, self.raft.unlisted) = (None, None, None);
    }

    /// Checks a plan at the moment at which it is made.
    pub(super) fn check_copies(&self, step: &Step) {
        match *step {
            Step::Recover {
                ordinal,
                bump_revision: 0,
                ..
            } => {
                let best = self.copy_at(ordinal).map(|copy| copy.report.last_entry);
                let copies = self.claims.values().flat_map(|claim| &claim.copy);
                let newest = copies.map(|copy| copy.report.last_entry).max();
                self.require(best == newest, "the newest copy continues");
                self.require(self.raft.leader.is_none(), "only one copy continues");
            }
            Step::DeleteClaim { ordinal, .. } => self.require(
                self.copy_at(ordinal).is_none() || !self.awaits_recovery(),
                "no copy is wiped before one continues",
            ),
            _ => {}
        }
    }

    /// Checks a plan that was made from current objects. The operator cannot tell what a silent
    /// node has.
    pub(crate) fn check_order_of_copies(&self, plan: &Plan) {
        let Some(Step::DeleteClaim { ordinal, .. }) = plan.step else {
            return;
        };
        let is_done = |other: u32| {
            self.copy_at(other).is_some()
                || !self.is_serving(other)
                || self.member_at(other).is_some_and(|id| self.is_voter(id))
        };
        self.require(
            self.copy_at(ordinal).is_none()
                // A restore replaces all volumes, under rules of its own.
                || self.is_replacing()
                || !self.is_serving(ordinal)
                || self.voters().count() >= self.spec.replicas as usize
                || (0..self.spec.replicas).all(is_done),
            "a copy is only wiped when the previous newcomer votes",
        );
    }

    /// The disk of a member that the cluster no longer lists stays what it is.
    pub(super) fn copy_of(&self, ordinal: u32) -> Option<Box<Copy>> {
        let identity @ (_, id) = self.claims.get(&ordinal)?.identity?;
        self.raft.members.get(&id)?;
        let mut raft = self.raft.clone();
        raft.unlisted = None;
        let model = Self {
            raft: raft.clone(),
            ..self.clone()
        };
        let report = Identity {
            role: Role::Follower,
            leader: None,
            moved_from: Some(format!("https://demo-{ordinal}.demo-peers.origin.svc:2380")),
            ..model.report(ordinal, identity, &model.listed_members())
        };
        Some(Box::new(Copy { report, raft }))
    }
}
