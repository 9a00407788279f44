//! Collects an encoded answer.

use bytes::Bytes;

/// Size of a piece. While the answer is sent, its memory is released piece by piece.
const PIECE_BYTES: usize = 64 << 10;

/// Bytes in pieces. Unlike a vector, they are never copied to make room, and none of the memory stays
/// unused.
#[derive(Debug)]
pub(crate) struct Pieces {
    full: Vec<Bytes>,
    last: Vec<u8>,
}

impl Pieces {
    pub(crate) fn new() -> Self {
        Self {
            full: Vec::new(),
            last: Vec::with_capacity(PIECE_BYTES),
        }
    }

    pub(crate) fn extend(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            if self.last.len() == PIECE_BYTES {
                let full = std::mem::replace(&mut self.last, Vec::with_capacity(PIECE_BYTES));
                self.full.push(full.into());
            }
            let room = PIECE_BYTES - self.last.len();
            let (fitting, rest) = bytes.split_at(bytes.len().min(room));
            self.last.extend_from_slice(fitting);
            bytes = rest;
        }
    }

    pub(crate) fn len(&self) -> u64 {
        (self.full.len() * PIECE_BYTES + self.last.len()) as u64
    }

    pub(crate) fn finish(mut self) -> Vec<Bytes> {
        if !self.last.is_empty() {
            self.last.shrink_to_fit();
            self.full.push(self.last.into());
        }
        self.full
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_contain_all_bytes_in_order_and_are_full() {
        let mut pieces = Pieces::new();
        let mut all = Vec::new();
        for length in [0, 1, PIECE_BYTES - 1, 7, 3 * PIECE_BYTES] {
            let bytes: Vec<u8> = (0..length).map(|at| (at % 251) as u8).collect();
            pieces.extend(&bytes);
            all.extend(bytes);
            assert_eq!(pieces.len(), all.len() as u64);
        }
        let pieces = pieces.finish();
        assert_eq!(pieces.concat(), all);
        let lengths: Vec<usize> = pieces.iter().map(Bytes::len).collect();
        assert_eq!(
            lengths,
            [PIECE_BYTES, PIECE_BYTES, PIECE_BYTES, PIECE_BYTES, 7]
        );
        assert!(Pieces::new().finish().is_empty());
    }
}
