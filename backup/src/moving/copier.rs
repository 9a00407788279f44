//! Brings the target to a revision of etcd, with the same history.

use std::cell::Cell;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use raftery_client::Session;
use raftery_etcd_file::{Buckets, EtcdFile, Record};
use raftery_import::{Obstacle, RECORD_OVERHEAD_BYTES, encode};
use tokio::time::{Instant, timeout};

use super::outage::outlast;
use super::spool::Spool;
use super::target::Target;
use crate::client::Reads;
use crate::format::Piece;
use crate::workplace::{Unit, Workplace};

/// etcd sends old revisions slowly, so a target that lacks more gets a snapshot.
const WATCHED_LAG_MAX: i64 = 50_000;
/// During other work the target is brought up to date so often.
const FOLLOW_PERIOD: Duration = Duration::from_millis(500);
/// A target that catches up within this time is close enough for the fence.
const CLOSE_ENOUGH: Duration = Duration::from_millis(100);
const CATCH_UPS_MAX: usize = 20;

pub(super) struct Copier<'a> {
    pub(super) place: &'a Workplace,
    pub(super) source: &'a Session,
    pub(super) target: &'a Target,
    pub(super) spool: &'a Spool,
    /// The target has all writes up to this revision.
    pub(super) reached: Cell<i64>,
}

/// Returns the revision after which a watch can deliver all that the target lacks, if there is one.
pub(super) fn watchable_after(
    position: i64,
    target_compact: i64,
    revision: i64,
    compact: i64,
) -> Option<i64> {
    // The target may have only a part of its newest revision, unless it is compacted there.
    let whole = if position == target_compact {
        position
    } else {
        position - 1
    };
    (position > 1 && whole >= compact && revision - whole <= WATCHED_LAG_MAX).then_some(whole)
}

impl Copier<'_> {
    /// Sends the writes of a snapshot that the target lacks.
    pub(super) async fn send_base(&self, file: &EtcdFile) -> Result<()> {
        let (mut done, total) = (0, file.database_bytes());
        let records = file.records().map(|record| {
            let record = record?;
            done += record.bytes() as u64;
            Ok((record, done))
        });
        let report = |done: u64| {
            self.place
                .report("Sending the snapshot", Unit::Bytes, done.min(total), total);
        };
        self.send(records, file.compact_revision()?, report).await?;
        self.reached.set(self.target.position().0);
        Ok(())
    }

    /// Copies all that etcd has acknowledged, and compacts where it has. Returns the revision.
    pub(super) async fn catch_up(&self) -> Result<i64> {
        let known = self.target.state().compact_revision;
        let compact = self
            .read(async || self.source.compact_revision(known).await)
            .await?;
        let seen = self.read(async || self.source.revision().await).await?;
        ensure!(
            seen.cluster_id == self.target.source_id(),
            "--from now leads to another cluster, {:x}",
            seen.cluster_id
        );
        self.reach(seen.revision, compact).await?;
        Ok(seen.revision)
    }

    /// Catches up until little remains for the time behind the fence.
    pub(super) async fn close_in(&self) -> Result<()> {
        for _ in 0..CATCH_UPS_MAX {
            let began = Instant::now();
            self.catch_up().await?;
            if began.elapsed() < CLOSE_ENOUGH {
                break;
            }
        }
        Ok(())
    }

    /// Follows etcd during other work.
    pub(super) async fn meanwhile<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        self.beside(work, async || self.catch_up().await.map(drop))
            .await
    }

    /// Compares the hashes of both clusters at one revision.
    pub(super) async fn compare(&self) -> Result<()> {
        self.catch_up().await?;
        self.place.wait("Comparing the hashes");
        // Hashes are equal only at equal compact revisions, so the target doesn't compact until it has answered.
        let follow = async || {
            let seen = self.read(async || self.source.revision().await).await?;
            self.reach(seen.revision, 0).await
        };
        let hash = self.read(async || self.source.hash().await);
        let (_, expected) = self.beside(hash, follow).await?;
        self.reach(expected.revision, expected.compact_revision)
            .await?;
        let hash = self.ask_target(async || self.target.hash(expected.revision).await);
        let found = self.beside(hash, follow).await?;
        ensure!(
            found.hash == expected.hash,
            "at revision {} etcd has the hash {}, but the target has {}. Either etcd has compacted deletes while the \
             migration was interrupted, or its members differ; compare them with `etcdctl endpoint hashkv \
             --cluster`. Then use a new target",
            expected.revision,
            expected.hash,
            found.hash
        );
        self.place.note(&format!(
            "Both clusters have the hash {} at revision {}",
            found.hash, found.revision
        ));
        Ok(())
    }

    /// Runs `follow` again and again during `work`. It isn't cut off, since its step would be lost.
    async fn beside<T>(
        &self,
        work: impl Future<Output = Result<T>>,
        follow: impl AsyncFn() -> Result<()>,
    ) -> Result<T> {
        let (ended, mut has_ended) = tokio::sync::oneshot::channel::<()>();
        let work = async move {
            let _ended = ended;
            work.await
        };
        let following = async {
            while timeout(FOLLOW_PERIOD, &mut has_ended).await.is_err() {
                follow().await?;
            }
            Ok(())
        };
        Ok(tokio::try_join!(work, following)?.0)
    }

    /// `compact` is at most `revision`.
    async fn reach(&self, revision: i64, compact: i64) -> Result<()> {
        let (began, first) = (Instant::now(), self.reached.get());
        while self.reached.get() < revision {
            let pieces = self.spool.take().await?;
            let last = pieces
                .last()
                .map_or(0, |it| it.number - i64::from(it.is_continued));
            let records = pieces
                .into_iter()
                .flat_map(Piece::into_records)
                .map(|record| Ok((record, 0)));
            self.send(records, if compact <= last { compact } else { 0 }, drop)
                .await?;
            self.reached.set(self.reached.get().max(last));
            if began.elapsed() > FOLLOW_PERIOD {
                let done = self.reached.get().min(revision) - first;
                self.place.report(
                    "Catching up",
                    Unit::Steps,
                    done as u64,
                    (revision - first) as u64,
                );
            }
        }
        self.send(std::iter::empty(), compact, drop).await
    }

    /// Sends the records that the target lacks, and then compacts. `report` gets the number beside a record.
    async fn send(
        &self,
        records: impl Iterator<Item = Result<(Record, u64)>>,
        compact: i64,
        report: impl Fn(u64),
    ) -> Result<()> {
        let (position, mut batch, mut bytes) = (self.target.position(), Vec::new(), 0);
        for record in records {
            let (record, done) = record?;
            if (record.revision, record.sub) <= position {
                continue;
            }
            if let Some(obstacle) = Obstacle::of_record(&record) {
                bail!("{obstacle}. Afterwards, migrate to a new target");
            }
            let added = record.bytes() + RECORD_OVERHEAD_BYTES;
            if bytes + added > self.target.step_size.bytes() && !batch.is_empty() {
                let began = Instant::now();
                self.ask_target(async || self.target.write(&batch, 0).await)
                    .await?;
                self.target.step_size.on_answered(bytes, began.elapsed());
                batch.clear();
                report(done);
                bytes = 0;
            }
            batch.push(encode(record));
            bytes += added;
        }
        let compact = if compact > self.target.state().compact_revision {
            compact.max(0)
        } else {
            0
        };
        if !batch.is_empty() || compact > 0 {
            self.ask_target(async || self.target.write(&batch, compact).await)
                .await?;
        }
        Ok(())
    }

    /// Reads from etcd, also across an outage.
    pub(super) async fn read<T>(&self, work: impl AsyncFn() -> Result<T>) -> Result<T> {
        outlast(self.place, async || self.source.revision().await, work).await
    }

    async fn ask_target<T>(&self, work: impl AsyncFn() -> Result<T>) -> Result<T> {
        outlast(self.place, async || self.target.probe().await, work).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_watch_continues_only_where_etcd_has_every_write() {
        assert_eq!(watchable_after(1, -1, 9, -1), None, "an empty target");
        assert_eq!(watchable_after(7, -1, 9, 6), Some(6));
        assert_eq!(
            watchable_after(7, -1, 9, 7),
            None,
            "a part of the compact revision"
        );
        assert_eq!(watchable_after(7, 7, 9, 7), Some(7));
        assert_eq!(watchable_after(7, 7, 9, 8), None);
        assert_eq!(watchable_after(7, -1, 1_000_000, -1), None, "far behind");
    }
}
