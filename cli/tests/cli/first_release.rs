//! Runs `raftery ledger` on what release e2a9e84 stored, and compares it with that release's output.

#![expect(
    clippy::unwrap_used,
    reason = "helpers of tests fail like the tests themselves"
)]

#[path = "../../../node/export/tests/schema_2/sample.rs"]
mod sample;

use std::collections::HashMap;

use axum::extract::Query;
use axum::routing::get;
use axum::{Json, Router};
use bytes::Bytes;
use parquet::file::reader::{FileReader, SerializedFileReader};
use serde_json::Value;
use tokio::process::Command;

use crate::mock::serve;

/// Answers like a node that has converted the data of the sample.
pub(crate) async fn page(query: Query<HashMap<String, u64>>) -> Json<Value> {
    let text = sample::json()["ledger"].to_string();
    let mut page: Value = serde_json::from_str(&text.replace("fillings", "disk_fills")).unwrap();
    let rows = page["rows"].as_array_mut().unwrap();
    match query.get("last") {
        Some(last) => *rows = rows.split_off(rows.len().saturating_sub(*last as usize)),
        None => rows.retain(|row| row["index"].as_u64().unwrap() >= query["from"]),
    }
    Json(page)
}

/// Returns the output of `raftery ledger WORDS`, which must succeed.
async fn raftery(words: &str, mongodb_uri: &str) -> Vec<u8> {
    let endpoint = serve(Router::new().route("/ledger", get(page))).await;
    let uri_file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&uri_file, mongodb_uri).unwrap();
    let output = Command::new(env!("CARGO_BIN_EXE_raftery"))
        .env_clear()
        .env("RAFTERY_ENDPOINT", endpoint.unwrap())
        .env("RAFTERY_LEDGER_MONGODB_URI_FILE", uri_file.path())
        .arg("ledger")
        .args(words.split(' '))
        .output()
        .await
        .unwrap();
    assert!(output.status.success(), "{words}: {output:?}");
    output.stdout
}

/// Returns true if `new` equals `old` except for additional fields.
fn extends(new: &Value, old: &Value) -> bool {
    match (new, old) {
        (Value::Object(new), Value::Object(old)) => old
            .iter()
            .all(|(name, old)| new.get(name).is_some_and(|new| extends(new, old))),
        (Value::Array(new), Value::Array(old)) => {
            new.len() == old.len() && new.iter().zip(old).all(|(new, old)| extends(new, old))
        }
        _ => new == old,
    }
}

#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn old_documents_are_verified_and_no_output_has_changed() {
    let server = raftery_rig::mongodb::MongodbServer::start().unwrap();
    sample::load(&server.uri()).await;
    for (words, old) in sample::json()["outputs"].as_object().unwrap() {
        let new = String::from_utf8(raftery(words, &server.uri()).await).unwrap();
        let old = old.as_str().unwrap().replace("fillings", "disk_fills");
        if words == "scores" {
            // Two headings for people have changed, and with them the widths of their columns.
            let old = old.replace("FAST  SLOW", "SLOWNESS SCORE");
            assert!(new.split_whitespace().eq(old.split_whitespace()), "{new}");
            continue;
        }
        if words == "tail" {
            // The last column describes the details in a sentence. Their fields are compared in JSON.
            let details = old.find("DETAILS").unwrap();
            let row = |it: &str| {
                (
                    String::from_iter(it.chars().take(details)),
                    it.len() > details,
                )
            };
            assert!(new.lines().map(row).eq(old.lines().map(row)), "{new}");
            assert!(new.contains("An acknowledgement takes 7.6 ms"), "{new}");
            continue;
        }
        // Parses JSON, too, which is a subset of YAML.
        let parse = |text: &str| serde_yaml::from_str::<Value>(text).unwrap();
        let is_kept = new == old || words.contains(" -o ") && extends(&parse(&new), &parse(&old));
        assert!(is_kept, "{words}:\n{new}\ninstead of\n{old}");
    }
}

#[tokio::test]
async fn parquet_files_have_the_same_schema_and_rows() {
    let read = |bytes: Vec<u8>| {
        let reader = SerializedFileReader::new(Bytes::from(bytes)).unwrap();
        let schema = reader.metadata().file_metadata().schema().clone();
        let rows: Vec<_> = reader
            .get_row_iter(None)
            .unwrap()
            .map(Result::unwrap)
            .collect();
        assert!(!rows.is_empty());
        (schema, rows)
    };
    for table in ["rewards", "intervals"] {
        let new = raftery(&format!("export --format parquet --table {table}"), "").await;
        let old = sample::read(&format!("mongodb-{table}.parquet"));
        assert_eq!(read(new), read(old), "{table}");
    }
}
