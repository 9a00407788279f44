//! Forwards the bytes of one connection: first through the cards of both nodes, then through the link.

use std::net::{Ipv4Addr, SocketAddr};

use anyhow::{Result, bail};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::bandwidth::Cards;
use super::connections::Connection;
use super::shape::{ChunksInTransit, Direction, Link};

/// Maximum size of a chunk, which is what a proxy reads at once.
const CHUNK_BYTES: usize = 64 << 10;
/// Maximum number of chunks in transit in one direction of a connection. A sender beyond this limit
/// must wait.
const CHUNKS_MAX: usize = 512;
/// Receive buffer of a proxy's sockets, which Linux doubles. It is small, so that bytes beyond a
/// node's bandwidth queue in the sender.
const RECEIVE_BUFFER_BYTES: u32 = 32 << 10;

/// Everything that bytes pass from one node to another.
#[derive(Clone)]
pub(super) struct Route {
    pub(super) cards: Cards,
    pub(super) direction: Direction,
}

/// Connects to the receiver's port, and forwards both directions until one of them ends. Calls
/// `on_end` before the other node can see that.
pub(super) async fn forward_connection(
    opener: TcpStream,
    port: u16,
    connection: &Connection,
    mut inbound: Route,
    outbound: Route,
    on_end: impl FnOnce(),
) -> Result<()> {
    // Without lingering, dropping a connection resets it instead of closing it gracefully.
    opener.set_zero_linger()?;
    if *inbound.direction.link.borrow_and_update() == Link::Cut {
        bail!("cut");
    }
    let acceptor = new_socket()?.connect(loopback(port)).await?;
    acceptor.set_zero_linger()?;
    for stream in [&opener, &acceptor] {
        stream.set_nodelay(true)?;
    }
    let (from_opener, mut to_opener) = opener.into_split();
    let (from_acceptor, mut to_acceptor) = acceptor.into_split();
    let mut is_cut = inbound.direction.link.clone();
    let requests = forward_direction(from_opener, &mut to_acceptor, inbound, Some(connection));
    let answers = forward_direction(from_acceptor, &mut to_opener, outbound, None);
    let ended = tokio::select! {
        ended = connection.run(requests) => ended,
        ended = connection.run(answers) => ended,
        _ = is_cut.wait_for(|link| *link == Link::Cut) => bail!("cut"),
    };
    on_end();
    ended
}

/// Forwards bytes in one direction, as the route allows. `opened` is the connection if the sender
/// has opened it.
async fn forward_direction(
    mut from: OwnedReadHalf,
    to: &mut OwnedWriteHalf,
    route: Route,
    opened: Option<&Connection>,
) -> Result<()> {
    let Route { cards, direction } = route;
    let (chunks, mut received) = mpsc::channel::<(Instant, Vec<u8>)>(CHUNKS_MAX);
    let read_chunks = async move {
        let mut buffer = vec![0_u8; CHUNK_BYTES];
        loop {
            let most = cards.piece_bytes().min(CHUNK_BYTES);
            let read = from.read(&mut buffer[..most]).await?;
            if read == 0 {
                return Ok::<(), anyhow::Error>(());
            }
            if let Some(connection) = opened {
                connection.on_opener_sent(&buffer[..read]);
            }
            // A limit may have been set during the read.
            for piece in buffer[..read].chunks(cards.piece_bytes()) {
                cards.pass(piece.len()).await;
                chunks.send((Instant::now(), piece.to_vec())).await?;
            }
        }
    };
    let write_chunks = async move {
        let Direction { mut link, jitter } = direction;
        let mut transit = ChunksInTransit::new(jitter);
        while let Some((since, chunk)) = received.recv().await {
            transit
                .wait_for_departure(since, chunk.len(), &mut link)
                .await?;
            to.write_all(&chunk).await?;
        }
        Ok(())
    };
    tokio::try_join!(read_chunks, write_chunks)?;
    Ok(())
}

/// The buffer is set before the socket connects, because TCP chooses its segment size by the first
/// window.
pub(super) fn new_socket() -> Result<TcpSocket> {
    let socket = TcpSocket::new_v4()?;
    socket.set_recv_buffer_size(RECEIVE_BUFFER_BYTES)?;
    Ok(socket)
}

pub(super) fn loopback(port: u16) -> SocketAddr {
    SocketAddr::from((Ipv4Addr::LOCALHOST, port))
}
