//! An administrator adds, removes and replaces members, so that older copies of volumes name other voters.

use std::time::Duration;

use raftery_driver::Input;
use raftery_raft::{ConfChange, Membership, RecoveredState};

use super::member::{MEMBERS_MAX, record_of};
use super::{Checked, Cluster, Occurrence, id, number};
use crate::member::Patient;

pub(super) const VOTERS_MAX: usize = 5;
const ATTEMPTS_MAX: usize = 20;
const ATTEMPT_TIME: Duration = Duration::from_millis(200);
const SETTLING_MAX: Duration = Duration::from_secs(1);

impl Cluster<'_> {
    /// Makes one random change. It is given up if the cluster doesn't commit it.
    pub(super) fn change_members(&mut self) -> Checked {
        let membership = self.newest_membership();
        let voters = Vec::from_iter(membership.voters.iter().copied().map(number));
        let dead = voters.iter().copied().find(|at| self.members[*at].is_gone);
        let Some(old) = dead.or(self.rng.choice(&voters).copied()) else {
            return Ok(());
        };
        if let Some(learner) = membership.learners.first().filter(|_| self.rng.bool()) {
            return self.promote(number(*learner));
        }
        match self.rng.u8(0..6) {
            0..3 if voters.len() < VOTERS_MAX => self.grow(),
            _ if voters.len() == 1 => self.grow(),
            0 | 3 => self.remove(old),
            1 | 4 if voters.len() < VOTERS_MAX && dead.is_none() => {
                self.tally.count(Occurrence::Replacement);
                self.grow()?;
                self.remove(old)
            }
            _ => {
                self.tally.count(Occurrence::Replacement);
                if self.rng.bool() {
                    self.lose_for_good(old)?;
                }
                self.remove(old)?;
                self.grow()
            }
        }
    }

    /// Adds a learner, and usually promotes it.
    fn grow(&mut self) -> Checked {
        let Some(at) = self.add_learner()? else {
            return Ok(());
        };
        if self.rng.bool() {
            self.run_for(0, 300)?;
            self.copy_volumes(&[at]);
        }
        match self.rng.u8(0..8) {
            0 => Ok(()),
            _ => self.promote(at),
        }
    }

    /// Returns the new member, unless the cluster has not added it.
    pub(super) fn add_learner(&mut self) -> Checked<Option<usize>> {
        if self.members.len() == MEMBERS_MAX {
            return Ok(None);
        }
        let at = self.create_member(&RecoveredState::default())?;
        let (id, context) = (id(at), record_of(at));
        let is_added = self.commit(&ConfChange::AddLearner { id, context }, |it| {
            it.contains(id)
        })?;
        self.start(at)?;
        Ok(is_added.then_some(at))
    }

    pub(super) fn promote(&mut self, at: usize) -> Checked {
        let id = id(at);
        if self.commit(&ConfChange::Promote { id }, |it| it.is_voter(id))? {
            self.tally.count(Occurrence::Promotion);
        }
        Ok(())
    }

    /// Removes a member. Its host is sometimes switched off for good, and otherwise starts it again after each exit.
    pub(super) fn remove(&mut self, at: usize) -> Checked {
        let id = id(at);
        if self.commit(&ConfChange::Remove { id }, |it| it.removed.contains(&id))? {
            self.tally.count(Occurrence::Removal);
            if self.rng.bool() {
                self.lose_for_good(at)?;
            }
        }
        Ok(())
    }

    /// A member never runs again, unless the others might need it for their quorum.
    pub(super) fn lose_for_good(&mut self, at: usize) -> Checked {
        let can_spare = |cluster: &Self| {
            let membership = cluster.newest_membership();
            let stays = |id| number(id) != at && !cluster.members[number(id)].is_gone;
            // A power failure must not bring back an earlier membership.
            let is_settled = |id| {
                let member = &cluster.members[number(id)];
                let stored = member.volume.disk.expected.durable.hard_state.commit;
                stored >= membership.index
                    && member.live().is_some_and(|it| {
                        let raft = it.node.driver.raft();
                        raft.possible_voters() == membership.voters && !raft.is_rolled_back()
                    })
            };
            membership.has_quorum(stays)
                && (membership.members().filter(|id| stays(*id))).all(is_settled)
        };
        if !self.members[at].is_gone && self.run_until(SETTLING_MAX, can_spare)? {
            self.crash(at);
            self.members[at].is_gone = true;
            self.print(format_args!("{} is gone for good", id(at)));
            self.tally.count(Occurrence::GoneForGood);
        }
        Ok(())
    }

    /// Proposes a change until the newest membership shows it. Returns false if it never does.
    fn commit(
        &mut self,
        change: &ConfChange,
        is_done: impl Fn(&Membership) -> bool,
    ) -> Checked<bool> {
        self.print(format_args!("the administrator asks for {change:?}"));
        for _ in 0..ATTEMPTS_MAX {
            if let Some(leader) = self.leader() {
                let client = Patient(self.new_call());
                self.input(leader, Input::ChangeMembers(change.clone(), None, client))?;
            }
            if self.run_until(ATTEMPT_TIME, |it| is_done(&it.newest_membership()))? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
