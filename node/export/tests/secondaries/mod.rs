//! A connection string that prefers secondaries, which may lag behind.

use mongodb::bson::doc;
use raftery_export::{Archive, Exporter};
use raftery_rig::wait;

use super::{LINEAGE, MongodbServer, REWARDS_COLLECTION, TIMEOUT, rows, run};

#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn reads_go_to_the_primary_whatever_the_uri_prefers() {
    let server = MongodbServer::start_in(tempfile::tempdir().unwrap(), &["--replSet=set"]).unwrap();
    let host = server.address().to_string();
    let config = doc! { "_id": "set", "members": [{ "_id": 0, "host": &host }] };
    let direct = Archive::connect(&server.uri(), LINEAGE).await.unwrap();
    let error = direct.expiry(REWARDS_COLLECTION).await.unwrap_err();
    assert!(error.to_string().contains("not the primary"), "{error}");
    run(&server, "admin", doc! { "replSetInitiate": config }).await;
    let uri = format!("mongodb://{host}/?replicaSet=set");
    let export = async || {
        let exporter = Exporter::connect(&uri, LINEAGE, None).await?;
        Ok(exporter.export(&rows(0, 3)).await?)
    };
    wait::until("there is a primary", TIMEOUT, export)
        .await
        .unwrap();

    let mistyped = Exporter::connect(&format!("{uri}2"), LINEAGE, None).await;
    let error = mistyped.unwrap_err().to_string();
    assert!(
        error.contains("belongs to the replica set set2;"),
        "{error}"
    );

    // There is no secondary, so a read that follows this preference fails.
    let uri = format!("{uri}&readPreference=secondary&maxStalenessSeconds=90");
    let archive = Archive::connect(&uri, LINEAGE).await.unwrap();
    let found = archive.documents(REWARDS_COLLECTION, 0, 1_000).await;
    assert_eq!(found.unwrap().len(), 6);
}
