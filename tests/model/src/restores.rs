//! Volumes are restored in a cluster whose membership has changed. The rounds of reports are decided by the driver's own
//! functions.
//!
//! The cluster has committed a short history, each entry on some quorum of the voters before it. Then each member keeps
//! running, is restarted, stays down, or starts with any earlier log, as a recognisable copy or not. The model visits every
//! such combination after only a candidate's handshakes, and after all of them. It leaves other orders to the simulator,
//! and forgotten votes to the model [`readmission`](crate::readmission).

use std::collections::{BTreeMap, BTreeSet};

use raftery_driver::readmission::{Decision, Readmission, floor_of_copy};
use raftery_driver::{LogReport, Stamp, Survey};
use raftery_raft::{Instant, LogId, LogIndex, MemberId, Term};

/// Each round can reveal one newer membership. Two more end the old terms.
const ROUNDS: usize = 6;

/// A rule, which a test leaves out.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Rule {
    /// A proof counts from a caller that the restored membership doesn't know.
    UnknownCallers,
    /// A member stores the statement that a peer has its membership.
    StoredStatements,
    /// Only the newest membership says who must report.
    NewestMembership,
    /// A member supports no candidate that lacks an entry which it knows to be committed.
    KnownCommits,
    /// A recognisable copy waits.
    CopiesWait,
}

/// What must hold in every combination.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Property {
    /// If all restores are recognisable, a leader has every entry that one of its voters has, even one that is down.
    CopiesLoseNothing,
    /// A leader has every entry that a running member has seen one of its electors hold, or holds as one of its voters.
    NoProvenLoss,
    /// No quorum of an old membership elects a leader beside running voters of the newest one that are a quorum too.
    NoSplit,
    /// If all voters of the newest membership run, they elect a leader, or a member reports why they don't.
    WaitsEnd,
    /// Without a restore, every running quorum elects a leader.
    NoHarm,
}

/// What has happened to a member.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Fate {
    KeptRunning,
    Restarted,
    Down,
    Copied,
    RestoredInPlace,
}

/// A member when the others may call it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Member {
    fate: Fate,
    /// The length of its log before a restore, and now.
    had: usize,
    log: usize,
}

/// What a member has concluded.
#[derive(Debug, Default)]
struct Mind {
    known_commit: usize,
    has_proof: bool,
    asked: BTreeSet<usize>,
    readmission: Readmission,
    readmitted_from: Option<LogId>,
    floor_of_copy: Option<LogId>,
    /// It reports a missing entry, or that it is a copy whose wait a person can end.
    asks_for_a_person: bool,
}

/// A history, and the deliberate defect.
#[derive(Debug)]
pub struct RestoresModel<'a> {
    /// The voters at first, and after each entry. An entry that changes nothing is a write.
    pub voters: &'a [&'a [usize]],
    /// The rule that the members ignore.
    pub without: Option<Rule>,
}

fn entry(length: usize) -> LogId {
    let (term, index) = (Term(2), LogIndex(length as u64));
    LogId { term, index }
}

fn id(number: usize) -> MemberId {
    MemberId(number as u64)
}

impl RestoresModel<'_> {
    /// Returns the number of combinations, and the first one that violates each property.
    #[must_use]
    pub fn check(&self) -> (usize, BTreeMap<Property, Vec<Member>>) {
        let (mut count, mut violations) = (0, BTreeMap::new());
        self.for_each_combination(&mut Vec::new(), &mut |members| {
            count += 1;
            for property in self.violations(members) {
                (violations.entry(property)).or_insert_with(|| members.to_vec());
            }
        });
        (count, violations)
    }

    fn for_each_combination(&self, chosen: &mut Vec<Member>, visit: &mut dyn FnMut(&[Member])) {
        let (next, last) = (chosen.len(), self.voters.len() - 1);
        if self.voters.iter().all(|it| it.iter().all(|id| *id < next)) {
            let is_committed = |at: usize| self.is_quorum(at - 1, |id| chosen[id].had >= at);
            if (1..=last).all(is_committed) {
                visit(chosen);
            }
            return;
        }
        // Of members with the same part in the history, only one order is visited.
        let is_twin = |it: &&[usize]| it.contains(&(next - 1)) == it.contains(&next);
        let twin = chosen
            .last()
            .copied()
            .filter(|_| self.voters.iter().all(is_twin));
        for (had, log) in (0..=last).flat_map(|had| (0..=had).map(move |log| (had, log))) {
            let fates: &[Fate] = match log == had {
                true => &[Fate::KeptRunning, Fate::Restarted, Fate::Down, Fate::Copied],
                false => &[Fate::Copied, Fate::RestoredInPlace],
            };
            for member in fates.iter().map(|&fate| Member { fate, had, log }) {
                // A member that knows of its removal exits.
                let exits = self.is_removed(next, log) && member.fate != Fate::Down;
                if !exits && twin <= Some(member) {
                    chosen.push(member);
                    self.for_each_combination(chosen, visit);
                    chosen.pop();
                }
            }
        }
    }

    fn violations(&self, members: &[Member]) -> Vec<Property> {
        let has = |fate| members.iter().any(|it| it.fate == fate);
        let runs = |at: usize| members[at].fate != Fate::Down;
        let running = || (0..members.len()).filter(|at| runs(*at));
        let newest = running().map(|at| members[at].log).max().unwrap_or(0);
        let lacks_entry_of_voter = |leader: usize, counts: &dyn Fn(usize) -> bool| {
            let log = members[leader].log;
            (self.voters[log].iter()).any(|at| counts(*at) && members[*at].log > log)
        };
        let minds = self.conclude(members, None);
        let leaders = self.possible_leaders(members, &minds, &|_| true);
        let mut violated = Vec::new();
        if !has(Fate::RestoredInPlace) {
            let wins_early = |at: usize| {
                let minds = self.conclude(members, Some(at));
                (self.possible_leaders(members, &minds, &|_| true)).contains(&at)
            };
            let loses = running().any(|at| {
                lacks_entry_of_voter(at, &|_| true) && (leaders.contains(&at) || wins_early(at))
            });
            violated.extend(loses.then_some(Property::CopiesLoseNothing));
        }
        for &leader in &leaders {
            let log = members[leader].log;
            let is_unproven = |at: usize| {
                running().all(|by| {
                    !self.are_in_contact(members, by, at) || self.seen(members, by, at) <= log
                })
            };
            let needs_no_proven = self.possible_leaders(members, &minds, &is_unproven);
            let loses = lacks_entry_of_voter(leader, &runs) || !needs_no_proven.contains(&leader);
            violated.extend(loses.then_some(Property::NoProvenLoss));
            let is_intact = |at: usize| runs(at) && members[at].had == members[at].log;
            let is_current = |at: usize| is_intact(at) && members[at].log == self.voters.len() - 1;
            let splits = log < newest && self.is_quorum(self.voters.len() - 1, is_current);
            violated.extend(splits.then_some(Property::NoSplit));
        }
        if leaders.is_empty() {
            let all_run = self.voters[newest].iter().all(|at| runs(*at));
            let is_silent = !minds.iter().any(|it| it.asks_for_a_person);
            violated.extend((all_run && is_silent).then_some(Property::WaitsEnd));
            let has_candidate =
                (self.voters[newest].iter()).any(|at| runs(*at) && members[*at].log == newest);
            let is_harmed = has_candidate
                && self.is_quorum(newest, runs)
                && !has(Fate::Copied)
                && !has(Fate::RestoredInPlace);
            violated.extend(is_harmed.then_some(Property::NoHarm));
        }
        violated
    }

    /// Returns the members that the votes of `electors` can make the leader.
    fn possible_leaders(
        &self,
        members: &[Member],
        minds: &[Mind],
        electors: &dyn Fn(usize) -> bool,
    ) -> Vec<usize> {
        let supports = |at: usize, log: usize| {
            let (member, mind) = (members[at], &minds[at]);
            let reaches = |floor: Option<LogId>| floor.is_some_and(|it| entry(log) >= it);
            member.fate != Fate::Down
                && electors(at)
                && log >= member.log.max(mind.known_commit)
                && (!mind.has_proof || reaches(mind.readmitted_from))
                && (!self.is_copy(member) || reaches(mind.floor_of_copy))
        };
        let wins = |at: &usize| {
            let log = members[*at].log;
            self.voters[log].contains(at)
                && supports(*at, log)
                && self.is_quorum(log, |id| supports(id, log))
        };
        (0..members.len()).filter(wins).collect()
    }

    /// With `only`, no handshakes but those of that member have happened yet.
    fn conclude(&self, members: &[Member], only: Option<usize>) -> Vec<Mind> {
        let mut minds = Vec::from_iter((0..members.len()).map(|at| self.listen(members, at, only)));
        let mut term = Term(2);
        for _ in 0..ROUNDS {
            let report = |at| self.report(members[at], &minds[at], term);
            let reports = Vec::from_iter((0..members.len()).map(report));
            for (at, mind) in minds.iter_mut().enumerate() {
                let is_restored = mind.has_proof || self.is_copy(members[at]);
                if members[at].fate == Fate::Down
                    || (!is_restored && mind.known_commit <= members[at].log)
                {
                    continue;
                }
                let asked = (mind.asked.iter()).filter(|it| members[**it].fate != Fate::Down);
                let answers = asked.map(|it| (id(*it), reports[*it].clone())).collect();
                let survey = Survey::new((id(at), reports[at].clone()), &BTreeSet::new(), answers);
                (mind.asked).extend(survey.needed().iter().map(|it| it.0 as usize));
                mind.floor_of_copy = floor_of_copy(&survey, true);
                let decision =
                    (mind.has_proof).then(|| mind.readmission.decide(Instant::default(), &survey));
                match decision {
                    Some(Decision::EndTerms(last)) => term = term.max(Term(last.0 + 1)),
                    Some(Decision::Readmit { floor, .. }) => mind.readmitted_from = Some(floor),
                    Some(Decision::Wait) | None => {}
                }
                let is_waiting_copy = self.is_copy(members[at])
                    && !mind.has_proof
                    && mind.floor_of_copy.is_none()
                    && !survey.has_gap();
                mind.asks_for_a_person = survey.has_quorum()
                    && (is_waiting_copy || survey.lacks(entry(mind.known_commit)));
            }
        }
        minds
    }

    /// Returns what a member knows before the first round.
    fn listen(&self, members: &[Member], at: usize, only: Option<usize>) -> Mind {
        let own = members[at];
        let mut mind = Mind {
            asked: self.voters[own.log].iter().copied().collect(),
            ..Mind::default()
        };
        for other in (0..members.len()).filter(|it| *it != at) {
            let is_known = self.voters[own.log].contains(&other);
            if own.fate == Fate::KeptRunning && is_known {
                mind.known_commit = mind.known_commit.max(members[other].had);
            }
            if only.is_some_and(|it| it != at && it != other)
                || !self.are_in_contact(members, other, at)
            {
                continue;
            }
            if is_known && !self.is_removed(at, members[other].log) {
                mind.known_commit = mind.known_commit.max(members[other].log);
            }
            let is_kept =
                members[other].fate == Fate::KeptRunning || self.has(Rule::StoredStatements);
            let seen = self.seen(members, other, at);
            if seen > own.log && is_kept && (is_known || self.has(Rule::UnknownCallers)) {
                (mind.has_proof, mind.known_commit) = (true, mind.known_commit.max(seen));
                mind.asked.insert(other);
            }
        }
        if !self.has(Rule::KnownCommits) {
            mind.known_commit = 0;
        }
        mind
    }

    fn report(&self, member: Member, mind: &Mind, term: Term) -> LogReport {
        let (at, mark) = (entry(member.log.max(mind.known_commit)), None);
        let membership = self
            .has(Rule::NewestMembership)
            .then(|| self.last_change(member.log));
        LogReport {
            term,
            last: entry(member.log),
            committed: Stamp { at, mark },
            membership: entry(membership.unwrap_or(0)).index,
            voters: self.voters[member.log].iter().copied().map(id).collect(),
            is_settled: !mind.has_proof && !self.is_copy(member),
            ..LogReport::default()
        }
    }

    /// Returns the highest statement of the member `of` that the member `by` has kept.
    fn seen(&self, members: &[Member], by: usize, of: usize) -> usize {
        let (witness, had) = (members[by], members[of].had);
        let were_peers = |log: &usize| [by, of].iter().all(|it| self.voters[*log].contains(it));
        if by == of {
            0
        } else if witness.fate == Fate::KeptRunning && were_peers(&witness.log) {
            had
        } else {
            let changes = (0..=witness.log)
                .filter(were_peers)
                .map(|log| self.last_change(log));
            changes.filter(|it| *it <= had).max().unwrap_or(0)
        }
    }

    /// A member calls the voters that it knows.
    fn are_in_contact(&self, members: &[Member], one: usize, other: usize) -> bool {
        let calls = |from: usize, to| self.voters[members[from].log].contains(&to);
        [one, other]
            .iter()
            .all(|at| members[*at].fate != Fate::Down)
            && (calls(one, other) || calls(other, one))
    }

    fn last_change(&self, log: usize) -> usize {
        (1..=log)
            .rfind(|at| self.voters[*at] != self.voters[at - 1])
            .unwrap_or(0)
    }

    fn is_removed(&self, at: usize, log: usize) -> bool {
        !self.voters[log].contains(&at) && self.voters[..log].iter().any(|it| it.contains(&at))
    }

    fn is_quorum(&self, log: usize, has: impl Fn(usize) -> bool) -> bool {
        let voters = self.voters[log];
        voters.iter().filter(|at| has(**at)).count() > voters.len() / 2
    }

    fn is_copy(&self, member: Member) -> bool {
        member.fate == Fate::Copied && self.has(Rule::CopiesWait)
    }

    fn has(&self, rule: Rule) -> bool {
        self.without != Some(rule)
    }
}
