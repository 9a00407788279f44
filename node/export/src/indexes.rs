//! Keeps the indexes for users' queries. The export needs none of them, so this runs beside it, and
//! every problem is only a warning.

use std::time::Duration;

use mongodb::IndexModel;
use mongodb::bson::{Bson, Document, doc};
use mongodb::options::{CommitQuorum, IndexOptions};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::archive::{Archive, StoredIndex};
use crate::document::{COLLECTIONS, REWARDS_COLLECTION};
use crate::error::{ExportError, with_causes};
use crate::expiry::EXPIRING_COLLECTIONS;

const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The interval doubles up to this while builds fail, because each one may read a whole collection.
const CHECK_INTERVAL_MAX: Duration = Duration::from_mins(10);
/// How long the export waits for the first check. An empty collection gets its indexes at once,
/// and even if the server has too little space to build one.
const FIRST_CHECK_TIMEOUT: Duration = Duration::from_secs(3);
/// Name of the TTL index by which releases before 0.3 let the documents of all clusters expire.
const LEGACY_INDEX_NAME: &str = "retention";

/// The task that keeps the indexes. Dropping this ends it.
#[derive(Debug)]
pub(crate) struct IndexKeeper {
    warning: watch::Receiver<Option<String>>,
    _task: JoinSet<()>,
}

impl IndexKeeper {
    pub(crate) async fn start(archive: Archive, retention: Option<Duration>) -> Self {
        let (sender, mut warning) = watch::channel(None);
        let mut task = JoinSet::new();
        let checker = Checker { archive, retention };
        task.spawn(checker.run(sender));
        // If the check takes longer, the task reports that itself.
        let _ = tokio::time::timeout(FIRST_CHECK_TIMEOUT, warning.changed()).await;
        Self {
            warning,
            _task: task,
        }
    }

    pub(crate) fn warning(&self) -> Option<String> {
        self.warning.borrow().clone()
    }
}

/// Returns the keys of the index that finds the verdicts of one lineage.
pub(crate) fn history_keys() -> Document {
    doc! { "_id.lineage": 1, "member": 1, "at": 1 }
}

struct Checker {
    archive: Archive,
    retention: Option<Duration>,
}

impl Checker {
    async fn run(self, warning: watch::Sender<Option<String>>) {
        let mut interval = CHECK_INTERVAL;
        loop {
            // No timeout: a build goes on without its client, and each retry would add another.
            let mut check = Box::pin(self.check_all());
            let (found, has_failed) = match tokio::time::timeout(CHECK_INTERVAL, &mut check).await {
                Ok(result) => result,
                Err(_) => {
                    let text = "MongoDB is still building an index, so queries may be slow";
                    warning.send_replace(Some(text.to_owned()));
                    check.await
                }
            };
            warning.send_replace(found);
            tokio::time::sleep(interval).await;
            interval = if has_failed {
                (interval * 2).min(CHECK_INTERVAL_MAX)
            } else {
                CHECK_INTERVAL
            };
        }
    }

    /// Returns the first warning, and whether an operation has failed.
    async fn check_all(&self) -> (Option<String>, bool) {
        let (mut first, mut has_failed) = (None, false);
        for collection in COLLECTIONS {
            let warning = self.check(collection).await.unwrap_or_else(|error| {
                has_failed = true;
                Some(format!(
                    "the indexes of collection {collection} are not in order, so queries may be \
                     slow: {}",
                    with_causes(&error)
                ))
            });
            first = first.or(warning);
        }
        (first, has_failed)
    }

    async fn check(&self, collection: &'static str) -> Result<Option<String>, ExportError> {
        let mut indexes = self.archive.list_indexes(collection).await?;
        let legacy = indexes.iter().find(|index| index.name == LEGACY_INDEX_NAME);
        if let Some(lifetime) = legacy.and_then(StoredIndex::lifetime)
            && EXPIRING_COLLECTIONS.contains(&collection)
        {
            self.drop_legacy_index(collection, lifetime).await?;
            indexes.retain(|index| index.name != LEGACY_INDEX_NAME);
        }
        self.create_missing(collection, &indexes).await?;
        let too_early = indexes.iter().find_map(|index| {
            let lifetime = index.lifetime()?;
            let is_early = self.retention.is_none_or(|wanted| lifetime < wanted);
            is_early.then_some((&index.name, lifetime.as_secs()))
        });
        Ok(too_early.map(|(name, seconds)| {
            format!(
                "the TTL index {name} of collection {collection} deletes documents after \
                 {seconds} s; drop it, or set the ledger's retention to that time"
            )
        }))
    }

    async fn drop_legacy_index(
        &self,
        collection: &'static str,
        lifetime: Duration,
    ) -> Result<(), ExportError> {
        let archive = &self.archive;
        // Without the index, only the record tells that these documents have expired.
        let expired = archive.clocks(&[]).await?.before(lifetime);
        let target = archive.collection(collection);
        let stored = archive.run(target.distinct("_id.lineage", doc! {})).await?;
        for lineage in stored
            .iter()
            .filter_map(Bson::as_str)
            .chain([archive.lineage()])
        {
            archive.record_expiry(lineage, expired).await?;
        }
        archive.run(target.drop_index(LEGACY_INDEX_NAME)).await?;
        tracing::info!(collection, "dropped the TTL index of an earlier release");
        Ok(())
    }

    /// Any index with the same keys will do, whatever its name and its options.
    async fn create_missing(
        &self,
        collection: &str,
        stored: &[StoredIndex],
    ) -> Result<(), ExportError> {
        let mut wanted = vec![
            ("member", doc! { "member": 1, "term": 1, "window": 1 }),
            ("window", doc! { "term": 1, "window": 1 }),
            ("at", doc! { "at": 1 }),
        ];
        if collection == REWARDS_COLLECTION {
            wanted.push(("history", history_keys()));
        }
        let is_stored = |keys: &Document| {
            let mut stored = stored.iter();
            stored.any(|index| index.keys.keys().eq(keys.keys()))
        };
        let model = |(name, keys): (&str, Document)| {
            let options = IndexOptions::builder().name(name.to_owned()).build();
            IndexModel::builder().keys(keys).options(options).build()
        };
        let missing = wanted.into_iter().filter(|(_, keys)| !is_stored(keys));
        let missing: Vec<IndexModel> = missing.map(model).collect();
        if missing.is_empty() {
            return Ok(());
        }
        let target = self.archive.collection(collection);
        let mut create = target.create_indexes(missing);
        // By default a build waits for every voting member. A single server refuses the option.
        if !self.archive.is_standalone().await? {
            create = create.commit_quorum(CommitQuorum::Majority);
        }
        let created = create.await.map(drop);
        created.map_err(|error| self.archive.convert_error(error))
    }
}
