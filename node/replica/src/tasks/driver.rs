//! The driver task: the server's host of [`raftery_driver::Driver`]. It passes the inputs of the member's queues to
//! the driver, with the time, and hands the effects to other tasks. It never waits for the disk or the network.
//!
//! ```text
//! clients ──┐                       ┌──> WAL thread ──┐
//! peers ────┼──> inputs ─> Driver ──┼──> peer tasks   │ Persisted
//! disk, apply, time ──┘             └──> apply task ──┴─> inputs
//! ```

mod effects;
mod events;
mod inputs;
mod metrics;
mod old_entries;
mod slow_disk;

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use raftery_driver::{Driver, Effect, Facts};
use raftery_raft::{Instant, Status};
use raftery_wal::{WalEvent, WalWriter};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Sleep;
use tracing::info;

pub use self::inputs::ExitReason;
pub(crate) use self::inputs::{DriverHandle, Inbox, Input};
pub(crate) use self::metrics::DriverMetrics;
pub(crate) use self::old_entries::OldEntryReader;
use self::slow_disk::SlowDiskLog;
use crate::clock;
use crate::data::quarantine::QuarantineFile;
use crate::data::reserve::Reserve;
use crate::error::RequestError;
use crate::requests::{DriverInput, Replies};
use crate::shared_status::SharedStatus;
use crate::tasks::apply::ApplyWork;
use crate::transport::{ReceivedState, SnapshotSender, Transport};

/// The most inputs that are taken from each queue before their effects are executed.
const INPUTS_PER_TURN: usize = 512;
/// How often the status is published if only the progress of members has changed.
const STATUS_PUBLISH_PERIOD: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(crate) struct DriverTask {
    driver: Driver<Replies>,
    inbox: Inbox,
    outputs: Outputs,
    /// Empty between turns.
    effects: Vec<Effect<Replies>>,
    /// A received snapshot, while Raft decides about installing it.
    received: Option<Box<ReceivedState>>,
    /// The new status, to be published at the end of this turn.
    changed_status: Option<Box<Status>>,
    published_at: Instant,
    /// Requests that wait until the status is published.
    status_waiters: Vec<oneshot::Sender<()>>,
    slow_disk: SlowDiskLog,
}

/// Where the driver's effects go.
#[derive(Debug)]
pub(crate) struct Outputs {
    pub wal: WalWriter,
    /// Reads old entries that are no longer in memory.
    pub old_entries: OldEntryReader,
    /// Reserves disk space for operations that free space.
    pub reserve: Reserve,
    pub quarantine: QuarantineFile,
    /// Sends messages to the other members.
    pub transport: Transport,
    pub apply: mpsc::UnboundedSender<ApplyWork>,
    pub snapshots: SnapshotSender,
    pub metrics: DriverMetrics,
    /// False with `--shed-clients=off`.
    pub sheds_clients: bool,
    /// The status that every request reads.
    pub shared: Arc<SharedStatus>,
    /// Raft's whole status.
    pub status: watch::Sender<Status>,
    /// See [`DriverHandle::last_turn_ms`].
    pub last_turn_ms: Arc<AtomicU64>,
}

impl DriverTask {
    pub(crate) fn new(driver: Driver<Replies>, inbox: Inbox, outputs: Outputs) -> Self {
        outputs.metrics.set_timers(driver.raft().timers());
        Self {
            driver,
            inbox,
            outputs,
            effects: Vec::new(),
            received: None,
            changed_status: None,
            published_at: Instant::default(),
            status_waiters: Vec::new(),
            slow_disk: SlowDiskLog::default(),
        }
    }

    /// Runs until the node is stopped, this member is removed, or the disk fails.
    pub(crate) async fn run(mut self) -> ExitReason {
        let mut timer = pin!(tokio::time::sleep(Duration::ZERO));
        let ended = loop {
            // The first turn has no input. It applies the entries that were committed before the start.
            self.end_turn();
            if self.driver.is_removed() {
                // The entries that are committed have already been sent to the other members. In
                // another turn, this member could grant a vote that ignores entries it has acknowledged.
                info!("this member was removed from the cluster");
                break ExitReason::Removed;
            }
            if let Some(ended) = self.wait_for_input(timer.as_mut()).await {
                break ended;
            }
            if let Some(ended) = self.drain_inputs() {
                break ended;
            }
        };
        // The inputs of the last turn may have answered clients.
        self.execute_effects();
        for client in self.driver.into_writers() {
            client.send(Err(RequestError::Stopped));
        }
        self.outputs.transport.flush().await;
        self.outputs.wal.close();
        // The store's last repair must not leave a value to entries that the last cut has taken.
        (self.outputs.shared.store).on_log_cut(self.outputs.wal.base());
        // If the log failed while it was closed, report that instead.
        while let Ok(input) = self.inbox.inputs.try_recv() {
            if let Input::Wal(WalEvent::Failed(failure)) = input {
                return ExitReason::WalFailed(failure);
            }
        }
        ended
    }

    /// Waits for an input or for the driver's next deadline, and handles the input.
    async fn wait_for_input(&mut self, mut timer: Pin<&mut Sleep>) -> Option<ExitReason> {
        let idle = self.driver.sleep_time(clock::now());
        // Unlike a new timer, one that stays or is postponed needs no lock and wakes no thread.
        timer.as_mut().reset(tokio::time::Instant::now() + idle);
        tokio::select! {
            biased;
            Some(input) = self.inbox.inputs.recv() => self.on_input(input),
            () = timer => None,
            Some(event) = self.inbox.peers.recv() => self.on_peer_event(event),
            Some(request) = self.inbox.clients.recv() => {
                self.on_client(request);
                None
            }
        }
    }

    /// Handles further queued inputs, but at most [`INPUTS_PER_TURN`] from each queue, so that no sender
    /// can delay this member's elections and heartbeats.
    fn drain_inputs(&mut self) -> Option<ExitReason> {
        for _ in 0..INPUTS_PER_TURN {
            let Ok(input) = self.inbox.inputs.try_recv() else {
                break;
            };
            if let Some(ended) = self.on_input(input) {
                return Some(ended);
            }
        }
        self.step(DriverInput::Tick);
        for _ in 0..INPUTS_PER_TURN {
            let Ok(event) = self.inbox.peers.try_recv() else {
                break;
            };
            if let Some(ended) = self.on_peer_event(event) {
                return Some(ended);
            }
        }
        for _ in 0..INPUTS_PER_TURN {
            let Ok(request) = self.inbox.clients.try_recv() else {
                break;
            };
            self.on_client(request);
        }
        None
    }

    fn end_turn(&mut self) {
        let (now, shared) = (clock::now(), &self.outputs.shared);
        let facts = Facts {
            wall_clock_ms: clock::wall_clock_ms(),
            first_lease_deadline_ms: shared.first_lease_deadline_ms(),
            is_receiving_snapshot: shared.is_receiving_snapshot(),
            has_hung: shared.has_hung.swap(false, Ordering::Relaxed),
        };
        self.driver.end_turn(now, facts);
        self.execute_effects();
        // Raft has either accepted the received snapshot or doesn't need it.
        self.received = None;
        self.publish_status(now);
        let ms = u64::try_from(now.0.as_millis()).unwrap_or(u64::MAX);
        self.outputs.last_turn_ms.store(ms, Ordering::Relaxed);
    }

    /// Publishes Raft's status. A change of role, leader, term or membership is published at once.
    /// Progress is published only on request and a few times a second, since the status is a copy of all
    /// members' progress.
    fn publish_status(&mut self, now: Instant) {
        let is_due = now.since(self.published_at) >= STATUS_PUBLISH_PERIOD
            || !self.status_waiters.is_empty();
        let status = match self.changed_status.take() {
            Some(_) | None if is_due => {
                let waited = self.driver.oldest_write_age(now);
                self.outputs.shared.set_pending_sync(waited);
                // On a full disk, writes wait for room.
                if self.driver.has_space() {
                    self.slow_disk.on_pending_write(waited);
                }
                let window = self.driver.write_window_bytes();
                self.outputs.metrics.set_write_window(window);
                (self.outputs.metrics).set_shortcuts(self.driver.raft().shortcut_counts());
                self.driver.raft().status()
            }
            Some(status) => *status,
            None => return,
        };
        self.published_at = now;
        self.outputs.status.send_if_modified(|old| {
            let is_new = *old != status;
            *old = status;
            is_new
        });
        for reply in self.status_waiters.drain(..) {
            let _ = reply.send(());
        }
    }
}
