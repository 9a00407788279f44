//! The turns of connections that have no memory of their own. They live on the headroom, so they are few.

use std::collections::HashSet;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::error::RequestError;
use crate::limits::caller::{Caller, User};
use crate::limits::pool::{Held, Pool};
use crate::metrics::Metrics;

const SERVED_MAX: u64 = 64;
/// One connection may wait for so many bytes of the budget. A longer queue would outlast etcdctl's dial timeout.
const BUDGET_BYTES_PER_WAITER: u64 = 512 << 10;
const WAITING_MAX: u64 = 128;
const DISMISSED_MAX: usize = 1 << 15;

#[derive(Debug)]
pub(super) struct Guests {
    turns: Arc<Pool>,
    /// The origins of guests that were sent away. They keep coming back, so they share one turn.
    dismissed: Mutex<HashSet<User>>,
}

impl Guests {
    pub(super) fn new(metrics: &Metrics) -> Self {
        Self {
            turns: Arc::new(Pool::in_turns("guests", SERVED_MAX, metrics)),
            dismissed: Mutex::default(),
        }
    }

    /// Half of the queue is kept for origins that have nobody in it. A refused client backs off.
    pub(super) async fn turn(
        &self,
        caller: Caller,
        mut origin: User,
        budget_bytes: u64,
    ) -> Result<Held, RequestError> {
        if self.dismissed.lock().contains(&origin) {
            origin = User::NONE;
        }
        let waiting_max = (budget_bytes / BUDGET_BYTES_PER_WAITER).min(WAITING_MAX);
        let waiting = self.turns.waiting_users();
        if waiting.len() as u64 >= waiting_max >> u8::from(waiting.contains(&origin)) {
            return Err(self.turns.refuse());
        }
        Ok(self.turns.take(caller.of(origin), 1).await)
    }

    pub(super) fn note_dismissal(&self, origin: User) {
        let mut dismissed = self.dismissed.lock();
        if dismissed.len() >= DISMISSED_MAX {
            dismissed.clear();
        }
        dismissed.insert(origin);
    }
}
