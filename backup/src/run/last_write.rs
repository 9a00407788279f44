//! Carries out the second part of an order: proves that the cluster's last write restores.
//!
//! While clients are served, a process compares a restore with the cluster's hash. It then keeps reading the newer
//! changes back from the bucket, and compares them with the fingerprint of its watch. Once clients are locked out, the
//! next process takes one more such step. No step needs a revision that the cluster may have compacted.

use std::convert::Infallible;
use std::future::pending;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::{StreamExt, TryStreamExt, stream};
use tokio::time::{Instant, sleep};

use super::identity::{has_log_of, log_position};
use super::monitor::Task;
use super::order::{LastWrite, Order};
use super::proofs::reporting;
use super::receipt::{Inventory, Verified};
use super::recording::Recording;
use super::{RESTORE_RETRY_AFTER_MAX, RETRY_AFTER};
use crate::catalog::Moment;
use crate::client::Reads;
use crate::fault::Fault;
use crate::format::Fingerprint;
use crate::name::Kind;
use crate::verify::compare;
use crate::workplace::Unit;

const TITLE: &str = "Comparison with the cluster";
const POLL_PERIOD: Duration = Duration::from_millis(100);
/// The pause between two steps. Each step also causes an upload, whatever the backup's interval is.
const STEP_PAUSE: Duration = Duration::from_secs(2);
/// The preparation has caught up with the clients once a step takes less time.
const STEP_TIME_MAX: Duration = Duration::from_secs(10);
const OBJECTS_AT_ONCE: usize = 4;

pub(super) async fn prove_last_write(recording: &Recording<'_>) -> Infallible {
    let (job, mut pause) = (recording.job, RETRY_AFTER);
    let order = job.monitor.order();
    let Some(order) = order.filter(|it| it.stores_last_write || it.prepares()) else {
        pending::<!>().await
    };
    job.monitor.set_verified(None, order.prepares());
    // The hash leaves out the users. A point follows their upload.
    while !recording.has_written_point() {
        job.monitor.request_flush();
        sleep(POLL_PERIOD).await;
    }
    // Two restores at once would need twice the memory and temporary files.
    while !job.monitor.has_proof() {
        sleep(POLL_PERIOD).await;
    }
    let mut verified = None;
    loop {
        let result = match order.prepares() {
            true => Box::pin(prepare(recording, &mut verified)).await,
            false => Box::pin(finish(recording, order)).await,
        };
        job.monitor.answer(|answer| answer.progress = None);
        job.monitor
            .set_error(job.place, Task::LastWrite, result.as_ref().err());
        let Err(error) = result else {
            pending::<!>().await
        };
        if error.is::<Fault>() {
            verified = None;
            job.monitor.set_verified(None, order.prepares());
            // A new base may be the cure.
            job.defers_upkeep.set(false);
        }
        sleep(pause).await;
        pause = (pause * 2).min(RESTORE_RETRY_AFTER_MAX);
    }
}

/// Keeps the receipt up to date. Succeeds only while the cluster version is too low for one.
async fn prepare(recording: &Recording<'_>, known: &mut Option<Verified>) -> Result<()> {
    let job = recording.job;
    let verified = if let Some(verified) = known {
        verified
    } else {
        let fingerprint = recording.fingerprint(recording.stored().revision)?;
        let Some(position) = log_position(job.cluster, 0).await? else {
            job.monitor.set_verified(None, false);
            return Ok(());
        };
        known.insert(Verified {
            inventory: compare_all(recording).await?.1,
            revision: fingerprint.revision,
            fingerprint: fingerprint.hash,
            index: position.index,
            leadership: position.leadership(),
        })
    };
    let mut is_behind = true;
    loop {
        let began = Instant::now();
        advance(recording, verified).await?;
        is_behind &= began.elapsed() > STEP_TIME_MAX;
        job.monitor.set_verified(Some(verified.clone()), is_behind);
        job.monitor.set_error(job.place, Task::LastWrite, None);
        job.monitor.answer(|answer| answer.progress = None);
        sleep(STEP_PAUSE).await;
    }
}

/// Reports the last write. Later revisions only delete the keys of leases that no client can renew.
async fn finish(recording: &Recording<'_>, order: &Order) -> Result<()> {
    let job = recording.job;
    let revision = match continue_receipt(recording, order).await {
        Err(fault) if fault.is::<Fault>() => {
            job.place.note(&format!(
                "Comparing all data with the cluster, because {fault}"
            ));
            compare_all(recording).await?.0
        }
        result => result?,
    };
    let lineage = (recording.cluster.lineage).context("the cluster reports no lineage")?;
    job.place.note(&format!(
        "Verified: the backup has the last write, revision {revision}"
    ));
    let last = LastWrite {
        lineage: format!("{lineage:x}"),
        history: recording.id,
        revision,
    };
    job.monitor.answer(|answer| answer.last_write = Some(last));
    Ok(())
}

async fn continue_receipt(recording: &Recording<'_>, order: &Order) -> Result<i64> {
    let (job, history) = (recording.job, recording.history().clone());
    let mut verified = (order.receipt().and_then(|it| it.verified))
        .filter(|it| it.inventory.history == history.id.to_string())
        .ok_or_else(|| fault("no earlier comparison covers this history and these settings"))?;
    (verified.inventory.check(job.bucket, job.place, &history)).await?;
    advance(recording, &mut verified).await?;
    Ok(verified.revision)
}

/// Restores the cluster's present revision, and compares the hashes. Returns that revision.
async fn compare_all(recording: &Recording<'_>) -> Result<(i64, Inventory)> {
    let job = recording.job;
    let (place, _) = reporting(job, TITLE)?;
    place.wait("Waiting for the cluster's hash");
    let (cluster_id, hash) = job.cluster.separate().hash().await?;
    let revision = hash.revision;
    await_stored(recording, cluster_id, revision).await?;
    let catalog = recording.refresh().await?;
    let (history, base) = (catalog.history(recording.id))
        .and_then(|it| Some((it, it.base_for(Moment::Revision(revision))?)))
        .with_context(|| format!("no base backup leads to the cluster's revision {revision}"))?;
    compare(job.bucket, &place, history, base, hash).await?;
    Ok((revision, Inventory::of(history)))
}

/// Extends a verification to all writes that the cluster has acknowledged so far.
async fn advance(recording: &Recording<'_>, verified: &mut Verified) -> Result<()> {
    let job = recording.job;
    let seen = job.cluster.revision().await?;
    await_stored(recording, seen.cluster_id, seen.revision).await?;
    let expected = recording.fingerprint(recording.stored().revision)?;
    let position = log_position(job.cluster, 0).await?;
    let has_same_log = has_log_of(job.cluster, verified).await?;
    let position = (position.filter(|_| has_same_log))
        .ok_or_else(|| fault("the cluster's log does not continue the one that was compared"))?;
    let start = Fingerprint {
        revision: verified.revision,
        hash: verified.fingerprint,
        ..expected
    };
    let base = (recording.history()).base_for(Moment::Revision(expected.revision));
    ensure!(
        base.is_some() && read_back(recording, start, expected.revision).await? == expected,
        fault("the stored changes are not those that the cluster has sent")
    );
    (verified.revision, verified.fingerprint) = (expected.revision, expected.hash);
    (verified.index, verified.leadership) = (position.index, position.leadership());
    Ok(())
}

/// Continues a fingerprint with the bucket's changes up to `end`.
async fn read_back(
    recording: &Recording<'_>,
    mut fingerprint: Fingerprint,
    end: i64,
) -> Result<Fingerprint> {
    let job = recording.job;
    let (place, _) = reporting(job, TITLE)?;
    let changes = (recording.history()).changes_after(fingerprint.revision, Moment::Revision(end));
    let (mut done, total) = (0, changes.iter().map(|it| it.bytes).sum());
    let reads = stream::iter(changes)
        .map(|it| async move { anyhow::Ok((it, job.bucket.digests(job.place, it.name).await?.1)) });
    let mut reads = reads.buffered(OBJECTS_AT_ONCE);
    while let Some((object, digests)) = reads.try_next().await? {
        if let Kind::Changes { first, .. } = object.name.kind {
            for (revision, digest) in (first..=end).zip(digests) {
                if revision == fingerprint.revision + 1 {
                    fingerprint = fingerprint.next(digest);
                }
            }
        }
        done += object.bytes;
        place.report("Reading the last changes", Unit::Bytes, done, total);
    }
    Ok(fingerprint)
}

async fn await_stored(recording: &Recording<'_>, cluster_id: u64, revision: i64) -> Result<()> {
    ensure!(
        cluster_id == recording.id.cluster_id,
        "the endpoints lead to several clusters"
    );
    recording.await_stored(revision).await;
    Ok(())
}

fn fault(text: &str) -> Fault {
    Fault::Mismatch(text.to_owned())
}
