//! Read access to the ledger documents in MongoDB.

use std::future::IntoFuture;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use mongodb::bson::{Bson, Document, doc};
use mongodb::error::{Error as DriverError, ErrorKind};
use mongodb::options::{ClientOptions, ReadConcern};
use mongodb::{Client, Collection, Database};

use crate::error::{ExportError, is_full};
use crate::tls::MongodbTls;

/// The database if the connection string names none.
const DATABASE_DEFAULT: &str = "raftery";
/// How long the MongoDB driver searches for a server that accepts writes.
const SERVER_SELECTION_TIMEOUT: Duration = Duration::from_secs(3);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// The most connections for operations. The MongoDB driver opens further ones to monitor the
/// servers.
const CONNECTIONS_MAX: u32 = 2;
/// Timeout of a single MongoDB operation. The driver has none: it waits forever for a server that
/// hangs.
pub(crate) const OPERATION_TIMEOUT: Duration = Duration::from_secs(10);
/// MongoDB's error code for a collection that does not exist.
const NAMESPACE_NOT_FOUND: i32 = 26;
/// Name of the TTL index, by which documents expire.
pub(crate) const RETENTION_INDEX_NAME: &str = "retention";
/// MongoDB deletes expired documents with a delay of a minute or more, and by its own clock.
const EXPIRY_SLACK: Duration = Duration::from_secs(120);

/// A connection to MongoDB that reads the documents of one lineage.
#[derive(Debug)]
pub struct Archive {
    database: Database,
    lineage: String,
    servers: String,
}

impl Archive {
    /// Connects with the connection string that is the only content of the file.
    ///
    /// # Errors
    /// [`ExportError::UriFile`], [`ExportError::TlsFile`], [`ExportError::TlsRequired`] and the
    /// errors of [`Archive::connect`].
    pub async fn connect_from_file(
        path: &Path,
        tls: &MongodbTls,
        lineage: &str,
    ) -> Result<Self, ExportError> {
        let read = tokio::fs::read_to_string(path).await;
        let uri = read.map_err(|source| ExportError::UriFile {
            path: path.to_owned(),
            source,
        })?;
        let mut options = parse_uri(uri.trim()).await?;
        tls.apply_to(&mut options).await?;
        Self::new(options, lineage)
    }

    /// Creates a client for `uri`, which also names the database (default `raftery`). `lineage` is
    /// the hexadecimal ID of the history whose documents are read. This function does not contact a
    /// server; the first operation does.
    ///
    /// # Errors
    /// [`ExportError::Uri`].
    pub async fn connect(uri: &str, lineage: &str) -> Result<Self, ExportError> {
        Self::new(parse_uri(uri).await?, lineage)
    }

    fn new(mut options: ClientOptions, lineage: &str) -> Result<Self, ExportError> {
        options.app_name = Some("raftery".to_owned());
        options.server_selection_timeout = Some(SERVER_SELECTION_TIMEOUT);
        options.connect_timeout = Some(CONNECT_TIMEOUT);
        options.max_pool_size = Some(CONNECTIONS_MAX);
        let hosts: Vec<String> = options.hosts.iter().map(ToString::to_string).collect();
        let servers = hosts.join(", ");
        let database = options.default_database.clone();
        let client = Client::with_options(options)
            .map_err(|error| ExportError::from_driver(error, &servers))?;
        Ok(Self {
            database: client.database(database.as_deref().unwrap_or(DATABASE_DEFAULT)),
            lineage: lineage.to_owned(),
            servers,
        })
    }

    /// Returns the documents with a Raft index from `first_index` to `last_index` (inclusive), in
    /// the order of their `_id`. The result may include documents that the export did not write.
    ///
    /// # Errors
    /// If MongoDB does not respond or returns an error.
    pub async fn documents(
        &self,
        collection: &str,
        first_index: u64,
        last_index: u64,
    ) -> Result<Vec<Document>, ExportError> {
        let target = self.collection(collection);
        let find = target
            .find(self.index_range(first_index, last_index))
            .sort(doc! { "_id": 1 })
            .read_concern(ReadConcern::majority());
        let read = async {
            let mut cursor = find.await?;
            let mut found = Vec::new();
            while cursor.advance().await? {
                found.push(cursor.deserialize_current()?);
            }
            Ok::<_, DriverError>(found)
        };
        self.with_timeout(read)
            .await?
            .map_err(|error| self.convert_error(error))
    }

    /// Counts the documents with a Raft index from `first_index` to `last_index` (inclusive).
    pub(crate) async fn count_documents(
        &self,
        collection: &str,
        first_index: u64,
        last_index: u64,
    ) -> Result<u64, ExportError> {
        let target = self.collection(collection);
        let count = target
            .count_documents(self.index_range(first_index, last_index))
            .read_concern(ReadConcern::majority());
        self.with_timeout(count)
            .await?
            .map_err(|error| self.convert_error(error))
    }

    /// Returns the time after which documents of a collection expire. Returns `None` if they never
    /// expire or if the collection does not exist.
    ///
    /// # Errors
    /// If MongoDB does not respond or returns an error.
    pub async fn retention(&self, collection: &str) -> Result<Option<Duration>, ExportError> {
        let indexes = self.list_indexes(collection).await?;
        let retention = indexes
            .into_iter()
            .find(|(name, _)| name == RETENTION_INDEX_NAME);
        Ok(retention.and_then(|(_, expires)| expires))
    }

    /// Returns the name of each index of a collection, with the expiry time of a TTL index.
    pub(crate) async fn list_indexes(
        &self,
        collection: &str,
    ) -> Result<Vec<(String, Option<Duration>)>, ExportError> {
        let target = self.collection(collection);
        let list = async {
            let mut cursor = target.list_indexes().await?;
            let mut found = Vec::new();
            while cursor.advance().await? {
                let options = cursor.deserialize_current()?.options.unwrap_or_default();
                found.push((options.name.unwrap_or_default(), options.expire_after));
            }
            Ok::<_, DriverError>(found)
        };
        match self.with_timeout(list).await? {
            Ok(found) => Ok(found),
            Err(error) if is_missing_namespace(&error) => Ok(Vec::new()),
            Err(error) => Err(self.convert_error(error)),
        }
    }

    /// Returns a filter for a range of Raft indexes. It compares whole `_id`s (MongoDB compares
    /// them field by field), because every collection has an index on `_id`.
    fn index_range(&self, first_index: u64, last_index: u64) -> Document {
        let bound = |index: u64| {
            let index = i64::try_from(index).unwrap_or(i64::MAX);
            doc! { "lineage": &self.lineage, "index": index }
        };
        doc! { "_id": { "$gte": bound(first_index), "$lt": bound(last_index.saturating_add(1)) } }
    }

    pub(crate) fn database(&self) -> &Database {
        &self.database
    }

    pub(crate) fn lineage(&self) -> &str {
        &self.lineage
    }

    pub(crate) fn collection(&self, name: &str) -> Collection<Document> {
        self.database.collection(name)
    }

    /// Runs an operation with [`OPERATION_TIMEOUT`].
    pub(crate) async fn with_timeout<F: IntoFuture>(
        &self,
        operation: F,
    ) -> Result<F::Output, ExportError> {
        tokio::time::timeout(OPERATION_TIMEOUT, operation.into_future())
            .await
            .map_err(|_| ExportError::TimedOut {
                servers: self.servers.clone(),
                after: OPERATION_TIMEOUT,
            })
    }

    /// Converts the error that the server reported for a single document.
    pub(crate) fn convert_document_error(
        &self,
        collection: &'static str,
        code: i32,
        why: String,
    ) -> ExportError {
        if is_full(code, &why) {
            let servers = self.servers.clone();
            return ExportError::Full { servers, code, why };
        }
        ExportError::Rejected {
            collection,
            code,
            why,
        }
    }

    /// Converts an error of the MongoDB driver.
    pub(crate) fn convert_error(&self, error: DriverError) -> ExportError {
        ExportError::from_driver(error, &self.servers)
    }
}

fn is_missing_namespace(error: &DriverError) -> bool {
    matches!(error.kind.as_ref(), ErrorKind::Command(failed) if failed.code == NAMESPACE_NOT_FOUND)
}

/// Parses a connection string. With the scheme `mongodb+srv`, this includes a DNS lookup.
async fn parse_uri(uri: &str) -> Result<ClientOptions, ExportError> {
    let parse = ClientOptions::parse(uri).into_future();
    let parsed = tokio::time::timeout(OPERATION_TIMEOUT, parse).await;
    let parsed = parsed.map_err(|_| ExportError::Uri {
        why: "the DNS server did not return its SRV record in time".to_owned(),
    })?;
    // The driver's message may quote the text, which may contain a password or be another secret.
    parsed.map_err(|error| ExportError::Uri {
        why: match error.kind.as_ref() {
            ErrorKind::DnsResolve { .. } => "cannot resolve its DNS records; check the host name",
            _ => "check its scheme, hosts and options, and that user and password are percent-encoded",
        }.to_owned(),
    })
}

/// Returns `index` and `ordinal` of a document's `_id`. Accepts both integer types, because MongoDB
/// treats equal numbers of different types as the same key.
pub(crate) fn index_and_ordinal(document: &Document) -> (Option<i64>, Option<i64>) {
    let id = document.get_document("_id").ok();
    let number = |name: &str| match id.and_then(|id| id.get(name)) {
        Some(Bson::Int64(number)) => Some(*number),
        Some(Bson::Int32(number)) => Some(i64::from(*number)),
        _ => None,
    };
    (number("index"), number("ordinal"))
}

/// Returns the time (milliseconds since 1970) before which documents may have expired, if they
/// expire after `retention`. Missing documents that are older are no loss.
#[must_use]
pub fn expiry_cutoff_unix_ms(retention: Duration) -> u64 {
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    let cutoff = now.saturating_sub(retention).saturating_add(EXPIRY_SLACK);
    u64::try_from(cutoff.as_millis()).unwrap_or(u64::MAX)
}
