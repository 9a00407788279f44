//! Writes batches to MongoDB so that each document is stored exactly once.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use mongodb::bson::{Bson, Document, doc};
use mongodb::error::{ErrorKind, InsertManyError};
use mongodb::options::{ReadConcern, WriteConcern};
use raftery_ledger::LedgerRow;

use crate::archive::{Archive, expiry_cutoff_unix_ms, index_and_ordinal, read_all};
use crate::document::{
    INTERVALS_COLLECTION, REWARDS_COLLECTION, SCORINGS_COLLECTION, as_schema_2, documents,
};
use crate::error::ExportError;
use crate::expiry::{EXPIRING_COLLECTIONS, Expiry};

const INSERT_DOCUMENTS_MAX: usize = 1_000;
/// The most bytes in an insert of several documents. Far below MongoDB's limit of 48 MB for a
/// message, to save memory on both sides.
/// At 1 Mbit/s, they take a fifth of an operation's time limit.
const INSERT_BYTES_MAX: usize = 256 << 10;
/// MongoDB's error code for a duplicate key.
const DUPLICATE_KEY: i32 = 11_000;

/// A connection to MongoDB that writes the batches of one lineage.
#[derive(Debug)]
pub struct Exporter {
    archive: Archive,
    retention: Option<Duration>,
}

impl Exporter {
    /// Connects to the database that `uri` names (default `raftery`). `lineage` is the hexadecimal
    /// ID of the history that the batches belong to. Verdicts and intervals that are older than
    /// `retention` never count as missing.
    ///
    /// # Errors
    /// [`ExportError::Uri`], [`ExportError::Unreachable`], [`ExportError::TimedOut`],
    /// [`ExportError::Auth`].
    pub async fn connect(
        uri: &str,
        lineage: &str,
        retention: Option<Duration>,
    ) -> Result<Self, ExportError> {
        let archive = Archive::connect(uri, lineage).await?;
        Self::new(archive, retention).await
    }

    pub(crate) async fn new(
        archive: Archive,
        retention: Option<Duration>,
    ) -> Result<Self, ExportError> {
        let ping = archive.database().run_command(doc! { "ping": 1 });
        archive.run(ping).await?;
        Ok(Self { archive, retention })
    }

    pub(crate) fn archive(&self) -> &Archive {
        &self.archive
    }

    /// Writes the batches. After `Ok`, a majority of the replica set has journaled every document,
    /// under this lineage or an earlier one. After an error, some documents may be stored;
    /// exporting the same batches again adds the others.
    ///
    /// # Errors
    /// Any [`ExportError`].
    pub async fn export(&self, rows: &[LedgerRow]) -> Result<(), ExportError> {
        self.export_unexpired(rows, Expiry::default()).await
    }

    /// Like [`Exporter::export`], without the verdicts and intervals that `expiry` covers.
    pub(crate) async fn export_unexpired(
        &self,
        rows: &[LedgerRow],
        expiry: Expiry,
    ) -> Result<(), ExportError> {
        let durable = self.archive.durable().await?;
        let mut made = [
            (REWARDS_COLLECTION, Vec::new()),
            (INTERVALS_COLLECTION, Vec::new()),
            (SCORINGS_COLLECTION, Vec::new()),
        ];
        for row in rows {
            let documents = documents(self.archive.lineage(), row);
            if !expiry.covers_row(row) {
                made[0].1.extend(documents.rewards);
                made[1].1.extend(documents.intervals);
            }
            made[2].1.extend(documents.scorings);
        }
        for (collection, mut documents) in made.into_iter().filter(|(_, it)| !it.is_empty()) {
            let inherited = self.archive.inherited(collection, rows).await?;
            let inherited: HashSet<_> = inherited.iter().map(index_and_ordinal).collect();
            documents.retain(|it| !inherited.contains(&index_and_ordinal(it)));
            let mut rest = &documents[..];
            while !rest.is_empty() {
                let (first, later) = rest.split_at(insert_length(rest));
                self.insert(collection, first, &durable).await?;
                rest = later;
            }
        }
        Ok(())
    }

    /// Returns true if MongoDB lacks documents of these exported batches. The batches must be
    /// consecutive. Expired documents don't count as missing.
    ///
    /// # Errors
    /// If MongoDB does not respond or returns an error.
    pub async fn has_missing_documents(&self, rows: &[LedgerRow]) -> Result<bool, ExportError> {
        self.lacks_unexpired(rows, self.expiry().await?).await
    }

    /// Like [`Exporter::has_missing_documents`], with a known `expiry`.
    pub(crate) async fn lacks_unexpired(
        &self,
        rows: &[LedgerRow],
        expiry: Expiry,
    ) -> Result<bool, ExportError> {
        let unexpired: Vec<LedgerRow> = rows
            .iter()
            .filter(|row| !expiry.covers_row(row))
            .cloned()
            .collect();
        for (collection, rows) in [
            (REWARDS_COLLECTION, &unexpired[..]),
            (INTERVALS_COLLECTION, &unexpired),
            (SCORINGS_COLLECTION, rows),
        ] {
            let expected: u64 = rows.iter().map(|row| document_count(row, collection)).sum();
            let (Some(first), Some(last), 1..) = (rows.first(), rows.last(), expected) else {
                continue;
            };
            let found = self
                .archive
                .count_documents(collection, first.index, last.index)
                .await?;
            if found < expected
                && found + (self.archive.inherited(collection, rows).await?.len() as u64) < expected
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns which verdicts and intervals must not be restored.
    pub(crate) async fn expiry(&self) -> Result<Expiry, ExportError> {
        let mut expiry = Expiry {
            before_unix_ms: self.retention.map_or(0, expiry_cutoff_unix_ms),
            before_index: 0,
        };
        for collection in EXPIRING_COLLECTIONS {
            let stored = self.archive.expiry(collection).await?;
            expiry.before_unix_ms = expiry.before_unix_ms.max(stored.before_unix_ms);
            expiry.before_index = stored.before_index;
        }
        Ok(expiry)
    }

    /// Inserts documents that may be stored already. The insert is unordered, so that a duplicate
    /// does not prevent the documents after it from being written. The reported number of inserted
    /// documents is ignored, because after duplicates servers count differently.
    pub(crate) async fn insert(
        &self,
        collection: &'static str,
        documents: &[Document],
        durable: &WriteConcern,
    ) -> Result<(), ExportError> {
        let target = self.archive.collection(collection);
        let insert = target
            .insert_many(documents)
            .ordered(false)
            .write_concern(durable.clone());
        match self.archive.with_timeout(insert).await? {
            Ok(_) => Ok(()),
            Err(error) => match error.kind.as_ref() {
                ErrorKind::InsertMany(failure) => {
                    self.check_only_duplicates(collection, failure)?;
                    self.verify_stored(collection, documents).await
                }
                _ => Err(self.archive.convert_error(error)),
            },
        }
    }

    /// Checks that each document is stored with the same hash. Reads with majority concern, because
    /// a document that only a deposed primary has may still be rolled back. Compares all documents,
    /// not only those that the write errors refer to: servers may differ in how they number these.
    async fn verify_stored(
        &self,
        collection: &'static str,
        documents: &[Document],
    ) -> Result<(), ExportError> {
        let ids: Vec<&Bson> = documents
            .iter()
            .filter_map(|document| document.get("_id"))
            .collect();
        let target = self.archive.collection(collection);
        let find = target
            .find(doc! { "_id": { "$in": ids } })
            .projection(doc! { "hash": 1 });
        let find = find.read_concern(ReadConcern::majority());
        let stored = self
            .archive
            .run(async { read_all(find.await?).await })
            .await?;
        let hashes: HashMap<_, _> = stored
            .iter()
            .map(|it| (index_and_ordinal(it), it.get("hash")))
            .collect();
        for document in documents {
            match hashes.get(&index_and_ordinal(document)) {
                Some(stored) if *stored == document.get("hash") => {}
                // Release e2a9e84 may have stored the batch and stopped before it moved the cursor.
                Some(stored) if *stored == as_schema_2(document).get("hash") => {}
                Some(_) => {
                    let id = document
                        .get("_id")
                        .map(ToString::to_string)
                        .unwrap_or_default();
                    return Err(ExportError::ForeignDocument { collection, id });
                }
                None => {
                    let why = "a stored document has not reached a majority of the replica set"
                        .to_owned();
                    return Err(ExportError::NotDurable { why });
                }
            }
        }
        Ok(())
    }

    /// Returns an error if the insert failed for any reason other than duplicate keys.
    fn check_only_duplicates(
        &self,
        collection: &'static str,
        failure: &InsertManyError,
    ) -> Result<(), ExportError> {
        if let Some(concern) = &failure.write_concern_error {
            return Err(ExportError::NotDurable {
                why: concern.message.clone(),
            });
        }
        let errors = failure.write_errors.as_deref().unwrap_or_default();
        match errors.iter().find(|error| error.code != DUPLICATE_KEY) {
            Some(error) => {
                let why = error.message.clone();
                Err(self
                    .archive
                    .convert_document_error(collection, error.code, why))
            }
            None => Ok(()),
        }
    }
}

/// Returns how many of the first documents go into one insert. That is at least one.
fn insert_length(documents: &[Document]) -> usize {
    let mut bytes = 0;
    let fits = |document: &&Document| {
        // A document that can't be encoded can't be inserted either; then the driver returns the error.
        bytes += document.to_vec().map_or(0, |encoded| encoded.len());
        bytes <= INSERT_BYTES_MAX
    };
    let fitting = documents.iter().take_while(fits).count();
    fitting.clamp(1, INSERT_DOCUMENTS_MAX)
}

/// Returns the number of documents that a batch has in a collection.
fn document_count(row: &LedgerRow, collection: &str) -> u64 {
    let count = match collection {
        REWARDS_COLLECTION => row.batch.verdicts.len(),
        INTERVALS_COLLECTION => row.batch.intervals.len(),
        _ => usize::from(row.batch.scoring.is_some()),
    };
    count as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inserts_are_bounded_by_documents_and_by_bytes() {
        for (bytes, expected) in [
            (1, INSERT_DOCUMENTS_MAX),
            (INSERT_BYTES_MAX / 3, 2),
            (2 * INSERT_BYTES_MAX, 1),
        ] {
            let documents = vec![doc! { "a": "x".repeat(bytes) }; expected + 1];
            assert_eq!(insert_length(&documents), expected);
        }
    }
}
