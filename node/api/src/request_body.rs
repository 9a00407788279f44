//! Limits on the time and the memory of requests that haven't arrived completely. Without them, a client
//! could make this process keep messages of megabytes for ever by never sending their last bytes.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::BoxError;
use axum::body::{Body, HttpBody};
use axum::extract::{Request, State};
use bytes::Bytes;
use futures::stream;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use raftery_replica::error::RequestError;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;
use tonic::Status;

/// The longest pause while a client sends a request. Long enough for hundreds of large values that share
/// one slow connection.
const REQUEST_STALL_MAX: Duration = if cfg!(test) {
    Duration::from_millis(100)
} else {
    Duration::from_secs(30)
};
/// Time in which a unary request to the peer port or the admin port must arrive completely. These
/// requests are small.
const REQUEST_ARRIVAL_MAX: Duration = if cfg!(test) {
    Duration::from_millis(100)
} else {
    Duration::from_secs(10)
};
/// Size limit for the headers of a request.
pub(crate) const REQUEST_HEAD_BYTES_MAX: u32 = 16 << 10;
/// Memory that each request takes besides its body.
const REQUEST_OVERHEAD_BYTES: usize = 2 << 10;
/// Memory for all requests to one port that haven't arrived completely.
const UNFINISHED_REQUEST_BYTES_MAX: usize = 512 << 20;

/// The memory for requests to one port that haven't arrived completely. Each port has its own, so that
/// clients can't keep members from talking to each other.
///
/// A request that finds no memory is refused. It can't wait, since requests that have a part of the
/// memory already would wait for each other.
#[derive(Clone)]
pub(crate) struct RequestMemory(Arc<Semaphore>);

impl RequestMemory {
    pub(crate) fn new() -> Self {
        Self(Arc::new(Semaphore::new(UNFINISHED_REQUEST_BYTES_MAX)))
    }
}

/// Fails the request if its body makes no progress for [`REQUEST_STALL_MAX`], or if there is no memory
/// for it.
///
/// This is for unary requests. Streams of requests need [`limit_incomplete_messages`].
pub(crate) fn limit_stalls(
    body: Body,
    memory: &RequestMemory,
) -> impl HttpBody<Data = Bytes, Error = BoxError> + Send + use<> {
    with_limits(body, memory, || Instant::now() + REQUEST_STALL_MAX)
}

/// Holds back the message of a unary request until the request has ended and `check` has accepted the message.
/// A decoded transaction can be 60 times as large as its bytes, so tonic must neither keep it while it waits
/// nor decode it unchecked. Anything after the message is ignored.
///
/// The head of a message above `bytes_max` is passed on at once, so that tonic refuses it.
pub(crate) fn complete_at_end(
    body: impl HttpBody<Data = Bytes, Error = BoxError> + Send,
    bytes_max: usize,
    check: impl FnOnce(&[u8]) -> Result<(), Status> + Send,
) -> impl HttpBody<Data = Bytes, Error = BoxError> + Send {
    StreamBody::new(stream::once(async move {
        let mut body = pin!(body);
        let mut arrived = Vec::new();
        while let Some(frame) = body.frame().await.transpose()? {
            arrived.extend_from_slice(frame.data_ref().map_or(&[], |data| data));
            if let [_, a, b, c, d, ..] = arrived[..] {
                let length = u32::from_be_bytes([a, b, c, d]) as usize;
                if length > bytes_max {
                    return Ok(Frame::data(arrived.into()));
                }
                arrived.truncate(MESSAGE_HEAD_BYTES + length);
            }
        }
        check(arrived.get(MESSAGE_HEAD_BYTES..).unwrap_or_default())?;
        Ok(Frame::data(arrived.into()))
    }))
}

/// Fails a stream of requests if one of its messages makes no progress for [`REQUEST_STALL_MAX`], or if there
/// is no memory for it. Between two messages, the stream may be idle for days.
pub(crate) fn limit_incomplete_messages(
    body: Body,
    memory: &RequestMemory,
) -> impl HttpBody<Data = Bytes, Error = BoxError> + Send + use<> {
    let arriving = ArrivingMessages {
        body,
        memory: Arc::clone(&memory.0),
        head: Vec::new(),
        missing_bytes: 0,
        reserved: None,
    };
    StreamBody::new(stream::try_unfold(arriving, |mut arriving| async move {
        let frame = arriving.next_frame().await?;
        Ok(frame.map(|frame| (frame, arriving)))
    }))
}

/// Size of the head of a gRPC message: a byte for the compression, and the length.
const MESSAGE_HEAD_BYTES: usize = 5;

/// A stream of gRPC messages, of which the last one may be incomplete.
struct ArrivingMessages {
    body: Body,
    memory: Arc<Semaphore>,
    /// The incomplete head of a message.
    head: Vec<u8>,
    /// Bytes that are missing after the last complete head.
    missing_bytes: usize,
    /// Memory for the incomplete message.
    reserved: Option<OwnedSemaphorePermit>,
}

impl ArrivingMessages {
    /// Returns the next frame, or `None` at the end of the stream.
    async fn next_frame(&mut self) -> Result<Option<Frame<Bytes>>, BoxError> {
        let frame = match self.is_between_messages() {
            true => self.body.frame().await,
            false => {
                let frame = tokio::time::timeout(REQUEST_STALL_MAX, self.body.frame()).await;
                frame.map_err(|_| late())?
            }
        };
        let Some(frame) = frame.transpose()? else {
            return Ok(None);
        };
        if let Some(data) = frame.data_ref() {
            self.advance(data);
            if self.is_between_messages() {
                self.reserved = None;
            } else {
                let more = reserve(&self.memory, data.len()).ok_or_else(no_memory)?;
                match &mut self.reserved {
                    Some(reserved) => reserved.merge(more),
                    None => self.reserved = Some(more),
                }
            }
        }
        Ok(Some(frame))
    }

    fn is_between_messages(&self) -> bool {
        self.head.is_empty() && self.missing_bytes == 0
    }

    /// Finds out which message `data` ends in.
    fn advance(&mut self, mut data: &[u8]) {
        while let [first, rest @ ..] = data {
            if self.missing_bytes > 0 {
                let taken = self.missing_bytes.min(data.len());
                self.missing_bytes -= taken;
                data = &data[taken..];
                continue;
            }
            self.head.push(*first);
            data = rest;
            if let [_, length @ ..] = &self.head[..]
                && let Ok(length) = <[u8; MESSAGE_HEAD_BYTES - 1]>::try_from(length)
            {
                self.missing_bytes = u32::from_be_bytes(length) as usize;
                self.head.clear();
            }
        }
    }
}

fn no_memory() -> Status {
    RequestError::TooManyRequests.into()
}

fn late() -> Status {
    Status::deadline_exceeded("the request did not arrive in time")
}

/// Fails a unary request of the peer port or the admin port if its body isn't complete after
/// [`REQUEST_ARRIVAL_MAX`], or if there is no memory for it. Streams of requests stay as they are: their
/// handlers limit the time between two frames.
pub(crate) async fn limit_arrival(
    State(memory): State<RequestMemory>,
    request: Request,
) -> Request {
    const STREAMS: [&str; 2] = ["/Deliver", "/InstallSnapshot"];
    let path = request.uri().path();
    if STREAMS.iter().any(|method| path.ends_with(method)) {
        return request;
    }
    let deadline = Instant::now() + REQUEST_ARRIVAL_MAX;
    request.map(|body| Body::new(with_limits(body, &memory, move || deadline)))
}

/// Adds a deadline to each frame of a body, and reserves memory until the body is complete. `deadline` is
/// called before each frame.
fn with_limits<D: Fn() -> Instant + Send + 'static>(
    body: Body,
    memory: &RequestMemory,
    deadline: D,
) -> impl HttpBody<Data = Bytes, Error = BoxError> + Send + use<D> {
    let arriving = ArrivingBody {
        body,
        deadline,
        reserved: reserve(&memory.0, REQUEST_OVERHEAD_BYTES),
    };
    StreamBody::new(stream::try_unfold(arriving, |mut arriving| async move {
        let frame = arriving.next_frame().await?;
        Ok(frame.map(|frame| (frame, arriving)))
    }))
}

/// A request body that may be incomplete.
struct ArrivingBody<D> {
    body: Body,
    deadline: D,
    /// Memory for the request and everything that has arrived.
    /// `None` if there was none.
    reserved: Option<OwnedSemaphorePermit>,
}

impl<D: Fn() -> Instant> ArrivingBody<D> {
    /// Returns the next frame, or `None` at the end of the body.
    async fn next_frame(&mut self) -> Result<Option<Frame<Bytes>>, BoxError> {
        let reserved = self.reserved.as_mut().ok_or_else(no_memory)?;
        let frame = tokio::time::timeout_at((self.deadline)(), self.body.frame()).await;
        let Some(frame) = frame.map_err(|_| late())?.transpose()? else {
            return Ok(None);
        };
        let bytes = frame.data_ref().map_or(0, Bytes::len);
        reserved.merge(reserve(reserved.semaphore(), bytes).ok_or_else(no_memory)?);
        Ok(Some(frame))
    }
}

fn reserve(memory: &Arc<Semaphore>, bytes: usize) -> Option<OwnedSemaphorePermit> {
    let bytes = u32::try_from(bytes).ok()?;
    Arc::clone(memory).try_acquire_many_owned(bytes).ok()
}

#[cfg(test)]
mod tests {
    use futures::StreamExt;

    use super::*;

    #[tokio::test]
    async fn a_message_is_complete_only_when_its_request_has_ended() {
        use futures::FutureExt;

        let (sender, frames) = futures::channel::mpsc::unbounded();
        for data in [&b"\0\0\0"[..], b"\0\x02a", b"b", b"ignored"] {
            let frame = Frame::data(Bytes::from_static(data));
            sender.unbounded_send(Ok::<_, BoxError>(frame)).unwrap();
        }
        let check = |message: &[u8]| {
            assert_eq!(message, b"ab");
            Ok(())
        };
        let mut body = Box::pin(complete_at_end(StreamBody::new(frames), 2, check));
        assert!(body.frame().now_or_never().is_none());
        drop(sender);
        assert_eq!(body.collect().await.unwrap().to_bytes(), "\0\0\0\0\x02ab");
    }

    #[tokio::test]
    async fn requests_without_memory_are_refused_until_others_have_arrived() {
        let memory = RequestMemory(Arc::new(Semaphore::new(REQUEST_OVERHEAD_BYTES + 10)));
        let request = |bytes: usize| limit_stalls(Body::from(vec![0_u8; bytes]), &memory);
        let arriving = request(10);
        let refused = request(0).collect().await.expect_err("no memory is left");
        assert!(
            refused.to_string().contains("too many requests"),
            "{refused}"
        );
        assert!(arriving.collect().await.is_ok());
        assert!(request(11).collect().await.is_err());
        assert!(request(10).collect().await.is_ok());
    }

    #[tokio::test]
    async fn a_stream_may_be_idle_between_its_messages_but_not_within_one() {
        let memory = RequestMemory(Arc::new(Semaphore::new(100)));
        let message = Bytes::from_static(&[0, 0, 0, 0, 2, 7, 7]);
        for sent in 0..=2 * message.len() {
            let bytes = [&message[..], &message].concat();
            let pieces = bytes[..sent].chunks(3).map(Bytes::copy_from_slice);
            let pieces: Vec<_> = pieces.map(Ok::<_, BoxError>).collect();
            let unfinished = stream::iter(pieces).chain(stream::pending());
            let mut body = Box::pin(limit_incomplete_messages(
                Body::from_stream(unfinished),
                &memory,
            ));
            let read_all = async {
                while let Some(frame) = body.frame().await {
                    frame?;
                }
                Ok::<_, BoxError>(())
            };
            let ended = tokio::time::timeout(2 * REQUEST_STALL_MAX, read_all).await;
            let is_idle = sent % message.len() == 0;
            assert_eq!(ended.is_err(), is_idle, "after {sent} bytes: {ended:?}");
            if is_idle {
                assert_eq!(memory.0.available_permits(), 100);
            }
        }
    }
}
