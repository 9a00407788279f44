//! A limited resource that the clients of a member share: bytes of memory, threads, or turns.
//!
//! [`lanes`] decides who gets how much, and [`shares`] when. This module adds the waiting, the metrics, and the rule
//! that a client loses what it holds without progress.

mod lanes;
mod metrics;
mod shares;
mod transfer;

use std::collections::BTreeMap;
use std::sync::{Arc, Once, Weak};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tracing::warn;

pub(super) use self::lanes::{Ceiling, Sizes};
use self::lanes::{Grant, Holder};
use self::metrics::PoolMetrics;
use self::shares::{Shares, Ticket};
pub use self::transfer::{InTransit, Transfer};
use crate::error::RequestError;
use crate::limits::caller::{Caller, User};
use crate::limits::log_limit::LogLimit;
use crate::metrics::Metrics;

/// Time without progress after which a transfer gives way to another client.
pub(super) const STALL_BESIDE_OTHERS_MAX: Duration = Duration::from_secs(3);
/// Time without progress after which a transfer gives way to its own client's requests. Long enough for
/// hundreds of large messages that share one slow connection.
pub const STALL_MAX: Duration = Duration::from_secs(30);
/// Interval at which stalled transfers are looked for.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A resource that clients share, or one use of it.
#[derive(Debug)]
pub struct Pool {
    name: &'static str,
    resource: Arc<Resource>,
    /// The position in [`Sizes::uses`].
    usage: usize,
    /// How much of the resource an amount of one takes.
    unit: u64,
    /// A larger amount counts as this much.
    counted_max: u64,
    /// Whether a transfer ends after [`STALL_MAX`] although nobody waits.
    is_impatient: bool,
    metrics: PoolMetrics,
    logged: LogLimit,
}

/// The state of one pool, or of several that borrow from each other.
#[derive(derive_more::Debug)]
#[debug("Resource")]
pub(super) struct Resource {
    state: Mutex<State>,
    checking: Once,
}

struct State {
    shares: Shares<(Arc<Pool>, oneshot::Sender<Held>)>,
    /// The amounts whose release depends on a client, by the numbers of their grants.
    transfers: BTreeMap<(Holder, u64), Dependent>,
}

#[derive(Clone)]
struct Dependent {
    pool: Arc<Pool>,
    amount: u64,
    transfer: Arc<Transfer>,
}

/// A part of a pool. Dropping it gives it back.
#[derive(Debug)]
pub struct Held {
    pool: Arc<Pool>,
    grant: Grant,
}

impl Pool {
    /// Creates a pool of something that clients can keep for long. Each leaves room for others.
    #[must_use]
    pub fn shared(name: &'static str, size: u64, metrics: &Metrics) -> Self {
        Self::alone(name, size, size / 4, metrics)
    }

    /// Creates a pool of something that the member gives back soon. One client may take all of it, and
    /// waiting clients take turns.
    #[must_use]
    pub fn in_turns(name: &'static str, size: u64, metrics: &Metrics) -> Self {
        Self::alone(name, size, 0, metrics)
    }

    fn alone(name: &'static str, size: u64, reserve: u64, metrics: &Metrics) -> Self {
        let sizes = Sizes {
            common: size - reserve,
            uses: vec![(Ceiling::Sixteenths(16), reserve)],
            ..Sizes::default()
        };
        Self::part_of(&Resource::new(sizes), 0, name, 1, metrics)
    }

    pub(super) fn part_of(
        resource: &Arc<Resource>,
        usage: usize,
        name: &'static str,
        unit: u64,
        metrics: &Metrics,
    ) -> Self {
        let pool = Self {
            name,
            resource: Arc::clone(resource),
            usage,
            unit,
            counted_max: u64::MAX / unit,
            is_impatient: false,
            metrics: PoolMetrics::new(name, metrics),
            logged: LogLimit::default(),
        };
        pool.report_size();
        pool
    }

    pub(super) fn report_size(&self) {
        let size = self.resource.state.lock().shares.lanes.size(self.usage) / self.unit;
        self.metrics.size.set(size.try_into().unwrap_or(i64::MAX));
    }

    /// Counts larger amounts as `amount`.
    #[must_use]
    pub fn counting_at_most(mut self, amount: u64) -> Self {
        self.counted_max = self.counted_max.min(amount);
        self
    }

    /// Ends transfers after [`STALL_MAX`] without progress, even if nobody waits.
    #[must_use]
    pub fn impatient(mut self) -> Self {
        self.is_impatient = true;
        self
    }

    /// Returns the most that one amount counts for now.
    #[must_use]
    pub fn counted_max(&self) -> u64 {
        (self
            .resource
            .state
            .lock()
            .shares
            .lanes
            .amount_max(self.usage)
            / self.unit)
            .min(self.counted_max)
    }

    /// Returns how many requests were refused or dropped so far.
    #[must_use]
    pub fn refusals(&self) -> u64 {
        self.metrics.refused.get() + self.metrics.dropped.get()
    }

    /// Returns true if clients could hold twice as much as they do.
    #[must_use]
    pub fn is_half_free(&self) -> bool {
        self.metrics.used.get().cast_unsigned() <= self.counted_max() / 2
    }

    /// Takes `amount` if `caller` may have it now.
    #[must_use]
    pub fn try_take(self: &Arc<Self>, caller: Caller, amount: u64) -> Option<Held> {
        let (holder, amount) = self.claim(caller, amount);
        let grant = self.resource.state.lock().shares.try_take(holder, amount)?;
        Some(self.hold(grant))
    }

    /// Takes `amount` for a caller that can't wait. Stalled transfers of others give way.
    ///
    /// # Errors
    /// [`RequestError::PoolFull`].
    pub fn take_now(self: &Arc<Self>, caller: Caller, amount: u64) -> Result<Held, RequestError> {
        let retry = || {
            self.drop_stalled(Instant::now(), Some((caller, amount)));
            self.try_take(caller, amount)
        };
        let held = self.try_take(caller, amount).or_else(retry);
        held.ok_or_else(|| self.refuse())
    }

    /// Waits until `caller` may have `amount`. A caller that stops waiting counts as refused.
    pub async fn take(self: &Arc<Self>, caller: Caller, amount: u64) -> Held {
        if let Some(held) = self.try_take(caller, amount) {
            return held;
        }
        let (sender, granted) = oneshot::channel();
        let ((holder, amount), waiter) = (self.claim(caller, amount), (Arc::clone(self), sender));
        let ticket = self
            .resource
            .change(|state| state.shares.enqueue(holder, amount, waiter));
        self.metrics.waiting.inc();
        self.metrics.shortages.inc();
        let _waiting = Waiting { pool: self, ticket };
        granted
            .await
            .expect("a waiter stays queued until it is served")
    }

    /// Like [`Pool::take`], with a limit on the time.
    ///
    /// # Errors
    /// [`RequestError::PoolFull`].
    pub async fn take_within(
        self: &Arc<Self>,
        caller: Caller,
        amount: u64,
        timeout: Duration,
    ) -> Result<Held, RequestError> {
        let held = tokio::time::timeout(timeout, self.take(caller, amount)).await;
        held.map_err(|_| RequestError::PoolFull(self.name))
    }

    /// Counts memory that is in use already. If the pool overflows, the client that holds most loses the
    /// transfers that have stalled longest.
    #[must_use]
    pub fn take_anyway(self: &Arc<Self>, caller: Caller, amount: u64) -> Held {
        let (holder, _) = self.claim(caller, amount);
        let grant = self
            .resource
            .state
            .lock()
            .shares
            .lanes
            .overdraw(holder, amount * self.unit);
        let held = self.hold(grant);
        while let Some(transfer) = self.next_to_overflow() {
            self.drop_transfer(&transfer);
        }
        held
    }

    fn next_to_overflow(&self) -> Option<Arc<Transfer>> {
        let mut state = self.resource.state.lock();
        let holder = state.shares.lanes.largest_holder_if_overdrawn(self.usage)?;
        let now = Instant::now();
        let transfers = state.transfers.range((holder, 0)..=(holder, u64::MAX));
        let (&key, _) = transfers.max_by_key(|(_, it)| it.transfer.stalled_for(now))?;
        state.transfers.remove(&key).map(|it| it.transfer)
    }

    /// Counts and logs a refusal, and returns its error.
    pub fn refuse(&self) -> RequestError {
        self.metrics.shortages.inc();
        self.log_refusal(self.metrics.is_memory);
        RequestError::PoolFull(self.name)
    }

    /// Counts and logs a refusal that is no new shortage of this pool.
    pub fn count_refusal(&self) {
        self.log_refusal(false);
    }

    fn log_refusal(&self, lacks_memory: bool) {
        self.metrics.refused.inc();
        if lacks_memory && self.logged.allows("memory") {
            warn!(
                pool = self.name,
                "not enough memory: a client was refused; raise the memory limit or --pool-memory-bytes"
            );
        } else if !lacks_memory && self.logged.allows("refused") {
            warn!(
                pool = self.name,
                "a request was refused because a resource pool is exhausted"
            );
        }
    }

    /// Ends the transfers that have stalled for too long. `wanted` is a request that isn't queued.
    pub(crate) fn drop_stalled(&self, now: Instant, wanted: Option<(Caller, u64)>) {
        let wanted = wanted.map(|(caller, amount)| self.claim(caller, amount));
        self.resource.drop_stalled(now, wanted);
    }

    /// Returns the user of each connection that waits for the resource.
    pub(super) fn waiting_users(&self) -> Vec<User> {
        (self
            .resource
            .state
            .lock()
            .shares
            .waiting()
            .map(|it| it.caller.user()))
        .collect()
    }

    pub(super) fn count_drop(&self) {
        self.metrics.dropped.inc();
    }

    /// The pool must not be locked, since the transfer gives back what it holds.
    fn drop_transfer(&self, transfer: &Transfer) {
        if !transfer.end() {
            return;
        }
        self.count_drop();
        if self.logged.allows("dropped") {
            warn!(
                pool = self.name,
                "cancelling a request whose client holds memory and makes no progress"
            );
        }
    }

    fn hold(self: &Arc<Self>, grant: Grant) -> Held {
        self.metrics
            .used
            .inc_by((grant.amount / self.unit).cast_signed());
        Held {
            pool: Arc::clone(self),
            grant,
        }
    }

    fn claim(&self, caller: Caller, amount: u64) -> (Holder, u64) {
        let usage = self.usage;
        (
            Holder { usage, caller },
            amount.min(self.counted_max) * self.unit,
        )
    }
}

impl Resource {
    pub(super) fn new(sizes: Sizes) -> Arc<Self> {
        Arc::new(Self {
            state: Mutex::new(State {
                shares: Shares::new(sizes),
                transfers: BTreeMap::new(),
            }),
            checking: Once::new(),
        })
    }

    pub(super) fn resize(&self, sizes: Sizes) {
        self.change(|state| state.shares.lanes.sizes = sizes);
    }

    pub(super) fn held(&self) -> u64 {
        self.state.lock().shares.lanes.held()
    }

    pub(super) fn connections_beyond(
        &self,
        amount: u64,
        goes_first: &dyn Fn(Caller) -> bool,
    ) -> Vec<Caller> {
        self.state
            .lock()
            .shares
            .lanes
            .connections_beyond(amount, goes_first)
    }

    fn drop_stalled(&self, now: Instant, wanted: Option<(Holder, u64)>) {
        for Dependent { pool, transfer, .. } in self.choose_stalled(now, wanted) {
            pool.drop_transfer(&transfer);
        }
    }

    /// Ends the transfers that have stalled longest, but at least for `stall_min`, until they have held `amount`.
    pub(super) fn reclaim(&self, now: Instant, mut amount: u64, stall_min: Duration) {
        let stalled_for = |it: &Dependent| it.transfer.stalled_for(now);
        let is_stalled = |it: &&Dependent| stalled_for(it) >= stall_min;
        let mut stalled = Vec::from_iter(
            self.state
                .lock()
                .transfers
                .values()
                .filter(is_stalled)
                .cloned(),
        );
        stalled.sort_by_cached_key(stalled_for);
        while let Some(longest) = stalled.pop().filter(|_| amount > 0) {
            amount = amount.saturating_sub(longest.amount);
            longest.pool.drop_transfer(&longest.transfer);
        }
    }

    fn choose_stalled(&self, now: Instant, wanted: Option<(Holder, u64)>) -> Vec<Dependent> {
        let State { shares, transfers } = &*self.state.lock();
        let mut lacking = shares.lacking_room(wanted);
        let mut stalled: Vec<_> = (transfers.iter())
            .map(|((holder, _), it)| (it.transfer.stalled_for(now), *holder, it))
            .filter(|(time, ..)| *time >= STALL_BESIDE_OTHERS_MAX)
            .collect();
        stalled.sort_by_key(|(time, ..)| std::cmp::Reverse(*time));
        let mut chosen = Vec::new();
        for (time, holder, dependent) in stalled {
            let mut freed = dependent.amount;
            for (other, missing, is_for_any_use) in &mut lacking {
                if other.caller != holder.caller && (*is_for_any_use || other.usage == holder.usage)
                {
                    let part = freed.min(*missing);
                    (freed, *missing) = (freed - part, *missing - part);
                }
            }
            let is_overdue =
                time >= STALL_MAX && (dependent.pool.is_impatient || shares.is_waiting(holder));
            if freed < dependent.amount || is_overdue {
                chosen.push(dependent.clone());
            }
        }
        chosen
    }

    /// Changes the state, and then serves the waiters whose turn has come.
    fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state.lock();
        let result = change(&mut state);
        let served = state.shares.serve();
        drop(state);
        for (grant, (pool, waiter)) in served {
            // A waiter that has just left gives its part back.
            let _ = waiter.send(pool.hold(grant));
        }
        result
    }
}

impl Held {
    /// Changes the amount if the caller may have that much now. A smaller amount is always granted.
    #[must_use]
    pub fn try_resize(&mut self, amount: u64) -> bool {
        let before = self.amount();
        let Self { pool, grant } = self;
        let (_, amount) = pool.claim(grant.holder.caller, amount);
        let is_granted = amount == grant.amount
            || pool
                .resource
                .change(|state| state.shares.lanes.try_resize(grant, amount));
        let added = self.amount().cast_signed() - before.cast_signed();
        self.pool.metrics.used.inc_by(added);
        is_granted
    }

    /// Returns the amount that is held.
    #[must_use]
    pub fn amount(&self) -> u64 {
        self.grant.amount / self.pool.unit
    }

    /// Gives back all but `amount`.
    #[must_use]
    pub fn shrink_to(mut self, amount: u64) -> Self {
        let _granted = self.try_resize(amount.min(self.amount()));
        self
    }

    /// Notes that this part is given back only when `transfer` gets on, so that the pool can end a stalled
    /// one. Must be called in a Tokio runtime.
    pub fn depends_on(&self, transfer: &Arc<Transfer>) {
        let Self { pool, grant } = self;
        let entry = Dependent {
            pool: Arc::clone(pool),
            amount: grant.amount,
            transfer: Arc::clone(transfer),
        };
        let key = (grant.holder, grant.number);
        pool.resource.state.lock().transfers.insert(key, entry);
        pool.resource.checking.call_once(|| {
            tokio::spawn(check_regularly(Arc::downgrade(&pool.resource)));
        });
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        let Self { pool, grant } = self;
        pool.metrics
            .used
            .dec_by((grant.amount / pool.unit).cast_signed());
        pool.resource.change(|state| {
            state.transfers.remove(&(grant.holder, grant.number));
            state.shares.lanes.release(grant);
        });
    }
}

/// Takes a waiter out of the queue when its request ends.
struct Waiting<'a> {
    pool: &'a Arc<Pool>,
    ticket: Ticket,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.pool.metrics.waiting.dec();
        let unserved = self
            .pool
            .resource
            .change(|state| state.shares.cancel(self.ticket));
        if unserved.is_some() {
            self.pool.log_refusal(self.pool.metrics.is_memory);
        }
    }
}

async fn check_regularly(resource: Weak<Resource>) {
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let Some(resource) = resource.upgrade() else {
            return;
        };
        resource.drop_stalled(Instant::now(), None);
    }
}

#[cfg(test)]
mod pool_test;
