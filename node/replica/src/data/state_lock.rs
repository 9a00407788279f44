//! The lock of the replicated state, for threads that may block and for tasks that must not.

use std::cell::Cell;
use std::ops::{Deref, DerefMut};
use std::sync::{Arc, Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard, TryLockError};
use std::time::{Duration, Instant};

use raftery_fs::RealFs;
use raftery_ledger::DecodedRows;
use raftery_state::{LocatedRows, StateError};
use raftery_store::WriteLock;
use tokio::sync::Notify;

use crate::request_threads;

pub(crate) type State = raftery_state::State<RealFs>;

/// How often a task yields to other tasks before a separate thread waits for the lock.
const YIELDS_MAX: usize = 16;
/// Held by the task for which a separate thread waits for the state's lock. Only one thread waits at a
/// time; the other tasks queue here.
static LOCK_WAITER: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

/// Readers get a turn after entries were applied for this long.
pub(crate) const LOCK_TIME_MAX: Duration = Duration::from_millis(5);
/// How long a large write pauses for readers. The lock isn't fair, so they need time to wake up.
const READERS_TURN: Duration = Duration::from_millis(1);
/// How often a large write reports progress. Followers replace a leader that reports none for a second.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);
const NOT_POISONED: &str = "no holder of the lock panics";

/// A read-write lock whose writer can let readers in without letting other writers in.
#[derive(Debug)]
pub(crate) struct StateLock {
    state: RwLock<State>,
    /// Held during the whole of a large write. Always locked before `state`.
    large_write: Mutex<()>,
    /// Wakes the tasks that wait for the end of a large write.
    pub(crate) large_write_ended: Notify,
}

impl StateLock {
    pub(crate) fn new(state: State) -> Self {
        Self {
            state: RwLock::new(state),
            large_write: Mutex::new(()),
            large_write_ended: Notify::new(),
        }
    }

    /// Locks the state for reading. A large write may be under way; see [`WriteLock`].
    pub(crate) fn read(&self) -> RwLockReadGuard<'_, State> {
        self.state.read().expect(NOT_POISONED)
    }

    /// Locks the state for reading once no large write is under way.
    pub(crate) fn read_between_entries(&self) -> RwLockReadGuard<'_, State> {
        let _none = self.large_write.lock().expect(NOT_POISONED);
        self.read()
    }

    /// Locks the state for a short write once no large write is under way.
    pub(crate) fn write(&self) -> RwLockWriteGuard<'_, State> {
        let _none = self.large_write.lock().expect(NOT_POISONED);
        self.state.write().expect(NOT_POISONED)
    }

    /// Like [`StateLock::write`], but returns `None` instead of waiting.
    pub(crate) fn try_write(&self) -> Option<RwLockWriteGuard<'_, State>> {
        let _none = if_free(self.large_write.try_lock())?;
        if_free(self.state.try_write())
    }

    /// Executes a write that may take long. Calls `on_progress` regularly, unless the write hangs.
    pub(crate) fn write_in_steps<T>(
        &self,
        on_progress: &dyn Fn(),
        write: impl FnOnce(LargeWrite<'_>) -> T,
    ) -> T {
        let result = write(LargeWrite {
            _alone: self.large_write.lock().expect(NOT_POISONED),
            held: Held::Shared(self.read()),
            state: &self.state,
            locked_for: Duration::ZERO,
            on_progress,
            reported_at: Cell::new(Instant::now()),
        });
        self.large_write_ended.notify_waiters();
        result
    }
}

/// The lock of a write that takes turns with readers.
pub(crate) struct LargeWrite<'a> {
    state: &'a RwLock<State>,
    held: Held<'a>,
    /// How long earlier guards have locked readers out since the last pause.
    locked_for: Duration,
    on_progress: &'a dyn Fn(),
    reported_at: Cell<Instant>,
    _alone: MutexGuard<'a, ()>,
}

enum Held<'a> {
    Shared(RwLockReadGuard<'a, State>),
    Exclusive(RwLockWriteGuard<'a, State>, Instant),
    /// Only while one guard is exchanged for the other.
    Nothing,
}

impl LargeWrite<'_> {
    /// Returns how long readers were locked out since the last pause.
    fn locked_for(&self) -> Duration {
        match &self.held {
            Held::Exclusive(_, since) => self.locked_for + since.elapsed(),
            Held::Shared(_) | Held::Nothing => self.locked_for,
        }
    }

    fn share(&mut self) {
        self.locked_for = self.locked_for();
        self.held = Held::Nothing;
        self.held = Held::Shared(self.state.read().expect(NOT_POISONED));
    }
}

impl Deref for LargeWrite<'_> {
    type Target = State;

    fn deref(&self) -> &State {
        match &self.held {
            Held::Shared(state) => state,
            Held::Exclusive(state, _) => state,
            Held::Nothing => unreachable!("the state is locked again at once"),
        }
    }
}

impl DerefMut for LargeWrite<'_> {
    fn deref_mut(&mut self) -> &mut State {
        if let Held::Shared(_) = self.held {
            self.held = Held::Nothing;
            self.held = Held::Exclusive(self.state.write().expect(NOT_POISONED), Instant::now());
        }
        match &mut self.held {
            Held::Exclusive(state, _) => state,
            Held::Shared(_) | Held::Nothing => unreachable!("the state was just locked"),
        }
    }
}

impl WriteLock for LargeWrite<'_> {
    fn pause(&mut self) {
        Self::report_progress(self);
        if self.locked_for() > LOCK_TIME_MAX {
            self.share();
            std::thread::sleep(READERS_TURN);
            self.locked_for = Duration::ZERO;
        }
    }

    fn report_progress(lock: &Self) {
        let now = Instant::now();
        if now - lock.reported_at.get() >= PROGRESS_INTERVAL {
            lock.reported_at.set(now);
            (lock.on_progress)();
        }
    }

    fn share_if(&mut self, reads_long: impl FnOnce(&State) -> bool) {
        if matches!(&self.held, Held::Exclusive(state, _) if reads_long(state)) {
            self.share();
        }
    }
}

/// Locks the state for a short read in memory. The runtime's threads must not block on the lock, since
/// they send and receive heartbeats.
pub(crate) async fn lock_for_reading(state: &Arc<StateLock>) -> RwLockReadGuard<'_, State> {
    for _ in 0..YIELDS_MAX {
        if let Some(state) = if_free(state.state.try_read()) {
            return state;
        }
        tokio::task::yield_now().await;
    }
    let _turn = LOCK_WAITER.lock().await;
    loop {
        if let Some(state) = if_free(state.state.try_read()) {
            return state;
        }
        let state = Arc::clone(state);
        // An error means that the runtime is shutting down.
        let _ = request_threads::spawn(move || drop(state.read())).await;
    }
}

fn if_free<G>(locked: Result<G, TryLockError<G>>) -> Option<G> {
    match locked {
        Ok(guard) => Some(guard),
        Err(TryLockError::WouldBlock) => None,
        Err(TryLockError::Poisoned(_)) => unreachable!("no holder of the lock panics"),
    }
}

/// Reads ledger rows from the disk, on a thread that may block.
///
/// # Errors
/// See [`LocatedRows::read`].
pub(crate) async fn read_rows(rows: LocatedRows<RealFs>) -> Result<DecodedRows, StateError> {
    let read = request_threads::spawn(move || rows.read());
    read.await.unwrap_or(Err(StateError::Stopped))
}
