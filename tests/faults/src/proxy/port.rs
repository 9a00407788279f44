//! The port of a proxy. Like the node's own, it refuses connections after the node has exited.

use std::future::poll_fn;
use std::io;
use std::net::{Shutdown, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::Poll;

use anyhow::Result;
use socket2::SockRef;
use tokio::net::{TcpListener, TcpSocket, TcpStream};

use super::address::NodeAddress;
use super::forward::{loopback, new_socket};
use super::sockets::has_exited;

const BACKLOG: u32 = 1024;

pub(super) struct Port {
    pub(super) number: u16,
    node: Arc<NodeAddress>,
    listener: Mutex<Option<TcpListener>>,
    /// Keeps the kernel from giving the number to somebody else while nobody listens.
    _reservation: TcpSocket,
}

impl Port {
    /// Listens on a free port of the loopback address.
    pub(super) fn new(node: Arc<NodeAddress>) -> Result<Self> {
        let reservation = bind(0)?;
        let port = Self {
            number: reservation.local_addr()?.port(),
            node,
            listener: Mutex::default(),
            _reservation: reservation,
        };
        port.open()?;
        Ok(port)
    }

    pub(super) fn open(&self) -> Result<()> {
        let mut listener = self.listener();
        if listener.is_none() {
            *listener = Some(bind(self.number)?.listen(BACKLOG)?);
        }
        Ok(())
    }

    /// Never returns once the port is closed. Call it anew after `open`.
    pub(super) async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        poll_fn(|context| match &*self.listener() {
            Some(listener) => listener.poll_accept(context),
            None => Poll::Pending,
        })
        .await
    }

    /// Returns whether the port is closed now.
    pub(super) fn close_if_exited(&self) -> bool {
        let mut listener = self.listener();
        if let Some(closed) = listener.take_if(|_| has_exited(self.node.process_id())) {
            // A child process has a copy of the socket until it executes its program, and would keep it listening.
            let _ = SockRef::from(&closed).shutdown(Shutdown::Both);
        }
        listener.is_none()
    }

    fn listener(&self) -> MutexGuard<'_, Option<TcpListener>> {
        let listener = self.listener.lock();
        listener.expect("no thread panics while it holds the lock")
    }
}

fn bind(port: u16) -> Result<TcpSocket> {
    let socket = new_socket()?;
    socket.set_reuseaddr(true)?;
    socket.bind(loopback(port))?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_port_reopens_while_a_child_has_its_socket() -> Result<()> {
        let port = Port::new(Arc::default())?;
        let _inherited = SockRef::from(port.listener().as_ref().unwrap()).try_clone()?;
        port.node.set_process_id(u32::MAX);
        assert!(port.close_if_exited());
        assert!(TcpStream::connect(loopback(port.number)).await.is_err());
        port.open()?;
        TcpStream::connect(loopback(port.number)).await?;
        Ok(())
    }
}
