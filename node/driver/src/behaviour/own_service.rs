//! Measures how this member serves its clients.

use std::time::Duration;

use raftery_behaviour::Lapse;
use raftery_raft::{Instant, LogIndex};

use crate::reports::{Service, micros};

#[derive(Debug, Default)]
pub(crate) struct OwnService {
    service: Service,
    /// The oldest confirmed index that isn't applied, and when it was confirmed.
    awaited: Option<(LogIndex, Instant)>,
    /// The last delays of a timer, in microseconds. Their median counts, so that a single pause doesn't.
    timer_delays: [u64; 3],
}

impl OwnService {
    pub(crate) fn on_restarted(&mut self) {
        self.service.has_restarted = true;
    }

    pub(crate) fn on_planned_restart(&mut self) {
        self.service.was_planned = true;
    }

    pub(crate) fn on_timer_delay(&mut self, delay: Duration) {
        self.timer_delays.rotate_right(1);
        self.timer_delays[0] = micros(delay);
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

    pub(super) fn end_window(&mut self, now: Instant, lapse: Option<Lapse>) -> Service {
        self.measure_wait(now);
        let ended = std::mem::take(&mut self.service);
        self.service.load = ended.load;
        let mut delays = self.timer_delays;
        delays.sort_unstable();
        Service {
            timer_delay_micros: delays[1],
            lapse,
            ..ended
        }
    }

    fn measure_wait(&mut self, now: Instant) {
        if let Some((_, since)) = self.awaited {
            self.service.wait_micros = self.service.wait_micros.max(micros(now.since(since)));
        }
    }
}
