//! The export continues in a database that release e2a9e84 has written.

mod sample;

use std::sync::Arc;

use mongodb::bson::{Document, doc};
use raftery_behaviour::Rules;
use raftery_export::{
    Archive, COLLECTIONS, ExportError, Exporter, REWARDS_COLLECTION, SCORINGS_COLLECTION,
};
use raftery_ledger::{LedgerPage, LedgerRow};

use super::{Duration, MongodbServer, TestLoop, collection, count, rows_of_age};

/// Returns the lineage and the batches of the sample.
fn ledger() -> (String, Vec<LedgerRow>) {
    let text = sample::json()["ledger"].to_string();
    let page: LedgerPage = serde_json::from_str(&text.replace("fillings", "disk_fills")).unwrap();
    let rows = page.rows.iter().map(|row| row.row().unwrap()).collect();
    (page.lineage, rows)
}

async fn server_with_sample() -> MongodbServer {
    let server = MongodbServer::start().unwrap();
    sample::load(&server.uri()).await;
    server
}

/// Leads a converted cluster until it has exported a new batch, after the old ones once more.
async fn continue_export(server: &MongodbServer, retention: Option<Duration>) -> TestLoop {
    let (lineage, rows) = ledger();
    let mut export = TestLoop::leading(&server.uri(), |settings| {
        (settings.lineage, settings.retention) = (lineage, retention);
    });
    export.source.append_rows(rows);
    export_new_batch(&mut export, 1_000).await;
    export
}

async fn export_new_batch(export: &mut TestLoop, window: u64) {
    let mut fresh = rows_of_age(window, window + 1, Duration::ZERO);
    // The ledger ignores a batch from a term before those of the sample.
    Arc::make_mut(&mut fresh[0].batch).term = 100;
    export.source.append_rows(fresh);
    export.until_exported(window).await;
}

async fn assert_sample_is_stored(server: &MongodbServer) {
    let (lineage, rows) = ledger();
    let archive = Archive::connect(&server.uri(), &lineage).await.unwrap();
    let bytes =
        |all: Vec<Document>| -> Vec<_> { all.iter().map(|one| one.to_vec().unwrap()).collect() };
    for name in COLLECTIONS {
        let found = archive.documents(name, 0, rows.last().unwrap().index).await;
        assert!(
            bytes(found.unwrap()) == bytes(sample::stored("documents", name)),
            "{name}"
        );
    }
}

#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn the_export_continues_and_restores_old_documents_unchanged() {
    let server = server_with_sample().await;
    let mut export = continue_export(&server, None).await;
    assert_sample_is_stored(&server).await;
    let rewards = collection(&server, REWARDS_COLLECTION).await;
    assert_eq!(
        rewards.count_documents(doc! { "schema": 1 }).await.unwrap(),
        2
    );
    for name in COLLECTIONS {
        let collection = collection(&server, name).await;
        let replaced = async {
            while !collection
                .list_index_names()
                .await
                .unwrap()
                .contains(&"at".to_owned())
            {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        tokio::time::timeout(super::TIMEOUT, replaced)
            .await
            .unwrap();
        let mut names = collection.list_index_names().await.unwrap();
        names.retain(|name| name != "history");
        names.sort();
        assert_eq!(names, ["_id_", "at", "member", "window"], "{name}");
        collection.delete_many(doc! { "schema": 2 }).await.unwrap();
    }
    export.lead_again().await;
    export_new_batch(&mut export, 1_001).await;
    assert_sample_is_stored(&server).await;
}

#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn an_old_duplicate_counts_only_if_its_hash_matches() {
    let server = server_with_sample().await;
    let (lineage, mut rows) = ledger();
    // With rules 1, nothing in a batch tells that e2a9e84 has made it.
    for row in &mut rows {
        Arc::make_mut(&mut row.batch).rules = Rules(1);
    }
    let exporter = Exporter::connect(&server.uri(), &lineage, None)
        .await
        .unwrap();
    assert!(!exporter.has_missing_documents(&rows).await.unwrap());
    exporter.export(&rows).await.unwrap();
    assert_sample_is_stored(&server).await;
    Arc::make_mut(&mut rows[1].batch).verdicts[0].points += 1;
    let error = exporter.export(&rows).await.unwrap_err();
    assert!(
        matches!(error, ExportError::ForeignDocument { .. }),
        "{error}"
    );
}

#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn old_documents_expire_and_count_as_expired() {
    let server = server_with_sample().await;
    let mut export = continue_export(&server, Some(Duration::from_secs(60))).await;
    super::backdate_export(&server).await;
    export.lead_again().await;
    export_new_batch(&mut export, 1_001).await;
    let (lineage, rows) = ledger();
    let rewards = collection(&server, REWARDS_COLLECTION).await;
    assert_eq!(
        rewards.count_documents(doc! { "schema": 2 }).await.unwrap(),
        0
    );
    let scorings = sample::stored("documents", SCORINGS_COLLECTION).len() as u64;
    assert_eq!(
        count(&server, SCORINGS_COLLECTION, &lineage).await,
        scorings
    );
    let exporter = Exporter::connect(&server.uri(), &lineage, None)
        .await
        .unwrap();
    assert!(!exporter.has_missing_documents(&rows).await.unwrap());
}
