//! Clients of this member that wait for a linearizable read.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use raftery_raft::{Instant, LogIndex, ReadId};

use crate::clients::Waiter;

/// Clients that wait for a linearizable read. Raft must first confirm the commit index, and this member
/// must then apply the log up to it. One confirmation (a read round) serves many clients.
///
/// A client stays with the first round that began after it came. Every later round is as good for it. So a
/// confirmation counts however late it is, and a retry only adds a round.
#[derive(Debug)]
pub(crate) struct ReadWaiters<R> {
    last_id: u64,
    /// Clients that wait for the next read round.
    waiting: Vec<R>,
    /// The rounds that aren't confirmed, oldest first.
    rounds: VecDeque<Round<R>>,
    /// Whether no answer to these rounds can come, since their leader is lost.
    are_rounds_lost: bool,
    confirmed: BTreeMap<LogIndex, Vec<R>>,
}

#[derive(Debug)]
struct Round<R> {
    id: ReadId,
    began: Instant,
    readers: Vec<R>,
}

impl<R: Waiter> ReadWaiters<R> {
    pub(crate) fn new() -> Self {
        Self {
            last_id: 0,
            waiting: Vec::new(),
            rounds: VecDeque::new(),
            are_rounds_lost: false,
            confirmed: BTreeMap::new(),
        }
    }

    pub(crate) fn add(&mut self, reader: R) {
        self.waiting.push(reader);
    }

    /// Returns true if clients have come, or if some wait and the newest round is older than `retry_after`.
    /// Its request or its answer may be lost.
    pub(crate) fn needs_round(&self, now: Instant, retry_after: Duration) -> bool {
        let is_overdue = |newest: &Round<R>| now.since(newest.began) >= retry_after;
        let may_be_lost = self.are_rounds_lost || self.rounds.back().is_some_and(is_overdue);
        !self.waiting.is_empty()
            || (may_be_lost && self.rounds.iter().any(|round| !round.readers.is_empty()))
    }

    pub(crate) fn next_round(&mut self) -> ReadId {
        self.last_id += 1;
        ReadId(self.last_id)
    }

    /// Called when Raft has started the read round `id`.
    pub(crate) fn on_started(&mut self, now: Instant, id: ReadId) {
        self.are_rounds_lost = false;
        self.rounds.push_back(Round {
            id,
            began: now,
            readers: std::mem::take(&mut self.waiting),
        });
    }

    pub(crate) fn on_leader_lost(&mut self) {
        self.are_rounds_lost = true;
    }

    /// Called when Raft has confirmed the round `id`. Its clients and those of earlier rounds may read once
    /// this member has applied `index`. Returns how long the round took.
    pub(crate) fn on_confirmed(
        &mut self,
        now: Instant,
        id: ReadId,
        index: LogIndex,
    ) -> Option<Duration> {
        let mut took = None;
        while let Some(round) = self.rounds.pop_front_if(|round| round.id.0 <= id.0) {
            took = (round.id == id).then(|| now.since(round.began));
            if !round.readers.is_empty() {
                self.confirmed
                    .entry(index)
                    .or_default()
                    .extend(round.readers);
            }
        }
        took
    }

    /// Calls `serve` for the clients that may read now that entries up to `applied` are applied.
    pub(crate) fn on_applied(&mut self, applied: LogIndex, mut serve: impl FnMut(R)) {
        while let Some(first) = self.confirmed.first_entry()
            && *first.key() <= applied
        {
            first.remove().into_iter().for_each(&mut serve);
        }
    }

    /// Forgets clients that have left, and rounds without clients that are older than `age_max`.
    pub(crate) fn sweep(&mut self, now: Instant, age_max: Duration) {
        self.waiting.retain(R::is_waiting);
        self.rounds.retain_mut(|round| {
            round.readers.retain(R::is_waiting);
            !round.readers.is_empty() || now.since(round.began) < age_max
        });
        self.confirmed.retain(|_, readers| {
            readers.retain(R::is_waiting);
            !readers.is_empty()
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RETRY_AFTER: Duration = Duration::from_millis(500);

    impl Waiter for char {
        fn is_waiting(&self) -> bool {
            true
        }
    }

    fn at(ms: u64) -> Instant {
        Instant(Duration::from_millis(ms))
    }

    fn start(readers: &mut ReadWaiters<char>, ms: u64) -> ReadId {
        assert!(readers.needs_round(at(ms), RETRY_AFTER));
        let id = readers.next_round();
        readers.on_started(at(ms), id);
        id
    }

    fn confirm(readers: &mut ReadWaiters<char>, id: ReadId) -> String {
        let mut served = String::new();
        readers.on_confirmed(at(600), id, LogIndex(1));
        readers.on_applied(LogIndex(1), |reader| served.push(reader));
        served
    }

    #[test]
    fn a_late_confirmation_serves_only_those_who_came_before() {
        let mut readers = ReadWaiters::new();
        readers.add('a');
        let first = start(&mut readers, 0);
        assert!(!readers.needs_round(at(499), RETRY_AFTER));
        start(&mut readers, 500);
        readers.add('b');
        start(&mut readers, 550);
        assert_eq!(confirm(&mut readers, first), "a");
    }

    #[test]
    fn a_later_round_serves_the_clients_of_lost_ones() {
        let mut readers = ReadWaiters::new();
        readers.add('a');
        start(&mut readers, 0);
        readers.on_leader_lost();
        let second = start(&mut readers, 1);
        assert_eq!(confirm(&mut readers, second), "a");
        assert!(!readers.needs_round(at(9_000), RETRY_AFTER));
    }
}
