//! Admits writes by the time that they will queue on the way to a majority.
//!
//! No write overtakes an entry of the log. So a member keeps only as many bytes under way as commit in a short
//! time ([`window`]). Other writes wait here, where users take turns, and then each user's connections: a greedy
//! client waits, and a quiet one hardly does. A follower admits what it forwards. A leader admits what it appends,
//! and counts a follower as one connection of each user whose writes it forwards.
//!
//! Small and large writes have a window each, so that neither kind waits here for the other.
//!
//! This serves the rule that slow is never worse than stopped: if a majority can exchange messages well within the
//! election timeout, requests complete and renewed leases live. A limit in bytes would become seconds on a link with
//! low bandwidth. The price is that a burst of writes in an idle cluster needs a few round trips until the window has
//! grown.

mod pauses;
mod stragglers;
mod turns;
mod users;
mod window;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use raftery_raft::{Instant, MemberId};
use raftery_state::command::ClientRequestId;

pub(crate) use self::pauses::Pauses;
pub(crate) use self::stragglers::{Look, Stragglers};
pub(crate) use self::users::UserId;
use self::users::UserTurns;
use self::window::{Ticket, Window};

/// Writes up to this size are small.
const SMALL_BYTES_MAX: usize = 16 << 10;
/// A follower may always have so many large writes under way: one travels to the leader while the leader
/// replicates the other.
const FORWARDED_LARGE_MIN: usize = 2;
/// A follower forwards so many writes of each class beyond its window, for users who have none under way. The writes
/// that fill the window may wait at the leader behind many connections of their own user.
const SPARE_WRITES_MAX: usize = 2;

/// Those who share the turns of a user.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Source {
    /// A connection of a client, or the member itself.
    Caller(u64),
    /// A follower.
    Peer(MemberId),
}

/// The writes `T` that wait, and those that are under way.
///
/// Invariants: `bytes`, `count`, `spare_count` and `forwarded` of each class are the sums over its `flights`.
#[derive(Debug)]
pub(crate) struct Admission<T> {
    /// Small and large writes.
    classes: [Class<T>; 2],
    /// The writes that were admitted and aren't committed, the oldest first. They mostly commit in that order.
    flights: VecDeque<(ClientRequestId, Flight)>,
    window: Window,
    is_paused: bool,
}

#[derive(Debug)]
struct Flight {
    ticket: Ticket,
    /// Only a follower keeps track of users.
    user: UserId,
    /// Whether it counts against [`SPARE_WRITES_MAX`].
    is_spare: bool,
}

#[derive(Debug)]
struct Class<T> {
    waiting: UserTurns<Source, T>,
    bytes: usize,
    count: usize,
    spare_count: usize,
    /// The number of writes under way for each user who has some.
    forwarded: BTreeMap<UserId, usize>,
    /// The bytes that a limit on the rate still allows. A large write leaves a debt.
    credit: f64,
}

impl<T> Admission<T> {
    pub(crate) fn new() -> Self {
        let class = || Class {
            waiting: UserTurns::new(),
            bytes: 0,
            count: 0,
            spare_count: 0,
            forwarded: BTreeMap::new(),
            credit: f64::INFINITY,
        };
        Self {
            classes: [class(), class()],
            flights: VecDeque::new(),
            window: Window::default(),
            is_paused: false,
        }
    }

    /// Returns true if a write of this size need not wait.
    pub(crate) fn is_free(&self, bytes: usize, is_follower: bool) -> bool {
        let class = class_of(bytes);
        self.classes[class].waiting.is_empty() && self.has_room(class, is_follower)
    }

    pub(crate) fn wait(&mut self, user: UserId, source: Source, bytes: usize, write: T) {
        self.classes[class_of(bytes)]
            .waiting
            .push(user, source, bytes, write);
    }

    /// Returns a write whose turn has come.
    pub(crate) fn next(&mut self, is_follower: bool) -> Option<T> {
        (0..self.classes.len()).find_map(|class| self.next_of(class, is_follower))
    }

    pub(crate) fn take_waiting(&mut self, is_over: impl Fn(&T) -> bool) -> Vec<T> {
        let classes = self.classes.iter_mut();
        classes
            .flat_map(|class| class.waiting.extract(&is_over))
            .collect()
    }

    /// Called when a write was appended or forwarded. A leader passes [`UserId::NONE`].
    pub(crate) fn on_admitted(
        &mut self,
        now: Instant,
        id: ClientRequestId,
        user: UserId,
        bytes: usize,
    ) {
        let is_spare = user != UserId::NONE && !self.has_room(class_of(bytes), true);
        let class = &mut self.classes[class_of(bytes)];
        if user != UserId::NONE {
            *class.forwarded.entry(user).or_default() += 1;
        }
        class.spare_count += usize::from(is_spare);
        class.bytes += bytes;
        class.count += 1;
        class.credit -= bytes as f64;
        let ticket = self.window.on_admitted(now, bytes);
        let flight = Flight {
            ticket,
            user,
            is_spare,
        };
        self.flights.push_back((id, flight));
    }

    pub(crate) fn has_waiting(&self) -> bool {
        self.classes.iter().any(|class| !class.waiting.is_empty())
    }

    pub(crate) fn waiting(&self) -> impl Iterator<Item = &T> {
        self.classes.iter().flat_map(|class| class.waiting.items())
    }

    pub(crate) fn check_invariants(&self) {
        for (number, class) in self.classes.iter().enumerate() {
            let (mut count, mut bytes, mut spare_count, mut forwarded) = (0, 0, 0, BTreeMap::new());
            let flights = self.flights.iter().map(|(_, flight)| flight);
            for flight in flights.filter(|it| class_of(it.ticket.bytes) == number) {
                count += 1;
                bytes += flight.ticket.bytes;
                spare_count += usize::from(flight.is_spare);
                if flight.user != UserId::NONE {
                    *forwarded.entry(flight.user).or_default() += 1;
                }
            }
            assert_eq!(
                (
                    class.count,
                    class.bytes,
                    class.spare_count,
                    &class.forwarded
                ),
                (count, bytes, spare_count, &forwarded),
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
        while let Some((id, flight)) = self.flights.front()
            && flight.ticket.admitted_at <= until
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
        let withheld = usize::from(self.is_paused) * self.window.bytes();
        self.window
            .full_rate(small.bytes.max(large.bytes) + withheld, reach)
    }

    /// Makes all writes wait, or ends that; see [`pauses`].
    pub(crate) fn set_paused(&mut self, is_paused: bool) {
        self.is_paused = is_paused;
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

    fn next_of(&mut self, class: usize, is_follower: bool) -> Option<T> {
        if self.classes[class].waiting.is_empty() {
            return None;
        }
        if self.has_room(class, is_follower) {
            return self.classes[class].waiting.pop(|_| true);
        }
        let class = &mut self.classes[class];
        if !is_follower || class.spare_count >= SPARE_WRITES_MAX {
            return None;
        }
        let is_idle = |user: &UserId| *user != UserId::NONE && !class.forwarded.contains_key(user);
        class.waiting.pop(is_idle)
    }

    fn has_room(&self, class: usize, is_follower: bool) -> bool {
        let class = &self.classes[class];
        (class.bytes < self.window.bytes() && class.credit > 0.0 && !self.is_paused)
            || (is_follower && class.count < FORWARDED_LARGE_MIN)
    }

    fn land(&mut self, id: ClientRequestId) -> Option<Ticket> {
        let place = self.flights.iter().position(|(it, _)| *it == id)?;
        let (_, flight) = self.flights.remove(place)?;
        let ticket = flight.ticket;
        let class = &mut self.classes[class_of(ticket.bytes)];
        class.bytes -= ticket.bytes;
        class.count -= 1;
        class.spare_count -= usize::from(flight.is_spare);
        if let Some(count @ 2..) = class.forwarded.remove(&flight.user) {
            class.forwarded.insert(flight.user, count - 1);
        }
        Some(ticket)
    }
}

fn class_of(bytes: usize) -> usize {
    usize::from(bytes > SMALL_BYTES_MAX)
}

#[cfg(test)]
mod admission_test;
