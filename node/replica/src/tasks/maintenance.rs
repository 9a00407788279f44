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

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use raftery_fs::{Fs, RealFs};
use raftery_raft::LogId;
use raftery_state::{StateError, log_id};
use tracing::{debug, warn};

use super::pace::SYNC_PERIOD;
use super::scans::Scans;
use super::space::Reclaimer;
use crate::data::reserve::release_last_reserve;
use crate::data::state_lock::StateLock;
use crate::events::EventSender;
use crate::metrics::{Counter, Gauge, Histogram, Metrics};
use crate::shared_status::SharedStatus;

/// The log's writes queue behind a sync. So under heavy writes the store is synced after about so many bytes,
const SYNC_BYTES: u64 = 1 << 20;
/// but no more often than this.
const SYNC_PERIOD_MIN: Duration = Duration::from_millis(50);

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
        mut reclaimer: Reclaimer,
        driver: EventSender<MaintenanceEvent>,
        shared: Arc<SharedStatus>,
        metrics: &Metrics,
    ) -> std::io::Result<Self> {
        let mut syncer = Syncer {
            shares_disk: log_dir.starts_with(&data_dir),
            log_dir,
            reported_at: state.read().store.applied().index,
            seconds: metrics.disk_seconds(
                "etcd_disk_backend_commit_duration_seconds",
                "Latency of fsync calls on the store",
            ),
        };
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
                    let done = syncer.sync(&state, &driver, &shared);
                    let outline_bytes = scans.outline_bytes(&state);
                    shared.set_file_bytes(state.read().store.disk_bytes() + outline_bytes);
                    let done = done.and_then(|()| reclaimer.free_space(&state, &shared, wait));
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

struct Syncer {
    log_dir: PathBuf,
    /// Whether the syncs of the log would also notice a failure of the store's disk.
    shares_disk: bool,
    /// The applied index at the last report to the driver.
    reported_at: u64,
    seconds: Histogram,
}

impl Syncer {
    /// Syncs the store, and writes a checkpoint if one is due.
    fn sync(
        &mut self,
        state: &StateLock,
        driver: &EventSender<MaintenanceEvent>,
        shared: &SharedStatus,
    ) -> Result<(), StateError> {
        let (sync_point, applied) = {
            let mut state = state.write();
            state.store.set_log_base(shared.store.log_cut().0);
            let may_wait = self.shares_disk && state.sync_may_wait() && !shared.is_full();
            (
                state.next_sync()?.filter(|_| !may_wait),
                state.store.applied().index,
            )
        };
        // The driver's decision to cut the log also depends on the time and on the free space.
        let is_report_due = sync_point.is_some() || applied != self.reported_at;
        if let Some(sync_point) = sync_point {
            let began = Instant::now();
            let synced = sync_point.run()?;
            self.seconds.observe(began.elapsed().as_secs_f64());
            state.write().store.on_synced(synced);
        }
        if is_report_due {
            self.reported_at = applied;
            let last = log_id(state.read().store.durable());
            // If the free space is unknown, assume that there is enough. The log and the store report a full
            // disk themselves.
            let free_bytes = state.read().store.free_bytes();
            let log_free_bytes = RealFs.free_bytes(&self.log_dir).unwrap_or(u64::MAX);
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
}

fn checkpoint(state: &StateLock) -> Result<(), StateError> {
    let checkpoint = state.write().checkpoint()?;
    let done = checkpoint.run()?;
    state.write().store.on_checkpointed(done);
    Ok(())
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
