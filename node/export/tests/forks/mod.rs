//! Histories that share their beginning: restored volumes, and a member that continues alone.

use mongodb::bson::doc;
use raftery_export::{
    Archive, COLLECTIONS, LINEAGES_COLLECTION, MEMBERS_COLLECTION, REWARDS_COLLECTION,
    has_valid_hash,
};

use super::members::roster;
use super::{
    Arc, LINEAGE, LedgerRow, MemberId, MongodbServer, OTHER_LINEAGE, TestLoop, collection, count,
    rows,
};

/// Returns a loop whose ledger has the windows before 20, of which those before 15 count as exported.
fn copy(server: &MongodbServer, lineage: &str) -> TestLoop {
    let export = TestLoop::with_settings(&server.uri(), |it| lineage.clone_into(&mut it.lineage));
    let source = &export.source;
    source.append(0, 20);
    source.0.stored.lock().unwrap().ledger.mark_exported(24);
    source.set_roster(roster("shop", &[(MemberId(0xf0), "node-0")], &[]));
    export
}

/// Continues a copy with these batches, until they are exported.
async fn continue_with(export: &mut TestLoop, term: u64, mut rows: Vec<LedgerRow>) {
    let last = rows.last().unwrap().batch.window.0;
    for row in &mut rows {
        Arc::make_mut(&mut row.batch).term = term;
    }
    export.source.append_rows(rows);
    export.is_leading.send_replace(true);
    export.until_exported(last).await;
    export.is_leading.send_replace(false);
}

#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn both_sides_of_a_fork_are_stored_once() {
    let server = MongodbServer::start().unwrap();
    let mut original = copy(&server, LINEAGE);
    continue_with(&mut original, 2, rows(20, 400)).await;
    // The first index after the fork is not used again, and the later ones are.
    continue_with(&mut copy(&server, LINEAGE), 3, rows(21, 30)).await;

    let records = collection(&server, LINEAGES_COLLECTION).await;
    let record = records.find_one(doc! { "_id": LINEAGE }).await.unwrap();
    let abandoned = record.unwrap().get_array("abandoned").unwrap().clone();
    let [abandoned] = &abandoned[..] else {
        panic!("{abandoned:?}")
    };
    let abandoned = abandoned.as_str().unwrap();
    let archive = Archive::connect(&server.uri(), abandoned).await.unwrap();
    for name in &COLLECTIONS[..2] {
        assert_eq!(count(&server, name, LINEAGE).await, 2 * (20 + 9));
        let moved = archive.documents(name, 0, u64::MAX).await.unwrap();
        assert_eq!(moved.len(), 2 * 380);
        assert!(moved.iter().all(has_valid_hash));
    }
    assert_eq!(count(&server, MEMBERS_COLLECTION, abandoned).await, 2);

    // The members return to their original volumes, whose export cursor is past the fork.
    continue_with(&mut original, 4, rows(400, 401)).await;
    let rewards = collection(&server, REWARDS_COLLECTION).await;
    let all = rewards.count_documents(doc! {}).await.unwrap();
    assert_eq!(all, 2 * (401 + 9));
    assert_eq!(count(&server, REWARDS_COLLECTION, LINEAGE).await, 2 * 21);
}

#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn a_new_lineage_stores_only_what_the_old_one_lacks() {
    let server = MongodbServer::start().unwrap();
    continue_with(&mut copy(&server, LINEAGE), 1, rows(20, 21)).await;
    let rewards = collection(&server, REWARDS_COLLECTION).await;
    rewards.delete_one(doc! { "window": 7_i64 }).await.unwrap();
    continue_with(&mut copy(&server, OTHER_LINEAGE), 2, rows(20, 25)).await;
    for (name, expected) in COLLECTIONS.into_iter().zip([1 + 2 * 5, 2 * 5, 0]) {
        assert_eq!(
            count(&server, name, OTHER_LINEAGE).await,
            expected,
            "{name}"
        );
    }
}
