//! Finds the blocks of headers among the frames of HTTP/2, and puts new ones into frames.

use crate::server::frame_head::{
    CONTINUATION, END_HEADERS, HEAD_BYTES, HEADERS, Head, PADDED, PAYLOAD_BYTES_MAX, PRIORITY,
};
use crate::server::request_body::REQUEST_HEAD_BYTES_MAX;

const PRIORITY_BYTES: usize = 5;
/// Size limit for a block, encoded and decoded. It leaves room for those that the library refuses with status 431.
pub(super) const BLOCK_BYTES_MAX: usize = 2 * REQUEST_HEAD_BYTES_MAX as usize;
const BLOCK_FRAMES_MAX: usize = 8;

/// The beginning of what a client has sent.
pub(super) enum Frame {
    Incomplete,
    /// A frame without headers, and its size. It may be incomplete.
    Other {
        bytes: usize,
    },
    Headers(HeaderBlock),
    /// Headers that break the protocol or a limit.
    Malformed,
}

/// A HEADERS frame with its CONTINUATION frames.
pub(super) struct HeaderBlock {
    /// The size of all its frames.
    pub(super) frame_bytes: usize,
    /// The headers, encoded with HPACK.
    pub(super) fields: Vec<u8>,
    flags: u8,
    stream: [u8; 4],
}

/// Reads the first frame of `bytes`, and those that continue it.
pub(super) fn first(bytes: &[u8]) -> Frame {
    let Some(first) = Head::read(bytes) else {
        return Frame::Incomplete;
    };
    if first.kind != HEADERS {
        let bytes = HEAD_BYTES + first.payload_bytes;
        return Frame::Other { bytes };
    }
    let (mut end, mut parts) = (0, Vec::new());
    while parts.len() < BLOCK_FRAMES_MAX {
        let Some(head) = Head::read(&bytes[end..]) else {
            return Frame::Incomplete;
        };
        let start = end + HEAD_BYTES;
        end = start + head.payload_bytes;
        let is_continuation = head.kind == CONTINUATION && head.stream == first.stream;
        if end > BLOCK_BYTES_MAX || !(parts.is_empty() || is_continuation) {
            break;
        }
        let Some(payload) = bytes.get(start..end) else {
            return Frame::Incomplete;
        };
        let part = match parts.is_empty() {
            true => fields_of(payload, first.flags),
            false => Some(payload),
        };
        let Some(part) = part else {
            break;
        };
        parts.push(part);
        if head.flags & END_HEADERS != 0 {
            return Frame::Headers(HeaderBlock {
                frame_bytes: end,
                fields: parts.concat(),
                flags: first.flags,
                stream: first.stream,
            });
        }
    }
    Frame::Malformed
}

/// Returns the payload of a HEADERS frame without its padding and its priority, which the library ignores.
fn fields_of(mut payload: &[u8], flags: u8) -> Option<&[u8]> {
    if flags & PADDED != 0 {
        let (padding, rest) = payload.split_first()?;
        payload = &rest[..rest.len().checked_sub(usize::from(*padding))?];
    }
    match flags & PRIORITY {
        0 => Some(payload),
        _ => payload.get(PRIORITY_BYTES..),
    }
}

impl HeaderBlock {
    /// Returns the frames of this block with other headers.
    pub(super) fn with_fields(&self, mut fields: &[u8]) -> Vec<u8> {
        let mut frames = Vec::with_capacity(HEAD_BYTES + fields.len());
        let (mut kind, mut flags) = (HEADERS, self.flags & !(END_HEADERS | PADDED | PRIORITY));
        loop {
            let (payload, rest) = fields.split_at(fields.len().min(PAYLOAD_BYTES_MAX));
            if rest.is_empty() {
                flags |= END_HEADERS;
            }
            let head = Head {
                payload_bytes: payload.len(),
                kind,
                flags,
                stream: self.stream,
            };
            frames.extend(head.encode());
            frames.extend_from_slice(payload);
            if rest.is_empty() {
                return frames;
            }
            (kind, flags, fields) = (CONTINUATION, 0, rest);
        }
    }
}
