//! Takes the frames that services have not read yet out of the HTTP/2 library, and keeps their bytes compactly.
//! The module `small_frames` says why and when.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};

use axum::body::HttpBody;
use bytes::Bytes;
use hyper::body::{Frame, Incoming, SizeHint};
use parking_lot::Mutex;
use tokio::sync::watch;

/// No frames are taken while a connection keeps so many bytes here, because taking them opens its window again.
const KEPT_BYTES_MAX: usize = 512 << 10;
/// A service gets the bytes in pieces of about this size. They no longer count once it has them.
const PIECE_BYTES: usize = 16 << 10;

type BodyItem = Option<Result<Frame<Bytes>, hyper::Error>>;

#[derive(Clone, Default)]
pub(super) struct RequestBodies(Arc<Shared>);

#[derive(Default)]
struct Shared {
    queues: Mutex<Vec<Weak<Mutex<Queue>>>>,
    kept_bytes: watch::Sender<usize>,
}

/// The body of a request, as its service reads it.
pub(super) struct RequestBody(Arc<Mutex<Queue>>);

/// The service gets `pieces`, then `end`, then what `incoming` has.
struct Queue {
    pieces: VecDeque<Vec<u8>>,
    /// The item after the last data: trailers, an error or the end.
    end: Option<Box<BodyItem>>,
    incoming: Incoming,
    /// The library keeps only the waker of the latest poll, so each poll must use that of the service.
    reader: Waker,
    connection: Arc<Shared>,
}

impl RequestBodies {
    pub(super) fn add(&self, incoming: Incoming) -> RequestBody {
        let queue = Arc::new(Mutex::new(Queue {
            pieces: VecDeque::new(),
            end: None,
            incoming,
            reader: Waker::noop().clone(),
            connection: Arc::clone(&self.0),
        }));
        let mut queues = self.0.queues.lock();
        if queues.len() == queues.capacity() {
            queues.retain(|queue| queue.strong_count() > 0);
            // The next pruning comes only after as many requests as are open now.
            let open = queues.len();
            queues.reserve(open);
        }
        queues.push(Arc::downgrade(&queue));
        RequestBody(queue)
    }

    /// Waits until there is room, and then takes all unread frames.
    pub(super) async fn take_unread(self) {
        let mut kept_bytes = self.0.kept_bytes.subscribe();
        // The sender lives as long as `self`.
        drop(kept_bytes.wait_for(|bytes| *bytes < KEPT_BYTES_MAX).await);
        let queues = self.0.queues.lock().clone();
        for queue in queues.iter().filter_map(Weak::upgrade) {
            queue.lock().take_unread();
        }
    }
}

impl Queue {
    fn take_unread(&mut self) {
        let (mut cx, mut taken) = (Context::from_waker(&self.reader), 0);
        while self.end.is_none()
            && let Poll::Ready(item) = Pin::new(&mut self.incoming).poll_frame(&mut cx)
        {
            let data = item.as_ref().and_then(|it| it.as_ref().ok()?.data_ref());
            taken += data.map_or(0, Bytes::len);
            match (data, self.pieces.back_mut()) {
                (Some(data), Some(last)) if last.len() + data.len() <= PIECE_BYTES => {
                    last.extend_from_slice(data);
                }
                (Some(data), _) => self.pieces.push_back(data.to_vec()),
                (None, _) => self.end = Some(Box::new(item)),
            }
        }
        (self.connection.kept_bytes).send_modify(|bytes| *bytes += taken);
    }

    fn kept_bytes(&self) -> usize {
        self.pieces.iter().map(Vec::len).sum()
    }

    fn release(&self, released: usize) {
        if released > 0 {
            (self.connection.kept_bytes).send_modify(|bytes| *bytes -= released);
        }
    }
}

impl Drop for Queue {
    fn drop(&mut self) {
        self.release(self.kept_bytes());
    }
}

impl HttpBody for RequestBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<BodyItem> {
        let mut queue = self.0.lock();
        if let Some(piece) = queue.pieces.pop_front() {
            queue.release(piece.len());
            return Poll::Ready(Some(Ok(Frame::data(piece.into()))));
        }
        if let Some(end) = queue.end.take() {
            return Poll::Ready(*end);
        }
        let polled = Pin::new(&mut queue.incoming).poll_frame(cx);
        if polled.is_pending() {
            queue.reader.clone_from(cx.waker());
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        let queue = self.0.lock();
        let has_more = queue.end.as_deref().is_some_and(Option::is_some);
        queue.pieces.is_empty() && !has_more && queue.incoming.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let queue = self.0.lock();
        let rest = queue.incoming.size_hint().exact();
        let all = rest.map(|rest| rest + queue.kept_bytes() as u64);
        all.map(SizeHint::with_exact).unwrap_or_default()
    }
}
