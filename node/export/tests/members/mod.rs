//! The collection that gives member IDs their names.

use raftery_export::{Archive, MEMBERS_COLLECTION, Roster};

use super::{
    Arc, Client, Document, Duration, HOUR, LINEAGE, LedgerRow, MemberId, MongodbServer,
    OTHER_LINEAGE, REWARDS_COLLECTION, Reason, TestLoop, assert_stored_once, batch, collection,
    count, doc, rows, rows_of_age, run,
};

const STAYS: MemberId = MemberId(0xf0);
const LEAVES: MemberId = MemberId(0xf1);

pub(super) fn roster(cluster: &str, names: &[(MemberId, &str)], removed: &[MemberId]) -> Roster {
    Roster {
        cluster: (!cluster.is_empty()).then(|| cluster.to_owned()),
        names: (names.iter().map(|(id, it)| (*id, (*it).to_owned()))).collect(),
        removed: removed.iter().copied().collect(),
    }
}

fn both() -> Roster {
    roster("shop", &[(STAYS, "node-0"), (LEAVES, "node-1")], &[])
}

/// Takes the verdicts on the second member out of batches.
fn without_leaver(mut rows: Vec<LedgerRow>) -> Vec<LedgerRow> {
    for row in &mut rows {
        Arc::make_mut(&mut row.batch).verdicts.pop();
    }
    rows
}

/// Returns a line for each member, with the numbers of its first and last windows.
async fn stored(server: &MongodbServer) -> Vec<String> {
    let archive = Archive::connect(&server.uri(), LINEAGE).await.unwrap();
    let window = |at: Option<mongodb::bson::DateTime>| {
        let since_first = |ms: i64| (ms - batch(0).at_unix_ms.cast_signed()) / 1_000;
        at.map_or_else(String::new, |at| {
            since_first(at.timestamp_millis()).to_string()
        })
    };
    let members = archive.members().await.unwrap().into_values();
    members
        .map(|it| {
            let (name, from) = (it.name.unwrap_or_default(), window(it.joined_at));
            format!("{} {name} {from}..{}", it.cluster, window(it.left_at))
        })
        .collect()
}

#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn a_leader_that_knows_less_keeps_the_stored_names() {
    let server = MongodbServer::start().unwrap();
    let mut export = TestLoop::leading(&server.uri(), |_| {});
    // An earlier release exports the first windows.
    export.source.append(0, 3);
    export.until_exported(2).await;
    assert_eq!(count(&server, MEMBERS_COLLECTION, LINEAGE).await, 0);
    export.source.set_roster(both());
    export.source.append(3, 5);
    export.until_exported(4).await;
    assert_eq!(
        stored(&server).await,
        ["shop node-0 0..", "shop node-1 0.."]
    );

    // This leader has started after the removal, without a token, and finds a backlog of several rounds.
    export.lead_again().await;
    let new = MemberId(0xf2);
    let later = roster("", &[(STAYS, "node-0"), (new, "")], &[LEAVES]);
    export.source.set_roster(later);
    export.source.append(5, 400);
    export.source.append_rows(without_leaver(rows(400, 900)));
    export.until_exported(899).await;
    let expected = ["shop node-0 0..", "shop node-1 0..399", "shop  .."];
    assert_eq!(stored(&server).await, expected);

    // A batch may follow the removal, and a member publishes its name after it has joined.
    export
        .source
        .set_roster(roster("", &[(new, "node-1")], &[LEAVES]));
    export.source.append(900, 901);
    export.until_exported(900).await;
    let expected = ["shop node-0 0..", "shop node-1 0..900", "shop node-1 .."];
    assert_eq!(stored(&server).await, expected);
}

#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn names_outlive_the_retention_and_lost_ones_return() {
    let server = MongodbServer::start().unwrap();
    let mut export = TestLoop::leading(&server.uri(), |settings| settings.retention = Some(HOUR));
    let mut roster = both();
    roster.removed.insert(LEAVES);
    export.source.set_roster(roster);
    export.source.append(0, 3);
    export.until_exported(2).await;
    super::backdate_export(&server).await;
    export.lead_again().await;
    let fresh = |window| without_leaver(rows_of_age(window, window + 1, Duration::ZERO));
    export.source.append_rows(fresh(3));
    export.until_exported(3).await;
    assert_eq!(count(&server, REWARDS_COLLECTION, LINEAGE).await, 1);
    assert_eq!(
        stored(&server).await,
        ["shop node-0 0..", "shop node-1 0..2"]
    );

    collection(&server, MEMBERS_COLLECTION)
        .await
        .drop()
        .await
        .unwrap();
    export.lead_again().await;
    export.source.append_rows(fresh(4));
    export.until_exported(4).await;
    assert_eq!(count(&server, MEMBERS_COLLECTION, LINEAGE).await, 2);
}

#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn a_user_without_the_collection_exports_with_a_warning() {
    let mut server = MongodbServer::start().unwrap();
    let privilege = |name: &str, actions: &[&str]| {
        doc! { "resource": { "db": "raftery", "collection": name }, "actions": actions }
    };
    let actions = [
        "find",
        "insert",
        "update",
        "remove",
        "createIndex",
        "listIndexes",
    ];
    let old = ["rewards", "intervals", "scorings", "lineages"].map(|it| privilege(it, &actions));
    let durable = doc! { "w": 1, "j": true };
    for command in [
        doc! { "createRole": "old", "privileges": old.as_slice(), "roles": [] },
        doc! { "createUser": "exporter", "pwd": "pw", "roles": ["old"] },
        doc! { "createUser": "admin", "pwd": "pw", "roles": ["root"], "writeConcern": durable },
    ] {
        run(&server, "admin", command).await;
    }
    server.restart_with(&["--auth"]).unwrap();
    let port = server.address().port();
    let uri = |user: &str| format!("mongodb://{user}:pw@127.0.0.1:{port}/?directConnection=true");
    let mut export = TestLoop::leading(&uri("exporter"), |_| {});
    export.source.set_roster(both());
    for window in 0..3 {
        export.source.append(window, window + 1);
        export.until_exported(window).await;
        assert_eq!(export.status.borrow().last_error, None);
        assert_eq!(
            export.warning(),
            "the names of members are not exported: access is denied; grant the user the actions \
             find, insert and update on the collection members"
        );
    }

    // The remedy works without a restart.
    let admin = Client::with_uri_str(uri("admin")).await.unwrap();
    let new = privilege(MEMBERS_COLLECTION, &["find", "insert", "update"]);
    let grant = doc! { "grantPrivilegesToRole": "old", "privileges": [new] };
    admin.database("admin").run_command(grant).await.unwrap();
    let mut windows = 3;
    while !export.warning().is_empty() {
        assert!(windows < 120, "{}", export.warning());
        tokio::time::sleep(Duration::from_millis(500)).await;
        export.source.append(windows, windows + 1);
        export.until_exported(windows).await;
        windows += 1;
    }
    server.restart_with(&[]).unwrap();
    assert_stored_once(&server, windows.cast_signed()).await;
    assert_eq!(
        stored(&server).await,
        ["shop node-0 0..", "shop node-1 0.."]
    );
}

#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn an_unchanged_membership_causes_no_write() {
    let server = MongodbServer::start().unwrap();
    let mut export = TestLoop::leading(&server.uri(), |_| {});
    export.source.set_roster(both());
    export.source.append(0, 1);
    export.until_exported(0).await;
    run(&server, "raftery", doc! { "profile": 2 }).await;
    export.lead_again().await;
    export.source.append(1, 2);
    export.until_exported(1).await;
    let profile = collection(&server, "system.profile").await;
    let operations = |op: &str| -> Document {
        doc! { "ns": "raftery.members", "op": op }
    };
    assert_ne!(
        profile.count_documents(operations("query")).await.unwrap(),
        0
    );
    assert_eq!(
        profile.count_documents(operations("update")).await.unwrap(),
        0
    );
}

#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn stored_verdicts_of_every_reason_are_read_back() {
    let server = MongodbServer::start().unwrap();
    let reasons: Vec<Reason> = super::documentation::reasons::all();
    let mut all = rows(0, reasons.len() as u64);
    for (row, reason) in all.iter_mut().zip(reasons) {
        let batch = Arc::make_mut(&mut row.batch);
        batch.verdicts[1].reason = reason;
        batch.intervals.clear();
    }
    for lineage in [LINEAGE, OTHER_LINEAGE] {
        let exporter = super::Exporter::connect(&server.uri(), lineage, None).await;
        exporter.unwrap().export(&all).await.unwrap();
    }
    let archive = Archive::connect(&server.uri(), LINEAGE).await.unwrap();
    let read = archive.history(&[], 0..u64::MAX, u64::MAX, 100).await;
    assert_eq!(read.unwrap(), all);

    let until = batch(5).at_unix_ms;
    for (unix_ms, before_index, max, expected) in [
        (0..until, u64::MAX, 2, vec![13, 14]),
        (until - 1_000..u64::MAX, 17, 100, vec![14, 15, 16]),
    ] {
        let read = archive
            .history(&[LEAVES], unix_ms, before_index, max)
            .await
            .unwrap();
        assert_eq!(Vec::from_iter(read.iter().map(|row| row.index)), expected);
        assert!(read.iter().all(|row| row.batch.verdicts.len() == 1));
        assert_eq!(read[0].batch.scoring, batch(0).scoring);
    }
}

#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn other_lineages_add_nothing_to_the_cost_of_reads() {
    let server = MongodbServer::start().unwrap();
    let mut export = TestLoop::leading(&server.uri(), |_| {});
    export.source.set_roster(both());
    export.source.append(1_000, 1_100);
    export.until_exported(1_099).await;
    export.is_leading.send_replace(false);
    let archive = Archive::connect(&server.uri(), LINEAGE).await.unwrap();
    let client = Client::with_uri_str(server.uri()).await.unwrap();
    let examined = async || {
        let admin = client.database("admin");
        let status = admin.run_command(doc! { "serverStatus": 1 }).await.unwrap();
        let metrics = status.get_document("metrics").unwrap();
        let figures = metrics.get_document("queryExecutor").unwrap();
        ["scanned", "scannedObjects"].map(|name| figures.get_i64(name).unwrap())
    };
    let mut costs = Vec::new();
    // These have the same members and terms, before, during and after the time of this lineage.
    for windows in [1, 2_100] {
        for (number, lineage) in [(1, "0000000000000001"), (2, OTHER_LINEAGE)] {
            let exporter = super::Exporter::connect(&server.uri(), lineage, None).await;
            let mut rows = rows(0, windows);
            for row in &mut rows {
                row.chain = row.chain.after(number, &row.batch);
            }
            exporter.unwrap().export(&rows).await.unwrap();
        }
        let members = collection(&server, MEMBERS_COLLECTION).await;
        members.delete_many(doc! {}).await.unwrap();
        let start = examined().await;
        for members in [&[][..], &[LEAVES]] {
            let read = archive.history(members, 0..u64::MAX, 1_110, 1_000).await;
            assert_eq!(read.unwrap().len(), 100);
        }
        let until = batch(1_100).at_unix_ms;
        assert_eq!(archive.verdicts_between(0..until).await.unwrap().len(), 200);
        let end = examined().await;
        costs.push([end[0] - start[0], end[1] - start[1]]);
    }
    assert_eq!(costs[0], costs[1]);
    assert!(costs[1][1] < 520, "{costs:?} for 500 documents");

    run(&server, "raftery", doc! { "profile": 2 }).await;
    export.check_and_export(1_100).await;
    assert_eq!(stored(&server).await[0], "shop node-0 1000..");
    let profile = collection(&server, "system.profile").await;
    let costly =
        doc! { "$or": [{ "keysExamined": { "$gt": 210 } }, { "docsExamined": { "$gt": 210 } }] };
    assert_eq!(profile.find_one(costly).await.unwrap(), None);
}
