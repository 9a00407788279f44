//! How blank nodes agree on one set of founders. A plain value: no clock, no disk, no network.
//!
//! It is single-decree Paxos with one kind of message. Each node keeps asking the others for their
//! [`Stance`], and derives its own from the answers. A stance is a durable fact, so a lost, late or
//! repeated answer does no harm. ADR 26 has the reasons.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::plan::{Founders, Plan};

/// How long a majority waits for the other members before it founds the cluster without them.
pub(super) const WAIT_FOR_ALL: Duration = Duration::from_secs(3);
/// A ballot is given up after this time for each round, so that slow disks get enough time in the end.
const BALLOT_TIMEOUT_PER_ROUND: Duration = Duration::from_secs(1);
const BALLOT_TIMEOUT_ROUNDS_MAX: u64 = 10;

/// One attempt of one disk to have founders accepted. The default is lower than all attempts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub(super) struct Ballot {
    pub(super) round: u64,
    pub(super) place: usize,
    pub(super) incarnation: u64,
}

/// The founders that the owner of a ballot has proposed. A ballot has at most one proposal.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Proposal {
    pub(super) ballot: Ballot,
    pub(super) founders: Founders,
}

/// The state of an acceptor in Paxos.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct Vote {
    /// The disk accepts no proposal of a lower ballot.
    pub(super) promised: Ballot,
    pub(super) accepted: Option<Proposal>,
}

/// What a blank disk has agreed to. It must be durable before a peer sees it, and before the node writes
/// its log or ends.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum Stance {
    /// The disk takes part in ballots.
    Voting(Vote),
    /// These founders are chosen, and this disk is one of them. Final.
    Founds(Founders),
    /// The cluster with this ID exists. The disk founds no other one.
    Reached(u64),
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Answer {
    /// The peer didn't answer.
    None,
    /// The peer has another plan. It may have or await data, while this node would begin empty.
    OtherPlan { has_data: bool },
    /// The peer has no identity yet.
    Blank { incarnation: u64, stance: Stance },
    /// The peer is a member of a cluster with this node's token.
    Member {
        incarnation: u64,
        cluster_id: u64,
        /// The founders, if the peer is one of them and remembers them.
        founders: Option<Founders>,
        /// The disk that is bound to the asking node's place, if the peer knows of one.
        bound: Option<u64>,
    },
}

/// What the node does about the peer that has answered.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Next {
    AskAgain,
    /// Ask the peer to bind this disk to its place.
    Join,
    /// End: another disk is bound to this node's place in the peer's cluster.
    GiveUp {
        cluster_id: u64,
    },
}

/// One blank node's part in the agreement. Times count from any fixed moment.
#[derive(Debug)]
pub(super) struct Agreement {
    plan: Plan,
    place: usize,
    incarnation: u64,
    stance: Stance,
    /// The latest answer from each place. That of this node's own place stays `Answer::None`.
    answers: Vec<Answer>,
    /// The peers that had or awaited data when they last answered. A restart of such a peer must not end the wait.
    peers_with_data: BTreeSet<usize>,
    /// Since when a majority has been voting.
    majority_since: Option<Duration>,
    /// When the stance has last changed, or the node has started.
    changed_at: Duration,
}

impl Agreement {
    /// Continues from the `stance` on the disk. The stance of a node that is alone changes at once.
    pub(super) fn new(
        now: Duration,
        plan: Plan,
        place: usize,
        incarnation: u64,
        stance: Stance,
    ) -> Self {
        let mut agreement = Self {
            answers: vec![Answer::None; plan.size()],
            plan,
            place,
            incarnation,
            stance,
            peers_with_data: BTreeSet::new(),
            majority_since: None,
            changed_at: now,
        };
        agreement.advance(now);
        agreement
    }

    pub(super) fn stance(&self) -> &Stance {
        &self.stance
    }

    pub(super) fn changed_at(&self) -> Duration {
        self.changed_at
    }

    /// Returns the places of peers whose latest answer was of no use.
    pub(super) fn missing(&self) -> impl Iterator<Item = usize> {
        (0..self.plan.size()).filter(|place| self.disk_at(*place).is_none())
    }

    /// Returns the places of peers whose data an empty cluster would lack. While there is one, this node doesn't vote.
    pub(super) fn peers_with_data(&self) -> impl Iterator<Item = usize> {
        self.peers_with_data.iter().copied()
    }

    /// Returns the places of blank peers that have reached a cluster, and so found no other.
    pub(super) fn committed_elsewhere(&self) -> impl Iterator<Item = usize> {
        (0..self.plan.size()).filter(|place| {
            matches!(
                self.answers[*place],
                Answer::Blank {
                    stance: Stance::Reached(_),
                    ..
                }
            )
        })
    }

    /// Takes the answer of the peer at `place`, or the lack of one.
    pub(super) fn on_answer(&mut self, now: Duration, place: usize, answer: Answer) -> Next {
        if matches!(self.stance, Stance::Founds(_)) {
            return Next::AskAgain;
        }
        if answer == (Answer::OtherPlan { has_data: true }) {
            self.peers_with_data.insert(place);
        } else if answer != Answer::None {
            self.peers_with_data.remove(&place);
        }
        let before = self.stance.clone();
        let next = self.learn_of_cluster(place, answer);
        self.advance(now);
        if self.stance != before {
            self.changed_at = now;
        }
        next
    }

    /// Stores an answer, and follows the cluster that it shows.
    fn learn_of_cluster(&mut self, place: usize, answer: Answer) -> Next {
        self.answers[place] = answer.clone();
        // Copies of one directory can't both be founders: they would have the same member ID.
        let disk = self.disk_at(place);
        if (0..self.plan.size()).any(|other| other != place && self.disk_at(other) == disk) {
            self.answers[place] = Answer::None;
        }
        match answer {
            Answer::Member {
                cluster_id,
                founders,
                bound,
                ..
            } => {
                if bound.is_some_and(|bound| bound != self.incarnation) {
                    self.follow(cluster_id, None);
                    return Next::GiveUp { cluster_id };
                }
                // The oldest data directories do not name their founders, which were a complete set.
                self.follow(cluster_id, founders.or_else(|| self.all_disks()));
                match self.stance {
                    Stance::Founds(_) => Next::AskAgain,
                    Stance::Voting(_) | Stance::Reached(_) => Next::Join,
                }
            }
            Answer::Blank {
                stance: Stance::Founds(founders),
                ..
            } => {
                self.follow(self.plan.cluster_id(&founders), Some(founders));
                Next::AskAgain
            }
            Answer::Blank { .. } | Answer::OtherPlan { .. } | Answer::None => Next::AskAgain,
        }
    }

    /// Leaves the ballots, because a cluster exists. It may have these founders.
    fn follow(&mut self, cluster_id: u64, founders: Option<Founders>) {
        if matches!(self.stance, Stance::Reached(other) if other != cluster_id) {
            return;
        }
        let own = founders.filter(|founders| {
            self.is_one_of(founders) && self.plan.cluster_id(founders) == cluster_id
        });
        self.stance = own.map_or(Stance::Reached(cluster_id), Stance::Founds);
    }

    fn advance(&mut self, now: Duration) {
        match self.stance.clone() {
            // To Paxos, a node that pauses is only slow.
            Stance::Voting(_) if !self.peers_with_data.is_empty() => self.majority_since = None,
            Stance::Voting(vote) => {
                let vote = self.next_vote(now, vote);
                let chosen = self.chosen(&vote).filter(|chosen| self.is_one_of(chosen));
                self.stance = chosen.map_or(Stance::Voting(vote), Stance::Founds);
            }
            Stance::Founds(_) | Stance::Reached(_) => {}
        }
    }

    /// Takes the steps of Paxos that the answers allow: promise, accept, begin a ballot, propose.
    fn next_vote(&mut self, now: Duration, mut vote: Vote) -> Vote {
        let candidates = self.candidates(now);
        let highest = self.peer_votes().map(|peer| peer.promised).max();
        if let Some(highest) = highest.filter(|highest| *highest > vote.promised) {
            vote.promised = highest;
            self.changed_at = now;
        }
        if !has_accepted(&vote, vote.promised) {
            let mut proposals = self.peer_votes().filter_map(|peer| peer.accepted.as_ref());
            let found = proposals.find(|p| p.ballot == vote.promised && self.is_viable(p));
            if let Some(proposal) = found {
                vote.accepted = Some(proposal.clone());
                return vote;
            }
        }
        let Some(candidates) = candidates else {
            return vote;
        };
        let own_ballot = |round| Ballot {
            round,
            place: self.place,
            incarnation: self.incarnation,
        };
        let round = vote.promised.round;
        let timeout = BALLOT_TIMEOUT_PER_ROUND * round.min(BALLOT_TIMEOUT_ROUNDS_MAX) as u32;
        if now >= self.changed_at + timeout {
            vote.promised = own_ballot(round.saturating_add(1));
        }
        let ballot = vote.promised;
        if ballot != own_ballot(ballot.round) || has_accepted(&vote, ballot) {
            return vote;
        }
        let promises = self.peer_votes().filter(|peer| peer.promised == ballot);
        let promises: Vec<&Vote> = promises.chain([&vote]).collect();
        if promises.len() >= self.plan.majority() {
            let earlier = promises.iter().filter_map(|vote| vote.accepted.as_ref());
            let latest = earlier
                .filter(|p| self.is_viable(p))
                .max_by_key(|p| p.ballot);
            let founders = latest.map_or(candidates, |latest| latest.founders.clone());
            vote.accepted = Some(Proposal { ballot, founders });
        }
        vote
    }

    /// Returns the founders that this node would propose: all disks, or the voting ones if they have been
    /// a majority for long enough.
    fn candidates(&mut self, now: Duration) -> Option<Founders> {
        let voting = self.peer_votes().count() + 1;
        let has_majority = voting >= self.plan.majority();
        self.majority_since = has_majority.then(|| self.majority_since.unwrap_or(now));
        if voting == self.plan.size() {
            return self.all_disks();
        }
        let disk = |place| {
            let is_voting = place == self.place || vote_in(&self.answers[place]).is_some();
            self.disk_at(place).filter(|_| is_voting)
        };
        (now >= self.majority_since? + WAIT_FOR_ALL)
            .then(|| Founders((0..self.plan.size()).map(disk).collect()))
    }

    /// Returns the founders that a quorum has accepted in one ballot.
    fn chosen(&self, own: &Vote) -> Option<Founders> {
        let votes = || self.peer_votes().chain([own]);
        let mut proposals = votes().filter_map(|vote| vote.accepted.as_ref());
        let chosen = proposals.find(|proposal| {
            let acceptors = votes().filter(|vote| has_accepted(vote, proposal.ballot));
            acceptors.count() >= self.plan.majority() && self.is_viable(proposal)
        });
        chosen.map(|proposal| proposal.founders.clone())
    }

    /// Returns false if so many of the proposed disks have been replaced that the rest could never elect
    /// a leader. To insist on such a proposal would block the new disks for ever.
    fn is_viable(&self, proposal: &Proposal) -> bool {
        let may_exist = |(place, disk): &(usize, &Option<u64>)| {
            disk.is_some() && self.disk_at(*place).is_none_or(|now| Some(now) == **disk)
        };
        let disks = proposal.founders.0.iter().enumerate();
        disks.filter(may_exist).count() >= self.plan.majority()
    }

    fn is_one_of(&self, founders: &Founders) -> bool {
        founders.0[self.place] == Some(self.incarnation)
    }

    fn all_disks(&self) -> Option<Founders> {
        let disks: Vec<_> = (0..self.plan.size()).map(|at| self.disk_at(at)).collect();
        disks.iter().all(Option::is_some).then_some(Founders(disks))
    }

    fn disk_at(&self, place: usize) -> Option<u64> {
        match self.answers[place] {
            Answer::None | Answer::OtherPlan { .. } => {
                (place == self.place).then_some(self.incarnation)
            }
            Answer::Blank { incarnation, .. } | Answer::Member { incarnation, .. } => {
                Some(incarnation)
            }
        }
    }

    fn peer_votes(&self) -> impl Iterator<Item = &Vote> {
        self.answers.iter().filter_map(vote_in)
    }
}

fn vote_in(answer: &Answer) -> Option<&Vote> {
    match answer {
        Answer::Blank {
            stance: Stance::Voting(vote),
            ..
        } => Some(vote),
        Answer::Blank { .. } | Answer::Member { .. } | Answer::OtherPlan { .. } | Answer::None => {
            None
        }
    }
}

fn has_accepted(vote: &Vote, ballot: Ballot) -> bool {
    vote.accepted.as_ref().is_some_and(|p| p.ballot == ballot)
}

#[cfg(test)]
mod agreement_test;
#[cfg(test)]
mod simulation_test;
