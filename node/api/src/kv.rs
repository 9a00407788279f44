//! etcd's KV service.

use raftery_proto::etcdserverpb as pb;
use raftery_proto::etcdserverpb::kv_server::Kv;
use raftery_proto::txn_has_more_items;
use raftery_replica::answers::ReservedMemory;
use raftery_replica::error::RequestError;
use raftery_replica::handle::{Handle, Header, ReadAnswer};
use raftery_state::command::TooLarge;
use raftery_store::{RequestError as InvalidRequest, WriteOp, WriteResult};
use tonic::{Request, Response, Status};

use crate::convert;
use crate::large::{encode_pair, encode_range, encode_txn, respond, respond_encoded};
use crate::range_stream::{self, RangeResponses};
use crate::unread::UnreadAnswers;

pub(crate) struct KvService {
    handle: Handle,
    unread: UnreadAnswers,
}

impl KvService {
    pub(crate) fn new(handle: Handle, unread: UnreadAnswers) -> Self {
        Self { handle, unread }
    }

    /// Refuses requests that are too large, before they are copied.
    fn check_size(&self, request: &impl prost::Message) -> Result<(), RequestError> {
        let bytes = request.encoded_len();
        let bytes_max = self.handle.config().max_request_bytes;
        if bytes > bytes_max {
            return Err(TooLarge { bytes, bytes_max }.into());
        }
        Ok(())
    }

    async fn write(
        &self,
        op: WriteOp,
    ) -> Result<(Header, WriteResult, Option<ReservedMemory>), Status> {
        Ok(self.handle.write(op).await?)
    }
}

/// Returns the check that a large request to `path` must pass before it is decoded. Decoding a megabyte of
/// empty operations would delay heartbeats.
pub(crate) fn encoded_request_check(
    path: &str,
    ops_max: usize,
) -> impl FnOnce(&[u8]) -> Result<(), Status> + use<> {
    let is_txn = path.ends_with("/Txn");
    // A valid transaction has `ops_max` compares, and twice as many operations that may be transactions.
    let items_max = ops_max.saturating_mul(5);
    move |message| match is_txn && txn_has_more_items(message, items_max) {
        true => Err(RequestError::from(InvalidRequest::TooManyOps).into()),
        false => Ok(()),
    }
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
        let request = request.into_inner();
        let is_serializable = request.serializable;
        if !is_serializable {
            self.handle.check_can_serve()?;
        }
        let op = convert::range_op(request)?;
        op.validate().map_err(RequestError::from)?;
        let answer = self.handle.range(op, is_serializable, encode_pair).await?;
        match answer {
            (header, ReadAnswer::Small(result)) => {
                let header = convert::header(&header, result.revision);
                let response = move || convert::range_response(header, result);
                respond(&self.unread, None, response).await
            }
            (header, ReadAnswer::Large(range, reserved)) => {
                let header = convert::header(&header, range.result.revision);
                respond_encoded(&self.unread, reserved, encode_range(header, range))
            }
        }
    }

    type RangeStreamStream = RangeResponses;

    async fn range_stream(
        &self,
        request: Request<pb::RangeRequest>,
    ) -> Result<Response<RangeResponses>, Status> {
        self.handle.check_can_serve()?;
        let request = request.into_inner();
        let is_serializable = request.serializable;
        let op = convert::range_op(request)?;
        op.validate().map_err(RequestError::from)?;
        range_stream::check_streamable(&op)?;
        let chunks = self.handle.range_stream(op, is_serializable).await?;
        Ok(range_stream::respond(&self.unread, chunks))
    }

    async fn put(
        &self,
        request: Request<pb::PutRequest>,
    ) -> Result<Response<pb::PutResponse>, Status> {
        self.handle.check_can_serve()?;
        let request = request.into_inner();
        self.check_size(&request)?;
        let op = convert::put_op(request);
        op.validate().map_err(RequestError::from)?;
        match self.write(WriteOp::Put(op)).await? {
            (header, WriteResult::Put(result), reserved) => {
                let header = convert::header(&header, result.revision);
                let response = move || convert::put_response(header, result);
                respond(&self.unread, reserved, response).await
            }
            (_, other, _) => Err(wrong_result_status(&other)),
        }
    }

    async fn delete_range(
        &self,
        request: Request<pb::DeleteRangeRequest>,
    ) -> Result<Response<pb::DeleteRangeResponse>, Status> {
        self.handle.check_can_serve()?;
        let request = request.into_inner();
        self.check_size(&request)?;
        let op = convert::delete_range_op(request);
        op.validate().map_err(RequestError::from)?;
        match self.write(WriteOp::DeleteRange(op)).await? {
            (header, WriteResult::DeleteRange(result), reserved) => {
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
        self.handle.check_can_serve()?;
        let request = request.into_inner();
        self.check_size(&request)?;
        let is_serializable = convert::is_serializable(&request);
        let op = convert::txn_op(request)?;
        op.validate(self.handle.config().max_txn_ops)
            .map_err(RequestError::from)?;
        let (header, result, reserved) = if op.is_read_only() {
            let answer = self.handle.read_txn(op, is_serializable, encode_pair);
            match answer.await? {
                (header, ReadAnswer::Small(result)) => (header, result, None),
                (header, ReadAnswer::Large(txn, reserved)) => {
                    let header = convert::header(&header, txn.result.revision);
                    return respond_encoded(&self.unread, reserved, encode_txn(header, txn));
                }
            }
        } else {
            match self.write(WriteOp::Txn(op)).await? {
                (header, WriteResult::Txn(result), reserved) => (header, result, reserved),
                (_, other, _) => return Err(wrong_result_status(&other)),
            }
        };
        let header = convert::header(&header, result.revision);
        let response = move || convert::txn_response(header, result);
        respond(&self.unread, reserved, response).await
    }

    async fn compact(
        &self,
        request: Request<pb::CompactionRequest>,
    ) -> Result<Response<pb::CompactionResponse>, Status> {
        self.handle.check_can_serve()?;
        // The request's field `physical` asks to wait until the compacted space counts as free. That is
        // so once the entry is applied.
        let revision = request.into_inner().revision;
        let (header, result, _) = self.write(WriteOp::Compact { revision }).await?;
        let header = convert::header(&header, result.revision());
        Ok(Response::new(pb::CompactionResponse {
            header: Some(header),
        }))
    }
}
