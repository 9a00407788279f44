//! Converts MongoDB documents to rows of a flat table. The fields are the same, but each part of
//! `_id` has its own column.

use mongodb::bson::{Bson, Document};
use serde_json::Value;

use crate::args::Table;

const HEADER_COLUMNS: [&str; 10] = [
    "lineage",
    "index",
    "ordinal",
    "schema",
    "term",
    "window",
    "at",
    "window_ms",
    "chain",
    "member",
];
const REWARD_COLUMNS: [&str; 4] = ["kind", "points", "reason", "details"];
const INTERVAL_COLUMNS: [&str; 26] = [
    "is_leader",
    "heartbeats_sent",
    "heartbeats_acknowledged",
    "heartbeats_missed",
    "round_trip_p50_us",
    "round_trip_p95_us",
    "round_trip_max_us",
    "append_p50_us",
    "append_p95_us",
    "append_max_us",
    "last_heard_ms",
    "lag_ms",
    "lag_entries",
    "has_report",
    "sync_p50_us",
    "sync_p95_us",
    "sync_max_us",
    "oldest_write_us",
    "lateness_p50_us",
    "lateness_p95_us",
    "lateness_max_us",
    "commit_p50_us",
    "commit_p95_us",
    "commit_max_us",
    "heartbeat_interval_ms",
    "election_timeout_ms",
];

/// Returns the names of a table's columns, in order.
pub(super) fn column_names(table: Table) -> Vec<&'static str> {
    let specific = match table {
        Table::Rewards => &REWARD_COLUMNS[..],
        Table::Intervals => &INTERVAL_COLUMNS,
    };
    [&HEADER_COLUMNS[..], specific, &["hash"]].concat()
}

/// Returns the field of a document that belongs in a column, or `None` if the cell is empty.
pub(super) fn field<'a>(document: &'a Document, column: &str) -> Option<&'a Bson> {
    let in_id = || document.get_document("_id").ok()?.get(column);
    let field = document.get(column).or_else(in_id);
    field.filter(|field| **field != Bson::Null)
}

/// Converts a document to a row with these columns.
pub(super) fn row_cells(columns: &[&str], document: &Document) -> Vec<Value> {
    let cell = |name: &&str| match field(document, name) {
        None => Value::Null,
        Some(Bson::DateTime(at)) => at.try_to_rfc3339_string().unwrap_or_default().into(),
        Some(other) => serde_json::to_value(other).expect("documents always encode as JSON"),
    };
    columns.iter().map(cell).collect()
}

pub(super) fn format_csv_cell(cell: &Value) -> String {
    match cell {
        Value::Null => String::new(),
        // A spreadsheet would run such a text as a formula.
        Value::String(text) if text.trim_start().starts_with(['=', '+', '-', '@']) => {
            format!("'{text}")
        }
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}
