//! The operations that callers repeat.

use std::fmt;

use bytes::Bytes;
use clap::ValueEnum;
use fastrand::Rng;
use raftery_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use raftery_proto::etcdserverpb::{
    Compare, LeaseGrantRequest, PutRequest, RangeRequest, RangeResponse, RangeStreamResponse,
    RequestOp, ResponseHeader, TxnRequest, request_op, response_op,
};
use serde::Serialize;

use crate::keys::{KEY_PREFIX, KEY_RANGE_END, Keys};
use crate::wire::{CallError, Connection};

/// Percentage of reads in the mixed workload.
const MIX_READ_PERCENT: u8 = 80;
/// Keys in each page of a list.
const PAGE_KEYS: i64 = 500;
/// Time to live of leases, in seconds. It is longer than any run.
const LEASE_TTL_S: i64 = 3_600;

/// A kind of load. Keys are chosen at random with equal probability.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Workload {
    /// Overwrite a key
    Put,
    /// Read a key, linearizable
    Get,
    /// Read a key without asking the leader (serializable)
    SerializableGet,
    /// 80 % linearizable reads, 20 % puts
    Mix,
    /// Put a key if its mod_revision hasn't changed since it was last read
    Txn,
    /// Put with a single caller that uses all connections in turn
    OnePut,
    /// Read all keys with one request
    List,
    /// Read all keys in pages of 500
    ListPages,
    /// Read all keys as a stream
    ListStream,
    /// Grant a lease
    Grant,
    /// Renew one of 10,000 leases
    KeepAlive,
    /// 16 callers overwrite keys, and 256 watchers receive each change
    Watch,
}

impl Workload {
    /// Operations on single keys, in the order in which a round runs them.
    pub(crate) const SINGLE_KEYS: [Self; 6] = [
        Self::Put,
        Self::Get,
        Self::SerializableGet,
        Self::Mix,
        Self::Txn,
        Self::OnePut,
    ];
    /// The other workloads, in the order in which a round runs them.
    pub(crate) const LISTS_LEASES_WATCHES: [Self; 6] = [
        Self::List,
        Self::ListPages,
        Self::ListStream,
        Self::Grant,
        Self::KeepAlive,
        Self::Watch,
    ];

    pub(crate) fn is_list(self) -> bool {
        matches!(self, Self::List | Self::ListPages | Self::ListStream)
    }

    /// Default number of callers.
    pub(crate) fn default_callers(self) -> usize {
        match self {
            Self::OnePut | Self::List | Self::ListPages | Self::ListStream => 1,
            Self::Watch => 16,
            Self::Put
            | Self::Get
            | Self::SerializableGet
            | Self::Mix
            | Self::Txn
            | Self::Grant
            | Self::KeepAlive => 256,
        }
    }
}

impl fmt::Display for Workload {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        to.write_str(match self {
            Self::Put => "put",
            Self::Get => "linearizable get",
            Self::SerializableGet => "serializable get",
            Self::Mix => "80 % get, 20 % put",
            Self::Txn => "compare-and-put txn",
            Self::OnePut => "put, one caller",
            Self::List => "keys listed whole",
            Self::ListPages => "keys listed in pages of 500",
            Self::ListStream => "keys listed as a stream",
            Self::Grant => "leases granted",
            Self::KeepAlive => "leases renewed",
            Self::Watch => "events, 256 watchers",
        })
    }
}

/// The parts of an answer that the load generator evaluates.
pub(crate) struct Answer {
    /// The term of the member that answered.
    pub(crate) term: u64,
    /// Whether the compare of a txn failed because another caller had written the key.
    pub(crate) is_conflict: bool,
    /// The number of operations: of keys for a list, else 1.
    pub(crate) operations: u64,
}

impl Answer {
    pub(crate) fn new(header: Option<ResponseHeader>, operations: u64) -> Self {
        Self {
            term: header.map_or(0, |header| header.raft_term),
            is_conflict: false,
            operations,
        }
    }
}

/// Runs one operation of `workload` on a random key. `revisions` holds the last known mod_revision
/// of every key; only txns use it.
pub(crate) async fn run_operation(
    workload: Workload,
    connection: &mut Connection,
    keys: &Keys,
    revisions: &std::cell::RefCell<Vec<i64>>,
    random: &mut Rng,
) -> Result<Answer, CallError> {
    let number = random.usize(0..keys.count());
    let key = keys.key(number);
    match workload {
        Workload::Put | Workload::OnePut | Workload::Watch => {
            put(connection, key, keys.value(random)).await
        }
        Workload::Get => get(connection, key, false).await,
        Workload::SerializableGet => get(connection, key, true).await,
        Workload::Mix if random.u8(..100) < MIX_READ_PERCENT => get(connection, key, false).await,
        Workload::Mix => put(connection, key, keys.value(random)).await,
        Workload::Txn => {
            // Don't hold the borrow across the await: other callers use `revisions`, too.
            let seen = revisions.borrow()[number];
            let (answer, now) = compare_and_put(connection, key, keys.value(random), seen).await?;
            revisions.borrow_mut()[number] = now;
            Ok(answer)
        }
        Workload::List => list(connection, 0).await,
        Workload::ListPages => list(connection, PAGE_KEYS).await,
        Workload::ListStream => list_stream(connection).await,
        Workload::Grant => grant(connection).await.map(|(answer, _)| answer),
        Workload::KeepAlive => unreachable!("callers renew leases over streams of their own"),
    }
}

async fn put(connection: &mut Connection, key: Bytes, value: Bytes) -> Result<Answer, CallError> {
    let answer = connection.put(&put_request(key, value)).await?;
    Ok(Answer::new(answer.header, 1))
}

async fn get(
    connection: &mut Connection,
    key: Bytes,
    serializable: bool,
) -> Result<Answer, CallError> {
    let answer = connection
        .range(&RangeRequest {
            key,
            serializable,
            ..Default::default()
        })
        .await?;
    if answer.kvs.len() != 1 {
        return Err(CallError::new(
            "the key doesn't exist; write the keys first",
        ));
    }
    Ok(Answer::new(answer.header, 1))
}

/// Reads all keys in pages of this size; 0 stands for a single request.
async fn list(connection: &mut Connection, page_keys: i64) -> Result<Answer, CallError> {
    let mut request = RangeRequest {
        key: KEY_PREFIX.into(),
        range_end: KEY_RANGE_END.into(),
        limit: page_keys,
        ..Default::default()
    };
    let mut keys = 0;
    loop {
        let RangeResponse {
            header, kvs, more, ..
        } = connection.range(&request).await?;
        keys += kvs.len() as u64;
        match kvs.last() {
            Some(last) if more => request.key = [&last.key[..], b"\0"].concat().into(),
            _ => return Ok(Answer::new(header, keys)),
        }
    }
}

async fn list_stream(connection: &mut Connection) -> Result<Answer, CallError> {
    let request = RangeRequest {
        key: KEY_PREFIX.into(),
        range_end: KEY_RANGE_END.into(),
        ..Default::default()
    };
    let mut stream = connection.range_stream(&request).await?;
    let (mut first, mut keys) = (None, 0);
    while let Some(part) = stream.next::<RangeStreamResponse>().await? {
        let part = part.range_response.unwrap_or_default();
        first = first.or(part.header);
        keys += part.kvs.len() as u64;
    }
    Ok(Answer::new(first, keys))
}

/// Grants a lease and returns its ID.
pub(crate) async fn grant(connection: &mut Connection) -> Result<(Answer, i64), CallError> {
    let request = LeaseGrantRequest {
        ttl: LEASE_TTL_S,
        id: 0,
    };
    let granted = connection.grant(&request).await?;
    Ok((Answer::new(granted.header, 1), granted.id))
}

/// Puts the key if its mod_revision is still `seen`, and reads it otherwise. Returns the answer and
/// the key's mod_revision after the operation.
async fn compare_and_put(
    connection: &mut Connection,
    key: Bytes,
    value: Bytes,
    seen: i64,
) -> Result<(Answer, i64), CallError> {
    let read = RangeRequest {
        key: key.clone(),
        ..Default::default()
    };
    let request = TxnRequest {
        compare: vec![Compare {
            result: CompareResult::Equal.into(),
            target: CompareTarget::Mod.into(),
            key: key.clone(),
            target_union: Some(TargetUnion::ModRevision(seen)),
            ..Default::default()
        }],
        success: vec![txn_operation(request_op::Request::RequestPut(put_request(
            key, value,
        )))],
        failure: vec![txn_operation(request_op::Request::RequestRange(read))],
    };
    let answer = connection.txn(&request).await?;
    let header = answer.header.unwrap_or_default();
    let now = if answer.succeeded {
        header.revision
    } else {
        let read = answer.responses.into_iter().find_map(|one| one.response);
        match read {
            Some(response_op::Response::ResponseRange(range)) => {
                range.kvs.first().map_or(0, |pair| pair.mod_revision)
            }
            _ => {
                return Err(CallError::new(
                    "the compare failed, but the answer contains no range response",
                ));
            }
        }
    };
    let answer = Answer {
        is_conflict: !answer.succeeded,
        ..Answer::new(Some(header), 1)
    };
    Ok((answer, now))
}

fn put_request(key: Bytes, value: Bytes) -> PutRequest {
    PutRequest {
        key,
        value,
        ..Default::default()
    }
}

fn txn_operation(request: request_op::Request) -> RequestOp {
    RequestOp {
        request: Some(request),
    }
}
