//! A proxy that closes each connection after a number of bytes, possibly in the middle of a message.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::Result;
use tokio::io::{AsyncReadExt, copy};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::forward::loopback;

/// The number of bytes after which a connection is cut, for each direction.
#[derive(Clone, Copy, Debug)]
pub struct CutAfter {
    pub request_bytes: u64,
    pub response_bytes: u64,
}

/// A proxy between any clients and one server. Dropping it closes all connections.
pub struct CuttingProxy {
    address: SocketAddr,
    cuts: Arc<AtomicU64>,
    _task: JoinSet<()>,
}

impl CuttingProxy {
    /// Starts the proxy on a free port. It calls `limits` once for each new connection.
    pub async fn start(
        server: SocketAddr,
        limits: impl Fn() -> CutAfter + Send + 'static,
    ) -> Result<Self> {
        let listener = TcpListener::bind(loopback(0)).await?;
        let (address, cuts) = (listener.local_addr()?, Arc::<AtomicU64>::default());
        let (mut task, counted) = (JoinSet::new(), Arc::clone(&cuts));
        task.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                while connections.try_join_next().is_some() {}
                connections.spawn(forward(client, server, limits(), Arc::clone(&counted)));
            }
        });
        Ok(Self {
            address,
            cuts,
            _task: task,
        })
    }

    /// Returns the address to which clients connect.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the number of connections that have reached a limit.
    #[must_use]
    pub fn cuts(&self) -> u64 {
        self.cuts.load(Ordering::Relaxed)
    }
}

/// If the server is down, the client sees its connection close.
async fn forward(
    mut client: TcpStream,
    server: SocketAddr,
    limits: CutAfter,
    cuts: Arc<AtomicU64>,
) -> Result<()> {
    let mut server = TcpStream::connect(server).await?;
    let (from_client, mut to_client) = client.split();
    let (from_server, mut to_server) = server.split();
    let mut requests = from_client.take(limits.request_bytes);
    let mut responses = from_server.take(limits.response_bytes);
    let is_cut = tokio::select! {
        bytes = copy(&mut requests, &mut to_server) => bytes? == limits.request_bytes,
        bytes = copy(&mut responses, &mut to_client) => bytes? == limits.response_bytes,
    };
    cuts.fetch_add(is_cut.into(), Ordering::Relaxed);
    Ok(())
}
