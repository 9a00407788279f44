//! A listening socket of either kind, TCP or Unix.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::time::Duration;

use socket2::{SockRef, Socket, TcpKeepalive};
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio_util::either::Either;

use crate::server::caller_address::CallerAddress;

/// Connections that the system holds until they are accepted. Further clients must try again a second
/// later. This is the most that Linux permits by default.
pub(crate) const BACKLOG: u16 = 4_096;

/// Finds clients that have vanished without a packet, after 90 s. HTTP/1 has no pings, and its calls may wait for ever.
const KEEPALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(30))
    .with_interval(Duration::from_secs(10))
    .with_retries(6);

pub(crate) type Accepted = Either<TcpStream, UnixStream>;

pub(crate) enum Listener {
    Tcp(TcpListener),
    Unix(UnixListener),
}

impl Listener {
    /// Registers a listening, non-blocking socket with the runtime of this thread.
    pub(crate) fn register(socket: Socket) -> io::Result<Self> {
        let is_unix = socket.local_addr()?.is_unix();
        let socket = OwnedFd::from(socket);
        match is_unix {
            true => UnixListener::from_std(socket.into()).map(Self::Unix),
            false => TcpListener::from_std(socket.into()).map(Self::Tcp),
        }
    }

    pub(crate) async fn accept(&self) -> io::Result<(Accepted, CallerAddress)> {
        match self {
            Self::Tcp(socket) => {
                let (stream, client) = socket.accept().await?;
                // Some systems refuse this if the client has left already. Reading shows that, too.
                let _ = SockRef::from(&stream).set_tcp_keepalive(&KEEPALIVE);
                Ok((Either::Left(stream), client.ip().into()))
            }
            Self::Unix(socket) => {
                let (stream, _) = socket.accept().await?;
                let user = stream.peer_cred()?.uid();
                Ok((Either::Right(stream), CallerAddress::User(user)))
            }
        }
    }
}

impl AsFd for Listener {
    fn as_fd(&self) -> BorrowedFd<'_> {
        match self {
            Self::Tcp(socket) => socket.as_fd(),
            Self::Unix(socket) => socket.as_fd(),
        }
    }
}

pub(crate) fn descriptor(connection: &Accepted) -> BorrowedFd<'_> {
    match connection {
        Either::Left(stream) => stream.as_fd(),
        Either::Right(stream) => stream.as_fd(),
    }
}

pub(crate) fn duplicate(connection: &Accepted) -> io::Result<Socket> {
    descriptor(connection)
        .try_clone_to_owned()
        .map(Socket::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_system_probes_the_client_of_an_accepted_connection() {
        let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let _client = TcpStream::connect(socket.local_addr().unwrap())
            .await
            .unwrap();
        let (accepted, _) = Listener::Tcp(socket).accept().await.unwrap();
        let accepted = duplicate(&accepted).unwrap();
        assert!(accepted.keepalive().unwrap());
        assert_eq!(accepted.tcp_keepalive_time().unwrap().as_secs(), 30);
    }
}
