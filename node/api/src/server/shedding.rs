//! Moves the HTTP/2 connections of clients off a member that is slow or behind (`--shed-clients`).
//!
//! A connection gets GOAWAY, and stays open for the calls that it has. Its client connects again, and a load balancer
//! may then choose another member. A client that lists all members leaves only while its handshake doesn't complete.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use axum::http::HeaderMap;
use axum::http::header::{AUTHORIZATION, USER_AGENT};
use raftery_config::{ShedClients, TokenKind};
use raftery_replica::availability::Shedding;
use raftery_replica::handle::Handle;
use raftery_replica::memory::MemoryUse;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, copy, sink};
use tokio::time::{sleep, timeout};

use crate::server::authority::has_request;
use crate::server::places::Place;
use crate::server::stream_move::GO_CLIENT_VERSION;

/// No younger connection is sent away, so that a client that comes back causes few handshakes.
const AGE_MIN: Duration = Duration::from_secs(4);
/// Connections leave within this time, so that the other members don't get all handshakes at once.
const SPREAD: Duration = Duration::from_secs(1);
/// A handshake waits so long, and is then told to start again. gRPC's clients would give up after 20 s and back off
/// for up to two minutes. Those behind a load balancer can make no call meanwhile.
const HOLD_TIME: Duration = Duration::from_secs(2);
/// A client that waits for the handshake sends far less.
const HELD_BYTES_MAX: usize = 1 << 10;
/// An empty SETTINGS frame, and a GOAWAY without an error which says that no call was processed.
const START_AGAIN: &[u8] = b"\0\0\0\x04\0\0\0\0\0\0\0\x08\x07\0\0\0\0\0\0\0\0\0\0\0\0\0";

/// Decides when one connection is sent away.
pub(super) struct Departure {
    opened_at: Instant,
    library: OnceLock<Library>,
    /// A client other than Go's has sent a token.
    has_token: AtomicBool,
}

/// What a client does after GOAWAY.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Library {
    /// It makes its next call on a new connection, and logs in again if its token is refused there.
    Go,
    /// It makes its next call on a new connection.
    Usual,
    /// It fails its next call, and then connects again.
    Tonic,
    /// Raftery's tools choose their member themselves, and must be able to look at a bad one.
    Tool,
}

impl Departure {
    pub(super) fn new() -> Self {
        Self {
            opened_at: Instant::now(),
            library: OnceLock::new(),
            has_token: AtomicBool::new(false),
        }
    }

    /// The first request of the connection tells the library.
    pub(super) fn note_request(&self, headers: &HeaderMap) {
        let library = self.library.get_or_init(|| {
            let agent = headers.get(USER_AGENT).and_then(|it| it.to_str().ok());
            match agent.unwrap_or_default() {
                agent if agent.starts_with("raftery ") => Library::Tool,
                agent if agent.contains("tonic/") => Library::Tonic,
                _ if headers.contains_key(GO_CLIENT_VERSION) => Library::Go,
                _ => Library::Usual,
            }
        });
        if *library == Library::Usual
            && (headers.contains_key("token") || headers.contains_key(AUTHORIZATION))
        {
            self.has_token.store(true, Ordering::Relaxed);
        }
    }

    /// Completes when the connection should get GOAWAY.
    pub(super) async fn due(&self, handle: &Handle, place: &Place) {
        loop {
            handle.wait_for_shedding(true).await;
            let age = self.opened_at.elapsed();
            // The last digits of the age serve as a random number.
            let jitter = SPREAD * (1 + age.subsec_micros() % 100) / 100;
            sleep(AGE_MIN.saturating_sub(age) + jitter).await;
            // Use extends a simple token only at this member, and some libraries never log in again.
            let would_lose_login = self.has_token.load(Ordering::Relaxed)
                && matches!(handle.config().auth.token, TokenKind::Simple);
            // A client whose watch stays needs a second connection, and may have no other member to go to.
            let has_room = place.is_port_half_free()
                && handle
                    .client_memory()
                    .pool(MemoryUse::Connections)
                    .is_half_free();
            match (reason(handle), self.library.get()) {
                (Some(Shedding::Slow(_)), _) if would_lose_login || !has_room => {}
                (None, _) | (Some(Shedding::Slow(_)), Some(Library::Tonic)) => {}
                (Some(_), Some(Library::Tool)) => std::future::pending().await,
                (Some(_), _) => return,
            }
        }
    }
}

/// Returns true if a connection of HTTP/1 should end with its present answer. An idle one must stay: a request that
/// meets the close is lost.
pub(super) fn ends_with_answer(handle: &Handle, opened_at: Instant) -> bool {
    reason(handle).is_some() && opened_at.elapsed() >= AGE_MIN
}

/// Returns true if new handshakes of HTTP/2 must wait.
pub(super) fn holds_handshakes(handle: &Handle) -> bool {
    handle.config().shed_clients == ShedClients::Hold && reason(handle).is_some()
}

/// Lets a client wait after its preface, until `ended`. Returns what it has sent meanwhile, or `None` if the
/// connection is over.
///
/// A client that sends a request without waiting is served, since holding would only fail that request.
pub(super) async fn delay_handshake(
    stream: &mut (impl AsyncRead + Unpin),
    ended: impl Future<Output = ()>,
) -> Option<Vec<u8>> {
    let mut arrived = Vec::new();
    let request = async {
        while arrived.len() < HELD_BYTES_MAX && !has_request(&arrived) {
            if !matches!(stream.read_buf(&mut arrived).await, Ok(1..)) {
                return false;
            }
        }
        true
    };
    tokio::select! {
        biased;
        has_come = request => has_come.then_some(arrived),
        () = ended => Some(arrived),
    }
}

/// Like [`delay_handshake`], but tells the client to start again if the member hasn't `recovered` in time.
pub(super) async fn hold(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    recovered: impl Future<Output = ()>,
) -> Option<Vec<u8>> {
    if let Ok(arrived) = timeout(HOLD_TIME, delay_handshake(stream, recovered)).await {
        return arrived;
    }
    stream.write_all(START_AGAIN).await.ok()?;
    stream.flush().await.ok()?;
    // The client closes first. Otherwise a reset could overtake the frames.
    let _ = timeout(HOLD_TIME, copy(stream, &mut sink())).await;
    None
}

/// A leader keeps its clients: if all disks are full, only it takes the deletes that free them.
pub(crate) fn reason(handle: &Handle) -> Option<Shedding> {
    handle.shedding().filter(|_| !handle.is_running_leader())
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use tokio::io::duplex;

    use super::*;

    const SETTINGS: &[u8] = b"\0\0\0\x04\0\0\0\0\0";
    const REQUEST: &[u8] = b"\0\0\x01\x01\x04\0\0\0\x01\x83";

    #[tokio::test]
    async fn recovery_or_a_request_ends_the_hold() {
        let (mut client, mut server) = duplex(100);
        client.write_all(SETTINGS).await.unwrap();
        assert_eq!(hold(&mut server, ready(())).await.unwrap(), SETTINGS);
        let eager = [SETTINGS, REQUEST].concat();
        client.write_all(&eager).await.unwrap();
        assert_eq!(hold(&mut server, pending()).await, Some(eager));
        drop(client);
        assert_eq!(hold(&mut server, ready(())).await, None);
    }

    #[tokio::test]
    async fn a_client_that_waits_is_told_to_start_again() {
        let (mut client, mut server) = duplex(100);
        let client = async move {
            client.write_all(SETTINGS).await.unwrap();
            let mut answer = Vec::new();
            client.read_buf(&mut answer).await.unwrap();
            answer
        };
        let (answer, held) = tokio::join!(client, hold(&mut server, pending()));
        let goaway = [0, 0, 8, 7, 0, 0, 0, 0, 0];
        assert_eq!(answer, [SETTINGS, &goaway, &[0; 8]].concat());
        assert_eq!(held, None);
    }
}
