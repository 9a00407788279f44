//! Calls the KV service directly if a request has arrived in one frame, as nearly all do.
//!
//! While such a request waits for a quorum, tonic would keep its headers, a buffer and several large
//! futures. With hundreds of requests, these no longer fit into the processor's cache. Larger requests come
//! here once they are whole. tonic handles all other methods.

use std::convert::Infallible;
use std::sync::Arc;

use axum::body::{Body, HttpBody};
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, HeaderValue, Request, Response};
use bytes::Bytes;
use futures::{FutureExt, StreamExt, stream};
use http_body_util::{BodyExt, BodyStream, StreamBody};
use prost::Message;
use raftery_proto::etcdserverpb::TxnRequest;
use raftery_replica::client::Client;
use tonic::Status;
use tonic::codegen::BoxFuture;

use crate::etcd::kv::{KvService, txn_refusal};
use crate::etcd::large::unary_body;
use crate::server::framing::grpc_frame_head;
use crate::server::messages::HEAD_BYTES;
use crate::trace;

pub(crate) type Call = BoxFuture<Response<Body>, Infallible>;

/// Starts a call of Range, Put or Txn. Returns the client for other methods and for incomplete or compressed
/// requests, whose content is unchanged then.
pub(crate) fn start(
    kv: &Arc<KvService>,
    client: Client,
    request: &mut Request<Body>,
    count_bytes: impl FnOnce(usize),
) -> Result<Call, Client> {
    type Start = fn(Arc<KvService>, Client, Bytes) -> Call;
    let start: Start = match request.uri().path() {
        "/etcdserverpb.KV/Range" => {
            |kv, client, data| answer(async move { kv.range(&client, decode(data)?).await })
        }
        "/etcdserverpb.KV/Put" => {
            |kv, client, data| answer(async move { kv.put(&client, decode(data)?).await })
        }
        "/etcdserverpb.KV/Txn" => {
            |kv, client, data| answer(async move { kv.txn(&client, decode_txn(data)?).await })
        }
        _ => return Err(client),
    };
    match take_message(request) {
        Some(data) => {
            count_bytes(HEAD_BYTES + data.len());
            Ok(start(Arc::clone(kv), client, data))
        }
        None => Err(client),
    }
}

/// A decoded message can be far larger than its bytes. So `call` decodes it, just before it is validated.
fn answer<M: Message + 'static>(
    call: impl Future<Output = Result<tonic::Response<M>, Status>> + Send + 'static,
) -> Call {
    Box::pin(call.map(|answer| Ok(encode(answer))))
}

/// Takes the body if it has arrived, and is one frame with one message. HTTP/2 limits the size of a
/// frame to less than that of a message.
fn take_message(request: &mut Request<Body>) -> Option<Bytes> {
    if request.headers().contains_key("grpc-encoding") {
        return None;
    }
    let body = request.body_mut();
    let first = body.frame().now_or_never()??;
    let data = first.as_ref().ok().and_then(|frame| frame.data_ref());
    let message = data.filter(|_| body.is_end_stream()).and_then(only_message);
    if message.is_none() {
        let rest = BodyStream::new(std::mem::take(body));
        *body = Body::new(StreamBody::new(stream::iter([first]).chain(rest)));
    }
    message
}

fn only_message(data: &Bytes) -> Option<Bytes> {
    let (head, message) = data.split_first_chunk()?;
    (*head == grpc_frame_head(message.len()).ok()?).then(|| data.slice(head.len()..))
}

fn decode<M: Message + Default>(data: Bytes) -> Result<M, Status> {
    trace::note_message(data.clone());
    M::decode(data).map_err(|error| Status::internal(error.to_string()))
}

/// Only a transaction that cannot be decoded is searched for the cause.
fn decode_txn(data: Bytes) -> Result<TxnRequest, Status> {
    decode(data.clone()).map_err(move |error| txn_refusal(&data, usize::MAX).unwrap_or(error))
}

fn encode(answer: Result<tonic::Response<impl Message>, Status>) -> Response<Body> {
    match answer.and_then(unary_body) {
        Ok(body) => {
            let mut response = Response::new(body);
            // Unlike an insert, this allocates room for one header only.
            let grpc = (CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
            *response.headers_mut() = HeaderMap::from_iter([grpc]);
            response
        }
        Err(status) => status.into_http(),
    }
}

#[cfg(test)]
mod tests {
    use raftery_proto::etcdserverpb::RangeRequest;

    use super::*;

    const WHOLE: &[u8] = b"\0\0\0\0\x03\x0a\x01k";

    #[test]
    fn a_whole_message_is_taken() {
        let message = take_message(&mut Request::new(WHOLE.into())).unwrap();
        assert_eq!(decode::<RangeRequest>(message).unwrap().key, "k");
    }

    #[tokio::test]
    async fn all_other_bodies_are_left_unchanged() {
        let compressed = b"\x01\0\0\0\x03\x0a\x01k";
        let twice = WHOLE.repeat(2);
        let others = [&WHOLE[..0], &WHOLE[..3], &WHOLE[..7], compressed, &twice];
        let others = others.map(|bytes| (Body::from(bytes.to_vec()), bytes));
        let two_frames = Body::from_stream(stream::iter([Ok::<_, Infallible>(WHOLE); 2]));
        for (body, bytes) in others.into_iter().chain([(two_frames, &twice[..])]) {
            let mut request = Request::new(body);
            assert_eq!(take_message(&mut request), None);
            assert_eq!(
                request.into_body().collect().await.unwrap().to_bytes(),
                bytes
            );
        }
    }
}
