//! Limits how often clients may send HTTP/2 pings (`--grpc-keepalive-min-time`).
//!
//! Clients also send pings to measure the connection while they receive data. So pings count only if
//! nothing was sent to the client since the last one. gRPC's servers have the same rule.

use std::time::{Duration, Instant};

use crate::server::frame_head::{FrameScanner, HEADERS, PING};

const ACKNOWLEDGEMENT: u8 = 1;
/// The size of an answered ping, which is the largest frame that isn't an answer to a request.
const PING_BYTES: usize = 17;
/// Pings that may come too early before the connection is closed, as in gRPC's servers.
const EARLY_PINGS_MAX: u32 = 2;

/// The header of a GOAWAY frame with 22 bytes, and the error `ENHANCE_YOUR_CALM` with gRPC's reason for it.
const GOAWAY_HEADER: &[u8] = b"\x00\x00\x16\x07\x00\x00\x00\x00\x00";
const TOO_MANY_PINGS: &[u8] = b"\x00\x00\x00\x0btoo_many_pings";
/// The first bit of a stream's ID is reserved.
const STREAM_ID_MASK: u32 = u32::MAX >> 1;

/// Counts the pings in what a client sends.
pub(crate) struct PingLimit {
    interval_min: Duration,
    scanner: FrameScanner,
    last_ping: Option<Instant>,
    early_pings: u32,
    /// The highest ID of a stream that the client has opened.
    last_stream: u32,
    /// The HTTP library has written only a part of what it wants to send.
    is_within_write: bool,
}

impl PingLimit {
    pub(crate) fn new(interval_min: Duration) -> Self {
        Self {
            interval_min,
            scanner: FrameScanner::after(0),
            last_ping: None,
            early_pings: 0,
            last_stream: 0,
            is_within_write: false,
        }
    }

    /// Takes the next bytes that the client has sent, from the first frame on. Returns true if it sends
    /// too many pings.
    pub(crate) fn exceeds(&mut self, bytes: &[u8]) -> bool {
        (0..self.count_pings(bytes)).any(|_| self.on_ping(Instant::now()))
    }

    /// Returns the frame that tells the client why its connection is closed, so that it sends fewer pings.
    /// Returns `None` if the frame would land inside another one.
    ///
    /// GOAWAY promises that no stream after the one that it names was processed. gRPC's clients send those
    /// calls again without asking, even writes.
    pub(crate) fn goaway(&self) -> Option<Vec<u8>> {
        let last_stream = self.last_stream.to_be_bytes();
        (!self.is_within_write).then(|| [GOAWAY_HEADER, &last_stream, TOO_MANY_PINGS].concat())
    }

    /// Notes that bytes are sent to the client, and whether the socket has taken all of them.
    pub(crate) fn on_write(&mut self, bytes: usize, is_complete: bool) {
        self.is_within_write = !is_complete;
        if bytes > PING_BYTES {
            self.last_ping = None;
            self.early_pings = 0;
        }
    }

    fn on_ping(&mut self, now: Instant) -> bool {
        let is_early = |last: Instant| now.duration_since(last) < self.interval_min;
        self.early_pings += u32::from(self.last_ping.is_some_and(is_early));
        self.last_ping = Some(now);
        self.early_pings > EARLY_PINGS_MAX
    }

    /// Reads the frame headers in `bytes`, which may begin and end anywhere.
    fn count_pings(&mut self, mut bytes: &[u8]) -> usize {
        let mut pings = 0;
        while let Some(head) = self.scanner.next_head(&mut bytes) {
            if head.kind == HEADERS {
                let stream = u32::from_be_bytes(head.stream) & STREAM_ID_MASK;
                self.last_stream = self.last_stream.max(stream);
            }
            pings += usize::from(head.kind == PING && head.flags & ACKNOWLEDGEMENT == 0);
        }
        pings
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A frame of this kind with a payload of so many bytes.
    fn frame(kind: u8, flags: u8, payload: u8) -> Vec<u8> {
        let head = [0, 0, payload, kind, flags, 0, 0, 0, 0];
        [&head[..], &vec![PING; payload.into()]].concat()
    }

    #[test]
    fn pings_are_found_wherever_the_bytes_are_split() {
        let frames = [
            frame(1, 4, 30),
            frame(PING, 0, 8),
            frame(PING, ACKNOWLEDGEMENT, 8),
            frame(0, 1, 200),
            frame(PING, 0, 8),
        ]
        .concat();
        for size in [1, 5, 9, 100, frames.len()] {
            let mut limit = PingLimit::new(Duration::ZERO);
            let pings = frames.chunks(size).map(|bytes| limit.count_pings(bytes));
            assert_eq!(pings.sum::<usize>(), 2, "{size}");
        }
    }

    #[test]
    fn goaway_is_never_sent_inside_another_frame() {
        let mut limit = PingLimit::new(Duration::ZERO);
        limit.on_write(PING_BYTES, false);
        assert_eq!(limit.goaway(), None);
        limit.on_write(1, true);
        assert!(limit.goaway().is_some());
    }

    #[test]
    fn the_third_early_ping_in_a_row_is_too_much() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut limit = PingLimit::new(Duration::from_secs(5));
        assert!((0..100).all(|n| !limit.on_ping(at(5 * n))));
        assert!(!limit.on_ping(at(496)) && !limit.on_ping(at(497)));
        limit.on_write(PING_BYTES + 1, true);
        assert!((498..501).all(|second| !limit.on_ping(at(second))));
        limit.on_write(PING_BYTES, true);
        assert!(limit.on_ping(at(501)));
    }
}
