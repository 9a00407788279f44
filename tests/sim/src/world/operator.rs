//! An operator that constantly adds, removes, demotes and renames members and moves leadership.

use raftery_driver::Response;
use raftery_raft::{
    ConfChange, ConfChangeError, LogIndex, MemberChange, MemberId, Membership, ProposeError,
    RecoveredState,
};
use raftery_state::command::Command;

use super::start::member_record;
use super::{BrokenProperty, World};
use crate::member::{Input, Patient, Writer};

impl World<'_> {
    /// One step: changes the membership, hands over leadership, or renames a member.
    pub(super) fn operate(&mut self) -> Result<(), BrokenProperty> {
        let Some(leader) = self.leader() else {
            return Ok(());
        };
        let member = &self.members[&leader];
        if member.running.as_ref().is_none_or(|r| r.is_suspended()) {
            return Ok(()); // the leader doesn't answer
        }
        let membership = member.status().expect("it runs").membership.clone();
        if self.rng.u8(0..6) == 0 {
            let to = self
                .rng
                .choice(&membership.voters)
                .copied()
                .expect("there is a voter");
            self.print(format_args!("operator: {leader} hands over to {to}"));
            let input = match self.rng.bool() {
                true => Input::ChooseLeader(to),
                false => Input::TransferLeader(to),
            };
            return self.turn(leader, input).map(drop);
        }
        if self.rng.u8(0..6) == 0 {
            return self.rename(leader, &membership);
        }
        let has_proposed = self.change(leader, &membership)?;
        if has_proposed && self.rng.u8(0..3) == 0 {
            self.faults().hasty_changes += 1;
            self.change(leader, &membership)?;
        }
        Ok(())
    }

    /// Proposes a new name for a member.
    fn rename(&mut self, leader: MemberId, membership: &Membership) -> Result<(), BrokenProperty> {
        let ids: Vec<_> = membership.members().collect();
        let id = self.rng.choice(ids).expect("there is a member");
        let command = Command::Publish {
            id: id.0,
            name: format!("name {}", self.report.events),
            client_urls: vec![format!("http://member-{id}:2379")],
        };
        self.propose_own(leader, &command, Writer::Operator)
    }

    /// Proposes the next membership change. Returns whether the leader accepted it.
    fn change(
        &mut self,
        leader: MemberId,
        membership: &Membership,
    ) -> Result<bool, BrokenProperty> {
        let Some(change) = self.next_change(membership) else {
            return Ok(false);
        };
        self.print(format_args!("operator: {change:?}"));
        let added = match &change {
            ConfChange::AddLearner { id, .. } => Some(*id),
            ConfChange::Bootstrap { .. }
            | ConfChange::Promote { .. }
            | ConfChange::Remove { .. }
            | ConfChange::Change { .. }
            | ConfChange::LeaveJoint => None,
        };
        let expected: LogIndex = membership.index;
        let input = Input::ChangeMembers(change.clone(), Some(expected), Patient(Writer::Operator));
        let response = self.turn(leader, input)?;
        let is_proposed = response == Some(Response::Done);
        let is_greedy = matches!(
            response,
            Some(Response::ChangeRefused(ProposeError::InvalidConfChange(
                ConfChangeError::TooManyVotersLost { .. }
            )))
        );
        self.faults().greedy_changes += u64::from(is_greedy);
        if is_proposed {
            self.prepare_change_scenario(leader, &change);
        }
        if let Some(id) = added
            && is_proposed
        {
            // The ID can't be used again, even if the change isn't committed.
            self.next_member = MemberId(id.0 + 1);
            self.install(id, &RecoveredState::default())?;
        }
        Ok(is_proposed)
    }

    /// Returns a change that removes a voter or demotes it to a learner.
    fn leaving_change(&mut self, id: MemberId) -> MemberChange {
        if self.rng.u8(0..3) == 0 {
            MemberChange::Demote { id }
        } else {
            MemberChange::Remove { id }
        }
    }

    /// Selects the next change. The cluster first grows by one or two members, which start as
    /// learners. Then as many voters leave, in the same change or in another one: preferably those
    /// that lost their log, otherwise any voters, even the leader. While a member has lost its log,
    /// no other voter leaves.
    fn next_change(&mut self, membership: &Membership) -> Option<ConfChange> {
        if membership.is_joint() {
            return None; // the leader ends the joint configuration by itself
        }
        let is_log_lost = |id: &MemberId| self.members.get(id).is_some_and(|m| m.is_log_lost);
        let is_damaged = |id: MemberId| {
            let disk = self.members.get(&id).map(|member| &member.disk);
            disk.is_some_and(|disk| disk.is_damaged || disk.is_repairing)
        };
        if let Some(id) = membership.learners.iter().find(|id| is_log_lost(id)) {
            return Some(ConfChange::Remove { id: *id });
        }
        let is_any_rotten = membership.members().any(is_damaged);
        let learners: Vec<_> = membership.learners.iter().copied().collect();
        if let [one, two, ..] = learners[..]
            && !is_any_rotten
            && membership.voters.len() <= self.size
        {
            let mut voters: Vec<_> = membership.voters.iter().copied().collect();
            self.rng.shuffle(&mut voters);
            // Removing two may be too many, which Raft has to detect.
            voters.truncate(if self.rng.u8(0..4) == 0 { 2 } else { 1 });
            let mut changes = [one, two].map(|id| MemberChange::Promote { id }).to_vec();
            changes.extend(voters.into_iter().map(|id| self.leaving_change(id)));
            return Some(ConfChange::Change { changes });
        }
        if membership.voters.len() > self.size {
            if is_any_rotten {
                let broken = membership.voters.iter().find(|id| is_log_lost(id));
                return broken.map(|id| ConfChange::Remove { id: *id });
            }
            let id = *self.rng.choice(&membership.voters).expect("there are many");
            let changes = vec![self.leaving_change(id)];
            return Some(match changes[..] {
                [MemberChange::Remove { id }] => ConfChange::Remove { id },
                _ => ConfChange::Change { changes },
            });
        }
        if let Some(id) = learners.first()
            && (learners.len() > 1 || self.rng.bool())
        {
            return Some(ConfChange::Promote { id: *id });
        }
        Some(ConfChange::AddLearner {
            id: self.next_member,
            context: member_record(self.next_member, self.rng.u8(0..4) == 0),
        })
    }
}
