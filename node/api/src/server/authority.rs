//! Replaces an `:authority` that is no host and port. etcd ignores this header, but the HTTP/2 library would reset
//! each call. gRPC's C core sends a list of addresses or the path of a Unix socket, and old Go clients send a URL.
//!
//! A client sends the same value with each call, so the first request decides. If its value is valid, the connection
//! is left alone from then on. Otherwise the headers of all its requests are decoded and written anew.

mod frames;
mod hpack;

#[cfg(test)]
mod authority_test;

use std::io;

use bytes::{Buf, Bytes, BytesMut};

use self::frames::{Frame, HeaderBlock};
use self::hpack::Rewriter;

/// After decoding so many bytes, a connection lets other tasks run.
const TURN_BYTES: usize = 4 << 10;

/// Stands between a client and the HTTP/2 library, from the first frame on.
///
/// It holds at most one read, one block of headers before and after decoding, and HPACK's table.
#[derive(Default)]
pub(super) struct AuthorityRepair {
    arrived: BytesMut,
    /// The bytes that are left of a frame that passes unchanged.
    passing_bytes: usize,
    /// `None` until the first request has shown that the connection needs it.
    rewriter: Option<Rewriter>,
    turn_bytes: usize,
}

#[derive(PartialEq, Eq, Debug)]
pub(super) enum Next {
    /// Passes these bytes to the library.
    Pass(Bytes),
    /// Passes these bytes to the library, and all further ones directly.
    Finish(Bytes),
    Read,
    Yield,
}

impl AuthorityRepair {
    /// Takes what the connection has read after [`Next::Read`].
    pub(super) fn push(&mut self, bytes: &[u8]) {
        self.arrived.extend_from_slice(bytes);
    }

    /// # Errors
    /// If headers that must be rewritten are malformed or too large. The connection can't go on then.
    pub(super) fn advance(&mut self) -> io::Result<Next> {
        if self.arrived.is_empty() {
            // An idle connection has no buffer.
            self.arrived = BytesMut::new();
            return Ok(Next::Read);
        }
        if self.turn_bytes > TURN_BYTES {
            self.turn_bytes = 0;
            return Ok(Next::Yield);
        }
        if self.passing_bytes == 0 {
            match frames::first(&self.arrived) {
                Frame::Incomplete => return Ok(Next::Read),
                Frame::Other { bytes } => self.passing_bytes = bytes,
                Frame::Headers(block) => return self.rewrite(&block),
                Frame::Malformed => return self.give_up(),
            }
        }
        let length = self.passing_bytes.min(self.arrived.len());
        self.passing_bytes -= length;
        Ok(Next::Pass(self.arrived.split_to(length).freeze()))
    }

    fn rewrite(&mut self, block: &HeaderBlock) -> io::Result<Next> {
        let is_first = self.rewriter.is_none();
        let rewriter = self.rewriter.get_or_insert_with(Rewriter::new);
        match rewriter.rewrite(&block.fields) {
            Some(rewritten) if rewritten.has_new_authority || !is_first => {
                self.arrived.advance(block.frame_bytes);
                self.turn_bytes += block.fields.len() + rewritten.fields.len();
                Ok(Next::Pass(block.with_fields(&rewritten.fields).into()))
            }
            _ if is_first => Ok(self.finish()),
            _ => self.give_up(),
        }
    }

    /// The library answers a malformed first request itself. For later ones it lacks HPACK's table.
    fn give_up(&mut self) -> io::Result<Next> {
        match self.rewriter {
            None => Ok(self.finish()),
            Some(_) => Err(io::Error::other("malformed or oversized headers")),
        }
    }

    fn finish(&mut self) -> Next {
        Next::Finish(std::mem::take(&mut self.arrived).freeze())
    }
}

/// Returns true if the frames after a client's preface include the headers of a request.
pub(super) fn has_request(mut arrived: &[u8]) -> bool {
    loop {
        match frames::first(arrived) {
            Frame::Incomplete => return false,
            Frame::Other { bytes } => arrived = arrived.get(bytes..).unwrap_or_default(),
            Frame::Headers(_) | Frame::Malformed => return true,
        }
    }
}
