//! The bandwidth of a node, which all its connections share as on a network card with fair queueing.
//!
//! A connection books the time for one small piece, and waits until that time has passed before it
//! books the next. So busy connections take turns, and a heartbeat waits for one piece of each.

use std::num::NonZeroU64;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::time::Instant;

/// A piece occupies a line for 5 ms. Shorter turns would cost more CPU time.
const PIECES_PER_SECOND: u64 = 200;
/// How much unused time a line makes up for. Without it, each late timer would cost bandwidth.
const BURST: Duration = Duration::from_millis(20);

/// The network card of one node.
#[derive(Default)]
pub(super) struct Card {
    pub(super) sending: Line,
    pub(super) receiving: Line,
}

/// One direction of a card. It has no limit at first.
#[derive(Default)]
pub(super) struct Line {
    limit: Mutex<Option<Limit>>,
}

struct Limit {
    bytes_per_second: NonZeroU64,
    /// Time at which the last booked piece has passed.
    free_at: Instant,
}

impl Line {
    pub(super) fn set(&self, bytes_per_second: Option<NonZeroU64>) {
        *self.limit() = bytes_per_second.map(|bytes_per_second| Limit {
            bytes_per_second,
            free_at: Instant::now(),
        });
    }

    fn piece_bytes(&self) -> usize {
        self.limit().as_ref().map_or(usize::MAX, |limit| {
            limit.bytes_per_second.get().div_ceil(PIECES_PER_SECOND) as usize
        })
    }

    /// Returns the time at which these bytes have passed, or `None` if the line has no limit.
    fn book(&self, bytes: usize, now: Instant) -> Option<Instant> {
        let mut limit = self.limit();
        let limit = limit.as_mut()?;
        let seconds = bytes as f64 / limit.bytes_per_second.get() as f64;
        limit.free_at = limit.free_at.max(now - BURST) + Duration::from_secs_f64(seconds);
        Some(limit.free_at)
    }

    fn limit(&self) -> MutexGuard<'_, Option<Limit>> {
        let limit = self.limit.lock();
        limit.expect("no thread panics while it holds the lock")
    }
}

/// The cards that bytes pass from one node to another.
#[derive(Clone)]
pub(super) struct Cards {
    pub(super) sender: Arc<Card>,
    pub(super) receiver: Arc<Card>,
}

impl Cards {
    /// Returns the most bytes that a connection may send in one turn.
    pub(super) fn piece_bytes(&self) -> usize {
        let sending = self.sender.sending.piece_bytes();
        sending.min(self.receiver.receiving.piece_bytes())
    }

    /// Waits until a piece has passed both cards.
    pub(super) async fn pass(&self, bytes: usize) {
        let now = Instant::now();
        let sent = self.sender.sending.book(bytes, now);
        let received = self.receiver.receiving.book(bytes, now);
        if let Some(passed) = sent.max(received).filter(|passed| *passed > now) {
            tokio::time::sleep_until(passed).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn pieces_pass_in_the_order_of_their_booking() {
        let line = Line::default();
        let now = Instant::now() + SECOND * 3600;
        assert_eq!(line.book(1000, now), None);
        line.set(NonZeroU64::new(1000));
        // Of the idle hour, only the burst counts.
        assert_eq!(line.book(1000, now), Some(now - BURST + SECOND));
        assert_eq!(line.book(2000, now), Some(now - BURST + SECOND * 3));
        line.set(None);
        assert_eq!(line.book(1000, now), None);
    }

    #[test]
    fn the_slower_card_decides_the_size_of_pieces() {
        let cards = Cards {
            sender: Arc::default(),
            receiver: Arc::default(),
        };
        cards.sender.receiving.set(NonZeroU64::new(1));
        assert_eq!(cards.piece_bytes(), usize::MAX, "the other direction");
        cards.sender.sending.set(NonZeroU64::new(1_000_000));
        assert_eq!(cards.piece_bytes(), 5000);
        cards.receiver.receiving.set(NonZeroU64::new(1));
        assert_eq!(cards.piece_bytes(), 1);
    }
}
