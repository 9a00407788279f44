//! The memory of one client connection.
//!
//! A connection that finds no memory may belong to root or to a probe, which only its requests can show. It waits for a
//! turn as a *guest*: it is served for a moment, and stays only if it gets memory meanwhile.

use std::sync::{Arc, OnceLock};
use std::task::Poll;
use std::time::Instant;

use tokio_util::sync::{CancellationToken, DropGuard};

use super::clients::{ClientMemory, Signals};
use super::uses::{CONNECTION_BYTES, MemoryUse, TLS_BYTES};
use crate::error::RequestError;
use crate::limits::caller::{Caller, User};
use crate::limits::pool::{Held, InTransit};

/// The memory of one client connection. Dropping it gives the memory back.
#[derive(Debug)]
pub struct ConnectionMemory {
    clients: Arc<ClientMemory>,
    caller: Caller,
    bytes: OnceLock<u64>,
    origin: OnceLock<User>,
    held: OnceLock<Held>,
    signals: Arc<Signals>,
}

/// Memory for the unsent data of a connection. If the connection stalls while others need it, it is evicted.
#[derive(Debug)]
pub struct SocketLoan(Option<InTransit<(Held, DropGuard)>>);

impl ConnectionMemory {
    /// Returns `None` if the memory is not limited.
    #[must_use]
    pub fn new(clients: &Arc<ClientMemory>, caller: Caller) -> Option<Self> {
        let signals = Arc::<Signals>::default();
        (clients.limited.as_ref()?.connections.lock())
            .insert(caller.of(User::NONE), Arc::clone(&signals));
        Some(Self {
            clients: Arc::clone(clients),
            caller,
            bytes: OnceLock::new(),
            origin: OnceLock::new(),
            held: OnceLock::new(),
            signals,
        })
    }

    /// Takes the memory, or else waits for a guest's turn and returns it. Guests of different `origin` take turns.
    ///
    /// # Errors
    /// [`RequestError::PoolFull`] if too many connections wait already.
    pub async fn open(&self, has_tls: bool, origin: &str) -> Result<Option<Held>, RequestError> {
        let bytes = *self
            .bytes
            .get_or_init(|| CONNECTION_BYTES + u64::from(has_tls) * TLS_BYTES);
        if let Ok(held) = self
            .clients
            .pool(MemoryUse::Connections)
            .take_now(self.caller, bytes)
        {
            self.held.get_or_init(|| held);
            return Ok(None);
        }
        let Some(limited) = &self.clients.limited else {
            return Ok(None);
        };
        let origin = *self.origin.get_or_init(|| User::named(origin));
        let turn = limited
            .guests
            .turn(self.caller, origin, limited.budget_bytes())
            .await?;
        self.retry(self.caller);
        Ok(self.is_guest().then_some(turn))
    }

    /// Returns true if the connection is open and has no memory of its own.
    #[must_use]
    pub fn is_guest(&self) -> bool {
        self.held.get().is_none() && self.bytes.get().is_some()
    }

    /// Notes that this guest is sent away, so that other origins go ahead of its next connections.
    pub fn note_dismissal(&self) {
        if let (Some(limited), Some(origin)) = (&self.clients.limited, self.origin.get()) {
            limited.guests.note_dismissal(*origin);
        }
    }

    /// Lets a guest try again, as the user of one of its requests.
    pub fn retry(&self, caller: Caller) {
        if let (None, Some(&bytes)) = (self.held.get(), self.bytes.get())
            && let Some(held) = self
                .clients
                .pool(MemoryUse::Connections)
                .try_take(caller, bytes)
        {
            self.held.get_or_init(|| held);
        }
    }

    /// Borrows memory for unsent data, if it is available now.
    #[must_use]
    pub fn borrow_for_socket(&self, bytes: u64) -> Option<SocketLoan> {
        let pool = self.clients.pool(MemoryUse::SendBuffers);
        let (held, transfer) = (
            pool.try_take(self.caller.of(User::NONE), bytes)?,
            Arc::default(),
        );
        if held.amount() < bytes {
            // The pool is smaller than one loan.
            return None;
        }
        held.depends_on(&transfer);
        let content = (held, self.evicted().clone().drop_guard());
        let loan = SocketLoan(Some(InTransit::new(transfer, content)));
        loan.set_blocked(false);
        Some(loan)
    }

    /// Notes that the connection begins or ceases to wait for its client to read. Stalled ones are evicted first.
    pub fn set_blocked(&self, is_blocked: bool) {
        *self.signals.blocked_since.lock() = is_blocked.then(Instant::now);
    }

    /// Returns the signal that the connection must close at once, since its memory is needed.
    #[must_use]
    pub fn evicted(&self) -> &CancellationToken {
        &self.signals.evicted
    }
}

impl SocketLoan {
    /// Notes that the connection begins or ceases to wait for its client to read.
    pub fn set_blocked(&self, is_blocked: bool) {
        let turn = if is_blocked {
            Poll::Ready(())
        } else {
            Poll::Pending
        };
        let _ = self.0.as_ref().map(|it| it.advance(|_| turn));
    }
}

impl Drop for SocketLoan {
    fn drop(&mut self) {
        if let Some((_, eviction)) = self.0.take().and_then(InTransit::finish) {
            eviction.disarm();
        }
    }
}

impl Drop for ConnectionMemory {
    fn drop(&mut self) {
        if let Some(limited) = &self.clients.limited {
            limited
                .connections
                .lock()
                .remove(&self.caller.of(User::NONE));
        }
    }
}
