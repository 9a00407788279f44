//! Keeps a backup current.
//!
//! ```text
//! start ──> follow ──> Queue ──> Uploader ──> changes, users, points
//!           Keeper ──> bases, verifications
//!           lookout ──> other histories, retention
//! ```
//!
//! These tasks share one [`Recording`], and announce each new state before they store it. When the cluster can't
//! continue its history, a new one begins.

mod announce;
mod following;
mod identity;
mod keeper;
mod last_write;
mod lookout;
mod monitor;
mod order;
mod proofs;
mod queue;
mod receipt;
mod recording;
mod start;
mod tidy;
mod trail;
mod uploader;

use std::convert::Infallible;
use std::pin::{Pin, pin};
use std::time::Duration;

use anyhow::{Context, Result};
use raftery_client::Session;
use raftery_status::BackupPhase;
use tokio::time::{sleep, timeout};

use self::following::follow;
use self::keeper::Keeper;
use self::last_write::prove_last_write;
pub use self::monitor::Monitor;
use self::monitor::Task;
pub use self::order::Order;
use self::proofs::prove_restore;
use self::recording::{Job, Recording, random};
use self::uploader::Uploader;
use crate::bucket::Bucket;
use crate::client::Reads;
use crate::restore::{self, Activity, Choice, Outcome};
use crate::workplace::Workplace;

const RETRY_AFTER: Duration = Duration::from_secs(1);
const WATCH_RETRY_AFTER: Duration = Duration::from_millis(200);
/// A restore that fails is repeated at growing distances, since it may read all data.
const RESTORE_RETRY_AFTER_MAX: Duration = Duration::from_secs(30);
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// A process that cannot add its last writes to a history has this long to store them in another one.
const NEW_HISTORY_TIMEOUT: Duration = Duration::from_secs(20);
/// After a conflict, the other process gets between this time and twice this time to store what it has announced.
const CONTEST_PAUSE_MS: u64 = 1_000;
/// A lease is asked for so soon after its first key, because it may not live until the upload.
const LEASE_PERIOD: Duration = Duration::from_millis(200);

/// The user's choices.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// The time between two uploads.
    pub interval: Duration,
    /// Each moment of this age or less stays restorable. `None` keeps the backup's retention.
    pub retention: Option<Duration>,
    /// A new base follows after this time.
    pub base_interval: Duration,
    /// A new base also follows when the changes outweigh both the base and this size.
    pub base_bytes: u64,
    /// Otherwise an error before the first upload ends the work, since it is probably a mistake.
    pub keeps_trying: bool,
    /// Otherwise a process without a key begins no history after an encrypted one.
    pub allows_plaintext: bool,
}

/// The reason why a process stops adding to a history.
enum End {
    /// The cluster can't send the next revision.
    Broken(String),
    /// It may no longer be the right history.
    Doubted(&'static str),
}

/// Backs a cluster up until `stop`, and then stores the last changes.
pub async fn run(
    bucket: &Bucket,
    place: &Workplace,
    cluster: &Session,
    settings: Settings,
    monitor: &Monitor,
    stop: impl Future<Output = ()>,
) -> Result<()> {
    let job = Job::new(bucket, place, cluster, settings, monitor);
    monitor.set_interval(settings.interval);
    tokio::select! {
        ended = back_up(&job, stop) => ended?,
        never = prove_restore(&job) => match never {},
    }
    let Some((id, revision)) = job.contested_at.get() else {
        return Ok(());
    };
    let has_stored = async {
        while job.contested_at.get().is_some() {
            sleep(WATCH_RETRY_AFTER).await;
        }
    };
    let ended = timeout(NEW_HISTORY_TIMEOUT, Box::pin(back_up(&job, has_stored))).await;
    ended.ok().with_context(|| {
        format!(
            "the writes after revision {revision} may not be stored, because another process has continued the \
             history {id} with writes that this process has not seen. Start `backup run` again to store them"
        )
    })?
}

async fn back_up(job: &Job<'_>, stop: impl Future<Output = ()>) -> Result<()> {
    let (place, monitor) = (job.place, job.monitor);
    let (mut stop, mut broken) = (pin!(stop), None);
    loop {
        let start = async {
            loop {
                let found = start::find(job, broken).await;
                match job.outcome(Task::Start, found)? {
                    Some(Some(recording)) => return anyhow::Ok(recording),
                    Some(None) | None => sleep(RETRY_AFTER).await,
                }
            }
        };
        let recording = tokio::select! {
            recording = start => recording?,
            () = &mut stop => return Ok(()),
        };
        monitor.set_phase(BackupPhase::Following);
        let end = tokio::select! {
            end = record(&recording, stop.as_mut()) => end?,
            never = lookout::run(&recording) => match never {},
        };
        monitor.end_recording();
        let (id, revision) = (recording.id, recording.stored().revision);
        let may_retry = recording.is_contested.get() && {
            job.contested_at.set(Some((id, revision)));
            !job.conflicts.borrow_mut().note(id, revision)
        };
        broken = match end {
            None => return Ok(()),
            Some(End::Broken(cause)) => {
                place.note(&format!(
                    "Warning: the history {id} ends at revision {revision}: {cause}"
                ));
                Some((id, revision))
            }
            Some(End::Doubted(cause)) => {
                place.note(&format!(
                    "Comparing the cluster with the backup again: {cause}"
                ));
                None
            }
        };
        if may_retry {
            sleep(Duration::from_millis(
                CONTEST_PAUSE_MS + random() % CONTEST_PAUSE_MS,
            ))
            .await;
        }
        sleep(WATCH_RETRY_AFTER).await;
    }
}

/// Repeats a restore into a cluster until it has succeeded, and shows its errors in the monitor. It uses the cluster's
/// `own` backup if that descends from `source`.
pub async fn restore_until_done(
    source: &Bucket,
    own: Option<&Bucket>,
    place: &Workplace,
    choice: Choice,
    cluster: &Session,
    monitor: &Monitor,
) -> Outcome {
    monitor.set_phase(BackupPhase::Restoring);
    let (mut pause, mut activity) = (RETRY_AFTER, Activity::default());
    loop {
        let attempt = async {
            let bucket = restore::preferred(source, own, place, choice).await?;
            let outcome =
                restore::into_cluster(bucket, own, place, choice, cluster, &mut activity).await?;
            anyhow::Ok((outcome, bucket.url()))
        };
        let result = attempt.await;
        monitor.set_error(place, Task::Restore, result.as_ref().err());
        if let Ok((outcome, url)) = result {
            monitor.set_restored(outcome, url);
            return outcome;
        }
        sleep(pause).await;
        pause = (pause + RETRY_AFTER).min(RESTORE_RETRY_AFTER_MAX);
    }
}

/// Adds to one history. Returns why it has ended, or `None` after `stop`.
async fn record(
    recording: &Recording<'_>,
    mut stop: Pin<&mut impl Future<Output = ()>>,
) -> Result<Option<End>> {
    let mut uploading = pin!(Uploader::new(recording).run());
    let mut following = pin!(follow(recording));
    let cause = tokio::select! {
        cause = &mut following => Some(End::Broken(cause?)),
        cause = recording.doubted() => Some(End::Doubted(cause)),
        () = &mut stop => None,
        ended = &mut uploading => return ended.map(|()| None),
        Err(error) = Keeper::new(recording).run() => return Err(error),
        never = learn_leases(recording) => match never {},
        never = prove_last_write(recording) => match never {},
    };
    recording.close();
    if cause.is_some() {
        tokio::select! {
            ended = &mut uploading => return ended.map(|()| cause),
            () = stop => {}
        }
    }
    let last_upload = async {
        tokio::select! {
            ended = &mut uploading => return ended,
            _ = following, if cause.is_none() => {}
        }
        uploading.await
    };
    match timeout(STOP_TIMEOUT, last_upload).await {
        Err(_) if recording.queue.borrow().is_empty() => Ok(None),
        ended => {
            let lost = || {
                format!(
                    "the revisions after {} aren't stored; the next run continues there",
                    recording.stored().revision
                )
            };
            ended.ok().with_context(lost)?.map(|()| None)
        }
    }
}

async fn learn_leases(recording: &Recording<'_>) -> Infallible {
    loop {
        sleep(LEASE_PERIOD).await;
        let ids = recording.queue.borrow().unknown_leases();
        // After a failure they are asked for again.
        if let Ok(leases) = recording.job.cluster.leases(ids).await {
            recording.queue.borrow_mut().learn(&leases);
        }
    }
}
