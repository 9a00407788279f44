//! Decides after which response a watch stream may end, when its connection has been sent away.
//!
//! A stream must end right after a progress notification for all its watchers, or a quiet one would resume at a
//! revision that may be compacted. Applications take such a notification only if they have asked for it.

use std::time::Duration;

use raftery_watch::{NO_WATCH_ID, WatchContent, WatchResponse};
use tokio::time::Instant;

use crate::server::stream_move::Resumption;

/// A stream moves only after so long without a new watcher. Go's client resumes its watchers one by one, and could
/// otherwise never reach the last ones.
pub(super) const SETTLED_AFTER: Duration = Duration::from_secs(1);

/// The requests and responses of one stream, as far as they decide whether it may move.
pub(super) struct WatchDeparture {
    resumption: Resumption,
    /// A watcher without `progress_notify` was created at some time.
    has_plain_watcher: bool,
    has_requested_progress: bool,
    last_create: Instant,
    /// No event up to this revision may be delivered again.
    delivered: i64,
}

/// The decision on one response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Delivery {
    Send,
    SendAndEnd,
    /// The member has requested this notification, but the stream can't move after it.
    Drop,
}

impl WatchDeparture {
    pub(super) fn new(resumption: Resumption, now: Instant) -> Self {
        Self {
            resumption,
            has_plain_watcher: false,
            has_requested_progress: false,
            last_create: now,
            delivered: 0,
        }
    }

    /// Must be called before the watcher is created.
    pub(super) fn on_create(&mut self, wants_progress: bool, now: Instant) {
        self.has_plain_watcher |= !wants_progress;
        self.last_create = now;
    }

    pub(super) fn on_progress_request(&mut self) {
        self.has_requested_progress = true;
    }

    /// Returns true if the member may request a notification itself. Other streams can only move after one that
    /// their client has requested.
    pub(super) fn may_request_progress(&self) -> bool {
        !self.has_plain_watcher
    }

    pub(super) fn on_response(
        &mut self,
        response: &WatchResponse,
        now: Instant,
        is_move_due: impl FnOnce() -> bool,
    ) -> Delivery {
        if !matches!(response.content, WatchContent::Progress) {
            self.delivered = self.delivered.max(response.revision);
            return Delivery::Send;
        }
        if response.watch_id != NO_WATCH_ID {
            return Delivery::Send;
        }
        let is_expected = self.has_requested_progress || !self.has_plain_watcher;
        let repeats_events =
            self.resumption == Resumption::AtNotification && response.revision <= self.delivered;
        let is_settled = now >= self.last_create + SETTLED_AFTER;
        if is_expected && is_settled && !repeats_events && is_move_due() {
            Delivery::SendAndEnd
        } else if self.has_requested_progress {
            Delivery::Send
        } else {
            Delivery::Drop
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a stream whose watcher was created at revision 5, and a time at which it has settled.
    fn stream(resumption: Resumption, wants_progress: bool) -> (WatchDeparture, Instant) {
        let now = Instant::now();
        let mut stream = WatchDeparture::new(resumption, now);
        stream.on_create(wants_progress, now);
        let created = WatchResponse {
            watch_id: 0,
            revision: 5,
            content: WatchContent::Created,
        };
        assert_eq!(stream.on_response(&created, now, || true), Delivery::Send);
        (stream, now + SETTLED_AFTER)
    }

    fn progress(revision: i64) -> WatchResponse {
        WatchResponse {
            watch_id: NO_WATCH_ID,
            revision,
            content: WatchContent::Progress,
        }
    }

    #[test]
    fn a_plain_watcher_moves_only_after_its_own_request() {
        let (mut stream, now) = stream(Resumption::AfterNotification, false);
        assert!(!stream.may_request_progress());
        let unrequested = stream.on_response(&progress(6), now, || true);
        assert_eq!(unrequested, Delivery::Drop);
        stream.on_progress_request();
        let staying = stream.on_response(&progress(6), now, || false);
        let moving = stream.on_response(&progress(6), now, || true);
        assert_eq!((staying, moving), (Delivery::Send, Delivery::SendAndEnd));
    }

    #[test]
    fn an_old_client_never_moves_at_a_delivered_revision() {
        for (resumption, revision, expected) in [
            (Resumption::AtNotification, 5, Delivery::Drop),
            (Resumption::AtNotification, 6, Delivery::SendAndEnd),
            (Resumption::AfterNotification, 5, Delivery::SendAndEnd),
        ] {
            let (mut stream, now) = stream(resumption, true);
            assert!(stream.may_request_progress());
            let delivery = stream.on_response(&progress(revision), now, || true);
            assert_eq!(delivery, expected, "{resumption:?} at {revision}");
        }
    }

    #[test]
    fn a_stream_stays_while_its_client_adds_watchers() {
        let (mut stream, now) = stream(Resumption::AfterNotification, true);
        stream.on_create(true, now);
        let delivery = stream.on_response(&progress(6), now, || true);
        assert_eq!(delivery, Delivery::Drop);
    }
}
