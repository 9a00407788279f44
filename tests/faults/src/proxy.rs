//! Network links between nodes that can be cut, held or slowed, for any pair of nodes and for a
//! single direction.
//!
//! Each node has a proxy in front of its peer port, and the other nodes are configured with the
//! proxy's address. All nodes see the same addresses, so the proxy asks the kernel who opened a
//! connection: `/proc/net/tcp` names the socket at the other end, and `/proc/PID/fd` shows which
//! process holds it. (Network namespaces would give each node an address of its own, but delays in
//! them need netem, which not every kernel has.)
//!
//! Bytes from one node to another travel on connections that either of them opened: as requests on
//! some, as answers on others. The state of a direction applies to all of them. If one direction is
//! held, bytes in the other direction still pass, as in a network that loses packets one way.

use std::net::SocketAddr;
use std::num::NonZeroU64;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, AtomicU32, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use fastrand::Rng;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

/// Maximum size of a chunk, which is what a proxy reads at once.
const CHUNK_BYTES: usize = 64 << 10;
/// Maximum number of chunks in transit in one direction of a connection. A sender beyond this limit
/// must wait.
const CHUNKS_MAX: usize = 512;
/// Delay of a stalled chunk: the shortest time after which Linux retransmits an unacknowledged
/// packet.
pub const STALL_DELAY: Duration = Duration::from_millis(200);
/// Interval in which a link's jitter stays constant, on all its connections. If the jitter were
/// random for each chunk, a busy link would always be as slow as its slowest chunks, because chunks
/// arrive in order.
pub const JITTER_INTERVAL: Duration = Duration::from_millis(100);

/// How bytes pass in one direction between two nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Link {
    /// Bytes pass.
    Passes,
    /// Bytes pass with delays or limits.
    Shaped(Shape),
    /// Bytes are held without closing connections. They arrive when the link passes again.
    Holds,
    /// Existing and new connections from the sender to the receiver are reset.
    Cut,
}

impl Link {
    /// Returns a link that delays all bytes.
    #[must_use]
    pub fn delayed(delay: Duration) -> Self {
        Self::Shaped(Shape {
            delay,
            ..Shape::default()
        })
    }
}

/// Properties of a bad link. Bytes still arrive in order.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Shape {
    /// Delay of all bytes.
    pub delay: Duration,
    /// Maximum additional delay. A new random part of it applies in each [`JITTER_INTERVAL`].
    pub jitter: Duration,
    /// Number of chunks in a thousand that arrive [`STALL_DELAY`] late, together with everything behind
    /// them. A chunk is what was written at once, up to 64 KiB.
    pub stalled_permille: u16,
    /// Bandwidth in bytes per second, if limited.
    pub bytes_per_second: Option<NonZeroU64>,
}

/// The process ID and the peer port of a node, shared with the proxy in front of it. Both may
/// change when the node restarts.
#[derive(Default, Debug)]
pub struct NodeAddress {
    process_id: AtomicU32,
    peer_port: AtomicU16,
}

impl NodeAddress {
    /// Process ID of the node, or 0 before its first start. The process may have exited.
    #[must_use]
    pub fn process_id(&self) -> u32 {
        self.process_id.load(Ordering::Relaxed)
    }

    pub fn set_process_id(&self, id: u32) {
        self.process_id.store(id, Ordering::Relaxed);
    }

    /// Port on which the node listens for its peers.
    #[must_use]
    pub fn peer_port(&self) -> u16 {
        self.peer_port.load(Ordering::Relaxed)
    }

    pub fn set_peer_port(&self, port: u16) {
        self.peer_port.store(port, Ordering::Relaxed);
    }
}

/// The links between all nodes of a cluster. All bytes pass until a link is changed.
pub struct Network {
    /// Indexed by sender, then by receiver.
    links: Vec<Vec<watch::Sender<Link>>>,
    _proxies: JoinSet<()>,
}

impl Network {
    /// Starts a proxy for each node, before the nodes start. Also returns the proxies' ports, in
    /// the order of the nodes. The nodes must advertise these instead of their own.
    pub async fn between(nodes: Vec<Arc<NodeAddress>>) -> Result<(Self, Vec<u16>)> {
        let size = nodes.len();
        let link = |_| watch::Sender::new(Link::Passes);
        let links: Vec<Vec<_>> = (0..size).map(|_| (0..size).map(link).collect()).collect();
        let jitter: Vec<Vec<_>> = (0..size)
            .map(|_| (0..size).map(|_| Jitter::new()).collect())
            .collect();
        let direction = |from: usize, to: usize| Direction {
            link: links[from][to].subscribe(),
            jitter: jitter[from][to],
        };
        let mut proxies = JoinSet::new();
        let mut proxy_ports = Vec::new();
        for to in 0..size {
            let listener = TcpListener::bind("127.0.0.1:0").await?;
            proxy_ports.push(listener.local_addr()?.port());
            let proxy = Proxy {
                to,
                nodes: nodes.clone(),
                inbound: (0..size).map(|from| direction(from, to)).collect(),
                outbound: (0..size).map(|from| direction(to, from)).collect(),
            };
            proxies.spawn(proxy.accept(listener));
        }
        let network = Self {
            links,
            _proxies: proxies,
        };
        Ok((network, proxy_ports))
    }

    /// Sets one direction between two nodes, given by their indices.
    pub fn set(&self, from: usize, to: usize, link: Link) {
        self.links[from][to].send_replace(link);
    }

    /// Sets all links to and from a node.
    pub fn isolate(&self, node: usize, link: Link) {
        self.set_inbound(node, link);
        self.set_outbound(node, link);
    }

    /// Sets all links to a node.
    pub fn set_inbound(&self, node: usize, link: Link) {
        for from in (0..self.links.len()).filter(|from| *from != node) {
            self.set(from, node, link);
        }
    }

    /// Sets all links from a node.
    pub fn set_outbound(&self, node: usize, link: Link) {
        for to in (0..self.links.len()).filter(|to| *to != node) {
            self.set(node, to, link);
        }
    }

    /// Sets all links.
    pub fn set_all(&self, link: Link) {
        for node in 0..self.links.len() {
            self.set_inbound(node, link);
        }
    }

    /// Lets all bytes pass again, on all links.
    pub fn heal(&self) {
        for link in self.links.iter().flatten() {
            link.send_replace(Link::Passes);
        }
    }
}

/// One direction between two nodes.
#[derive(Clone)]
struct Direction {
    link: watch::Receiver<Link>,
    jitter: Jitter,
}

/// The random jitter of one direction, which is the same for all its connections.
#[derive(Clone, Copy)]
struct Jitter {
    seed: u64,
    since: Instant,
}

impl Jitter {
    fn new() -> Self {
        Self {
            seed: fastrand::u64(..),
            since: Instant::now(),
        }
    }

    /// Returns the share of the maximum jitter that applies at this time, from 0 to 1.
    fn at(self, time: Instant) -> f64 {
        let age = time.saturating_duration_since(self.since);
        let slot = (age.as_millis() / JITTER_INTERVAL.as_millis()) as u64;
        Rng::with_seed(self.seed.wrapping_add(slot)).f64()
    }
}

/// The proxy in front of one node.
struct Proxy {
    to: usize,
    nodes: Vec<Arc<NodeAddress>>,
    /// Directions from each other node to this one.
    inbound: Vec<Direction>,
    /// Directions from this node to each other one.
    outbound: Vec<Direction>,
}

impl Proxy {
    async fn accept(self, listener: TcpListener) {
        let mut connections = JoinSet::new();
        loop {
            while connections.try_join_next().is_some() {}
            // Accepting fails if the process is out of file descriptors, or if the connection was
            // closed before it was accepted.
            let Ok((stream, source)) = listener.accept().await else {
                continue;
            };
            // Nodes retry quickly while a peer is down, and finding each sender would take a core.
            if has_exited(self.nodes[self.to].process_id()) {
                let _ = stream.set_zero_linger();
                continue;
            }
            // The process that opened the connection may have exited. Then the connection is
            // closed, too.
            let Ok(from) = self.find_sender(&stream, source).await else {
                continue;
            };
            let (inbound, outbound) = (self.inbound[from].clone(), self.outbound[from].clone());
            let receiver = Arc::clone(&self.nodes[self.to]);
            connections.spawn(async move {
                // An error isn't reported, because both nodes see their connection end.
                let _ = forward_connection(stream, &receiver, inbound, outbound).await;
            });
        }
    }

    async fn find_sender(&self, stream: &TcpStream, source: SocketAddr) -> Result<usize> {
        let own = stream.local_addr()?;
        // The kernel takes milliseconds to list its sockets. Other links must not wait for that.
        let socket = tokio::task::spawn_blocking(move || find_socket_name(source, own)).await??;
        let holds = |node: &Arc<NodeAddress>| has_socket_open(node.process_id(), &socket);
        let sender = self.nodes.iter().position(holds);
        sender.context("the connection comes from an unknown process")
    }
}

/// Returns the name in `/proc/PID/fd` of the socket that is bound to the first address and
/// connected to the second.
fn find_socket_name(own: SocketAddr, other: SocketAddr) -> Result<String> {
    let (own, other) = (format_proc_address(own)?, format_proc_address(other)?);
    let table = std::fs::read_to_string("/proc/net/tcp")?;
    for line in table.lines().skip(1) {
        let columns: Vec<&str> = line.split_whitespace().collect();
        if let [_, local, remote, _, _, _, _, _, _, inode, ..] = columns[..]
            && (local, remote) == (own.as_str(), other.as_str())
        {
            return Ok(format!("socket:[{inode}]"));
        }
    }
    bail!("no socket from {own} to {other}")
}

/// Formats an address as in `/proc/net/tcp`: hexadecimal, with the IP address in the machine's byte
/// order.
fn format_proc_address(address: SocketAddr) -> Result<String> {
    let SocketAddr::V4(address) = address else {
        bail!("{address} is not an IPv4 address")
    };
    let ip = u32::from_ne_bytes(address.ip().octets());
    Ok(format!("{ip:08X}:{:04X}", address.port()))
}

/// A process that has exited has no open files, even before its parent has waited for it.
fn has_exited(process: u32) -> bool {
    let descriptors = std::fs::read_dir(format!("/proc/{process}/fd"));
    process != 0 && !descriptors.is_ok_and(|mut open| open.next().is_some())
}

fn has_socket_open(process: u32, socket: &str) -> bool {
    let Ok(descriptors) = std::fs::read_dir(format!("/proc/{process}/fd")) else {
        return false;
    };
    let mut targets = descriptors
        .filter_map(Result::ok)
        .filter_map(|descriptor| std::fs::read_link(descriptor.path()).ok());
    targets.any(|target| target.as_os_str() == socket)
}

async fn forward_connection(
    opener: TcpStream,
    receiver: &NodeAddress,
    mut inbound: Direction,
    outbound: Direction,
) -> Result<()> {
    // Without lingering, dropping a connection resets it instead of closing it gracefully.
    opener.set_zero_linger()?;
    if *inbound.link.borrow_and_update() == Link::Cut {
        bail!("cut");
    }
    let acceptor = TcpStream::connect(("127.0.0.1", receiver.peer_port())).await?;
    acceptor.set_zero_linger()?;
    for stream in [&opener, &acceptor] {
        stream.set_nodelay(true)?;
    }
    let (from_opener, to_opener) = opener.into_split();
    let (from_acceptor, to_acceptor) = acceptor.into_split();
    let mut is_cut = inbound.link.clone();
    tokio::select! {
        ended = forward_direction(from_opener, to_acceptor, inbound) => ended,
        ended = forward_direction(from_acceptor, to_opener, outbound) => ended,
        _ = is_cut.wait_for(|link| *link == Link::Cut) => bail!("cut"),
    }
}

/// Forwards bytes in one direction, as the link allows.
async fn forward_direction(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    direction: Direction,
) -> Result<()> {
    let (chunks, mut received) = mpsc::channel::<(Instant, Vec<u8>)>(CHUNKS_MAX);
    let read_chunks = async move {
        let mut buffer = vec![0; CHUNK_BYTES];
        loop {
            let read = from.read(&mut buffer).await?;
            let chunk = (Instant::now(), buffer[..read].to_vec());
            if read == 0 || chunks.send(chunk).await.is_err() {
                return Ok::<(), anyhow::Error>(());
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

/// The chunks in transit in one direction of a connection.
struct ChunksInTransit {
    random: Rng,
    jitter: Jitter,
    /// Time at which the last chunk left the link.
    free_at: Instant,
}

impl ChunksInTransit {
    fn new(jitter: Jitter) -> Self {
        Self {
            random: Rng::new(),
            jitter,
            free_at: Instant::now(),
        }
    }

    /// Waits until a chunk that was received at `since` may be forwarded.
    async fn wait_for_departure(
        &mut self,
        since: Instant,
        bytes: usize,
        link: &mut watch::Receiver<Link>,
    ) -> Result<()> {
        // Draw one random number for each chunk, even if the link changes while the chunk waits.
        let draw = self.random.u16(..1000);
        loop {
            let now = *link.borrow_and_update();
            let changed = link.changed();
            match now {
                // A cut link only affects connections that its sender opened, and `forward_connection` resets
                // those.
                Link::Passes | Link::Cut => return Ok(()),
                Link::Holds => changed.await?,
                Link::Shaped(shape) => {
                    let departure = self.departure_time(&shape, since, bytes, draw);
                    tokio::select! {
                        () = tokio::time::sleep_until(departure) => {
                            self.free_at = departure;
                            return Ok(());
                        }
                        changed = changed => changed?,
                    }
                }
            }
        }
    }

    /// Returns the time at which a chunk leaves the link. The chunk was received at `since`. It is
    /// stalled if its random number `draw`, from 0 to 999, is below `stalled_permille`.
    fn departure_time(&self, shape: &Shape, since: Instant, bytes: usize, draw: u16) -> Instant {
        let jitter = shape.jitter.mul_f64(self.jitter.at(since));
        let mut departs = since + shape.delay + jitter;
        if draw < shape.stalled_permille {
            departs += STALL_DELAY;
        }
        let Some(rate) = shape.bytes_per_second else {
            return departs;
        };
        let duration = Duration::from_secs_f64(bytes as f64 / rate.get() as f64);
        departs.max(self.free_at.max(since) + duration)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// Returns a direction that has been idle since its time began.
    fn transit() -> ChunksInTransit {
        let mut transit = ChunksInTransit::new(Jitter::new());
        transit.free_at = transit.jitter.since;
        transit
    }

    fn departure_time(
        transit: &mut ChunksInTransit,
        shape: Shape,
        at_ms: u32,
        bytes: usize,
        draw: u16,
    ) -> Duration {
        let since = transit.jitter.since + MS * at_ms;
        let departure = transit.departure_time(&shape, since, bytes, draw);
        transit.free_at = departure;
        departure - transit.jitter.since
    }

    #[test]
    fn a_delay_is_added_to_the_time_of_arrival() {
        let shape = Shape {
            delay: MS * 20,
            ..Shape::default()
        };
        let transit = &mut transit();
        assert_eq!(departure_time(transit, shape, 7, 1, 0), MS * 27);
    }

    #[test]
    fn jitter_is_the_same_on_all_connections_of_a_link() {
        let shape = Shape {
            jitter: MS * 180,
            ..Shape::default()
        };
        let jitter = Jitter::new();
        let (one, other) = (
            &mut ChunksInTransit::new(jitter),
            &mut ChunksInTransit::new(jitter),
        );
        for at in (0..10_000).step_by(70) {
            let took = departure_time(one, shape, at, 1, 999);
            assert_eq!(took, departure_time(other, shape, at, 1, 999));
        }
    }

    #[test]
    fn jitter_stays_within_its_bounds_and_changes_from_slot_to_slot() {
        let shape = Shape {
            delay: MS * 20,
            jitter: MS * 180,
            ..Shape::default()
        };
        let transit = &mut transit();
        let mut seen = Vec::new();
        for at in (0..100_000).step_by(100) {
            let took = departure_time(transit, shape, at, 1, 999) - MS * at;
            assert!((MS * 20..=MS * 200).contains(&took), "{took:?}");
            assert_eq!(departure_time(transit, shape, at, 1, 999), took + MS * at);
            seen.push(took);
        }
        let mean = seen.iter().sum::<Duration>() / 1000;
        assert!((MS * 90..MS * 130).contains(&mean), "{mean:?}");
        assert!(seen.iter().any(|took| *took < MS * 40));
        assert!(seen.iter().any(|took| *took > MS * 180));
    }

    #[test]
    fn a_chunk_whose_draw_is_below_the_share_is_stalled() {
        let shape = Shape {
            stalled_permille: 50,
            ..Shape::default()
        };
        let transit = &mut transit();
        assert_eq!(departure_time(transit, shape, 0, 1, 50), Duration::ZERO);
        assert_eq!(departure_time(transit, shape, 0, 1, 49), STALL_DELAY);
    }

    #[test]
    fn bytes_beyond_the_bandwidth_queue_up() {
        let shape = Shape {
            delay: MS,
            bytes_per_second: NonZeroU64::new(1_000_000),
            ..Shape::default()
        };
        let transit = &mut transit();
        assert_eq!(departure_time(transit, shape, 0, 10_000, 0), MS * 10);
        assert_eq!(departure_time(transit, shape, 0, 10_000, 0), MS * 20);
        assert_eq!(
            departure_time(transit, shape, 100, 100, 0),
            MS * 101,
            "the delay"
        );
    }

    /// Connects this process with itself, so that node 0 opens connections to node 0.
    async fn connected() -> Result<(Network, TcpStream, TcpStream)> {
        let node_listener = TcpListener::bind("127.0.0.1:0").await?;
        let node = NodeAddress::default();
        node.set_process_id(std::process::id());
        node.set_peer_port(node_listener.local_addr()?.port());
        let (network, proxy_ports) = Network::between(vec![Arc::new(node)]).await?;
        let opener = TcpStream::connect(("127.0.0.1", proxy_ports[0])).await?;
        let (acceptor, _) = node_listener.accept().await?;
        Ok((network, opener, acceptor))
    }

    async fn send(from: &mut TcpStream, to: &mut TcpStream, bytes: usize) -> Result<Duration> {
        let began = Instant::now();
        let sent = vec![7; bytes];
        let mut received = vec![0; bytes];
        tokio::try_join!(from.write_all(&sent), to.read_exact(&mut received))?;
        assert_eq!(sent, received);
        Ok(began.elapsed())
    }

    #[tokio::test]
    async fn a_slow_link_delays_both_directions() -> Result<()> {
        let (network, mut opener, mut acceptor) = connected().await?;
        assert!(send(&mut opener, &mut acceptor, 1000).await? < MS * 500);
        network.set(0, 0, Link::delayed(MS * 100));
        assert!(send(&mut opener, &mut acceptor, 1000).await? >= MS * 100);
        assert!(send(&mut acceptor, &mut opener, 1000).await? >= MS * 100);
        network.set(
            0,
            0,
            Link::Shaped(Shape {
                bytes_per_second: NonZeroU64::new(1_000_000),
                ..Shape::default()
            }),
        );
        let took = send(&mut opener, &mut acceptor, 300_000).await?;
        assert!((MS * 290..MS * 1500).contains(&took), "{took:?}");
        network.set(
            0,
            0,
            Link::Shaped(Shape {
                stalled_permille: 1000,
                ..Shape::default()
            }),
        );
        assert!(send(&mut opener, &mut acceptor, 1).await? >= STALL_DELAY);
        Ok(())
    }

    #[tokio::test]
    async fn held_bytes_arrive_after_healing_and_cut_ones_dont() -> Result<()> {
        let (network, mut opener, mut acceptor) = connected().await?;
        network.set(0, 0, Link::Holds);
        let mut one = [0; 1];
        opener.write_all(b"x").await?;
        let early = tokio::time::timeout(MS * 100, acceptor.read_exact(&mut one)).await;
        assert!(early.is_err(), "it was held");
        network.heal();
        acceptor.read_exact(&mut one).await?;
        assert_eq!(&one, b"x");
        network.set(0, 0, Link::Cut);
        assert!(matches!(acceptor.read(&mut one).await, Ok(0) | Err(_)));
        Ok(())
    }
}
