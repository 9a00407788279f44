//! The page Data: sizes by prefix, the history of a key, and values on request.

use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use raftery_proto::etcdserverpb::RangeRequest;
use raftery_proto::etcdserverpb::kv_client::KvClient;
use raftery_proto::insight as pb;
use serde::Serialize;

use crate::members::{CALL_TIMEOUT, Members, insight};
use crate::text::{escape_value, short_key};

/// A scan visits each key, and a large value may come through a slow port-forward.
const LONG_CALL_TIMEOUT: Duration = Duration::from_secs(30);
const VALUE_ANSWER_BYTES_MAX: usize = 64 << 20;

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

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Value {
    text: String,
    is_escaped: bool,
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
    let row = |child: pb::Child| Row {
        hex: hex::encode(&child.name),
        name: short_key(child.name.strip_prefix(&prefix[..]).unwrap_or(&child.name)),
        is_prefix: child.is_prefix,
        size: child.size.into(),
    };
    Ok(Listing {
        prefix: short_key(&prefix),
        children: answer.children.into_iter().map(row).collect(),
        count: answer.count,
        total: answer.total.into(),
    })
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

pub(crate) async fn value(members: &Members, key: Bytes, revision: i64) -> Result<Value> {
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
    let (text, is_escaped) = escape_value(&pair.value);
    Ok(Value { text, is_escaped })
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
