//! The JSON and the HTTP status for a gRPC status, as etcd's gateway has them.

use axum::body::Body;
use axum::http::header::{CONTENT_TYPE, WWW_AUTHENTICATE};
use axum::http::{HeaderValue, Response, StatusCode};
use tonic::{Code, Status};

pub(super) fn json_response(body: impl Into<Body>) -> Response<Body> {
    let mut response = Response::new(body.into());
    response
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

/// Returns the answer to a unary call that has failed.
pub(super) fn refusal(status: &Status) -> Response<Body> {
    let mut response = json_response(object(status));
    *response.status_mut() = http_status(status.code());
    if status.code() == Code::Unauthenticated
        && let Ok(reason) = HeaderValue::from_str(status.message())
    {
        response.headers_mut().insert(WWW_AUTHENTICATE, reason);
    }
    response
}

/// Returns the answer to a stream that has failed before its first message.
pub(super) fn stream_refusal(status: &Status) -> Response<Body> {
    let mut response = json_response(last_line(status));
    *response.status_mut() = http_status(status.code());
    response
}

/// Returns the line with which a failed stream ends.
pub(super) fn last_line(status: &Status) -> String {
    format!("{{\"error\":{}}}\n", object(status))
}

fn object(status: &Status) -> String {
    let message = serde_json::Value::from(status.message());
    format!(
        "{{\"code\":{},\"message\":{message}}}",
        status.code() as i32
    )
}

fn http_status(code: Code) -> StatusCode {
    let number = match code {
        Code::Ok => 200,
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => 400,
        Code::Unauthenticated => 401,
        Code::PermissionDenied => 403,
        Code::NotFound => 404,
        Code::AlreadyExists | Code::Aborted => 409,
        Code::ResourceExhausted => 429,
        Code::Cancelled => 499,
        Code::Unknown | Code::Internal | Code::DataLoss => 500,
        Code::Unimplemented => 501,
        Code::Unavailable => 503,
        Code::DeadlineExceeded => 504,
    };
    StatusCode::from_u16(number).expect("the number has three digits")
}
