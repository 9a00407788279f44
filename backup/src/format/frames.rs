//! A frame is a protobuf message that follows its length, big-endian.

use std::io::{self, Read};

use prost::Message;

pub(super) const LENGTH_BYTES: usize = 4;

pub(crate) fn append_frame(message: &impl Message, out: &mut Vec<u8>) {
    let bytes = u32::try_from(message.encoded_len()).expect("no revision has 4 GiB");
    out.extend_from_slice(&bytes.to_be_bytes());
    message.encode(out).expect("a vector grows");
}

/// Returns `None` at the end of the input.
pub(crate) fn read_frame<M: Message + Default>(input: &mut impl Read) -> io::Result<Option<M>> {
    let Some(length) = read_length(input)? else {
        return Ok(None);
    };
    // A damaged length must not allocate gigabytes.
    let mut frame = Vec::with_capacity(length.min(1 << 20) as usize);
    if input.take(length.into()).read_to_end(&mut frame)? < length as usize {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(Some(M::decode(bytes::Bytes::from(frame))?))
}

/// Returns `None` at the end of the input.
pub(super) fn read_length(input: &mut impl Read) -> io::Result<Option<u32>> {
    let mut length = [0; LENGTH_BYTES];
    if input.read(&mut length[..1])? == 0 {
        return Ok(None);
    }
    input.read_exact(&mut length[1..])?;
    Ok(Some(u32::from_be_bytes(length)))
}
