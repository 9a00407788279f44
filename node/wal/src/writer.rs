//! The thread that writes the write-ahead log.
//!
//! It is not the thread that drives Raft, because a disk that hangs would then stop the member. It doesn't use
//! `io_uring`, because dozens of entries already share a sync, and containers often forbid that interface.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use raftery_fs::Fs;
use raftery_raft::{LogIndex, PersistBatch, PersistSeq};

use crate::{HousekeepingResult, Wal, WalError};

/// The time after its sync within which the last batch is sealed.
const SEALED_WITHIN: Duration = Duration::from_millis(10);

/// The most bytes of entries that one sync covers, so that the first batch of a large burst isn't
/// delayed by the rest.
const SYNC_BYTES_MAX: usize = 8 << 20;

/// On a full disk, pause before the next attempt to create a segment. A cut triggers an attempt at
/// once.
const SPACE_RETRY_AFTER: Duration = Duration::from_secs(1);

/// Events from the thread that writes the write-ahead log.
#[derive(Debug)]
pub enum WalEvent {
    /// All batches up to `seq` are durable.
    Durable {
        /// The highest durable batch.
        seq: PersistSeq,
        /// How long the sync took.
        sync_time: Duration,
        /// Number of batches that the sync covered.
        batches: usize,
    },
    /// The disk has no room for another segment. Batches are still written while they fit the
    /// current segment and the prepared one. After that, they wait for room and aren't
    /// acknowledged. Sent once, until [`WalEvent::SpaceRegained`].
    SpaceLow {
        /// The error of the attempt to create the segment.
        error: WalError,
    },
    /// The disk has room again, and the next segment is prepared.
    SpaceRegained,
    /// The log can't be used any more, and the process must end. This is the last event.
    Failed(WalError),
}

/// The thread that writes the write-ahead log. It writes all queued batches, syncs once and
/// acknowledges the highest batch. After 5 to 8 ms without batches, it seals the last one. In between,
/// it releases and prepares segments, in steps that take about as long as a sync.
#[derive(Debug)]
pub struct WalWriter {
    /// `None` after shutdown.
    queue: Option<Sender<WalCommand>>,
    thread: Option<JoinHandle<()>>,
    base: Arc<AtomicU64>,
}

#[derive(Debug)]
enum WalCommand {
    Append(PersistBatch),
    Compact {
        up_to: LogIndex,
        keep_after: LogIndex,
    },
}

impl WalWriter {
    /// Starts the thread. `on_event` runs on it, so it must not block and must not drop the writer.
    /// Each sync of batches takes longer by the time that `delay` returns.
    ///
    /// # Panics
    /// If the operating system can't create a thread.
    pub fn spawn<F>(
        wal: Wal<F>,
        delay: impl Fn() -> Duration + Send + 'static,
        on_event: impl FnMut(WalEvent) + Send + 'static,
    ) -> Self
    where
        F: Fs + Send + 'static,
        F::File: Send,
    {
        let (queue, commands) = mpsc::channel();
        let base = Arc::new(AtomicU64::new(0));
        let published = Arc::clone(&base);
        let thread = thread::Builder::new()
            .name("wal".to_owned())
            .spawn(move || run(wal, &commands, &delay, &published, on_event))
            .expect("the operating system can't create a thread");
        Self {
            queue: Some(queue),
            thread: Some(thread),
            base,
        }
    }

    /// Queues a batch. Never blocks: Raft limits the number of batches in flight, and thus the
    /// queue. After [`WalEvent::Failed`], batches are dropped and never acknowledged.
    pub fn append(&self, batch: PersistBatch) {
        self.send(WalCommand::Append(batch));
    }

    /// Queues a cut: once the earlier batches are durable, segments that contain only entries up to
    /// `up_to` are released, without delaying a sync. `up_to` must be committed, and durable in the
    /// state machine. Cuts aren't acknowledged, and a crash may undo them. Entries after
    /// `keep_after` remain readable ([`crate::LogReader`]) unless the disk is full.
    pub fn compact(&self, up_to: LogIndex, keep_after: LogIndex) {
        self.send(WalCommand::Compact { up_to, keep_after });
    }

    /// Returns the last entry that the cuts so far have taken from a recovery. Only whole segments are
    /// released, so it can be far before the last cut. It lacks the cuts that are still queued.
    #[must_use]
    pub fn base(&self) -> LogIndex {
        LogIndex(self.base.load(Ordering::Relaxed))
    }

    fn send(&self, command: WalCommand) {
        if let Some(queue) = &self.queue {
            // The thread has ended after an error or a panic, and has sent `Failed`.
            let _ = queue.send(command);
        }
    }

    /// Writes and seals all queued batches, then ends the thread. Afterwards, [`WalWriter::base`] includes all cuts.
    /// Dropping the writer does the same.
    pub fn close(&mut self) {
        self.queue = None;
        if let Some(thread) = self.thread.take() {
            // A panic of the thread was printed and reported as `Failed`.
            let _ = thread.join();
        }
    }
}

impl Drop for WalWriter {
    fn drop(&mut self) {
        self.close();
    }
}

fn run<F: Fs>(
    wal: Wal<F>,
    queue: &Receiver<WalCommand>,
    delay: &dyn Fn() -> Duration,
    base: &AtomicU64,
    on_event: impl FnMut(WalEvent),
) {
    let mut writer = WriterLoop {
        wal,
        queue,
        delay,
        base,
        waiting: VecDeque::new(),
        write_at: None,
        listener: EventListener(on_event),
        seal_at: None,
        retry_at: None,
    };
    if let Err(error) = writer.write_until_closed() {
        writer.listener.send(WalEvent::Failed(error));
    }
}

/// Sends [`WalEvent::Failed`] even after a panic: a node without a log must not appear healthy.
struct EventListener<E: FnMut(WalEvent)>(E);

impl<E: FnMut(WalEvent)> Drop for EventListener<E> {
    fn drop(&mut self) {
        if thread::panicking() {
            (self.0)(WalEvent::Failed(WalError::Failed));
        }
    }
}

impl<E: FnMut(WalEvent)> EventListener<E> {
    fn send(&mut self, event: WalEvent) {
        (self.0)(event);
    }
}

struct WriterLoop<'a, F: Fs, E: FnMut(WalEvent)> {
    wal: Wal<F>,
    queue: &'a Receiver<WalCommand>,
    delay: &'a dyn Fn() -> Duration,
    /// See [`WalWriter::base`].
    base: &'a AtomicU64,
    /// Batches that are not written yet. Raft limits the number of batches in flight.
    waiting: VecDeque<PersistBatch>,
    /// When to try again to write the waiting batches, if the disk was too full.
    write_at: Option<Instant>,
    listener: EventListener<E>,
    /// When to seal the last batch.
    seal_at: Option<Instant>,
    /// When to try again to get space for a segment; `None` while there is enough.
    retry_at: Option<Instant>,
}

impl<F: Fs, E: FnMut(WalEvent)> WriterLoop<'_, F, E> {
    fn write_until_closed(&mut self) -> Result<(), WalError> {
        loop {
            match self.next_command() {
                Ok(first) => {
                    self.take_queued_commands(first);
                    if self.write_at.is_none() {
                        self.write_waiting_batches()?;
                    }
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return self.wal.seal(),
            }
            if is_due(self.write_at) {
                self.write_waiting_batches()?;
            }
            if is_due(self.seal_at) {
                self.wal.seal()?;
                self.seal_at = None;
            }
            (self.base).fetch_max(self.wal.planned_base().0, Ordering::Relaxed);
            // After every burst as well as when idle: a busy node fills its segments sooner.
            self.housekeep()?;
        }
    }

    /// Returns the next command, or `Timeout` if other work is due.
    fn next_command(&self) -> Result<WalCommand, RecvTimeoutError> {
        let housekeep_at = if self.wal.wants_housekeeping() {
            Some(self.retry_at.unwrap_or_else(Instant::now))
        } else {
            None
        };
        let due = [self.seal_at, self.write_at, housekeep_at];
        match due.into_iter().flatten().min() {
            Some(at) => {
                let wait_max = at.saturating_duration_since(Instant::now());
                self.queue.recv_timeout(wait_max)
            }
            None => self
                .queue
                .recv()
                .map_err(|_| RecvTimeoutError::Disconnected),
        }
    }

    /// Takes `first` and the commands queued after it, until the batches among them are large
    /// enough for one sync.
    fn take_queued_commands(&mut self, first: WalCommand) {
        let mut bytes = 0;
        let mut next = Some(first);
        while let Some(command) = next {
            match command {
                WalCommand::Append(batch) => {
                    bytes += entry_bytes(&batch);
                    self.waiting.push_back(batch);
                }
                WalCommand::Compact { up_to, keep_after } => {
                    self.wal.plan_compaction(up_to, keep_after);
                    // The cut may free space.
                    self.retry_at = self.retry_at.map(|_| Instant::now());
                }
            }
            next = if bytes < SYNC_BYTES_MAX {
                self.queue.try_recv().ok()
            } else {
                None
            };
        }
    }

    /// Writes the queued batches that fit the log's segments, then syncs once. If the disk is too
    /// full for another segment, the other batches stay queued.
    fn write_waiting_batches(&mut self) -> Result<(), WalError> {
        let mut batches = 0;
        self.write_at = None;
        while let Some(batch) = self.waiting.front() {
            if !self.wal.has_room_for(batch)? {
                self.write_at = Some(Instant::now() + SPACE_RETRY_AFTER);
                break;
            }
            self.wal.append_buffered(batch)?;
            self.waiting.pop_front();
            batches += 1;
        }
        let begun = Instant::now();
        thread::sleep((self.delay)());
        let durable = self.wal.sync()?;
        let sync_time = begun.elapsed();
        if let (1.., Some(seq)) = (batches, durable) {
            self.listener.send(WalEvent::Durable {
                seq,
                sync_time,
                batches,
            });
        }
        if batches > 0 {
            self.seal_at = self
                .wal
                .needs_seal()
                .then(|| Instant::now() + seal_after(sync_time));
        }
        Ok(())
    }

    fn housekeep(&mut self) -> Result<(), WalError> {
        if self.retry_at.is_some() && !is_due(self.retry_at) {
            return Ok(());
        }
        match self.wal.housekeep()? {
            HousekeepingResult::More => {}
            HousekeepingResult::Done => {
                if self.retry_at.take().is_some() {
                    tracing::info!("disk has room for the write-ahead log again");
                    self.listener.send(WalEvent::SpaceRegained);
                }
            }
            HousekeepingResult::OutOfSpace(error) => {
                let was_low = self.retry_at.is_some();
                self.retry_at = Some(Instant::now() + SPACE_RETRY_AFTER);
                if !was_low {
                    tracing::warn!(
                        %error,
                        "disk has no room for the next segment of the write-ahead log; free some space"
                    );
                    self.listener.send(WalEvent::SpaceLow { error });
                }
            }
        }
        Ok(())
    }
}

/// Returns the idle time before a seal. It is as long as the seal's own sync allows, because the next batch makes
/// the seal unnecessary, and would otherwise wait for it.
fn seal_after(sync_time: Duration) -> Duration {
    SEALED_WITHIN.saturating_sub((sync_time * 2).clamp(SEALED_WITHIN / 5, SEALED_WITHIN / 2))
}

fn is_due(at: Option<Instant>) -> bool {
    at.is_some_and(|at| at <= Instant::now())
}

fn entry_bytes(batch: &PersistBatch) -> usize {
    batch.entries.iter().map(|entry| entry.payload.len()).sum()
}
