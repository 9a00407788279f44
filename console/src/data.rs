//! The page Data: sizes by prefix, keys by name, the history of a key, and values on request.

use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use raftery_diagnosis::Quota;
use raftery_proto::etcdserverpb::RangeRequest;
use raftery_proto::etcdserverpb::kv_client::KvClient;
use raftery_proto::insight as pb;
use serde::Serialize;

use crate::members::{CALL_TIMEOUT, Members, insight};
use crate::text::short_key;
use crate::value::{Value, View};

/// A scan visits each key, and a large value may come through a slow port-forward.
const LONG_CALL_TIMEOUT: Duration = Duration::from_secs(30);
const VALUE_ANSWER_BYTES_MAX: usize = 64 << 20;
const PAGE_KEYS_MAX: usize = 50;
/// A member examines a limited number of keys for each request. One page is filled from at most so many requests.
const PAGE_REQUESTS_MAX: usize = 10;

/// The children of a prefix.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Listing {
    /// As text.
    pub prefix: String,
    /// The largest ones, in that order.
    pub children: Vec<Row>,
    /// The number of all children.
    pub count: u64,
    /// The size of all children.
    pub total: Size,
    /// The quotas that apply to these keys. Only [`usage`](crate::usage) lists them.
    pub quotas: Vec<Quota>,
}

/// A key, or all keys with the same text up to their next slash.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Row {
    /// The whole key or prefix, in hexadecimal digits.
    pub hex: String,
    /// The part after the listed prefix, as text.
    pub name: String,
    /// False for a single key.
    pub is_prefix: bool,
    /// Its size.
    #[serde(flatten)]
    pub size: Size,
}

/// The space that some keys take.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Size {
    /// The keys that exist.
    pub keys: u64,
    /// The puts and deletes that can still be read.
    pub versions: u64,
    /// The bytes of the present keys and values.
    pub live_bytes: u64,
    /// The bytes that the quota counts, which include the history.
    pub total_bytes: u64,
}

/// One page of keys, in the order of their names.
#[derive(Debug, Serialize)]
pub(crate) struct Keys {
    keys: Vec<Row>,
    /// The key after which the next page begins, in hexadecimal digits and as text. `None` at the end.
    next: Option<(String, String)>,
}

/// Revisions are text, because JavaScript rounds large numbers.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct History {
    name: String,
    versions: Vec<Version>,
    count: u64,
    create_revision: String,
    lease: Option<Lease>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Version {
    revision: String,
    /// The revision at which it can be read.
    read_at: String,
    /// `None` for a delete.
    value_bytes: Option<u32>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Lease {
    id: String,
    ttl_seconds: u64,
    remaining_seconds: u64,
}

pub(crate) async fn usage(members: &Members, prefix: Bytes) -> Result<Listing> {
    let ask = async |channel| {
        insight(channel)
            .usage(pb::UsageRequest {
                prefix: prefix.clone(),
            })
            .await
    };
    let answer = members.ask_any(LONG_CALL_TIMEOUT, ask).await?.into_inner();
    Ok(Listing {
        prefix: short_key(&prefix),
        children: rows(answer.children, &prefix),
        count: answer.count,
        total: answer.total.into(),
        quotas: Vec::new(),
    })
}

pub(crate) async fn keys(
    members: &Members,
    prefix: Bytes,
    after: Bytes,
    contains: Bytes,
) -> Result<Keys> {
    let mut request = pb::KeysRequest {
        prefix,
        after,
        contains,
    };
    let mut found = Vec::new();
    for _ in 0..PAGE_REQUESTS_MAX {
        let ask = async |channel| insight(channel).keys(request.clone()).await;
        let answer = members.ask_any(LONG_CALL_TIMEOUT, ask).await?.into_inner();
        found.extend(answer.keys);
        request.after = answer.next;
        if request.after.is_empty() || found.len() >= PAGE_KEYS_MAX {
            break;
        }
    }
    if found.len() > PAGE_KEYS_MAX {
        found.truncate(PAGE_KEYS_MAX);
        request.after = found[PAGE_KEYS_MAX - 1].name.clone();
    }
    let after = request.after;
    Ok(Keys {
        keys: rows(found, b""),
        next: (!after.is_empty()).then(|| (hex::encode(&after), short_key(&after))),
    })
}

fn rows(children: Vec<pb::Child>, prefix: &[u8]) -> Vec<Row> {
    let row = |child: pb::Child| Row {
        hex: hex::encode(&child.name),
        name: short_key(child.name.strip_prefix(prefix).unwrap_or(&child.name)),
        is_prefix: child.is_prefix,
        size: child.size.into(),
    };
    children.into_iter().map(row).collect()
}

pub(crate) async fn history(members: &Members, key: Bytes) -> Result<History> {
    let ask = async |channel| {
        insight(channel)
            .versions(pb::VersionsRequest { key: key.clone() })
            .await
    };
    let answer = members.ask_any(CALL_TIMEOUT, ask).await?.into_inner();
    let version = |version: &pb::Version| Version {
        revision: version.revision.to_string(),
        read_at: version.revision.max(answer.compact_revision).to_string(),
        value_bytes: version.value_bytes,
    };
    Ok(History {
        name: short_key(&key),
        versions: answer.versions.iter().map(version).collect(),
        count: answer.count,
        create_revision: answer.create_revision.to_string(),
        lease: answer.lease.map(Lease::from),
    })
}

pub(crate) async fn value(
    members: &Members,
    key: Bytes,
    revision: i64,
    view: View,
    reveals_secret: bool,
) -> Result<Value> {
    let request = RangeRequest {
        key,
        revision,
        serializable: true,
        ..RangeRequest::default()
    };
    let ask = async |channel| {
        let mut client = KvClient::new(channel).max_decoding_message_size(VALUE_ANSWER_BYTES_MAX);
        client.range(request.clone()).await
    };
    let answer = members.ask_any(LONG_CALL_TIMEOUT, ask).await?.into_inner();
    let pair = answer
        .kvs
        .first()
        .with_context(|| format!("the key does not exist at revision {revision}"))?;
    Ok(Value::new(&pair.key, &pair.value, view, reveals_secret))
}

impl From<Option<pb::Size>> for Size {
    fn from(size: Option<pb::Size>) -> Self {
        let pb::Size {
            keys,
            versions,
            live_bytes,
            total_bytes,
        } = size.unwrap_or_default();
        Self {
            keys,
            versions,
            live_bytes,
            total_bytes,
        }
    }
}

impl From<pb::Lease> for Lease {
    fn from(lease: pb::Lease) -> Self {
        Self {
            id: format!("{:016x}", lease.id),
            ttl_seconds: lease.ttl_seconds,
            remaining_seconds: lease.remaining_seconds,
        }
    }
}
