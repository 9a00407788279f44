//! Collects the renewals of this member's clients. One entry of the log renews many leases.
//!
//! The first result counts: that of this member's state, or that which the leader sends. So a member that lags
//! answers renewals as soon as any other. A renewal may be proposed twice, since the second one only prolongs the lease.
//! So no client gets an error because the leader changed, and a late batch is sent again on the control connection.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use raftery_raft::Instant;
use raftery_state::LeaseRenewal;

use crate::clients::{RETRY_AFTER, Waiter};

/// Each batch costs every member a sync. So while requests overlap, batches begin this far apart on average.
const BUSY_BATCH_INTERVAL: Duration = Duration::from_millis(5);
/// Batches may get ahead of that pace by this time, so that a burst of renewals never waits.
const BURST_TIME: Duration = Duration::from_secs(5);
/// So many requests are worth a sync at any time.
const FULL_BATCH_REQUESTS: usize = 32;
/// A renewal that takes up to this long grants the whole time to live. The lease has some time in reserve.
/// A batch waits for the previous one, but only for this time.
const USUAL_DELAY: Duration = Duration::from_millis(100);
/// The most leases that one command renews. Encoded, they take less than a tenth of a request's limit.
const RENEWALS_PER_COMMAND_MAX: usize = 10_000;
/// A batch without a result after this time may wait behind large writes on its way to the leader.
const LATE_AFTER: Duration = Duration::from_millis(500);
/// The most leases that are sent again at once. More would delay the other control messages.
const LATE_RENEWALS_MAX: usize = 1_000;

/// The renewals that wait to be proposed, and those that are under way.
#[derive(Debug)]
pub(crate) struct Renewals<K> {
    waiting: VecDeque<Request<K>>,
    /// By the numbers of their commands.
    under_way: BTreeMap<u64, Batch<K>>,
    last_began: Instant,
    paused_until: Instant,
    /// When the next batch would begin if all had kept the [`BUSY_BATCH_INTERVAL`].
    paced_until: Instant,
}

/// The renewals that have arrived together on one stream.
#[derive(Debug)]
struct Request<K> {
    leases: Vec<i64>,
    arrived: Instant,
    client: K,
}

#[derive(Debug)]
struct Batch<K> {
    began: Instant,
    requests: Vec<Request<K>>,
    is_repeated: bool,
}

impl<K> Request<K> {
    fn renewals(&self, proposed: Instant) -> impl Iterator<Item = LeaseRenewal> {
        let waited_ms = u32::try_from(proposed.since(self.arrived).as_millis()).unwrap_or(u32::MAX);
        (self.leases.iter()).map(move |&lease| LeaseRenewal { lease, waited_ms })
    }
}

impl<K: Waiter> Renewals<K> {
    pub(crate) fn new() -> Self {
        Self {
            waiting: VecDeque::new(),
            under_way: BTreeMap::new(),
            last_began: Instant::default(),
            paused_until: Instant::default(),
            paced_until: Instant::default(),
        }
    }

    pub(crate) fn add(&mut self, arrived: Instant, leases: Vec<i64>, client: K) {
        self.waiting.push_back(Request {
            leases,
            arrived,
            client,
        });
    }

    /// Returns when the next batch begins; `None` if no renewal waits.
    pub(crate) fn due_at(&self) -> Option<Instant> {
        self.waiting.front()?;
        let previous = (!self.under_way.is_empty()).then(|| self.last_began + USUAL_DELAY);
        let paced = (self.waiting.len() < FULL_BATCH_REQUESTS)
            .then(|| Instant(self.paced_until.0.saturating_sub(BURST_TIME)));
        previous.max(paced).max(Some(self.paused_until))
    }

    /// Begins a batch if one is due. Its command must have the number `request`.
    pub(crate) fn take_due(&mut self, now: Instant, request: u64) -> Option<Vec<LeaseRenewal>> {
        self.due_at().filter(|due| *due <= now)?;
        let (mut renewals, mut requests) = (Vec::new(), Vec::new());
        while renewals.len() < RENEWALS_PER_COMMAND_MAX
            && let Some(next) = self.waiting.pop_front()
        {
            // Clients that have left don't renew their leases any more.
            if !next.client.is_waiting() {
                continue;
            }
            renewals.extend(next.renewals(now));
            requests.push(next);
        }
        match requests.len() {
            0 => return None,
            1 => {}
            _ => {
                self.paced_until =
                    self.paced_until.clamp(now, now + BURST_TIME) + BUSY_BATCH_INTERVAL;
            }
        }
        self.last_began = now;
        let batch = Batch {
            began: now,
            requests,
            is_repeated: false,
        };
        self.under_way.insert(request, batch);
        Some(renewals)
    }

    /// Returns the numbers and renewals of late batches, each of them once.
    pub(crate) fn take_late(&mut self, now: Instant) -> Vec<(u64, Vec<LeaseRenewal>)> {
        let (mut late, mut room) = (Vec::new(), LATE_RENEWALS_MAX);
        for (number, batch) in &mut self.under_way {
            let count: usize = batch.requests.iter().map(|it| it.leases.len()).sum();
            if !batch.is_repeated && now.since(batch.began) >= LATE_AFTER && count <= room {
                (batch.is_repeated, room) = (true, room - count);
                let renewals = batch
                    .requests
                    .iter()
                    .flat_map(|it| it.renewals(batch.began));
                late.push((*number, renewals.collect()));
            }
        }
        late
    }

    /// Returns true if clients wait for the command with this number.
    pub(crate) fn is_under_way(&self, request: u64) -> bool {
        self.under_way.contains_key(&request)
    }

    /// Called if a command was refused or lost, or if its fate is unknown. Its renewals are proposed again.
    pub(crate) fn on_failed(&mut self, now: Instant, request: u64) {
        if let Some(batch) = self.under_way.remove(&request) {
            self.paused_until = now + RETRY_AFTER;
            for request in batch.requests.into_iter().rev() {
                self.waiting.push_front(request);
            }
        }
    }

    /// Calls `answer` for the clients of an applied command. `ttls` has one value for each of its leases. If a
    /// lease may have expired again since the command was proposed, its request is repeated instead.
    pub(crate) fn on_renewed(
        &mut self,
        now: Instant,
        request: u64,
        mut ttls: &[u64],
        mut answer: impl FnMut(K, Vec<u64>),
    ) {
        let Some(Batch {
            began, requests, ..
        }) = self.under_way.remove(&request)
        else {
            return;
        };
        for request in requests {
            let (own, others) = ttls.split_at(request.leases.len().min(ttls.len()));
            ttls = others;
            let (waited, took) = (began.since(request.arrived), now.since(began));
            let is_used_up =
                |ttl_s: &u64| *ttl_s > 0 && took >= LeaseRenewal::lasts_at_least(*ttl_s, waited);
            if own.len() < request.leases.len() || own.iter().any(is_used_up) {
                self.waiting.push_back(request);
                continue;
            }
            // The lease counts from the arrival of the request, but the client from this answer.
            let late = now.since(request.arrived).saturating_sub(USUAL_DELAY);
            let late_s = late.as_secs_f64().ceil() as u64;
            let left_s = |ttl_s: &u64| match ttl_s {
                0 => 0,
                ttl_s => ttl_s.saturating_sub(late_s).max(1),
            };
            answer(request.client, own.iter().map(left_s).collect());
        }
    }

    /// Forgets the batches whose clients have all left.
    pub(crate) fn sweep(&mut self) {
        let is_waiting = |request: &Request<K>| request.client.is_waiting();
        (self.under_way).retain(|_, batch| batch.requests.iter().any(is_waiting));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Instant {
        Instant(Duration::from_millis(ms))
    }

    fn propose(renewals: &mut Renewals<char>, ms: u64, request: u64) -> Option<Vec<i64>> {
        let taken = renewals.take_due(at(ms), request)?;
        Some(taken.iter().map(|renewal| renewal.lease).collect())
    }

    fn apply(renewals: &mut Renewals<char>, ms: u64, request: u64, ttl_s: u64) -> Vec<u64> {
        let mut answers = Vec::new();
        renewals.on_renewed(at(ms), request, &[ttl_s], |_, ttls| answers.extend(ttls));
        answers
    }

    #[test]
    fn renewals_are_proposed_while_earlier_ones_are_not_applied() {
        let mut renewals = Renewals::new();
        renewals.add(at(0), vec![1], 'a');
        assert_eq!(propose(&mut renewals, 0, 1), Some(vec![1]));
        renewals.add(at(1), vec![2], 'b');
        assert_eq!(propose(&mut renewals, 99, 2), None);
        assert_eq!(propose(&mut renewals, 100, 2), Some(vec![2]));
        assert_eq!(apply(&mut renewals, 101, 2, 600), [600]);
        assert_eq!(apply(&mut renewals, 2_000, 1, 600), [598]);
    }

    #[test]
    fn a_lone_renewal_waits_for_no_timer() {
        let mut renewals = Renewals::new();
        for request in 0..3 {
            renewals.add(at(0), vec![1], 'a');
            assert_eq!(propose(&mut renewals, 0, request), Some(vec![1]));
            assert_eq!(apply(&mut renewals, 0, request, 600), [600]);
            assert!(apply(&mut renewals, 0, request, 600).is_empty(), "twice");
        }
    }

    /// Returns how many milliseconds some callers take for so many batches, if a batch itself takes no time.
    fn closed_loop(renewals: &mut Renewals<char>, from: u64, callers: usize, batches: u64) -> u64 {
        let mut now = at(from);
        for request in 0..batches {
            (0..callers).for_each(|_| renewals.add(now, vec![1], 'a'));
            now = now.max(renewals.due_at().unwrap());
            renewals.take_due(now, request).unwrap();
            renewals.on_renewed(now, request, &vec![600; callers], |_, _| {});
        }
        now.since(at(from)).as_millis() as u64
    }

    #[test]
    fn only_a_lasting_load_of_small_batches_is_paced() {
        let mut renewals = Renewals::new();
        assert_eq!(closed_loop(&mut renewals, 0, 2, 1_001), 0);
        assert_eq!(closed_loop(&mut renewals, 0, 32, 10_000), 0);
        assert_eq!(closed_loop(&mut renewals, 0, 2, 200), 1_000);
        assert_eq!(closed_loop(&mut renewals, 6_005, 2, 1_001), 0);
    }

    #[test]
    fn a_renewal_that_is_applied_too_late_is_repeated() {
        let mut renewals = Renewals::new();
        renewals.add(at(0), vec![1], 'a');
        propose(&mut renewals, 0, 1);
        assert!(apply(&mut renewals, 1_000, 1, 1).is_empty());
        assert_eq!(propose(&mut renewals, 1_000, 2), Some(vec![1]));
        assert_eq!(apply(&mut renewals, 1_001, 2, 0), [0], "it has expired");
    }

    #[test]
    fn a_late_batch_is_sent_again_once() {
        let mut renewals = Renewals::new();
        renewals.add(at(0), vec![1], 'a');
        let original = renewals.take_due(at(20), 7).unwrap();
        renewals.add(at(30), (0..1_001).collect(), 'b');
        propose(&mut renewals, 200, 8).unwrap();
        assert_eq!(renewals.take_late(at(519)), []);
        assert_eq!(renewals.take_late(at(520)), [(7, original)]);
        assert_eq!(renewals.take_late(at(5_000)), [], "the other is too large");
    }

    #[test]
    fn a_refused_renewal_is_repeated_after_a_pause() {
        let mut renewals = Renewals::new();
        renewals.add(at(0), vec![1], 'a');
        propose(&mut renewals, 0, 1);
        renewals.on_failed(at(0), 1);
        assert_eq!(renewals.due_at(), Some(at(0) + RETRY_AFTER));
        assert_eq!(propose(&mut renewals, 10, 2), Some(vec![1]));
    }
}
