//! Unpacks requests that clients have compressed with gzip. Answers are never compressed, which gRPC permits.

use std::io::Read;
use std::sync::Arc;

use axum::http::HeaderMap;
use bytes::Bytes;
use flate2::bufread::MultiGzDecoder;
use raftery_replica::caller::Caller;
use raftery_replica::error::RequestError;
use raftery_replica::metrics::Metrics;
use raftery_replica::pool::Pool;
use raftery_replica::request_threads;
use tonic::Status;

/// Messages up to this size, packed and unpacked, are unpacked on the thread that also sends heartbeats.
const QUICK_BYTES_MAX: usize = 8 << 10;
/// How many larger messages are unpacked at the same time. Their memory counts only afterwards.
const THREADS_MAX: u64 = 2;

/// Returns true if the messages of a request may be compressed. Removes the header that says so, since the
/// services get them unpacked.
///
/// # Errors
/// If the client uses another compression.
pub(crate) fn take_encoding(headers: &mut HeaderMap) -> Result<bool, Status> {
    match headers.remove("grpc-encoding") {
        None => Ok(false),
        Some(name) if name == "gzip" => Ok(true),
        Some(name) if name == "identity" => Ok(false),
        Some(name) => {
            let mut status = Status::unimplemented(format!(
                "grpc: Decompressor is not installed for grpc-encoding {name:?}"
            ));
            let accepted = tonic::metadata::MetadataValue::from_static("gzip,identity");
            status
                .metadata_mut()
                .insert("grpc-accept-encoding", accepted);
            Err(status)
        }
    }
}

/// The threads that unpack large messages.
#[derive(Clone)]
pub(crate) struct Unpacker(Arc<Pool>);

impl Unpacker {
    pub(crate) fn new(metrics: &Metrics) -> Self {
        Self(Arc::new(Pool::in_turns(
            "gzip_threads",
            THREADS_MAX,
            metrics,
        )))
    }

    /// Returns `prefix`, followed by the unpacked message.
    ///
    /// # Errors
    /// If the message is damaged, or larger than `bytes_max` when it is unpacked.
    pub(crate) async fn unpack(
        &self,
        caller: Caller,
        prefix: &'static [u8],
        packed: Bytes,
        bytes_max: usize,
    ) -> Result<Vec<u8>, Status> {
        if packed.len() <= QUICK_BYTES_MAX
            && let Some(message) = unpack(prefix, &packed, bytes_max.min(QUICK_BYTES_MAX))?
        {
            return Ok(message);
        }
        let thread = self.0.take(caller, 1).await;
        let unpacked = request_threads::spawn(move || (unpack(prefix, &packed, bytes_max), thread));
        let (message, _thread) = unpacked.await.map_err(|_| RequestError::Stopped)?;
        message?.ok_or_else(|| {
            Status::resource_exhausted(format!(
                "grpc: received message after decompression larger than max {bytes_max}"
            ))
        })
    }
}

/// Returns `None` as soon as the message exceeds `bytes_max`.
fn unpack(prefix: &[u8], packed: &[u8], bytes_max: usize) -> Result<Option<Vec<u8>>, Status> {
    let mut message = prefix.to_vec();
    let mut reader = MultiGzDecoder::new(packed).take(bytes_max as u64 + 1);
    let bytes = reader.read_to_end(&mut message).map_err(|error| {
        Status::internal(format!("grpc: failed to decompress the message: {error}"))
    })?;
    message.shrink_to_fit();
    Ok((bytes <= bytes_max).then_some(message))
}
