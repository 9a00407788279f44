//! Carries out the first part of an order: proves that the wanted state restores.

use std::convert::Infallible;
use std::future::pending;
use std::sync::{Arc, mpsc};

use anyhow::{Context, Result, ensure};
use tokio::time::sleep;

use super::RETRY_AFTER;
use super::monitor::Monitor;
use super::order::{Order, Progress};
use super::receipt::{Inventory, Proof, Receipt};
use super::recording::Job;
use crate::catalog::{History, Moment};
use crate::fault::Fault;
use crate::restore::{self, Choice};
use crate::workplace::{Reporter, Unit, Workplace};

/// The previous process may still be storing the wanted moment, or deleting an object that was just listed.
const RETRIES: u32 = 2;
const WARNINGS_MAX: usize = 5;

/// Shows the progress of a proof in the answer, and collects its notes for the person who decides.
struct ProofReporter {
    title: &'static str,
    monitor: Monitor,
    warnings: mpsc::Sender<String>,
}

/// This needs no cluster, since a restore is most needed when there is none.
pub(super) async fn prove_restore(job: &Job<'_>) -> Infallible {
    if let Some(order) = job.monitor.order() {
        let mut result = prove(job, order).await;
        for retry in 1..=RETRIES {
            if result.is_err() {
                sleep(RETRY_AFTER * retry).await;
                result = prove(job, order).await;
            }
        }
        if let Err(error) = &result {
            job.place
                .note(&format!("Warning: the test restore has failed: {error:#}"));
        }
        job.monitor.answer(|answer| {
            answer.progress = None;
            match result {
                Ok(proof) => answer.proof = Some(proof),
                Err(error) => answer.refusal = Some(format!("{error:#}")),
            }
        });
    }
    pending().await
}

/// Returns a workplace whose progress shows in the answer, and the receiver of its warnings.
pub(super) fn reporting(
    job: &Job<'_>,
    title: &'static str,
) -> Result<(Workplace, mpsc::Receiver<String>)> {
    let (warnings, receiver) = mpsc::channel();
    let reporter = ProofReporter {
        title,
        monitor: job.monitor.clone(),
        warnings,
    };
    let place = Workplace::new(job.place.dir.clone(), Arc::new(reporter))?;
    Ok((place, receiver))
}

async fn prove(job: &Job<'_>, order: &Order) -> Result<Proof> {
    if let Some(receipt) = order.receipt() {
        match check_receipt(job, order, &receipt).await {
            Ok(()) => {
                job.place.note("The earlier test restore is still valid");
                return Ok(receipt.proof);
            }
            Err(fault) if fault.is::<Fault>() => {
                job.place
                    .note(&format!("Repeating the test restore, because {fault}"));
            }
            Err(error) => return Err(error),
        }
    }
    let proof = try_restore(job, order).await?;
    job.place.note(&format!(
        "A test restore has reached revision {}",
        proof.revision
    ));
    if let Some(settings) = order.settings.clone().filter(|_| order.prepares()) {
        let receipt = Receipt {
            settings,
            time: order.time,
            inventory: Inventory::of(&list(job, &proof).await?),
            proof: proof.clone(),
            verified: None,
        };
        job.monitor.set_receipt(receipt);
    }
    Ok(proof)
}

async fn check_receipt(job: &Job<'_>, order: &Order, receipt: &Receipt) -> Result<()> {
    let proof = &receipt.proof;
    ensure!(
        order.history.as_ref() == Some(&proof.history)
            && order.time == receipt.time
            && order.revision == order.time.is_none().then_some(proof.revision),
        Fault::Mismatch("the earlier one had another target".to_owned())
    );
    let history = list(job, proof).await?;
    (receipt.inventory.check(job.bucket, job.place, &history)).await
}

/// Returns the present objects of the proven history.
async fn list(job: &Job<'_>, proof: &Proof) -> Result<History> {
    let (id, moment) = (&proof.history, Moment::Revision(proof.revision));
    let mut histories = job.bucket.catalog().await?.histories.into_iter();
    histories
        .find(|it| it.id.to_string() == *id && it.base_for(moment).is_some())
        .with_context(|| Fault::Mismatch(format!("the history {id} no longer has {moment}")))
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
        may_start_empty: false,
        is_only_own: false,
    };
    let (place, warnings) = reporting(job, "Test restore")?;
    let (restored, bytes) = restore::on_trial(job.bucket, &place, choice).await?;
    Ok(Proof {
        history: restored.history.to_string(),
        revision: restored.revision,
        time: restored.time,
        new_revision: restored.new_revision,
        written: restored.written,
        bytes,
        warnings: warnings.try_iter().take(WARNINGS_MAX).collect(),
    })
}

impl Reporter for ProofReporter {
    fn report(&self, label: &'static str, _: Unit, done: u64, total: u64) {
        let step = format!("{}: {}", self.title, label.to_lowercase());
        self.monitor
            .answer(|answer| answer.progress = Some(Progress { step, done, total }));
    }

    fn note(&self, text: &str) {
        // Nobody listens once the proof has ended.
        let _ = (self.warnings).send(text.trim_start_matches("Warning: ").to_owned());
    }
}
