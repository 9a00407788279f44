//! A listening socket of either kind, TCP or Unix.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use socket2::Socket;
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio_util::either::Either;

use crate::server::caller_address::CallerAddress;

/// Connections that the system holds until they are accepted. Further clients must try again a second
/// later. This is the most that Linux permits by default.
pub(crate) const BACKLOG: u16 = 4_096;

/// An accepted connection.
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

/// Returns a second descriptor of a connection.
pub(crate) fn duplicate(connection: &Accepted) -> io::Result<Socket> {
    let descriptor = match connection {
        Either::Left(stream) => stream.as_fd(),
        Either::Right(stream) => stream.as_fd(),
    };
    descriptor.try_clone_to_owned().map(Socket::from)
}
