//! Decides in which order waiting callers are served. A plain value.
//!
//! Users take turns, and then the connections of each user, however many requests each has.

use std::collections::{BTreeMap, HashMap, VecDeque};

use super::lanes::{Grant, Holder, Lanes, Sizes};

/// The state of a resource. `W` is what a waiting request leaves behind.
///
/// Invariant: `turns` has each key of `queues` once, and no queue is empty.
#[derive(Debug)]
pub(super) struct Shares<W> {
    pub(super) lanes: Lanes,
    /// The amounts that wait, by their numbers.
    queues: HashMap<QueueKey, BTreeMap<u64, (u64, W)>>,
    turns: VecDeque<QueueKey>,
    /// For each use: a request waits until the common lane has room. Later ones must not overtake it there.
    is_common_awaited: Vec<bool>,
    last_number: u64,
}

/// A caller's large requests queue apart from its ordinary ones, so that they don't hold those up.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct QueueKey {
    holder: Holder,
    is_large: bool,
}

/// A place in a queue.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ticket(QueueKey, u64);

impl<W> Shares<W> {
    pub(super) fn new(sizes: Sizes) -> Self {
        Self {
            is_common_awaited: vec![false; sizes.uses.len()],
            lanes: Lanes::new(sizes),
            queues: HashMap::new(),
            turns: VecDeque::new(),
            last_number: 0,
        }
    }

    pub(super) fn try_take(&mut self, holder: Holder, amount: u64) -> Option<Grant> {
        if self.queues.contains_key(&self.queue_key(holder, amount)) {
            return None;
        }
        let (_, amount) = self.counted(holder, amount);
        (self.lanes).try_take(holder, amount, self.is_common_awaited[holder.usage])
    }

    pub(super) fn enqueue(&mut self, holder: Holder, amount: u64, waiter: W) -> Ticket {
        let key = self.queue_key(holder, amount);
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
        self.is_common_awaited.fill(false);
        let mut turn = 0;
        while let Some(&key) = self.turns.get(turn) {
            let (holder, amount) = self.first_of(key);
            let is_awaited = &mut self.is_common_awaited[holder.usage];
            let Some(grant) = self.lanes.try_take(holder, amount, *is_awaited) else {
                *is_awaited = *is_awaited || self.lanes.may_borrow(holder, amount);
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
            // The user's other connections go behind those of other users. Those that were passed over stay ahead.
            self.turns.make_contiguous()[turn..].sort_by_key(|it| {
                it.holder.usage == holder.usage && it.holder.caller.user() == holder.caller.user()
            });
            served.push((grant, waiter));
        }
        served
    }

    /// Returns the next requests that only others keep from being granted, what must be freed for each, and whether
    /// other uses can free it. The first also needs the overdraft. `wanted` is a further request.
    pub(super) fn lacking_room(&self, wanted: Option<(Holder, u64)>) -> Vec<(Holder, u64, bool)> {
        let next = self.turns.iter().map(|key| self.first_of(*key));
        let mut overdraft = self.lanes.overdraft();
        let wanted = wanted.map(|(holder, amount)| self.counted(holder, amount));
        (wanted.into_iter().chain(next))
            .filter(|&(holder, amount)| self.lanes.is_entitled(holder, amount))
            .map(|(it, amount)| {
                let is_for_any_use = self.lanes.is_kept_out_by_other_uses(it, amount);
                (it, amount + std::mem::take(&mut overdraft), is_for_any_use)
            })
            .collect()
    }

    pub(super) fn waiting(&self) -> impl Iterator<Item = Holder> {
        self.turns.iter().map(|key| key.holder)
    }

    pub(super) fn is_waiting(&self, holder: Holder) -> bool {
        let has_queue = |is_large| self.queues.contains_key(&QueueKey { holder, is_large });
        has_queue(false) || has_queue(true)
    }

    fn queue_key(&self, holder: Holder, amount: u64) -> QueueKey {
        let is_large = self.lanes.is_large(holder.usage, amount);
        QueueKey { holder, is_large }
    }

    fn first_of(&self, key: QueueKey) -> (Holder, u64) {
        let first = self.queues[&key].values().next();
        self.counted(key.holder, first.expect("no queue is empty").0)
    }

    /// A ceiling can fall while a request waits, which then gets less and doesn't wait for ever.
    fn counted(&self, holder: Holder, amount: u64) -> (Holder, u64) {
        (holder, amount.min(self.lanes.amount_max(holder.usage)))
    }
}
