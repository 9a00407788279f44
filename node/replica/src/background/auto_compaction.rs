//! Compacts old revisions automatically: at the same times as etcd, or when the quota is nearly reached.
//!
//! Only the leader compacts, with the same entry as a client. In etcd's modes, the other members record
//! the revisions, too, so that the next leader knows the old ones.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use raftery_config::AutoCompaction;
use raftery_state::command::{Command, Outcome};
use raftery_store::{StoreError, WriteOp};
use tokio::time::MissedTickBehavior;
use tracing::{info, warn};

use crate::error::RequestError;
use crate::limits::quota::Quota;
use crate::metrics::{Counter, Metrics};
use crate::running::RunningMember;

/// Time between two compactions, unless revisions are kept for a shorter time.
const COMPACTION_PERIOD_MAX: Duration = Duration::from_secs(3_600);
/// In this time, revisions are recorded so often.
const RECORDS_PER_COMPACTION: u32 = 10;
/// Time between two compactions if a number of revisions is kept.
const REVISION_MODE_PERIOD: Duration = Duration::from_secs(300);
/// A shorter period would only cost CPU time.
const TICK_MIN: Duration = Duration::from_millis(1);
/// The shortest time between two comparisons with the quota. Writes that don't fit wait about so long.
const QUOTA_CHECK_PAUSE: Duration = Duration::from_millis(10);
/// How long to wait after a compaction for the quota has failed.
const QUOTA_RETRY_AFTER: Duration = Duration::from_millis(500);

/// Compacts old revisions while this member leads.
pub(crate) async fn run(
    running: Arc<RunningMember>,
    settings: AutoCompaction,
    quota: Quota,
    compactions: Counter,
) {
    // An import needs all its history until it is finished.
    let mut applied = running.applied.clone();
    if applied
        .wait_for(|_| running.shared.is_open())
        .await
        .is_err()
    {
        return;
    }
    let retention = match settings {
        AutoCompaction::Periodic(period) => Retention::Periodic(period),
        AutoCompaction::Revision(kept) => Retention::Revision(kept),
        AutoCompaction::Quota => return compact_for_quota(&running, quota, &compactions).await,
    };
    compact_regularly(&running, Compactor::new(retention)).await;
}

/// Compares the store with the quota after entries were applied. A new leader applies one, too.
pub(crate) fn quota_compactions(metrics: &Metrics) -> Counter {
    metrics.get(
        "raftery_quota_compactions",
        "Number of times that this member, as leader, compacted to stay below the quota",
    )
}

async fn compact_for_quota(running: &RunningMember, quota: Quota, compactions: &Counter) {
    let mut applied = running.applied.clone();
    loop {
        applied.mark_unchanged();
        if running.is_leader()
            && !running.shared.is_importing()
            && quota.is_compaction_due(&running.shared, running.shared.logical_bytes())
            && let Some((revision, bytes)) = choose_revision(running, quota).await
        {
            if let Err(error) = compact(running, revision).await {
                warn!(revision, %error, "cannot compact to stay below the quota; will retry");
                tokio::time::sleep(QUOTA_RETRY_AFTER).await;
                continue;
            }
            running.shared.set_compacted_for_quota(revision);
            compactions.inc();
            info!(
                revision,
                bytes, "compacted the oldest history to stay below the quota"
            );
        }
        if applied.changed().await.is_err() {
            return;
        }
        tokio::time::sleep(QUOTA_CHECK_PAUSE).await;
    }
}

/// Returns the revision to compact at, and about how many bytes that frees. The search may visit millions
/// of writes, so it runs on another thread.
async fn choose_revision(running: &RunningMember, quota: Quota) -> Option<(i64, u64)> {
    let state = Arc::clone(&running.state);
    let chosen = tokio::task::spawn_blocking(move || {
        let store = &state.read_between_entries().store;
        let bytes = quota.bytes_to_free(store.logical_bytes(), store.live_bytes())?;
        Some((store.revision_that_frees(bytes), bytes))
    });
    chosen.await.ok()?
}

async fn compact_regularly(running: &RunningMember, mut compactor: Compactor) {
    let mut ticks = tokio::time::interval(compactor.tick());
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let due = compactor.on_tick(running.shared.revision());
        let Some(revision) = due.filter(|_| running.is_leader()) else {
            continue;
        };
        match compact(running, revision).await {
            Ok(()) => {
                info!(revision, "compacted old revisions automatically");
                compactor.on_compacted(revision);
            }
            Err(error) => {
                warn!(revision, %error, "cannot compact old revisions automatically; will retry");
            }
        }
    }
}

async fn compact(running: &RunningMember, revision: i64) -> Result<(), RequestError> {
    let command = Command::Write {
        op: WriteOp::Compact { revision },
        answer_bytes_max: None,
    };
    match running.proposer.replicate(&command).await? {
        // A client may have compacted more already.
        (_, Outcome::Write(Ok(_) | Err(StoreError::Compacted { .. }))) => Ok(()),
        (_, Outcome::Write(Err(error))) => Err(error.into()),
        _ => Err(RequestError::LeaderChanged),
    }
}

/// What etcd's modes keep; see [`AutoCompaction`].
#[derive(Clone, Copy, Debug)]
enum Retention {
    Periodic(Duration),
    Revision(i64),
}

/// Decides which revisions are compacted, and when.
#[derive(Debug)]
struct Compactor {
    retention: Retention,
    /// The revisions at the latest ticks, oldest first.
    recorded: VecDeque<i64>,
    last_compacted: i64,
    /// Ticks since the last compaction; `None` before the first.
    ticks_since: Option<u32>,
}

impl Compactor {
    fn new(retention: Retention) -> Self {
        Self {
            retention,
            recorded: VecDeque::new(),
            last_compacted: 0,
            ticks_since: None,
        }
    }

    /// Returns the time between two calls of [`Compactor::on_tick`].
    fn tick(&self) -> Duration {
        match self.retention {
            Retention::Periodic(period) => {
                (period.min(COMPACTION_PERIOD_MAX) / RECORDS_PER_COMPACTION).max(TICK_MIN)
            }
            Retention::Revision(_) => REVISION_MODE_PERIOD,
        }
    }

    /// Records the present revision. Returns the one that is to be compacted now, if any.
    fn on_tick(&mut self, revision: i64) -> Option<i64> {
        self.ticks_since = self.ticks_since.map(|ticks| ticks.saturating_add(1));
        let due = match self.retention {
            Retention::Revision(kept) => revision - kept,
            Retention::Periodic(period) => {
                let ticks = period.as_nanos() / self.tick().as_nanos();
                self.recorded.push_back(revision);
                if (self.recorded.len() as u128) <= ticks {
                    return None;
                }
                let oldest = self.recorded.pop_front()?;
                let waits = self.ticks_since.is_some_and(|t| t < RECORDS_PER_COMPACTION);
                if waits { 0 } else { oldest }
            }
        };
        (due > 0 && due != self.last_compacted).then_some(due)
    }

    fn on_compacted(&mut self, revision: i64) {
        self.last_compacted = revision;
        self.ticks_since = Some(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3_600);

    /// Returns the minute and the revision of each compaction. The store has one revision more each minute.
    fn compactions(retention: Retention, minutes: u64) -> Vec<(u64, i64)> {
        let mut compactor = Compactor::new(retention);
        let tick = compactor.tick().as_secs() / 60;
        let mut compactions = Vec::new();
        for minute in (0..=minutes).step_by(usize::try_from(tick).unwrap()) {
            if let Some(revision) = compactor.on_tick(1 + i64::try_from(minute).unwrap()) {
                compactor.on_compacted(revision);
                compactions.push((minute, revision));
            }
        }
        compactions
    }

    #[test]
    fn revisions_are_compacted_when_they_are_old_enough() {
        let hourly = compactions(Retention::Periodic(HOUR), 200);
        assert_eq!(hourly, [(60, 1), (120, 61), (180, 121)]);
        let kept_longer = compactions(Retention::Periodic(5 * HOUR), 430);
        assert_eq!(kept_longer, [(300, 1), (360, 61), (420, 121)]);
    }

    #[test]
    fn a_number_of_revisions_is_kept() {
        let compacted = compactions(Retention::Revision(100), 110);
        assert_eq!(compacted, [(100, 1), (105, 6), (110, 11)]);
    }

    #[test]
    fn nothing_is_compacted_twice_or_while_another_member_leads() {
        let mut compactor = Compactor::new(Retention::Periodic(HOUR));
        let due: Vec<_> = (0..13).filter_map(|_| compactor.on_tick(7)).collect();
        assert_eq!(due, [7, 7, 7], "due until this member has compacted it");
        compactor.on_compacted(7);
        assert!((0..30).all(|_| compactor.on_tick(7).is_none()));
        assert_eq!(compactor.on_tick(8), None, "the new revision is too young");
    }
}
