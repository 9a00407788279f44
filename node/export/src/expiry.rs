//! Deletes old verdicts and intervals, and records what may be missing for that reason.
//!
//! A TTL index can't do this: it applies to the documents of all clusters in a collection, and it
//! knows nothing about space. The record in [`LINEAGES_COLLECTION`] is durable before the first
//! document that it covers is deleted.

use std::time::Duration;

use mongodb::bson::{DateTime, Document, doc};
use mongodb::options::{Hint, ReadConcern};
use raftery_ledger::LedgerRow;

use crate::archive::{Archive, expiry_cutoff_unix_ms, id_range, index_and_ordinal};
use crate::document::{INTERVALS_COLLECTION, REWARDS_COLLECTION};
use crate::error::ExportError;

/// Name of the collection with one record for each lineage.
pub const LINEAGES_COLLECTION: &str = "lineages";
/// `scorings` and `members` are not among them: their documents are few, and later scores can't be
/// explained without them. Intervals go last, because they tell what is left to drop.
pub(crate) const EXPIRING_COLLECTIONS: [&str; 2] = [REWARDS_COLLECTION, INTERVALS_COLLECTION];
/// About the most documents that expire in one operation.
const STEP_DOCUMENTS: u64 = 2_000;
/// Younger documents are never dropped for space: then something else has filled the volume.
const DROP_AGE_MIN: Duration = Duration::from_hours(1);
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

/// Where a stored document is in its lineage.
#[derive(Debug, Clone, Copy)]
struct Position {
    index: u64,
    at: DateTime,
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
        let record = self.read_record(self.lineage()).await?.unwrap_or_default();
        let number = |number: i64| u64::try_from(number).unwrap_or(0);
        let expired = record.get_datetime("expired_before");
        let expired = expired.map_or(0, |at| number(at.timestamp_millis()));
        // Trouble with indexes must not stop the export. At worst it restores expired documents.
        let indexes = self.list_indexes(collection).await.unwrap_or_default();
        let lifetime = indexes.iter().filter_map(|index| index.lifetime()).min();
        Ok(Expiry {
            before_unix_ms: expired.max(lifetime.map_or(0, expiry_cutoff_unix_ms)),
            before_index: record.get_i64("dropped_before_index").map_or(0, number),
        })
    }

    pub(crate) async fn read_record(&self, lineage: &str) -> Result<Option<Document>, ExportError> {
        let records = self.collection(LINEAGES_COLLECTION);
        let find = records.find_one(doc! { "_id": lineage });
        self.run(find.read_concern(ReadConcern::majority())).await
    }

    /// Records that documents of a lineage may be missing if they are older than `time`.
    pub(crate) async fn record_expiry(
        &self,
        lineage: &str,
        time: DateTime,
    ) -> Result<(), ExportError> {
        self.raise(lineage, doc! { "expired_before": time }).await
    }

    /// Deletes some documents that are older than `retention`. Returns false if there were none.
    pub(crate) async fn expire_some(&self, retention: Duration) -> Result<bool, ExportError> {
        let cutoff = time_before(retention);
        let mut has_deleted = false;
        for collection in EXPIRING_COLLECTIONS {
            for lineage in self.own_lineages(collection).await? {
                let oldest = self.position(collection, &lineage, 0).await?;
                if oldest.is_none_or(|oldest| oldest.at >= cutoff) {
                    continue;
                }
                let last = self.position(collection, &lineage, STEP_DOCUMENTS).await?;
                let mut filter = id_range(&lineage, 0, last.map_or(u64::MAX, |last| last.index));
                filter.insert("at", doc! { "$lt": cutoff });
                self.record_expiry(&lineage, cutoff).await?;
                self.delete(collection, filter).await?;
                has_deleted = true;
            }
        }
        Ok(has_deleted)
    }

    /// Deletes the oldest batches that contain `intervals` intervals, or all that are left of an
    /// earlier lineage. Returns false, and deletes nothing, if too few are old enough.
    pub(crate) async fn drop_oldest(&self, intervals: u64) -> Result<bool, ExportError> {
        let mut starts = Vec::new();
        for lineage in self.own_lineages(INTERVALS_COLLECTION).await? {
            let oldest = self.position(INTERVALS_COLLECTION, &lineage, 0).await?;
            starts.extend(oldest.map(|oldest| (oldest.at, lineage)));
        }
        let Some((_, lineage)) = starts.into_iter().min() else {
            return Ok(false);
        };
        let skip = intervals.saturating_sub(1);
        let last_index = match self.position(INTERVALS_COLLECTION, &lineage, skip).await? {
            Some(last) if last.at < time_before(DROP_AGE_MIN) => last.index,
            None if lineage != self.lineage() => u64::MAX,
            Some(_) | None => return Ok(false),
        };
        let before = i64::try_from(last_index.saturating_add(1)).unwrap_or(i64::MAX);
        self.raise(&lineage, doc! { "dropped_before_index": before })
            .await?;
        self.drop_up_to(&lineage, last_index).await?;
        Ok(true)
    }

    /// Deletes what [`Archive::drop_oldest`] has recorded as dropped, in case it was interrupted.
    pub(crate) async fn finish_drops(&self) -> Result<(), ExportError> {
        for lineage in self.own_lineages(INTERVALS_COLLECTION).await? {
            let record = self.read_record(&lineage).await?.unwrap_or_default();
            // The highest number stands for a whole lineage, whose cluster may have written more since.
            if let Ok(before @ 1..) = record.get_i64("dropped_before_index")
                && before < i64::MAX
            {
                self.drop_up_to(&lineage, before.cast_unsigned() - 1)
                    .await?;
            }
        }
        Ok(())
    }

    async fn drop_up_to(&self, lineage: &str, last_index: u64) -> Result<(), ExportError> {
        for collection in EXPIRING_COLLECTIONS {
            let filter = id_range(lineage, 0, last_index);
            self.delete(collection, filter).await?;
        }
        Ok(())
    }

    /// Returns the lineages whose documents this cluster may delete. Nothing in a document tells an
    /// earlier lineage from another cluster: even the original of a restored copy may still run.
    async fn own_lineages(&self, collection: &str) -> Result<Vec<String>, ExportError> {
        if !self.is_exclusive() {
            return Ok(vec![self.lineage().to_owned()]);
        }
        let target = self.collection(collection);
        let mut lineages: Vec<String> = Vec::new();
        while lineages.len() < LINEAGES_MAX {
            let last = lineages.last().map_or("", String::as_str);
            let after = doc! { "_id": { "$gte": { "lineage": last, "index": i64::MAX } } };
            let next = self.run(target.find_one(after).sort(doc! { "_id": 1 }));
            let next = next.await?.unwrap_or_default();
            let Ok(Ok(lineage)) = next.get_document("_id").map(|id| id.get_str("lineage")) else {
                break;
            };
            lineages.push(lineage.to_owned());
        }
        Ok(lineages)
    }

    /// Returns the document after the `skip` oldest. Passes over documents from the future, so that
    /// a leader with a wrong clock can't hold up the expiry of later ones.
    async fn position(
        &self,
        collection: &str,
        lineage: &str,
        skip: u64,
    ) -> Result<Option<Position>, ExportError> {
        let mut filter = id_range(lineage, 0, u64::MAX);
        filter.insert("at", doc! { "$lte": DateTime::now() });
        let target = self.collection(collection);
        let find = target.find_one(filter).sort(doc! { "_id": 1 }).skip(skip);
        let found = self.run(find.hint(by_id())).await?;
        Ok(found.and_then(|document| {
            Some(Position {
                index: index_and_ordinal(&document).0?.try_into().ok()?,
                at: *document.get_datetime("at").ok()?,
            })
        }))
    }

    async fn raise(&self, lineage: &str, fields: Document) -> Result<(), ExportError> {
        let records = self.collection(LINEAGES_COLLECTION);
        let update = records.update_one(doc! { "_id": lineage }, doc! { "$max": fields });
        let update = update.upsert(true).write_concern(self.durable().await?);
        self.run(update).await.map(drop)
    }

    async fn delete(&self, collection: &str, filter: Document) -> Result<(), ExportError> {
        let target = self.collection(collection);
        let delete = target.delete_many(filter).hint(by_id());
        self.run(delete).await.map(drop)
    }
}

/// The index on `at` would lead through the documents of all other clusters.
fn by_id() -> Hint {
    Hint::Keys(doc! { "_id": 1 })
}

/// Returns the time that is `age` ago.
pub(crate) fn time_before(age: Duration) -> DateTime {
    let age = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
    DateTime::from_millis(DateTime::now().timestamp_millis().saturating_sub(age))
}
