//! Tests of the exporter with a real server: every document is stored exactly once, whatever
//! crashes.

#![expect(
    clippy::unwrap_used,
    reason = "helpers of tests fail like the tests themselves"
)]

mod documentation;
mod faults;
mod first_start;
mod forks;
mod indexes;
mod journal;
mod losses;
mod members;
mod retention;
mod schema_2;
mod secondaries;
mod tls;
mod volume;

use std::collections::HashMap;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use mongodb::bson::{Document, doc};
use mongodb::{Client, Collection};
use raftery_behaviour::{MemberId, Observation, Reason, Rules, Scoring, Verdict, Window};
use raftery_export::{
    BatchSource, Batches, CursorError, ExportError, ExportLoop, ExportSettings, ExportStatus,
    Exporter, INTERVALS_COLLECTION, LINEAGES_COLLECTION, MongodbTls, OtherClock,
    REWARDS_COLLECTION, ReadError, Roster, SCHEMA_VERSION,
};
use raftery_ledger::{ChainHash, Ledger, LedgerBatch, LedgerRow, Rows};
use raftery_rig::mongodb::MongodbServer;
use raftery_rig::ports::free_port;
use tokio::sync::{Notify, watch};

const LINEAGE: &str = "00000000000000aa";
const OTHER_LINEAGE: &str = "00000000000000bb";
const HOUR: Duration = Duration::from_secs(3_600);
/// Timeout for events that should happen immediately.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Followers of the leader. Each batch contains a verdict and an interval for each follower.
const FOLLOWERS: u64 = 2;

fn batch(window: u64) -> LedgerBatch {
    let member = |at: u64| MemberId(0xf0 + at);
    let verdict = |at| Verdict {
        member: member(at),
        points: 1,
        reason: Reason::AcknowledgedInTime { acknowledged: 10 },
    };
    let interval = |at| Observation {
        heartbeats_sent: 10,
        heartbeats_acknowledged: 10,
        lag_entries: window,
        last_heard_ms: Some(3),
        ..Observation::blank(member(at))
    };
    LedgerBatch {
        rules: Rules::HIGHEST,
        scoring: (window == 0).then(Scoring::default),
        term: 1,
        window: Window(window),
        at_unix_ms: 1_700_000_000_000 + window * 1000,
        window_ms: 1000,
        verdicts: (0..FOLLOWERS).map(verdict).collect(),
        intervals: (0..FOLLOWERS).map(interval).collect(),
    }
}

/// Returns the batches of the windows `from..to`. Their Raft indexes are the window numbers plus 10.
fn rows(from: u64, to: u64) -> Vec<LedgerRow> {
    (from..to)
        .map(|at| LedgerRow {
            index: 10 + at,
            chain: ChainHash::default(),
            batch: Arc::new(batch(at)),
        })
        .collect()
}

/// Like [`rows`], with batches that were made `age` ago.
fn rows_of_age(from: u64, to: u64, age: Duration) -> Vec<LedgerRow> {
    let at = (SystemTime::now() - age)
        .duration_since(UNIX_EPOCH)
        .unwrap();
    let mut rows = rows(from, to);
    for row in &mut rows {
        Arc::make_mut(&mut row.batch).at_unix_ms = at.as_millis().try_into().unwrap();
    }
    rows
}

async fn run(server: &MongodbServer, database: &str, command: Document) {
    let client = Client::with_uri_str(server.uri()).await.unwrap();
    let database = client.database(database);
    database.run_command(command).await.unwrap();
}

/// Makes the old batches that a loop has just exported look as if it had exported them at their time.
async fn backdate_export(server: &MongodbServer) {
    let records = collection(server, LINEAGES_COLLECTION).await;
    let forget = records.update_many(doc! {}, doc! { "$unset": { "misdated": 1 } });
    forget.await.unwrap();
}

async fn count(server: &MongodbServer, name: &str, lineage: &str) -> u64 {
    let collection = collection(server, name).await;
    let filter = doc! { "_id.lineage": lineage };
    collection.count_documents(filter).await.unwrap()
}

async fn collection(server: &MongodbServer, name: &str) -> Collection<Document> {
    collection_at(&server.uri(), name).await
}

async fn collection_at(uri: &str, name: &str) -> Collection<Document> {
    let client = Client::with_uri_str(uri).await.unwrap();
    client.database("raftery").collection(name)
}

/// Returns the window of each stored document, sorted.
async fn stored_windows(server: &MongodbServer, name: &str) -> Vec<i64> {
    stored_windows_at(&server.uri(), name).await
}

async fn stored_windows_at(uri: &str, name: &str) -> Vec<i64> {
    let collection = collection_at(uri, name).await;
    let mut cursor = collection.find(doc! {}).await.unwrap();
    let mut windows = Vec::new();
    while cursor.advance().await.unwrap() {
        windows.push(
            cursor
                .deserialize_current()
                .unwrap()
                .get_i64("window")
                .unwrap(),
        );
    }
    windows.sort_unstable();
    windows
}

/// Asserts that both collections have one document for each follower and window of `0..count`.
async fn assert_stored_once(server: &MongodbServer, count: i64) {
    let expected: Vec<i64> = (0..count)
        .flat_map(|window| [window; FOLLOWERS as usize])
        .collect();
    for name in [REWARDS_COLLECTION, INTERVALS_COLLECTION] {
        assert!(
            stored_windows(server, name).await == expected,
            "windows of {name} differ"
        );
    }
}

#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn exporting_twice_leaves_no_duplicates() {
    let server = MongodbServer::start().unwrap();
    let exporter = Exporter::connect(&server.uri(), LINEAGE, None)
        .await
        .unwrap();
    exporter.export(&rows(0, 300)).await.unwrap();
    exporter.export(&rows(0, 300)).await.unwrap();
    // Another leader starts at the export cursor that it knows, which may be outdated.
    let other = Exporter::connect(&server.uri(), LINEAGE, None)
        .await
        .unwrap();
    other.export(&rows(250, 700)).await.unwrap();
    assert_stored_once(&server, 700).await;
}

#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn batches_of_different_lineages_do_not_collide() {
    let server = MongodbServer::start().unwrap();
    for lineage in [LINEAGE, OTHER_LINEAGE] {
        let exporter = Exporter::connect(&server.uri(), lineage, None)
            .await
            .unwrap();
        exporter.export(&rows(0, 3)).await.unwrap();
    }
    assert_eq!(stored_windows(&server, REWARDS_COLLECTION).await.len(), 12);
}

#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn a_foreign_document_under_our_id_is_an_error() {
    let server = MongodbServer::start().unwrap();
    let exporter = Exporter::connect(&server.uri(), LINEAGE, None)
        .await
        .unwrap();
    let id = doc! { "lineage": LINEAGE, "index": 12_i64, "ordinal": 1_i64 };
    for foreign in [
        doc! { "_id": id.clone() },
        doc! { "_id": id.clone(), "hash": "not ours" },
    ] {
        let intervals = collection(&server, INTERVALS_COLLECTION).await;
        intervals
            .delete_many(doc! { "_id": id.clone() })
            .await
            .unwrap();
        intervals.insert_one(foreign).await.unwrap();
        let error = exporter.export(&rows(0, 5)).await.unwrap_err();
        let ExportError::ForeignDocument { collection, id } = &error else {
            panic!("{error}")
        };
        assert_eq!(*collection, INTERVALS_COLLECTION);
        assert!(id.contains(LINEAGE) && id.contains("12"), "{id}");
    }
    // All other documents were written.
    assert_eq!(stored_windows(&server, REWARDS_COLLECTION).await.len(), 10);
    let exported = doc! { "schema": SCHEMA_VERSION };
    let ours = collection(&server, INTERVALS_COLLECTION)
        .await
        .count_documents(exported)
        .await
        .unwrap();
    assert_eq!(ours, 9);
}

#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn the_database_is_the_one_that_the_uri_names() {
    let server = MongodbServer::start().unwrap();
    let uri = format!(
        "mongodb://127.0.0.1:{}/elsewhere?directConnection=true",
        server.address().port()
    );
    let exporter = Exporter::connect(&uri, LINEAGE, None).await.unwrap();
    exporter.export(&rows(0, 2)).await.unwrap();
    let client = Client::with_uri_str(&uri).await.unwrap();
    let rewards: Collection<Document> = client.database("elsewhere").collection(REWARDS_COLLECTION);
    assert_eq!(rewards.count_documents(doc! {}).await.unwrap(), 4);
    assert!(stored_windows(&server, REWARDS_COLLECTION).await.is_empty());
}

#[tokio::test]
async fn errors_do_not_quote_an_invalid_uri() {
    for text in [
        "KEY=hunter2\nURL=https://a",
        "mongodb://a/?hunter2=1",
        "mongodb://user:hunter2",
    ] {
        let error = Exporter::connect(text, LINEAGE, None).await.unwrap_err();
        assert!(matches!(error, ExportError::Uri { .. }), "{error}");
        assert!(!error.to_string().contains("hunter2"), "{error}");
    }
}

#[tokio::test]
async fn errors_name_the_cause_and_never_the_password() {
    let error = Exporter::connect("mongodb://u:se@cret@/x", LINEAGE, None)
        .await
        .unwrap_err();
    assert!(matches!(error, ExportError::Uri { .. }), "{error}");
    assert!(!error.to_string().contains("cret"), "{error}");

    let uri = format!("mongodb://u:secret@127.0.0.1:{}/", free_port());
    let error = Exporter::connect(&uri, LINEAGE, None)
        .await
        .unwrap_err()
        .to_string();
    assert!(
        error.contains("cannot reach MongoDB") && error.contains("Connection refused"),
        "{error}"
    );
    assert!(!error.contains("secret"), "{error}");

    let missing = Path::new("/nonexistent/uri");
    let error =
        raftery_export::Archive::connect_from_file(missing, &MongodbTls::default(), LINEAGE)
            .await
            .unwrap_err()
            .to_string();
    assert!(error.contains("/nonexistent/uri"), "{error}");
}

#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn a_wrong_password_and_a_stopped_server_give_different_errors() {
    let mut server = MongodbServer::start().unwrap();
    let client = Client::with_uri_str(server.uri()).await.unwrap();
    let roles = ["readWriteAnyDatabase"];
    let user = doc! { "createUser": "exporter", "pwd": "right", "roles": roles.as_slice(), "writeConcern": { "w": 1, "j": true } };
    client.database("admin").run_command(user).await.unwrap();
    server.restart_with(&["--auth"]).unwrap();
    let uri = |password: &str| {
        let port = server.address().port();
        format!("mongodb://exporter:{password}@127.0.0.1:{port}/?directConnection=true")
    };
    let error = Exporter::connect(&uri("wr0ng"), LINEAGE, None)
        .await
        .unwrap_err();
    assert!(matches!(error, ExportError::Auth { .. }), "{error:?}");
    assert!(!error.to_string().contains("wr0ng"), "{error}");
    let exporter = Exporter::connect(&uri("right"), LINEAGE, None)
        .await
        .unwrap();
    exporter.export(&rows(0, 2)).await.unwrap();
}

#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn a_server_that_hangs_causes_an_error_in_time() {
    let mut server = MongodbServer::start().unwrap();
    let exporter = Exporter::connect(&server.uri(), LINEAGE, None)
        .await
        .unwrap();
    exporter.export(&rows(0, 2)).await.unwrap();
    server.freeze().unwrap();
    let error = tokio::time::timeout(TIMEOUT, exporter.export(&rows(2, 4)))
        .await
        .unwrap();
    let error = error.unwrap_err();
    let is_expected = matches!(
        error,
        ExportError::TimedOut { .. } | ExportError::Unreachable { .. }
    );
    assert!(is_expected, "{error:?}");
    server.thaw().unwrap();
    let exporter = Exporter::connect(&server.uri(), LINEAGE, None)
        .await
        .unwrap();
    exporter.export(&rows(0, 4)).await.unwrap();
    assert_stored_once(&server, 4).await;
}

/// A ledger with its blocks on disk.
#[derive(Default)]
struct StoredLedger {
    ledger: Ledger,
    blocks: HashMap<u64, Bytes>,
}

impl StoredLedger {
    fn decode(&self, rows: Rows) -> Result<Vec<LedgerRow>, ReadError> {
        let block = |number| self.blocks.get(&number).cloned().ok_or(number);
        Ok(rows.load(block).unwrap().decode().unwrap().rows)
    }
}

/// Stands in for the replicated ledger of a node. The export cursor moves immediately.
#[derive(Clone, Default)]
struct FakeSource(Arc<Shared>);

#[derive(Default)]
struct Shared {
    stored: Mutex<StoredLedger>,
    changed: Notify,
    roster: Mutex<Option<Roster>>,
    /// How many milliseconds a peer's clock is ahead.
    peer_offset_ms: Mutex<i64>,
}

impl FakeSource {
    fn append(&self, from: u64, to: u64) {
        self.append_rows(rows(from, to));
    }

    fn append_rows(&self, rows: Vec<LedgerRow>) {
        for row in rows {
            let mut stored = self.0.stored.lock().unwrap();
            if let Some((number, bytes)) = stored.ledger.full_block() {
                stored.blocks.insert(number, Bytes::from(bytes));
            }
            stored
                .ledger
                .apply_batch(row.index, row.batch.term, &row.batch, &Scoring::default());
        }
        self.0.changed.notify_one();
    }

    fn set_roster(&self, roster: Roster) {
        *self.0.roster.lock().unwrap() = Some(roster);
    }

    fn exported_index(&self) -> u64 {
        self.0.stored.lock().unwrap().ledger.exported_index()
    }
}

#[async_trait::async_trait]
impl BatchSource for FakeSource {
    async fn next_batches(&self, max: usize) -> Result<Batches, ReadError> {
        loop {
            let changed = self.0.changed.notified();
            {
                let stored = self.0.stored.lock().unwrap();
                let pending = stored.ledger.pending();
                if pending > 0 {
                    let cursor = stored.ledger.exported_index();
                    let rows = stored.decode(stored.ledger.batches_after(cursor, max))?;
                    let previous = stored.decode(stored.ledger.last_exported())?.pop();
                    return Ok(Batches {
                        previous,
                        rows,
                        pending,
                    });
                }
            }
            changed.await;
        }
    }

    async fn mark_exported(&self, index: u64) -> Result<(), CursorError> {
        self.0.stored.lock().unwrap().ledger.mark_exported(index);
        Ok(())
    }

    async fn loss_check_samples(&self, since_unix_ms: u64) -> Result<Vec<LedgerRow>, ReadError> {
        let stored = self.0.stored.lock().unwrap();
        stored.decode(stored.ledger.loss_check_samples(since_unix_ms))
    }

    async fn exported_after(&self, index: u64, max: usize) -> Result<Vec<LedgerRow>, ReadError> {
        let stored = self.0.stored.lock().unwrap();
        stored.decode(stored.ledger.exported_after(index, max))
    }

    async fn other_clocks(&self) -> Vec<OtherClock> {
        let offset_ms = *self.0.peer_offset_ms.lock().unwrap();
        let unix_ms = mongodb::bson::DateTime::now().timestamp_millis() + offset_ms;
        vec![("the peer's".to_owned(), unix_ms)]
    }

    async fn roster(&self) -> Option<Roster> {
        self.0.roster.lock().unwrap().clone()
    }
}

/// An export loop, with everything that it depends on.
struct TestLoop {
    source: FakeSource,
    uri_file: tempfile::NamedTempFile,
    is_leading: watch::Sender<bool>,
    status: watch::Receiver<ExportStatus>,
    task: tokio::task::JoinHandle<()>,
}

impl TestLoop {
    fn start(uri: &str) -> Self {
        Self::with_tls(uri, MongodbTls::default())
    }

    fn with_tls(uri: &str, tls: MongodbTls) -> Self {
        Self::with_settings(uri, |settings| settings.tls = tls)
    }

    /// Starts a loop that leads at once.
    fn leading(uri: &str, change: impl FnOnce(&mut ExportSettings)) -> Self {
        let export = Self::with_settings(uri, change);
        export.is_leading.send_replace(true);
        export
    }

    fn with_settings(uri: &str, change: impl FnOnce(&mut ExportSettings)) -> Self {
        let uri_file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&uri_file, format!("{uri}\n")).unwrap();
        let source = FakeSource::default();
        let (is_leading, leading) = watch::channel(false);
        let mut settings = ExportSettings {
            uri_file: uri_file.path().to_owned(),
            tls: MongodbTls::default(),
            lineage: LINEAGE.to_owned(),
            retention: None,
            drops_oldest: false,
        };
        change(&mut settings);
        let (export_loop, status) = ExportLoop::new(settings, Box::new(source.clone()), leading);
        let task = tokio::spawn(export_loop.run());
        Self {
            source,
            uri_file,
            is_leading,
            status,
            task,
        }
    }

    async fn until(&mut self, what: &str, is_met: impl FnMut(&ExportStatus) -> bool) {
        let met = tokio::time::timeout(TIMEOUT, self.status.wait_for(is_met)).await;
        let is_met = met.is_ok();
        drop(met);
        assert!(is_met, "{what} did not happen: {:?}", self.status.borrow());
    }

    /// Gives up the leadership and takes it again, so that the loop makes all its checks.
    async fn lead_again(&mut self) {
        self.is_leading.send_replace(false);
        self.until("the end", |status| *status == ExportStatus::default())
            .await;
        self.is_leading.send_replace(true);
    }

    /// Makes all checks, and exports a new batch after them.
    async fn check_and_export(&mut self, window: u64) {
        self.lead_again().await;
        let fresh = rows_of_age(window, window + 1, Duration::ZERO);
        self.source.append_rows(fresh);
        self.until_exported(window).await;
    }

    fn warning(&self) -> String {
        self.status.borrow().warning.clone().unwrap_or_default()
    }

    /// Waits until the batch of this window is exported.
    async fn until_exported(&mut self, window: u64) {
        self.until("the export", |status| status.exported_index >= 10 + window)
            .await;
    }
}

#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn killing_the_server_during_the_export_loses_nothing() {
    let mut server = MongodbServer::start().unwrap();
    let mut export = TestLoop::start(&server.uri());
    export.is_leading.send_replace(true);
    export.source.append(0, 4_000);
    for killed_at in [500, 1_500, 2_500] {
        export.until_exported(killed_at).await;
        server.kill().unwrap();
        export
            .until("the failure", |status| status.last_error.is_some())
            .await;
        server.restart_with(&[]).unwrap();
    }
    export.until_exported(3_999).await;
    let status = export.status.borrow().clone();
    assert_eq!((status.last_error, status.pending), (None, 0));
    assert_stored_once(&server, 4_000).await;
}

#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn only_the_leader_exports_and_a_deposed_one_stops() {
    let server = MongodbServer::start().unwrap();
    let mut export = TestLoop::start(&server.uri());
    export.source.append(0, 10);
    export.is_leading.send_replace(true);
    export.until_exported(9).await;
    export.is_leading.send_replace(false);
    export
        .until("the end", |status| *status == ExportStatus::default())
        .await;
    export.source.append(10, 20);
    tokio::time::sleep(Duration::from_millis(200)).await;
    assert_stored_once(&server, 10).await;
    export.is_leading.send_replace(true);
    export.until_exported(19).await;
    assert_stored_once(&server, 20).await;
    drop(export.is_leading);
    tokio::time::timeout(TIMEOUT, export.task)
        .await
        .unwrap()
        .unwrap();
}

#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn a_wrong_address_is_reported_until_the_file_is_corrected() {
    let server = MongodbServer::start().unwrap();
    let wrong = format!("mongodb://127.0.0.1:{}/", free_port());
    let mut export = TestLoop::start(&wrong);
    export.is_leading.send_replace(true);
    export.source.append(0, 10);
    let refused = |status: &ExportStatus| {
        status
            .last_error
            .as_deref()
            .is_some_and(|error| error.contains("Connection refused"))
    };
    export.until("the refusal", refused).await;
    assert_eq!(export.warning(), "MongoDB has not taken any documents yet");
    std::fs::write(&export.uri_file, server.uri()).unwrap();
    export.until_exported(9).await;
    assert_eq!(export.status.borrow().last_error, None);
    assert!(!export.warning().contains("not taken"));
    assert_stored_once(&server, 10).await;
}
