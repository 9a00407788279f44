//! Maintenance of the store: a thread that makes applied entries durable and frees disk space in the
//! background.
//!
//! ```text
//! 4 times a second: sync ─> report it to the driver, which can then cut the Raft log
//!                   then, for at most a quarter of a second:
//!                   after a segment was sealed: write a checkpoint (manifest)
//!                   after a compaction: free the compacted revisions, step by step
//!                   if a segment contains mostly dead data: rewrite it, step by step
//!                   (on a full disk, also if most of its data is alive)
//!                   then a turn for outlines and the scrub
//! ```
//!
//! If a client's read or the scrub has found damaged data, this thread reports the error, which ends
//! the process.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use raftery_fs::{Fs, RealFs};
use raftery_raft::LogId;
use raftery_state::{SpaceWork, StateError, log_id};
use raftery_store::{Rewrite, RewriteNeeds, StoreOptions, distrust_segment};
use tracing::debug;

use super::scans::Scans;
use crate::data::state_lock::StateLock;
use crate::events::EventSender;
use crate::metrics::{Histogram, Metrics};
use crate::shared_status::SharedStatus;

/// How often the store is synced. Until then, applied entries are only durable in the Raft log. A longer
/// period means more memory, and more entries to replay after a restart.
const SYNC_PERIOD: Duration = Duration::from_millis(250);
/// While the files have no excess, only segments with less live data are rewritten. The rest of the others may yet
/// die without being copied.
const PATIENT_LIVE_PERCENT: u64 = 20;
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
        log_dir: PathBuf,
        driver: EventSender<MaintenanceEvent>,
        shared: Arc<SharedStatus>,
        metrics: &Metrics,
    ) -> std::io::Result<Self> {
        let sync_seconds = metrics.disk_seconds(
            "etcd_disk_backend_commit_duration_seconds",
            "Duration of the syncs of the store",
        );
        let mut scans = Scans::new(metrics);
        let (stop, stopped) = mpsc::channel();
        let thread = thread::Builder::new()
            .name("store-maint".to_owned())
            .spawn(move || {
                let mut wait = SYNC_PERIOD;
                while stopped.recv_timeout(wait) == Err(RecvTimeoutError::Timeout) {
                    wait = SYNC_PERIOD;
                    let done = run_once(&state, &log_dir, &driver, &shared, &sync_seconds);
                    let done = done.and_then(|is_done| {
                        scans.take_turn(&state, shared.is_full())?;
                        Ok(is_done)
                    });
                    match done {
                        Ok(true) => {}
                        Ok(false) => wait = Duration::ZERO,
                        Err(error) if error.is_out_of_space() => {
                            debug!(%error, "disk full: store maintenance will be retried");
                        }
                        Err(error) => {
                            if let StateError::Store(error) = &error {
                                distrust_segment(&RealFs, error);
                            }
                            // An error means that the driver has ended already.
                            let _ = driver.send(MaintenanceEvent::Failed(error));
                            return;
                        }
                    }
                }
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

/// Syncs the store, writes a checkpoint if one is due, and frees space. Returns true if nothing is left
/// to do.
fn run_once(
    state: &StateLock,
    log_dir: &Path,
    driver: &EventSender<MaintenanceEvent>,
    shared: &SharedStatus,
    sync_seconds: &Histogram,
) -> Result<bool, StateError> {
    let sync_point = state.write().next_sync()?;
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
    shared.set_file_bytes(state.read().store.disk_bytes());
    let wants_checkpoint = state.read().store.wants_checkpoint();
    if wants_checkpoint {
        match checkpoint(state) {
            // The rewrite below may free enough space.
            Err(error) if error.is_out_of_space() => {
                debug!(%error, "disk full: the checkpoint will be retried");
            }
            done => done?,
        }
    }
    free_space(state, shared)
}

fn checkpoint(state: &StateLock) -> Result<(), StateError> {
    let checkpoint = state.write().checkpoint()?;
    let done = checkpoint.run()?;
    state.write().store.on_checkpointed(done);
    Ok(())
}

/// Frees compacted revisions and rewrites segments, step by step, until the next sync is due. Returns
/// true if nothing is left to do. The store remembers an unfinished rewrite.
fn free_space(state: &StateLock, shared: &SharedStatus) -> Result<bool, StateError> {
    let until = Instant::now() + SYNC_PERIOD;
    let (mut rewrite, mut is_paced) = (None, false);
    // Don't stop while a rewrite syncs: applied entries wait in memory until it has finished.
    let is_syncing =
        |rewrite: &Option<Rewrite<_>>| rewrite.as_ref().is_some_and(Rewrite::is_syncing);
    while Instant::now() < until || is_syncing(&rewrite) {
        let Some(running) = &mut rewrite else {
            let mut state = state.write();
            if !shared.has_watched_until(state.store.compact_revision()) {
                // The watch task is about to read the newest events, some of which were compacted at once.
                return Ok(true);
            }
            let since = Instant::now();
            let excess = state.store.excess_segments();
            is_paced = excess <= PACED_EXCESS_SEGMENTS_MAX && !shared.is_full();
            state.store.set_live_percent_min(match excess {
                0 if is_paced => PATIENT_LIVE_PERCENT,
                _ => StoreOptions::default().live_percent_min,
            });
            match state.next_space_work(shared.is_full()) {
                SpaceWork::Swept => {}
                SpaceWork::Rewrite(next) => rewrite = Some(next),
                SpaceWork::Done => return Ok(true),
            }
            let held = since.elapsed();
            drop(state);
            yield_lock(held);
            continue;
        };
        if is_paced && running.sync_copy_after(REWRITE_PART_BYTES)? {
            thread::sleep(REWRITE_PAUSE);
        }
        let held = match running.step()? {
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
