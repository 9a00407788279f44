//! The metadata of the gRPC call for a JSON request.

use axum::http::header::{AUTHORIZATION, CONTENT_TYPE};
use axum::http::{HeaderMap, HeaderName, HeaderValue};
use tonic::Status;

use crate::server::deadline;

const PREFIX: &str = "grpc-metadata-";
const TOKEN: HeaderName = HeaderName::from_static("token");
const GRPC_TIMEOUT: HeaderName = HeaderName::from_static("grpc-timeout");

/// Takes `Grpc-Metadata-*`, `Grpc-Timeout` and `Authorization` from the headers of a request.
pub(super) fn of(headers: &HeaderMap) -> Result<HeaderMap, Status> {
    let mut metadata = HeaderMap::new();
    for (name, value) in headers {
        // gRPC's own headers would change how the messages are read. etcd leaves out values that aren't ASCII.
        if let Some(name) = name.as_str().strip_prefix(PREFIX)
            && !name.starts_with("grpc-")
            && value.as_bytes().is_ascii()
            && let Ok(name) = HeaderName::try_from(name)
        {
            metadata.append(name, value.clone());
        }
    }
    let authorization = metadata.remove(AUTHORIZATION);
    let token = metadata
        .get(TOKEN)
        .or(headers.get(AUTHORIZATION))
        .or(authorization.as_ref());
    let token = token.map(HeaderValue::as_bytes);
    let token = token.map(|token| token.strip_prefix(b"Bearer ").unwrap_or(token));
    if let Some(Ok(mut token)) = token.map(HeaderValue::from_bytes) {
        token.set_sensitive(true);
        metadata.insert(TOKEN, token);
    }
    if let Some(timeout) = headers.get(GRPC_TIMEOUT) {
        if deadline::of(headers).is_none() {
            let timeout = String::from_utf8_lossy(timeout.as_bytes());
            return Err(Status::invalid_argument(format!(
                "invalid grpc-timeout: {timeout}"
            )));
        }
        metadata.insert(GRPC_TIMEOUT, timeout.clone());
    }
    metadata.insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    Ok(metadata)
}
