//! A gRPC server that answers puts and gets and does nothing else. A get returns its key without a value.

use std::net::SocketAddr;
use std::process::ExitCode;

use anyhow::{Context, Result};
use raftery_proto::etcdserverpb::kv_server::{Kv, KvServer};
use raftery_proto::{etcdserverpb as pb, mvccpb};
use tonic::transport::Server;
use tonic::{Request, Response, Status};

type Answer<T> = Result<Response<T>, Status>;

struct Floor;

pub(crate) async fn serve(address: SocketAddr) -> Result<ExitCode> {
    let served = Server::builder().serve(address, KvServer::new(Floor)).await;
    served.with_context(|| format!("cannot serve at {address}"))?;
    Ok(ExitCode::SUCCESS)
}

#[tonic::async_trait]
impl Kv for Floor {
    type RangeStreamStream = tokio_stream::Empty<Result<pb::RangeStreamResponse, Status>>;

    async fn range(&self, request: Request<pb::RangeRequest>) -> Answer<pb::RangeResponse> {
        let pair = mvccpb::KeyValue {
            key: request.into_inner().key,
            ..Default::default()
        };
        Ok(Response::new(pb::RangeResponse {
            header: Some(pb::ResponseHeader::default()),
            kvs: vec![pair],
            more: false,
            count: 1,
        }))
    }

    async fn put(&self, _: Request<pb::PutRequest>) -> Answer<pb::PutResponse> {
        Ok(Response::new(pb::PutResponse {
            header: Some(pb::ResponseHeader::default()),
            prev_kv: None,
        }))
    }

    async fn range_stream(&self, _: Request<pb::RangeRequest>) -> Answer<Self::RangeStreamStream> {
        refuse()
    }

    async fn delete_range(
        &self,
        _: Request<pb::DeleteRangeRequest>,
    ) -> Answer<pb::DeleteRangeResponse> {
        refuse()
    }

    async fn txn(&self, _: Request<pb::TxnRequest>) -> Answer<pb::TxnResponse> {
        refuse()
    }

    async fn compact(&self, _: Request<pb::CompactionRequest>) -> Answer<pb::CompactionResponse> {
        refuse()
    }
}

fn refuse<T>() -> Answer<T> {
    Err(Status::unimplemented(
        "the floor answers only puts and gets",
    ))
}
