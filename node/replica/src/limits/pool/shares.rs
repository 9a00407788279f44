//! Decides who gets how much of a pool, and in which order. A plain value.
//!
//! A divided pool has two lanes:
//!
//! | Lane | Size | One caller may have |
//! |---|---|---|
//! | main | three quarters | half of it, or a single amount of any size that fits |
//! | spare | one quarter | half of what the others have left of it |
//!
//! So a caller always leaves room for the ordinary requests of others, and large amounts never take the
//! spare lane. Waiting callers take turns, however many requests each has.

use std::collections::{BTreeMap, HashMap, VecDeque};

use crate::limits::caller::Caller;

const MAIN: usize = 0;
const SPARE: usize = 1;

/// The state of a pool. `W` is what a waiting request leaves behind.
///
/// Invariants:
/// - `used` is the sum of `held`, which has no entry of zeros
/// - `turns` has each key of `queues` once, and no queue is empty
#[derive(Debug)]
pub(super) struct Shares<W> {
    sizes: [u64; 2],
    /// How much of each lane one caller may have.
    shares: [u64; 2],
    used: [u64; 2],
    held: HashMap<Caller, [u64; 2]>,
    /// The amounts that wait, by their numbers.
    queues: HashMap<QueueKey, BTreeMap<u64, (u64, W)>>,
    turns: VecDeque<QueueKey>,
    /// A request waits until the main lane has room. Later ones must not overtake it there.
    is_main_awaited: bool,
    last_number: u64,
}

/// A caller's large requests queue apart from its ordinary ones, so that they don't hold those up.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct QueueKey {
    caller: Caller,
    is_large: bool,
}

/// A place in a queue.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ticket(QueueKey, u64);

/// An amount that a caller holds.
#[derive(Debug)]
pub(super) struct Grant {
    pub(super) caller: Caller,
    pub(super) amount: u64,
    /// Differs from that of all other grants.
    pub(super) number: u64,
    lane: usize,
}

impl<W> Shares<W> {
    pub(super) fn divided(size: u64) -> Self {
        let sizes = [size - size / 4, size / 4];
        Self::new(sizes, sizes.map(|size| size / 2))
    }

    /// Creates a pool with one lane, all of which one caller may have.
    pub(super) fn undivided(size: u64) -> Self {
        Self::new([size, 0], [size, 0])
    }

    fn new(sizes: [u64; 2], shares: [u64; 2]) -> Self {
        Self {
            sizes,
            shares,
            used: [0; 2],
            held: HashMap::new(),
            queues: HashMap::new(),
            turns: VecDeque::new(),
            is_main_awaited: false,
            last_number: 0,
        }
    }

    pub(super) fn size(&self) -> u64 {
        self.sizes[MAIN] + self.sizes[SPARE]
    }

    /// Returns the largest amount that can ever be granted.
    pub(super) fn amount_max(&self) -> u64 {
        self.sizes[MAIN]
    }

    pub(super) fn try_take(&mut self, caller: Caller, amount: u64) -> Option<Grant> {
        if self.queues.contains_key(&self.queue_key(caller, amount)) {
            return None;
        }
        let lane = self.choose_lane(caller, amount, self.is_main_awaited)?;
        Some(self.grant(caller, amount, lane))
    }

    /// Grants an amount whether there is room or not.
    pub(super) fn overdraw(&mut self, caller: Caller, amount: u64) -> Grant {
        self.grant(caller, amount, MAIN)
    }

    /// A grant that grows goes ahead of those that wait: its work is under way, and ends sooner.
    pub(super) fn try_resize(&mut self, grant: &mut Grant, amount: u64) -> bool {
        self.release(grant);
        let lane = match amount <= grant.amount {
            true => Some(grant.lane),
            false => self.choose_lane(grant.caller, amount, false),
        };
        if let Some(lane) = lane {
            (grant.lane, grant.amount) = (lane, amount);
        }
        self.add(grant);
        lane.is_some()
    }

    pub(super) fn release(&mut self, grant: &Grant) {
        self.used[grant.lane] -= grant.amount;
        if let Some(held) = self.held.get_mut(&grant.caller) {
            held[grant.lane] -= grant.amount;
            if *held == [0; 2] {
                self.held.remove(&grant.caller);
            }
        }
    }

    pub(super) fn enqueue(&mut self, caller: Caller, amount: u64, waiter: W) -> Ticket {
        let key = self.queue_key(caller, amount);
        let queue = self.queues.entry(key).or_default();
        if queue.is_empty() {
            self.turns.push_back(key);
        }
        self.last_number += 1;
        queue.insert(self.last_number, (amount, waiter));
        Ticket(key, self.last_number)
    }

    /// Returns the waiter unless it was served.
    pub(super) fn cancel(&mut self, Ticket(key, number): Ticket) -> Option<W> {
        let queue = self.queues.get_mut(&key)?;
        let (_, waiter) = queue.remove(&number)?;
        if queue.is_empty() {
            self.queues.remove(&key);
            self.turns.retain(|other| *other != key);
        }
        Some(waiter)
    }

    /// Grants what can be granted to those that wait. Call this after each change.
    pub(super) fn serve(&mut self) -> Vec<(Grant, W)> {
        let mut served = Vec::new();
        self.is_main_awaited = false;
        let mut turn = 0;
        while let Some(&key) = self.turns.get(turn) {
            let (caller, amount) = self.first_of(key);
            let Some(lane) = self.choose_lane(caller, amount, self.is_main_awaited) else {
                self.is_main_awaited |= self.is_within_share(caller, amount, MAIN);
                turn += 1;
                continue;
            };
            self.turns.remove(turn);
            let mut queue = self.queues.remove(&key).expect("each turn has a queue");
            let (_, (_, waiter)) = queue.pop_first().expect("no queue is empty");
            if !queue.is_empty() {
                self.queues.insert(key, queue);
                self.turns.push_back(key);
            }
            served.push((self.grant(caller, amount, lane), waiter));
        }
        served
    }

    /// Returns the next requests that only others keep from being granted. `wanted` is a further request.
    pub(super) fn lacking_room(&self, wanted: Option<(Caller, u64)>) -> Vec<(Caller, u64)> {
        let next = self.turns.iter().map(|key| self.first_of(*key));
        let is_entitled = |&(caller, amount): &(Caller, u64)| {
            self.is_within_share(caller, amount, MAIN)
                || self.is_within_share(caller, amount, SPARE)
        };
        next.chain(wanted).filter(is_entitled).collect()
    }

    pub(super) fn is_waiting(&self, caller: Caller) -> bool {
        let has_queue = |is_large| self.queues.contains_key(&QueueKey { caller, is_large });
        has_queue(false) || has_queue(true)
    }

    pub(super) fn largest_holder_if_overdrawn(&self) -> Option<Caller> {
        if self.used[MAIN] <= self.sizes[MAIN] {
            return None;
        }
        let largest = self.held.iter().max_by_key(|(_, held)| held[MAIN]);
        largest.map(|(caller, _)| *caller)
    }

    fn queue_key(&self, caller: Caller, amount: u64) -> QueueKey {
        let is_large = amount > self.shares[SPARE];
        QueueKey { caller, is_large }
    }

    fn first_of(&self, key: QueueKey) -> (Caller, u64) {
        let first = self.queues[&key].values().next();
        (key.caller, first.expect("no queue is empty").0)
    }

    fn choose_lane(&self, caller: Caller, amount: u64, skips_main: bool) -> Option<usize> {
        let first = if skips_main { SPARE } else { MAIN };
        (first..=SPARE).find(|&lane| {
            let kept_free = match lane {
                SPARE => self.held_by(caller, lane) + amount,
                _ => 0,
            };
            self.used[lane] + amount + kept_free <= self.sizes[lane]
                && self.is_within_share(caller, amount, lane)
        })
    }

    fn is_within_share(&self, caller: Caller, amount: u64, lane: usize) -> bool {
        let held = self.held_by(caller, lane);
        // Without a spare lane, a caller that has everything only lacks room, and keeps its turn.
        let is_undivided = self.sizes[SPARE] == 0;
        held + amount <= self.shares[lane] || (lane == MAIN && (held == 0 || is_undivided))
    }

    fn held_by(&self, caller: Caller, lane: usize) -> u64 {
        self.held.get(&caller).map_or(0, |held| held[lane])
    }

    fn grant(&mut self, caller: Caller, amount: u64, lane: usize) -> Grant {
        self.last_number += 1;
        let grant = Grant {
            caller,
            amount,
            number: self.last_number,
            lane,
        };
        self.add(&grant);
        grant
    }

    fn add(&mut self, grant: &Grant) {
        if grant.amount > 0 {
            self.used[grant.lane] += grant.amount;
            self.held.entry(grant.caller).or_default()[grant.lane] += grant.amount;
        }
    }
}
