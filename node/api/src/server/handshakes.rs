//! The TLS handshakes of a port.
//!
//! Anyone can make the node compute a signature, which is slow with RSA keys. So each port has a thread
//! for handshakes: a flood delays neither requests and heartbeats nor the handshakes of other ports. On
//! that thread, the addresses of the clients take turns.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use raftery_replica::log_limit::LogLimit;
use raftery_tls::{HandshakeError, Remote, Tls, TlsStream};
use tokio::runtime::{self, Runtime};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tracing::warn;

use crate::server::caller_address::CallerAddress;
use crate::server::listener::Accepted;
use crate::server::places::{Place, Turns};
use crate::server::port_metrics::PortMetrics;

pub(crate) struct Handshakes {
    port: &'static str,
    tls: Tls,
    metrics: PortMetrics,
    /// Limits messages about certificates of the trusted CAs.
    logged: Arc<LogLimit>,
    /// Limits all other messages. Strangers can use it up.
    logged_of_strangers: LogLimit,
    thread: runtime::Handle,
    /// Owns `thread`. `None` only while it is dropped.
    runtime: Option<Runtime>,
}

impl Handshakes {
    /// Starts the thread of a port. Sockets stay registered with the runtime that has accepted them.
    pub(crate) fn start(port: &'static str, tls: Tls, metrics: PortMetrics) -> io::Result<Self> {
        let runtime = runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name(format!("tls-{port}"))
            .enable_time()
            .build()?;
        Ok(Self {
            port,
            tls,
            metrics,
            logged: Arc::default(),
            logged_of_strangers: LogLimit::default(),
            thread: runtime.handle().clone(),
            runtime: Some(runtime),
        })
    }

    /// Does a handshake, without a time limit. Returns `None` if it fails.
    pub(crate) async fn accept(
        &self,
        stream: Accepted,
        place: &Arc<Place>,
    ) -> Option<(TlsStream<Accepted>, Option<Remote>)> {
        // The place stays taken until the other thread has closed the socket.
        let (tls, taken) = (self.tls.clone(), Arc::clone(place));
        let handshake = async move {
            in_turns(&taken.turns, tls.accept_from(stream, taken.address.ip())).await
        };
        let accepted = AbortOnDropHandle::new(self.thread.spawn(handshake))
            .await
            .ok()?;
        if let Err(error) = &accepted
            && error.is_refusal()
        {
            self.metrics.refused_handshakes.inc();
            let reason = error.to_string();
            let logged = match error {
                HandshakeError::Distrusted(_) => &self.logged,
                HandshakeError::Refused(_) | HandshakeError::Broken(_) => &self.logged_of_strangers,
            };
            if logged.allows(&reason) {
                warn!(port = self.port, address = %place.address, %reason, "TLS handshake refused");
            }
        }
        accepted.ok()
    }

    /// Cancels `close` when a reload ends the trust in a client. This runs on the port's thread, too,
    /// since all clients are verified again when a CA is dropped.
    pub(crate) fn watch_trust(
        &self,
        client: Remote,
        address: CallerAddress,
        close: CancellationToken,
    ) -> AbortOnDropHandle<()> {
        let (port, tls, logged) = (self.port, self.tls.clone(), Arc::clone(&self.logged));
        AbortOnDropHandle::new(self.thread.spawn(async move {
            let reason = tls.distrusted(&client).await;
            // The client's next handshake fails for the same reason, which must be logged as well.
            if logged.allows(&format!("closed: {reason}")) {
                warn!(port, %address, %reason, "closing a connection that is no longer trusted");
            }
            close.cancel();
        }))
    }
}

impl Drop for Handshakes {
    fn drop(&mut self) {
        // Dropping a runtime would wait for its threads, which a task must not do.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// Runs `work`, but lets the other tasks of the thread go first before each of its steps. Only one of the
/// tasks that share `turns` is runnable at a time, and none keeps the turn while it waits for its client.
async fn in_turns<T>(turns: &Turns, work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    loop {
        let turn = turns.lock().await;
        tokio::task::yield_now().await;
        if let Poll::Ready(result) = futures::poll!(&mut work) {
            return result;
        }
        drop(turn);
        // `work` wakes this task when it can continue.
        futures::pending!();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn a_client_overtakes_the_flood_of_another_address() {
        static DONE: AtomicUsize = AtomicUsize::new(0);
        let spawn = |turns: Turns| {
            let work = async { DONE.fetch_add(1, Ordering::Relaxed) };
            tokio::spawn(async move { in_turns(&turns, work).await })
        };
        let flood = Turns::default();
        for _ in 0..1_000 {
            spawn(Arc::clone(&flood));
        }
        let served_before = spawn(Turns::default()).await.unwrap();
        assert!(served_before < 100, "{served_before}");
    }

    #[tokio::test]
    async fn a_silent_client_does_not_keep_the_turn() {
        let turns = Turns::default();
        let (speak, spoken) = tokio::sync::oneshot::channel();
        let both = futures::future::join(
            in_turns(&turns, spoken),
            in_turns(&turns, async { speak.send(()) }),
        );
        let ended = tokio::time::timeout(Duration::from_secs(20), both).await;
        assert_eq!(ended, Ok((Ok(()), Ok(()))));
    }
}
