//! Tests of the program `raftery` with a fake node and a real MongoDB server.

#![expect(
    clippy::unwrap_used,
    reason = "helpers of tests fail like the tests themselves"
)]

use std::collections::HashMap;
use std::process::Output;
use std::sync::{Arc, Mutex};

use axum::extract::{Query, State};
use axum::routing::get;
use axum::{Json, Router};
use bytes::Bytes;
use mongodb::bson::{Document, doc};
use raftery_behaviour::{MemberId, Observation, Reason, Rules, Scoring, Verdict, Window};
use raftery_export::{COLLECTIONS, Exporter, LINEAGES_COLLECTION, MEMBERS_COLLECTION};
use raftery_ledger::{
    ChainHash, Gap, Ledger, LedgerBatch, LedgerPage, LedgerRow, MemberJson, RowJson, StandingJson,
};
use raftery_rig::mongodb::MongodbServer;
use serde_json::Value;

const LINEAGE: &str = "00000000000000aa";
const MEMBERS: [MemberId; 2] = [MemberId(0xa1), MemberId(0xb2)];
/// More batches than fit on a page.
const BATCHES: u64 = 2_300;
const FIRST_INDEX: u64 = 10;

fn batch(window: u64) -> LedgerBatch {
    let slow = Reason::SlowDisk {
        sync_micros: 90_000,
        median_micros: 1_000,
    };
    let verdict = |(ordinal, member): (usize, &MemberId)| {
        let (points, reason) = match (ordinal, window % 100) {
            (0, _) => (1, Reason::Led),
            (_, 50) => (-8, slow.clone()),
            _ => (1, Reason::AcknowledgedInTime { acknowledged: 10 }),
        };
        Verdict {
            member: *member,
            points,
            reason,
        }
    };
    LedgerBatch {
        rules: Rules::HIGHEST,
        term: 1,
        window: Window(window),
        at_unix_ms: 1_700_000_000_000 + 1_000 * window,
        window_ms: 1_000,
        scoring: (window == 0).then(Scoring::default),
        verdicts: MEMBERS.iter().enumerate().map(verdict).collect(),
        intervals: MEMBERS
            .iter()
            .map(|member| Observation::blank(*member))
            .collect(),
    }
}

/// A node's HTTP interface, whose ledger the tests can falsify.
#[derive(Clone)]
struct FakeNode(Arc<Mutex<NodeState>>);

struct NodeState {
    ledger: Ledger,
    rows: Vec<LedgerRow>,
    gaps: Vec<Gap>,
    exported_index: u64,
    /// The first of [`MEMBERS`] are still members, with these names.
    names: Vec<&'static str>,
}

impl FakeNode {
    fn new() -> Self {
        let mut ledger = Ledger::new();
        let mut blocks = HashMap::new();
        for window in 0..BATCHES {
            if let Some((number, bytes)) = ledger.full_block() {
                blocks.insert(number, Bytes::from(bytes));
            }
            ledger.apply_batch(FIRST_INDEX + window, 1, &batch(window), &Scoring::default());
        }
        let block = |number| blocks.get(&number).cloned().ok_or(number);
        let loaded = ledger.rows(0, usize::MAX).load(block).unwrap();
        let rows = loaded.decode().unwrap().rows;
        let exported_index = FIRST_INDEX + BATCHES - 1;
        Self(Arc::new(Mutex::new(NodeState {
            ledger,
            rows,
            gaps: Vec::new(),
            exported_index,
            names: vec!["node-0", "node-1"],
        })))
    }

    fn change(&self, change: impl FnOnce(&mut NodeState)) {
        change(&mut self.0.lock().unwrap());
    }

    async fn serve(&self) -> String {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        let router = Router::new()
            .route("/ledger", get(page))
            .with_state(self.clone());
        tokio::spawn(async move { axum::serve(listener, router).await });
        endpoint
    }
}

async fn page(
    State(node): State<FakeNode>,
    query: Query<HashMap<String, u64>>,
) -> Json<LedgerPage> {
    let state = node.0.lock().unwrap();
    let from = query.get("from").copied().unwrap_or(u64::MAX);
    let limit = usize::try_from(query.get("limit").copied().unwrap_or(0)).unwrap();
    let rows = state
        .rows
        .iter()
        .filter(|row| row.index >= from)
        .take(limit);
    let before = state.rows.iter().rev().find(|row| row.index < from);
    let member = |(id, name): (&MemberId, &str)| MemberJson {
        id: *id,
        name: name.to_owned(),
        standing: state.ledger.standing(*id).map(StandingJson::from),
    };
    Json(LedgerPage {
        lineage: LINEAGE.to_owned(),
        oldest_index: state.rows.first().map_or(0, |row| row.index),
        last_index: state.rows.last().map_or(0, |row| row.index),
        exported_index: state.exported_index,
        chain_before: Some(before.map_or_else(ChainHash::default, |row| row.chain)),
        gaps: state.gaps.clone(),
        scoring: Scoring::default(),
        members: MEMBERS
            .iter()
            .zip(state.names.iter().copied())
            .map(member)
            .collect(),
        rows: rows.map(RowJson::from).collect(),
    })
}

/// A node, and a MongoDB server with all its batches.
struct Setup {
    server: MongodbServer,
    node: FakeNode,
    endpoint: String,
    uri_file: tempfile::NamedTempFile,
}

impl Setup {
    async fn new() -> Self {
        let server = MongodbServer::start().unwrap();
        let node = FakeNode::new();
        let exporter = Exporter::connect(&server.uri(), LINEAGE, None)
            .await
            .unwrap();
        let rows = node.0.lock().unwrap().rows.clone();
        exporter.export(&rows).await.unwrap();
        let uri_file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&uri_file, server.uri()).unwrap();
        Self {
            endpoint: node.serve().await,
            server,
            node,
            uri_file,
        }
    }

    async fn collection(&self, name: &str) -> mongodb::Collection<Document> {
        let client = mongodb::Client::with_uri_str(self.server.uri())
            .await
            .unwrap();
        client.database("raftery").collection(name)
    }

    /// Runs `raftery ledger ARGS`.
    async fn output(&self, args: &[&str]) -> Output {
        tokio::process::Command::new(env!("CARGO_BIN_EXE_raftery"))
            .arg("ledger")
            .args(args)
            .args(["--endpoint", &self.endpoint])
            .output()
            .await
            .unwrap()
    }

    /// Returns the exit code and the standard output.
    async fn raftery(&self, args: &[&str]) -> (i32, String) {
        let ran = self.output(args).await;
        eprint!("{}", String::from_utf8_lossy(&ran.stderr));
        (
            ran.status.code().unwrap(),
            String::from_utf8(ran.stdout).unwrap(),
        )
    }

    /// Runs a command that must succeed, and returns the JSON values that it prints.
    async fn json(&self, line: &str) -> Vec<Value> {
        let line = line.replace("URI", &self.uri_file.path().display().to_string()) + " -o json";
        let (code, text) = self.raftery(&Vec::from_iter(line.split(' '))).await;
        assert_eq!(code, 0, "{line}");
        let values = serde_json::Deserializer::from_str(&text).into_iter();
        values.map(Result::unwrap).collect()
    }

    /// Removes the second member, whose name then only MongoDB has.
    async fn remove_member(&self) {
        self.node.change(|state| state.names.truncate(1));
        let id = doc! { "lineage": LINEAGE, "member": MEMBERS[1].to_string() };
        let member = doc! { "_id": id, "cluster": "shop", "name": "node-1" };
        let members = self.collection(MEMBERS_COLLECTION).await;
        members.insert_one(member).await.unwrap();
    }

    async fn verify(&self) -> (i32, Value) {
        let uri_file = self.uri_file.path().display().to_string();
        let (code, text) = self
            .raftery(&["verify", "--mongodb-uri-file", &uri_file, "-o", "json"])
            .await;
        (code, serde_json::from_str(&text).unwrap())
    }
}

#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn a_consistent_ledger_is_verified_and_gaps_are_shown() {
    let setup = Setup::new().await;
    let (code, verified) = setup.verify().await;
    assert_eq!(
        (code, &verified["batches"]),
        (0, &BATCHES.into()),
        "{verified}"
    );
    assert_eq!(verified["documents"], 4 * BATCHES + 1);
    let gap = Gap {
        first_index: 1,
        last_index: 9,
        batches: 4,
    };
    setup.node.change(|state| state.gaps.push(gap));
    let (code, verified) = setup.verify().await;
    assert_eq!((code, &verified["gaps"][0]["batches"]), (0, &4.into()));
}

#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn dropped_documents_count_as_expired_but_hide_no_gap() {
    let setup = Setup::new().await;
    let records = setup.collection(LINEAGES_COLLECTION).await;
    let own = doc! { "_id": LINEAGE, "dropped_before_index": 110_i64 };
    let other = doc! { "_id": "00000000000000bb", "dropped_before_index": 500_i64 };
    records.insert_many([own, other]).await.unwrap();
    for name in COLLECTIONS {
        let one_too_many = doc! { "_id.index": { "$lte": 110_i64 } };
        let collection = setup.collection(name).await;
        collection.delete_many(one_too_many).await.unwrap();
    }
    let (code, verified) = setup.verify().await;
    assert_eq!((code, &verified["expired"]), (1, &400.into()), "{verified}");
    let differences = verified["differences"].as_array().unwrap();
    let missing: Vec<_> = differences.iter().map(|one| &one["index"]).collect();
    // The last one is in `scorings`, from which nothing is ever dropped.
    assert_eq!(missing, [110, 110, 110, 110, 10]);
}

#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn every_difference_is_listed_and_the_exit_code_is_1() {
    let setup = Setup::new().await;
    let rewards = setup.collection("rewards").await;
    let intervals = setup.collection("intervals").await;
    rewards
        .delete_one(doc! { "_id.index": 50_i64, "_id.ordinal": 1_i64 })
        .await
        .unwrap();
    let edit = doc! { "$set": { "points": 1_000 } };
    rewards
        .update_one(doc! { "_id.index": 1_500_i64, "_id.ordinal": 0_i64 }, edit)
        .await
        .unwrap();
    let foreign = doc! { "_id": { "lineage": LINEAGE, "index": 60_i64, "ordinal": 9_i64 } };
    intervals.insert_one(foreign).await.unwrap();
    // Documents of another lineage, or outside the range of the retained batches, must be ignored.
    let other =
        doc! { "_id": { "lineage": "00000000000000bb", "index": 60_i64, "ordinal": 0_i64 } };
    let older = doc! { "_id": { "lineage": LINEAGE, "index": 5_i64, "ordinal": 0_i64 } };
    intervals.insert_many([other, older]).await.unwrap();
    setup.node.change(|state| {
        let row = &mut state.rows[1_000];
        let mut batch = row.batch.as_ref().clone();
        batch.at_unix_ms += 1;
        row.batch = Arc::new(batch);
    });
    let (code, verified) = setup.verify().await;
    let differences = verified["differences"].as_array().unwrap();
    let mut named: Vec<String> = differences
        .iter()
        .map(|difference| {
            format!(
                "{} {} {}",
                difference["what"], difference["collection"], difference["index"]
            )
        })
        .collect();
    named.sort();
    assert_eq!(code, 1);
    assert_eq!(
        named,
        [
            // The node now returns a changed batch, which does not match the exported documents.
            "\"broken_chain\" null 1010",
            "\"changed\" \"intervals\" 1010",
            "\"changed\" \"intervals\" 1010",
            "\"changed\" \"rewards\" 1010",
            "\"changed\" \"rewards\" 1010",
            "\"changed\" \"rewards\" 1500",
            "\"foreign\" \"intervals\" null",
            "\"missing\" \"rewards\" 50",
        ]
    );
}

#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn why_accepts_name_or_id_and_rejects_unknown_members() {
    let setup = Setup::new().await;
    let (code, by_name) = setup.raftery(&["why", "node-1", "-o", "json"]).await;
    assert_eq!(code, 0);
    let (_, by_id) = setup
        .raftery(&["why", "00000000000000b2", "-o", "json"])
        .await;
    assert_eq!(by_name, by_id);
    let why: Value = serde_json::from_str(&by_name).unwrap();
    assert!(why["rest"].as_f64().unwrap().abs() < 2.0, "{why}");
    assert_eq!(why["verdicts"][1]["reason"], "slow_disk");
    assert_eq!(why["verdicts"][1]["details"]["sync_micros"], 90_000);
    assert_eq!(setup.raftery(&["why", "node-7"]).await.0, 1);
    let (_, exported) = setup.raftery(&["export", "--format", "csv"]).await;
    assert_eq!(exported.lines().count() as u64, 1 + 2 * BATCHES);
    let (_, scores) = setup.raftery(&["scores"]).await;
    assert!(scores.contains("node-1  00000000000000b2"), "{scores}");
}

#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn why_gives_a_former_member_its_last_score() {
    let setup = Setup::new().await;
    let before = setup.json("why node-1").await.remove(0);
    let check = async |line: &str, name: &str| {
        let mut expected = before.clone();
        expected["is_former"] = true.into();
        expected["member"]["name"] = name.into();
        assert_eq!(setup.json(line).await, [expected], "{line}");
    };
    setup.remove_member().await;
    check("why 00000000000000b2", "").await;
    assert_eq!(setup.raftery(&["why", "00000000000000b3"]).await.0, 1);
    // The node retains some of the verdicts, and then none.
    for retained in [300, 0] {
        setup
            .node
            .change(|state| drop(state.rows.drain(..state.rows.len() - retained)));
        check("why node-1 --mongodb-uri-file URI", "node-1").await;
    }
    assert_eq!(setup.raftery(&["why", "00000000000000b2"]).await.0, 1);
    // That is the end of window 50: fifty rewards, which have begun to fade, and one penalty.
    let line = "why node-1 --mongodb-uri-file URI --until 2023-11-14T22:14:10Z";
    let standing = &setup.json(line).await[0]["member"]["standing"];
    assert_eq!(
        (&standing["slow"], &standing["window"]),
        (&40.into(), &50.into())
    );
}

#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn tail_filters_by_member_and_time_across_both_sources() {
    let setup = Setup::new().await;
    // Windows 45 to 54.
    let range = "--since 2023-11-14T22:14:05Z --until 2023-11-14T22:14:14Z";
    let verdicts = async |flags: &str| {
        let rows = setup.json(&format!("tail {flags}")).await;
        Vec::from_iter(
            rows.iter()
                .map(|row| (row["window"].clone(), row["verdicts"].clone())),
        )
    };
    let of_node = verdicts(&format!("--member node-1 {range}")).await;
    assert_eq!((of_node.len(), &of_node[0].0), (10, &45.into()));
    assert_eq!(of_node[5].1[0]["details"]["sync_micros"], 90_000);
    assert!(of_node.iter().all(|(_, verdicts)| verdicts[1].is_null()));
    assert_eq!(
        verdicts(&format!("--member node-1 {range} -n 3")).await,
        of_node[7..]
    );
    assert_eq!(verdicts("--member node-1").await.len(), 10);
    assert_eq!(
        verdicts("--since 2023-11-14T22:14:05Z").await.len() as u64,
        BATCHES - 45
    );

    setup.remove_member().await;
    setup.node.change(|state| drop(state.rows.drain(..52)));
    assert_eq!(
        verdicts(&format!("--member 00000000000000b2 {range}")).await,
        of_node[7..]
    );
    let flags = format!("--member node-1 {range} --mongodb-uri-file URI");
    assert_eq!(verdicts(&flags).await, of_node);
    assert_eq!(setup.raftery(&["tail", "--member", "c"]).await.0, 1);
}

#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn why_explains_the_member_that_had_the_name_then() {
    let setup = Setup::new().await;
    setup.remove_member().await;
    setup.node.change(|state| {
        state.names = vec!["node-1"];
        for row in &mut state.rows[..60] {
            let verdicts = &mut Arc::make_mut(&mut row.batch).verdicts;
            verdicts.retain(|verdict| verdict.member != MEMBERS[0]);
        }
    });
    for (until, id) in [("22:14:10", MEMBERS[1]), ("22:15:00", MEMBERS[0])] {
        let line = format!("why node-1 --mongodb-uri-file URI --until 2023-11-14T{until}Z");
        assert_eq!(setup.json(&line).await[0]["member"]["id"], id.to_string());
    }
}

#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn mistakes_in_why_and_tail_name_their_cause() {
    let setup = Setup::new().await;
    let uri = std::fs::read_to_string(setup.uri_file.path()).unwrap();
    let uri = uri.trim().replace("://", "://reader:s3cret@");
    std::fs::write(setup.uri_file.path(), &uri).unwrap();
    let file = setup.uri_file.path().to_str().unwrap();
    for (arguments, cause) in [
        (
            ["why", "node-1", "--mongodb-uri-file", file],
            "denied access",
        ),
        (
            ["why", "node-1", "--mongodb-uri-file", &uri],
            "save it in a file",
        ),
        (
            ["why", "node-1", "--until", "2023-11-14 22:14"],
            "22:14:00Z",
        ),
        (
            ["tail", "--member", "00000000000000b3", "-n1"],
            "no member has",
        ),
    ] {
        let output = setup.output(&arguments).await;
        let error = String::from_utf8(output.stderr).unwrap();
        assert!(!output.status.success() && error.contains(cause), "{error}");
        for wrong in ["s3cret", "cannot reach", "--time"] {
            assert!(!error.contains(wrong), "{error}");
        }
    }
}
