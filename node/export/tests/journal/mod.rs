//! A standalone server whose journal is held up. A crash would lose what it has taken since then.

use mongodb::bson::doc;
use raftery_export::{Archive, Exporter};

use super::{
    Duration, HOUR, INTERVALS_COLLECTION, LINEAGE, MongodbServer, TIMEOUT, TestLoop,
    assert_stored_once, count, rows, run,
};

const FAIL_POINT: &str = "pauseJournalFlusherBeforeFlush";
/// Time enough for a few writes that don't wait for the journal.
const PAUSE: Duration = Duration::from_secs(1);

/// Returns a server that has the collections, their indexes and windows 0 to 2, and whose journal
/// is paused.
async fn paused_server() -> MongodbServer {
    let flags = ["--setParameter", "enableTestCommands=1"];
    let server = MongodbServer::start_in(tempfile::tempdir().unwrap(), &flags).unwrap();
    let mut export = TestLoop::leading(&server.uri(), |_| {});
    export.source.append(0, 3);
    export.until_exported(2).await;
    export.is_leading.send_replace(false);
    super::backdate_export(&server).await;
    let pause = doc! { "configureFailPoint": FAIL_POINT, "mode": "alwaysOn" };
    run(&server, "admin", pause).await;
    let paused = doc! { "waitForFailPoint": FAIL_POINT, "timesEntered": 1, "maxTimeMS": 60_000 };
    run(&server, "admin", paused).await;
    server
}

async fn resume(server: &MongodbServer) {
    let resume = doc! { "configureFailPoint": FAIL_POINT, "mode": "off" };
    run(server, "admin", resume).await;
}

async fn until(what: &str, holds: impl AsyncFn() -> bool) {
    let wait = async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    assert!(tokio::time::timeout(TIMEOUT, wait).await.is_ok(), "{what}");
}

#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn an_export_succeeds_only_after_the_journal_is_written() {
    let mut server = paused_server().await;
    let exporter = Exporter::connect(&server.uri(), LINEAGE, None)
        .await
        .unwrap();
    for (what, rows) in [("new documents", rows(3, 5)), ("duplicates", rows(0, 3))] {
        let early = tokio::time::timeout(PAUSE, exporter.export(&rows)).await;
        assert!(early.is_err(), "{what} without the journal: {early:?}");
    }
    resume(&server).await;
    exporter.export(&rows(3, 5)).await.unwrap();
    server.restart_with(&[]).unwrap();
    assert_stored_once(&server, 5).await;
}

#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn documents_expire_only_after_their_record_is_journaled() {
    let server = paused_server().await;
    let _export = TestLoop::leading(&server.uri(), |settings| settings.retention = Some(HOUR));
    let archive = Archive::connect(&server.uri(), LINEAGE).await.unwrap();
    until("the expiry is recorded", async || {
        let expiry = archive.expiry(INTERVALS_COLLECTION).await.unwrap();
        expiry.before_unix_ms > 0
    })
    .await;
    tokio::time::sleep(PAUSE).await;
    assert_stored_once(&server, 3).await;
    resume(&server).await;
    until("the documents expire", async || {
        count(&server, INTERVALS_COLLECTION, LINEAGE).await == 0
    })
    .await;
}
