//! The bytes of one connection, between its socket and the HTTP library.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use raftery_replica::memory::{ConnectionMemory, container_limit_bytes};
use raftery_tls::TlsStream;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio_util::either::Either;

use crate::server::authority::{AuthorityRepair, Next};
use crate::server::backlog::{Backlog, UNSENT_BYTES_MAX, limit_unsent};
use crate::server::frame_head::PREFACE as HTTP2_PREFACE;
use crate::server::gathered::Gathered;
use crate::server::head_timer::HeadTimer;
use crate::server::http1::Http1Link;
use crate::server::listener::Accepted;
use crate::server::pings::PingLimit;

pub(super) type Stream = Either<Accepted, Box<TlsStream<Accepted>>>;

/// A connection that offers no vectored writes. The HTTP/2 library then copies small answers into one buffer
/// and sends them with one TLS record and one system call. With vectored writes, each answer of 256
/// bytes or more would be a buffer of its own.
pub(super) struct Connection {
    pub(super) stream: Stream,
    /// Bytes that are read already and wait for the HTTP library, beginning with those of [`Connection::open`].
    pub(super) first: Bytes,
    /// Only with HTTP/2. Nearly all connections lose it with their first request.
    pub(super) repair: Option<Box<AuthorityRepair>>,
    /// Limits how often a client of the client port may send pings.
    pub(super) pings: Option<PingLimit>,
    pub(super) http1: Option<Http1Link>,
    pub(super) head_timer: Option<HeadTimer>,
    /// Only HTTP/2 uses it.
    gathered: Gathered,
    backlog: Option<Backlog>,
}

impl Connection {
    /// Waits until the client has sent the preface of HTTP/2 or something else, which is HTTP/1.1. The
    /// HTTP library would wait for ever.
    pub(super) async fn open(mut stream: Stream) -> io::Result<Self> {
        let mut first = [0; HTTP2_PREFACE.len()];
        let mut length = 0;
        while length < first.len() && HTTP2_PREFACE.starts_with(&first[..length]) {
            match stream.read(&mut first[length..]).await? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                read => length += read,
            }
        }
        Ok(Self {
            stream,
            first: Bytes::copy_from_slice(&first[..length]),
            repair: (first == *HTTP2_PREFACE).then(Box::default),
            pings: None,
            http1: None,
            head_timer: None,
            gathered: Gathered::new(),
            backlog: None,
        })
    }

    /// Bounds the data that waits in the kernel, if memory is limited. Only clients have `memory`.
    pub(super) fn bound_unsent(&mut self, memory: Option<Arc<ConnectionMemory>>) {
        let socket = socket(&self.stream);
        self.backlog = memory.map(|it| Backlog::new(it, socket));
        if self.backlog.is_none() && container_limit_bytes().is_some() {
            limit_unsent(socket, UNSENT_BYTES_MAX);
        }
    }

    /// Waits until some of so many bytes may be written, and returns how many.
    fn poll_allowance(&mut self, cx: &mut Context<'_>, bytes: usize) -> Poll<io::Result<usize>> {
        while let Some(backlog) = self.backlog.as_mut().filter(|_| bytes > 0) {
            if let allowed @ 1.. = backlog.allow(socket(&self.stream), bytes) {
                return Poll::Ready(Ok(allowed));
            }
            ready!(self.gathered.poll_send(&mut self.stream, cx))?;
            ready!(Pin::new(&mut self.stream).poll_flush(cx))?;
            ready!(backlog.poll_credit(socket(&self.stream), cx))?;
        }
        Poll::Ready(Ok(bytes))
    }

    fn poll_send(
        &mut self,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let bytes = slices.iter().map(|slice| slice.len()).sum();
        let allowed = ready!(self.poll_allowance(cx, bytes))?;
        let first = first_bytes(slices);
        let first = &first[..first.len().min(allowed)];
        match &self.http1 {
            None => self.gathered.poll_write(&mut self.stream, cx, first),
            Some(_) if allowed < bytes => Pin::new(&mut self.stream).poll_write(cx, first),
            Some(_) => Pin::new(&mut self.stream).poll_write_vectored(cx, slices),
        }
    }

    fn poll_write_slices(
        &mut self,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.note_write();
        let written = self.poll_send(cx, slices);
        if let Some(backlog) = &mut self.backlog {
            backlog.on_write(&written);
        }
        written
    }

    fn note_read(&self) {
        if let Some(timer) = &self.head_timer {
            timer.note_read();
        }
    }

    fn note_write(&self) {
        if let Some(timer) = &self.head_timer {
            timer.note_write();
        }
    }

    fn poll_stream(&mut self, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let filled = buf.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(cx, buf))?;
        self.note_read();
        if let Some(pings) = &mut self.pings
            && pings.exceeds(&buf.filled()[filled..])
        {
            // The connection ends in any case, so it doesn't matter whether the client gets the reason.
            let sent = self.gathered.poll_send(&mut self.stream, cx);
            if let (Poll::Ready(Ok(())), Some(goaway)) = (sent, pings.goaway()) {
                let _ = Pin::new(&mut self.stream).poll_write(cx, &goaway);
            }
            return Poll::Ready(Err(io::Error::other("too many pings")));
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let connection = &mut *self;
        while connection.first.is_empty() {
            let Some(repair) = &mut connection.repair else {
                return connection.poll_stream(cx, buf);
            };
            match repair.advance()? {
                Next::Pass(bytes) => connection.first = bytes,
                Next::Finish(bytes) => (connection.first, connection.repair) = (bytes, None),
                Next::Yield => {
                    cx.waker().wake_by_ref();
                    return Poll::Pending;
                }
                Next::Read => {
                    // The library's buffer only lends its room.
                    let filled = buf.filled().len();
                    ready!(connection.poll_stream(cx, buf))?;
                    match (&buf.filled()[filled..], &mut connection.repair) {
                        ([], _) | (_, None) => return Poll::Ready(Ok(())),
                        (read, Some(repair)) => repair.push(read),
                    }
                    buf.set_filled(filled);
                }
            }
        }
        connection.note_read();
        let length = connection.first.len().min(buf.remaining());
        buf.put_slice(&connection.first.split_to(length));
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = self.poll_write_slices(cx, &[io::IoSlice::new(bytes)]);
        if let Some(pings) = &mut self.pings {
            let is_complete = matches!(written, Poll::Ready(Ok(all)) if all == bytes.len());
            pings.on_write(bytes.len(), is_complete);
        }
        written
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if self.http1.is_none() {
            return self.poll_write(cx, first_bytes(slices));
        }
        let written = ready!(self.poll_write_slices(cx, slices));
        self.http1.iter().for_each(Http1Link::note_progress);
        Poll::Ready(written)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self {
            stream,
            gathered,
            backlog,
            ..
        } = &mut *self;
        let flushed = gathered.poll_flush(stream, cx);
        if let Some(backlog) = backlog {
            backlog.on_flush(socket(stream), cx, flushed.is_ready());
        }
        flushed
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self {
            stream,
            gathered,
            backlog,
            ..
        } = &mut *self;
        ready!(gathered.poll_send(stream, cx))?;
        if let Some(backlog) = backlog {
            ready!(Pin::new(&mut *stream).poll_flush(cx))?;
            ready!(backlog.poll_close(socket(stream), cx))?;
        }
        Pin::new(stream).poll_shutdown(cx)
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        if let Some(backlog) = &self.backlog {
            backlog.on_drop(socket(&self.stream));
        }
    }
}

fn socket(stream: &Stream) -> &Accepted {
    match stream {
        Either::Left(socket) => socket,
        Either::Right(tls) => tls.get_ref().0,
    }
}

fn first_bytes<'a>(slices: &'a [io::IoSlice<'_>]) -> &'a [u8] {
    let first = slices.iter().find(|slice| !slice.is_empty());
    first.map_or(&[], |slice| slice)
}
