//! Formats responses as etcdctl's JSON: fields are in the order of the protocol, bytes are base64, and fields
//! with a zero value are omitted.

use k8s_openapi::ByteString;
use raftery_proto::etcdserverpb::{
    DeleteRangeResponse, Member, PutResponse, RangeResponse, ResponseHeader, WatchResponse,
};
use raftery_proto::mvccpb::{Event, KeyValue};
use serde_json::json;

const ZERO_VALUES: [&str; 5] = ["0", "false", "\"\"", "[]", "null"];

pub(super) fn get(response: &RangeResponse) -> String {
    object([
        ("header", header(response.header, false)),
        ("kvs", list(&response.kvs, pair)),
        ("more", response.more.to_string()),
        ("count", response.count.to_string()),
    ])
}

pub(super) fn put(response: &PutResponse) -> String {
    object([
        ("header", header(response.header, false)),
        ("prev_kv", optional(response.prev_kv.as_ref(), pair)),
    ])
}

pub(super) fn del(response: &DeleteRangeResponse) -> String {
    object([
        ("header", header(response.header, false)),
        ("deleted", response.deleted.to_string()),
        ("prev_kvs", list(&response.prev_kvs, pair)),
    ])
}

/// etcdctl prints a type of its client library here, which has other field names and omits nothing.
pub(super) fn watch(response: &WatchResponse) -> String {
    let event = |event: &Event| {
        object([
            ("type", event.r#type.to_string()),
            ("kv", optional(event.kv.as_ref(), pair)),
            ("prev_kv", optional(event.prev_kv.as_ref(), pair)),
        ])
    };
    format!(
        r#"{{"Header":{},"Events":{},"CompactRevision":0,"Canceled":false,"Created":false,"CancelReason":""}}"#,
        header(response.header, false),
        list(&response.events, event)
    )
}

/// Formats any response of the Cluster service.
pub(super) fn members(
    head: Option<ResponseHeader>,
    added: Option<&Member>,
    all: &[Member],
    is_hex: bool,
) -> String {
    let member = |member: &Member| {
        object([
            ("ID", id(member.id, is_hex)),
            ("name", json!(member.name).to_string()),
            ("peerURLs", json!(member.peer_ur_ls).to_string()),
            ("clientURLs", json!(member.client_ur_ls).to_string()),
            ("isLearner", member.is_learner.to_string()),
        ])
    };
    object([
        ("header", header(head, is_hex)),
        ("member", optional(added, member)),
        ("members", list(all, member)),
    ])
}

fn header(header: Option<ResponseHeader>, is_hex: bool) -> String {
    let header = header.unwrap_or_default();
    object([
        ("cluster_id", id(header.cluster_id, is_hex)),
        ("member_id", id(header.member_id, is_hex)),
        ("revision", header.revision.to_string()),
        ("raft_term", header.raft_term.to_string()),
    ])
}

fn pair(pair: &KeyValue) -> String {
    let base64 = |bytes: &[u8]| json!(ByteString(bytes.to_vec())).to_string();
    object([
        ("key", base64(&pair.key)),
        ("create_revision", pair.create_revision.to_string()),
        ("mod_revision", pair.mod_revision.to_string()),
        ("version", pair.version.to_string()),
        ("value", base64(&pair.value)),
        ("lease", pair.lease.to_string()),
    ])
}

fn id(id: u64, is_hex: bool) -> String {
    match is_hex {
        true => format!("\"{id:x}\""),
        false => id.to_string(),
    }
}

fn object<const N: usize>(fields: [(&str, String); N]) -> String {
    let set = fields
        .into_iter()
        .filter(|it| !ZERO_VALUES.contains(&&*it.1));
    let set = Vec::from_iter(set.map(|(name, value)| format!("\"{name}\":{value}")));
    format!("{{{}}}", set.join(","))
}

fn list<T>(items: &[T], format: impl Fn(&T) -> String) -> String {
    format!("[{}]", Vec::from_iter(items.iter().map(format)).join(","))
}

fn optional<T>(item: Option<&T>, format: impl Fn(&T) -> String) -> String {
    item.map_or_else(|| "null".to_owned(), format)
}
