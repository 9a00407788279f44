//! Large answers. They are encoded before tonic sees them, so that they can be sent in pieces and so
//! that [`UnreadAnswers`] can limit the memory that slow clients hold.
//!
//! The pairs of large reads are encoded one by one while they are read. Then only the other fields of the
//! messages around them are missing. These come first, since protobuf allows any order of fields.

use std::convert::Infallible;
use std::iter;
use std::sync::Arc;

use axum::BoxError;
use axum::body::{Body, HttpBody};
use axum::http::{HeaderMap, HeaderValue, Response as HttpResponse};
use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt};
use http_body_util::{BodyExt, BodyStream, StreamBody};
use hyper::body::Frame;
use parking_lot::Mutex;
use prost::Message;
use raftery_proto::etcdserverpb as pb;
use raftery_replica::answers::ReservedMemory;
use raftery_replica::caller::Caller;
use raftery_replica::client::{LargeRange, LargeTxn};
use raftery_replica::error::RequestError;
use raftery_replica::request_threads;
use raftery_store::KeyValue;
use tonic::{Response, Status};

use crate::etcd::convert;
use crate::server::framing::grpc_frame_head;
use crate::server::unread::{SMALL_ANSWER_BYTES_MAX, UnreadAnswers, stream_in_pieces};
use crate::trace;

/// Protobuf's wire type of fields that are messages.
const LENGTH_DELIMITED: u8 = 2;

/// An answer for which more than this was reserved is encoded on a blocking thread.
const QUICK_BYTES_MAX: u64 = 1 << 20;

/// The body of a streamed answer, in the extensions of tonic's response. Extensions must be cloneable.
#[derive(Clone)]
struct EncodedStream(Arc<Mutex<Body>>);

/// An encoded answer. It travels in the extensions of tonic's response, whose own message is empty.
#[derive(Clone)]
struct EncodedAnswer {
    /// The gRPC frame, in parts.
    frame: Vec<Bytes>,
    reserved: Option<Arc<ReservedMemory>>,
    unread: UnreadAnswers,
}

impl EncodedAnswer {
    fn into_body(self) -> Body {
        with_ok_status(self.unread.body(self.frame, self.reserved))
    }
}

/// Answers a request with the message that `message` builds. If much memory was `reserved` for it, it is
/// encoded on a blocking thread.
pub(crate) async fn respond<M: Message + Default + 'static>(
    unread: &UnreadAnswers,
    reserved: Option<ReservedMemory>,
    message: impl FnOnce() -> M + Send + 'static,
) -> Result<Response<M>, Status> {
    let is_large = (reserved.as_ref()).is_some_and(|held| held.amount() > QUICK_BYTES_MAX);
    let frame = if is_large {
        let frame = request_threads::spawn(move || encode_grpc_frame(&message()));
        frame.await.map_err(|_| RequestError::Stopped)??
    } else {
        let message = message();
        if message.encoded_len() <= SMALL_ANSWER_BYTES_MAX {
            return Ok(Response::new(message));
        }
        encode_grpc_frame(&message)?
    };
    let bytes = frame.len() as u64;
    // A value may have grown since a small amount was reserved for it.
    let reserved = reserved.filter(|held| is_large || held.amount() >= bytes);
    let reserved = reserved.map(|reserved| reserved.shrink_to(bytes));
    Ok(encoded_response(unread, reserved, vec![frame]))
}

/// Answers a request with a message that [`encode_range`] or [`encode_txn`] has encoded.
pub(crate) fn respond_encoded<M: Default>(
    unread: &UnreadAnswers,
    reserved: Option<ReservedMemory>,
    message: Vec<Bytes>,
) -> Result<Response<M>, Status> {
    let head = grpc_frame_head(total_bytes(&message))?;
    let frame = iter::once(Bytes::copy_from_slice(&head)).chain(message);
    Ok(encoded_response(unread, reserved, frame.collect()))
}

/// Answers a request with a stream that ends only with an error. Each message is asked for once the client
/// has taken the previous one, and counts as unread until then.
pub(crate) fn respond_stream<M: Message + 'static>(
    unread: &UnreadAnswers,
    messages: impl Stream<Item = Result<M, Status>> + Send + 'static,
) -> Response<BoxStream<'static, Result<M, Status>>> {
    let (unread, caller) = (unread.clone(), Caller::current());
    let frames = messages.flat_map(move |message| {
        match message.and_then(|message| encode_grpc_frame(&message)) {
            Ok(frame) if frame.len() > SMALL_ANSWER_BYTES_MAX => {
                BodyStream::new(unread.unreserved_body(caller, vec![frame])).left_stream()
            }
            Ok(frame) => stream::iter([Ok(Frame::data(frame))]).right_stream(),
            Err(status) => {
                let mut trailers = HeaderMap::new();
                // This fails only for invalid metadata.
                let _ = status.add_header(&mut trailers);
                stream::iter([Ok(Frame::trailers(trailers))]).right_stream()
            }
        }
    });
    let body = Mutex::new(Body::new(StreamBody::new(frames)));
    let mut response = Response::new(stream::empty().boxed());
    response
        .extensions_mut()
        .insert(EncodedStream(Arc::new(body)));
    response
}

fn encoded_response<M: Default>(
    unread: &UnreadAnswers,
    reserved: Option<ReservedMemory>,
    frame: Vec<Bytes>,
) -> Response<M> {
    trace::note_large_response();
    let mut response = Response::new(M::default());
    response.extensions_mut().insert(EncodedAnswer {
        frame,
        reserved: reserved.map(Arc::new),
        unread: unread.clone(),
    });
    response
}

fn encode_grpc_frame(message: &impl Message) -> Result<Bytes, Status> {
    let bytes = message.encoded_len();
    let head = grpc_frame_head(bytes)?;
    let mut frame = Vec::with_capacity(head.len() + bytes);
    frame.extend(head);
    message
        .encode(&mut frame)
        .map_err(|error| Status::internal(error.to_string()))?;
    Ok(frame.into())
}

/// Encodes a pair as an element of `RangeResponse.kvs`.
pub(crate) fn encode_pair(kv: KeyValue, out: &mut Vec<u8>) {
    let kv = convert::key_value(kv);
    encode_field_head(2, kv.encoded_len(), out);
    kv.encode(out).expect("a vector grows as needed");
}

/// Returns a `RangeResponse` in parts.
pub(crate) fn encode_range(header: pb::ResponseHeader, range: LargeRange) -> Vec<Bytes> {
    let fields = convert::range_response(header, range.result).encode_to_vec();
    iter::once(fields.into()).chain(range.pairs).collect()
}

/// Returns a `TxnResponse` in parts.
pub(crate) fn encode_txn(header: pb::ResponseHeader, txn: LargeTxn) -> Vec<Bytes> {
    let fields = convert::txn_response(header, txn.result).encode_to_vec();
    let mut parts = vec![Bytes::from(fields)];
    for range in txn.ranges {
        let header = convert::inner_header(range.result.revision);
        let range = encode_range(header, range);
        let bytes = total_bytes(&range);
        // The field `ResponseOp.response_range` in an element of `TxnResponse.responses`.
        let (mut head, mut inner_head) = (Vec::new(), Vec::new());
        encode_field_head(1, bytes, &mut inner_head);
        encode_field_head(3, inner_head.len() + bytes, &mut head);
        head.extend(inner_head);
        parts.push(head.into());
        parts.extend(range);
    }
    parts
}

/// Encodes what precedes a field that is a message of this length.
fn encode_field_head(number: u8, bytes: usize, out: &mut Vec<u8>) {
    out.push(number << 3 | LENGTH_DELIMITED);
    prost::encode_length_delimiter(bytes, out).expect("a vector grows as needed");
}

fn total_bytes(parts: &[Bytes]) -> usize {
    parts.iter().map(Bytes::len).sum()
}

/// Converts tonic's response for axum. If [`respond`] has encoded the answer already, that replaces the
/// empty message. Streamed answers that carry reserved memory are sent in pieces.
pub(crate) fn to_axum<B>(mut response: HttpResponse<B>) -> HttpResponse<Body>
where
    B: HttpBody<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
{
    if let Some(reserved) = response.extensions_mut().remove::<Arc<ReservedMemory>>() {
        return response.map(|body| stream_in_pieces(reserved, Body::new(body)));
    }
    if let Some(EncodedStream(body)) = response.extensions_mut().remove() {
        let body = std::mem::take(&mut *body.lock());
        return response.map(|_| body);
    }
    let Some(encoded) = response.extensions_mut().remove::<EncodedAnswer>() else {
        return response.map(Body::new);
    };
    response.map(|_| encoded.into_body())
}

/// Returns the body for the response of a unary call that tonic doesn't handle.
pub(crate) fn unary_body(mut response: Response<impl Message>) -> Result<Body, Status> {
    match response.extensions_mut().remove::<EncodedAnswer>() {
        Some(encoded) => Ok(encoded.into_body()),
        None => {
            // A stream has no known size, so that no `content-length` is sent.
            let frame = Frame::data(encode_grpc_frame(response.get_ref())?);
            Ok(with_ok_status(StreamBody::new(stream::iter([Ok::<
                _,
                Infallible,
            >(
                frame
            )]))))
        }
    }
}

fn with_ok_status(
    body: impl HttpBody<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
) -> Body {
    Body::new(body.with_trailers(async {
        let ok = (Status::GRPC_STATUS, HeaderValue::from_static("0"));
        Some(Ok(HeaderMap::from_iter([ok])))
    }))
}

#[cfg(test)]
mod tests {
    use raftery_replica::metrics::Metrics;
    use raftery_store::{RangeResult, TxnResponseOp, TxnResult};

    use super::*;

    /// Returns a range's answer with 200 KiB of pairs.
    fn result() -> RangeResult {
        let pair = |number: i64| KeyValue {
            key: format!("key-{number}").into(),
            create_revision: 2,
            mod_revision: 2 + number,
            version: number,
            value: vec![number as u8; 2 << 10].into(),
            lease: 0,
        };
        RangeResult {
            kvs: (0..100).map(pair).collect(),
            more: true,
            count: 1_000,
            revision: 107,
        }
    }

    /// Encodes the pairs like a large read, in pieces of 64 KiB.
    fn large(mut result: RangeResult) -> LargeRange {
        let mut pairs = Vec::new();
        for kv in std::mem::take(&mut result.kvs) {
            encode_pair(kv, &mut pairs);
        }
        let pairs = pairs.chunks(64 << 10).map(Bytes::copy_from_slice);
        LargeRange {
            result,
            pairs: pairs.collect(),
        }
    }

    /// Returns the HTTP answer for a large range.
    fn answer() -> HttpResponse<Body> {
        let unread = UnreadAnswers::new("test", 1 << 20, &Metrics::new());
        let message = encode_range(pb::ResponseHeader::default(), large(result()));
        let response = respond_encoded::<pb::RangeResponse>(&unread, None, message);
        let (_, _, extensions) = response.expect("an answer").into_parts();
        let mut http = HttpResponse::new(tonic::body::Body::empty());
        *http.extensions_mut() = extensions;
        to_axum(http)
    }

    #[tokio::test]
    async fn a_large_range_arrives_with_grpc_trailers() {
        let answer = answer();
        let read = answer.into_body().collect().await.expect("read");
        let trailers = read.trailers().expect("trailers");
        assert_eq!(trailers["grpc-status"], "0");
        let frame = read.to_bytes();
        let expected = convert::range_response(pb::ResponseHeader::default(), result());
        assert_eq!(
            frame[..5],
            grpc_frame_head(expected.encoded_len()).expect("small")
        );
        assert_eq!(pb::RangeResponse::decode(&frame[5..]), Ok(expected));
    }

    #[tokio::test]
    async fn a_large_message_is_sent_like_a_large_range() {
        let unread = UnreadAnswers::new("test", 1 << 20, &Metrics::new());
        let message = || convert::range_response(pb::ResponseHeader::default(), result());
        let response = respond(&unread, None, message).await.expect("an answer");
        let encoded = response.extensions().get::<EncodedAnswer>();
        let frame = encoded.expect("encoded").frame.concat();
        assert_eq!(pb::RangeResponse::decode(&frame[5..]), Ok(message()));
    }

    #[test]
    fn a_large_transaction_has_the_answers_of_all_its_ranges() {
        let empty = RangeResult {
            kvs: Vec::new(),
            more: false,
            count: 0,
            revision: 107,
        };
        let results = [result(), empty, result()];
        let txn = |responses| TxnResult {
            succeeded: true,
            responses,
            revision: 107,
        };
        let large = LargeTxn {
            result: txn(Vec::new()),
            ranges: results.clone().map(large).into(),
        };
        let header = pb::ResponseHeader {
            member_id: 7,
            ..Default::default()
        };
        let encoded = encode_txn(header, large).concat();
        let plain = txn(results.map(TxnResponseOp::Range).into());
        let expected = convert::txn_response(header, plain);
        assert_eq!(pb::TxnResponse::decode(&encoded[..]), Ok(expected));
    }
}
