//! Measures how this member serves its clients.

use raftery_raft::{Instant, LogIndex};

use crate::reports::{Service, micros};

#[derive(Debug, Default)]
pub(crate) struct OwnService {
    service: Service,
    /// The oldest confirmed index that isn't applied, and when it was confirmed.
    awaited: Option<(LogIndex, Instant)>,
}

impl OwnService {
    pub(crate) fn on_restarted(&mut self) {
        self.service.has_restarted = true;
    }

    /// The load fades, because the leader's window ends later than this member's.
    pub(crate) fn on_load(&mut self, load: u64) {
        self.service.load = load.max(self.service.load / 2);
    }

    /// Called when the leader has confirmed an index that this member has yet to apply.
    pub(crate) fn on_awaited(&mut self, now: Instant, index: LogIndex) {
        self.awaited.get_or_insert((index, now));
    }

    pub(crate) fn on_applied(&mut self, now: Instant, applied: LogIndex) {
        self.measure_wait(now);
        self.awaited.take_if(|(index, _)| *index <= applied);
    }

    pub(super) fn end_window(&mut self, now: Instant) -> Service {
        self.measure_wait(now);
        let ended = std::mem::take(&mut self.service);
        self.service.load = ended.load;
        ended
    }

    fn measure_wait(&mut self, now: Instant) {
        if let Some((_, since)) = self.awaited {
            self.service.wait_micros = self.service.wait_micros.max(micros(now.since(since)));
        }
    }
}
