//! Answers that clients have not read completely.
//!
//! HTTP/2 lets a client ask for many values over one connection and read none of the answers. Those above
//! [`SMALL_ANSWER_BYTES_MAX`] are therefore kept here, not in the HTTP library, and count towards a pool. If
//! the pool drops one, its stream is reset.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::BoxError;
use axum::body::{Body, HttpBody};
use bytes::Bytes;
use futures::{Stream, StreamExt, stream};
use http_body_util::{BodyStream, StreamBody};
use hyper::body::Frame;
use raftery_replica::answers::ReservedMemory;
use raftery_replica::caller::Caller;
use raftery_replica::handle::Handle;
use raftery_replica::memory::MemoryUse;
#[cfg(test)]
use raftery_replica::metrics::Metrics;
use raftery_replica::pool::{InTransit, Pool, Transfer};

use crate::server::http1::Http1Link;

/// Answers up to this size are left to the HTTP library. A connection has at most 2,048 of them.
pub(crate) const SMALL_ANSWER_BYTES_MAX: usize = 8 << 10;
/// The largest piece in which the HTTP library gets an answer. It asks for the next piece when the client can
/// receive more.
const PIECE_BYTES_MAX: usize = 64 << 10;
/// The HTTP library keeps one piece of each stream, where no pool can drop it. So pieces begin small, and grow
/// while the client takes them.
pub(crate) const FIRST_PIECE_BYTES: usize = SMALL_ANSWER_BYTES_MAX;

/// Returns the size limit for the piece that follows one of `bytes`.
pub(crate) fn next_piece_bytes(bytes: usize) -> usize {
    (2 * bytes).clamp(FIRST_PIECE_BYTES, PIECE_BYTES_MAX)
}

/// The pool for answers that exist before memory was reserved for them.
#[derive(Clone)]
pub(crate) struct UnreadAnswers(pub(crate) Arc<Pool>);

impl UnreadAnswers {
    #[cfg(test)]
    pub(crate) fn new(name: &'static str, bytes: u64, metrics: &Metrics) -> Self {
        Self(Arc::new(Pool::in_turns(name, bytes, metrics).impatient()))
    }

    pub(crate) fn for_ledger(handle: &Handle) -> Self {
        Self(handle.client_memory().pool(MemoryUse::LedgerPages))
    }

    /// An HTTP body that sends the parts of `answer` piece by piece, as fast as the current caller reads.
    pub(crate) fn body(&self, answer: Vec<Bytes>, reserved: Option<Arc<ReservedMemory>>) -> Body {
        match reserved {
            Some(memory) => in_pieces(answer, memory),
            None => self.unreserved_body(Caller::current(), answer),
        }
    }

    /// Like [`UnreadAnswers::body`], for an answer to `caller` that counts towards this pool.
    pub(crate) fn unreserved_body(&self, caller: Caller, answer: Vec<Bytes>) -> Body {
        let bytes = answer.iter().map(|part| part.len() as u64).sum();
        in_pieces(answer, Arc::new(self.0.take_anyway(caller, bytes)))
    }
}

fn in_pieces(answer: Vec<Bytes>, memory: Arc<ReservedMemory>) -> Body {
    let frames = pieces(answer).map(|piece| Ok::<_, Infallible>(Frame::data(piece)));
    holding(memory, Body::new(StreamBody::new(frames)))
}

/// An HTTP body that sends the frames of a streamed answer piece by piece. The next frame is asked for once
/// the client has taken the previous one.
pub(crate) fn stream_in_pieces(memory: Arc<ReservedMemory>, answer: Body) -> Body {
    let frames = BodyStream::new(answer).flat_map(|frame| {
        let frame = match frame.map(Frame::into_data) {
            Ok(Ok(data)) => {
                let frames = pieces(vec![data]).map(|piece| Ok(Frame::data(piece)));
                return frames.left_stream();
            }
            Ok(Err(trailers)) => Ok(trailers),
            Err(error) => Err(error),
        };
        stream::iter([frame]).right_stream()
    });
    holding(memory, Body::new(StreamBody::new(frames)))
}

/// Returns a body that pools can drop through `transfer`, with all that it owns.
pub(crate) fn droppable(transfer: Arc<Transfer>, body: Body) -> Body {
    Body::new(Droppable(InTransit::new(transfer, (body, None))))
}

fn holding(memory: Arc<ReservedMemory>, body: Body) -> Body {
    let transfer = Arc::default();
    memory.depends_on(&transfer);
    Body::new(Droppable(InTransit::new(transfer, (body, Some(memory)))))
}

/// An answer was dropped because its client read it too slowly.
#[derive(Debug, thiserror::Error)]
#[error("the client did not read the response in time")]
struct AnswerDropped;

struct Droppable(InTransit<(Body, Option<Arc<ReservedMemory>>)>);

impl HttpBody for Droppable {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        Http1Link::report_progress_to(&self.0);
        match self.0.advance(|(body, _)| Pin::new(body).poll_frame(cx)) {
            Some(polled) => polled.map_err(axum::Error::into_inner),
            None => Poll::Ready(Some(Err(AnswerDropped.into()))),
        }
    }
}

/// Cuts and joins parts into pieces. They are copies, since a slice would keep the memory of a whole part
/// alive in the HTTP library.
fn pieces(parts: Vec<Bytes>) -> impl Stream<Item = Bytes> {
    let mut rest_bytes: usize = parts.iter().map(Bytes::len).sum();
    let mut rest = VecDeque::from(parts);
    let mut length = 0;
    stream::iter(std::iter::from_fn(move || {
        length = rest_bytes.min(next_piece_bytes(length));
        let mut piece = Vec::with_capacity(length);
        while piece.len() < length
            && let Some(part) = rest.front_mut()
        {
            let fitting = part.len().min(length - piece.len());
            piece.extend_from_slice(&part.split_to(fitting));
            if part.is_empty() {
                rest.pop_front();
            }
        }
        rest_bytes -= length;
        (length > 0).then(|| piece.into())
    }))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use http_body_util::BodyExt;

    use super::*;

    const ANSWER: Bytes = Bytes::from_static(&[7; 3 * PIECE_BYTES_MAX]);

    /// Returns [`ANSWER`] in parts of different sizes.
    fn parts() -> Vec<Bytes> {
        let cuts = [0, 5, 6, PIECE_BYTES_MAX, ANSWER.len()];
        cuts.windows(2)
            .map(|cut| ANSWER.slice(cut[0]..cut[1]))
            .collect()
    }

    fn with_room_for(answers: usize) -> UnreadAnswers {
        UnreadAnswers::new("test", (answers * ANSWER.len()) as u64, &Metrics::new())
    }

    #[tokio::test]
    async fn an_answer_arrives_whole_and_its_memory_is_free_again() {
        let answers = with_room_for(1);
        let is_free = || answers.0.try_take(Caller::default(), 1).is_some();
        let body = answers.body(parts(), None);
        assert!(!is_free());
        let read = body.collect().await.expect("read at once").to_bytes();
        assert_eq!(read, ANSWER);
        assert!(is_free());
        drop(answers.body(parts(), None));
        assert!(is_free(), "the client has left");
    }

    #[tokio::test]
    async fn a_streamed_answer_is_produced_only_as_fast_as_it_is_read() {
        let produced = Arc::new(AtomicUsize::new(0));
        let frames = stream::iter(0..10).map({
            let produced = Arc::clone(&produced);
            move |_| {
                produced.fetch_add(1, Ordering::Relaxed);
                Ok::<_, Infallible>(ANSWER)
            }
        });
        let answers = with_room_for(1);
        let memory = Arc::new(answers.0.take_anyway(Caller::default(), 1));
        let mut body = stream_in_pieces(memory, Body::from_stream(frames));
        for kib in [8, 16, 32, 64, 64, 8, 8] {
            let piece = body.frame().await.expect("a piece").expect("not dropped");
            assert_eq!(piece.into_data().expect("data").len(), kib << 10);
        }
        assert_eq!(produced.load(Ordering::Relaxed), 2);
        let _displacing = answers.body(parts(), None);
        assert_eq!(Arc::strong_count(&produced), 1, "the stream is dropped");
        assert!(body.collect().await.is_err());
    }

    #[tokio::test]
    async fn a_write_to_an_http1_socket_counts_as_progress() {
        let link = Http1Link::new(false, tokio_util::sync::CancellationToken::new());
        let answers = with_room_for(2);
        let mut slow = answers.body(parts(), None);
        let first = Http1Link::scope(Some(link.clone()), slow.frame()).await;
        first.expect("a piece").expect("not dropped");
        let unread = answers.body(parts(), None);
        crate::testing::run_for(std::time::Duration::from_millis(10)).await;
        link.note_progress();
        let _new = answers.body(parts(), None);
        assert!(slow.collect().await.is_ok());
        assert!(unread.collect().await.is_err());
    }

    #[tokio::test]
    async fn too_many_bytes_drop_the_answer_that_has_waited_longest() {
        let answers = with_room_for(2);
        let mut slow = answers.body(parts(), None);
        let unread = answers.body(parts(), None);
        crate::testing::run_for(std::time::Duration::from_millis(10)).await;
        slow.frame().await.expect("a piece").expect("not dropped");
        let new = answers.body(parts(), None);
        assert!(unread.collect().await.is_err());
        assert!(slow.collect().await.is_ok());
        assert!(new.collect().await.is_ok());
    }
}
