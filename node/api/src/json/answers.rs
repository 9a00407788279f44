//! Turns the answer of a gRPC call into a JSON answer.
//!
//! JSON is made piece by piece, as fast as the client reads, so the pool that holds the gRPC answer sees the
//! client's progress. Only HTTP/1.1 needs the JSON of a whole message at once: clients such as etcd3gw and
//! Net::Etcd parse each chunk as a document.

use axum::body::Body;
use axum::http::Response;
use bytes::{Buf, Bytes};
use futures::{StreamExt, stream};
use http_body_util::BodyExt;
use raftery_replica::error::RequestError;
use raftery_replica::pool::STALL_MAX;
use tokio_util::sync::CancellationToken;
use tonic::{Code, Status};

use super::encode::{Encoder, Malformed, Pause};
use super::errors::{json_response, last_line, refusal, stream_refusal};
use super::requests::BAD_JSON;
use super::resources::Resources;
use super::schema::MessageType;
use crate::server::http1::Http1Link;
use crate::server::unread::{SMALL_ANSWER_BYTES_MAX, next_piece_bytes};

/// The most that a message of a stream grows by becoming JSON. Events with the shortest keys come close.
pub(super) const JSON_PER_MESSAGE_BYTE: usize = 7;
/// Size of the head of a gRPC message: a byte for the compression, and the length.
const HEAD_BYTES: usize = 5;
const LINE_START: &[u8] = b"{\"result\":";
const LINE_END: &[u8] = b"}\n";

/// How the messages of an answer are sent.
pub(super) struct Form {
    /// One document, instead of a line for each message.
    pub(super) is_unary: bool,
    /// With HTTP/1.1, each message is one chunk.
    pub(super) chunks: Option<(Http1Link, Resources)>,
}

/// The messages of one gRPC answer.
struct Answers {
    form: Form,
    message: MessageType,
    body: Body,
    /// Received bytes that aren't converted yet.
    arrived: Bytes,
    /// The message of which a part was returned.
    unfinished: Option<Encoder>,
    last_piece_bytes: usize,
    closing: CancellationToken,
}

/// Waits for the first message, since an error before it decides the HTTP status. A stream ends with an error once
/// `closing` is cancelled.
pub(super) async fn respond(
    answer: Response<Body>,
    message: MessageType,
    form: Form,
    closing: CancellationToken,
) -> Response<Body> {
    let status = Status::from_header_map(answer.headers());
    let mut answers = Answers {
        form,
        message,
        body: answer.into_body(),
        arrived: Bytes::new(),
        unfinished: None,
        last_piece_bytes: 0,
        closing,
    };
    let first = match status {
        Some(status) if status.code() != Code::Ok => Err(status),
        Some(_) | None => answers.next().await,
    };
    let is_unary = answers.form.is_unary;
    match first {
        Err(status) if is_unary || status.metadata().contains_key(BAD_JSON) => refusal(&status),
        Err(status) => stream_refusal(&status),
        Ok(None) => json_response(Body::empty()),
        // Without a chunk, clients that parse the first bytes to arrive would get only a part of a larger document.
        Ok(Some(whole))
            if is_unary
                && answers.unfinished.is_none()
                && whole.len() <= SMALL_ANSWER_BYTES_MAX =>
        {
            // The call would count as canceled unless its status is read.
            let _ = answers.receive().await;
            json_response(whole)
        }
        Ok(Some(first)) => json_response(answers.into_body(first)),
    }
}

impl Answers {
    fn into_body(self, first: Bytes) -> Body {
        let rest = stream::try_unfold(Some(self), |answers| async move {
            let Some(mut answers) = answers else {
                return Ok(None);
            };
            let is_between_lines = answers.unfinished.is_none() && !answers.form.is_unary;
            let closing = answers.closing.clone();
            let next = tokio::select! {
                next = answers.next() => next,
                () = closing.cancelled(), if is_between_lines => Err(RequestError::Stopped.into()),
            };
            match next {
                Ok(piece) => Ok(piece.map(|piece| (piece, Some(answers)))),
                Err(status) if is_between_lines => Ok(Some((last_line(&status).into(), None))),
                // This breaks off the answer, so that the client can't take it for complete.
                Err(status) => Err(status),
            }
        });
        Body::from_stream(stream::iter([Ok(first)]).chain(rest))
    }

    /// Returns the next piece of JSON. A piece never has parts of two messages.
    async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        if self.last_piece_bytes >= SMALL_ANSWER_BYTES_MAX {
            // Heartbeats must not wait for a client that reads as fast as this task converts.
            tokio::task::yield_now().await;
        }
        let mut piece = Vec::new();
        let is_line = !self.form.is_unary;
        let mut encoder = match self.unfinished.take() {
            Some(encoder) => encoder,
            None => {
                let Some(bytes) = self.next_length().await? else {
                    return Ok(None);
                };
                if let Some((link, resources)) = self.form.chunks.clone()
                    && let Some(chunk) = self.chunk(bytes, &link, &resources).await?
                {
                    self.last_piece_bytes = chunk.len();
                    return Ok(Some(chunk));
                }
                if is_line {
                    piece.extend_from_slice(LINE_START);
                }
                Encoder::begin(self.message, bytes, &mut piece)
            }
        };
        let bytes_max = next_piece_bytes(self.last_piece_bytes);
        loop {
            match encoder.write(&mut self.arrived, &mut piece, bytes_max)? {
                Pause::NeedsInput => {
                    self.receive_rest().await?;
                    continue;
                }
                Pause::OutputIsFull => self.unfinished = Some(encoder),
                Pause::Done if is_line => piece.extend_from_slice(LINE_END),
                Pause::Done => {}
            }
            self.last_piece_bytes = piece.len();
            return Ok(Some(piece.into()));
        }
    }

    /// Returns the whole JSON for a message of this size. A large one counts towards the pool of answers until it
    /// is sent. Returns `None` for a unary answer that the pool cannot hold now.
    async fn chunk(
        &mut self,
        bytes: usize,
        link: &Http1Link,
        resources: &Resources,
    ) -> Result<Option<Bytes>, Status> {
        let (message, is_unary) = (self.message, self.form.is_unary);
        let convert = if is_unary { document } else { line };
        if bytes <= SMALL_ANSWER_BYTES_MAX {
            return Ok(Some(convert(message, self.take(bytes).await?)?.into()));
        }
        let running = resources.handle.running_cell().get();
        let budget = &running.ok_or(RequestError::NotOpen)?.answers;
        let (pool, caller) = (&budget.memory, resources.caller);
        let most = (bytes * (1 + JSON_PER_MESSAGE_BYTE)) as u64;
        let memory = match is_unary {
            true if most > pool.counted_max() => None,
            // The gRPC answer holds memory of the same pool, so requests that waited here would block each other.
            true => pool.try_take(caller, most),
            false => Some(pool.take_within(caller, most, STALL_MAX).await?),
        };
        let Some(memory) = memory else {
            return Ok(None);
        };
        let encoded = self.take(bytes).await?;
        let (json, memory) = resources
            .convert(bytes, move || (convert(message, encoded), memory))
            .await?;
        let json = json?;
        if !is_unary {
            budget.check_size(json.len() as u64)?;
        }
        let memory = memory.shrink_to(json.len() as u64);
        Ok(Some(link.holding(json, memory)))
    }

    /// Returns the size of the next message, or `None` if the call has ended without an error.
    async fn next_length(&mut self) -> Result<Option<usize>, Status> {
        while self.arrived.len() < HEAD_BYTES {
            if !self.receive().await? {
                return Ok(None);
            }
        }
        // The gateway asks for no compression.
        self.arrived.advance(1);
        Ok(Some(self.arrived.get_u32() as usize))
    }

    async fn take(&mut self, bytes: usize) -> Result<Bytes, Status> {
        if self.arrived.len() >= bytes {
            return Ok(self.arrived.split_to(bytes));
        }
        let mut taken = Vec::with_capacity(bytes);
        loop {
            let fitting = self.arrived.len().min(bytes - taken.len());
            taken.extend_from_slice(&self.arrived.split_to(fitting));
            if taken.len() == bytes {
                return Ok(taken.into());
            }
            tokio::task::coop::consume_budget().await;
            self.receive_rest().await?;
        }
    }

    async fn receive_rest(&mut self) -> Result<(), Status> {
        if self.receive().await? {
            Ok(())
        } else {
            Err(Malformed.into())
        }
    }

    /// Appends the next bytes to `arrived`. Returns false at the end of a call that has succeeded.
    async fn receive(&mut self) -> Result<bool, Status> {
        // An idle stream must not keep the buffer of its last message.
        self.arrived = Bytes::copy_from_slice(&self.arrived);
        let Some(frame) = self.body.frame().await else {
            return Ok(false);
        };
        let frame = frame.map_err(|error| Status::unavailable(error.to_string()))?;
        match frame.into_data() {
            Ok(data) if self.arrived.is_empty() => self.arrived = data,
            Ok(data) => self.arrived = [&self.arrived[..], &data].concat().into(),
            Err(frame) => {
                let status = frame.trailers_ref().and_then(Status::from_header_map);
                return status
                    .filter(|status| status.code() != Code::Ok)
                    .map_or(Ok(false), Err);
            }
        }
        Ok(true)
    }
}

/// Returns the line of a stream for a whole message.
pub(super) fn line(message: MessageType, encoded: Bytes) -> Result<Vec<u8>, Malformed> {
    enclosed(LINE_START, message, encoded, LINE_END)
}

fn document(message: MessageType, encoded: Bytes) -> Result<Vec<u8>, Malformed> {
    enclosed(b"", message, encoded, b"")
}

fn enclosed(
    start: &[u8],
    message: MessageType,
    mut encoded: Bytes,
    end: &[u8],
) -> Result<Vec<u8>, Malformed> {
    let mut json = start.to_vec();
    let mut encoder = Encoder::begin(message, encoded.len(), &mut json);
    if encoder.write(&mut encoded, &mut json, usize::MAX)? != Pause::Done {
        return Err(Malformed);
    }
    json.extend_from_slice(end);
    json.shrink_to_fit();
    Ok(json)
}

impl From<Malformed> for Status {
    fn from(error: Malformed) -> Self {
        Self::internal(error.to_string())
    }
}
