//! Indexes that earlier releases or administrators have made, and indexes that can't be built.

use mongodb::bson::doc;
use raftery_export::{Archive, Exporter, REWARDS_COLLECTION};

use super::{
    Duration, LINEAGE, MongodbServer, OTHER_LINEAGE, TestLoop, assert_stored_once, collection,
    rows, rows_of_age, run,
};

async fn create_ttl_index(server: &MongodbServer, name: &str) {
    let index = doc! { "name": name, "key": { "at": 1 }, "expireAfterSeconds": 3_600 };
    let command = doc! { "createIndexes": REWARDS_COLLECTION, "indexes": [index] };
    run(server, "raftery", command).await;
}

/// Exports batches until the warning about indexes contains `words`; with `None`, until there is none.
async fn export_until_warning(export: &mut TestLoop, words: Option<&str>) {
    for _ in 0..600 {
        let window = export.source.exported_index().saturating_sub(9);
        let fresh = rows_of_age(window, window + 1, Duration::ZERO);
        export.source.append_rows(fresh);
        export.until_exported(window).await;
        let warning = export.warning();
        if words.map_or(!warning.contains("index"), |words| warning.contains(words)) {
            return;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    panic!("expected {words:?}, got {:?}", export.warning());
}

async fn assert_indexes(server: &MongodbServer, on_time: &str) {
    let rewards = collection(server, REWARDS_COLLECTION).await;
    let mut names = Vec::new();
    for _ in 0..600 {
        names = rewards.list_index_names().await.unwrap();
        if names.len() == 5 && names.iter().any(|name| name == on_time) {
            return;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    panic!("expected {on_time} among five, got {names:?}");
}

#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn an_old_ttl_index_is_dropped_and_its_expiry_recorded() {
    let server = MongodbServer::start().unwrap();
    create_ttl_index(&server, "retention").await;
    let old_cluster = Exporter::connect(&server.uri(), OTHER_LINEAGE, None).await;
    let fresh = rows_of_age(0, 2, Duration::ZERO);
    old_cluster.unwrap().export(&fresh).await.unwrap();
    let mut export = TestLoop::leading(&server.uri(), |_| {});
    export_until_warning(&mut export, None).await;
    assert_indexes(&server, "at").await;
    // What the index has deleted still counts as expired.
    let archive = Archive::connect(&server.uri(), OTHER_LINEAGE).await;
    let expiry = archive.unwrap().expiry(REWARDS_COLLECTION).await.unwrap();
    let old = &rows(0, 1)[0];
    assert!(expiry.covers(old.index, old.batch.at_unix_ms));
}

#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn an_administrators_ttl_index_is_kept_and_reported() {
    let server = MongodbServer::start().unwrap();
    create_ttl_index(&server, "at_1").await;
    let mut export = TestLoop::leading(&server.uri(), |_| {});
    export_until_warning(&mut export, Some("TTL index at_1")).await;
    assert_indexes(&server, "at_1").await;
    let archive = Archive::connect(&server.uri(), LINEAGE).await.unwrap();
    let expiry = archive.expiry(REWARDS_COLLECTION).await.unwrap();
    assert!(expiry.before_unix_ms > 0);
}

#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn an_index_that_is_refused_or_hangs_only_causes_a_warning() {
    let flags = ["--setParameter=enableTestCommands=1"];
    for (mut fault, words) in [
        (doc! { "errorCode": 14_031 }, "are not in order"),
        (
            doc! { "blockConnection": true, "blockTimeMS": 600_000 },
            "still building",
        ),
    ] {
        let server = MongodbServer::start_in(tempfile::tempdir().unwrap(), &flags).unwrap();
        fault.insert("failCommands", ["createIndexes"].as_slice());
        let fail = doc! { "configureFailPoint": "failCommand", "mode": "alwaysOn", "data": fault };
        run(&server, "admin", fail).await;
        let mut export = TestLoop::leading(&server.uri(), |_| {});
        export_until_warning(&mut export, Some(words)).await;
        let windows = export.source.exported_index() - 9;
        assert_stored_once(&server, windows.try_into().unwrap()).await;
    }
}
