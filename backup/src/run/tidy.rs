//! Applies the retention. It writes nothing and needs no cluster, so it also makes room in a full destination.

use std::time::Duration;

use anyhow::Result;

use super::monitor::Task;
use super::recording::Job;
use crate::bucket::Bucket;
use crate::catalog::{Care, Catalog, Retention};
use crate::name::HistoryId;

/// An upload that hasn't advanced for so long is that of a process that was killed.
const UPLOAD_IDLE_MAX: Duration = Duration::from_secs(3_600);
const UPLOAD_IDLE_MIN: Duration = Duration::from_secs(5);

/// Returns true if the listing may be out of date afterwards. A failure only shows in the monitor.
pub(super) async fn tidy(job: &Job<'_>, catalog: &Catalog, tended: HistoryId, care: &Care) -> bool {
    let (None, Some(history)) = (job.monitor.order(), catalog.directory(tended)) else {
        return false;
    };
    let retention = Retention {
        period: job.retention(catalog, history),
        base_interval: job.settings.base_interval,
        unchanged_for: job.unchanged_for(catalog),
    };
    let expired = catalog.expired(tended, care, retention);
    let deleted = job.bucket.delete(job.place, &expired).await;
    let removed = remove_leftovers(job, catalog, tended, retention.period).await;
    let results = [deleted, removed];
    // Locked objects go when their lock has ended.
    let error = results
        .into_iter()
        .filter_map(Result::err)
        .find(|it| !Bucket::is_locked(it));
    job.monitor
        .set_error(job.place, Task::Delete, error.as_ref());
    !expired.is_empty()
}

async fn remove_leftovers(
    job: &Job<'_>,
    catalog: &Catalog,
    tended: HistoryId,
    retention: Duration,
) -> Result<()> {
    let idle_for = retention.clamp(UPLOAD_IDLE_MIN, UPLOAD_IDLE_MAX);
    let owner = catalog.directory(tended).and_then(|it| it.owner());
    for history in catalog.directories().filter(|it| it.owner() == owner) {
        job.bucket
            .remove_unfinished(Some(history.id), idle_for)
            .await?;
    }
    for vacant in catalog.expired_directories(tended) {
        job.bucket.delete_labels(vacant).await?;
    }
    // This comes last, because it fails as long as a retention lock protects one of them.
    if let Some(history) = catalog.history(tended) {
        let superseded = history.superseded_intents();
        job.bucket.delete_intents(tended, &superseded).await?;
    }
    Ok(())
}
