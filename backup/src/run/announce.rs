//! Announces a state before it is stored, and compares the cluster with the states that other processes announce.

use std::time::Duration;

use anyhow::Result;
use raftery_proto::imports::Users;
use tokio::time::{sleep, timeout};

use super::identity::{has_users_of_copy, log_position, users_digest};
use super::recording::{Recording, random};
use crate::catalog::{History, Intent, Label, Link, Subject};
use crate::client::Reads;
use crate::format::public_digest;
use crate::name::stamp_of;

/// While a process waits for an announced revision, it checks this often that the cluster still has it.
const ARRIVAL_CHECK_PERIOD: Duration = Duration::from_secs(1);
/// A process looks this many times for the users that another one has announced.
const USERS_CHECKS_MAX: usize = 5;
/// No changes are uploaded while a new history waits for the cluster's hash.
const SEED_TIMEOUT: Duration = Duration::from_secs(20);

/// Returns true if the process may store the keys up to `revision`, which must have arrived, and these users.
/// Otherwise the recording ends.
pub(super) async fn announce(
    recording: &Recording<'_>,
    revision: i64,
    users: Option<&Users>,
) -> Result<bool> {
    let (bucket, id) = (recording.job.bucket, recording.id);
    let _turn = recording.announcing.lock().await;
    if recording.is_contested.get() {
        return Ok(false);
    }
    // Without the boxes, the futures of callers nest deeper than the compiler allows.
    Box::pin(seed(recording)).await;
    let revision = revision.max(recording.stored().revision);
    let fingerprint = recording.fingerprint(revision)?;
    let mut states = vec![(Subject::Keys, revision, public_digest(&fingerprint))];
    states.extend(users.map(|it| {
        let digest = users_digest(it, &recording.cluster);
        (Subject::Users, stamp_of(it).position(), digest)
    }));
    let (mut standing, own, others) = loop {
        let mut standing = recording.standing.get();
        let intent = |&(subject, position, digest): &(Subject, i64, u64)| {
            standing.intent(subject, position, digest)
        };
        let own = Vec::from_iter(states.iter().filter_map(intent));
        for intent in &own {
            bucket.put_label(id, &Label::Intent(*intent)).await?;
        }
        let listed = bucket.intents(id, &standing.listing_start()).await?;
        match standing.review(&listed) {
            Some(others) => break (standing, own, others),
            None => recording.standing.set(standing),
        }
    };
    for other in others {
        let is_shared = match other.subject {
            Subject::Keys => Box::pin(has_keys(recording, other)).await?,
            Subject::Users if states.contains(&(other.subject, other.position, other.digest)) => {
                true
            }
            Subject::Users => Box::pin(has_users(recording, other)).await?,
        };
        if !is_shared {
            // An intent that remains can make the other process begin a new history, which loses no data.
            let _ = bucket.delete_intents(id, &own).await;
            recording.is_contested.set(true);
            recording.doubt("another process stores writes that this process has not seen");
            return Ok(false);
        }
    }
    for intent in own {
        standing.confirm(intent);
    }
    recording.standing.set(standing);
    store_due_links(recording).await?;
    Ok(true)
}

/// Writes the deferred links whose revisions the history now has.
pub(super) async fn store_due_links(recording: &Recording<'_>) -> Result<()> {
    let mut links = recording.deferred_links.lock().await;
    let (standing, stored) = (recording.standing.get(), recording.stored().revision);
    let is_due = |it: &Link| standing.may_link(it.revision, stored);
    while let Some(at) = links.iter().position(is_due) {
        let label = Label::Link(links[at]);
        recording.job.bucket.put_label(recording.id, &label).await?;
        links.remove(at);
    }
    Ok(())
}

/// Makes the fingerprints of a new history depend on the data with which it begins.
async fn seed(recording: &Recording<'_>) {
    let Some(origin) = recording.trail.borrow().unseeded_origin() else {
        return;
    };
    let hash = timeout(
        SEED_TIMEOUT,
        recording.job.cluster.separate().hash_at(origin),
    )
    .await;
    // With a random seed, a second process can join this history only by comparing its keys with a base.
    let seed = match hash {
        Ok(Ok((_, it))) => it.hash,
        Ok(Err(_)) | Err(_) => random() as u32,
    };
    recording.trail.borrow_mut().set_seed(seed);
}

/// Returns false if the cluster has other writes up to the announced revision, or if the process cannot find out.
async fn has_keys(recording: &Recording<'_>, intent: Intent) -> Result<bool> {
    let has_arrived = || recording.queue.borrow().last() >= intent.position;
    while !has_arrived() {
        if recording.is_broken.get()
            || recording.queue.borrow().is_full()
            || recording.job.cluster.revision().await?.revision < intent.position
        {
            return Ok(false);
        }
        let _ = timeout(ARRIVAL_CHECK_PERIOD, recording.until(has_arrived)).await;
    }
    let fingerprint = recording.trail.borrow().at(intent.position);
    Ok(fingerprint.is_some_and(|it| public_digest(&it) == intent.digest))
}

/// Returns false if the cluster has not had the announced users, or if the process cannot find out.
async fn has_users(recording: &Recording<'_>, intent: Intent) -> Result<bool> {
    let job = recording.job;
    if recording.is_broken.get() {
        return Ok(false);
    }
    let mut position = job.cluster.auth_stamp().await?.map(|it| it.position());
    if position == Some(intent.position) {
        let snapshot = job.cluster.separate().snapshot(job.place, false).await?;
        let users = snapshot.file.users()?;
        position = Some(stamp_of(&users).position());
        if position == Some(intent.position) {
            return Ok(users_digest(&users, &recording.cluster) == intent.digest);
        }
    }
    Ok(position > Some(intent.position) && had_users(recording, intent).await?)
}

/// The cluster has changed its users since. Only their stored object shows where the announced ones come from, and
/// only to a cluster that can identify its log.
async fn had_users(recording: &Recording<'_>, intent: Intent) -> Result<bool> {
    let job = recording.job;
    if log_position(job.cluster, 0).await?.is_none() {
        return Ok(true);
    }
    let is_stored =
        |it: &&History| (it.newest_stamp()).is_some_and(|it| it.position() >= intent.position);
    for _ in 0..USERS_CHECKS_MAX {
        let catalog = job.bucket.catalog().await?;
        if let Some(history) = catalog.directory(recording.id).filter(is_stored) {
            return Ok(!has_users_of_copy(job, history).await?);
        }
        sleep(ARRIVAL_CHECK_PERIOD).await;
    }
    Ok(false)
}
