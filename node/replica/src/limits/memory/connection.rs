//! The memory of one client connection.
//!
//! A connection that finds no memory may belong to root or to a probe, which only its requests can show. It waits for a
//! turn as a *guest*: it is served for a moment, and stays only if it gets memory meanwhile.

use std::sync::{Arc, OnceLock};

use tokio_util::sync::CancellationToken;

use super::clients::ClientMemory;
use super::uses::{CONNECTION_BYTES, MemoryUse, TLS_BYTES};
use crate::error::RequestError;
use crate::limits::caller::{Caller, User};
use crate::limits::pool::Held;

/// The memory of one client connection. Dropping it gives the memory back.
#[derive(Debug)]
pub struct ConnectionMemory {
    clients: Arc<ClientMemory>,
    caller: Caller,
    bytes: OnceLock<u64>,
    origin: OnceLock<User>,
    held: OnceLock<Held>,
    evicted: CancellationToken,
}

impl ConnectionMemory {
    /// Returns `None` if the memory is not limited.
    #[must_use]
    pub fn new(clients: &Arc<ClientMemory>, caller: Caller) -> Option<Self> {
        let evicted = CancellationToken::new();
        (clients.limited.as_ref()?.connections()).insert(caller.of(User::NONE), evicted.clone());
        Some(Self {
            clients: Arc::clone(clients),
            caller,
            bytes: OnceLock::new(),
            origin: OnceLock::new(),
            held: OnceLock::new(),
            evicted,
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

    /// Returns the signal that the connection must close at once, since the stored data needs its memory.
    #[must_use]
    pub fn evicted(&self) -> &CancellationToken {
        &self.evicted
    }
}

impl Drop for ConnectionMemory {
    fn drop(&mut self) {
        if let Some(limited) = &self.clients.limited {
            limited.connections().remove(&self.caller.of(User::NONE));
        }
    }
}
