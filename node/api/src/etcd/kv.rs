//! etcd's KV service.

use std::sync::Arc;
use std::time::Duration;

use raftery_proto::etcdserverpb as pb;
use raftery_proto::etcdserverpb::kv_server::Kv;
use raftery_proto::{Excess, txn_excess};
use raftery_replica::answers::ReservedMemory;
use raftery_replica::caller::Caller;
use raftery_replica::client::{Client, ReadAnswer};
use raftery_replica::error::RequestError;
use raftery_replica::handle::{Handle, Header};
use raftery_replica::memory::{MemoryPlan, container_shares};
use raftery_replica::pool::{Held, Pool};
use raftery_state::command::TooLarge;
use raftery_store::{
    NESTED_TXNS_MAX, RequestError as InvalidRequest, TxnResponseOp, TxnResult, WriteOp, WriteResult,
};
use tonic::{Request, Response, Status};

use super::open;
use crate::etcd::convert;
use crate::etcd::large::{encode_pair, encode_range, encode_txn, respond, respond_encoded};
use crate::etcd::range_stream::{self, RangeResponses};
use crate::server::unread::UnreadAnswers;
use crate::trace;

/// Writes up to this size are proposed at once. Those of one connection can't fill the leader's log.
const SMALL_WRITE_BYTES_MAX: usize = 16 << 10;
/// The most bytes of larger writes that a member has under way. Five members together stay below what the
/// leader accepts, so that it never refuses small writes because of large ones.
const LARGE_WRITES_BYTES_MAX: u64 = 12 << 20;
/// How many writes with `ignore_value` fill that pool. Their size is unknown.
const KEEPING_WRITES_MAX: u64 = 4;
/// How long a large write keeps its turn after its client has left.
const ABANDONED_WRITE_TIME: Duration = Duration::from_secs(1);

type Written = (Header, WriteResult, Option<ReservedMemory>);

pub(crate) struct KvService {
    unread: UnreadAnswers,
    large_writes: Arc<Pool>,
}

impl KvService {
    pub(crate) fn new(handle: &Handle, unread: UnreadAnswers) -> Self {
        let budget = MemoryPlan::new(handle.config()).budget_bytes;
        let bytes = (budget.unwrap_or(u64::MAX) / 24)
            .min(container_shares().large_writes_max())
            .clamp(LARGE_WRITES_BYTES_MAX / 8, LARGE_WRITES_BYTES_MAX);
        Self {
            large_writes: Arc::new(Pool::in_turns("large_writes", bytes, handle.metrics())),
            unread,
        }
    }

    pub(crate) async fn range(
        &self,
        client: &Client,
        request: pb::RangeRequest,
    ) -> Result<Response<pb::RangeResponse>, Status> {
        let is_serializable = request.serializable;
        if !is_serializable {
            client.handle().check_can_serve()?;
        }
        let op = convert::range_op(request)?;
        op.validate().map_err(RequestError::from)?;
        let answer = client.range(op, is_serializable, encode_pair).await?;
        match answer {
            (header, ReadAnswer::Small(result)) => {
                trace::note_keys(result.count);
                let header = convert::header(&header, result.revision);
                let response = move || convert::range_response(header, result);
                respond(&self.unread, None, response).await
            }
            (header, ReadAnswer::Large(range, reserved)) => {
                trace::note_keys(range.result.count);
                let header = convert::header(&header, range.result.revision);
                respond_encoded(&self.unread, reserved, encode_range(header, range))
            }
        }
    }

    pub(crate) async fn put(
        &self,
        client: &Client,
        request: pb::PutRequest,
    ) -> Result<Response<pb::PutResponse>, Status> {
        let bytes = check_size(client, &request)?;
        let op = convert::put_op(request);
        op.validate().map_err(RequestError::from)?;
        match self.write(client, WriteOp::Put(op), bytes).await? {
            (header, WriteResult::Put(result), reserved) => {
                trace::note_keys(1);
                let header = convert::header(&header, result.revision);
                let response = move || convert::put_response(header, result);
                respond(&self.unread, reserved, response).await
            }
            (_, other, _) => Err(wrong_result_status(&other)),
        }
    }

    pub(crate) async fn txn(
        &self,
        client: &Client,
        request: pb::TxnRequest,
    ) -> Result<Response<pb::TxnResponse>, Status> {
        let bytes = check_size(client, &request)?;
        let is_serializable = convert::is_serializable(&request);
        let op = convert::txn_op(request)?;
        op.validate(client.handle().config().max_txn_ops)
            .map_err(RequestError::from)?;
        let (header, result, reserved) = if op.is_read_only() {
            let answer = client.read_txn(op, is_serializable, encode_pair);
            match answer.await? {
                (header, ReadAnswer::Small(result)) => (header, result, None),
                (header, ReadAnswer::Large(txn, reserved)) => {
                    trace::note_keys(txn.ranges.iter().map(|it| it.result.count).sum());
                    let header = convert::header(&header, txn.result.revision);
                    return respond_encoded(&self.unread, reserved, encode_txn(header, txn));
                }
            }
        } else {
            match self.write(client, WriteOp::Txn(op), bytes).await? {
                (header, WriteResult::Txn(result), reserved) => (header, result, reserved),
                (_, other, _) => return Err(wrong_result_status(&other)),
            }
        };
        trace::note_keys(key_count(&result));
        let header = convert::header(&header, result.revision);
        let response = move || convert::txn_response(header, result);
        respond(&self.unread, reserved, response).await
    }

    async fn write(&self, client: &Client, op: WriteOp, bytes: usize) -> Result<Written, Status> {
        if bytes > SMALL_WRITE_BYTES_MAX || op.keeps_values() {
            // The future of each request is copied several times. The box keeps it small.
            return Ok(Box::pin(self.write_in_turn(client, op, bytes as u64)).await?);
        }
        Ok(client.write(op).await?)
    }

    async fn write_in_turn(
        &self,
        client: &Client,
        op: WriteOp,
        mut bytes: u64,
    ) -> Result<Written, RequestError> {
        let (pool, caller) = (&self.large_writes, Caller::current());
        if op.keeps_values() {
            bytes = bytes.max(pool.counted_max() / KEEPING_WRITES_MAX);
        }
        let running = client.handle().running_cell().get();
        let timeout = running.ok_or(RequestError::NotOpen)?.request_timeout;
        let mut turn = WriteTurn(Some(pool.take_within(caller, bytes, timeout).await?));
        let written = client.write(op).await;
        turn.0 = None;
        written
    }
}

/// The turn of a large write. A proposed write goes on even if its client leaves, so its turn ends only later
/// then. Otherwise a client could fill the leader's log with writes that it cancels.
struct WriteTurn(Option<Held>);

impl Drop for WriteTurn {
    fn drop(&mut self) {
        if let (Some(turn), Ok(runtime)) = (self.0.take(), tokio::runtime::Handle::try_current()) {
            runtime.spawn(async move {
                tokio::time::sleep(ABANDONED_WRITE_TIME).await;
                drop(turn);
            });
        }
    }
}

/// Checks a large request to `path` before it is decoded. A decoded transaction can be 60 times as large as its
/// bytes, and decoding a megabyte of empty operations would delay heartbeats.
pub(crate) fn check_encoded_request(
    path: &str,
    ops_max: usize,
    message: &[u8],
) -> Result<(), Status> {
    if !path.ends_with("/Txn") {
        return Ok(());
    }
    // A valid transaction has `ops_max` compares, and twice as many operations that may be transactions.
    txn_refusal(message, ops_max.saturating_mul(5)).map_or(Ok(()), Err)
}

/// Returns the error for an encoded transaction that has too many items, or is nested too deeply to be decoded.
pub(crate) fn txn_refusal(message: &[u8], items_max: usize) -> Option<Status> {
    let invalid = match txn_excess(message, items_max, NESTED_TXNS_MAX)? {
        Excess::Items => InvalidRequest::TooManyOps,
        Excess::Depth => InvalidRequest::NestedTooDeeply,
    };
    Some(RequestError::from(invalid).into())
}

/// Refuses requests that are too large, before they are copied. Returns the size.
fn check_size(client: &Client, request: &impl prost::Message) -> Result<usize, RequestError> {
    let bytes = request.encoded_len();
    let bytes_max = client.handle().config().max_request_bytes;
    if bytes > bytes_max {
        return Err(TooLarge { bytes, bytes_max }.into());
    }
    Ok(bytes)
}

/// Returns the number of keys that a transaction has counted, written or deleted.
fn key_count(txn: &TxnResult) -> i64 {
    let count = |response: &TxnResponseOp| match response {
        TxnResponseOp::Range(range) => range.count,
        TxnResponseOp::Put(_) => 1,
        TxnResponseOp::DeleteRange(delete) => delete.deleted,
        TxnResponseOp::Txn(nested) => key_count(nested),
    };
    txn.responses.iter().map(count).sum()
}

/// Reports a bug: each kind of write has its own kind of result.
fn wrong_result_status(result: &WriteResult) -> Status {
    tracing::error!(
        ?result,
        "bug: the result does not belong to this kind of write"
    );
    Status::internal("internal error: the result does not belong to this kind of write")
}

#[tonic::async_trait]
impl Kv for KvService {
    async fn range(
        &self,
        request: Request<pb::RangeRequest>,
    ) -> Result<Response<pb::RangeResponse>, Status> {
        let (client, request) = open(request)?;
        self.range(&client, request).await
    }

    type RangeStreamStream = RangeResponses;

    async fn range_stream(
        &self,
        request: Request<pb::RangeRequest>,
    ) -> Result<Response<RangeResponses>, Status> {
        let (client, request) = open(request)?;
        let is_serializable = request.serializable;
        let op = convert::range_op(request)?;
        op.validate().map_err(RequestError::from)?;
        range_stream::check_streamable(&op)?;
        let (chunks, reserved) = client.range_stream(op, is_serializable).await?;
        Ok(range_stream::respond(chunks, reserved))
    }

    async fn put(
        &self,
        request: Request<pb::PutRequest>,
    ) -> Result<Response<pb::PutResponse>, Status> {
        let (client, request) = open(request)?;
        self.put(&client, request).await
    }

    async fn delete_range(
        &self,
        request: Request<pb::DeleteRangeRequest>,
    ) -> Result<Response<pb::DeleteRangeResponse>, Status> {
        let (client, request) = open(request)?;
        let bytes = check_size(&client, &request)?;
        let op = convert::delete_range_op(request);
        op.validate().map_err(RequestError::from)?;
        match self.write(&client, WriteOp::DeleteRange(op), bytes).await? {
            (header, WriteResult::DeleteRange(result), reserved) => {
                trace::note_keys(result.deleted);
                let header = convert::header(&header, result.revision);
                let response = move || convert::delete_range_response(header, result);
                respond(&self.unread, reserved, response).await
            }
            (_, other, _) => Err(wrong_result_status(&other)),
        }
    }

    async fn txn(
        &self,
        request: Request<pb::TxnRequest>,
    ) -> Result<Response<pb::TxnResponse>, Status> {
        let (client, request) = open(request)?;
        self.txn(&client, request).await
    }

    async fn compact(
        &self,
        request: Request<pb::CompactionRequest>,
    ) -> Result<Response<pb::CompactionResponse>, Status> {
        // The request's field `physical` asks to wait until the compacted space counts as free. That is
        // so once the entry is applied.
        let (client, pb::CompactionRequest { revision, .. }) = open(request)?;
        let (header, result, _) = self
            .write(&client, WriteOp::Compact { revision }, 0)
            .await?;
        let header = convert::header(&header, result.revision());
        Ok(Response::new(pb::CompactionResponse {
            header: Some(header),
        }))
    }
}
