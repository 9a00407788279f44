//! The requests of a rewind.

use std::error::Error;
use std::time::Duration;

use anyhow::{Result, anyhow};
use bytes::Bytes;
use raftery_client::{Authorized, MESSAGE_BYTES_MAX, describe, is_denial};
use raftery_proto::QUOTA_TRAILER;
use raftery_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use raftery_proto::etcdserverpb::kv_client::KvClient;
use raftery_proto::etcdserverpb::request_op::Request;
use raftery_proto::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest, TxnResponse,
};
use raftery_proto::mvccpb::KeyValue;
use tonic::{Code, Status};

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

/// A session would repeat a request that has failed for space or size, so these errors get another code.
pub(super) async fn send(channel: Authorized, txn: &TxnRequest) -> Result<TxnResponse, Status> {
    match KvClient::new(channel).txn(txn.clone()).await {
        Ok(response) => Ok(response.into_inner()),
        Err(status)
            if status.code() == Code::ResourceExhausted
                && status.source().is_none()
                && !status.message().contains("too many requests") =>
        {
            let (code, trailers) = (Code::FailedPrecondition, status.metadata().clone());
            Err(Status::with_metadata(code, status.message(), trailers))
        }
        Err(status) => Err(status),
    }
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
    let texts = ["too large", "larger than max", "too many operations"];
    texts.iter().any(|it| status.message().contains(it))
}

pub(super) fn refusing_quota(status: &Status) -> Option<&str> {
    status.metadata().get(QUOTA_TRAILER)?.to_str().ok()
}

/// The error begins with "cannot", which `what` continues.
pub(super) fn explain(what: &str, status: &Status) -> anyhow::Error {
    let mut cause = describe(status);
    if is_denial(status) && status.message().contains("role root") {
        // The session's advice is for commands that need root.
        cause.truncate(cause.find(". This needs").unwrap_or(cause.len()));
        cause += ". Use --user, or --cert and --key, for a user who may read and write the selected keys";
    } else if let Some(rule) = refusing_quota(status) {
        cause += &format!(". The quota {rule} is full; raise it, or delete keys below its prefix");
    } else if cause.contains("database space exceeded") {
        cause += ". The cluster is full; `raftery status` shows how to free space";
    }
    anyhow!("cannot {what}: {cause}")
}
