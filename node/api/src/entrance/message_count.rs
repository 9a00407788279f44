//! Counts the messages in a gRPC body, however it is split into frames.

use crate::server::messages::HEAD_BYTES;

/// The position within the present message.
#[derive(Default)]
pub(super) struct MessageCount {
    head: [u8; HEAD_BYTES],
    head_bytes: usize,
    content_bytes_left: usize,
}

impl MessageCount {
    /// Returns the number of messages whose head ends in these next bytes of the body.
    pub(super) fn add(&mut self, mut data: &[u8]) -> u64 {
        let mut count = 0;
        loop {
            let skipped = self.content_bytes_left.min(data.len());
            self.content_bytes_left -= skipped;
            let Some((byte, rest)) = data[skipped..].split_first() else {
                return count;
            };
            (self.head[self.head_bytes], data) = (*byte, rest);
            self.head_bytes = (self.head_bytes + 1) % HEAD_BYTES;
            if self.head_bytes == 0 {
                let [_compression, length @ ..] = self.head;
                self.content_bytes_left = u32::from_be_bytes(length) as usize;
                count += 1;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_count_once_however_they_are_split() {
        let body = b"\0\0\0\0\x02ab\0\0\0\0\0\x01\0\0\0\x06\0\0\0\0\0\0";
        for size in 1..=body.len() {
            let mut messages = MessageCount::default();
            assert_eq!(body.chunks(size).map(|it| messages.add(it)).sum::<u64>(), 3);
        }
    }
}
