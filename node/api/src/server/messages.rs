//! Receives the gRPC messages of clients. Services get only messages that are whole, unpacked and within the
//! limits.
//!
//! A large message takes its memory from a pool as soon as its length is known. If there is none, the call is
//! refused. It can't wait: its unread bytes would fill the connection's window, and keep the calls that have
//! memory from getting theirs.

use std::sync::Arc;
use std::task::Poll;

use axum::body::Body;
use bytes::Bytes;
use futures::stream;
use http_body_util::BodyExt;
use raftery_replica::caller::Caller;
use raftery_replica::grpc_status::for_resuming;
use raftery_replica::metrics::Metrics;
use raftery_replica::pool::{Held, InTransit, Pool};
use tonic::Status;

use crate::server::framing::grpc_frame_head;
use crate::server::gzip::Unpacker;
use crate::server::request_body::{REQUEST_STALL_MAX, late};

/// Size of the head of a gRPC message: a byte for the compression, and the length.
pub(crate) const HEAD_BYTES: usize = 5;
/// Messages up to this size take nothing from the pool, so that they succeed whatever others send.
const SMALL_BYTES_MAX: usize = 8 << 10;

/// What all calls on the client port share for their requests.
#[derive(Clone)]
pub(crate) struct Reception {
    pub(crate) memory: Arc<Pool>,
    unpacker: Unpacker,
}

impl Reception {
    pub(crate) fn new(memory: Arc<Pool>, metrics: &Metrics) -> Self {
        Self {
            memory,
            unpacker: Unpacker::new(metrics),
        }
    }

    /// Begins to receive messages of up to `bytes_max`, before and after unpacking.
    pub(crate) fn messages(
        &self,
        caller: Caller,
        body: Body,
        bytes_max: usize,
        is_gzip: bool,
    ) -> Messages {
        Messages {
            reception: self.clone(),
            caller,
            body,
            bytes_max,
            is_gzip,
            arrived: Bytes::new(),
        }
    }
}

/// A message with its head, and its memory if it is large.
#[derive(Default)]
pub(crate) struct Message {
    pub(crate) frame: Bytes,
    pub(crate) memory: Option<Held>,
}

impl Message {
    pub(crate) fn content(&self) -> &[u8] {
        self.frame.get(HEAD_BYTES..).unwrap_or_default()
    }
}

pub(crate) struct Messages {
    reception: Reception,
    caller: Caller,
    body: Body,
    bytes_max: usize,
    is_gzip: bool,
    /// What has arrived after the last message.
    arrived: Bytes,
}

impl Messages {
    /// Returns the message of a unary request once the request has ended. Anything after the message is
    /// ignored. Without a message, the frame is empty.
    pub(crate) async fn only(mut self) -> Result<Message, Status> {
        if !self.receive_in_time().await? {
            return Ok(Message::default());
        }
        let Message { frame, memory } = self.next().await?;
        let waiting = Self::in_transit(frame, memory);
        while self.receive_in_time().await? {}
        let (frame, memory) = waiting.finish().ok_or_else(late)?;
        Ok(Message { frame, memory })
    }

    /// Returns the body for a stream of requests. Between two messages, it may be idle for days.
    pub(crate) fn into_stream(self) -> Body {
        let next = |(mut messages, previous): (Self, Option<Held>)| async move {
            // The service has decoded the previous message when it asks for the next one.
            drop(previous);
            if messages.arrived.is_empty() && !messages.receive().await? {
                return Ok(None);
            }
            let Message { frame, memory } = messages.next().await.map_err(for_resuming)?;
            Ok::<_, Status>(Some((frame, (messages, memory))))
        };
        Body::from_stream(stream::try_unfold((self, None), next))
    }

    /// Completes the message whose first bytes have arrived.
    async fn next(&mut self) -> Result<Message, Status> {
        while self.arrived.len() < HEAD_BYTES {
            let first = std::mem::take(&mut self.arrived);
            self.receive_rest().await?;
            self.arrived = [first, std::mem::take(&mut self.arrived)].concat().into();
        }
        let [flag, length @ ..]: [u8; HEAD_BYTES] =
            *self.arrived.first_chunk().expect("the head has arrived");
        let (bytes, bytes_max) = (u32::from_be_bytes(length) as usize, self.bytes_max);
        if bytes > bytes_max {
            // The error of Go's gRPC library, which etcd's clients recognise.
            return Err(Status::resource_exhausted(format!(
                "grpc: received message larger than max ({bytes} vs. {bytes_max})"
            )));
        }
        let message = self.assemble(bytes).await?;
        match flag {
            0 => Ok(message),
            1 if self.is_gzip => self.unpack(message).await,
            1 => Err(Status::internal(
                "grpc: compressed flag set with identity or empty encoding",
            )),
            _ => Err(Status::internal(format!(
                "grpc: received unexpected payload format {flag}"
            ))),
        }
    }

    async fn assemble(&mut self, content_bytes: usize) -> Result<Message, Status> {
        let memory = self.reserve(content_bytes)?;
        let mut missing = HEAD_BYTES + content_bytes;
        if self.arrived.len() >= missing {
            let frame = self.arrived.split_to(missing);
            return Ok(Message { frame, memory });
        }
        let incomplete = Self::in_transit(Vec::with_capacity(missing), memory);
        loop {
            let piece = self.arrived.split_to(missing.min(self.arrived.len()));
            missing -= piece.len();
            let appended = incomplete.advance(|(frame, _)| {
                frame.extend_from_slice(&piece);
                Poll::Ready(())
            });
            if missing == 0 || appended.is_none() {
                let (frame, memory) = incomplete.finish().ok_or_else(late)?;
                let frame = frame.into();
                return Ok(Message { frame, memory });
            }
            self.receive_rest().await?;
        }
    }

    async fn unpack(&mut self, packed: Message) -> Result<Message, Status> {
        let content = packed.frame.slice(HEAD_BYTES..);
        let unpacker = &self.reception.unpacker;
        let unpacked = unpacker.unpack(self.caller, &[0; HEAD_BYTES], content, self.bytes_max);
        let mut frame = unpacked.await?;
        drop(packed);
        let bytes = frame.len() - HEAD_BYTES;
        frame[..HEAD_BYTES].copy_from_slice(&grpc_frame_head(bytes)?);
        Ok(Message {
            frame: frame.into(),
            memory: self.reserve(bytes)?,
        })
    }

    fn reserve(&self, bytes: usize) -> Result<Option<Held>, Status> {
        if bytes <= SMALL_BYTES_MAX {
            return Ok(None);
        }
        let memory = &self.reception.memory;
        Ok(Some(memory.take_now(self.caller, bytes as u64)?))
    }

    /// Keeps `bytes` where the pool can drop them if the client sends nothing more.
    fn in_transit<T: Send + 'static>(
        bytes: T,
        memory: Option<Held>,
    ) -> InTransit<(T, Option<Held>)> {
        let transfer = Arc::default();
        if let Some(memory) = &memory {
            memory.depends_on(&transfer);
        }
        InTransit::new(transfer, (bytes, memory))
    }

    async fn receive_rest(&mut self) -> Result<(), Status> {
        match self.receive_in_time().await? {
            true => Ok(()),
            false => Err(Status::internal("the request ends within a message")),
        }
    }

    async fn receive_in_time(&mut self) -> Result<bool, Status> {
        let received = tokio::time::timeout(REQUEST_STALL_MAX, self.receive()).await;
        received.map_err(|_| late())?
    }

    /// Replaces `arrived` by the next bytes. Returns false at the end of the request.
    async fn receive(&mut self) -> Result<bool, Status> {
        while let Some(frame) = self.body.frame().await {
            let frame = frame.map_err(|error| Status::from_error(error.into_inner()))?;
            self.arrived = frame.into_data().unwrap_or_default();
            if !self.arrived.is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

#[cfg(test)]
mod messages_test;
