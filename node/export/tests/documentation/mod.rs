//! Tests of the manual: the sample data matches the current format, each query returns the
//! documented result, and each field is described.
//!
//! `RAFTERY_UPDATE_DOCS=1` rewrites the sample data, the results and the table of reasons.

pub(crate) mod reasons;
mod sample;

use std::path::PathBuf;

use mongodb::bson::{Bson, Document, doc};
use raftery_behaviour::Reason;
use raftery_export::{COLLECTIONS, Exporter, INTERVALS_COLLECTION, MEMBERS_COLLECTION, documents};

use super::{LINEAGE, MongodbServer, TestLoop, collection};

const QUERIES: usize = 11;
const QUERIES_PAGE: &str = "examples/ledger/README.md";
const GUIDE_PAGE: &str = "docs/guides/mongodb.md";
const SCHEMA_PAGE: &str = "docs/reference/ledger.md";

fn is_updating() -> bool {
    std::env::var_os("RAFTERY_UPDATE_DOCS").is_some()
}

fn checkout(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
        .join("../..")
        .join(name)
}

/// Asserts that a file of the checkout has this content, or writes it if the docs are being updated.
fn assert_content(name: &str, expected: &str) {
    if is_updating() {
        std::fs::write(checkout(name), expected).unwrap();
    }
    let written = std::fs::read_to_string(checkout(name)).unwrap();
    assert!(
        written == expected,
        "{name} is out of date; run this test with RAFTERY_UPDATE_DOCS=1"
    );
}

#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn the_documented_queries_return_the_documented_results() {
    let server = MongodbServer::start().unwrap();
    for name in COLLECTIONS {
        let file = format!("examples/ledger/{name}.jsonl");
        assert_content(&file, &sample_data(name));
        let text = std::fs::read_to_string(checkout(&file)).unwrap();
        let documents = text
            .lines()
            .map(|line| serde_json::from_str::<Document>(line).unwrap());
        let collection = collection(&server, name).await;
        collection.insert_many(documents).await.unwrap();
    }
    let members = export_members(&server).await;
    assert_content("examples/ledger/members.jsonl", &members);
    let page = std::fs::read_to_string(checkout(QUERIES_PAGE)).unwrap();
    let (before, queries) = page.split_once("### 1. ").unwrap();
    let (queries, after) = queries.split_once("\n## ").unwrap();
    let mut expected = before.to_owned();
    let mut count = 0;
    for section in queries.split("### ") {
        let (_, from_query) = section.split_once("```js\n").unwrap();
        let (query, _) = from_query.split_once("\n```").unwrap();
        let until_query = section.len() - from_query.len() + query.len() + "\n```\n".len();
        let results = results(&server, query).await;
        assert!(!results.is_empty(), "no result to {query}");
        let is_named = |result: &String| result.contains("\"cluster\": \"");
        assert!(results.iter().all(is_named), "no name in {results:?}");
        let heading = if count == 0 { "### 1. " } else { "### " };
        expected.push_str(&format!(
            "{heading}{}\n```json\n{}\n```\n\n",
            &section[..until_query],
            results.join("\n")
        ));
        count += 1;
    }
    assert_eq!(count, QUERIES);
    expected.push_str(&format!("## {after}"));
    assert_content(QUERIES_PAGE, &expected);

    assert_restarts_are_told_apart(&server).await;

    // The other cluster has a window with this number in the same term.
    let window = doc! { "_id.lineage": LINEAGE, "term": 2, "window": 4 };
    let intervals = collection(&server, INTERVALS_COLLECTION).await;
    intervals.delete_many(window).await.unwrap();
    let (_, section) = queries.split_once("window missing").unwrap();
    let query = section.split("```").nth(1).unwrap();
    let gaps = results(&server, query.trim_start_matches("js").trim()).await;
    assert!(gaps[0].contains(r#""windows": 9, "last": 9"#), "{gaps:?}");
}

/// The sample has a crash, as every release records it. This adds a rollout and a crash loop to it.
async fn assert_restarts_are_told_apart(server: &MongodbServer) {
    let crash_loop = Reason::CrashLoop {
        restarts: 3,
        within_ms: 9_000,
    };
    let mut row = sample::clusters()[0].rows[15].clone();
    row.index += 1;
    let reasons = [Reason::PlannedRestart, crash_loop, Reason::PlannedRestart];
    let batch = std::sync::Arc::make_mut(&mut row.batch);
    for (verdict, reason) in batch.verdicts.iter_mut().zip(reasons) {
        verdict.reason = reason;
    }
    let exporter = Exporter::connect(&server.uri(), LINEAGE, None).await;
    exporter.unwrap().export(&[row]).await.unwrap();
    let page = std::fs::read_to_string(checkout(GUIDE_PAGE)).unwrap();
    let (_, section) = page.split_once("## Tell a rollout from a crash").unwrap();
    let block = |number| section.split("```").nth(number).unwrap();
    let found = results(server, block(1).trim_start_matches("js").trim()).await;
    assert_eq!(found.join("\n"), block(3).trim_start_matches("json").trim());
}

/// Lets the export name the members of the sample, and returns their documents for mongoimport.
async fn export_members(server: &MongodbServer) -> String {
    for cluster in sample::clusters() {
        let mut export = TestLoop::leading(&server.uri(), |settings| {
            cluster.lineage.clone_into(&mut settings.lineage);
        });
        let last_index = cluster.rows.last().unwrap().index;
        export.source.set_roster(cluster.roster);
        export.source.append_rows(cluster.rows);
        export
            .until("the export", |status| status.exported_index == last_index)
            .await;
    }
    let members = collection(server, MEMBERS_COLLECTION).await;
    let mut cursor = members.find(doc! {}).sort(doc! { "_id": 1 }).await.unwrap();
    let mut text = String::new();
    while cursor.advance().await.unwrap() {
        text += &extended_json(&Bson::Document(cursor.deserialize_current().unwrap()));
        text.push('\n');
    }
    text
}

#[test]
fn every_field_of_a_document_is_documented() {
    let page = std::fs::read_to_string(checkout(SCHEMA_PAGE)).unwrap();
    let made = documents(LINEAGE, &sample::clusters()[0].rows[0]);
    let members = std::fs::read_to_string(checkout("examples/ledger/members.jsonl")).unwrap();
    let members = members
        .lines()
        .map(|line| serde_json::from_str(line).unwrap());
    let all = [
        made.rewards,
        made.intervals,
        made.scorings,
        members.collect(),
    ]
    .concat();
    for field in all.iter().flat_map(|document| document.keys()) {
        // The docs name only the first field of `…_p50_us`, `…_p95_us` and `…_max_us`.
        let short = ["_p95_us", "_max_us"]
            .iter()
            .find_map(|end| field.strip_suffix(end));
        let named = short.map_or_else(|| field.clone(), |kind| format!("{kind}_p50_us"));
        let is_documented = page.contains(&format!("`{named}`")) || named == "_id";
        assert!(is_documented, "{field} isn't in {SCHEMA_PAGE}");
    }
}

/// Runs a query of the form `db.COLLECTION.aggregate([...])`, as mongosh would.
async fn results(server: &MongodbServer, query: &str) -> Vec<String> {
    let (name, stages) = query
        .strip_prefix("db.")
        .unwrap()
        .split_once(".aggregate(")
        .unwrap();
    let stages = stages.strip_suffix(')').unwrap();
    let stages = stages
        .replace("ISODate(\"", "{\"$date\": \"")
        .replace("\")", "\"}");
    let stages: Vec<Document> = serde_json::from_str(&stages).expect(query);
    let collection = collection(server, name).await;
    let mut cursor = collection.aggregate(stages).await.expect(query);
    let mut results = Vec::new();
    while cursor.advance().await.unwrap() {
        let result = cursor.deserialize_current().unwrap();
        results.push(plain_json(&Bson::Document(result)));
    }
    results
}

/// Formats a result for the docs: numbers without their type, dates as text.
fn plain_json(value: &Bson) -> String {
    match value {
        Bson::Int32(number) => number.to_string(),
        Bson::Int64(number) => number.to_string(),
        Bson::Double(number) => number.to_string(),
        Bson::Boolean(is_so) => is_so.to_string(),
        Bson::String(text) => format!("{text:?}"),
        Bson::DateTime(at) => format!("\"{}\"", at.try_to_rfc3339_string().unwrap()),
        Bson::Null => "null".to_owned(),
        Bson::Document(fields) => object(fields, plain_json),
        other => panic!("{other:?}"),
    }
}

/// Returns the sample data of a collection for mongoimport: one document per line.
fn sample_data(name: &str) -> String {
    let mut text = String::new();
    let clusters = sample::clusters();
    let all = clusters
        .iter()
        .flat_map(|it| it.rows.iter().map(|row| documents(it.lineage, row)));
    for made in all {
        let made = match name {
            "rewards" => made.rewards,
            "intervals" => made.intervals,
            _ => made.scorings,
        };
        for document in made {
            text.push_str(&extended_json(&Bson::Document(document)));
            text.push('\n');
        }
    }
    text
}

/// Formats a value as MongoDB's extended JSON, which preserves types and so keeps the hash valid.
fn extended_json(value: &Bson) -> String {
    match value {
        Bson::Int64(number) => format!("{{\"$numberLong\": \"{number}\"}}"),
        Bson::DateTime(_) => format!("{{\"$date\": {}}}", plain_json(value)),
        Bson::Document(fields) => object(fields, extended_json),
        other => plain_json(other),
    }
}

fn object(fields: &Document, format_value: fn(&Bson) -> String) -> String {
    let field = |(name, value): (&String, &Bson)| format!("\"{name}\": {}", format_value(value));
    format!(
        "{{{}}}",
        fields.iter().map(field).collect::<Vec<_>>().join(", ")
    )
}
