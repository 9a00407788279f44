//! The frames of gRPC messages.

use tonic::Status;

/// Returns what precedes a message of this length: a zero byte for "not compressed", and the length.
pub(crate) fn grpc_frame_head(bytes: usize) -> Result<[u8; 5], Status> {
    let length = u32::try_from(bytes)
        .map_err(|_| Status::out_of_range("the response is larger than 4 GiB"))?;
    let [a, b, c, d] = length.to_be_bytes();
    Ok([0, a, b, c, d])
}
