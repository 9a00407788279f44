//! Admits writes by the time that they will queue on the way to a majority.
//!
//! No write overtakes an entry of the log. So a member keeps only as many bytes under way as commit in a short
//! time ([`window`]). Other writes wait here, where connections take turns: a greedy client waits, and a quiet
//! one hardly does. A follower admits what it forwards. A leader admits what it appends, and counts each follower
//! as one connection.
//!
//! Small and large writes have a window each, so that neither kind waits here for the other.

mod stragglers;
mod turns;
mod window;

use std::collections::VecDeque;
use std::time::Duration;

use raftery_raft::{Instant, MemberId};
use raftery_state::command::ClientRequestId;

pub(crate) use self::stragglers::{Look, Stragglers};
use self::turns::Turns;
use self::window::{Ticket, Window};

/// Writes up to this size are small.
const SMALL_BYTES_MAX: usize = 16 << 10;
/// A follower may always have so many large writes under way: one travels to the leader while the leader
/// replicates the other.
const FORWARDED_LARGE_MIN: usize = 2;

/// Those who take turns.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Source {
    /// A connection of a client, or the member itself.
    Caller(u64),
    /// A follower.
    Peer(MemberId),
}

/// The writes `T` that wait, and those that are under way.
///
/// Invariants: `bytes` and `count` of each class are the sums over its `flights`.
#[derive(Debug)]
pub(crate) struct Admission<T> {
    /// Small and large writes.
    classes: [Class<T>; 2],
    /// The writes that were admitted and aren't committed, the oldest first. They mostly commit in that order.
    flights: VecDeque<(ClientRequestId, Ticket)>,
    window: Window,
}

#[derive(Debug)]
struct Class<T> {
    waiting: Turns<Source, T>,
    bytes: usize,
    count: usize,
    /// The bytes that a limit on the rate still allows. A large write leaves a debt.
    credit: f64,
}

impl<T> Admission<T> {
    pub(crate) fn new() -> Self {
        let class = || Class {
            waiting: Turns::new(),
            bytes: 0,
            count: 0,
            credit: f64::INFINITY,
        };
        Self {
            classes: [class(), class()],
            flights: VecDeque::new(),
            window: Window::default(),
        }
    }

    /// Returns true if a write of this size need not wait.
    pub(crate) fn is_free(&self, bytes: usize, is_follower: bool) -> bool {
        let class = class_of(bytes);
        self.classes[class].waiting.is_empty() && self.has_room(class, is_follower)
    }

    pub(crate) fn wait(&mut self, source: Source, bytes: usize, write: T) {
        self.classes[class_of(bytes)]
            .waiting
            .push(source, bytes, write);
    }

    /// Returns a write whose turn has come.
    pub(crate) fn next(&mut self, is_follower: bool) -> Option<T> {
        let is_due = |class: &usize| {
            !self.classes[*class].waiting.is_empty() && self.has_room(*class, is_follower)
        };
        let class = (0..self.classes.len()).find(is_due)?;
        self.classes[class].waiting.pop()
    }

    /// Removes and returns the waiting writes for which `is_over` returns true.
    pub(crate) fn take_waiting(&mut self, is_over: impl Fn(&T) -> bool) -> Vec<T> {
        let classes = self.classes.iter_mut();
        classes
            .flat_map(|class| class.waiting.extract(&is_over))
            .collect()
    }

    /// Called when a write was appended or forwarded.
    pub(crate) fn on_admitted(&mut self, now: Instant, id: ClientRequestId, bytes: usize) {
        let class = &mut self.classes[class_of(bytes)];
        class.bytes += bytes;
        class.count += 1;
        class.credit -= bytes as f64;
        let ticket = self.window.on_admitted(now, bytes);
        self.flights.push_back((id, ticket));
    }

    pub(crate) fn has_waiting(&self) -> bool {
        self.classes.iter().any(|class| !class.waiting.is_empty())
    }

    pub(crate) fn waiting(&self) -> impl Iterator<Item = &T> {
        self.classes.iter().flat_map(|class| class.waiting.items())
    }

    pub(crate) fn check_invariants(&self) {
        for (number, class) in self.classes.iter().enumerate() {
            let sizes = self.flights.iter().map(|(_, ticket)| ticket.bytes);
            let sizes = sizes.filter(|bytes| class_of(*bytes) == number);
            let sums = sizes.fold((0, 0), |(count, sum), bytes| (count + 1, sum + bytes));
            assert_eq!(
                (class.count, class.bytes),
                sums,
                "the writes in flight are miscounted"
            );
        }
    }

    pub(crate) fn has_flights(&self) -> bool {
        !self.flights.is_empty()
    }

    pub(crate) fn on_committed(&mut self, now: Instant, id: ClientRequestId) {
        if let Some(ticket) = self.land(id) {
            self.window.on_committed(now, &ticket);
        }
    }

    /// Called if a write will not be committed, or if this member won't learn of it.
    pub(crate) fn forget(&mut self, id: ClientRequestId) {
        if let Some(ticket) = self.land(id) {
            self.window.on_lost(&ticket);
        }
    }

    /// Forgets the writes that were admitted at `until` or before.
    pub(crate) fn forget_until(&mut self, until: Instant) {
        while let Some((id, ticket)) = self.flights.front()
            && ticket.admitted_at <= until
        {
            self.forget(*id);
        }
    }

    /// Called when a read round was confirmed after this time.
    pub(crate) fn on_round_trip(&mut self, now: Instant, took: Duration) {
        self.window.on_round_trip(now, took);
    }

    /// Called when this member's log was synced in this time.
    pub(crate) fn on_sync(&mut self, now: Instant, took: Duration) {
        // The duration of a large sync follows from the window, and must not widen it in turn.
        if self.flights.len() <= 1 || self.window.is_light() {
            self.window.on_sync(now, took);
        }
    }

    /// Lets the window shrink while nothing is committed. Call this several times a second.
    pub(crate) fn age(&mut self, now: Instant) {
        self.window.age(now);
    }

    pub(crate) fn limit_window(&mut self, bytes_max: usize) {
        self.window.bytes_max = Some(bytes_max);
    }

    /// Returns how many bytes of each class may be under way.
    pub(crate) fn window_bytes(&self) -> usize {
        self.window.bytes()
    }

    /// Returns how many bytes are committed in a second, if writes fill the links. `reach` is the shortest round
    /// trip to a majority.
    pub(crate) fn full_rate(&self, reach: Duration) -> Option<f64> {
        let [small, large] = &self.classes;
        self.window.full_rate(small.bytes.max(large.bytes), reach)
    }

    /// Limits each class to so many bytes a second until the next call. `elapsed` is the time since the last one.
    /// No write holds up the next for longer than `hold`.
    pub(crate) fn limit_rate(&mut self, rate: Option<f64>, elapsed: Duration, hold: Duration) {
        for Class { credit, .. } in &mut self.classes {
            *credit = rate.map_or(f64::INFINITY, |rate| {
                credit.clamp(-rate * hold.as_secs_f64(), 0.0) + rate * elapsed.as_secs_f64()
            });
        }
    }

    fn has_room(&self, class: usize, is_follower: bool) -> bool {
        let class = &self.classes[class];
        (class.bytes < self.window.bytes() && class.credit > 0.0)
            || (is_follower && class.count < FORWARDED_LARGE_MIN)
    }

    fn land(&mut self, id: ClientRequestId) -> Option<Ticket> {
        let place = self.flights.iter().position(|(it, _)| *it == id)?;
        let (_, ticket) = self.flights.remove(place)?;
        let class = &mut self.classes[class_of(ticket.bytes)];
        class.bytes -= ticket.bytes;
        class.count -= 1;
        Some(ticket)
    }
}

fn class_of(bytes: usize) -> usize {
    usize::from(bytes > SMALL_BYTES_MAX)
}

#[cfg(test)]
mod admission_test;
