//! The requests of a rewind.

use std::time::Duration;

use anyhow::{Result, anyhow};
use bytes::Bytes;
use raftery_client::{Authorized, MESSAGE_BYTES_MAX, describe, describe_denial};
use raftery_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use raftery_proto::etcdserverpb::kv_client::KvClient;
use raftery_proto::etcdserverpb::request_op::Request;
use raftery_proto::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest, TxnResponse,
};
use raftery_proto::mvccpb::KeyValue;
use raftery_proto::{Failure, QUOTA_TRAILER};
use tonic::Status;

/// Longer than the members' own timeout, so that a write has usually ended before it is repeated.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a request waits for a cluster that is unavailable.
pub(super) const OUTAGE_MAX: Duration = Duration::from_secs(60);

/// Returns a transaction that puts or deletes a key if it has this `mod_revision`.
pub(super) fn guarded_write(key: &Bytes, mod_revision: i64, value: Option<Bytes>) -> TxnRequest {
    TxnRequest {
        compare: vec![Compare {
            result: CompareResult::Equal.into(),
            target: CompareTarget::Mod.into(),
            key: key.clone(),
            target_union: Some(TargetUnion::ModRevision(mod_revision)),
            ..Compare::default()
        }],
        success: vec![operation(key.clone(), value)],
        failure: Vec::new(),
    }
}

pub(super) fn operation(key: Bytes, value: Option<Bytes>) -> RequestOp {
    let request = match value {
        Some(value) => Request::RequestPut(PutRequest {
            key,
            value,
            ..PutRequest::default()
        }),
        None => Request::RequestDeleteRange(DeleteRangeRequest {
            key,
            ..DeleteRangeRequest::default()
        }),
    };
    RequestOp {
        request: Some(request),
    }
}

pub(super) async fn send(channel: Authorized, txn: &TxnRequest) -> Result<TxnResponse, Status> {
    Ok(KvClient::new(channel).txn(txn.clone()).await?.into_inner())
}

/// Reads one key at a revision. A missing key is returned like the event of a delete in that revision.
pub(super) async fn get_at(
    channel: &Authorized,
    key: Bytes,
    revision: i64,
) -> Result<KeyValue, Status> {
    let request = RangeRequest {
        key,
        revision,
        ..RangeRequest::default()
    };
    let mut client = KvClient::new(channel.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX);
    let pair = client.range(request).await?.into_inner().kvs.pop();
    Ok(pair.unwrap_or_else(|| KeyValue {
        mod_revision: revision,
        ..KeyValue::default()
    }))
}

pub(super) fn is_too_large(status: &Status) -> bool {
    Failure::of(status) == Failure::TooLarge
}

/// The error begins with "cannot", which `what` continues.
pub(super) fn explain(what: &str, status: &Status) -> anyhow::Error {
    let (failure, mut cause) = (Failure::of(status), describe(status));
    if failure.is_denial() {
        cause = describe_denial(status, "read and write the selected keys");
    } else if let Some(Ok(rule)) = status.metadata().get(QUOTA_TRAILER).map(|it| it.to_str()) {
        cause += &format!(". The quota {rule} is full; raise it, or delete keys below its prefix");
    } else if failure.lacks_space() {
        cause += ". The cluster is full; `raftery status` shows how to free space";
    }
    anyhow!("cannot {what}: {cause}")
}
