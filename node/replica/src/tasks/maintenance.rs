//! Maintenance of the store: a thread that makes applied entries durable and frees disk space in the
//! background.
//!
//! ```text
//! every 50–250 ms:  sync ─> report it to the driver, which can then cut the Raft log
//!                   then, for at most a quarter of a second:
//!                   after a segment was sealed: write a checkpoint (manifest)
//!                   after a compaction: free the compacted revisions, step by step
//!                   if a segment contains mostly dead data: rewrite it, step by step
//!                   (on a full disk, also if most of its data is alive)
//!                   then a turn for outlines and the scrub
//! ```
//!
//! Damage that a read or the scrub has found is recorded before each sync, and its repair is the first rewrite.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use raftery_fs::{Fs, RealFs};
use raftery_raft::LogId;
use raftery_state::{SpaceWork, StateError, log_id, unless_damaged};
use raftery_store::{Rewrite, RewriteNeeds, StoreOptions};
use tracing::{debug, warn};

use super::scans::Scans;
use crate::data::reserve::release_last_reserve;
use crate::data::state_lock::StateLock;
use crate::disk_share::DiskShare;
use crate::events::EventSender;
use crate::metrics::{Counter, Gauge, Histogram, Metrics};
use crate::shared_status::SharedStatus;

/// How often the store is synced. Until then, applied entries are only durable in the Raft log. A longer
/// period means more memory, and more entries to replay after a restart.
const SYNC_PERIOD: Duration = Duration::from_millis(250);
/// The log's writes queue behind a sync. So under heavy writes the store is synced after about so many bytes,
const SYNC_BYTES: u64 = 1 << 20;
/// but no more often than this.
const SYNC_PERIOD_MIN: Duration = Duration::from_millis(50);
/// With an excess of none, one and two segments, only those with less live data are rewritten. The rest of the others
/// may yet die without being copied.
const PATIENT_LIVE_PERCENT: [u64; 3] = [20, 25, 35];
/// A rewrite leaves the disk to the log for a moment after each such part,
const REWRITE_PART_BYTES: u64 = 1 << 20;
const REWRITE_PAUSE: Duration = Duration::from_millis(20);
/// unless the files have more excess than this.
const PACED_EXCESS_SEGMENTS_MAX: u64 = 3;

/// Events that this thread sends to the driver.
#[derive(Debug)]
pub(crate) enum MaintenanceEvent {
    /// Applied entries are durable in the store. The Raft log isn't needed for them any more.
    Durable {
        /// The last entry that is durable in the store.
        last: LogId,
        /// The free space on the disk, in bytes; the smaller one if the log has a disk of its own.
        free_bytes: u64,
    },
    /// The store failed. The process must exit.
    Failed(StateError),
}

/// The maintenance thread. Dropping this value stops the thread and waits for its end.
#[derive(Debug)]
pub struct StoreMaintenance {
    stop: Option<mpsc::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl StoreMaintenance {
    /// Starts the thread. It reports errors to the driver, which ends the process. `log_dir` is the
    /// directory of the Raft log.
    ///
    /// # Errors
    /// If the system can't create a thread.
    pub(crate) fn spawn(
        state: Arc<StateLock>,
        data_dir: PathBuf,
        log_dir: PathBuf,
        driver: EventSender<MaintenanceEvent>,
        shared: Arc<SharedStatus>,
        metrics: &Metrics,
    ) -> std::io::Result<Self> {
        let sync_seconds = metrics.disk_seconds(
            "etcd_disk_backend_commit_duration_seconds",
            "Latency of fsync calls on the store",
        );
        let mut scans = Scans::new(metrics);
        let damage_metrics = DamageMetrics::new(metrics);
        publish_damage(&state, &shared, &damage_metrics);
        let (stop, stopped) = mpsc::channel();
        let thread = thread::Builder::new()
            .name("store-maint".to_owned())
            .spawn(move || {
                let (mut wait, mut written, mut since) = (SYNC_PERIOD, 0, Instant::now());
                while stopped.recv_timeout(wait) == Err(RecvTimeoutError::Timeout) {
                    let before =
                        std::mem::replace(&mut written, state.read().store.written_bytes());
                    wait = sync_period(written.saturating_sub(before), since.elapsed());
                    since = Instant::now();
                    let done = sync(&state, &log_dir, &driver, &shared, &sync_seconds);
                    let outline_bytes = scans.outline_bytes(&state);
                    shared.set_file_bytes(state.read().store.disk_bytes() + outline_bytes);
                    let done = done.and_then(|()| free_space(&state, &shared, wait));
                    let done = done.and_then(|is_done| {
                        scans.take_turn(&state, &shared)?;
                        // A finding must be durable before anybody acts on it.
                        if state.read().store.check().is_err() {
                            state.write().store.record_damage()?;
                        }
                        Ok(is_done)
                    });
                    publish_damage(&state, &shared, &damage_metrics);
                    match done {
                        Ok(true) => {}
                        Ok(false) => wait = Duration::ZERO,
                        Err(error) if error.is_out_of_space() => {
                            debug!(%error, "disk full: store maintenance will be retried");
                            let is_enough = |bytes| state.read().store.can_reclaim_with(bytes);
                            release_last_reserve(&RealFs, &data_dir, is_enough);
                        }
                        Err(error) => {
                            // An error means that the driver has ended already.
                            let _ = driver.send(MaintenanceEvent::Failed(error));
                            return;
                        }
                    }
                }
                finish_repairs(&state, &shared);
            })?;
        Ok(Self {
            stop: Some(stop),
            thread: Some(thread),
        })
    }
}

impl Drop for StoreMaintenance {
    fn drop(&mut self) {
        self.stop = None;
        if let Some(thread) = self.thread.take() {
            // A panic of the thread has been printed already.
            let _ = thread.join();
        }
    }
}

/// A start may refuse a damaged segment whose repair is unfinished, unless it has an outline or the log can restore it.
fn finish_repairs(state: &StateLock, shared: &SharedStatus) {
    let mut state = state.write();
    state.store.set_log_base(shared.store.log_cut().0);
    if state.store.check().is_err()
        && let Err(error) = state.finish_repairs()
    {
        warn!(%error, "cannot finish the repair of the store before stopping");
    }
}

struct DamageMetrics {
    segments: Gauge,
    lost_values: Gauge,
    repaired_segments: Counter,
}

impl DamageMetrics {
    fn new(metrics: &Metrics) -> Self {
        Self {
            segments: metrics.get(
                "raftery_store_damaged_segments",
                "Number of the store's segments with damage that is not repaired",
            ),
            lost_values: metrics.get(
                "raftery_store_lost_values",
                "Number of values that are still needed, but that this member cannot read",
            ),
            repaired_segments: metrics.get(
                "raftery_store_repaired_segments",
                "Number of damaged segments that were replaced by a copy of their live records",
            ),
        }
    }
}

fn publish_damage(state: &StateLock, shared: &SharedStatus, metrics: &DamageMetrics) {
    let state = state.read();
    let damage = state.store.damage();
    // Under the lock, because the repair from peers publishes its results too.
    shared.store.set_damage(damage);
    drop(state);
    metrics.segments.set(damage.segments as i64);
    metrics.lost_values.set(damage.lost_values as i64);
    let repaired = &metrics.repaired_segments;
    repaired.inc_by(damage.repaired_segments - repaired.get());
}

/// Returns the time until the next sync, if so many bytes were written `within` the time since the last one.
fn sync_period(bytes: u64, within: Duration) -> Duration {
    let period = within.mul_f64(SYNC_BYTES as f64 / bytes.max(1) as f64);
    period.clamp(SYNC_PERIOD_MIN, SYNC_PERIOD)
}

/// Syncs the store, and writes a checkpoint if one is due.
fn sync(
    state: &StateLock,
    log_dir: &Path,
    driver: &EventSender<MaintenanceEvent>,
    shared: &SharedStatus,
    sync_seconds: &Histogram,
) -> Result<(), StateError> {
    let sync_point = {
        let mut state = state.write();
        state.store.set_log_base(shared.store.log_cut().0);
        state.next_sync()?
    };
    if let Some(sync_point) = sync_point {
        let began = Instant::now();
        let synced = sync_point.run()?;
        sync_seconds.observe(began.elapsed().as_secs_f64());
        let last = {
            let mut state = state.write();
            state.store.on_synced(synced);
            log_id(state.store.durable())
        };
        // If the free space is unknown, assume that there is enough. The log and the store report a full
        // disk themselves.
        let free_bytes = state.read().store.free_bytes();
        let log_free_bytes = RealFs.free_bytes(log_dir).unwrap_or(u64::MAX);
        let free_bytes = free_bytes.unwrap_or(u64::MAX).min(log_free_bytes);
        let _ = driver.send(MaintenanceEvent::Durable { last, free_bytes });
    }
    let wants_checkpoint = state.read().store.wants_checkpoint();
    if wants_checkpoint {
        match checkpoint(state) {
            // A rewrite may free enough space.
            Err(error) if error.is_out_of_space() => {
                debug!(%error, "disk full: the checkpoint will be retried");
            }
            done => done?,
        }
    }
    Ok(())
}

fn checkpoint(state: &StateLock) -> Result<(), StateError> {
    let checkpoint = state.write().checkpoint()?;
    let done = checkpoint.run()?;
    state.write().store.on_checkpointed(done);
    Ok(())
}

/// Frees compacted revisions and rewrites segments, step by step, until the next sync is due. Returns
/// true if nothing is left to do. The store remembers an unfinished rewrite.
fn free_space(
    state: &StateLock,
    shared: &SharedStatus,
    period: Duration,
) -> Result<bool, StateError> {
    let (began, mut share) = (Instant::now(), DiskShare::default());
    let (mut rewrite, mut is_paced) = (None, false);
    // Don't stop while a rewrite syncs: applied entries wait in memory until it has finished.
    let is_syncing =
        |rewrite: &Option<Rewrite<_>>| rewrite.as_ref().is_some_and(Rewrite::is_syncing);
    while began.elapsed() < if is_paced { period } else { SYNC_PERIOD } || is_syncing(&rewrite) {
        let Some(running) = &mut rewrite else {
            let mut state = state.write();
            if !shared.has_watched_until(state.store.compact_revision()) {
                // The watch task is about to read the newest events, some of which were compacted at once.
                return Ok(true);
            }
            let since = Instant::now();
            let excess = state.store.excess_segments();
            is_paced = excess <= PACED_EXCESS_SEGMENTS_MAX && !shared.is_full();
            let patient = PATIENT_LIVE_PERCENT
                .get(excess as usize)
                .filter(|_| is_paced);
            let percent = patient.map_or(StoreOptions::default().live_percent_min, |it| *it);
            state.store.set_live_percent_min(percent);
            shared.memory.defragment_if_due(&mut state);
            let work = state.next_space_work(shared.is_full());
            shared.memory.publish(&state);
            match work {
                SpaceWork::Swept => {}
                SpaceWork::Rewrite(next) => rewrite = Some(next),
                SpaceWork::Done => return Ok(true),
            }
            let held = since.elapsed();
            drop(state);
            yield_lock(held);
            continue;
        };
        // The sweep waits for this rewrite, and new entries for the sweep.
        is_paced &= !shared.memory.awaits_sweep();
        if is_paced && running.sync_copy_after(REWRITE_PART_BYTES)? {
            thread::sleep(REWRITE_PAUSE);
        }
        let needs = match is_paced && !running.is_syncing() {
            true => share.step(shared, || running.step()),
            false => running.step(),
        };
        let held = match unless_damaged(needs)? {
            None => {
                rewrite = None;
                continue;
            }
            Some(RewriteNeeds::CheckLiveness) => {
                let state = state.read_between_entries();
                let since = Instant::now();
                state.store.check_liveness(running);
                since.elapsed()
            }
            Some(RewriteNeeds::ApplyRewrite) => {
                let mut state = state.write();
                let since = Instant::now();
                state.store.apply_rewrite(running)?;
                since.elapsed()
            }
        };
        if !running.is_syncing() {
            yield_lock(held);
        }
    }
    Ok(false)
}

/// Sleeps for twice as long as the lock was held, so that other threads can take it. The lock isn't
/// fair: without this pause, this thread would take it again before a waiting thread wakes up, and no
/// entry would be applied for seconds.
fn yield_lock(held: Duration) {
    thread::sleep(held * 2);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn syncs_come_sooner_the_more_is_written() {
        for (mib_per_second, ms) in [(0, 250), (4, 250), (8, 125), (1_000, 50)] {
            let period = sync_period(mib_per_second << 20, Duration::from_secs(1));
            assert_eq!(period, Duration::from_millis(ms));
        }
    }
}
