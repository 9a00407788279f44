//! Joins the writes between two flushes.
//!
//! The HTTP/2 library writes a frame of more than 1 KiB in two parts. Each would be a system call, a TLS record and
//! a packet, and would wake the client. With several threads, each finished call also makes its connection run next,
//! which would send every answer alone.

use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use bytes::{Buf, BytesMut};
use tokio::io::AsyncWrite;
use tokio::runtime::{Handle, RuntimeFlavor};

/// A frame of the usual largest size, and some small ones.
const GATHERED_BYTES_MAX: usize = 18 << 10;

/// Bytes that the library has written and the stream hasn't taken. An idle connection has no buffer.
pub(super) struct Gathered {
    bytes: BytesMut,
    has_several_threads: bool,
    /// Whether bytes were added since the last attempt to flush.
    has_grown: bool,
}

impl Gathered {
    pub(super) fn new() -> Self {
        Self {
            bytes: BytesMut::new(),
            has_several_threads: Handle::current().runtime_flavor() == RuntimeFlavor::MultiThread,
            has_grown: false,
        }
    }

    pub(super) fn poll_write(
        &mut self,
        stream: &mut (impl AsyncWrite + Unpin),
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.bytes.len() + bytes.len() > GATHERED_BYTES_MAX {
            ready!(self.poll_send(stream, cx))?;
        }
        if bytes.len() > GATHERED_BYTES_MAX {
            return Pin::new(stream).poll_write(cx, bytes);
        }
        self.bytes.extend_from_slice(bytes);
        self.has_grown = true;
        Poll::Ready(Ok(bytes.len()))
    }

    /// Lets the thread run its other tasks first, for as long as they add answers and there is room. No timer is used.
    pub(super) fn poll_flush(
        &mut self,
        stream: &mut (impl AsyncWrite + Unpin),
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        let has_room = self.bytes.len() < GATHERED_BYTES_MAX / 2;
        if std::mem::take(&mut self.has_grown) && self.has_several_threads && has_room {
            ready!(pin!(tokio::task::yield_now()).poll(cx));
        }
        ready!(self.poll_send(stream, cx))?;
        Pin::new(stream).poll_flush(cx)
    }

    /// Passes all bytes to the stream, without flushing it.
    pub(super) fn poll_send(
        &mut self,
        stream: &mut (impl AsyncWrite + Unpin),
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        while !self.bytes.is_empty() {
            match ready!(Pin::new(&mut *stream).poll_write(cx, &self.bytes))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.bytes.advance(written),
            }
        }
        self.bytes = BytesMut::new();
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use futures::FutureExt;
    use tokio::io::{AsyncReadExt, duplex};

    use super::*;

    #[tokio::test]
    async fn bytes_arrive_in_order_however_slowly_they_are_read() {
        let (mut near, mut far) = duplex(1_000);
        let all: Vec<u8> = (0..200_000_u32).map(|at| (at % 251) as u8).collect();
        let write = async {
            let (mut gathered, mut rest) = (Gathered::new(), &all[..]);
            for length in [9, 1_024, 15_000, 4_000, 40_000].into_iter().cycle() {
                let part = &rest[..length.min(rest.len())];
                let written = poll_fn(|cx| gathered.poll_write(&mut near, cx, part)).await;
                rest = &rest[written.unwrap()..];
                assert!(gathered.bytes.len() <= GATHERED_BYTES_MAX);
                if rest.is_empty() {
                    break;
                }
            }
            poll_fn(|cx| gathered.poll_send(&mut near, cx))
                .await
                .unwrap();
            assert_eq!(gathered.bytes.capacity(), 0);
            drop(near);
        };
        let mut arrived = Vec::new();
        tokio::join!(write, far.read_to_end(&mut arrived))
            .1
            .unwrap();
        assert!(arrived == all);
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_flush_waits_only_while_answers_are_added() {
        let (mut gathered, mut sent) = (Gathered::new(), Vec::new());
        for _ in 0..3 {
            poll_fn(|cx| gathered.poll_write(&mut sent, cx, b"a")).now_or_never();
            poll_fn(|cx| gathered.poll_flush(&mut sent, cx)).now_or_never();
        }
        assert!(sent.is_empty());
        poll_fn(|cx| gathered.poll_flush(&mut sent, cx)).now_or_never();
        assert_eq!(sent, b"aaa");
    }

    #[tokio::test]
    async fn both_parts_of_a_frame_wait_for_the_flush() {
        let (mut gathered, mut sent) = (Gathered::new(), Vec::new());
        for part in [&[1; 1_024][..], &[2; 15_369]] {
            poll_fn(|cx| gathered.poll_write(&mut sent, cx, part)).now_or_never();
        }
        assert!(sent.is_empty());
        poll_fn(|cx| gathered.poll_send(&mut sent, cx)).now_or_never();
        assert_eq!(sent.len(), 9 + (16 << 10));
    }
}
