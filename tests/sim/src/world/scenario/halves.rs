//! The two sides of a joint configuration that scenarios separate: a majority of the new voters, and
//! the other old voters, which are a majority of the old ones.

use std::collections::BTreeSet;

use raftery_raft::{ConfChange, LogIndex, MemberChange, MemberId};

use crate::world::World;

/// A member that lacks at most this many entries is considered up to date.
const LACKS_MAX: u64 = 6;

#[derive(Debug)]
pub(super) struct Halves {
    pub(super) leader: MemberId,
    /// Whether the leader is also a voter in the new configuration.
    pub(super) leader_stays: bool,
    /// A majority of the new voters, without the leader.
    pub(super) new: BTreeSet<MemberId>,
    /// A majority of the old voters, without the leader.
    pub(super) old: BTreeSet<MemberId>,
}

impl Halves {
    /// Selects the two sides after the leader has sent `change` to all members. With `leads_new`,
    /// the leader belongs to the new side, otherwise to the old one. Returns `None` if there are no
    /// two such sides, or if a member isn't up to date.
    pub(super) fn of(
        world: &mut World<'_>,
        leader: MemberId,
        change: &ConfChange,
        leads_new: bool,
    ) -> Option<Self> {
        let mut rng = world.rng.fork();
        let voters = &world.members[&leader].status()?.membership.voters;
        let (mut new, leave) = coming_and_going(change)?;
        let half = (voters.len() + new.len() - leave.len()) / 2;
        let is_fine = |id: &MemberId| world.follows(*id, leader) && is_near(world, *id, leader);
        let may_be_new = |id: &MemberId| *id != leader && !leave.contains(id) && is_fine(id);
        let mut stay: Vec<_> = voters.iter().copied().filter(may_be_new).collect();
        rng.shuffle(&mut stay);
        if leads_new && !leave.contains(&leader) {
            stay.insert(0, leader);
        }
        let more = (half + 1).saturating_sub(new.len());
        new.extend(stay.iter().take(more));
        let mut old: BTreeSet<_> = voters.difference(&new).copied().collect();
        let are_sides = new.contains(&leader) == leads_new
            && new.len() > half
            && new.iter().all(is_fine)
            && old.iter().filter(|id| is_fine(id)).count() > voters.len() / 2;
        new.remove(&leader);
        old.remove(&leader);
        are_sides.then_some(Self {
            leader,
            leader_stays: !leave.contains(&leader),
            new,
            old,
        })
    }

    /// Cuts all links between the two sides.
    pub(super) fn separate(&self, world: &mut World<'_>, leads_new: bool) {
        let with = |side: &BTreeSet<MemberId>, has_leader: bool| -> Vec<MemberId> {
            let leader = has_leader.then_some(self.leader);
            side.iter().copied().chain(leader).collect()
        };
        for new in with(&self.new, leads_new) {
            for old in with(&self.old, !leads_new) {
                world.network.separate(new, old);
            }
        }
    }
}

/// Returns the members that become voters and those that stop being voters.
fn coming_and_going(change: &ConfChange) -> Option<(BTreeSet<MemberId>, BTreeSet<MemberId>)> {
    let ConfChange::Change { changes } = change else {
        return None;
    };
    let (mut come, mut go) = (BTreeSet::new(), BTreeSet::new());
    for change in changes {
        match change {
            MemberChange::AddLearner { .. } => false,
            MemberChange::Promote { id } => come.insert(*id),
            MemberChange::Demote { id } | MemberChange::Remove { id } => go.insert(*id),
        };
    }
    (come.len() + go.len() > 1).then_some((come, go))
}

/// Whether a member's log is almost as long as the leader's.
fn is_near(world: &World<'_>, id: MemberId, leader: MemberId) -> bool {
    last(world, id).0 + LACKS_MAX >= last(world, leader).0
}

/// Returns the last index of a member's log; 0 while it is down.
pub(super) fn last(world: &World<'_>, id: MemberId) -> LogIndex {
    let member = world.members.get(&id);
    let running = member.and_then(|member| member.running.as_ref());
    running.map_or(LogIndex(0), |running| running.raft().last_index())
}

/// Returns the index since which a member has a joint configuration; `None` if it has none.
pub(super) fn joint_since(world: &World<'_>, id: MemberId) -> Option<LogIndex> {
    let membership = &world.members.get(&id)?.status()?.membership;
    membership.is_joint().then_some(membership.index)
}
