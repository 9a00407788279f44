//! Binds a Unix socket, and removes its file afterwards.
//!
//! etcd deletes whatever is at the path. Here only a socket that nobody listens on is replaced, so that a
//! wrong path neither destroys a file nor takes the clients of another process.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

use socket2::{Domain, SockAddr, Socket, Type};
use tracing::{info, warn};

use crate::server::listener::{BACKLOG, Listener};

/// The file of a Unix socket. It is removed when this is dropped, which must happen before the socket closes.
#[derive(Debug)]
pub struct SocketFile {
    path: PathBuf,
    /// The device and the inode, by which a file that has replaced this one is told apart.
    identity: (u64, u64),
}

/// Listens at `path`. As in etcd, the process's umask decides who may connect.
pub(super) fn bind(path: &Path) -> io::Result<(Listener, SocketFile)> {
    let (socket, address) = (new_socket()?, SockAddr::unix(path)?);
    match socket.bind(&address) {
        Err(error) if error.kind() == ErrorKind::AddrInUse => {
            remove_if_stale(path, &address)?;
            socket.bind(&address)?;
        }
        Err(error) if error.kind() == ErrorKind::NotFound => {
            return Err(io::Error::other("its directory doesn't exist; create it"));
        }
        bound => bound?,
    }
    let file = SocketFile {
        path: path.to_owned(),
        identity: identity_of(path)?,
    };
    socket.listen(BACKLOG.into())?;
    Ok((Listener::register(socket)?, file))
}

fn new_socket() -> io::Result<Socket> {
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}

/// Removes the socket that a killed process has left behind.
fn remove_if_stale(path: &Path, address: &SockAddr) -> io::Result<()> {
    if !fs::symlink_metadata(path)?.file_type().is_socket() {
        let why = "the file exists and is not a socket; remove it, or choose another path";
        return Err(io::Error::other(why));
    }
    match new_socket()?.connect(address) {
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => {
            info!(path = %path.display(), "replacing a socket that nobody listens on");
            fs::remove_file(path)
        }
        // A listener whose queue is full makes a connection wait.
        Err(error) if error.kind() != ErrorKind::WouldBlock => Err(error),
        Ok(()) | Err(_) => Err(io::Error::other(
            "the socket is in use; stop the process that listens on it, or choose another path",
        )),
    }
}

fn identity_of(path: &Path) -> io::Result<(u64, u64)> {
    fs::symlink_metadata(path).map(|file| (file.dev(), file.ino()))
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        if identity_of(&self.path).is_ok_and(|found| found == self.identity)
            && let Err(error) = fs::remove_file(&self.path)
        {
            warn!(path = %self.path.display(), %error, "cannot remove the file of a socket");
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::UnixStream;

    use super::*;
    use crate::server::caller_address::CallerAddress;

    #[tokio::test]
    async fn connections_count_by_their_user() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a");
        let (listener, _file) = bind(&path).unwrap();
        let _client = UnixStream::connect(&path).await.unwrap();
        let me = CallerAddress::User(fs::metadata(&dir).unwrap().uid());
        assert_eq!(listener.accept().await.unwrap().1, me);
    }

    #[tokio::test]
    async fn the_socket_of_a_successor_is_not_removed() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a");
        let first = bind(&path).unwrap();
        fs::remove_file(&path).unwrap();
        let (_listener, successor) = bind(&path).unwrap();
        drop(first);
        assert!(path.exists());
        drop(successor);
        assert!(!path.exists());
    }
}
