//! Fields of JSON and YAML that have another name in release e2a9e84. The output has both names, so
//! that scripts for any release work.

use raftery_ledger::LedgerPage;
use serde::Serializer;

/// Serializes a field that has `#[serde(flatten)]`.
pub(crate) fn points_now<S: Serializer>(points: &f64, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_map([("points_now", points), ("weighs", points)])
}

/// Serializes a field that has `#[serde(flatten)]`.
pub(crate) fn has_valid_hash<S: Serializer>(
    is_valid: &bool,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_map([("has_valid_hash", is_valid), ("its_hash_fits", is_valid)])
}

/// Parses the response to `GET /ledger`, in which a node of e2a9e84 calls `disk_fills` `fillings`.
pub(crate) fn parse_page(body: &[u8]) -> serde_json::Result<LedgerPage> {
    serde_json::from_slice(body).or_else(|error| {
        let text = String::from_utf8_lossy(body).replace("\"fillings\":", "\"disk_fills\":");
        serde_json::from_str(&text).map_err(|_| error)
    })
}
