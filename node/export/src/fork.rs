//! Keeps both sides of a fork.
//!
//! Members that return to copies of their volumes keep their lineage, and use Raft indexes again that MongoDB has seen.
//! The documents of the abandoned history move to a lineage of their own. A member that continues alone does the
//! opposite: it takes a new lineage, and keeps batches that are stored under the old one. These are not stored again.

use std::collections::HashSet;

use mongodb::bson::{Document, doc};
use mongodb::options::{Hint, ReadConcern};
use raftery_ledger::LedgerRow;

use crate::archive::{Archive, by_id, id_range, index_and_ordinal, read_all};
use crate::document::{COLLECTIONS, date, has_valid_hash, in_lineage};
use crate::error::{ExportError, with_causes};
use crate::expiry::EXPIRING_COLLECTIONS;
use crate::exporter::Exporter;
use crate::record::Record;

/// The most documents that move at a time. They are about as large as an insert.
const STEP_DOCUMENTS: i64 = 300;

/// The first stored batch of an abandoned history.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Fork {
    pub(crate) index: u64,
    /// The start of its `chain`, so that every leader chooses the same one.
    lineage: String,
}

impl Archive {
    /// Returns the documents of these batches that other lineages have, as this lineage would store them. Returns
    /// none without the index on `at`, because the search would read the whole collection.
    ///
    /// # Errors
    /// If MongoDB does not respond or returns an error.
    pub async fn inherited(
        &self,
        collection: &str,
        rows: &[LedgerRow],
    ) -> Result<Vec<Document>, ExportError> {
        let dates = Vec::from_iter(rows.iter().map(|row| date(row.batch.at_unix_ms)));
        let filter = doc! { "at": { "$in": dates }, "_id.lineage": { "$ne": self.lineage() } };
        let target = self.collection(collection);
        let find = target.find(filter).hint(Hint::Keys(doc! { "at": 1 }));
        let find = find.read_concern(ReadConcern::majority());
        let found = self.run_hinted(async { read_all(find.await?).await });
        let mut found: Vec<Document> = found.await?.unwrap_or_default();
        let own = chains(rows);
        found.retain(|it| !is_foreign(it, &own) && has_valid_hash(it));
        found.sort_by_key(index_and_ordinal);
        found.dedup_by_key(|it| index_and_ordinal(it));
        Ok(Vec::from_iter(
            found.into_iter().map(|it| in_lineage(it, self.lineage())),
        ))
    }

    /// Looks among these consecutive batches for an unedited document that belongs to none of them.
    pub(crate) async fn find_fork(&self, rows: &[LedgerRow]) -> Result<Option<Fork>, ExportError> {
        let (Some(first), Some(last)) = (rows.first(), rows.last()) else {
            return Ok(None);
        };
        let mut filter = id_range(self.lineage(), first.index, last.index);
        filter.insert("_id.ordinal", 0);
        let (own, mut forks) = (chains(rows), Vec::new());
        for collection in EXPIRING_COLLECTIONS {
            let target = self.collection(collection);
            let find = target.find(filter.clone()).projection(doc! { "chain": 1 });
            let find = find.sort(doc! { "_id": 1 }).hint(by_id());
            let stored = self.run(async { read_all(find.await?).await }).await?;
            let Some(suspect) = stored.into_iter().find(|it| is_foreign(it, &own)) else {
                continue;
            };
            let found = self.run(target.find_one(suspect)).await?;
            forks.extend(found.filter(has_valid_hash).and_then(|it| {
                Some(Fork {
                    index: index_and_ordinal(&it).0?.try_into().ok()?,
                    lineage: it.get_str("chain").ok()?.get(..16)?.to_owned(),
                })
            }));
        }
        Ok(forks.into_iter().min())
    }
}

impl Exporter {
    /// Moves all documents from the fork on, except those with one of `own_chains`. The first batch moves last, so
    /// after an interruption the next attempt finds the same fork.
    pub(crate) async fn set_aside(
        &self,
        Fork { index, lineage }: &Fork,
        own_chains: &HashSet<String>,
    ) -> Result<(), ExportError> {
        let archive = self.archive();
        tracing::warn!(
            index,
            lineage,
            "MongoDB has ledger documents from a history that this cluster has lost, such as by a restore of its \
             volumes; moving them to a lineage of their own"
        );
        let list = |it: &mut Record| {
            it.abandoned.retain(|known| known != lineage);
            it.abandoned.push(lineage.clone());
        };
        let own = archive.change_record(archive.lineage(), list).await?;
        let copy = |it: &mut Record| it.misdated = own.misdated;
        archive.change_record(lineage, copy).await?;
        if let Err(error) = archive.copy_members(lineage).await {
            let error = with_causes(&error);
            tracing::warn!(error, lineage, "cannot copy the names of the members");
        }
        let durable = archive.durable().await?;
        for collection in COLLECTIONS.into_iter().rev() {
            let target = archive.collection(collection);
            let mut filter = id_range(archive.lineage(), *index, u64::MAX);
            loop {
                let find = target.find(filter.clone()).sort(doc! { "_id": -1 });
                let find = find.limit(STEP_DOCUMENTS).hint(by_id());
                let mut found = archive.run(async { read_all(find.await?).await }).await?;
                let id = |it: &Document| it.get("_id").cloned();
                let (Some(oldest), Ok(range)) =
                    (found.last().and_then(id), filter.get_document_mut("_id"))
                else {
                    break;
                };
                range.insert("$lt", oldest);
                found.retain(|it| is_foreign(it, own_chains));
                if found.is_empty() {
                    continue;
                }
                let ids = Vec::from_iter(found.iter().filter_map(id));
                let moved = Vec::from_iter(found.into_iter().map(|it| in_lineage(it, lineage)));
                self.insert(collection, &moved, &durable).await?;
                let delete = target.delete_many(doc! { "_id": { "$in": ids } });
                archive.run(delete.write_concern(durable.clone())).await?;
            }
        }
        Ok(())
    }
}

pub(crate) fn chains(rows: &[LedgerRow]) -> HashSet<String> {
    rows.iter().map(|row| row.chain.to_string()).collect()
}

/// Returns true if a document belongs to a batch with none of these chains.
fn is_foreign(document: &Document, chains: &HashSet<String>) -> bool {
    let chain = document.get_str("chain");
    chain.is_ok_and(|it| !chains.contains(it))
}
