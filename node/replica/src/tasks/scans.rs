//! Paces the scans of sealed segments, between two syncs of the store: outlines for a quick start, and the scrub.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use raftery_fs::RealFs;
use raftery_state::unless_damaged;
use raftery_store::{Scan, StoreIoError};

use crate::data::state_lock::StateLock;
use crate::metrics::{Counter, Gauge, Metrics};
use crate::shared_status::SharedStatus;

/// A turn ends after this time, so that scans take at most a fifth of a slow disk.
const TURN_TIME_MAX: Duration = Duration::from_millis(60);
const TURN_PAUSE: Duration = Duration::from_millis(240);
/// With four turns a second, this checks 30 GB in about two hours.
const SCRUB_BYTES_PER_TURN: u64 = 1 << 20;
/// From the end of a scrub to the next one. The first begins at the start, which has read no values.
const SCRUB_PAUSE: Duration = Duration::from_secs(24 * 3600);
/// Measuring the outlines takes a system call for each segment.
const MEASURING_PAUSE: Duration = Duration::from_secs(2);

pub(super) struct Scans {
    outline: Option<Scan<RealFs>>,
    outline_bytes: u64,
    measuring_due: Instant,
    scrub: Option<Scan<RealFs>>,
    turn_due: Instant,
    scrub_due: Instant,
    scrub_began_at: Instant,
    /// Whether another member waits for this round: it has refused a snapshot, or asks to be replaced.
    is_urgent: bool,
    scrubbed_bytes: Counter,
    scrubbed_at: Gauge,
}

impl Scans {
    pub(super) fn new(metrics: &Metrics) -> Self {
        Self {
            outline: None,
            outline_bytes: 0,
            measuring_due: Instant::now(),
            scrub: None,
            turn_due: Instant::now(),
            scrub_due: Instant::now(),
            scrub_began_at: Instant::now(),
            is_urgent: false,
            scrubbed_bytes: metrics.get(
                "raftery_store_scrubbed_bytes",
                "Bytes of the store that the scrub has read from the disk and found intact",
            ),
            scrubbed_at: metrics.get(
                "raftery_store_scrub_end_timestamp_seconds",
                "Unix time at which the scrub last finished checking all segments; 0 before the first pass",
            ),
        }
    }

    pub(super) fn take_turn(
        &mut self,
        state: &StateLock,
        shared: &SharedStatus,
    ) -> Result<(), StoreIoError> {
        if Instant::now() < self.turn_due {
            return Ok(());
        }
        if !self.is_urgent && shared.set_suspects_rot(false) {
            (self.scrub, self.scrub_due, self.is_urgent) = (None, Instant::now(), true);
        }
        let until = Instant::now() + TURN_TIME_MAX;
        self.scrub(state, shared, until)?;
        // At least one step, however long the scrub has taken.
        while !shared.is_full() && self.outline(state)? && Instant::now() < until {}
        self.turn_due = Instant::now() + TURN_PAUSE;
        Ok(())
    }

    /// Returns the recent size of all outlines. The store doesn't know it, because they are written without its lock.
    pub(super) fn outline_bytes(&mut self, state: &StateLock) -> u64 {
        if Instant::now() >= self.measuring_due {
            let paths = state.read().store.outline_paths();
            let files = paths.iter().filter_map(|path| path.metadata().ok());
            self.outline_bytes = files.map(|file| file.len()).sum();
            self.measuring_due = Instant::now() + MEASURING_PAUSE;
        }
        self.outline_bytes
    }

    /// Returns false if no outline is missing.
    fn outline(&mut self, state: &StateLock) -> Result<bool, StoreIoError> {
        let next = || state.write().store.next_outline();
        let Some(mut scan) = self.outline.take().or_else(next) else {
            return Ok(false);
        };
        self.outline = unless_damaged(scan.step())?.map(|_| scan);
        Ok(true)
    }

    fn scrub(
        &mut self,
        state: &StateLock,
        shared: &SharedStatus,
        until: Instant,
    ) -> Result<(), StoreIoError> {
        let mut bytes = 0;
        while (self.is_urgent || bytes < SCRUB_BYTES_PER_TURN)
            && (self.scrub_due..until).contains(&Instant::now())
        {
            let step = self.scrub.as_mut().map_or(Ok(None), Scan::step);
            if let Some(read) = unless_damaged(step)? {
                self.scrubbed_bytes.inc_by(read);
                bytes += read;
                continue;
            }
            if self.scrub.is_none() {
                self.scrub_began_at = Instant::now();
            }
            self.scrub = state.read().store.next_scrub(self.scrub.as_ref());
            if self.scrub.is_none() {
                (self.scrub_due, self.is_urgent) = (Instant::now() + SCRUB_PAUSE, false);
                shared.store.on_scrubbed(self.scrub_began_at);
                let now = SystemTime::now().duration_since(UNIX_EPOCH);
                (self.scrubbed_at).set(now.unwrap_or_default().as_secs().cast_signed());
            }
        }
        Ok(())
    }
}
