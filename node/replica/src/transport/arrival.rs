//! Follows the bytes of a peer's stream as they arrive. On a slow link, a frame can take many seconds.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Counts the pieces in which the body of a request arrives. It is an extension of the request.
#[derive(Clone, Debug, Default)]
pub struct Arrival(Arc<AtomicU64>);

impl Arrival {
    /// Called for each piece.
    pub fn count_piece(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn pieces(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}
