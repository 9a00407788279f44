//! Expiry of documents, also where clusters share a database.

use raftery_export::{
    Archive, Exporter, INTERVALS_COLLECTION, REWARDS_COLLECTION, SCORINGS_COLLECTION,
};

use super::{
    Duration, HOUR, LINEAGE, MongodbServer, OTHER_LINEAGE, TestLoop, count, rows, rows_of_age,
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
    // A busy machine needs more than one check to delete them all.
    for window in 1_500..1_503 {
        short.lead_again().await;
        let fresh = rows_of_age(window, window + 1, Duration::ZERO);
        short.source.append_rows(fresh);
        short.until_exported(window).await;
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
        assert_eq!(count(&server, name, LINEAGE).await, 2 * (1 + 3), "{name}");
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
    let records = super::collection(&server, "lineages").await;
    let record = super::doc! { "_id": LINEAGE, "dropped_before_index": i64::MAX };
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
