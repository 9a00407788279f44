//! Side-by-side tests: etcd and Raftery get the same requests and must answer alike. Only the differences
//! in `known` are allowed, each with its reason. docs/reference/compatibility.md lists them.

mod cluster;
mod docs;
mod downgrade;
mod election;
mod json;
mod known;
mod kv;
mod lease;
mod lock;
mod maintenance;
mod metadata;
mod probes;
mod quorum;
mod random;
mod txn;
mod watch;

use bytes::Bytes;
use raftery_proto::etcdserverpb::request_op::Request;
use raftery_proto::etcdserverpb::{
    DeleteRangeRequest, LeaseGrantRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};

fn put(key: impl Into<Bytes>, value: impl Into<Bytes>) -> PutRequest {
    PutRequest {
        key: key.into(),
        value: value.into(),
        ..Default::default()
    }
}

/// A read of one key, or of the range up to `range_end`.
fn range(key: impl Into<Bytes>, range_end: impl Into<Bytes>) -> RangeRequest {
    RangeRequest {
        key: key.into(),
        range_end: range_end.into(),
        ..Default::default()
    }
}

/// A read of all keys.
fn everything() -> RangeRequest {
    range("\0", "\0")
}

fn delete(key: impl Into<Bytes>, range_end: impl Into<Bytes>) -> DeleteRangeRequest {
    DeleteRangeRequest {
        key: key.into(),
        range_end: range_end.into(),
        ..Default::default()
    }
}

fn grant(id: i64, ttl: i64) -> LeaseGrantRequest {
    LeaseGrantRequest { id, ttl }
}

/// A transaction without conditions.
fn txn(success: Vec<Request>) -> TxnRequest {
    TxnRequest {
        success: ops(success),
        ..Default::default()
    }
}

fn ops(requests: Vec<Request>) -> Vec<RequestOp> {
    let op = |request| RequestOp {
        request: Some(request),
    };
    requests.into_iter().map(op).collect()
}
