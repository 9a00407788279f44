//! Compacts old revisions automatically: at the same times as etcd, or when the quota or the memory runs short.
//!
//! Only the leader compacts, with the same entry as a client. [`Compactor`] and [`Quota`] decide when.

use std::sync::Arc;
use std::time::Duration;

use raftery_config::AutoCompaction;
use raftery_state::command::{Command, Outcome};
use raftery_state::{AlarmKind, Compactor, HistoryRetention, Quota};
use raftery_store::{StoreError, WriteOp};
use tokio::time::MissedTickBehavior;
use tracing::{info, warn};

use crate::error::RequestError;
use crate::metrics::{Counter, Metrics};
use crate::running::RunningMember;

/// The shortest time between two comparisons with the quota. Writes that don't fit wait about so long.
const QUOTA_CHECK_PAUSE: Duration = Duration::from_millis(10);
/// How long to wait after a compaction for the quota has failed.
const QUOTA_RETRY_AFTER: Duration = Duration::from_millis(500);
/// The end of a sweep and a lower limit make a compaction due without a new entry.
const MEMORY_CHECK_PERIOD: Duration = Duration::from_millis(500);

/// Compacts old revisions while this member leads.
pub(crate) async fn run(
    running: Arc<RunningMember>,
    settings: Option<AutoCompaction>,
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
    let for_quota = compact_for_quota(&running, &compactions);
    let retention = match settings {
        Some(AutoCompaction::Periodic(period)) => HistoryRetention::Periodic(period),
        Some(AutoCompaction::Revision(kept)) => HistoryRetention::Revision(kept),
        Some(AutoCompaction::Quota) | None => return for_quota.await,
    };
    tokio::join!(
        for_quota,
        compact_regularly(&running, Compactor::new(retention))
    );
}

pub(crate) fn quota_compactions(metrics: &Metrics) -> Counter {
    metrics.get(
        "raftery_quota_compactions",
        "Number of times that this member, as leader, compacted to stay below the quota",
    )
}

/// Compares the store with the quota after entries were applied. A new leader applies one, too.
async fn compact_for_quota(running: &RunningMember, compactions: &Counter) {
    let (shared, mut applied) = (&running.shared, running.applied.clone());
    let mut status = running.driver.status.clone();
    loop {
        let leads = status.wait_for(|status| status.leader == Some(running.me.id));
        if leads.await.is_err() {
            return;
        }
        let quota = running.quota();
        if !quota.compacts {
            shared.first_prefix_quota().await;
            continue;
        }
        applied.mark_unchanged();
        if running.is_leader()
            && !shared.is_importing()
            && quota.is_compaction_due(
                shared.logical_bytes(),
                shared.live_bytes(),
                &shared.alarms(),
            )
            && let Some((revision, bytes)) = choose_revision(running, quota).await
        {
            if let Err(error) = compact(running, revision).await {
                warn!(revision, %error, "cannot compact to stay below the quota; will retry");
                tokio::time::sleep(QUOTA_RETRY_AFTER).await;
                continue;
            }
            shared.set_compacted_for_quota(revision);
            compactions.inc();
            info!(
                revision,
                bytes, "compacted the oldest history to stay below the quota"
            );
        }
        if let Err(error) = compact_for_memory(running).await {
            warn!(%error, "cannot compact to free memory; will retry");
            tokio::time::sleep(QUOTA_RETRY_AFTER).await;
        }
        if let Ok(Err(_)) = tokio::time::timeout(MEMORY_CHECK_PERIOD, applied.changed()).await {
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

/// Compacts if this member leads and the history takes too much memory.
async fn compact_for_memory(running: &RunningMember) -> Result<(), RequestError> {
    let Some(limit) = running.memory_gate.limit().filter(|limit| {
        limit.bytes_to_free(running.shared.memory.get()).is_some()
            && running.is_leader()
            && running.shared.alarms().refuses_write(false) != Some(AlarmKind::Corrupt)
    }) else {
        return Ok(());
    };
    let (state, shared) = (Arc::clone(&running.state), Arc::clone(&running.shared));
    let chosen = tokio::task::spawn_blocking(move || {
        let store = &state.read_between_entries().store;
        // A client may have compacted meanwhile.
        let bytes = limit.bytes_to_free(shared.memory.get())?;
        Some((store.revision_that_frees_memory(bytes), bytes))
    });
    if let Ok(Some((revision, bytes))) = chosen.await {
        compact(running, revision).await?;
        running.shared.set_compacted_for_quota(revision);
        running.memory_gate.compactions.inc();
        info!(
            revision,
            bytes, "compacted the oldest history to free memory"
        );
    }
    Ok(())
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
