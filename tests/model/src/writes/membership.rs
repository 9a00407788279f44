//! The shortcut for writes while the voters change.
//!
//! The log has several places here, and a change of the membership takes effect at each member when that member learns
//! of its commit. In exchange, entries are durable at once, and a run has only one announcement. A second leader can
//! take over, and the property considers every member that could become the third.

use stateright::{Model, Property};

const MEMBERS: usize = 4;
/// The voter that member 3 replaces.
const LEAVING: usize = 2;
const PLACES: usize = 3;
const TERMS: usize = 2;

/// A set of members, with a bit for each.
type Set = u8;
/// A quorum needs a majority of both sets. They differ only in a joint configuration.
type Configuration = [Set; 2];

/// Two consecutive changes that replace a voter.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Replacement {
    /// There are four voters in between.
    PromoteFirst,
    /// There are two voters in between.
    RemoveFirst,
    /// There is a joint configuration in between.
    Joint,
}

/// A rule, which a test leaves out.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Rule {
    /// The leader and the follower are a majority of the current voters, whose number can differ from three.
    Majority,
    /// Nothing is announced in a joint configuration.
    NotJoint,
    /// A change is proposed only when the previous one is committed.
    OneChange,
    /// A member that has stored a change remembers after a restart that the previous one is committed. The
    /// model assumes this, and the test `a_restarted_member_remembers_the_last_committed_change` shows it for Raft.
    CommitIsStored,
    /// A member exits when it learns of its removal. Otherwise it could acknowledge an entry, and then ignore it in a vote.
    /// The model assumes this, and the test `a_member_that_knows_of_its_removal_never_votes` shows it for the driver.
    RemovedExits,
}

/// Has the properties "nothing is lost", "a follower commits before a change" and "a follower commits after both changes".
#[derive(Debug)]
pub struct MembershipModel {
    /// The changes that leaders propose.
    pub replacement: Replacement,
    /// The deliberate defect.
    pub without: Option<Rule>,
}

/// The members, and everything that their messages can still deliver.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct State {
    members: [Member; MEMBERS],
    leaderships: [Option<Leadership>; TERMS],
    announcement: Option<Announcement>,
    /// The longest log that any member has committed, and the term in which it did.
    committed: (Log, u8),
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
struct Member {
    term: u8,
    leads: bool,
    log: Log,
    /// The number of changes that this member knows to be committed.
    changes: u8,
}

/// The log and the commit index that the leader of a term has sent to its followers.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
struct Leadership {
    log: Log,
    commit: u8,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct Announcement {
    term: u8,
    to: usize,
    index: u8,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
struct Log {
    entries: [Entry; PLACES],
    len: u8,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
struct Entry {
    term: u8,
    is_change: bool,
}

impl Log {
    fn entries(&self) -> &[Entry] {
        &self.entries[..self.len.into()]
    }

    fn prefix(mut self, len: u8) -> Self {
        self.len = len;
        self.entries[len.into()..].fill(Entry::default());
        self
    }

    fn has(&self, prefix: Self) -> bool {
        self.entries().starts_with(prefix.entries())
    }

    fn changes(&self) -> u8 {
        self.entries().iter().map(|it| u8::from(it.is_change)).sum()
    }

    /// Returns the shortest prefix with this number of changes.
    fn up_to_change(self, changes: u8) -> Self {
        let mut prefixes = (0..self.len).map(|len| self.prefix(len));
        prefixes.find(|it| it.changes() == changes).unwrap_or(self)
    }

    /// Returns the term and the index of the last entry. An empty log stands for the committed start of term 0.
    fn last(&self) -> (u8, u8) {
        (self.entries().last().map_or(0, |it| it.term), self.len)
    }
}

impl State {
    fn append(&mut self, leader: usize, is_change: bool) {
        let Member { term, log, .. } = &mut self.members[leader];
        if let Some(place) = log.entries.get_mut(usize::from(log.len)) {
            *place = Entry {
                term: *term,
                is_change,
            };
            log.len += 1;
        }
        let leadership = self.leaderships[usize::from(*term)].get_or_insert_default();
        leadership.log = *log;
    }

    fn commit(&mut self, id: usize, index: u8) {
        let member = &mut self.members[id];
        let prefix = member.log.prefix(index);
        member.changes = member.changes.max(prefix.changes());
        if index > self.committed.0.len {
            self.committed = (prefix, member.term);
        }
    }

    fn those(&self, condition: impl Fn(usize, &Member) -> bool) -> Set {
        let ids = (0..MEMBERS).filter(|id| condition(*id, &self.members[*id]));
        ids.map(|id| 1 << id).sum()
    }

    /// Returns true if the announced entry is the last committed one, and its leader does not know that.
    fn has_early_commit(&self) -> bool {
        self.announcement.is_some_and(|it| {
            let leadership = self.leaderships[usize::from(it.term)].unwrap_or_default();
            self.committed.0.len == it.index && leadership.commit < it.index
        })
    }
}

fn is_quorum(members: Set, configuration: Configuration) -> bool {
    (configuration.iter()).all(|voters| 2 * (members & voters).count_ones() > voters.count_ones())
}

impl MembershipModel {
    fn holds(&self, rule: Rule, is_met: bool) -> bool {
        is_met || self.without == Some(rule)
    }

    fn configuration(&self, member: &Member) -> Configuration {
        const BEFORE: Set = 0b0111;
        const AFTER: Set = 0b1011;
        match (member.changes, self.replacement) {
            (0, _) => [BEFORE; 2],
            (1, Replacement::PromoteFirst) => [BEFORE | AFTER; 2],
            (1, Replacement::RemoveFirst) => [BEFORE & AFTER; 2],
            (1, Replacement::Joint) => [AFTER, BEFORE],
            _ => [AFTER; 2],
        }
    }

    fn is_voter(&self, id: usize, member: &Member) -> bool {
        (self.configuration(member).iter()).any(|voters| voters & 1 << id != 0)
    }

    fn is_removed(&self, id: usize, member: &Member) -> bool {
        id == LEAVING && !self.is_voter(id, member)
    }

    fn runs(&self, id: usize, member: &Member) -> bool {
        self.holds(Rule::RemovedExits, !self.is_removed(id, member))
    }

    /// Returns the members that would vote for a candidate. A removed member compares only its committed entries.
    fn supporters(&self, state: &State, candidate: usize) -> Set {
        let own = &state.members[candidate];
        let is_voter = self.is_voter(candidate, own);
        state.those(|id, it| {
            let log = match self.is_removed(id, it) {
                true => it.log.up_to_change(it.changes),
                false => it.log,
            };
            is_voter && self.runs(id, it) && own.log.last() >= log.last()
        })
    }

    fn lead(&self, state: &State, id: usize, step: &mut impl FnMut(bool, &dyn Fn(&mut State))) {
        let own = state.members[id];
        let (at, configuration) = (usize::from(own.term), self.configuration(&own));
        let commit = state.leaderships[at].unwrap_or_default().commit;
        let has_committed_in_term = own.log.prefix(commit).last().0 == own.term;
        let is_settled = own.log.changes() == own.changes;
        step(true, &|it| it.append(id, false));
        let may_change = has_committed_in_term && self.holds(Rule::OneChange, is_settled);
        step(may_change && own.log.changes() < 2, &|it| {
            it.append(id, true);
        });
        for index in commit + 1..=own.log.len {
            let prefix = own.log.prefix(index);
            let holders = state.those(|_, it| it.term == own.term && it.log.has(prefix));
            let is_committed = prefix.last().0 == own.term && is_quorum(holders, configuration);
            step(is_committed, &|it| {
                it.commit(id, index);
                it.leaderships[at].get_or_insert_default().commit = index;
            });
        }
        let [incoming, outgoing] = configuration;
        for to in (0..MEMBERS).filter(|to| *to != id) {
            let pair = 1 << id | 1 << to;
            let announces = has_committed_in_term
                && is_settled
                && own.log.len > commit
                && pair & incoming == pair
                && self.holds(Rule::NotJoint, incoming == outgoing)
                && self.holds(Rule::Majority, is_quorum(pair, [incoming; 2]));
            step(announces && state.announcement.is_none(), &|it| {
                let (term, index) = (own.term, own.log.len);
                it.announcement = Some(Announcement { term, to, index });
            });
        }
    }

    fn follow(state: &State, id: usize, step: &mut impl FnMut(bool, &dyn Fn(&mut State))) {
        let own = state.members[id];
        for (term, sent) in (0..).zip(state.leaderships) {
            let Some(sent) = sent.filter(|_| term > own.term || (term == own.term && !own.leads))
            else {
                continue;
            };
            for prefix in (1..=sent.log.len).map(|len| sent.log.prefix(len)) {
                let commit = prefix.len.min(sent.commit);
                // An append with a change always says that the previous change is committed.
                let previous = prefix.up_to_change(prefix.changes().saturating_sub(1));
                for known in [commit.min(previous.len), commit] {
                    step(true, &|it| {
                        let member = &mut it.members[id];
                        (member.term, member.leads) = (term, false);
                        if !member.log.has(prefix) {
                            member.log = prefix;
                        }
                        it.commit(id, known);
                    });
                }
            }
            if let Some(announced) = state.announcement.filter(|it| it.term == term) {
                let is_stored = own.log.has(sent.log.prefix(announced.index));
                step(announced.to == id && own.term == term && is_stored, &|it| {
                    it.commit(id, announced.index);
                });
            }
        }
    }
}

impl Model for MembershipModel {
    type State = State;
    /// The next state.
    type Action = State;

    /// The first leader is a voter that stays, or the one that leaves.
    fn init_states(&self) -> Vec<State> {
        let led_by = |id: usize| {
            let mut state = State::default();
            state.members[id].leads = true;
            state.leaderships[0] = Some(Leadership::default());
            state
        };
        vec![led_by(0), led_by(LEAVING)]
    }

    fn actions(&self, state: &State, actions: &mut Vec<State>) {
        let mut step = |is_possible: bool, change: &dyn Fn(&mut State)| {
            if is_possible {
                let mut next = *state;
                change(&mut next);
                actions.extend(Some(next).filter(|it| it != state));
            }
        };
        for (id, own) in state.members.into_iter().enumerate() {
            if own.leads && self.is_voter(id, &own) {
                self.lead(state, id, &mut step);
            }
            if self.runs(id, &own) {
                Self::follow(state, id, &mut step);
            }
            let remembered = match self.without {
                Some(Rule::CommitIsStored) => 0,
                _ => own.log.changes().saturating_sub(1),
            };
            step(own.changes > remembered, &|it| {
                let member = &mut it.members[id];
                (member.changes, member.leads) = (remembered, false);
            });
            if state.leaderships[1].is_some() {
                continue;
            }
            let (supporters, configuration) =
                (self.supporters(state, id), self.configuration(&own));
            for voters in (0..1 << MEMBERS).filter(|it| it & supporters == *it && it & 1 << id != 0)
            {
                step(is_quorum(voters, configuration), &|it| {
                    for voter in (0..MEMBERS).filter(|voter| voters & 1 << voter != 0) {
                        (it.members[voter].term, it.members[voter].leads) = (1, voter == id);
                    }
                    it.append(id, false);
                    let known = own.log.up_to_change(own.changes).len;
                    it.leaderships[1].get_or_insert_default().commit = known;
                });
            }
        }
    }

    fn next_state(&self, _: &State, next: State) -> Option<State> {
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("nothing is lost", |model: &Self, state: &State| {
                let (committed, term) = state.committed;
                let lacking = state.those(|id, it| {
                    let could_win = is_quorum(model.supporters(state, id), model.configuration(it));
                    (could_win || (it.leads && it.term >= term)) && !it.log.has(committed)
                });
                lacking == 0
            }),
            Property::sometimes("a follower commits before a change", |_, it: &State| {
                let has_change = it.members.iter().any(|member| member.log.changes() > 0);
                it.has_early_commit() && has_change && it.committed.0.changes() == 0
            }),
            Property::sometimes("a follower commits after both changes", |_, it: &State| {
                it.has_early_commit() && it.committed.0.changes() == 2
            }),
        ]
    }
}
