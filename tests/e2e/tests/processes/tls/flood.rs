//! Many handshakes at once that never succeed.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use bytes::Bytes;
use raftery_e2e::bare::{Cluster, LOOPBACK};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::pki::{Ca, profile};
use raftery_tls::{Http, Tls, Usage};
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy, sink};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::task::JoinSet;

use super::load::Load;
use super::port::{Port, TIMEOUT};
use crate::connections::raise_open_files_limit;

/// Number of handshakes on each port.
const HANDSHAKES: usize = 2_000;
/// With this pause after each byte, a hello takes longer than the test waits.
const BYTE_PAUSE: Duration = Duration::from_millis(500);

#[tokio::test(flavor = "multi_thread")]
async fn others_are_served_during_two_thousand_bad_handshakes() -> Outcome {
    raise_open_files_limit()?;
    let mut cluster = Cluster::with_tls(3)?;
    cluster.fix_timers("asserts that the term is unchanged");
    for node in &mut cluster.nodes {
        node.set("runtime-threads", "1");
    }
    cluster.start().await?;
    cluster.wait_until_caught_up(TIMEOUT).await?;
    let (leader, before) = cluster.leader(TIMEOUT).await?;
    let (node, pki) = (&cluster.nodes[leader], cluster.pki());
    let foreign_ca = Ca::new(cluster.directory(), "foreign-ca")?;
    let mut foreign = foreign_ca.issue(&profile("stranger", &[], Usage::Client))?;
    let load = Load::start(&cluster).await?;

    let mut attackers = JoinSet::new();
    let mut slowest = Duration::ZERO;
    for port in [Port::Client, Port::Peer, Port::Admin] {
        foreign.ca.clone_from(&port.ca(pki).bundle);
        let attacks = Attack::all(foreign.tls()?).await?;
        let streams = connect(port.address(node).parse()?).await?;
        for (stream, attack) in streams.into_iter().zip(attacks.iter().cycle()) {
            attackers.spawn(attack.clone().run(stream));
        }
        let caller = port.caller(pki).tls()?;
        for _ in 0..20 {
            let began = Instant::now();
            port.accepts(node, &caller).await?;
            slowest = slowest.max(began.elapsed());
        }
        load.wait_for_progress().await?;
    }
    let requests = load.finish().await?;
    let closed = tokio::time::timeout(TIMEOUT, attackers.join_all()).await;
    assert!(closed.is_ok(), "the node keeps unfinished handshakes");

    let (still, after) = cluster.leader(TIMEOUT).await?;
    assert_eq!((still, after.term), (leader, before.term));
    let lines = node.log().matches("TLS handshake refused").count();
    assert!((1..100).contains(&lines), "{lines} lines in the log");
    println!(
        "figure: {HANDSHAKES} bad handshakes on each port: {requests} requests, none failed, \
         slowest new connection {slowest:.0?}"
    );
    Ok(())
}

/// Opens the connections from two addresses, since one gets only a part of a port's connections.
async fn connect(address: SocketAddr) -> Result<Vec<TcpStream>> {
    let mut streams = Vec::new();
    for from in [2, 3].into_iter().cycle().take(HANDSHAKES) {
        let socket = TcpSocket::new_v4()?;
        socket.bind(([127, 0, 0, from], 0).into())?;
        streams.push(socket.connect(address).await?);
    }
    Ok(streams)
}

#[derive(Clone)]
enum Attack {
    /// Sends these bytes and falls silent.
    Send(Bytes),
    /// Sends these bytes one by one.
    SendSlowly(Bytes),
    /// Does a whole handshake with a certificate that the port doesn't trust.
    Present(Tls),
}

impl Attack {
    async fn all(foreign: Tls) -> Result<[Self; 6]> {
        let hello = record_hello(&foreign).await?;
        Ok([
            Self::Send(Bytes::new()),
            Self::Send(hello.slice(..hello.len() / 2)),
            Self::Send(hello.clone()),
            Self::Send(Bytes::from_static(b"GET / HTTP/1.1\r\n\r\n")),
            Self::SendSlowly(hello),
            Self::Present(foreign),
        ])
    }

    /// Returns when the server has closed the connection.
    async fn run(self, mut stream: TcpStream) -> Result<u64> {
        match self {
            Self::Send(bytes) => stream.write_all(&bytes).await?,
            Self::SendSlowly(bytes) => {
                for byte in bytes {
                    stream.write_u8(byte).await?;
                    tokio::time::sleep(BYTE_PAUSE).await;
                }
            }
            Self::Present(tls) => {
                let (mut stream, _) = tls.connect(stream, LOOPBACK, Http::V2).await?;
                return Ok(copy(&mut stream, &mut sink()).await?);
            }
        }
        Ok(copy(&mut stream, &mut sink()).await?)
    }
}

/// Returns the first message of a handshake.
async fn record_hello(tls: &Tls) -> Result<Bytes> {
    let listener = TcpListener::bind((LOOPBACK, 0)).await?;
    let client = TcpStream::connect(listener.local_addr()?).await?;
    let (mut server, _) = listener.accept().await?;
    let mut hello = Vec::with_capacity(4096);
    tokio::select! {
        _ = tls.connect(client, LOOPBACK, Http::V2) => bail!("the handshake ended without a server"),
        read = server.read_buf(&mut hello) => read?,
    };
    Ok(hello.into())
}
