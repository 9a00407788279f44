//! Finds the places where an encoded protobuf message can be cut. Each run of whole fields is a message itself.

use std::io;

use prost::encoding::{WireType, decode_key, decode_varint};

/// A key and a length together take at most so many bytes.
const HEAD_BYTES_MAX: usize = 20;

/// Returns the size of the first field, or `None` if `bytes` has only a part of it.
pub fn field_bytes(bytes: &[u8]) -> io::Result<Option<usize>> {
    let mut rest = bytes;
    let body = decode_key(&mut rest).and_then(|(_, kind)| match kind {
        WireType::Varint => decode_varint(&mut rest).map(|_| 0),
        WireType::LengthDelimited => decode_varint(&mut rest),
        WireType::SixtyFourBit => Ok(8),
        WireType::ThirtyTwoBit => Ok(4),
        WireType::StartGroup | WireType::EndGroup => Ok(0),
    });
    match body {
        Ok(body) => {
            Ok((body <= rest.len() as u64).then(|| bytes.len() - rest.len() + body as usize))
        }
        Err(_) if bytes.len() < HEAD_BYTES_MAX => Ok(None),
        Err(error) => Err(error.into()),
    }
}
