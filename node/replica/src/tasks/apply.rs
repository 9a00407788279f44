//! The apply task. It is the only writer of the replicated state.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use raftery_driver::{AppliedChanges, Committed, SpaceUser, Waiter, WriteError};
use raftery_raft::{LogId, LogIndex};
use raftery_state::command::Outcome;
use raftery_state::{Alarms, ApplyOptions, ClusterState, QuotaRules, StateError};
use raftery_store::WriteLock;
use tokio::sync::{mpsc, watch};
use tracing::{error, info, warn};

use crate::data::state_lock::{self, LOCK_TIME_MAX, State, StateLock};
use crate::error::RequestError;
use crate::events::EventSender;
use crate::metrics::{Counter, Metrics};
use crate::repair_wait::RepairWait;
use crate::requests::{DriverInput, ProposalReply};
use crate::shared_status::SharedStatus;
use crate::transport::ReceivedState;

/// The most entries that are applied under one write lock. Readers can lock the state in between.
const ENTRIES_PER_LOCK: usize = 256;
/// How often this task yields to other tasks when the state is locked, before a separate thread waits
/// for the lock.
const LOCK_ATTEMPTS_MAX: usize = 16;
/// How long to wait before retrying an entry after the disk was full.
const SPACE_RETRY_AFTER: Duration = Duration::from_secs(1);
/// How often a member whose memory is full checks whether a sweep has freed some.
const SWEEP_CHECK_PERIOD: Duration = Duration::from_millis(10);
/// The longest wait for that. A sweep never runs on a full disk, and waits for a rewrite of the store.
const SWEEP_WAIT_MAX: Duration = Duration::from_secs(20);
/// The exit code of a node whose disk has failed.
const EXIT_DISK_FAILED: i32 = 11;

type CommittedEntry = Committed<ProposalReply>;

/// Work for the apply task, in log order.
#[derive(Debug)]
pub(crate) enum ApplyWork {
    Entries(Vec<CommittedEntry>),
    /// Replace the state by a received snapshot.
    Install(Box<ReceivedState>),
    /// If the next entry needs a lost value, replace the state by this snapshot of committed entries, and skip those.
    SkipTo(Box<ReceivedState>),
}

/// The task that applies committed entries to the replicated state.
#[derive(Debug)]
pub(crate) struct ApplyTask {
    /// The replicated state. The store's maintenance also locks it for writing, to record what is
    /// durable.
    pub state: Arc<StateLock>,
    pub driver: EventSender<DriverInput>,
    /// The status that every request reads; this task updates the values that applied entries change.
    pub shared: Arc<SharedStatus>,
    /// Publishes the applied index to tasks other than the driver.
    pub applied: watch::Sender<LogIndex>,
    /// A warning is logged if applying some entries takes longer.
    pub warning_duration: Duration,
    /// Counts these warnings.
    pub slow_applies: Counter,
}

pub(crate) fn slow_applies(metrics: &Metrics) -> Counter {
    metrics.get(
        "etcd_server_slow_apply",
        "Number of times that applying entries took longer than --warning-apply-duration",
    )
}

impl ApplyTask {
    /// Applies committed entries until the driver has ended and its queue is empty. If the disk is full,
    /// applied entries stay in memory as long as the store can buffer them. After that, this task waits:
    /// it never skips an entry that is in the log. It also waits while an entry needs a damaged value.
    ///
    /// # Errors
    /// If an entry can't be decoded or the store can't be written. The process must exit then.
    pub(crate) async fn run(
        self,
        mut committed: mpsc::UnboundedReceiver<ApplyWork>,
    ) -> Result<(), StateError> {
        let apply = Arc::new(self);
        let mut work = ApplyProgress::default();
        apply.publish_changes(
            &*state_lock::lock_for_reading(&apply.state).await,
            &mut work.reported,
        );
        loop {
            let next = if work.reported.is_full {
                tokio::time::timeout(SPACE_RETRY_AFTER, committed.recv()).await
            } else {
                Ok(committed.recv().await)
            };
            match next {
                Ok(Some(ApplyWork::Entries(batch))) => {
                    work.waiting = batch.into();
                    apply.apply_entries(&mut work, &mut committed).await?;
                    if !work.waiting.is_empty() {
                        // The driver has ended. No later batch may overtake these entries.
                        return Ok(());
                    }
                    if !committed.is_empty() {
                        // Heartbeats must not wait until a backlog is applied.
                        tokio::task::yield_now().await;
                    }
                }
                Ok(Some(ApplyWork::Install(received))) => {
                    apply.replace_state(&mut work, received).await?;
                }
                // The value was repaired meanwhile.
                Ok(Some(ApplyWork::SkipTo(_))) => {}
                Ok(None) => return Ok(()),
                // No new work has arrived: check whether the disk has space for what is buffered.
                Err(_) => drop(apply.apply_some(&mut work).await?),
            }
        }
    }

    async fn replace_state(
        self: &Arc<Self>,
        work: &mut ApplyProgress,
        received: Box<ReceivedState>,
    ) -> Result<(), StateError> {
        let install =
            |apply: &Self, work: &mut ApplyProgress| apply.install(*received, &mut work.reported);
        let (last, lease_clock_ms) = self.run_blocking(work, install).await?;
        let _ = self
            .driver
            .send(DriverInput::Installed(last, lease_clock_ms));
        self.applied.send_replace(last.index);
        work.response_wait = None;
        Ok(())
    }

    /// The log and the driver are not affected: they see the entries up to the snapshot being applied one by one.
    async fn skip_to(
        self: &Arc<Self>,
        work: &mut ApplyProgress,
        received: Box<ReceivedState>,
    ) -> Result<(), StateError> {
        let last = LogIndex(received.state.at().index);
        if work
            .waiting
            .front()
            .is_some_and(|it| it.entry.id.index <= last)
        {
            let install = |apply: &Self, work: &mut ApplyProgress| {
                apply.install(*received, &mut work.reported)
            };
            self.run_blocking(work, install).await?;
            (work.skipped_to, work.response_wait) = (last, None);
            self.shared.store.set_stalled(false);
        }
        Ok(())
    }

    async fn apply_entries(
        self: &Arc<Self>,
        work: &mut ApplyProgress,
        later: &mut mpsc::UnboundedReceiver<ApplyWork>,
    ) -> Result<(), StateError> {
        while !work.waiting.is_empty() {
            self.wait_for_sweep(work).await;
            let before = work.waiting.len();
            let AppliedChunk {
                applied, answers, ..
            } = self.apply_some(work).await?;
            if work.waiting.len() == before {
                if self.driver.is_closed() {
                    // The driver has ended. The remaining entries are in the log and are applied after
                    // the next start.
                    return Ok(());
                }
                // A snapshot contains the waiting entries, and the value that they need.
                while self.shared.store.is_stalled()
                    && let Ok(next) = later.try_recv()
                {
                    match next {
                        ApplyWork::Entries(batch) => work.waiting.extend(batch),
                        ApplyWork::Install(received) => {
                            work.waiting.clear();
                            self.replace_state(work, received).await?;
                            self.shared.store.set_stalled(false);
                            return Ok(());
                        }
                        ApplyWork::SkipTo(received) => self.skip_to(work, received).await?,
                    }
                }
                match self.shared.store.is_stalled() || work.response_wait.is_some() {
                    true => self.shared.store.changed().await,
                    false => tokio::time::sleep(SPACE_RETRY_AFTER).await,
                }
                continue;
            }
            // Notify the driver before the clients, since a client may read as soon as it has its
            // answer. The driver may have ended already, for instance because this leader removed
            // itself; the remaining entries are applied nevertheless.
            let _ = self.driver.send(DriverInput::Applied(applied));
            self.applied.send_replace(applied);
            for (reply, answer) in answers {
                reply.send(Ok(answer));
            }
            if !work.waiting.is_empty() {
                // Heartbeats must not wait until a long batch is applied.
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }

    /// Waits while the stored state is at the memory limit, and a compaction is about to shrink it.
    async fn wait_for_sweep(&self, work: &mut ApplyProgress) {
        while self.shared.memory.awaits_sweep() {
            let since = work.awaits_sweep_since.get_or_insert_with(Instant::now);
            if since.elapsed() > SWEEP_WAIT_MAX || self.shared.is_full() || self.driver.is_closed()
            {
                return;
            }
            // Ignore an error: the driver has ended.
            let _ = self.driver.send(DriverInput::ApplyProgress);
            tokio::time::sleep(SWEEP_CHECK_PERIOD).await;
        }
        work.awaits_sweep_since = None;
    }

    /// Applies some of the waiting entries and flushes the store. Applies none if the disk is full.
    /// Heartbeats are sent and received on this thread, so it must not block: entries that take long are
    /// applied on another thread, one at a time. That thread also takes over if the state stays locked.
    async fn apply_some(
        self: &Arc<Self>,
        work: &mut ApplyProgress,
    ) -> Result<AppliedChunk, StateError> {
        let before = work.waiting.len();
        for _ in 0..LOCK_ATTEMPTS_MAX {
            match self.try_apply_some(work)? {
                Some(chunk) if chunk.is_next_long && work.waiting.len() == before => break,
                Some(chunk) => return Ok(chunk),
                None => tokio::task::yield_now().await,
            }
        }
        self.run_blocking(work, |apply, work| {
            let before = work.waiting.len();
            let chunk = apply.apply_chunk(&mut *apply.state.write(), work, false)?;
            if chunk.is_next_long && work.waiting.len() == before {
                // Ignore an error: the driver has ended.
                let on_progress = || _ = apply.driver.send(DriverInput::ApplyProgress);
                return apply
                    .state
                    .write_in_steps(&on_progress, |state| apply.apply_chunk(state, work, true));
            }
            Ok(chunk)
        })
        .await
    }

    /// Applies some of the waiting entries on this thread. Returns `None` if the state is locked.
    fn try_apply_some(&self, work: &mut ApplyProgress) -> Result<Option<AppliedChunk>, StateError> {
        let state = self.state.try_write();
        let chunk = state.map(|mut state| self.apply_chunk(&mut *state, work, false));
        chunk.transpose()
    }

    /// Runs `run` on a thread that may block.
    async fn run_blocking<T: Send + 'static>(
        self: &Arc<Self>,
        work: &mut ApplyProgress,
        run: impl FnOnce(&Self, &mut ApplyProgress) -> Result<T, StateError> + Send + 'static,
    ) -> Result<T, StateError> {
        let apply = Arc::clone(self);
        let mut moved = std::mem::take(work);
        let done = tokio::task::spawn_blocking(move || {
            let done = run(&apply, &mut moved);
            (moved, done)
        });
        let (moved, done) = match done.await {
            Ok(done) => done,
            Err(error) => match error.try_into_panic() {
                Ok(panic) => std::panic::resume_unwind(panic),
                // The runtime is shutting down.
                Err(_) => return Err(StateError::Stopped),
            },
        };
        *work = moved;
        done
    }

    fn apply_chunk(
        &self,
        mut state: impl WriteLock<Target = State>,
        work: &mut ApplyProgress,
        may_take_long: bool,
    ) -> Result<AppliedChunk, StateError> {
        let started = Instant::now();
        let ApplyProgress {
            waiting,
            reported,
            response_wait,
            skipped_to,
            ..
        } = work;
        let waiting_before = waiting.len();
        let mut answers = Vec::new();
        let mut result = Ok(());
        let mut is_next_long = false;
        let mut last_skipped = None;
        let count_max = if may_take_long { 1 } else { ENTRIES_PER_LOCK };
        while waiting_before - waiting.len() < count_max {
            let Some(Committed { entry, client }) = waiting.front() else {
                break;
            };
            if entry.id.index <= *skipped_to {
                last_skipped = Some(entry.id.index);
                if let Some(client) = waiting.pop_front().and_then(|it| it.client) {
                    client.send(Err(WriteError::FateUnknown.into()));
                }
                continue;
            }
            let options = ApplyOptions {
                // No answer is needed for a client that has given up waiting.
                is_awaited: client.as_ref().is_some_and(Waiter::is_waiting),
                may_take_long,
            };
            let outcome = match State::apply_locked(&mut state, entry, options) {
                Ok(Some(outcome)) => outcome,
                Ok(None) => {
                    is_next_long = true;
                    break;
                }
                // Perhaps only the response needs the value.
                Err(error) if error.is_damage() && options.is_awaited => {
                    if response_wait.get_or_insert_default().goes_on(&self.shared) {
                        break;
                    }
                    if let Some(client) = waiting.front_mut().and_then(|it| it.client.take()) {
                        client.send(Err(RequestError::UnreadableResponse(error.to_string())));
                    }
                    continue;
                }
                Err(error) if error.is_damage() => {
                    if self.shared.store.set_stalled(true) {
                        warn!(entry = %entry.id, %error, "cannot apply an entry that needs a damaged value: this \
                               member applies no entries until the value is repaired, but keeps logging and voting");
                    }
                    break;
                }
                Err(error) => {
                    result = Err(error);
                    break;
                }
            };
            if self.shared.store.is_stalled() && self.shared.store.set_stalled(false) {
                info!("the damaged value is readable again; applying entries continues");
            }
            let index = entry.id.index;
            (*response_wait, last_skipped) = (None, None);
            if let Some(input) = DriverInput::of_applied(entry, &outcome) {
                // Ignore an error: the driver has ended.
                let _ = self.driver.send(input);
            }
            if let Some(reply) = waiting.pop_front().and_then(|next| next.client) {
                answers.push((reply, (index, outcome)));
            }
            if started.elapsed() > LOCK_TIME_MAX {
                break;
            }
        }
        let result = result.and_then(|()| Ok(state.store.flush()?));
        self.report_space(result, reported)?;
        self.publish_changes(&state, reported);
        let (took, entries) = (started.elapsed(), waiting_before - waiting.len());
        if took > self.warning_duration && entries > 0 {
            let last = state.applied().index;
            self.slow_applies.inc();
            warn!(%last, entries, ?took, "applying entries took longer than --warning-apply-duration");
        }
        Ok(AppliedChunk {
            applied: last_skipped.unwrap_or(state.applied().index),
            answers,
            is_next_long,
        })
    }

    /// Tells the driver when the disk becomes full and when it has space again. `result` is true if the
    /// store has written everything to the file system.
    fn report_space(
        &self,
        result: Result<bool, StateError>,
        reported: &mut ReportedValues,
    ) -> Result<(), StateError> {
        let is_full = match result {
            Ok(true) => false,
            // False means that the data waits for a sync in progress, which doesn't tell whether the
            // disk has space.
            Ok(false) => return Ok(()),
            Err(error) if error.is_out_of_space() => {
                if !reported.is_full {
                    warn!(%error, "disk full: applied entries wait in memory");
                }
                true
            }
            Err(error) => return Err(error),
        };
        if is_full != reported.is_full {
            reported.is_full = is_full;
            // Ignore an error: the driver has ended.
            let _ = self
                .driver
                .send(DriverInput::SpaceChanged(SpaceUser::Store, !is_full));
        }
        Ok(())
    }

    /// Returns the snapshot's last entry and its value of the lease clock.
    fn install(
        &self,
        received: ReceivedState,
        reported: &mut ReportedValues,
    ) -> Result<(LogId, u64), StateError> {
        let mut state = self.state.write();
        let frees_index = !received.state.has_index();
        let retired = match state.install(received.state) {
            Err(StateError::Store(error)) if frees_index => {
                // An orderly stop would unlock the state. Reads and rewrites would then take its keys for deleted.
                error!(%error, "cannot install the leader's snapshot; exiting. If the disk has failed, replace this member");
                std::process::exit(EXIT_DISK_FAILED);
            }
            installed => installed?,
        };
        let last = state.applied();
        info!(%last, revision = state.store.revision(), "installed the leader's snapshot");
        self.publish_changes(&state, reported);
        let lease_clock_ms = state.cluster.leases.clock_ms();
        drop(state);
        // Readers may still use the files of the replaced state. Files that can't be removed now are
        // removed at the next start.
        tokio::task::spawn_blocking(move || {
            if let Err(error) = retired.remove() {
                warn!(%error, "cannot remove the files of the replaced state; they will be removed at the next start");
            }
        });
        Ok((last, lease_clock_ms))
    }

    fn publish_changes(&self, state: &State, reported: &mut ReportedValues) {
        let ClusterState {
            settings,
            alarms,
            quota_rules,
            ..
        } = &state.cluster;
        // Only clones have the same address, so this avoids comparing the rules after each entry.
        if quota_rules.as_ptr() != reported.quota_rules.as_ptr() {
            if *quota_rules != reported.quota_rules {
                info!(
                    rules = quota_rules.len(),
                    "the quotas by prefix have changed"
                );
            }
            reported.quota_rules.clone_from(quota_rules);
            self.shared.set_has_prefix_quotas(!quota_rules.is_empty());
        }
        self.shared.set_applied(state);
        if settings.cluster_version > self.shared.cluster_version() {
            info!(version = %settings.cluster_version, "cluster version raised");
            self.shared.set_cluster_version(settings.cluster_version);
        }
        if *alarms != reported.alarms {
            reported.alarms.clone_from(alarms);
            self.shared.set_alarms(alarms.clone());
            info!(alarms = ?alarms.active(), "the list of active alarms has changed");
        }
        reported.changes.report(&state.cluster, |input| {
            if let DriverInput::MembersChanged(members) = &input {
                self.shared.set_members(members.clone());
            }
            // Ignore an error: the driver has ended.
            let _ = self.driver.send(input);
        });
    }
}

/// The entries that wait to be applied, and what this task has reported to the driver.
#[derive(Default)]
struct ApplyProgress {
    waiting: VecDeque<CommittedEntry>,
    reported: ReportedValues,
    awaits_sweep_since: Option<Instant>,
    /// Present since the next entry has first met a damaged value while its client waited.
    response_wait: Option<RepairWait>,
    /// The state already has the results of the entries up to this one.
    skipped_to: LogIndex,
}

/// The result of applying some entries.
struct AppliedChunk {
    applied: LogIndex,
    /// Answers for clients, to be sent after the state is unlocked.
    answers: Vec<(ProposalReply, (LogIndex, Outcome))>,
    /// Whether the next entry takes so long that it must be applied on another thread.
    is_next_long: bool,
}

/// The values that were last reported to the driver.
#[derive(Default)]
struct ReportedValues {
    changes: AppliedChanges,
    alarms: Alarms,
    quota_rules: QuotaRules,
    /// Whether the disk was full.
    is_full: bool,
}
