//! Measures the connections to other members.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use raftery_raft::MemberId;
use tokio::sync::Notify;

use super::contact::{ConnectionFailure, Contact};
use crate::metrics::steps::Step;
use crate::metrics::{Counter, Family, Gauge, Histogram, Labels, Metrics, exponential_buckets};

/// Round trips count as present for so long. A member sends four pings a second.
const ROUND_TRIP_AGE_MAX: Duration = Duration::from_secs(2);

/// The measurements of all connections of a member.
#[derive(Debug)]
pub(crate) struct Links {
    me: MemberId,
    /// The work on the connections to all peers, of which each is a step of its own.
    pub(crate) step: Step,
    pub(super) dropped_messages: Counter,
    round_trip_seconds: Family<Histogram>,
    sent_bytes: Family<Counter>,
    received_bytes: Family<Counter>,
    failures: Family<Counter>,
    active: Family<Gauge>,
    by_peer: Mutex<BTreeMap<MemberId, Arc<Link>>>,
}

/// The measurements of the connections to one member.
#[derive(Debug)]
pub(super) struct Link {
    pub(super) sent_bytes: Counter,
    pub(super) received_bytes: Counter,
    pub(super) failures: Counter,
    pub(super) is_active: Gauge,
    /// Notified when a new process of the member calls.
    pub(super) started: Notify,
    last_start: AtomicU64,
    round_trip_seconds: Histogram,
    round_trips: Mutex<VecDeque<(Instant, Duration)>>,
    pub(super) contact: Mutex<Contact>,
}

impl Links {
    pub(crate) fn new(me: MemberId, metrics: &Metrics) -> Self {
        let buckets: fn() -> Histogram = || Histogram::new(exponential_buckets(0.0001, 2.0, 16));
        Self {
            me,
            step: Step::new(metrics, "peers"),
            dropped_messages: metrics.get(
                "raftery_peer_messages_dropped",
                "Number of messages between members that were dropped because a queue was full",
            ),
            round_trip_seconds: metrics.get_or(
                "etcd_network_peer_round_trip_time_seconds",
                "Round-trip time of pings to another member",
                || Family::new_with_constructor(buckets),
            ),
            sent_bytes: metrics.get(
                "etcd_network_peer_sent_bytes",
                "Bytes of the messages to another member",
            ),
            received_bytes: metrics.get(
                "etcd_network_peer_received_bytes",
                "Bytes of the messages from another member",
            ),
            failures: metrics.get(
                "etcd_network_peer_sent_failures",
                "Number of connections to another member that broke or could not be opened",
            ),
            active: metrics.get(
                "etcd_network_active_peers",
                "1 while the connection to another member is open",
            ),
            by_peer: Mutex::default(),
        }
    }

    /// Begins to measure a member, unless it is measured already.
    pub(super) fn add(&self, peer: MemberId) -> Arc<Link> {
        let [to, from, ends] = self.labels(peer);
        let create = || Link {
            sent_bytes: self.sent_bytes.get_or_create_owned(&to),
            received_bytes: self.received_bytes.get_or_create_owned(&from),
            failures: self.failures.get_or_create_owned(&to),
            is_active: self.active.get_or_create_owned(&ends),
            started: Notify::new(),
            last_start: AtomicU64::new(0),
            round_trip_seconds: self.round_trip_seconds.get_or_create_owned(&to),
            round_trips: Mutex::default(),
            contact: Mutex::default(),
        };
        Arc::clone(
            self.by_peer
                .lock()
                .entry(peer)
                .or_insert_with(|| Arc::new(create())),
        )
    }

    /// Returns `None` for a stranger, so that strangers can't add series.
    pub(super) fn get(&self, peer: MemberId) -> Option<Arc<Link>> {
        self.by_peer.lock().get(&peer).cloned()
    }

    /// Drops the series of a member that was removed.
    pub(super) fn remove(&self, peer: MemberId) {
        let [to, from, ends] = self.labels(peer);
        self.by_peer.lock().remove(&peer);
        self.sent_bytes.remove(&to);
        self.received_bytes.remove(&from);
        self.failures.remove(&to);
        self.active.remove(&ends);
        self.round_trip_seconds.remove(&to);
    }

    /// Returns the median of the present round trips to a member.
    pub(crate) fn round_trip(&self, peer: MemberId) -> Option<Duration> {
        let link = self.get(peer)?;
        let mut times = Vec::from_iter(link.present_round_trips().iter().map(|(_, took)| *took));
        times.sort_unstable();
        times.get(times.len() / 2).copied()
    }

    pub(crate) fn is_connected(&self, peer: MemberId) -> bool {
        self.get(peer).is_some_and(|link| link.is_active.get() > 0)
    }

    pub(crate) fn failure(&self, peer: MemberId) -> Option<ConnectionFailure> {
        self.get(peer)?.contact.lock().failure()
    }

    pub(crate) fn clock_offset_ms(&self, peer: MemberId) -> Option<i64> {
        self.get(peer)?
            .contact
            .lock()
            .clock_offset_ms(Instant::now())
    }

    /// etcd writes IDs without leading zeros.
    fn labels(&self, peer: MemberId) -> [Labels; 3] {
        let label = |name, id: MemberId| (name, format!("{:x}", id.0));
        [
            vec![label("To", peer)],
            vec![label("From", peer)],
            vec![label("Local", self.me), label("Remote", peer)],
        ]
    }
}

impl Link {
    /// Called when the member's process `start` opens a stream. Only the first one counts, so that two members that
    /// refuse each other's answers still pause between their attempts.
    pub(super) fn on_called(&self, start: u64) {
        if self.last_start.swap(start, Ordering::Relaxed) != start {
            self.started.notify_waiters();
        }
    }

    pub(super) fn on_round_trip(&self, took: Duration) {
        self.round_trip_seconds.observe(took.as_secs_f64());
        self.present_round_trips().push_back((Instant::now(), took));
    }

    fn present_round_trips(&self) -> MutexGuard<'_, VecDeque<(Instant, Duration)>> {
        let mut round_trips = self.round_trips.lock();
        round_trips.retain(|(at, _)| at.elapsed() < ROUND_TRIP_AGE_MAX);
        round_trips
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_process_ends_the_pause_before_reconnecting() {
        let link = Links::new(MemberId(1), &Metrics::new()).add(MemberId(2));
        let wakes = |start| {
            let started = link.started.notified();
            link.on_called(start);
            futures::FutureExt::now_or_never(started).is_some()
        };
        assert_eq!([7, 7, 8].map(wakes), [true, false, true]);
    }

    #[test]
    fn a_removed_member_leaves_no_series() {
        let metrics = Metrics::new();
        let (links, peer) = (Links::new(MemberId(1), &metrics), MemberId(0xab));
        for millis in [9, 1, 2] {
            links.add(peer).on_round_trip(Duration::from_millis(millis));
        }
        assert!(metrics.encode().contains("_seconds_count{To=\"ab\"} 3\n"));
        assert!(metrics.encode().contains("{Local=\"1\",Remote=\"ab\"} 0\n"));
        links.remove(peer);
        assert!(!metrics.encode().contains("\"ab\""));
        assert_eq!(links.round_trip(peer), None);
    }
}
