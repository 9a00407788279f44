//! Carries out an order: proves that the wanted state restores, and that the cluster's last write does.

use std::convert::Infallible;
use std::future::pending;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tokio::time::sleep;

use super::monitor::Task;
use super::order::{LastWrite, Order, Proof};
use super::recording::{Job, Recording};
use super::{RESTORE_RETRY_AFTER_MAX, RETRY_AFTER};
use crate::catalog::Moment;
use crate::client::Reads;
use crate::restore::{self, Choice};
use crate::verify::compare;
use crate::workplace::{Reporter, Unit, Workplace};

/// The previous process may still be storing the wanted moment, or deleting an object that was just listed.
const RETRIES: u32 = 2;
const POLL_PERIOD: Duration = Duration::from_millis(200);
const WARNINGS_MAX: usize = 5;

/// Collects the notes of a trial restore for the person who decides.
struct Warnings(mpsc::Sender<String>);

/// This needs no cluster, since a restore is most needed when there is none.
pub(super) async fn prove_restore(job: &Job<'_>) -> Infallible {
    if let Some(order) = job.monitor.order() {
        let mut result = try_restore(job, order).await;
        for retry in 1..=RETRIES {
            if result.is_err() {
                sleep(RETRY_AFTER * retry).await;
                result = try_restore(job, order).await;
            }
        }
        job.place.note(&match &result {
            Ok(proof) => format!(
                "A test restore has reached revision {}",
                proof.restored.revision
            ),
            Err(error) => format!("Warning: the test restore has failed: {error:#}"),
        });
        job.monitor.answer(|answer| match result {
            Ok(proof) => answer.proof = Some(proof),
            Err(error) => answer.refusal = Some(format!("{error:#}")),
        });
    }
    pending().await
}

pub(super) async fn prove_last_write(recording: &Recording<'_>) -> Infallible {
    let (job, mut pause) = (recording.job, RETRY_AFTER);
    while job.monitor.order().is_some_and(|it| it.stores_last_write) {
        // Two restores at once would need twice the temporary files.
        while !job.monitor.has_proof() {
            sleep(POLL_PERIOD).await;
        }
        let result = verify_last_write(recording).await;
        job.monitor
            .set_error(job.place, Task::LastWrite, result.as_ref().err());
        if let Ok(last) = result {
            job.place.note(&format!(
                "Verified: the backup has the last write, revision {}",
                last.revision
            ));
            job.monitor.answer(|answer| answer.last_write = Some(last));
            break;
        }
        sleep(pause).await;
        pause = (pause * 2).min(RESTORE_RETRY_AFTER_MAX);
    }
    pending().await
}

async fn try_restore(job: &Job<'_>, order: &Order) -> Result<Proof> {
    let history = order.history.as_deref().map(str::parse).transpose();
    let named = order
        .revision
        .map(Moment::Revision)
        .or(order.time.map(Moment::Time));
    let choice = Choice {
        history: history.map_err(anyhow::Error::msg)?,
        moment: named.unwrap_or(Moment::Latest),
        keeps_revision: false,
        accepts_mismatch: false,
    };
    let (sender, warnings) = mpsc::channel();
    let place = Workplace::new(job.place.dir().to_owned(), Arc::new(Warnings(sender)))?;
    let (restored, bytes) = restore::on_trial(job.bucket, &place, choice).await?;
    let warnings = warnings.try_iter().take(WARNINGS_MAX).collect();
    Ok(Proof {
        restored,
        bytes,
        warnings,
    })
}

async fn verify_last_write(recording: &Recording<'_>) -> Result<LastWrite> {
    let job = recording.job;
    // The hash leaves out the users. A point follows their upload.
    while !recording.has_written_point() {
        job.monitor.request_flush();
        sleep(POLL_PERIOD).await;
    }
    let (cluster_id, hash) = job.cluster.separate().hash().await?;
    ensure!(
        cluster_id == recording.id.cluster_id,
        "the endpoints lead to several clusters"
    );
    let revision = hash.revision;
    recording.await_stored(revision).await;
    let history = recording.history().clone();
    let base = history
        .base_for(Moment::Revision(revision))
        .with_context(|| format!("no base backup leads to the cluster's revision {revision}"))?;
    compare(job.bucket, job.place, &history, base, hash).await?;
    let lineage = recording
        .cluster
        .lineage
        .context("the cluster reports no lineage")?;
    Ok(LastWrite {
        lineage: format!("{lineage:x}"),
        history: history.id,
        revision,
    })
}

impl Reporter for Warnings {
    fn report(&self, _: &'static str, _: Unit, _: u64, _: u64) {}

    fn note(&self, text: &str) {
        // Nobody listens once the trial has ended.
        let _ = self.0.send(text.trim_start_matches("Warning: ").to_owned());
    }
}
