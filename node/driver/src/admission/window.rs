//! Measures how many bytes of writes may be under way: as many as commit in twice the time of a commit without
//! a queue, and [`QUEUE_TIME`] more.
//!
//! Each commit gives a rate: the bytes that were committed while this write was under way, divided by that time.
//! The best recent one counts, so that a hiccup shrinks nothing. If commits take no longer than without a queue,
//! the window at least doubles with each of them. So distance and slow syncs cost no throughput.
//!
//! The time without a queue must not come from writes that have queued. Otherwise queue and window would widen
//! each other. It is the longer of two times: a read round and a sync; and a commit while little is under way.
//! On a narrow link even that little takes long, so its transfer never raises the time.

use std::cmp::Reverse;
use std::time::Duration;

use raftery_raft::Instant;

use crate::highest::Highest;

/// How long a write queues behind others at least, before the window stops growing. A shorter time would let
/// pauses of the process limit the throughput. Quiet clients wait for this time beside a greedy one.
const QUEUE_TIME: Duration = Duration::from_millis(60);
/// The window after a start and in an idle cluster. A burst of this size passes at once.
const BYTES_MIN: usize = 16 << 10;
/// As much as Raft has in flight to a follower.
const BYTES_MAX: usize = raftery_raft::INFLIGHT_BYTES_MAX;
/// How far the window may exceed what was really committed. Links often pass a burst faster than their rate.
const GROWTH_MAX: f64 = 8.0;
/// Commits count as without a queue if at most so many bytes were under way with them.
const LIGHT_BYTES_MAX: usize = 2 * BYTES_MIN;
/// Each link has room for so many bytes. If fewer take long, they wait for something else.
const ROOM_BYTES_MIN: usize = 4 << 10;
/// A rate counts for one to two of these periods, or of the time that the window holds if that is longer.
const RATE_PERIOD: Duration = Duration::from_secs(1);
/// A shortest time counts for one to two of these periods, and for as long as there is no other.
const TIME_PERIOD: Duration = Duration::from_secs(5);
/// The same for the rate of the links.
const PEAK_PERIOD: Duration = Duration::from_secs(60);

/// Invariants: `committed <= admitted`. The difference is under way.
#[derive(Debug, Default)]
pub(super) struct Window {
    /// Set if the member has little memory.
    pub(super) bytes_max: Option<usize>,
    admitted: usize,
    committed: usize,
    /// When the last write was committed, or when one was admitted while none was under way.
    progressed_at: Instant,
    /// Each with the time whose commits fit into it.
    sizes: Highest<(usize, Duration)>,
    round_trips: Highest<Reverse<Duration>>,
    syncs: Highest<Reverse<Duration>>,
    light_commits: Highest<Reverse<Duration>>,
    /// The bytes that were committed in a second while much was under way.
    peak_rates: Highest<u64>,
}

/// A write that is under way, and the state of the window when it was admitted.
#[derive(Debug)]
pub(super) struct Ticket {
    pub(super) bytes: usize,
    pub(super) admitted_at: Instant,
    committed: usize,
    progressed_at: Instant,
}

impl Window {
    pub(super) fn bytes(&self) -> usize {
        let (size, _) = self.sizes.get().unwrap_or_default();
        size.min(self.bytes_max.unwrap_or(size))
            .clamp(BYTES_MIN, BYTES_MAX)
    }

    /// Returns the best recent rate of commits, in bytes a second, if so many bytes under way fill the links.
    ///
    /// They do if they take clearly longer than a round trip and a sync. The window alone doesn't show that: it
    /// also holds the transfer of a light commit, and one caller can fill a narrow link with those.
    pub(super) fn full_rate(&self, bytes: usize, reach: Duration) -> Option<f64> {
        let (size, held) = self.sizes.get().filter(|(size, _)| *size > 0)?;
        let rate = size as f64 / held.as_secs_f64();
        let path = shortest(&self.round_trips).max(reach) + shortest(&self.syncs);
        let room = (rate * (path * 2 + QUEUE_TIME).as_secs_f64()) as usize;
        (bytes >= room.clamp(ROOM_BYTES_MIN, self.bytes()) * 2 / 3).then_some(rate)
    }

    pub(super) fn is_light(&self) -> bool {
        self.admitted - self.committed <= LIGHT_BYTES_MAX
    }

    pub(super) fn on_admitted(&mut self, now: Instant, bytes: usize) -> Ticket {
        if self.admitted == self.committed {
            self.progressed_at = now;
        }
        self.admitted += bytes;
        Ticket {
            bytes,
            admitted_at: now,
            committed: self.committed,
            progressed_at: self.progressed_at,
        }
    }

    pub(super) fn on_committed(&mut self, now: Instant, ticket: &Ticket) {
        self.committed += ticket.bytes;
        self.progressed_at = now;
        let bytes = self.committed - ticket.committed;
        if self.admitted - ticket.committed <= LIGHT_BYTES_MAX {
            let took = self.without_transfer(now.since(ticket.admitted_at), bytes);
            self.light_commits.add(now, TIME_PERIOD, Reverse(took));
        }
        // Earlier writes began to travel before this one was admitted, so the time counts from the last progress.
        let (held, took) = (self.held_time(), now.since(ticket.progressed_at));
        if bytes > LIGHT_BYTES_MAX {
            let rate = bytes as f64 / took.as_secs_f64();
            self.peak_rates.add(now, PEAK_PERIOD, rate as u64);
        }
        let factor = held.div_duration_f64(took).min(GROWTH_MAX);
        let size = bytes as f64 * factor;
        self.sizes
            .add(now, held.max(RATE_PERIOD), (size as usize, held));
    }

    pub(super) fn on_lost(&mut self, ticket: &Ticket) {
        self.admitted -= ticket.bytes;
    }

    pub(super) fn on_round_trip(&mut self, now: Instant, took: Duration) {
        self.round_trips.add(now, TIME_PERIOD, Reverse(took));
    }

    pub(super) fn on_sync(&mut self, now: Instant, took: Duration) {
        self.syncs.add(now, TIME_PERIOD, Reverse(took));
    }

    pub(super) fn age(&mut self, now: Instant) {
        let held = self.held_time();
        self.sizes.add(now, held.max(RATE_PERIOD), (0, held));
    }

    /// Returns the time of a light commit without the transfer of its bytes. The links may be faster than any rate so
    /// far, so this estimate never lowers the shortest time.
    fn without_transfer(&self, took: Duration, bytes: usize) -> Duration {
        let (Some(rate @ 1..), Some(Reverse(known))) =
            (self.peak_rates.get(), self.light_commits.get())
        else {
            return took;
        };
        let transfer = Duration::from_secs_f64(bytes as f64 / rate as f64);
        took.saturating_sub(transfer).max(known.min(took))
    }

    /// Returns the time whose commits fit into the window.
    fn held_time(&self) -> Duration {
        let path = shortest(&self.round_trips) + shortest(&self.syncs);
        path.max(shortest(&self.light_commits)) * 2 + QUEUE_TIME
    }
}

fn shortest(times: &Highest<Reverse<Duration>>) -> Duration {
    times.get().unwrap_or_default().0
}
