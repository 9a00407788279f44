//! etcd's Watch service.
//!
//! A key may have hundreds of watchers, so events are encoded once for all of them. So this module writes
//! the HTTP body itself instead of using the generated service. In protobuf, a message may be sent in parts:
//! the response without its events, then the encoded events.

mod departure;

use std::collections::VecDeque;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::http::HeaderMap;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use bytes::Bytes;
use futures::{Stream, StreamExt, stream};
use http_body_util::StreamBody;
use hyper::body::Frame;
use parking_lot::Mutex;
use prost::Message;
use raftery_proto::codec::LeanCodec;
use raftery_proto::etcdserverpb as pb;
use raftery_proto::etcdserverpb::watch_request::RequestUnion;
use raftery_proto::failure::LARGE_EVENTS;
use raftery_replica::client::{WatchReceiver, WatchSender};
use raftery_replica::error::RequestError;
use raftery_replica::handle::Handle;
use raftery_replica::request_threads;
use raftery_store::Event;
use raftery_watch::{EventList, WatchContent, WatchOptions, WatchResponse};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;
use tonic::codec::Codec;
use tonic::{Status, Streaming};

use self::departure::{Delivery, SETTLED_AFTER, WatchDeparture};
use super::{client_of, convert};
use crate::methods::message_bytes_max;
use crate::server::framing::grpc_frame_head;
use crate::server::long_stream::serve_long;
use crate::server::stream_move::{StreamMove, moved};
use crate::server::unread::{FIRST_PIECE_BYTES, droppable, next_piece_bytes};

const EVENTS_FIELD: u32 = 11;
/// More events than this are encoded on a blocking thread.
const QUICK_EVENT_BYTES_MAX: usize = 1 << 20;
/// The size of a response without its events, at most.
const HEAD_BYTES_MAX: usize = 64;

/// Builds the route of the Watch service.
pub(crate) fn routes() -> Router {
    Router::new().route("/etcdserverpb.Watch/Watch", post(watch))
}

async fn watch(request: Request) -> Response {
    let decoder = LeanCodec::<pb::WatchResponse, pb::WatchRequest>::default().decoder();
    // The entrance limits the size of each message.
    let request = request.map(|body| Streaming::new_request(decoder, body, None, Some(usize::MAX)));
    match start_stream(tonic::Request::from_http(request)) {
        Ok(body) => ([(CONTENT_TYPE, "application/grpc")], body).into_response(),
        Err(status) => status.into_http(),
    }
}

/// A response whose events are encoded already.
#[derive(Debug, Clone, PartialEq)]
struct EncodedResponse {
    head: pb::WatchResponse,
    events: Bytes,
}

type Answers = Pin<Box<dyn Stream<Item = Result<EncodedResponse, Status>> + Send>>;

/// Sends the responses in pieces, as fast as the client reads. The HTTP library would take a response of any
/// size at once, and its memory would count as free although the client hasn't read it.
fn to_body(answers: Answers) -> Body {
    let pieces = ResponsePieces {
        answers,
        rest: Bytes::new(),
        piece_bytes_max: FIRST_PIECE_BYTES,
    };
    let frames = stream::unfold(Some(Ok(pieces)), |next| async move {
        let mut piece = Vec::new();
        let next: Result<ResponsePieces, Status> = match next? {
            Ok(mut pieces) => pieces.fill(&mut piece).await.map(|()| ResponsePieces {
                piece_bytes_max: next_piece_bytes(piece.len()),
                ..pieces
            }),
            ended => ended,
        };
        Some(match next {
            Err(status) if piece.is_empty() => {
                let mut trailers = HeaderMap::new();
                // This fails only for metadata, and these errors have none.
                let _ = status.add_header(&mut trailers);
                (Frame::trailers(trailers), None)
            }
            next => (Frame::data(Bytes::from(piece)), Some(next)),
        })
    });
    Body::new(StreamBody::new(frames.fuse().map(Ok::<_, Infallible>)))
}

/// Joins small responses and splits large ones.
struct ResponsePieces {
    answers: Answers,
    /// The events of the last response that aren't in a piece yet.
    rest: Bytes,
    piece_bytes_max: usize,
}

impl ResponsePieces {
    /// Adds responses until the piece is full or no further one is ready. Waits only for the first one.
    async fn fill(&mut self, piece: &mut Vec<u8>) -> Result<(), Status> {
        loop {
            let room = self.piece_bytes_max.saturating_sub(piece.len());
            if self.rest.len() >= room {
                piece.extend_from_slice(&self.rest.split_to(room));
                return Ok(());
            }
            piece.extend_from_slice(&std::mem::take(&mut self.rest));
            let next = if piece.is_empty() {
                self.answers.next().await
            } else if let Poll::Ready(next) = futures::poll!(self.answers.next()) {
                next
            } else {
                return Ok(());
            };
            let EncodedResponse { head, events } = next.ok_or(RequestError::Stopped)??;
            piece.reserve(HEAD_BYTES_MAX + events.len().min(room));
            piece.extend(grpc_frame_head(head.encoded_len() + events.len())?);
            head.encode(piece).expect("a vector grows as needed");
            self.rest = events;
        }
    }
}

fn start_stream(request: tonic::Request<Streaming<pb::WatchRequest>>) -> Result<Body, Status> {
    let client = client_of(&request)?;
    let (handle, (requests, responses)) = (client.handle(), client.watch()?);
    let transfer = responses.transfer();
    let movable = StreamMove::of(&request).map(Movable::new);
    let answers = AnswerStream {
        handle: handle.clone(),
        responses,
        fragments: VecDeque::new(),
        movable: movable.clone(),
        has_left: false,
    };
    let answers = stream::unfold(answers, |mut answers| async move {
        Some((answers.next().await, answers))
    });
    let answers = serve_long(handle.clone(), &request, answers);
    let (failed, failure) = oneshot::channel();
    let messages = request.into_inner();
    let forwarding = AbortOnDropHandle::new(tokio::spawn(async move {
        if let Err(status) = forward_requests(messages, requests, movable.as_deref()).await {
            // Ignore a client that has left.
            let _ = failed.send(status);
        }
    }));
    // As in etcd, the watchers stay if the client only sends no more requests.
    let failure = stream::once(async move {
        let _forwarding = forwarding;
        match failure.await {
            Ok(status) => Err(status),
            Err(_) => std::future::pending().await,
        }
    });
    let body = to_body(Box::pin(stream::select(answers, failure)));
    Ok(droppable(transfer, body))
}

/// The state of a stream whose client can resume it, which its requests and its responses share.
struct Movable {
    moves: StreamMove,
    departure: Mutex<WatchDeparture>,
}

impl Movable {
    fn new(moves: StreamMove) -> Arc<Self> {
        let departure = Mutex::new(WatchDeparture::new(moves.resumption, Instant::now()));
        Arc::new(Self { moves, departure })
    }

    /// Completes when the member should request a progress notification, in order to end the stream after it.
    async fn needs_progress(movable: Option<&Self>) {
        if let Some(movable) = movable {
            movable.moves.wanted().await;
            sleep(SETTLED_AFTER).await;
            if movable.departure.lock().may_request_progress() && movable.moves.is_due() {
                return;
            }
        }
        std::future::pending::<()>().await;
    }
}

async fn forward_requests(
    mut messages: Streaming<pb::WatchRequest>,
    mut requests: WatchSender,
    movable: Option<&Movable>,
) -> Result<(), Status> {
    loop {
        let message = tokio::select! {
            biased;
            message = messages.message() => message?,
            // There is no answer while a watcher lags, so this repeats.
            () = Movable::needs_progress(movable) => {
                requests.request_progress().await?;
                continue;
            }
        };
        let Some(message) = message else {
            return Ok(());
        };
        match message.request_union {
            Some(RequestUnion::CreateRequest(create)) => {
                if let Some(movable) = movable {
                    (movable.departure.lock()).on_create(create.progress_notify, Instant::now());
                }
                requests.create(convert::watch_request(create)).await?;
            }
            Some(RequestUnion::CancelRequest(cancel)) => requests.cancel(cancel.watch_id).await?,
            Some(RequestUnion::ProgressRequest(_)) => {
                if let Some(movable) = movable {
                    movable.departure.lock().on_progress_request();
                }
                requests.request_progress().await?;
            }
            None => {}
        }
    }
}

/// Encodes the responses of a stream.
struct AnswerStream {
    handle: Handle,
    responses: WatchReceiver,
    /// The rest of a response that was split.
    fragments: VecDeque<EncodedResponse>,
    movable: Option<Arc<Movable>>,
    has_left: bool,
}

impl AnswerStream {
    async fn next(&mut self) -> Result<EncodedResponse, Status> {
        if let Some(fragment) = self.fragments.pop_front() {
            return Ok(fragment);
        }
        if self.has_left {
            return Err(moved());
        }
        let response = loop {
            let response = self.responses.next().await?;
            let delivery = self.movable.as_ref().map_or(Delivery::Send, |it| {
                (it.departure.lock()).on_response(&response, Instant::now(), || it.moves.is_due())
            });
            self.has_left = delivery == Delivery::SendAndEnd;
            if delivery != Delivery::Drop {
                break response;
            }
        };
        let head = response_head(&self.handle, &response);
        let (WatchContent::Events(list, options) | WatchContent::Fragment(list, options)) =
            response.content
        else {
            let events = Bytes::new();
            return Ok(EncodedResponse { head, events });
        };
        if list.bytes() <= QUICK_EVENT_BYTES_MAX {
            let events = encode_list(&list, options);
            return Ok(EncodedResponse { head, events });
        }
        let fragment_bytes_max = message_bytes_max(self.handle.config());
        let encode = move || encode_large(head, &list, options, fragment_bytes_max);
        let encoded = request_threads::spawn(encode).await;
        self.fragments = encoded.map_err(|_| RequestError::Stopped)?;
        let first = self.fragments.pop_front();
        first.ok_or_else(|| Status::internal("a watch response has no events"))
    }
}

fn response_head(handle: &Handle, response: &WatchResponse) -> pb::WatchResponse {
    let head = pb::WatchResponse {
        header: Some(convert::header(&handle.header(), response.revision)),
        watch_id: response.watch_id,
        ..Default::default()
    };
    match &response.content {
        WatchContent::Events(..) | WatchContent::Progress => head,
        WatchContent::Fragment(..) => pb::WatchResponse {
            fragment: true,
            ..head
        },
        WatchContent::Created => pb::WatchResponse {
            created: true,
            ..head
        },
        WatchContent::Refused(error) => pb::WatchResponse {
            created: true,
            canceled: true,
            cancel_reason: error.to_string(),
            ..head
        },
        WatchContent::Cancelled => pb::WatchResponse {
            canceled: true,
            ..head
        },
        WatchContent::Compacted { compact_revision } => pb::WatchResponse {
            canceled: true,
            compact_revision: *compact_revision,
            ..head
        },
        // Go's client reports no cancellation except a compaction. After one, clients list their keys again.
        WatchContent::TooLarge { revision } => pb::WatchResponse {
            canceled: true,
            compact_revision: revision + 1,
            cancel_reason: format!(
                "etcdserver: {LARGE_EVENTS} {revision} are too large for one response. Watch fewer \
                 keys, allow fragments, or raise the member's memory limit, --max-response-bytes and \
                 --pool-memory-bytes"
            ),
            ..head
        },
    }
}

fn encode_list(list: &EventList, options: WatchOptions) -> Bytes {
    let prev_kv = options.prev_kv;
    list.encoded(prev_kv, |events| encode_events(events, prev_kv))
}

fn encode_events(events: &[Arc<Event>], prev_kv: bool) -> Bytes {
    let bytes_max = events
        .iter()
        .map(|it| raftery_watch::encoded_bytes_max(it))
        .sum();
    let mut encoded = Vec::with_capacity(bytes_max);
    for event in events {
        prost::encoding::message::encode(
            EVENTS_FIELD,
            &convert::event(event, prev_kv),
            &mut encoded,
        );
    }
    encoded.into()
}

/// Encodes a large response. Splits it if the client permits that and if it is larger than a request may be,
/// as in etcd.
fn encode_large(
    head: pb::WatchResponse,
    list: &EventList,
    options: WatchOptions,
    bytes_max: usize,
) -> VecDeque<EncodedResponse> {
    let events = encode_list(list, options);
    if !options.fragment || HEAD_BYTES_MAX + events.len() < bytes_max {
        return [EncodedResponse { head, events }].into();
    }
    let fragments = split_events(events, bytes_max - HEAD_BYTES_MAX);
    let last = fragments.len() - 1;
    let fragments = fragments.into_iter().enumerate();
    let response = |(number, events)| EncodedResponse {
        head: pb::WatchResponse {
            fragment: number < last || head.fragment,
            ..head.clone()
        },
        events,
    };
    fragments.map(response).collect()
}

/// Splits encoded events into fragments of less than `bytes_max`. Larger events get a fragment of their own.
fn split_events(mut events: Bytes, bytes_max: usize) -> Vec<Bytes> {
    let mut fragments = Vec::new();
    let mut end = 0;
    while end < events.len() {
        // The field's number takes one byte. Then come the length of the event and the event.
        let length = prost::decode_length_delimiter(&events[end + 1..]);
        let length = length.expect("the events were encoded by this module");
        let next = end + 1 + prost::length_delimiter_len(length) + length;
        if end > 0 && next >= bytes_max {
            fragments.push(events.split_to(end));
            end = 0;
        } else {
            end = next;
        }
    }
    fragments.push(events);
    fragments
}

#[cfg(test)]
mod tests {
    use raftery_store::KeyValue;

    use http_body_util::BodyExt;

    use super::*;

    #[tokio::test]
    async fn responses_are_sent_in_pieces_and_then_the_error() {
        let response = |bytes| EncodedResponse {
            head: pb::WatchResponse::default(),
            events: vec![7; bytes].into(),
        };
        let answers = [
            Ok(response(10)),
            Ok(response(3 * FIRST_PIECE_BYTES)),
            Err(Status::unavailable("no leader")),
        ];
        let mut body = to_body(Box::pin(stream::iter(answers)));
        for bytes in [FIRST_PIECE_BYTES, 2 * FIRST_PIECE_BYTES, 5 + 10 + 5] {
            let frame = body.frame().await.unwrap().unwrap();
            assert_eq!(frame.into_data().unwrap().len(), bytes);
        }
        let frame = body.frame().await.unwrap().unwrap();
        let status = Status::from_header_map(frame.trailers_ref().unwrap());
        assert_eq!(status.unwrap().message(), "no leader");
        assert!(body.frame().await.is_none());
    }

    const BYTES_MAX: usize = 2 << 20;

    fn list(value_bytes: &[usize]) -> EventList {
        let event = |(revision, bytes): (i64, &usize)| Event {
            is_delete: revision % 2 == 0,
            kv: KeyValue {
                key: "key".into(),
                mod_revision: revision,
                value: vec![7; *bytes].into(),
                ..KeyValue::default()
            },
            prev_kv: Some(KeyValue::default()),
        };
        let events = (1..).zip(value_bytes).map(event);
        EventList::new(events.map(Arc::new).collect())
    }

    fn decode(response: &EncodedResponse) -> pb::WatchResponse {
        let bytes = [response.head.encode_to_vec(), response.events.to_vec()].concat();
        pb::WatchResponse::decode(&bytes[..]).expect("a response")
    }

    #[test]
    fn a_response_in_two_parts_decodes_as_one() {
        let list = list(&[5, 300]);
        for prev_kv in [false, true] {
            let options = WatchOptions {
                prev_kv,
                ..WatchOptions::default()
            };
            let head = pb::WatchResponse {
                watch_id: 7,
                ..Default::default()
            };
            let events = encode_list(&list, options);
            let response = decode(&EncodedResponse { head, events });
            assert_eq!(response.watch_id, 7);
            let events = list.events().iter();
            let expected: Vec<_> = events.map(|event| convert::event(event, prev_kv)).collect();
            assert_eq!(response.events, expected);
            assert_eq!(response.events[0].prev_kv.is_some(), prev_kv);
        }
    }

    #[test]
    fn only_clients_that_want_fragments_get_them() {
        let list = list(&[BYTES_MAX / 2, BYTES_MAX / 3, BYTES_MAX, 1]);
        let sizes = |fragment| {
            let options = WatchOptions {
                fragment,
                ..WatchOptions::default()
            };
            let responses = encode_large(pb::WatchResponse::default(), &list, options, BYTES_MAX);
            let responses = responses.iter().map(decode);
            let describe = |response: pb::WatchResponse| (response.events.len(), response.fragment);
            responses.map(describe).collect::<Vec<_>>()
        };
        assert_eq!(sizes(false), [(4, false)]);
        assert_eq!(sizes(true), [(2, true), (1, true), (1, false)]);
    }
}
