//! Stores bases, and verifies chains by a restore.

use std::convert::Infallible;
use std::time::Duration;

use anyhow::{Result, ensure};
use bytes::Bytes;
use raftery_client::Session;
use tokio::time::sleep;

use super::RETRY_AFTER;
use super::announce::announce;
use super::monitor::Task;
use super::order::Order;
use super::recording::Recording;
use crate::catalog::{Care, History, Moment, Object, Work};
use crate::client::{Hash, Reads};
use crate::fault::Fault;
use crate::format::Header;
use crate::name::{Kind, Name, now_rounded_up, stamp_of};
use crate::replay::fetch;
use crate::verify::{compare, warning_of};
use crate::workplace::Workplace;

const CHECK_PERIOD_MAX: Duration = Duration::from_secs(10);
/// Failed work may have read all of the cluster's data, so it is repeated at growing distances.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(600);

pub(super) struct Keeper<'a> {
    recording: &'a Recording<'a>,
    cluster: Session,
    place: Workplace,
    /// Counts the new bases in a row that were condemned.
    bad_bases: u32,
    /// The newest base, and the value of [`Recording::raw_bytes`] at which the changes outweigh it.
    outweighed_at: Option<(Name, u64)>,
}

impl<'a> Keeper<'a> {
    pub(super) fn new(recording: &'a Recording<'a>) -> Self {
        Self {
            recording,
            cluster: recording.job.cluster.separate(),
            place: recording.job.place.with_low_priority(),
            bad_bases: 0,
            outweighed_at: None,
        }
    }

    pub(super) async fn run(mut self) -> Result<Infallible> {
        let (recording, job) = (self.recording, self.recording.job);
        let mut retry_after = RETRY_AFTER;
        loop {
            recording.until(|| recording.is_confirmed.get()).await;
            // A bucket that takes no changes takes no base either, so the cluster is spared the snapshot.
            if !job.monitor.is_failing(Task::Upload)
                && (self.due().is_some() || self.has_lost_base().await)
            {
                if job.outcome(Task::Keep, self.work().await)?.is_none() {
                    sleep(retry_after).await;
                    retry_after = (retry_after * 2).min(RETRY_AFTER_MAX);
                    continue;
                }
                retry_after = RETRY_AFTER;
            } else if self.due().is_none() {
                // Another process may have done the work that has failed here.
                job.monitor.set_error(job.place, Task::Keep, None);
            }
            let after_bad_bases =
                RETRY_AFTER.saturating_mul(8_u32.saturating_pow(self.bad_bases) - 1);
            sleep(
                job.settings
                    .interval
                    .min(CHECK_PERIOD_MAX)
                    .max(after_bad_bases.min(job.settings.base_interval)),
            )
            .await;
        }
    }

    /// One request notices an emptied bucket long before the next listing.
    async fn has_lost_base(&self) -> bool {
        let job = self.recording.job;
        let Some((_, base)) = self.recording.history().bases().last() else {
            return false;
        };
        let is_lost = job.bucket.lacks(base.name).await;
        if is_lost {
            job.place
                .note(&format!("Warning: {}", Fault::Missing(base.name)));
        }
        is_lost
    }

    async fn work(&mut self) -> Result<()> {
        self.recording.refresh().await?;
        if let Some(Work::Read(base)) = self.due() {
            self.read(base).await?;
        }
        let base = match self.due() {
            Some(Work::Base) => {
                self.recording.trail.borrow_mut().is_held = true;
                let stored = self.store_base().await;
                self.recording.trail.borrow_mut().is_held = false;
                let Some(base) = stored? else { return Ok(()) };
                base
            }
            Some(Work::Verify(base)) => base,
            Some(Work::Read(_)) | None => return Ok(()),
        };
        self.verify(base).await
    }

    fn due(&mut self) -> Option<Work> {
        let (recording, job) = (self.recording, self.recording.job);
        let (history, revision) = (recording.history(), recording.stored().revision);
        let due = recording
            .care()
            .due(&history, revision, job.settings.base_interval);
        let Some(base) = Care::base(&history, revision) else {
            return due;
        };
        if job.defers_upkeep.get() && !recording.care().is_condemned(base.name) {
            // The backup counts as current only after this read.
            let reads = job.monitor.order().is_some_and(Order::prepares)
                && !recording.care().vouches_for(&history, revision);
            return reads.then_some(Work::Read(base));
        }
        let limit = base.bytes.max(job.settings.base_bytes);
        let known = self.outweighed_at.filter(|(name, _)| *name == base.name);
        let (_, raw_limit) = *self
            .outweighed_at
            .insert(known.unwrap_or((base.name, recording.raw_bytes.get().saturating_add(limit))));
        // After a restart only the stored sizes are known.
        let later = history
            .changes()
            .filter(|(first, ..)| Some(*first) > base.name.kind.revision());
        let is_outweighed = recording.raw_bytes.get() > raw_limit
            || later.map(|(.., it)| it.bytes).sum::<u64>() > limit;
        is_outweighed.then_some(Work::Base).or(due)
    }

    /// Unlike a verification, this asks nothing of the cluster.
    async fn read(&self, base: Object) -> Result<()> {
        let (recording, job) = (self.recording, self.recording.job);
        let _turn = recording.old_objects.lock().await;
        let (history, moment) = (
            recording.history().without_points(),
            Moment::Revision(recording.stored().revision),
        );
        let read = async {
            let fetched = fetch(job.bucket, &self.place, &history, base, moment).await?;
            self.place
                .blocking(move |it| fetched.check_base(it))
                .await?;
            anyhow::Ok(
                job.bucket
                    .keys
                    .is_present_key(&job.bucket.start_of(base).await?),
            )
        };
        match read.await {
            Ok(has_present_key) => {
                recording.change_care(|care| care.note_read(base.name, has_present_key));
            }
            Err(fault) if fault.is::<Fault>() => self.condemn(base, &fault),
            Err(error) => return Err(error),
        }
        Ok(())
    }

    fn condemn(&self, base: Object, fault: &anyhow::Error) {
        self.place.note(&format!("Warning: {fault}"));
        self.recording
            .change_care(|care| care.condemn(base.name, fault.to_string()));
    }

    /// Returns `None` if the history has gone on with the writes of another cluster.
    async fn store_base(&mut self) -> Result<Option<Object>> {
        let (recording, job) = (self.recording, self.recording.job);
        let (before, raw_bytes) = (recording.stored().revision, recording.raw_bytes.get());
        let snapshot = self.cluster.snapshot(&self.place, true).await?;
        let revision = snapshot.file.revision()?;
        self.await_changes(snapshot.cluster_id, before, revision)
            .await?;
        // The members of etcd 3.4 can disagree on the auth revision, so their users are not compared.
        let users = match self.cluster.auth_stamp().await? {
            Some(_) => Some(snapshot.file.users()?).filter(|it| !stamp_of(it).is_blank()),
            None => None,
        };
        if !announce(recording, revision, users.as_ref()).await? {
            return Ok(None);
        }
        let fingerprint = recording.fingerprint(revision)?;
        let name = job
            .bucket
            .name(recording.id, Kind::Base { revision }, snapshot.time);
        let base = recording.add(
            name,
            job.bucket
                .put_base(&self.place, name, fingerprint, snapshot.bytes)
                .await?,
        );
        self.outweighed_at = Some((
            name,
            raw_bytes.saturating_add(snapshot.file.file_bytes().max(job.settings.base_bytes)),
        ));
        job.place.note(&format!(
            "Stored a base backup of revision {revision}, {} bytes",
            base.bytes
        ));
        Ok(Some(base))
    }

    /// One hash of the cluster checks the new base, and the previous one with all its changes.
    async fn verify(&mut self, base: Object) -> Result<()> {
        let recording = self.recording;
        let before = recording.stored().revision;
        let (cluster_id, hash) = self.cluster.hash().await?;
        self.await_changes(cluster_id, before, hash.revision)
            .await?;
        let _turn = recording.old_objects.lock().await;
        // With its first base, a history may have become one side of a fork.
        recording.refresh().await?;
        let history = recording.history().without_points();
        let previous = history
            .chains()
            .into_iter()
            .rfind(|(it, _)| it.name.kind < base.name.kind);
        let previous = previous.filter(|(it, chain)| {
            chain.last_revision >= hash.revision && !recording.care().is_condemned(it.name)
        });
        // The previous chain comes first: after a restart in between, the new base still asks for both.
        for base in previous.map(|(it, _)| it).into_iter().chain([base]) {
            self.verify_chain(&history, base, hash).await?;
        }
        self.bad_bases = if recording.care().is_condemned(base.name) {
            self.bad_bases + 1
        } else {
            0
        };
        Ok(())
    }

    async fn verify_chain(&mut self, history: &History, object: Object, hash: Hash) -> Result<()> {
        let (recording, job) = (self.recording, self.recording.job);
        let (base, revision) = (
            object.name.kind.revision().unwrap_or_default(),
            hash.revision,
        );
        let result = compare(job.bucket, &self.place, history, object, hash).await;
        let kind = match result.as_ref().map_err(anyhow::Error::downcast_ref) {
            Ok(_) => Some(Kind::Verified { base, revision }),
            Err(Some(Fault::Mismatch(_))) => Some(Kind::Mismatch { base, revision }),
            Err(Some(_)) => None,
            Err(None) => return result.map(drop),
        };
        if let Some(kind) = kind {
            let header = Header {
                compact_revision: hash.compact_revision,
                hash: hash.hash,
                ..Header::default()
            };
            recording
                .put(
                    kind,
                    now_rounded_up().max(object.name.time),
                    header,
                    Bytes::new(),
                )
                .await?;
        }
        match result {
            Ok(obstacles) => {
                for obstacle in &obstacles {
                    job.place
                        .note(&format!("Warning: {}", warning_of(obstacle)));
                }
                recording.change_care(|care| care.note_read(object.name, true));
                job.place.note(&format!(
                    "Verified: a test restore from the base backup of revision {base} to \
                     revision {revision} has the cluster's hash"
                ));
            }
            Err(fault) => self.condemn(object, &fault),
        }
        Ok(())
    }

    /// Waits until the changes reach a revision that the cluster has named. `before` was stored when it was asked.
    async fn await_changes(&self, cluster_id: u64, before: i64, revision: i64) -> Result<()> {
        let recording = self.recording;
        let is_same = cluster_id == recording.id.cluster_id && revision >= before;
        ensure!(
            is_same,
            "the endpoints lead to the cluster {cluster_id:x} at revision {revision}, which doesn't continue the backup"
        );
        recording.await_stored(revision).await;
        Ok(())
    }
}
