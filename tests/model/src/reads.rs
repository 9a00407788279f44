//! A leader answers a follower's question for the read index without a round of heartbeats.
//!
//! Members 0 to 2 vote, and the last one is a learner. Votes and acknowledgements travel, so a leader may be
//! elected, or commit, long after its majority has moved on. The question may arrive at any later time.

use stateright::{Model, Property};

const VOTERS: usize = 3;
const MEMBERS: usize = VOTERS + 1;
const TERM_MAX: u8 = 3;

/// A condition of the shortcut, which a test leaves out.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Condition {
    /// The leader and the member that asks are a majority of the voters.
    Majority,
    /// The question has the leader's term.
    SameTerm,
    /// The leader has committed an entry of its term.
    OwnCommit,
}

/// Has the properties "reads are current" and "a read is answered".
#[derive(Debug)]
pub struct ReadModel {
    /// The deliberate defect.
    pub without: Option<Condition>,
}

/// Each leader commits one entry, so a term also names a write. Later leaders have all earlier writes.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct State {
    members: [Member; MEMBERS],
    /// The newest write that a client was told of.
    acknowledged: u8,
    /// Who has asked, in which term, and which write the read must see.
    question: Option<(usize, u8, u8)>,
    is_current: Option<bool>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
struct Member {
    term: u8,
    stage: Stage,
    commit: u8,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
enum Stage {
    #[default]
    Follows,
    Campaigns,
    Leads,
    /// It leads, and another voter has its entry.
    Replicated,
}

impl Member {
    fn follow(&mut self, term: u8) {
        (self.term, self.stage) = (term, Stage::Follows);
    }
}

impl Model for ReadModel {
    type State = State;
    /// The next state.
    type Action = State;

    fn init_states(&self) -> Vec<State> {
        vec![State::default()]
    }

    fn actions(&self, state: &State, actions: &mut Vec<State>) {
        let mut step = |is_possible: bool, change: &dyn Fn(&mut State)| {
            if is_possible && state.is_current.is_none() {
                let mut next = *state;
                change(&mut next);
                actions.push(next);
            }
        };
        for (
            id,
            Member {
                term,
                stage,
                commit,
            },
        ) in state.members.into_iter().enumerate()
        {
            step(id < VOTERS && term < TERM_MAX, &|it| {
                (it.members[id].term, it.members[id].stage) = (term + 1, Stage::Campaigns);
            });
            for other in (0..MEMBERS).filter(|other| *other != id) {
                let theirs = state.members[other].term;
                step(theirs < term, &|it| it.members[other].follow(term));
                let helped = match stage {
                    Stage::Campaigns if theirs < term => Stage::Leads,
                    Stage::Leads if theirs <= term => Stage::Replicated,
                    _ => continue,
                };
                step(other < VOTERS, &|it| {
                    it.members[other].follow(term);
                    it.members[id].stage = helped;
                });
            }
            step(stage == Stage::Replicated, &|it| {
                (it.members[id].commit, it.acknowledged) = (term, it.acknowledged.max(term));
            });
            step(stage == Stage::Follows && state.question.is_none(), &|it| {
                it.question = Some((id, term, it.acknowledged));
            });
            if let Some((from, asked_in, needed)) = state.question {
                let holds = |condition, is_met: bool| is_met || self.without == Some(condition);
                let may_answer = matches!(stage, Stage::Leads | Stage::Replicated)
                    && holds(Condition::Majority, from < VOTERS && from != id)
                    && holds(Condition::SameTerm, asked_in == term)
                    && holds(Condition::OwnCommit, commit == term);
                step(may_answer, &|it| it.is_current = Some(commit >= needed));
            }
        }
    }

    fn next_state(&self, _: &State, next: State) -> Option<State> {
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("reads are current", |_, it: &State| {
                it.is_current != Some(false)
            }),
            Property::sometimes("a read is answered", |_, it: &State| {
                it.is_current.is_some()
            }),
        ]
    }
}
