//! Links requests to their HTTP/1 connection.
//!
//! The HTTP library makes one chunk of each frame of a body, and keeps the frame until the client has taken all of
//! it. A pool can get the memory of a large chunk back only by closing the connection.

use std::sync::Arc;
use std::task::Poll;
use std::time::Instant;

use bytes::Bytes;
use raftery_replica::handle::Handle;
use raftery_replica::pool::{Held, InTransit, Transfer};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::server::shedding;

tokio::task_local! {
    /// The HTTP library polls the bodies of HTTP/1 in the task of their connection.
    static CURRENT: Option<Http1Link>;
}

/// A connection of HTTP/1. Each of its requests has this as an extension.
#[derive(Clone)]
pub(crate) struct Http1Link(Arc<Shared>);

struct Shared {
    is_tls: bool,
    opened_at: Instant,
    transfer: Arc<Transfer>,
    /// Closes the connection when a pool ends the transfer.
    open: InTransit<DropGuard>,
    close: CancellationToken,
}

impl Http1Link {
    /// Cancelling `close` must close the connection.
    pub(crate) fn new(is_tls: bool, close: CancellationToken) -> Self {
        let transfer = Arc::<Transfer>::default();
        let open = InTransit::new(Arc::clone(&transfer), close.clone().drop_guard());
        Self(Arc::new(Shared {
            is_tls,
            opened_at: Instant::now(),
            transfer,
            open,
            close,
        }))
    }

    /// Runs the work of a connection, which has no link with HTTP/2.
    pub(crate) fn scope<F: Future>(link: Option<Self>, work: F) -> impl Future<Output = F::Output> {
        CURRENT.scope(link, work)
    }

    /// Counts each write of the current connection as progress of `body`. The HTTP library buffers so much that a slow
    /// client can read for seconds before the body is polled again.
    pub(crate) fn report_progress_to<T: Send + 'static>(body: &InTransit<T>) {
        let _ = CURRENT.try_with(|link| {
            if let Some(link) = link {
                body.share_progress_of(&link.0.transfer);
            }
        });
    }

    pub(crate) fn is_tls(&self) -> bool {
        self.0.is_tls
    }

    /// Returns true if the client should connect again after this answer, since the member sheds its clients.
    pub(crate) fn is_sent_away(&self, handle: &Handle) -> bool {
        shedding::ends_with_answer(handle, self.0.opened_at)
    }

    /// Returns a token that is cancelled shortly before the member closes the connection.
    pub(crate) fn closing(&self) -> CancellationToken {
        self.0.close.child_token()
    }

    /// Notes that the client has taken some bytes.
    pub(crate) fn note_progress(&self) {
        let _ = self.0.open.advance(|_| Poll::Ready(()));
    }

    /// Returns true if a pool has ended the transfer, because it needs the memory of a chunk.
    pub(crate) fn is_reclaimed(&self) -> bool {
        self.0.open.advance(|_| Poll::Ready(())).is_none()
    }

    /// Returns a chunk that holds `memory` until it is sent. The pool closes the connection if the client stalls.
    pub(crate) fn holding(&self, chunk: Vec<u8>, memory: Held) -> Bytes {
        self.note_progress();
        memory.depends_on(&self.0.transfer);
        Bytes::from_owner(UnsentChunk {
            chunk,
            _memory: memory,
        })
    }
}

struct UnsentChunk {
    chunk: Vec<u8>,
    _memory: Held,
}

impl AsRef<[u8]> for UnsentChunk {
    fn as_ref(&self) -> &[u8] {
        &self.chunk
    }
}
