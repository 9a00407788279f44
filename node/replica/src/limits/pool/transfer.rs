//! Memory whose release depends on a client: a request that it sends, or answers that it reads.
//!
//! The HTTP library doesn't run a call while its client takes nothing, so the call can't free its own memory.
//! It keeps the memory in an [`InTransit`], where a pool can reach it.

use std::sync::{Arc, OnceLock, Weak};
use std::task::Poll;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// The progress of one call, as pools see it.
#[derive(Debug, Default)]
pub struct Transfer {
    /// Since when it is the client's turn. `None` while the client waits for the member.
    stalled_since: Mutex<Option<Instant>>,
    content: OnceLock<Weak<dyn Discard>>,
    /// See [`InTransit::share_progress_of`].
    connection: OnceLock<Arc<Transfer>>,
}

impl Transfer {
    pub(super) fn stalled_for(&self, now: Instant) -> Duration {
        let own = self
            .stalled_since
            .lock()
            .map_or(Duration::ZERO, |it| now.duration_since(it));
        (self.connection.get()).map_or(own, |it| own.min(it.stalled_for(now)))
    }

    /// Drops the content. Returns false if there is none, or if it is advancing right now.
    pub(super) fn end(&self) -> bool {
        let content = self.content.get().and_then(Weak::upgrade);
        content.is_some_and(|content| content.discard())
    }
}

trait Discard: Send + Sync {
    fn discard(&self) -> bool;
}

impl<T: Send> Discard for Mutex<Option<T>> {
    fn discard(&self) -> bool {
        let content = self.try_lock().and_then(|mut content| content.take());
        content.is_some()
    }
}

/// The content of a transfer, until a pool ends it.
#[derive(Debug)]
pub struct InTransit<T> {
    transfer: Arc<Transfer>,
    content: Arc<Mutex<Option<T>>>,
}

impl<T: Send + 'static> InTransit<T> {
    /// Sets the content of a transfer that has none yet. It is the client's turn.
    #[must_use]
    pub fn new(transfer: Arc<Transfer>, content: T) -> Self {
        let content = Arc::new(Mutex::new(Some(content)));
        let weak = Arc::downgrade(&content);
        transfer.content.get_or_init(|| weak);
        *transfer.stalled_since.lock() = Some(Instant::now());
        Self { transfer, content }
    }

    /// Notes that the client has made progress, and calls `step`. If that is ready, it is the client's turn
    /// again. Returns `None` if a pool has ended the transfer.
    pub fn advance<R>(&self, step: impl FnOnce(&mut T) -> Poll<R>) -> Option<Poll<R>> {
        let mut content = self.content.lock();
        let result = step(content.as_mut()?);
        *self.transfer.stalled_since.lock() = result.is_ready().then(Instant::now);
        Some(result)
    }

    /// Also counts the progress of a connection that carries nothing else.
    pub fn share_progress_of(&self, connection: &Arc<Transfer>) {
        self.transfer
            .connection
            .get_or_init(|| Arc::clone(connection));
    }

    /// Completes the transfer. Returns `None` if a pool has ended it.
    #[must_use]
    pub fn finish(self) -> Option<T> {
        *self.transfer.stalled_since.lock() = None;
        self.content.lock().take()
    }
}
