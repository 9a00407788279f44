//! Obeys the header `grpc-timeout`. Most clients cancel a call at its deadline themselves, but a frozen one
//! would keep its place in the queue for a lock, or for memory.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::{Body, HttpBody};
use axum::http::{HeaderMap, HeaderName, Response};
use bytes::Bytes;
use hyper::body::Frame;
use tokio::time::{Instant, Sleep};
use tonic::Status;

static GRPC_TIMEOUT: HeaderName = HeaderName::from_static("grpc-timeout");
/// The most digits of a timeout, by gRPC's specification.
const DIGITS_MAX: usize = 8;

/// Returns the deadline of a request that has just arrived. A malformed timeout is ignored.
pub(crate) fn of(headers: &HeaderMap) -> Option<Instant> {
    let timeout = parse(headers.get(&GRPC_TIMEOUT)?.as_bytes())?;
    Instant::now().checked_add(timeout)
}

fn parse(text: &[u8]) -> Option<Duration> {
    let (unit, digits) = text.split_last()?;
    if !(1..=DIGITS_MAX).contains(&digits.len()) || !digits.iter().all(u8::is_ascii_digit) {
        return None;
    }
    let number = (digits.iter()).fold(0, |number, digit| number * 10 + u64::from(digit - b'0'));
    Some(match unit {
        b'H' => Duration::from_secs(number * 3_600),
        b'M' => Duration::from_secs(number * 60),
        b'S' => Duration::from_secs(number),
        b'm' => Duration::from_millis(number),
        b'u' => Duration::from_micros(number),
        b'n' => Duration::from_nanos(number),
        _ => return None,
    })
}

/// Returns etcd's status for a call whose deadline has passed.
pub(crate) fn exceeded() -> Status {
    Status::deadline_exceeded("context deadline exceeded")
}

pub(crate) fn limit_answer(answer: Response<Body>, deadline: Option<Instant>) -> Response<Body> {
    match deadline {
        Some(deadline) if !answer.body().is_end_stream() => answer.map(|body| {
            Body::new(UntilDeadline {
                body: Some(body),
                deadline: Box::pin(tokio::time::sleep_until(deadline)),
            })
        }),
        Some(_) | None => answer,
    }
}

struct UntilDeadline {
    /// `None` after the deadline.
    body: Option<Body>,
    deadline: Pin<Box<Sleep>>,
}

impl HttpBody for UntilDeadline {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let this = &mut *self;
        let Some(body) = &mut this.body else {
            return Poll::Ready(None);
        };
        if this.deadline.as_mut().poll(cx).is_pending() {
            return Pin::new(body).poll_frame(cx);
        }
        this.body = None;
        let mut trailers = HeaderMap::new();
        // This fails only for metadata, and this status has none.
        let _ = exceeded().add_header(&mut trailers);
        Poll::Ready(Some(Ok(Frame::trailers(trailers))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeouts_have_up_to_eight_digits_and_a_unit() {
        let second = Some(Duration::from_secs(1));
        for text in ["1S", "1000m", "01000000u"] {
            assert_eq!(parse(text.as_bytes()), second, "{text}");
        }
        assert_eq!(parse(b"60M"), parse(b"1H"));
        assert_eq!(parse(b"1000n"), parse(b"1u"));
        assert!(parse(b"99999999H").is_some());
        for text in ["", "S", "1", "1s", "-1S", "+1S", "1.5S", "123456789n"] {
            assert_eq!(parse(text.as_bytes()), None, "{text}");
        }
    }
}
