//! Limits on the time and the memory of requests that haven't arrived completely. Without them, a client
//! could make this process keep messages of megabytes for ever by never sending their last bytes.
//!
//! This is for the peer port and the admin port. The client port has the module `messages`.

use std::sync::Arc;
use std::time::Duration;

use axum::BoxError;
use axum::body::Body;
use axum::extract::{Request, State};
use bytes::Bytes;
use futures::stream;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use raftery_replica::caller::Caller;
use raftery_replica::pool::{Held, Pool};
use raftery_replica::transport::Arrival;
use tokio::time::Instant;
use tonic::Status;

/// The longest pause while a client sends a request.
pub(crate) const REQUEST_STALL_MAX: Duration = if cfg!(test) {
    Duration::from_millis(100)
} else {
    raftery_replica::pool::STALL_MAX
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
const REQUEST_OVERHEAD_BYTES: u64 = 2 << 10;

/// The memory for requests to one port that haven't arrived completely. Each port has a reserve, so that
/// clients can't keep members from talking to each other.
///
/// A request that finds no memory is refused. It can't wait, since requests that have a part of the
/// memory already would wait for each other.
#[derive(Clone)]
pub(crate) struct RequestMemory(pub(crate) Arc<Pool>);

pub(crate) fn late() -> Status {
    Status::deadline_exceeded("the request did not arrive in time")
}

/// Fails a unary request if its body isn't complete after [`REQUEST_ARRIVAL_MAX`], or if there is no memory
/// for it. Streams of requests stay as they are: their handlers limit the time without an [`Arrival`].
pub(crate) async fn limit_arrival(
    State(memory): State<RequestMemory>,
    mut request: Request,
) -> Request {
    const STREAMS: [&str; 3] = ["/Deliver", "/Control", "/InstallSnapshot"];
    let path = request.uri().path();
    if STREAMS.iter().any(|method| path.ends_with(method)) {
        let arrival = Arrival::default();
        request.extensions_mut().insert(arrival.clone());
        return request.map(|body| {
            Body::new(body.map_frame(move |frame| {
                arrival.count_piece();
                frame
            }))
        });
    }
    // Like a frame of a stream, a step of an import must pass even when its keys have taken most of the memory.
    let counts_data = !path.ends_with("Peer/Stage");
    request.map(|body| with_limits(body, memory, counts_data))
}

fn with_limits(body: Body, RequestMemory(pool): RequestMemory, counts_data: bool) -> Body {
    let arriving = ArrivingBody {
        body,
        counts_data,
        deadline: Instant::now() + REQUEST_ARRIVAL_MAX,
        bytes: REQUEST_OVERHEAD_BYTES,
        reserved: pool.try_take(Caller::current(), REQUEST_OVERHEAD_BYTES),
        pool,
    };
    let frames = stream::try_unfold(arriving, |mut arriving| async move {
        let frame = arriving.next_frame().await?;
        Ok::<_, BoxError>(frame.map(|frame| (frame, arriving)))
    });
    Body::new(StreamBody::new(frames))
}

/// A request body that may be incomplete.
struct ArrivingBody {
    body: Body,
    counts_data: bool,
    deadline: Instant,
    /// The size of the request and everything that has arrived.
    bytes: u64,
    /// Memory for `bytes`; `None` if there was none.
    reserved: Option<Held>,
    pool: Arc<Pool>,
}

impl ArrivingBody {
    async fn next_frame(&mut self) -> Result<Option<Frame<Bytes>>, BoxError> {
        let refuse = || Status::from(self.pool.refuse());
        let reserved = self.reserved.as_mut().ok_or_else(refuse)?;
        let frame = tokio::time::timeout_at(self.deadline, self.body.frame()).await;
        let Some(frame) = frame.map_err(|_| late())?.transpose()? else {
            return Ok(None);
        };
        self.bytes += frame
            .data_ref()
            .filter(|_| self.counts_data)
            .map_or(0, Bytes::len) as u64;
        if self.bytes > self.pool.counted_max() || !reserved.try_resize(self.bytes) {
            return Err(refuse().into());
        }
        Ok(Some(frame))
    }
}

#[cfg(test)]
mod tests {
    use raftery_replica::metrics::Metrics;

    use super::*;

    #[tokio::test]
    async fn requests_without_memory_are_refused_until_others_have_arrived() {
        let memory =
            RequestMemory(Pool::shared("test", 4 * REQUEST_OVERHEAD_BYTES, &Metrics::new()).into());
        let request =
            |bytes: usize| with_limits(Body::from(vec![0_u8; bytes]), memory.clone(), true);
        let arriving = request(10);
        let refused = request(0).collect().await.expect_err("no memory is left");
        assert!(
            refused.to_string().contains("too many requests"),
            "{refused}"
        );
        let other = Caller::unique().scope(async { request(10).collect().await });
        assert!(other.await.is_ok());
        assert!(arriving.collect().await.is_ok());
        assert!(request(10 << 10).collect().await.is_err());
        assert!(request(10).collect().await.is_ok());
    }
}
