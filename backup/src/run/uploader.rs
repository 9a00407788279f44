//! Stores changes, users and recovery points.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use bytes::Bytes;
use raftery_etcd_file::Lease;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::announce::{announce, store_due_links};
use super::monitor::Task;
use super::queue::Batch;
use super::recording::Recording;
use super::{RETRY_AFTER, identity};
use crate::catalog::Subject;
use crate::client::{Reads, Seen};
use crate::format::Header;
use crate::name::{AuthStamp, Kind, Name, stamp_of, time_of};

/// A round waits so long for the watch to deliver the revision that it has read.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(1);
const LAST_READ_TIMEOUT: Duration = Duration::from_secs(4);
/// A cluster that was out of sight for so much more than an interval may have been set back meanwhile.
const LAPSE_MIN: Duration = Duration::from_secs(30);
const PENDING_READS_MAX: usize = 64;

pub(super) struct Uploader<'a> {
    recording: &'a Recording<'a>,
    /// The reads whose revisions aren't stored yet, oldest first. Each can become a recovery point.
    pending: VecDeque<Seen>,
    compact_revision: i64,
    /// The users that were current since the previous `changes`. The last one still is.
    users_names: Vec<Name>,
    /// Leases of earlier changes about which the cluster hasn't answered yet.
    unknown_leases: BTreeSet<i64>,
    /// When the cluster last answered, and whether there was a lapse since the last listing.
    seen_at: Instant,
    had_lapse: bool,
    /// The newest revision that this process has tried to store.
    sent: i64,
}

impl<'a> Uploader<'a> {
    pub(super) fn new(recording: &'a Recording<'a>) -> Self {
        Self {
            recording,
            pending: VecDeque::new(),
            compact_revision: -1,
            users_names: Vec::new(),
            unknown_leases: BTreeSet::new(),
            seen_at: Instant::now(),
            had_lapse: false,
            sent: recording.stored().revision,
        }
    }

    /// Ends when the recording is closed and all is stored.
    pub(super) async fn run(mut self) -> Result<()> {
        let (recording, job) = (self.recording, self.recording.job);
        let has_base = || recording.history().bases().next().is_some();
        recording
            .until(|| recording.is_confirmed.get() || recording.is_closed())
            .await;
        loop {
            let (is_last, had_base) = (recording.is_closed(), has_base());
            let next_round = Instant::now() + job.settings.interval;
            let was_seen = match is_last {
                true => self.observe_at_end().await,
                false => job.outcome(Task::Read, self.observe().await)?.is_some(),
            };
            let stored = async {
                if self.is_overtaken(was_seen).await? {
                    recording.doubt("another process has continued the history");
                    return Ok(());
                }
                let before = recording.stored().revision;
                self.store_changes(was_seen).await?;
                self.store_point(recording.stored().revision > before).await
            };
            if job.outcome(Task::Upload, stored.await)?.is_none() {
                sleep(RETRY_AFTER).await;
            } else if is_last {
                return Ok(());
            } else {
                let is_due = || {
                    recording.is_closed()
                        || recording.queue.borrow().has_closed_batch()
                        || (!had_base && has_base())
                };
                tokio::select! {
                    _ = timeout_at(next_round, recording.until(is_due)) => {}
                    () = job.monitor.flush_requested() => {}
                }
            }
        }
    }

    /// After a lapse, the cluster may continue this process's revisions, but not the later ones that another
    /// process has stored.
    async fn is_overtaken(&mut self, was_seen: bool) -> Result<bool> {
        let recording = self.recording;
        if was_seen {
            self.had_lapse |= self.seen_at.elapsed() > recording.job.settings.interval + LAPSE_MIN;
            self.seen_at = Instant::now();
        }
        if self.had_lapse {
            recording.refresh().await?;
            self.had_lapse = recording
                .history()
                .data()
                .any(|(revision, _)| revision > self.sent);
        }
        Ok(self.had_lapse)
    }

    /// Reads how far the cluster is, and stores its users if they have changed.
    async fn observe(&mut self) -> Result<()> {
        let (recording, cluster) = (self.recording, self.recording.job.cluster);
        let arrived = recording.queue.borrow().last();
        let seen = cluster.revision().await?;
        let is_same = seen.cluster_id == recording.id.cluster_id && seen.revision >= arrived;
        ensure!(
            is_same,
            "the endpoints lead to the cluster {:x} at revision {}, which doesn't continue the backup",
            seen.cluster_id,
            seen.revision
        );
        if let Some(lineage) = recording.cluster.lineage
            && identity::lineage(cluster)
                .await?
                .is_some_and(|it| it != lineage)
        {
            const CAUSE: &str = "the cluster was recovered or copied";
            recording.doubt(CAUSE);
            bail!(CAUSE);
        }
        if let Some(stamp) = cluster
            .auth_stamp()
            .await?
            .filter(|stamp| !stamp.is_blank())
            && let Some(name) = self.store_users(stamp).await?
            && self.users_names.last() != Some(&name)
        {
            self.users_names.push(name);
        }
        self.compact_revision = cluster.compact_revision(self.compact_revision).await?;
        if self.pending.len() == PENDING_READS_MAX {
            self.pending.pop_back();
        }
        self.pending.push_back(seen);
        // A later round uses this read if the watch lags.
        let _ = timeout(
            ARRIVAL_TIMEOUT,
            recording.until(|| recording.queue.borrow().last() >= seen.revision),
        )
        .await;
        Ok(())
    }

    /// Returns true if the cluster has answered. One that is gone must not use up the time that remains, and one
    /// that can't continue the history has nothing to add to it.
    async fn observe_at_end(&mut self) -> bool {
        let recording = self.recording;
        let confirmed = || recording.until(|| recording.is_confirmed.get());
        // The watch may be opened again right now, for example after a change of users.
        let observed = async {
            confirmed().await;
            let was_seen = self.observe().await.is_ok();
            confirmed().await;
            was_seen
        };
        !recording.is_broken.get() && timeout(LAST_READ_TIMEOUT, observed).await == Ok(true)
    }

    /// Returns the name of an object with these users or newer ones, or `None` if the recording is contested.
    async fn store_users(&self, stamp: AuthStamp) -> Result<Option<Name>> {
        let (recording, job) = (self.recording, self.recording.job);
        let stored = |kind| recording.history().users().find(|name| name.kind == kind);
        let standing = recording.standing.get();
        if !standing.must_announce(Subject::Users, stamp.position())
            && let Some(name) = stored(Kind::Users(stamp))
        {
            return Ok(Some(name));
        }
        let snapshot = job.cluster.separate().snapshot(job.place, false).await?;
        ensure!(
            snapshot.cluster_id == recording.id.cluster_id,
            "the endpoints lead to several clusters"
        );
        let users = snapshot.file.users()?;
        let kind = Kind::Users(stamp_of(&users));
        if !announce(recording, recording.stored().revision, Some(&users)).await? {
            return Ok(None);
        }
        if let Some(name) = stored(kind) {
            return Ok(Some(name));
        }
        let header = Header {
            users: Some(users),
            position: identity::log_position(job.cluster, 0).await?,
            fingerprint: recording.trail.borrow().at(recording.stored().revision),
            ..Header::default()
        };
        let name = recording.put(kind, snapshot.time, header, Bytes::new());
        name.await.map(Some)
    }

    async fn store_changes(&mut self, may_ask_cluster: bool) -> Result<()> {
        let recording = self.recording;
        recording.queue.borrow_mut().close_batch();
        // Later batches wait for the next round, so that points are written under any load.
        let end = recording.queue.borrow().last();
        let next = || {
            recording
                .queue
                .borrow()
                .front()
                .filter(|batch| batch.first <= end)
        };
        while let Some(batch) = next() {
            let (leases, unknown) = self.leases(&batch, may_ask_cluster).await;
            if !announce(recording, batch.last.revision, None).await? {
                break;
            }
            let header = Header {
                digest: batch.last.digest,
                leases,
                continues: recording.trail.borrow().at(batch.first - 1),
                ..self.header(batch.last.revision)
            };
            let (kind, bytes) = (
                Kind::Changes {
                    first: batch.first,
                    last: batch.last.revision,
                },
                batch.frames.len(),
            );
            self.sent = batch.last.revision;
            recording
                .put(kind, time_of(batch.arrived_unix_ms), header, batch.frames)
                .await?;
            recording.dequeue(batch.last, bytes);
            self.unknown_leases = unknown;
            self.users_names = Vec::from_iter(self.users_names.pop());
            store_due_links(recording).await?;
        }
        Ok(())
    }

    /// Returns the leases for a header, and those of them about which the cluster hasn't answered.
    async fn leases(&self, batch: &Batch, may_ask_cluster: bool) -> (Vec<Lease>, BTreeSet<i64>) {
        let (mut leases, mut unknown) = (Vec::new(), self.unknown_leases.clone());
        for (&id, ttl) in &batch.leases {
            match *ttl {
                Some(ttl_seconds) => leases.push(Lease { id, ttl_seconds }),
                None => drop(unknown.insert(id)),
            }
        }
        if may_ask_cluster
            && let Ok(answers) = self
                .recording
                .job
                .cluster
                .leases(unknown.iter().copied())
                .await
        {
            leases.extend(answers);
            unknown.clear();
        }
        leases.extend(unknown.iter().map(|&id| Lease { id, ttl_seconds: 0 }));
        (leases, unknown)
    }

    async fn store_point(&mut self, has_announced: bool) -> Result<()> {
        let (recording, stored) = (self.recording, self.recording.stored());
        let reached = self
            .pending
            .partition_point(|seen| seen.revision <= stored.revision);
        let is_useful =
            recording.is_confirmed.get() && recording.history().bases().next().is_some();
        if let Some(newest) = reached.checked_sub(1).filter(|_| is_useful)
            // An idle cluster must not advance the recovery point of a history that another cluster has continued.
            && (has_announced || announce(recording, stored.revision, None).await?)
        {
            let header = Header {
                digest: stored.digest,
                ..self.header(stored.revision)
            };
            recording
                .put(
                    Kind::Point {
                        revision: stored.revision,
                    },
                    self.pending[newest].time,
                    header,
                    Bytes::new(),
                )
                .await?;
            self.pending.drain(..reached);
        }
        Ok(())
    }

    fn header(&self, revision: i64) -> Header {
        let users_names = self.users_names.iter().map(Name::to_string).collect();
        Header {
            compact_revision: self.compact_revision,
            users_names,
            fingerprint: self.recording.trail.borrow().at(revision),
            ..Header::default()
        }
    }
}
