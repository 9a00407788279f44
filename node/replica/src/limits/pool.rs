//! A limited resource that the clients of a member share: bytes of memory, threads, or turns.
//!
//! [`shares`] decides who gets how much and when. This module adds the waiting, the metrics, and the rule
//! that a client loses what it holds without progress.

mod metrics;
mod shares;
mod transfer;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, Once, PoisonError, Weak};
use std::time::{Duration, Instant};

use tokio::sync::oneshot;
use tracing::warn;

use self::metrics::PoolMetrics;
use self::shares::{Grant, Shares, Ticket};
pub use self::transfer::{InTransit, Transfer};
use crate::error::RequestError;
use crate::limits::caller::Caller;
use crate::limits::log_limit::LogLimit;
use crate::metrics::Metrics;

/// Time without progress after which a transfer gives way to another client.
const STALL_BESIDE_OTHERS_MAX: Duration = Duration::from_secs(3);
/// Time without progress after which a transfer gives way to its own client's requests. Long enough for
/// hundreds of large messages that share one slow connection.
pub const STALL_MAX: Duration = Duration::from_secs(30);
/// Interval at which stalled transfers are looked for.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A resource that clients share.
#[derive(Debug)]
pub struct Pool {
    name: &'static str,
    /// A larger amount counts as this much.
    counted_max: u64,
    /// Whether a transfer ends after [`STALL_MAX`] although nobody waits.
    is_impatient: bool,
    metrics: PoolMetrics,
    logged: LogLimit,
    checking: Once,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    shares: Shares<oneshot::Sender<Held>>,
    /// The amounts whose release depends on a client, by the numbers of their grants.
    transfers: BTreeMap<(Caller, u64), (u64, Arc<Transfer>)>,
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
        Self::new(name, Shares::divided(size), metrics)
    }

    /// Creates a pool of something that the member gives back soon. One client may take all of it, and
    /// waiting clients take turns.
    #[must_use]
    pub fn in_turns(name: &'static str, size: u64, metrics: &Metrics) -> Self {
        Self::new(name, Shares::undivided(size), metrics)
    }

    fn new(name: &'static str, shares: Shares<oneshot::Sender<Held>>, metrics: &Metrics) -> Self {
        Self {
            name,
            counted_max: shares.amount_max(),
            is_impatient: false,
            metrics: PoolMetrics::new(name, shares.size(), metrics),
            logged: LogLimit::default(),
            checking: Once::new(),
            state: Mutex::new(State {
                shares,
                transfers: BTreeMap::new(),
            }),
        }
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

    /// Returns the most that one amount counts for.
    #[must_use]
    pub fn counted_max(&self) -> u64 {
        self.counted_max
    }

    /// Takes `amount` if `caller` may have it now.
    #[must_use]
    pub fn try_take(self: &Arc<Self>, caller: Caller, amount: u64) -> Option<Held> {
        let amount = amount.min(self.counted_max);
        let grant = self.lock().shares.try_take(caller, amount)?;
        Some(self.hold(grant))
    }

    /// Takes `amount` for a caller that can't wait. Stalled transfers of others give way.
    ///
    /// # Errors
    /// [`RequestError::PoolFull`].
    pub fn take_now(self: &Arc<Self>, caller: Caller, amount: u64) -> Result<Held, RequestError> {
        let retry = || {
            let wanted = (caller, amount.min(self.counted_max));
            self.drop_stalled(Instant::now(), Some(wanted));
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
        let amount = amount.min(self.counted_max);
        let ticket = self.change(|state| state.shares.enqueue(caller, amount, sender));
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
        let grant = self.lock().shares.overdraw(caller, amount);
        let held = self.hold(grant);
        while let Some(transfer) = self.next_to_overflow() {
            self.drop_transfer(&transfer);
        }
        held
    }

    fn next_to_overflow(&self) -> Option<Arc<Transfer>> {
        let mut state = self.lock();
        let caller = state.shares.largest_holder_if_overdrawn()?;
        let now = Instant::now();
        let transfers = state.transfers.range((caller, 0)..=(caller, u64::MAX));
        let (&key, _) = transfers.max_by_key(|(_, (_, transfer))| transfer.stalled_for(now))?;
        state.transfers.remove(&key).map(|(_, transfer)| transfer)
    }

    /// Counts and logs a refusal, and returns its error.
    pub fn refuse(&self) -> RequestError {
        self.metrics.shortages.inc();
        self.count_refusal();
        RequestError::PoolFull(self.name)
    }

    /// Counts and logs a refusal that is no new shortage of this pool.
    pub fn count_refusal(&self) {
        self.metrics.refused.inc();
        if self.logged.allows("refused") {
            warn!(
                pool = self.name,
                "a request was refused because a resource pool is exhausted; --pool-memory-bytes sets the size of \
                 the memory pools"
            );
        }
    }

    /// Ends the transfers that have stalled for too long. `wanted` is a request that isn't queued.
    pub(crate) fn drop_stalled(&self, now: Instant, wanted: Option<(Caller, u64)>) {
        for transfer in self.choose_stalled(now, wanted) {
            self.drop_transfer(&transfer);
        }
    }

    fn choose_stalled(&self, now: Instant, wanted: Option<(Caller, u64)>) -> Vec<Arc<Transfer>> {
        let State { shares, transfers } = &*self.lock();
        let lacking = shares.lacking_room(wanted);
        let mut missing: u64 = lacking.iter().map(|(_, amount)| amount).sum();
        let mut stalled: Vec<_> = (transfers.iter())
            .map(|((caller, _), (amount, transfer))| {
                (transfer.stalled_for(now), *caller, *amount, transfer)
            })
            .filter(|(time, ..)| *time >= STALL_BESIDE_OTHERS_MAX)
            .collect();
        stalled.sort_by_key(|(time, ..)| std::cmp::Reverse(*time));
        let mut chosen = Vec::new();
        for (time, caller, amount, transfer) in stalled {
            let hinders_others = missing > 0 && lacking.iter().any(|(other, _)| *other != caller);
            let is_overdue = time >= STALL_MAX && (self.is_impatient || shares.is_waiting(caller));
            if hinders_others || is_overdue {
                missing = missing.saturating_sub(amount);
                chosen.push(Arc::clone(transfer));
            }
        }
        chosen
    }

    /// The pool must not be locked, since the transfer gives back what it holds.
    fn drop_transfer(&self, transfer: &Transfer) {
        if !transfer.end() {
            return;
        }
        self.metrics.dropped.inc();
        if self.logged.allows("dropped") {
            warn!(
                pool = self.name,
                "cancelling a request whose client holds memory and makes no progress"
            );
        }
    }

    fn hold(self: &Arc<Self>, grant: Grant) -> Held {
        self.metrics.used.inc_by(grant.amount.cast_signed());
        Held {
            pool: Arc::clone(self),
            grant,
        }
    }

    /// Changes the state, and then serves the waiters whose turn has come.
    fn change<T>(self: &Arc<Self>, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.lock();
        let result = change(&mut state);
        let served = state.shares.serve();
        drop(state);
        for (grant, waiter) in served {
            // A waiter that has just left gives its part back.
            let _ = waiter.send(self.hold(grant));
        }
        result
    }

    /// No code panics while it holds the lock, so a poisoned lock is still consistent.
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Held {
    /// Changes the amount if the caller may have that much now. A smaller amount is always granted.
    #[must_use]
    pub fn try_resize(&mut self, amount: u64) -> bool {
        let (before, amount) = (self.grant.amount, amount.min(self.pool.counted_max));
        let grant = &mut self.grant;
        let is_granted = amount == before
            || self
                .pool
                .change(|state| state.shares.try_resize(grant, amount));
        let added = self.grant.amount.cast_signed() - before.cast_signed();
        self.pool.metrics.used.inc_by(added);
        is_granted
    }

    /// Returns the amount that is held.
    #[must_use]
    pub fn amount(&self) -> u64 {
        self.grant.amount
    }

    /// Gives back all but `amount`.
    #[must_use]
    pub fn shrink_to(mut self, amount: u64) -> Self {
        let _granted = self.try_resize(amount.min(self.grant.amount));
        self
    }

    /// Notes that this part is given back only when `transfer` gets on, so that the pool can end a stalled
    /// one. Must be called in a Tokio runtime.
    pub fn depends_on(&self, transfer: &Arc<Transfer>) {
        let Self { pool, grant } = self;
        let entry = (grant.amount, Arc::clone(transfer));
        let key = (grant.caller, grant.number);
        pool.lock().transfers.insert(key, entry);
        pool.checking.call_once(|| {
            tokio::spawn(check_regularly(Arc::downgrade(pool)));
        });
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        let Self { pool, grant } = self;
        pool.metrics.used.dec_by(grant.amount.cast_signed());
        pool.change(|state| {
            state.transfers.remove(&(grant.caller, grant.number));
            state.shares.release(grant);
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
        let unserved = self.pool.change(|state| state.shares.cancel(self.ticket));
        if unserved.is_some() {
            self.pool.count_refusal();
        }
    }
}

async fn check_regularly(pool: Weak<Pool>) {
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let Some(pool) = pool.upgrade() else {
            return;
        };
        pool.drop_stalled(Instant::now(), None);
    }
}

#[cfg(test)]
mod pool_test;
