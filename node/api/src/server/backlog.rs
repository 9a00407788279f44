//! Bounds the unsent data of a connection, which cgroup v2 charges to the container.
//!
//! A connection writes [`CREDIT_BYTES`], and then waits until the kernel has sent them. It doesn't wait for the client's
//! acknowledgement, so the round trip doesn't limit it. A connection that sends much borrows a larger buffer while the
//! budget has one.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use raftery_replica::memory::{ConnectionMemory, SocketLoan};
use rustix::event::{PollFd, PollFlags, Timespec};
use socket2::SockRef;
use tokio::io::Interest;
use tokio::time::{Instant, Sleep, sleep};
use tokio_util::either::Either;

use crate::server::listener::{Accepted, descriptor};

/// This is part of what every connection is charged.
const CREDIT_BYTES: usize = 8 << 10;
/// The unsent data of the connections that have no budget.
pub(super) const UNSENT_BYTES_MAX: usize = 256 << 10;
/// The unsent data of a connection with a loan. A client shows progress only when it has taken half of it.
const LOANED_UNSENT_BYTES: usize = 128 << 10;
/// The kernel may add a segment of 64 KiB, and the libraries for TLS and HTTP as much.
const LOAN_BYTES: u64 = LOANED_UNSENT_BYTES as u64 + (128 << 10);
/// A connection that writes [`FAST_BYTES`] in a period borrows so much more. With less, TCP is slower on long round trips.
const EXTENSION_BYTES: usize = 640 << 10;
const FAST_BYTES: usize = 2 << 20;
/// A connection that uses its credit within this time asks for a loan.
const BUSY_TIME: Duration = Duration::from_millis(100);
/// It keeps the loan while it writes so much in each period.
const BUSY_BYTES: usize = 10 * CREDIT_BYTES;
const LOAN_PERIOD: Duration = Duration::from_secs(1);
/// The time in which a client must take the rest of the data of a connection that closes.
const CLOSING_TIME_MAX: Duration = Duration::from_secs(300);

/// Decides when a connection may write.
pub(super) struct Backlog {
    memory: Arc<ConnectionMemory>,
    credit_bytes: usize,
    credited_at: Instant,
    loan: Option<Loan>,
    is_blocked: bool,
    closing: Option<Pin<Box<Sleep>>>,
    is_closed: bool,
}

struct Loan {
    memory: SocketLoan,
    extension: Option<SocketLoan>,
    period: Pin<Box<Sleep>>,
    /// In this period.
    written_bytes: usize,
    /// The loan is due, but data is still unsent.
    is_overdue: bool,
}

impl Loan {
    fn unsent_bytes_max(&self) -> usize {
        LOANED_UNSENT_BYTES + self.extension.as_ref().map_or(0, |_| EXTENSION_BYTES)
    }
}

impl Backlog {
    pub(super) fn new(memory: Arc<ConnectionMemory>, socket: &Accepted) -> Self {
        limit_unsent(socket, CREDIT_BYTES);
        Self {
            memory,
            credit_bytes: CREDIT_BYTES,
            credited_at: Instant::now() - BUSY_TIME,
            loan: None,
            is_blocked: false,
            closing: None,
            is_closed: false,
        }
    }

    /// Returns how many of these bytes may be written now. After 0, the caller must pass all that it holds to the socket,
    /// and call [`Backlog::poll_credit`].
    pub(super) fn allow(&mut self, socket: &Accepted, bytes: usize) -> usize {
        if self.loan.is_none()
            && bytes > self.credit_bytes
            && (bytes > CREDIT_BYTES || self.credited_at.elapsed() < BUSY_TIME)
            && let Some(memory) = self.memory.borrow_for_socket(LOAN_BYTES)
        {
            limit_unsent(socket, LOANED_UNSENT_BYTES);
            memory.set_blocked(self.is_blocked);
            self.loan = Some(Loan {
                memory,
                extension: None,
                period: Box::pin(sleep(LOAN_PERIOD)),
                written_bytes: 0,
                is_overdue: false,
            });
        }
        if let Some(loan) = &mut self.loan
            && loan.extension.is_none()
            && loan.written_bytes >= FAST_BYTES
            && let Some(memory) = self.memory.borrow_for_socket(EXTENSION_BYTES as u64)
        {
            memory.set_blocked(self.is_blocked);
            loan.extension = Some(memory);
            limit_unsent(socket, loan.unsent_bytes_max());
        }
        match self.loan {
            Some(_) => bytes,
            None => bytes.min(self.credit_bytes),
        }
    }

    pub(super) fn poll_credit(
        &mut self,
        socket: &Accepted,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(poll_sent(socket, cx))?;
        (self.credit_bytes, self.credited_at) = (CREDIT_BYTES, Instant::now());
        Poll::Ready(Ok(()))
    }

    pub(super) fn on_write(&mut self, result: &Poll<io::Result<usize>>) {
        if let Poll::Ready(Ok(bytes)) = *result {
            self.credit_bytes = self.credit_bytes.saturating_sub(bytes);
            if let Some(loan) = &mut self.loan {
                loan.written_bytes += bytes;
                loan.is_overdue = false;
            }
        }
        self.set_blocked(result.is_pending());
    }

    /// Also gives back a loan that is no longer needed. The HTTP library flushes whenever its task is woken.
    pub(super) fn on_flush(&mut self, socket: &Accepted, cx: &mut Context<'_>, is_done: bool) {
        while is_done
            && let Some(loan) = &mut self.loan
            && loan.period.as_mut().poll(cx).is_ready()
        {
            loan.period.as_mut().reset(Instant::now() + LOAN_PERIOD);
            if std::mem::take(&mut loan.written_bytes) < BUSY_BYTES {
                limit_unsent(socket, CREDIT_BYTES);
                loan.is_overdue = has_unsent(socket);
                match loan.is_overdue {
                    true => limit_unsent(socket, loan.unsent_bytes_max()),
                    false => self.loan = None,
                }
            }
        }
        self.set_blocked(!is_done || self.loan.as_ref().is_some_and(|it| it.is_overdue));
    }

    /// Waits until the data is sent. Nobody would count it once the socket is closed.
    pub(super) fn poll_close(
        &mut self,
        socket: &Accepted,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        if self.is_closed {
            return Poll::Ready(Ok(()));
        }
        limit_unsent(socket, CREDIT_BYTES);
        if poll_sent(socket, cx)?.is_ready() {
            self.is_closed = true;
            return Poll::Ready(Ok(()));
        }
        self.set_blocked(true);
        let deadline = (self.closing).get_or_insert_with(|| Box::pin(sleep(CLOSING_TIME_MAX)));
        (deadline.as_mut().poll(cx)).map(|()| Err(io::ErrorKind::TimedOut.into()))
    }

    /// Makes the kernel discard what the client of an aborted connection hasn't taken.
    pub(super) fn on_drop(&self, socket: &Accepted) {
        if !self.is_closed {
            limit_unsent(socket, CREDIT_BYTES);
            if has_unsent(socket) {
                let _ = SockRef::from(&descriptor(socket)).set_linger(Some(Duration::ZERO));
            }
        }
    }

    fn set_blocked(&mut self, is_blocked: bool) {
        if std::mem::replace(&mut self.is_blocked, is_blocked) != is_blocked {
            self.memory.set_blocked(is_blocked);
            if let Some(loan) = &self.loan {
                for memory in std::iter::once(&loan.memory).chain(&loan.extension) {
                    memory.set_blocked(is_blocked);
                }
            }
        }
    }
}

/// The socket then counts as writable only while less than half of `bytes` is unsent. A Unix socket has a small fixed
/// buffer instead.
pub(super) fn limit_unsent(socket: &Accepted, bytes: usize) {
    #[cfg(target_os = "linux")]
    if let Either::Left(tcp) = socket {
        // Some sandboxes lack the option.
        let _ = SockRef::from(tcp).set_tcp_notsent_lowat(bytes as u32);
    }
}

fn has_unsent(socket: &Accepted) -> bool {
    let mut polled = [PollFd::from_borrowed_fd(descriptor(socket), PollFlags::OUT)];
    rustix::event::poll(&mut polled, Some(&Timespec::default())) == Ok(0)
}

/// Tokio takes a socket for writable until a write fails, so this asks the kernel.
fn poll_sent(socket: &Accepted, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
    let check = || match has_unsent(socket) {
        true => Err(io::ErrorKind::WouldBlock.into()),
        false => Ok(()),
    };
    loop {
        let checked = match socket {
            Either::Left(it) => {
                ready!(it.poll_write_ready(cx)).map(|()| it.try_io(Interest::WRITABLE, check))
            }
            Either::Right(it) => {
                ready!(it.poll_write_ready(cx)).map(|()| it.try_io(Interest::WRITABLE, check))
            }
        };
        if checked?.is_ok() {
            return Poll::Ready(Ok(()));
        }
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use std::task::Waker;

    use raftery_config::NodeConfig;
    use raftery_replica::caller::Caller;
    use raftery_replica::memory::{ClientMemory, MemoryUse};
    use raftery_replica::metrics::Metrics;
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    async fn connect() -> (Arc<ClientMemory>, Backlog, Accepted, TcpStream) {
        let config = NodeConfig {
            pool_memory_bytes: 64 << 20,
            ..NodeConfig::default()
        };
        let clients = Arc::new(ClientMemory::new(&config, &Metrics::new()));
        let memory = ConnectionMemory::new(&clients, Caller::unique()).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).await;
        let socket = Either::Left(listener.accept().await.unwrap().0);
        let backlog = Backlog::new(Arc::new(memory), &socket);
        (clients, backlog, socket, client.unwrap())
    }

    fn unsent_limit(socket: &Accepted) -> usize {
        let limit = SockRef::from(&descriptor(socket)).tcp_notsent_lowat();
        limit.unwrap() as usize
    }

    #[tokio::test]
    async fn the_socket_buffer_follows_the_traffic() {
        let (_clients, mut backlog, socket, _client) = connect().await;
        for limit in [LOANED_UNSENT_BYTES, LOANED_UNSENT_BYTES + EXTENSION_BYTES] {
            assert_eq!(backlog.allow(&socket, FAST_BYTES), FAST_BYTES);
            assert_eq!(unsent_limit(&socket), limit);
            backlog.on_write(&Poll::Ready(Ok(FAST_BYTES)));
        }
        // A busy period ends, and then an idle one.
        for limit in [LOANED_UNSENT_BYTES + EXTENSION_BYTES, CREDIT_BYTES] {
            backlog.loan.as_mut().unwrap().period.as_mut().await;
            backlog.on_flush(&socket, &mut Context::from_waker(Waker::noop()), true);
            assert_eq!(unsent_limit(&socket), limit);
        }
        assert!(backlog.loan.is_none());
    }

    #[tokio::test]
    async fn a_connection_without_a_loan_still_sends() {
        let (clients, mut backlog, socket, _client) = connect().await;
        let pool = clients.pool(MemoryUse::SendBuffers);
        let take = || pool.try_take(Caller::unique(), LOAN_BYTES);
        let held = Vec::from_iter(std::iter::from_fn(take));
        for _ in 0..2 {
            assert_eq!(backlog.allow(&socket, FAST_BYTES), CREDIT_BYTES);
            backlog.on_write(&Poll::Ready(Ok(CREDIT_BYTES)));
            assert_eq!(backlog.allow(&socket, FAST_BYTES), 0);
            let credit = std::future::poll_fn(|cx| backlog.poll_credit(&socket, cx));
            credit.await.unwrap();
        }
        drop(held);
        assert_eq!(backlog.allow(&socket, FAST_BYTES), FAST_BYTES);
    }
}
