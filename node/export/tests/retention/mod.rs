//! Expiry of documents, also where clusters share a database.

use mongodb::bson::{DateTime, doc};
use raftery_export::{
    Archive, Exporter, INTERVALS_COLLECTION, LINEAGES_COLLECTION, REWARDS_COLLECTION,
    SCORINGS_COLLECTION,
};

use super::{
    Duration, HOUR, LINEAGE, MongodbServer, OTHER_LINEAGE, TestLoop, collection, count, rows,
    rows_of_age,
};

/// Exports 1,500 old batches of [`LINEAGE`] with a retention and 10 of [`OTHER_LINEAGE`] without,
/// and lets both loops make their checks after that.
async fn export_two_lineages(server: &MongodbServer, options: &str) {
    let uri = format!("{}{options}", server.uri());
    let mut short = TestLoop::leading(&uri, |settings| settings.retention = Some(HOUR));
    let mut forever = TestLoop::leading(&server.uri(), |settings| {
        settings.lineage = OTHER_LINEAGE.to_owned();
    });
    forever.source.append(0, 10);
    forever.until_exported(9).await;
    // A leader with a wrong clock made the first one.
    let mut old = rows(0, 1_500);
    std::sync::Arc::make_mut(&mut old[0].batch).at_unix_ms *= 2;
    short.source.append_rows(old);
    short.until_exported(1_499).await;
    super::backdate_export(server).await;
    // A busy machine needs more than one check to delete them all.
    for window in 1_500..1_503 {
        short.check_and_export(window).await;
    }
    for export in [short, forever] {
        assert!(!export.warning().contains("index"), "{}", export.warning());
    }
}

#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn a_retention_deletes_no_document_of_another_cluster() {
    let server = MongodbServer::start().unwrap();
    export_two_lineages(&server, "").await;
    for name in [REWARDS_COLLECTION, INTERVALS_COLLECTION] {
        assert_eq!(count(&server, name, LINEAGE).await, 2 * 3, "{name}");
        assert_eq!(count(&server, name, OTHER_LINEAGE).await, 20, "{name}");
    }
    assert_eq!(count(&server, SCORINGS_COLLECTION, LINEAGE).await, 1);
    let old = &rows(1, 2)[0];
    for (lineage, name, has_expired) in [
        (LINEAGE, REWARDS_COLLECTION, true),
        (LINEAGE, SCORINGS_COLLECTION, false),
        (OTHER_LINEAGE, REWARDS_COLLECTION, false),
    ] {
        let archive = Archive::connect(&server.uri(), lineage).await.unwrap();
        let expiry = archive.expiry(name).await.unwrap();
        let covers = expiry.covers(old.index, old.batch.at_unix_ms);
        assert_eq!(covers, has_expired, "{lineage} {name}");
    }
}

#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn earlier_lineages_expire_in_an_exclusive_database() {
    let server = MongodbServer::start().unwrap();
    export_two_lineages(&server, "&appName=raftery-exclusive").await;
    for name in [REWARDS_COLLECTION, INTERVALS_COLLECTION] {
        assert_eq!(count(&server, name, OTHER_LINEAGE).await, 0, "{name}");
    }
    assert_eq!(count(&server, SCORINGS_COLLECTION, OTHER_LINEAGE).await, 1);
}

#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn no_single_clock_lets_documents_expire() {
    let server = MongodbServer::start().unwrap();
    let stored = async || count(&server, REWARDS_COLLECTION, LINEAGE).await / 2;
    // Release 0.12.0 has stored a time that is yet to come.
    let future = DateTime::now().saturating_add_duration(240 * HOUR);
    let records = collection(&server, LINEAGES_COLLECTION).await;
    let record = doc! { "_id": LINEAGE, "expired_before": future };
    records.insert_one(record).await.unwrap();
    let mut export = TestLoop::leading(&server.uri(), |it| it.retention = Some(720 * HOUR));
    // The first leader was 40 days behind.
    export.source.append_rows(rows_of_age(0, 3, 960 * HOUR));
    export.until_exported(2).await;
    export.check_and_export(3).await;
    assert_eq!(stored().await, 4);
    let record = records.find_one(doc! {}).await.unwrap().unwrap();
    assert!(*record.get_datetime("expired_before").unwrap() < DateTime::now());

    // Or it was right, and only a peer knows that this leader and MongoDB are 40 days ahead.
    super::backdate_export(&server).await;
    *export.source.0.peer_offset_ms.lock().unwrap() = -40 * 86_400_000;
    export.check_and_export(4).await;
    assert_eq!(stored().await, 5);
    assert!(export.warning().contains("differs from the peer's"));

    // Or the cluster has been down for 40 days.
    *export.source.0.peer_offset_ms.lock().unwrap() = 0;
    export.check_and_export(5).await;
    assert_eq!(stored().await, 3);
    assert!(!export.warning().contains("clock"));
}

#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn expired_documents_do_not_count_as_missing() {
    let server = MongodbServer::start().unwrap();
    let exporter = Exporter::connect(&server.uri(), LINEAGE, Some(HOUR))
        .await
        .unwrap();
    // These batches are years old.
    let mut all = rows(1, 4);
    assert!(!exporter.has_missing_documents(&all).await.unwrap());
    all.extend(rows_of_age(4, 5, Duration::ZERO));
    assert!(exporter.has_missing_documents(&all).await.unwrap());
    exporter.export(&all[3..]).await.unwrap();
    assert!(!exporter.has_missing_documents(&all).await.unwrap());
}

#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn a_lineage_that_was_dropped_whole_keeps_later_documents() {
    let server = MongodbServer::start().unwrap();
    let records = collection(&server, LINEAGES_COLLECTION).await;
    let record = doc! { "_id": LINEAGE, "dropped_before_index": i64::MAX };
    records.insert_one(record).await.unwrap();
    let mut export = TestLoop::leading(&server.uri(), |settings| settings.drops_oldest = true);
    for window in 0..2 {
        let fresh = rows_of_age(window, window + 1, Duration::ZERO);
        export.source.append_rows(fresh);
        export.until_exported(window).await;
        export.lead_again().await;
    }
    assert_eq!(count(&server, INTERVALS_COLLECTION, LINEAGE).await, 4);
}
