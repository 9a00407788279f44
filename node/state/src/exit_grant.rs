//! Decides whether a member whose store has lost values may exit, so that it is replaced.
//!
//! Such a member still votes, and has the other keys. Its exit helps only if the cluster keeps its quorum, and if the
//! leader can give the replacement an intact snapshot. Several members may find damage at the same moment, so the
//! permission is a replicated value that one member holds at a time. The leader tells the member the result, because a
//! member that applies nothing can't see it in its own state.

use std::collections::BTreeMap;

use raftery_raft::MemberId;

use crate::cluster_state::ClusterState;
use crate::command::Command;

/// The condition of a member's store. A greater value is worse.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum StoreCondition {
    /// No damage is known.
    Intact,
    /// Some values are lost, or may be.
    Damaged,
    /// The next entry needs a lost value, so the member applies nothing.
    Stalled,
}

/// A member's request to exit, with what the leader has found out about it.
#[derive(Clone, Debug)]
pub struct ExitRequest {
    /// The member that asks.
    pub member: MemberId,
    /// The condition of its store.
    pub condition: StoreCondition,
    /// The leader, and the other members that it can reach and that can vote and log entries.
    pub others: BTreeMap<MemberId, StoreCondition>,
    /// Whether the leader's store has any damage, even in dead data. It can't send a snapshot then.
    pub is_leader_damaged: bool,
    /// Whether the leader has scrubbed its whole store since the member found its damage.
    pub is_leader_scrubbed: bool,
}

/// Why a damaged member must keep running.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ExitRefusal {
    /// Nobody could fill the disk of a replacement.
    #[error("the leader's store is damaged too")]
    LeaderDamaged,
    /// Another member holds the permission.
    #[error("member {0} is being replaced first")]
    Taken(MemberId),
    /// The other voters are no quorum.
    #[error("the cluster needs this member's vote")]
    VoteNeeded,
    /// The leader must scrub its store first.
    #[error("the leader is verifying its own store")]
    NotScrubbed,
}

impl ExitRequest {
    /// Returns the command that gives the permission. The member may exit if it holds
    /// [`ClusterState::exit_grant`] once that command is applied.
    ///
    /// # Errors
    /// If the member must keep running for now.
    pub fn decide(&self, cluster: &ClusterState) -> Result<Command, ExitRefusal> {
        let (membership, holder) = (&cluster.membership, cluster.exit_grant);
        if self.is_leader_damaged {
            return Err(ExitRefusal::LeaderDamaged);
        }
        // A holder whose store is intact again has no use for the permission. It would have to ask anew.
        let is_healed = |id| self.others.get(id) == Some(&StoreCondition::Intact);
        if let Some(id) = holder.as_ref()
            && *id != self.member
            && membership.contains(*id)
            && !is_healed(id)
        {
            return Err(ExitRefusal::Taken(*id));
        }
        // A stalled member stops to acknowledge entries once its backlog is large, so it must leave before others.
        let stays = |id| {
            let condition = self.others.get(&id).filter(|_| id != self.member);
            condition.is_some_and(|it| *it <= self.condition)
        };
        if !membership.has_quorum(stays) {
            return Err(ExitRefusal::VoteNeeded);
        }
        // The holder asks again after each restart, and the operator waits for several exits in quick succession.
        if !self.is_leader_scrubbed && holder != Some(self.member) {
            return Err(ExitRefusal::NotScrubbed);
        }
        Ok(Command::GrantExit {
            id: self.member.0,
            previous: holder.map(|id| id.0),
            membership_index: membership.index.0,
        })
    }
}

#[cfg(test)]
mod tests {
    use raftery_raft::{LogId, LogIndex};

    use super::ExitRefusal::{LeaderDamaged, NotScrubbed, Taken, VoteNeeded};
    use super::StoreCondition::{Damaged, Intact, Stalled};
    use super::*;
    use crate::cluster_state::Change;

    fn cluster(voters: u64) -> ClusterState {
        let mut cluster = ClusterState::default();
        cluster.membership.voters = (1..=voters).map(MemberId).collect();
        cluster
    }

    /// Member 1 leads. The members after those in `conditions` are unreachable.
    fn request(member: u64, conditions: &[StoreCondition]) -> ExitRequest {
        let mut others = BTreeMap::from_iter((1..).map(MemberId).zip(conditions.iter().copied()));
        ExitRequest {
            member: MemberId(member),
            condition: others.remove(&MemberId(member)).unwrap(),
            others,
            is_leader_damaged: conditions[0] != Intact,
            is_leader_scrubbed: true,
        }
    }

    fn apply(cluster: &mut ClusterState, command: Command) -> Option<u64> {
        (cluster.apply(LogId::default(), Change::Command(command))).unwrap();
        let read = ClusterState::decode(&cluster.encode().unwrap()).unwrap();
        read.exit_grant.map(|id| id.0)
    }

    #[test]
    fn a_member_exits_only_if_it_can_be_replaced() {
        let cases: [(u64, &[StoreCondition], _); 9] = [
            (3, &[Intact, Damaged, Intact], None),
            (3, &[Intact, Damaged, Damaged], None),
            (3, &[Intact, Stalled, Stalled], None),
            (3, &[Intact, Damaged, Stalled], Some(VoteNeeded)),
            (3, &[Intact, Stalled], Some(VoteNeeded)),
            (3, &[Damaged, Damaged, Damaged], Some(LeaderDamaged)),
            (2, &[Intact, Damaged], Some(VoteNeeded)),
            (5, &[Intact, Damaged, Intact, Intact], None),
            // Member 2 is no voter.
            (1, &[Intact, Damaged], None),
        ];
        for (voters, conditions, refusal) in cases {
            let decision = request(2, conditions).decide(&cluster(voters));
            assert_eq!(decision.err(), refusal, "{voters} voters: {conditions:?}");
        }
    }

    #[test]
    fn one_member_holds_the_permission_until_it_is_removed_or_intact() {
        let mut cluster = cluster(5);
        let all = [Intact, Damaged, Damaged, Intact, Intact];
        let [second, third] = [2, 3].map(|id| request(id, &all).decide(&cluster).unwrap());
        assert_eq!(apply(&mut cluster, second), Some(2));
        assert_eq!(apply(&mut cluster, third), Some(2));
        assert_eq!(request(3, &all).decide(&cluster), Err(Taken(MemberId(2))));

        let mut after_exit = request(3, &all);
        after_exit.others.remove(&MemberId(2));
        assert_eq!(after_exit.decide(&cluster), Err(Taken(MemberId(2))));
        let mut without_second = cluster.clone();
        without_second.membership.voters.remove(&MemberId(2));
        assert!(after_exit.decide(&without_second).is_ok());

        let healed = request(3, &[Intact, Intact, Damaged, Intact, Intact]);
        let third = healed.decide(&cluster).unwrap();
        assert_eq!(apply(&mut cluster, third), Some(3));
    }

    #[test]
    fn a_decision_for_another_membership_has_no_effect() {
        let mut cluster = cluster(3);
        let command = request(2, &[Intact, Damaged, Intact]).decide(&cluster);
        cluster.membership.index = LogIndex(9);
        assert_eq!(apply(&mut cluster, command.unwrap()), None);
    }

    #[test]
    fn the_leader_scrubs_once_but_counts_votes_each_time() {
        let mut cluster = cluster(3);
        let mut request = request(2, &[Intact, Damaged, Intact]);
        request.is_leader_scrubbed = false;
        assert_eq!(request.decide(&cluster), Err(NotScrubbed));
        cluster.exit_grant = Some(MemberId(2));
        assert!(request.decide(&cluster).is_ok());
        request.others.remove(&MemberId(3));
        assert_eq!(request.decide(&cluster), Err(VoteNeeded));
    }
}
