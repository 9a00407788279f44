//! MongoDB loses documents that were exported.

use mongodb::bson::doc;
use raftery_export::{COLLECTIONS, Exporter, REWARDS_COLLECTION, SCORINGS_COLLECTION};

use super::{Duration, LINEAGE, MongodbServer, TestLoop, assert_stored_once, collection, rows};

/// More seconds than between two checks of the exporter.
const CHECK_SECONDS: u64 = 12;

#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn dropped_collections_are_restored_with_their_indexes() {
    let server = MongodbServer::start().unwrap();
    let mut export = TestLoop::start(&server.uri());
    export.is_leading.send_replace(true);
    export.source.append(0, 600);
    export.until_exported(599).await;
    for name in COLLECTIONS {
        collection(&server, name).await.drop().await.unwrap();
    }
    for window in 600..600 + CHECK_SECONDS {
        export.source.append(window, window + 1);
        export.until_exported(window).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    assert_stored_once(&server, 600 + CHECK_SECONDS as i64).await;
    for name in COLLECTIONS {
        let collection = collection(&server, name).await;
        let indexes = collection.list_index_names().await.unwrap();
        let expected = 4 + usize::from(name == REWARDS_COLLECTION);
        assert_eq!(indexes.len(), expected, "{name}: {indexes:?}");
    }
    let scorings = collection(&server, SCORINGS_COLLECTION).await;
    assert_eq!(scorings.count_documents(doc! {}).await.unwrap(), 1);
}

#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn the_next_leader_completes_a_restored_backup() {
    let server = MongodbServer::start().unwrap();
    let mut export = TestLoop::start(&server.uri());
    export.is_leading.send_replace(true);
    export.source.append(0, 900);
    export.until_exported(899).await;
    export.is_leading.send_replace(false);
    let newer_than_backup = doc! { "window": { "$gte": 400_i64 } };
    for name in COLLECTIONS {
        let collection = collection(&server, name).await;
        collection
            .delete_many(newer_than_backup.clone())
            .await
            .unwrap();
    }
    export.is_leading.send_replace(true);
    export.source.append(900, 901);
    export.until_exported(900).await;
    assert_stored_once(&server, 901).await;
}

#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn holes_between_the_samples_are_filled() {
    let server = MongodbServer::start().unwrap();
    let mut export = TestLoop::leading(&server.uri(), |_| {});
    let rewards = collection(&server, REWARDS_COLLECTION).await;
    export.source.append(0, 20);
    export.until_exported(19).await;
    // MongoDB goes back between two exports, and no request fails.
    let lost = doc! { "window": { "$gte": 15_i64 } };
    rewards.delete_many(lost).await.unwrap();
    export.source.append(20, 21);
    export.until_exported(20).await;
    assert_stored_once(&server, 21).await;
    // Only the sweep finds this one.
    rewards.delete_one(doc! { "window": 7_i64 }).await.unwrap();
    export.check_and_export(21).await;
    assert_stored_once(&server, 22).await;
}

#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn a_single_missing_document_is_detected() {
    let server = MongodbServer::start().unwrap();
    let exporter = Exporter::connect(&server.uri(), LINEAGE, None)
        .await
        .unwrap();
    let rows = rows(0, 20);
    exporter.export(&rows).await.unwrap();
    assert!(!exporter.has_missing_documents(&rows).await.unwrap());
    let one = doc! { "window": 7_i64 };
    let rewards = collection(&server, REWARDS_COLLECTION).await;
    rewards.delete_one(one).await.unwrap();
    assert!(exporter.has_missing_documents(&rows).await.unwrap());
    assert!(!exporter.has_missing_documents(&rows[8..]).await.unwrap());
    let scorings = collection(&server, SCORINGS_COLLECTION).await;
    scorings.drop().await.unwrap();
    assert!(exporter.has_missing_documents(&rows[..1]).await.unwrap());
}
