//! Servers that hang, send half a response, or return errors. The status must name the cause, and
//! connections must not pile up.

mod fake;

use mongodb::bson::doc;
use raftery_export::{COLLECTIONS, ExportError, Exporter};
use raftery_rig::proxy::{CutAfter, CuttingProxy};

use super::{Duration, LINEAGE, MongodbServer, TestLoop, assert_stored_once, collection, rows};
use fake::{FakeServer, Fault};

/// The driver's connections of one attempt (two for operations, others that monitor the server),
/// plus those of the previous attempt that are not closed yet.
const CONNECTIONS_MAX: usize = 8;

#[tokio::test]
async fn a_server_that_never_responds_ties_up_nothing() {
    expect_clean_failure(Fault::Silent, "no response").await;
}

#[tokio::test]
async fn a_server_that_sends_half_a_response_ties_up_nothing() {
    expect_clean_failure(Fault::HalfResponses, "did not respond within 10 s").await;
}

/// Asserts that the export fails in time and reports `cause`, that repeated attempts don't pile up
/// connections, and that all connections are closed once the node is no longer the leader.
async fn expect_clean_failure(fault: Fault, cause: &str) {
    let fake = FakeServer::start(fault).await;
    let mut export = TestLoop::start(&fake.uri());
    export.source.append(0, 5_000);
    export.is_leading.send_replace(true);
    let has_cause = |status: &raftery_export::ExportStatus| {
        status
            .last_error
            .as_deref()
            .is_some_and(|error| error.contains(cause))
    };
    export.until("the error", has_cause).await;
    for _ in 0..15 {
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert!(
            fake.open() <= CONNECTIONS_MAX,
            "{} connections",
            fake.open()
        );
    }
    assert!(fake.accepted() > 2, "there was only one attempt");
    export.is_leading.send_replace(false);
    let closed = async {
        while fake.open() > 0 {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    let closed = tokio::time::timeout(Duration::from_secs(10), closed).await;
    assert!(closed.is_ok(), "{} connections are still open", fake.open());
    assert_eq!(export.source.exported_index(), 0);
}

#[tokio::test]
async fn a_slow_server_gets_all_documents_with_majority_write_concern() {
    let fake = FakeServer::start(Fault::Slow(Duration::from_secs(1))).await;
    let exporter = Exporter::connect(&fake.uri(), LINEAGE, None).await.unwrap();
    exporter.export(&rows(0, 50)).await.unwrap();
    let inserts = fake.inserts();
    assert!(inserts.len() >= COLLECTIONS.len(), "{inserts:?}");
    for insert in inserts {
        let concern = insert.get_document("writeConcern").unwrap();
        assert_eq!(concern.get_str("w").unwrap(), "majority", "{insert}");
        assert!(concern.get_bool("j").unwrap(), "{insert}");
        assert!(!insert.get_bool("ordered").unwrap(), "{insert}");
    }
}

/// A full round has ten times the bytes after which a connection breaks. Without smaller rounds,
/// the export would never succeed.
#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn a_backlog_gets_through_although_connections_keep_breaking() {
    let server = MongodbServer::start().unwrap();
    let limits = || CutAfter {
        request_bytes: 48 << 10,
        response_bytes: u64::MAX,
    };
    let proxy = CuttingProxy::start(server.address(), limits).await.unwrap();
    let mut export = TestLoop::start(&format!("mongodb://{}/", proxy.address()));
    export.source.append(0, 300);
    export.is_leading.send_replace(true);
    export.until_exported(299).await;
    assert_stored_once(&server, 300).await;
    // The same holds for documents that are restored after a loss, and later batches follow.
    export.is_leading.send_replace(false);
    for name in COLLECTIONS {
        collection(&server, name).await.drop().await.unwrap();
    }
    export.source.append(300, 310);
    export.is_leading.send_replace(true);
    export.until_exported(309).await;
    assert_stored_once(&server, 310).await;
}

#[tokio::test]
async fn errors_of_the_server_are_reported_with_their_cause() {
    let failed = |code: i32, why: &str| doc! { "ok": 0.0, "code": code, "errmsg": why };
    let one_failed = |code: i32, why: &str| {
        let errors = vec![doc! { "index": 0, "code": code, "errmsg": why }];
        doc! { "ok": 1.0, "n": 0, "writeErrors": errors }
    };
    let quota = "you are over your space quota, using 512 MB of 512 MB";
    for (response, expected) in [
        (
            failed(14_031, "no space left"),
            "is full: no space left (code 14031)",
        ),
        (
            one_failed(14_031, "no space left"),
            "is full: no space left (code 14031)",
        ),
        (
            failed(12_501, "quota exceeded"),
            "is full: quota exceeded (code 12501)",
        ),
        (
            failed(8_000, quota),
            "is full: you are over your space quota",
        ),
        (
            failed(13, "not authorized"),
            "denied access: not authorized",
        ),
        (
            one_failed(121, "failed validation"),
            "rejected a document in collection rewards: failed validation (code 121)",
        ),
    ] {
        let fake = FakeServer::start(Fault::InsertResponse(response)).await;
        let exporter = Exporter::connect(&fake.uri(), LINEAGE, None).await.unwrap();
        let error = exporter.export(&rows(0, 2)).await.unwrap_err();
        assert!(error.to_string().contains(expected), "{error} ({error:?})");
        let status = raftery_export::ExportStatus {
            last_error: Some(error.to_string()),
            ..Default::default()
        };
        let is_denied = matches!(error, ExportError::Auth { .. });
        assert_eq!(status.is_denied(), is_denied, "{error}");
    }
}

#[tokio::test]
async fn a_write_that_is_not_durable_in_time_is_an_error() {
    let concern = doc! { "code": 64, "codeName": "WriteConcernFailed", "errmsg": "waiting for replication timed out" };
    let response = doc! { "ok": 1.0, "n": 4, "writeConcernError": concern };
    let fake = FakeServer::start(Fault::InsertResponse(response)).await;
    let exporter = Exporter::connect(&fake.uri(), LINEAGE, None).await.unwrap();
    let error = exporter.export(&rows(0, 2)).await.unwrap_err();
    assert!(matches!(error, ExportError::NotDurable { .. }), "{error:?}");
}
