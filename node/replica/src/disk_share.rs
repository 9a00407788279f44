//! Work that reads the whole store leaves half of the disk's time to the log, as long as entries are being appended.

use std::thread;
use std::time::{Duration, Instant};

use raftery_raft::LogIndex;

use crate::shared_status::SharedStatus;

/// A shorter step has found its data in memory, or the disk has time to spare.
const DISK_STEP_MIN: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(100);
/// The log counts as in use for so long after an append.
const IN_USE_TIME: Duration = Duration::from_millis(100);

/// The pace of one hash or snapshot.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DiskShare {
    /// The end of the log, and when it was first seen.
    log_end: Option<(LogIndex, Instant)>,
}

impl DiskShare {
    /// Runs a step, and may sleep afterwards. The caller must hold no lock.
    pub(crate) fn step<T>(&mut self, shared: &SharedStatus, step: impl FnOnce() -> T) -> T {
        let began = Instant::now();
        let done = step();
        if let Some(pause) = self.pause(began, began.elapsed(), shared.last_index()) {
            thread::sleep(pause);
        }
        done
    }

    fn pause(&mut self, began: Instant, took: Duration, log_end: LogIndex) -> Option<Duration> {
        self.log_end.take_if(|(known, _)| *known != log_end);
        let (_, since) = self.log_end.get_or_insert((log_end, began));
        (took >= DISK_STEP_MIN && began - *since < IN_USE_TIME).then_some(took.min(PAUSE_MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_slow_steps_beside_a_growing_log_pause() {
        let (mut share, start, ms) = (DiskShare::default(), Instant::now(), Duration::from_millis);
        let mut pause = |at, took, end| share.pause(start + ms(at), ms(took), LogIndex(end));
        assert_eq!(pause(0, 0, 1), None);
        assert_eq!(pause(50, 4, 1), Some(ms(4)));
        assert_eq!(pause(200, 4, 1), None);
        assert_eq!(pause(210, 5_000, 2), Some(PAUSE_MAX));
    }
}
