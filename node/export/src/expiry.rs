//! Deletes old verdicts and intervals, and records what may be missing for that reason.
//!
//! A TTL index can't do this: it applies to the documents of all clusters in a collection, and it
//! knows nothing about space. The lineage's [`Record`] is durable before the first
//! document that it covers is deleted.

use std::collections::BTreeSet;
use std::time::Duration;

use mongodb::bson::{DateTime, Document, doc};
use raftery_ledger::LedgerRow;

use crate::archive::{Archive, by_id, expiry_cutoff_unix_ms, id_range, index_and_ordinal};
use crate::clocks::Clocks;
use crate::document::{INTERVALS_COLLECTION, REWARDS_COLLECTION, int64};
use crate::error::ExportError;
use crate::record::{Record, WHOLE_LINEAGE};

/// `scorings` and `members` are not among them: their documents are few, and later scores can't be
/// explained without them. Intervals go last, because they tell what is left to drop.
pub(crate) const EXPIRING_COLLECTIONS: [&str; 2] = [REWARDS_COLLECTION, INTERVALS_COLLECTION];
/// About the most documents that expire in one operation.
const STEP_DOCUMENTS: i64 = 2_000;
/// The windows of the last hour are never dropped for space: then something else has filled the volume.
const DROP_AGE_MIN_MS: i64 = 3_600_000;
/// The most lineages of an exclusive database whose documents are deleted at a time.
const LINEAGES_MAX: usize = 100;

/// Which documents of a collection may have been deleted on purpose.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Expiry {
    /// Those from before this time, in milliseconds since 1970.
    pub before_unix_ms: u64,
    /// Those with a lower Raft index.
    pub before_index: u64,
}

impl Expiry {
    /// Returns true if it is no loss that documents of this batch are missing.
    #[must_use]
    pub fn covers(self, index: u64, at_unix_ms: u64) -> bool {
        index < self.before_index || at_unix_ms < self.before_unix_ms
    }

    pub(crate) fn covers_row(self, row: &LedgerRow) -> bool {
        self.covers(row.index, row.batch.at_unix_ms)
    }
}

impl Archive {
    /// Returns which documents of a collection the export or a TTL index may have deleted. Call it
    /// after reading the documents, so that it covers all that were missing.
    ///
    /// # Errors
    /// If MongoDB does not respond or returns an error.
    pub async fn expiry(&self, collection: &str) -> Result<Expiry, ExportError> {
        if !EXPIRING_COLLECTIONS.contains(&collection) {
            return Ok(Expiry::default());
        }
        let clocks = self.clocks(&[]).await?;
        let mut record = self.record(self.lineage()).await?;
        record.correct(&clocks);
        let number = |number: i64| u64::try_from(number).unwrap_or(0);
        let expired = (record.expired_before).map_or(0, |at| number(at.timestamp_millis()));
        // Trouble with indexes must not stop the export. At worst it restores expired documents.
        let indexes = self.list_indexes(collection).await.unwrap_or_default();
        let lifetime = indexes.iter().filter_map(|index| index.lifetime()).min();
        Ok(Expiry {
            before_unix_ms: expired.max(lifetime.map_or(0, expiry_cutoff_unix_ms)),
            before_index: number(record.dropped_before_index),
        })
    }

    /// Deletes some documents that are older than `retention`. Returns false if there were none.
    pub(crate) async fn expire_some(
        &self,
        retention: Duration,
        clocks: &Clocks,
    ) -> Result<bool, ExportError> {
        let cutoff = clocks.before(retention);
        let mut has_deleted = false;
        for lineage in self.own_lineages().await? {
            let record = self.change_record(&lineage, |it| it.correct(clocks));
            let (first, last) = record.await?.undecided(cutoff).into_inner();
            // Documents from the future must not hold up later ones, and are at least as old as those.
            let mut filter = id_range(&lineage, 0, u64::try_from(last).unwrap_or(0));
            let is_past = doc! { "at": { "$lte": clocks.latest() } };
            filter.insert("$or", vec![is_past, doc! { "_id.index": { "$lt": first } }]);
            for collection in EXPIRING_COLLECTIONS {
                let target = self.collection(collection);
                let find = target.find(filter.clone()).sort(doc! { "_id": 1 });
                let find = find.projection(doc! { "at": 1 }).limit(STEP_DOCUMENTS);
                let mut expired = None;
                let is_expired = |document: Document| {
                    let is_old = document.get_datetime("at").is_ok_and(|at| *at < cutoff);
                    let index = index_and_ordinal(&document).0;
                    let index = index.filter(|index| is_old || *index < first);
                    expired = index.or(expired);
                    index.is_some()
                };
                self.read_while(find.hint(by_id()), is_expired).await?;
                let Some(last_index) = expired.map(i64::cast_unsigned) else {
                    continue;
                };
                self.record_drop(&lineage, last_index, Some(cutoff)).await?;
                self.delete(collection, &lineage, last_index).await?;
                has_deleted = true;
            }
            if !has_deleted {
                let forget = |it: &mut Record| it.forget_before(cutoff);
                self.change_record(&lineage, forget).await?;
            }
        }
        Ok(has_deleted)
    }

    /// Deletes the oldest batches that contain `intervals` intervals, or all that are left of an
    /// earlier lineage. Returns false, and deletes nothing, if too few are old enough. No clock has
    /// a say in this.
    pub(crate) async fn drop_oldest(&self, intervals: u64) -> Result<bool, ExportError> {
        let mut starts = Vec::new();
        for lineage in self.own_lineages().await? {
            let oldest = self.interval_after(&lineage, 0).await?;
            starts.extend(oldest.map(|(_, at)| (lineage == self.lineage(), at, lineage)));
        }
        starts.sort();
        for (is_current, _, lineage) in starts {
            let last = self.interval_after(&lineage, intervals.saturating_sub(1));
            let last_index = last.await?.map_or(u64::MAX, |(index, _)| index);
            if self.lasts_an_hour(&lineage, last_index).await?
                || (!is_current && self.lasts_an_hour(self.lineage(), 0).await?)
            {
                self.record_drop(&lineage, last_index, None).await?;
                self.drop_up_to(&lineage, last_index).await?;
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Deletes what [`Archive::drop_oldest`] has recorded as dropped, in case it was interrupted.
    pub(crate) async fn finish_drops(&self) -> Result<(), ExportError> {
        for lineage in self.own_lineages().await? {
            let before = self.record(&lineage).await?.dropped_before_index;
            if (1..WHOLE_LINEAGE).contains(&before) {
                self.drop_up_to(&lineage, before.cast_unsigned() - 1)
                    .await?;
            }
        }
        Ok(())
    }

    async fn drop_up_to(&self, lineage: &str, last_index: u64) -> Result<(), ExportError> {
        for collection in EXPIRING_COLLECTIONS {
            self.delete(collection, lineage, last_index).await?;
        }
        Ok(())
    }

    /// Returns the lineages whose documents this cluster may delete. Nothing in a document tells an
    /// earlier lineage from another cluster: even the original of a restored copy may still run.
    async fn own_lineages(&self) -> Result<BTreeSet<String>, ExportError> {
        if !self.is_exclusive() {
            let abandoned = self.record(self.lineage()).await?.abandoned.into_iter();
            return Ok(abandoned.chain([self.lineage().to_owned()]).collect());
        }
        let mut lineages = BTreeSet::new();
        for collection in EXPIRING_COLLECTIONS {
            let (target, mut last) = (self.collection(collection), String::new());
            for _ in 0..LINEAGES_MAX {
                let after = doc! { "_id": { "$gte": { "lineage": &last, "index": i64::MAX } } };
                let next = self.run(target.find_one(after).sort(doc! { "_id": 1 }));
                let next = next.await?.unwrap_or_default();
                let Ok(Ok(lineage)) = next.get_document("_id").map(|id| id.get_str("lineage"))
                else {
                    break;
                };
                lineage.clone_into(&mut last);
                lineages.insert(last.clone());
            }
        }
        Ok(lineages)
    }

    /// Returns the Raft index and the date of the interval after the `skip` oldest.
    async fn interval_after(
        &self,
        lineage: &str,
        skip: u64,
    ) -> Result<Option<(u64, DateTime)>, ExportError> {
        let target = self.collection(INTERVALS_COLLECTION);
        let find = target.find_one(id_range(lineage, 0, u64::MAX));
        let find = find.sort(doc! { "_id": 1 }).skip(skip).hint(by_id());
        Ok(self.run(find).await?.and_then(|document| {
            let index = index_and_ordinal(&document).0?.try_into().ok()?;
            Some((index, *document.get_datetime("at").ok()?))
        }))
    }

    /// Returns true if the windows after a Raft index add up to [`DROP_AGE_MIN_MS`]. A monotonic clock has measured them.
    async fn lasts_an_hour(&self, lineage: &str, index: u64) -> Result<bool, ExportError> {
        let mut filter = id_range(lineage, index.saturating_add(1), u64::MAX);
        filter.insert("_id.ordinal", 0);
        let target = self.collection(INTERVALS_COLLECTION);
        let find = target.find(filter).projection(doc! { "window_ms": 1 });
        let mut missing_ms = DROP_AGE_MIN_MS;
        let is_short = |document: Document| {
            missing_ms = missing_ms.saturating_sub(document.get_i64("window_ms").unwrap_or(0));
            missing_ms > 0
        };
        let find = find.hint(by_id()).batch_size(1_000);
        self.read_while(find, is_short).await?;
        Ok(missing_ms <= 0)
    }

    async fn record_drop(
        &self,
        lineage: &str,
        last_index: u64,
        cutoff: Option<DateTime>,
    ) -> Result<(), ExportError> {
        let before = int64(last_index.saturating_add(1));
        let raise = |it: &mut Record| {
            it.dropped_before_index = it.dropped_before_index.max(before);
            it.expired_before = it.expired_before.max(cutoff);
        };
        self.change_record(lineage, raise).await.map(drop)
    }

    async fn delete(
        &self,
        collection: &str,
        lineage: &str,
        last_index: u64,
    ) -> Result<(), ExportError> {
        let target = self.collection(collection);
        let delete = target.delete_many(id_range(lineage, 0, last_index));
        self.run(delete.hint(by_id())).await.map(drop)
    }
}
