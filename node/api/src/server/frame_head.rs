//! The heads of HTTP/2's frames (RFC 9113, section 4.1).

/// The first bytes of every HTTP/2 connection.
pub(super) const PREFACE: &[u8; 24] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
pub(super) const HEAD_BYTES: usize = 9;
/// The largest payload that the library accepts.
pub(super) const PAYLOAD_BYTES_MAX: usize = 16 << 10;

pub(super) const DATA: u8 = 0;
pub(super) const HEADERS: u8 = 1;
pub(super) const PING: u8 = 6;
pub(super) const CONTINUATION: u8 = 9;

pub(super) const END_STREAM: u8 = 0x1;
pub(super) const END_HEADERS: u8 = 0x4;
pub(super) const PADDED: u8 = 0x8;
pub(super) const PRIORITY: u8 = 0x20;

#[derive(Clone, Copy)]
pub(super) struct Head {
    pub(super) payload_bytes: usize,
    pub(super) kind: u8,
    pub(super) flags: u8,
    pub(super) stream: [u8; 4],
}

impl Head {
    pub(super) fn read(bytes: &[u8]) -> Option<Self> {
        let [a, b, c, kind, flags, stream @ ..] = *bytes.first_chunk::<HEAD_BYTES>()?;
        Some(Self {
            payload_bytes: u32::from_be_bytes([0, a, b, c]) as usize,
            kind,
            flags,
            stream,
        })
    }

    pub(super) fn encode(self) -> [u8; HEAD_BYTES] {
        let ([_, a, b, c], [d, e, f, g]) = ((self.payload_bytes as u32).to_be_bytes(), self.stream);
        [a, b, c, self.kind, self.flags, d, e, f, g]
    }
}

/// Finds the heads in pieces of a connection, which may begin and end anywhere.
pub(super) struct FrameScanner {
    payload_left: usize,
    head: [u8; HEAD_BYTES],
    head_len: usize,
}

impl FrameScanner {
    /// Creates a scanner whose first frame begins after so many bytes.
    pub(super) fn after(bytes: usize) -> Self {
        Self {
            payload_left: bytes,
            head: [0; HEAD_BYTES],
            head_len: 0,
        }
    }

    /// Advances `bytes` to the end of the next head, or else to their end.
    pub(super) fn next_head(&mut self, bytes: &mut &[u8]) -> Option<Head> {
        self.skip_payload(bytes);
        let (part, rest) = bytes.split_at((HEAD_BYTES - self.head_len).min(bytes.len()));
        self.head[self.head_len..][..part.len()].copy_from_slice(part);
        self.head_len += part.len();
        *bytes = rest;
        let head = Head::read(&self.head[..self.head_len])?;
        (self.payload_left, self.head_len) = (head.payload_bytes, 0);
        Some(head)
    }

    /// Advances `bytes` past the payload of the last head.
    pub(super) fn skip_payload(&mut self, bytes: &mut &[u8]) {
        let skipped = self.payload_left.min(bytes.len());
        self.payload_left -= skipped;
        *bytes = &bytes[skipped..];
    }

    pub(super) fn payload_left(&self) -> usize {
        self.payload_left
    }
}
