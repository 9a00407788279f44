//! Read access to the ledger documents in MongoDB.

use std::future::IntoFuture;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use mongodb::bson::{Bson, DateTime, Document, doc};
use mongodb::error::{Error as DriverError, ErrorKind};
use mongodb::options::{
    Acknowledgment, ClientOptions, Hint, ReadConcern, ReadPreference, WriteConcern,
};
use mongodb::{Client, Collection, Cursor, Database, IndexModel};
use serde::de::DeserializeOwned;

use crate::clocks::{Clocks, OtherClock};
use crate::error::{ExportError, is_full};
use crate::tls::{MongodbTls, read_credentials};
use crate::uri::parse_uri;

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
/// MongoDB's error code for a hint that names no index, among others.
const BAD_VALUE: i32 = 2;
/// With this `appName`, a connection string says that the database belongs to one cluster alone.
const EXCLUSIVE_APP_NAME: &str = "raftery-exclusive";
/// A TTL index deletes documents with a delay of a minute or more, and by its own clock.
const EXPIRY_SLACK: Duration = Duration::from_secs(120);

/// A connection to MongoDB that reads the documents of one lineage.
#[derive(Debug, Clone)]
pub struct Archive {
    database: Database,
    lineage: String,
    servers: String,
    is_exclusive: bool,
}

#[derive(Debug)]
pub(crate) struct StoredIndex {
    pub(crate) name: String,
    pub(crate) keys: Document,
    /// `None` also if the index only covers some documents.
    expires_after: Option<Duration>,
}

impl StoredIndex {
    /// Returns the time after which this index deletes every document.
    pub(crate) fn lifetime(&self) -> Option<Duration> {
        self.expires_after.filter(|_| self.keys.keys().eq(["at"]))
    }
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
        let read = read_credentials(path).await;
        let read = read.and_then(|it| match it.is_lossy {
            true => Err(std::io::Error::other("it is not UTF-8; save it as UTF-8")),
            false => Ok(it.text),
        });
        // The error for a missing file would quote the password.
        if read.is_err() && path.to_string_lossy().contains("://") {
            let why = "expected the path of a file, but got a connection string; save it in a file";
            return Err(ExportError::Uri {
                why: why.to_owned(),
            });
        }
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
        let app_name = options.app_name.replace("raftery".to_owned());
        options.server_selection_timeout = Some(SERVER_SELECTION_TIMEOUT);
        options.connect_timeout = Some(CONNECT_TIMEOUT);
        options.max_pool_size = Some(CONNECTIONS_MAX);
        // Documents that a lagging secondary lacks would look lost.
        options.selection_criteria = Some(ReadPreference::Primary.into());
        let hosts: Vec<String> = options.hosts.iter().map(ToString::to_string).collect();
        let servers = hosts.join(", ");
        let database = options.default_database.clone();
        let client = Client::with_options(options)
            .map_err(|error| ExportError::from_driver(error, &servers))?;
        Ok(Self {
            database: client.database(database.as_deref().unwrap_or(DATABASE_DEFAULT)),
            lineage: lineage.to_owned(),
            servers,
            is_exclusive: app_name.as_deref() == Some(EXCLUSIVE_APP_NAME),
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
            .find(id_range(&self.lineage, first_index, last_index))
            .sort(doc! { "_id": 1 })
            .read_concern(ReadConcern::majority());
        self.run(async { read_all(find.await?).await }).await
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
            .count_documents(id_range(&self.lineage, first_index, last_index))
            .read_concern(ReadConcern::majority());
        self.run(count).await
    }

    pub(crate) async fn list_indexes(
        &self,
        collection: &str,
    ) -> Result<Vec<StoredIndex>, ExportError> {
        let target = self.collection(collection);
        let list = async { read_all(target.list_indexes().await?).await };
        let describe = |index: IndexModel| {
            let options = index.options.unwrap_or_default();
            let is_whole = options.partial_filter_expression.is_none();
            StoredIndex {
                name: options.name.unwrap_or_default(),
                keys: index.keys,
                expires_after: options.expire_after.filter(|_| is_whole),
            }
        };
        match self.with_timeout(list).await? {
            Ok(found) => Ok(found.into_iter().map(describe).collect()),
            Err(error) if has_code(&error, NAMESPACE_NOT_FOUND) => Ok(Vec::new()),
            Err(error) => Err(self.convert_error(error)),
        }
    }

    /// Returns whether the server is part of neither a replica set nor a sharded cluster. A restart
    /// of the server can change that, so the answer is not kept.
    pub(crate) async fn is_standalone(&self) -> Result<bool, ExportError> {
        let hello = self.hello().await?;
        let is_router = hello.get_str("msg").is_ok_and(|msg| msg == "isdbgrid");
        Ok(!is_router && !hello.contains_key("setName"))
    }

    /// Reads this process's clock and MongoDB's, and combines them with `others`.
    pub(crate) async fn clocks(&self, others: &[OtherClock]) -> Result<Clocks, ExportError> {
        let hello = self.hello().await?;
        let own_ms = DateTime::now().timestamp_millis();
        let server = hello.get_datetime("localTime").ok();
        let server = server.map(|time| ("MongoDB's".to_owned(), time.timestamp_millis()));
        Ok(Clocks::new(own_ms, &[server.as_slice(), others].concat()))
    }

    /// Refuses a secondary, to which a direct connection may lead. Documents that it lacks would look lost.
    async fn hello(&self) -> Result<Document, ExportError> {
        let hello = self.database.run_command(doc! { "isMaster": 1 });
        let hello = self.run(hello).await?;
        if matches!(hello.get_bool("ismaster"), Ok(false)) {
            let why = "it is not the primary of its replica set; connect to the primary, or remove directConnection";
            let (servers, why) = (self.servers.clone(), why.to_owned());
            return Err(ExportError::Unreachable { servers, why });
        }
        Ok(hello)
    }

    /// Returns the write concern with which a write returns once a majority of the servers has
    /// journaled it.
    pub(crate) async fn durable(&self) -> Result<WriteConcern, ExportError> {
        // With `w: majority`, MongoDB 8.0 waits for the journal as part of replication. A standalone
        // server skips that, and responds before the write is on its disk, despite `j: true`.
        let servers = if self.is_standalone().await? {
            Acknowledgment::Nodes(1)
        } else {
            Acknowledgment::Majority
        };
        Ok(WriteConcern::builder()
            .w(servers)
            .journal(true)
            .w_timeout(OPERATION_TIMEOUT / 2)
            .build())
    }

    pub(crate) fn is_exclusive(&self) -> bool {
        self.is_exclusive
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

    /// Like [`Archive::with_timeout`], and converts the error of the operation.
    pub(crate) async fn run<T>(
        &self,
        operation: impl IntoFuture<Output = Result<T, DriverError>>,
    ) -> Result<T, ExportError> {
        let result = self.with_timeout(operation).await?;
        result.map_err(|error| self.convert_error(error))
    }

    /// Like [`Archive::run`], for an operation with a hint. Returns `None` if that index is missing.
    pub(crate) async fn run_hinted<T>(
        &self,
        operation: impl IntoFuture<Output = Result<T, DriverError>>,
    ) -> Result<Option<T>, ExportError> {
        match self.with_timeout(operation).await? {
            Ok(result) => Ok(Some(result)),
            Err(error) if has_code(&error, BAD_VALUE) => Ok(None),
            Err(error) => Err(self.convert_error(error)),
        }
    }

    /// Passes the documents of a query to `wants_more` until it returns false.
    pub(crate) async fn read_while(
        &self,
        find: impl IntoFuture<Output = Result<Cursor<Document>, DriverError>>,
        mut wants_more: impl FnMut(Document) -> bool,
    ) -> Result<(), ExportError> {
        self.run(async {
            let mut cursor = find.await?;
            while cursor.advance().await? && wants_more(cursor.deserialize_current()?) {}
            Ok(())
        })
        .await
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

pub(crate) async fn read_all<T: DeserializeOwned>(
    mut cursor: Cursor<T>,
) -> Result<Vec<T>, DriverError> {
    let mut found = Vec::new();
    while cursor.advance().await? {
        found.push(cursor.deserialize_current()?);
    }
    Ok(found)
}

fn has_code(error: &DriverError, code: i32) -> bool {
    matches!(error.kind.as_ref(), ErrorKind::Command(failed) if failed.code == code)
}

/// The index on `at` would lead through the documents of all other clusters.
pub(crate) fn by_id() -> Hint {
    Hint::Keys(doc! { "_id": 1 })
}

/// Returns a filter for a range of Raft indexes. It compares whole `_id`s (MongoDB compares them
/// field by field), because every collection has an index on `_id`.
pub(crate) fn id_range(lineage: &str, first_index: u64, last_index: u64) -> Document {
    let bound = |index: u64| {
        let index = i64::try_from(index).unwrap_or(i64::MAX);
        doc! { "lineage": lineage, "index": index }
    };
    doc! { "_id": { "$gte": bound(first_index), "$lt": bound(last_index.saturating_add(1)) } }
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
pub(crate) fn expiry_cutoff_unix_ms(retention: Duration) -> u64 {
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    let cutoff = now.saturating_sub(retention).saturating_add(EXPIRY_SLACK);
    u64::try_from(cutoff.as_millis()).unwrap_or(u64::MAX)
}
