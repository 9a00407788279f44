//! Keeps the HTTP/2 library from closing a connection that sends many small messages.
//!
//! The library charges each unread DATA frame below 256 bytes to a budget of half the connection's window, and closes
//! the connection when that is used up. This allows about 2,000 frames, while the window invites 70,000 keep-alives,
//! and Go sends a frame for each. hyper has no setting for the budget, and a larger one would cost memory for each frame.
//!
//! So only [`FRAMES_PER_ROUND`] small frames pass at a time. Then the unread frames are taken out of the library.
//! Until that is done, further small frames are merged into ones that cost no budget, and all other frames pass. If
//! the services read nothing, the window fills and the client waits.

use std::collections::BTreeMap;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{BufMut, Bytes, BytesMut};
use futures::FutureExt;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::oneshot;
use tokio_util::task::AbortOnDropHandle;

use crate::server::frame_head::{
    CONTINUATION, DATA, END_HEADERS, END_STREAM, FrameScanner, HEAD_BYTES, HEADERS, Head, PADDED,
    PAYLOAD_BYTES_MAX, PREFACE,
};
use crate::server::overload::next_turn;
use crate::server::unread_frames::RequestBodies;

/// Frames with so many bytes cost no budget.
const FREE_BYTES_MIN: usize = 256;
/// A quarter of the budget, so that it doesn't matter if a round misses requests that have only just begun.
const FRAMES_PER_ROUND: usize = 512;
/// Frames up to this size are merged. A larger one gives back more budget than the small one before it costs.
const MERGED_BYTES_MAX: usize = 4 << 10;
/// Limit on the streams with merged bytes. The client chooses their IDs, and the library hasn't checked them yet.
const MERGED_STREAMS_MAX: usize = 2_048;
/// Under overload, a connection ends its turn after the read that completes so many requests. The others wait in the
/// socket, where they take far less memory than as queued tasks, which no pool counts.
const REQUESTS_PER_TURN: usize = 16;

/// Decides which bytes of a connection the library may have.
struct Gate {
    scanner: FrameScanner,
    /// The small frames that may still pass in this round.
    allowance: usize,
    /// The requests that have passed since the last check for overload.
    requests: usize,
    /// Bytes that have arrived and not passed.
    input: BytesMut,
    /// For each stream, payloads that are together smaller than [`FREE_BYTES_MIN`].
    merged: BTreeMap<[u8; 4], Vec<u8>>,
    /// No other frame may come between the frames of a block of headers.
    is_within_headers: bool,
}

impl Gate {
    fn new() -> Self {
        Self {
            scanner: FrameScanner::after(PREFACE.len()),
            allowance: FRAMES_PER_ROUND,
            requests: 0,
            input: BytesMut::new(),
            merged: BTreeMap::new(),
            is_within_headers: false,
        }
    }

    /// The gate closes at the end of the last small frame of a round.
    fn is_open(&self) -> bool {
        self.allowance > 0 || self.scanner.payload_left() > 0
    }

    /// Returns how many of the next bytes pass before the gate closes.
    fn admit(&mut self, bytes: &[u8]) -> usize {
        let mut rest = bytes;
        while self.allowance > 0
            && let Some(head) = self.scanner.next_head(&mut rest)
        {
            let is_small = head.kind == DATA
                && head.flags & END_STREAM == 0
                && (head.payload_bytes < FREE_BYTES_MIN || head.flags & PADDED != 0);
            self.requests += usize::from(head.kind == HEADERS);
            self.allowance -= usize::from(is_small);
        }
        self.scanner.skip_payload(&mut rest);
        bytes.len() - rest.len()
    }

    /// Returns the next bytes of `input` that may pass. There are none if more must arrive first.
    fn next_bytes(&mut self) -> io::Result<Bytes> {
        if !self.is_open() {
            return self.merge();
        }
        let mut input = std::mem::take(&mut self.input);
        let admitted = input.split_to(self.admit(&input));
        if !input.is_empty() {
            self.input = input;
        }
        Ok(admitted.freeze())
    }

    /// Takes the complete frames of `input` while the gate is closed.
    fn merge(&mut self) -> io::Result<Bytes> {
        let mut output = BytesMut::new();
        while let Some(head) = Head::read(&self.input) {
            if head.payload_bytes > PAYLOAD_BYTES_MAX {
                return Err(io::Error::other("a frame of HTTP/2 is too large"));
            }
            if self.input.len() < HEAD_BYTES + head.payload_bytes {
                break;
            }
            let frame = self.input.split_to(HEAD_BYTES + head.payload_bytes);
            self.requests += usize::from(head.kind == HEADERS);
            let is_merged = (head.kind, head.flags) == (DATA, 0)
                && head.payload_bytes <= MERGED_BYTES_MAX
                && !self.is_within_headers
                && (self.merged.len() < MERGED_STREAMS_MAX
                    || self.merged.contains_key(&head.stream));
            if is_merged {
                let payload = self.merged.entry(head.stream).or_default();
                payload.extend_from_slice(&frame[HEAD_BYTES..]);
                if payload.len() < FREE_BYTES_MIN {
                    continue;
                }
            }
            if let Some(payload) = self.merged.remove(&head.stream) {
                put_data(&mut output, head.stream, &payload);
            }
            if !is_merged {
                output.put(frame);
                self.is_within_headers =
                    matches!(head.kind, HEADERS | CONTINUATION) && head.flags & END_HEADERS == 0;
            }
        }
        Ok(output.freeze())
    }

    /// Begins the next round, whose first frames are the merged ones.
    fn reopen(&mut self) {
        let mut input = BytesMut::new();
        for (stream, payload) in std::mem::take(&mut self.merged) {
            put_data(&mut input, stream, &payload);
        }
        input.put(&mut self.input);
        (self.input, self.allowance) = (input, FRAMES_PER_ROUND);
    }
}

fn put_data(output: &mut BytesMut, stream: [u8; 4], payload: &[u8]) {
    let head = Head {
        payload_bytes: payload.len(),
        kind: DATA,
        flags: 0,
        stream,
    };
    if !payload.is_empty() {
        output.put_slice(&head.encode());
        output.put_slice(payload);
    }
}

/// A connection whose small frames reach the library in rounds.
pub(super) struct Paced<T> {
    stream: T,
    /// `None` for HTTP/1.
    bodies: Option<RequestBodies>,
    gate: Gate,
    /// Bytes that have passed the gate, and wait for the library.
    passed: Bytes,
    /// Takes the unread frames while the gate is closed. A task of its own runs after the library has handed out the
    /// requests that it has read.
    taking: Option<AbortOnDropHandle<()>>,
    /// Under overload, nothing more is read before this turn.
    turn: Option<oneshot::Receiver<()>>,
}

impl<T> Paced<T> {
    pub(super) fn new(stream: T, bodies: Option<RequestBodies>) -> Self {
        Self {
            stream,
            bodies,
            gate: Gate::new(),
            passed: Bytes::new(),
            taking: None,
            turn: None,
        }
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for Paced<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Self {
            stream,
            bodies,
            gate,
            passed,
            taking,
            turn,
        } = &mut *self;
        let Some(bodies) = bodies else {
            return Pin::new(stream).poll_read(cx, buf);
        };
        while passed.is_empty() {
            if !gate.is_open() && !gate.is_within_headers {
                let start = || AbortOnDropHandle::new(tokio::spawn(bodies.clone().take_unread()));
                if taking.get_or_insert_with(start).poll_unpin(cx).is_ready() {
                    *taking = None;
                    gate.reopen();
                }
            }
            if !gate.input.is_empty() {
                *passed = gate.next_bytes()?;
                if !passed.is_empty() {
                    break;
                }
            }
            if gate.requests >= REQUESTS_PER_TURN {
                (gate.requests, *turn) = (0, next_turn());
            }
            if let Some(next) = turn {
                let _ = ready!(next.poll_unpin(cx));
                *turn = None;
            }
            let filled = buf.filled().len();
            ready!(Pin::new(&mut *stream).poll_read(cx, buf))?;
            // Nearly all bytes pass here, without a copy.
            let read = &buf.filled()[filled..];
            let admitted = gate.admit(read);
            let is_answer = admitted > 0 || read.is_empty();
            gate.input.extend_from_slice(&read[admitted..]);
            buf.set_filled(filled + admitted);
            if is_answer {
                return Poll::Ready(Ok(()));
            }
        }
        buf.put_slice(&passed.split_to(passed.len().min(buf.remaining())));
        Poll::Ready(Ok(()))
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for Paced<T> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, slices)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod small_frames_test;
