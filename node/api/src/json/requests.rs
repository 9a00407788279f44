//! Turns the body of a JSON request into the body of a gRPC request.
//!
//! Nothing is read before the entrance asks for a message. So a JSON call has its place and its deadline before it
//! takes memory.

use std::sync::Arc;
use std::task::Poll;

use axum::body::{Body, HttpBody};
use bytes::{Buf, Bytes};
use futures::stream;
use http_body_util::BodyExt;
use raftery_replica::pool::{Held, InTransit, Transfer};
use tonic::metadata::MetadataValue;
use tonic::{Code, Status};

use super::boundary::Boundary;
use super::decode::decode;
use super::resources::Resources;
use super::schema::MessageType;
use super::syntax::is_space;
use crate::methods::message_bytes_max;
use crate::server::framing::grpc_frame_head;
use crate::server::request_body::{REQUEST_STALL_MAX, late};

/// The metadata that marks the error for a document that is no valid request.
pub(super) const BAD_JSON: &str = "bad-json";
/// A document may be so many times as large as a gRPC message. Base64 adds a third, and some clients escape each `/`.
const TEXT_PER_MESSAGE_BYTE: usize = 3;
/// Documents up to this size take nothing from the pool, like small gRPC messages.
const SMALL_BYTES_MAX: usize = 8 << 10;

/// The documents in the body of one request.
pub(super) struct Requests {
    resources: Resources,
    message: MessageType,
    body: Body,
    is_http1: bool,
    /// Bytes that have arrived after the last document.
    arrived: Bytes,
    has_ended: bool,
}

/// The text of a document, and its memory if it is large.
#[derive(Default)]
struct Document {
    text: Vec<u8>,
    memory: Option<Held>,
}

impl Requests {
    pub(super) fn new(
        resources: Resources,
        message: MessageType,
        body: Body,
        is_http1: bool,
    ) -> Self {
        Self {
            resources,
            message,
            body,
            is_http1,
            arrived: Bytes::new(),
            has_ended: false,
        }
    }

    /// Returns a body with the first document, or with an empty message if there is none.
    pub(super) fn into_only(mut self) -> Body {
        Body::from_stream(stream::once(async move {
            match self.next().await? {
                Some(frame) => Ok(frame),
                None => grpc_frame_head(0).map(|head| Bytes::copy_from_slice(&head)),
            }
        }))
    }

    /// Returns a body with all documents. Between two of them, it may be idle for days.
    pub(super) fn into_stream(self) -> Body {
        let next = |(mut requests, is_first): (Self, bool)| async move {
            match requests.next().await {
                Ok(Some(frame)) => Ok(Some((frame, (requests, false)))),
                Ok(None) if is_first => Err(bad_json("the request is empty: send a JSON object")),
                Ok(None) => Ok(None),
                // As in etcd, the answers to the earlier documents go on.
                Err(status) if !is_first && status.code() == Code::InvalidArgument => Ok(None),
                Err(status) => Err(status),
            }
        };
        Body::from_stream(stream::try_unfold((self, true), next))
    }

    /// Returns the next document as a gRPC frame. The entrance limits its size, and reserves memory for it.
    async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        let Some(document) = self.next_document().await? else {
            return Ok(None);
        };
        let (message, bytes) = (self.message, document.text.len());
        let frame = self
            .resources
            .convert(bytes, move || document.into_frame(message));
        frame.await?.map(Some)
    }

    async fn next_document(&mut self) -> Result<Option<Document>, Status> {
        loop {
            let spaces = self
                .arrived
                .iter()
                .take_while(|byte| is_space(**byte))
                .count();
            self.arrived.advance(spaces);
            if !self.arrived.is_empty() {
                break;
            }
            if !self.receive().await? {
                return Ok(None);
            }
        }
        let transfer = Arc::<Transfer>::default();
        let document = InTransit::new(Arc::clone(&transfer), Document::default());
        let mut boundary = Boundary::default();
        loop {
            let end = boundary.find(&self.arrived);
            let piece = self.arrived.split_to(end.unwrap_or(self.arrived.len()));
            let append = |document: &mut Document| {
                Poll::Ready(document.append(&piece, &self.resources, &transfer))
            };
            let Some(Poll::Ready(appended)) = document.advance(append) else {
                return Err(late());
            };
            appended?;
            drop(piece);
            if end.is_some() || !self.receive_in_time().await? {
                return document.finish().ok_or_else(late).map(Some);
            }
        }
    }

    async fn receive_in_time(&mut self) -> Result<bool, Status> {
        let received = tokio::time::timeout(REQUEST_STALL_MAX, self.receive()).await;
        received.map_err(|_| late())?
    }

    /// Replaces `arrived` by the next bytes. Returns false at the end of the request.
    async fn receive(&mut self) -> Result<bool, Status> {
        self.arrived = Bytes::new();
        while !self.has_ended && self.arrived.is_empty() {
            match self.body.frame().await {
                Some(Ok(frame)) => self.arrived = frame.into_data().unwrap_or_default(),
                Some(Err(error)) => return Err(Status::invalid_argument(error.to_string())),
                None => self.has_ended = true,
            }
        }
        Ok(!self.has_ended)
    }
}

impl Drop for Requests {
    /// Reads and discards the rest of the request. Otherwise HTTP/1 would close the connection, and a client that
    /// is still sending would lose the answer.
    fn drop(&mut self) {
        if self.is_http1
            && !self.has_ended
            && !self.body.is_end_stream()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            let mut body = std::mem::take(&mut self.body);
            runtime.spawn(async move {
                let discard = async { while let Some(Ok(_)) = body.frame().await {} };
                let _ = tokio::time::timeout(REQUEST_STALL_MAX, discard).await;
            });
        }
    }
}

impl Document {
    fn append(
        &mut self,
        piece: &[u8],
        resources: &Resources,
        transfer: &Arc<Transfer>,
    ) -> Result<(), Status> {
        let bytes = self.text.len() + piece.len();
        let bytes_max = TEXT_PER_MESSAGE_BYTE * message_bytes_max(resources.handle.config());
        if bytes > bytes_max {
            return Err(Status::resource_exhausted(format!(
                "grpc: received message larger than max (more than {bytes_max} bytes of JSON)"
            )));
        }
        if bytes > SMALL_BYTES_MAX && (self.memory.is_none() || bytes > self.text.capacity()) {
            let capacity = bytes.next_power_of_two().min(bytes_max);
            self.memory = None;
            let memory = resources
                .requests
                .take_now(resources.caller, capacity as u64)?;
            memory.depends_on(transfer);
            self.memory = Some(memory);
            self.text.reserve_exact(capacity - self.text.len());
        }
        self.text.extend_from_slice(piece);
        Ok(())
    }

    fn into_frame(self, message: MessageType) -> Result<Bytes, Status> {
        let mut frame = grpc_frame_head(0)?.to_vec();
        let head_bytes = frame.len();
        decode(message, &self.text, &mut frame).map_err(|error| bad_json(&error.0))?;
        let head = grpc_frame_head(frame.len() - head_bytes)?;
        frame[..head_bytes].copy_from_slice(&head);
        frame.shrink_to_fit();
        Ok(frame.into())
    }
}

fn bad_json(message: &str) -> Status {
    let mut status = Status::invalid_argument(message);
    status
        .metadata_mut()
        .insert(BAD_JSON, MetadataValue::from_static("true"));
    status
}
