//! Notices that this member has lost its leadership through a pause of its process or its disk, so that it can tell its successor the cause.

use std::time::Duration;

use raftery_behaviour::{ELECTION_TIMEOUT_MIN, Lapse};
use raftery_raft::Instant;

/// A pause explains a loss of leadership that this member learns within this time after it.
const EXPLAINS_FOR: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct Lapses {
    /// The last turn as the leader, and the time after which the next one was due.
    last_turn: Option<(Instant, Duration)>,
    /// The last pause as the leader, and when it ended.
    suspected: Option<(Lapse, Instant)>,
    unreported: Option<Lapse>,
}

impl Lapses {
    /// Called in each turn. `heartbeat_interval` is `None` unless this member leads. `disk_lag` is the age of a
    /// write that the other members have finished. Only the disk makes this thread hang while the process runs.
    pub(super) fn on_turn(
        &mut self,
        now: Instant,
        heartbeat_interval: Option<Duration>,
        disk_lag: Duration,
        has_hung: bool,
    ) {
        let last = std::mem::replace(&mut self.last_turn, heartbeat_interval.map(|it| (now, it)));
        let Some((then, interval)) = last else {
            return;
        };
        let gap = now.since(then);
        if gap >= interval + ELECTION_TIMEOUT_MIN / 2 {
            let ms = millis(gap);
            let lapse = match has_hung {
                true => Lapse::Disk { stalled_ms: ms },
                false => Lapse::Process { paused_ms: ms },
            };
            self.suspected = Some((lapse, now));
        }
        self.suspected
            .take_if(|(_, at)| now.since(*at) > EXPLAINS_FOR);
        // If the process was paused, so was the thread that writes.
        if disk_lag >= ELECTION_TIMEOUT_MIN
            && !matches!(self.suspected, Some((Lapse::Process { .. }, _)))
        {
            let stalled_ms = millis(disk_lag);
            self.suspected = Some((Lapse::Disk { stalled_ms }, now));
        }
        if heartbeat_interval.is_none() {
            self.unreported = self.suspected.take().map(|(pause, _)| pause);
        }
    }

    /// Called when this leader has stepped down because of its disk. It then asks a successor, but has had a lapse.
    pub(super) fn on_stepped_down(&mut self) {
        self.unreported = self.suspected.map(|(lapse, _)| lapse);
        self.on_transfer();
    }

    /// Called when this leader asks a successor to campaign, which is no lapse.
    pub(super) fn on_transfer(&mut self) {
        (self.last_turn, self.suspected) = (None, None);
    }

    pub(super) fn take(&mut self) -> Option<Lapse> {
        self.unreported.take()
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_that_hangs_in_a_running_process_waits_for_the_disk() {
        let lapse = |has_hung| {
            let (mut lapses, ms) = (Lapses::default(), Duration::from_millis);
            lapses.on_turn(Instant(ms(0)), Some(ms(50)), ms(0), false);
            lapses.on_turn(Instant(ms(900)), None, ms(900), has_hung);
            lapses.take()
        };
        assert_eq!(lapse(false), Some(Lapse::Process { paused_ms: 900 }));
        assert_eq!(lapse(true), Some(Lapse::Disk { stalled_ms: 900 }));
    }
}
