//! A follower commits an entry that it has persisted, and that its leader has announced as durable.
//!
//! Members 0 to 2 vote, and the last one is a learner. The log has one place, for which the leaders of all terms
//! compete. Appends and announcements may arrive at any later time, and a crash loses what isn't synced.
//!
//! After the follower has answered its client, a read asks a leader for its commit index. The model `reads` checks
//! how a leader is confirmed, and [`membership`] adds changes of the voters.

pub mod membership;

use stateright::{Model, Property};

const VOTERS: usize = 3;
const MEMBERS: usize = VOTERS + 1;
const TERM_MAX: u8 = 3;

/// A condition of the shortcut, which a test leaves out.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Condition {
    /// The leader and the follower are a majority of the voters.
    Majority,
    /// The announcement has the follower's term.
    SameTerm,
    /// The leader has synced the entry.
    LeaderSynced,
    /// The follower has synced it.
    FollowerSynced,
    /// A leader grants no read below what it has announced.
    ReadsCover,
}

/// Has the properties "nothing is lost", "reads are current", "a follower commits" and "a read is answered".
#[derive(Debug)]
pub struct WriteModel {
    /// The deliberate defect.
    pub without: Option<Condition>,
}

/// An entry is named by its term, and 0 is none.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct State {
    members: [Member; MEMBERS],
    /// For each term: the leader that has sent an entry of its own, and whether it has announced it.
    sent: [Option<(usize, bool)>; TERM_MAX as usize + 1],
    /// The entry that a follower has acknowledged to its client before the leader committed it.
    acknowledged: u8,
    /// The entry that a later read has returned.
    read: Option<u8>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
struct Member {
    term: u8,
    leads: bool,
    entry: u8,
    synced: u8,
    /// Whether this leader's commit index has reached the entry of its own term.
    has_committed: bool,
}

impl WriteModel {
    fn holds(&self, condition: Condition, is_met: bool) -> bool {
        is_met || self.without == Some(condition)
    }
}

impl Model for WriteModel {
    type State = State;
    /// The next state.
    type Action = State;

    fn init_states(&self) -> Vec<State> {
        vec![State::default()]
    }

    fn actions(&self, state: &State, actions: &mut Vec<State>) {
        let mut step = |is_possible: bool, change: &dyn Fn(&mut State)| {
            if is_possible && state.read.is_none() {
                let mut next = *state;
                change(&mut next);
                // A commit index counts only for the term in which its member leads.
                for member in &mut next.members {
                    member.has_committed &= member.leads && member.entry == member.term;
                }
                actions.push(next);
            }
        };
        for (id, own) in state.members.into_iter().enumerate() {
            let at = usize::from(own.term);
            step(true, &|it| it.members[id].synced = own.entry);
            step(true, &|it| {
                (it.members[id].entry, it.members[id].leads) = (own.synced, false);
            });
            for voter in (0..VOTERS).filter(|voter| id < VOTERS && *voter != id) {
                let term = own.term.max(state.members[voter].term) + 1;
                step(
                    term <= TERM_MAX && state.members[voter].entry <= own.entry,
                    &|it| {
                        for either in [id, voter] {
                            // A vote is synced behind the entries.
                            let member = &mut it.members[either];
                            (member.term, member.leads, member.synced) =
                                (term, either == id, member.entry);
                        }
                    },
                );
            }
            step(own.leads && own.entry == 0, &|it| {
                (it.members[id].entry, it.sent[at]) = (own.term, Some((id, false)));
            });
            let is_synced = own.synced == own.entry;
            step(
                own.leads
                    && own.entry == own.term
                    && self.holds(Condition::LeaderSynced, is_synced),
                &|it| it.sent[at] = Some((id, true)),
            );
            let others = || {
                (0..VOTERS)
                    .filter(|it| *it != id)
                    .map(|it| state.members[it])
            };
            let is_replicated = own.synced == own.term && others().any(|it| it.synced == own.term);
            step(own.leads && is_replicated, &|it| {
                it.members[id].has_committed = true;
            });
            // A leader commits the entries of earlier terms before it grants any read.
            let is_committed = own.has_committed || own.entry < own.term;
            let is_announced = state.sent[at] == Some((id, true));
            let grants = own.leads
                && others().any(|it| it.term == own.term)
                && self.holds(Condition::ReadsCover, is_committed || !is_announced);
            step(grants && state.acknowledged > 0, &|it| {
                it.read = Some(if is_committed { own.entry } else { 0 });
            });
            for (term, sent) in (0..).zip(state.sent) {
                let Some((_, is_announced)) = sent.filter(|(leader, _)| *leader != id) else {
                    continue;
                };
                step(own.term <= term, &|it| {
                    let member = &mut it.members[id];
                    (member.term, member.leads, member.entry) = (term, false, term);
                });
                let commits = is_announced
                    && !own.leads
                    && own.entry == own.term
                    && self.holds(Condition::Majority, id < VOTERS)
                    && self.holds(Condition::SameTerm, own.term == term)
                    && self.holds(Condition::FollowerSynced, is_synced);
                step(commits && state.acknowledged == 0, &|it| {
                    it.acknowledged = own.entry;
                });
            }
        }
    }

    fn next_state(&self, _: &State, next: State) -> Option<State> {
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("nothing is lost", |_, it: &State| {
                let mut later =
                    (it.members.iter()).filter(|m| m.leads && m.term >= it.acknowledged);
                it.acknowledged == 0 || later.all(|leader| leader.entry == it.acknowledged)
            }),
            Property::always("reads are current", |_, it: &State| {
                it.read.is_none_or(|entry| entry == it.acknowledged)
            }),
            Property::sometimes("a read is answered", |_, it: &State| it.read.is_some()),
            Property::sometimes("a follower commits", |_, it: &State| it.acknowledged > 0),
        ]
    }
}
