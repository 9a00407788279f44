//! Network links between nodes that can be cut, held or slowed, for any pair of nodes and for a
//! single direction.
//!
//! Each node has a proxy in front of its peer port, and the other nodes are configured with the
//! proxy's address. All nodes see the same addresses, so the proxy asks the kernel who opened a
//! connection: it names the socket at the other end, and `/proc/PID/fd` shows which
//! process holds it. (Network namespaces would give each node an address of its own, but delays in
//! them need netem, which not every kernel has.)
//!
//! Bytes from one node to another travel on connections that either of them opened: as requests on
//! some, as answers on others. The state of a direction applies to all of them. If one direction is
//! held, bytes in the other direction still pass, as in a network that loses packets one way.
//!
//! A node can also have a bandwidth that all its connections share, and single connections can hang.
//!
//! A [`CuttingProxy`] breaks the connections between a server and its clients.

mod address;
mod bandwidth;
mod connections;
mod cutting;
mod forward;
mod port;
mod shape;
mod sockets;

use std::net::SocketAddr;
use std::num::NonZeroU64;
use std::sync::Arc;

use anyhow::{Context, Result};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::JoinSet;

pub use address::NodeAddress;
use bandwidth::{Card, Cards};
pub use connections::ConnectionKind;
use connections::Connections;
pub use cutting::{CutAfter, CuttingProxy};
use forward::{Route, forward_connection};
use port::Port;
use shape::{Direction, Jitter};
pub use shape::{JITTER_INTERVAL, Link, STALL_DELAY, Shape};
use sockets::{find_socket_name, has_socket_open};

/// The links between all nodes of a cluster. All bytes pass until a link is changed.
pub struct Network {
    /// Indexed by sender, then by receiver.
    links: Vec<Vec<watch::Sender<Link>>>,
    cards: Vec<Arc<Card>>,
    connections: Arc<Connections>,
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
        let cards: Vec<Arc<Card>> = (0..size).map(|_| Arc::default()).collect();
        let route = |from: usize, to: usize| Route {
            cards: Cards {
                sender: Arc::clone(&cards[from]),
                receiver: Arc::clone(&cards[to]),
            },
            direction: Direction {
                link: links[from][to].subscribe(),
                jitter: jitter[from][to],
            },
        };
        let connections = Arc::new(Connections::default());
        let mut proxies = JoinSet::new();
        let ports = nodes.iter().cloned().map(Port::new);
        let ports: Arc<[Port]> = ports.collect::<Result<_>>()?;
        for to in 0..size {
            let proxy = Proxy {
                to,
                nodes: nodes.clone(),
                ports: Arc::clone(&ports),
                inbound: (0..size).map(|from| route(from, to)).collect(),
                outbound: (0..size).map(|from| route(to, from)).collect(),
                connections: Arc::clone(&connections),
            };
            proxies.spawn(proxy.accept(nodes[to].starts()));
        }
        let network = Self {
            links,
            cards,
            connections,
            _proxies: proxies,
        };
        Ok((network, ports.iter().map(|port| port.number).collect()))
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

    /// Limits the bytes per second that a node sends on all its connections together. They take
    /// turns. `None` removes the limit.
    pub fn limit_sending(&self, node: usize, bytes_per_second: Option<NonZeroU64>) {
        self.cards[node].sending.set(bytes_per_second);
    }

    /// Like `limit_sending`, for the bytes that a node receives.
    pub fn limit_receiving(&self, node: usize, bytes_per_second: Option<NonZeroU64>) {
        self.cards[node].receiving.set(bytes_per_second);
    }

    /// Gives a node this bandwidth in each direction.
    pub fn limit_bandwidth(&self, node: usize, bytes_per_second: Option<NonZeroU64>) {
        self.limit_sending(node, bytes_per_second);
        self.limit_receiving(node, bytes_per_second);
    }

    /// Holds all bytes on the existing connections of this kind to and from a node, until `heal`.
    /// They stay open, and new connections pass. Returns the number of these connections.
    pub fn hang(&self, node: usize, kind: ConnectionKind) -> usize {
        self.connections.hang(node, kind)
    }

    /// Lets all bytes pass again, on all links and connections, without limits.
    pub fn heal(&self) {
        for node in 0..self.cards.len() {
            self.limit_bandwidth(node, None);
        }
        self.connections.release_all();
        for link in self.links.iter().flatten() {
            link.send_replace(Link::Passes);
        }
    }
}

/// The proxy in front of one node.
struct Proxy {
    to: usize,
    nodes: Vec<Arc<NodeAddress>>,
    ports: Arc<[Port]>,
    /// Routes from each other node to this one.
    inbound: Vec<Route>,
    /// Routes from this node to each other one.
    outbound: Vec<Route>,
    connections: Arc<Connections>,
}

impl Proxy {
    async fn accept(self, mut starts: watch::Receiver<u32>) {
        let own = &self.ports[self.to];
        let mut tasks = JoinSet::new();
        loop {
            while tasks.try_join_next().is_some() {}
            let accepted = tokio::select! {
                accepted = own.accept() => accepted,
                Ok(()) = starts.changed() => {
                    own.open().expect("the port is reserved");
                    continue;
                }
            };
            // Accepting fails if the process is out of file descriptors, or if the connection was
            // closed before it was accepted.
            let Ok((stream, source)) = accepted else {
                continue;
            };
            // The node may have exited without any connection whose end would have shown it.
            if own.close_if_exited() {
                let _ = stream.set_zero_linger();
                continue;
            }
            // The process that opened the connection may have exited. Then the connection is
            // closed, too.
            let Ok(from) = self.find_sender(&stream, source).await else {
                continue;
            };
            let (inbound, outbound) = (self.inbound[from].clone(), self.outbound[from].clone());
            let port = self.nodes[self.to].peer_port();
            let connection = self.connections.add([from, self.to]);
            let ports = Arc::clone(&self.ports);
            // A node that sees its peer's connection end may connect again at once.
            let on_end = move || {
                for node in [from, self.to] {
                    ports[node].close_if_exited();
                }
            };
            tasks.spawn(async move {
                // An error isn't reported, because both nodes see their connection end.
                let _ =
                    forward_connection(stream, port, &connection, inbound, outbound, on_end).await;
            });
        }
    }

    async fn find_sender(&self, stream: &TcpStream, source: SocketAddr) -> Result<usize> {
        let own = stream.local_addr()?;
        // The kernel may take milliseconds to list its sockets. Other links must not wait for that.
        let socket = tokio::task::spawn_blocking(move || find_socket_name(source, own)).await??;
        let holds = |node: &Arc<NodeAddress>| has_socket_open(node.process_id(), &socket);
        let sender = self.nodes.iter().position(holds);
        sender.context("the connection comes from an unknown process")
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;
    use tokio::time::Instant;

    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// A network in which this process is the only node, so that node 0 opens connections to node 0.
    struct OneNode {
        network: Network,
        address: Arc<NodeAddress>,
        listener: TcpListener,
        proxy_port: u16,
    }

    impl OneNode {
        async fn start() -> Result<Self> {
            let listener = TcpListener::bind("127.0.0.1:0").await?;
            let node = Arc::new(NodeAddress::default());
            node.set_process_id(std::process::id());
            node.set_peer_port(listener.local_addr()?.port());
            let (network, proxy_ports) = Network::between(vec![Arc::clone(&node)]).await?;
            Ok(Self {
                network,
                address: node,
                listener,
                proxy_port: proxy_ports[0],
            })
        }

        /// Returns both ends of a new connection, the opener's first.
        async fn connect(&self) -> Result<(TcpStream, TcpStream)> {
            let opener = TcpStream::connect(("127.0.0.1", self.proxy_port)).await?;
            let (acceptor, _) = self.listener.accept().await?;
            Ok((opener, acceptor))
        }

        /// Like `connect`. The opener has sent the path of this method.
        async fn call(&self, method: &str) -> Result<(TcpStream, TcpStream)> {
            let (mut opener, mut acceptor) = self.connect().await?;
            let mut path = format!("/raftery.peer.v1.Peer/{method}").into_bytes();
            opener.write_all(&path).await?;
            acceptor.read_exact(&mut path).await?;
            Ok((opener, acceptor))
        }
    }

    async fn connected() -> Result<(Network, TcpStream, TcpStream)> {
        let node = OneNode::start().await?;
        let (opener, acceptor) = node.connect().await?;
        Ok((node.network, opener, acceptor))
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
    async fn connections_are_refused_from_an_exit_until_the_restart() -> Result<()> {
        let node = OneNode::start().await?;
        let (mut opener, acceptor) = node.call("Control").await?;
        // No process has this ID.
        node.address.set_process_id(u32::MAX);
        drop(acceptor);
        assert!(matches!(opener.read(&mut [0]).await, Ok(0) | Err(_)));
        let refused = TcpStream::connect(("127.0.0.1", node.proxy_port)).await;
        assert_eq!(
            refused.unwrap_err().kind(),
            std::io::ErrorKind::ConnectionRefused
        );
        node.address.set_process_id(std::process::id());
        let call = async || node.call("Control").await;
        crate::wait::until("the port opens", MS * 30_000, call).await?;
        Ok(())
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

    #[tokio::test]
    async fn the_connections_of_a_node_share_its_bandwidth() -> Result<()> {
        let node = OneNode::start().await?;
        let (mut one, mut other) = (node.connect().await?, node.connect().await?);
        for limit in [Network::limit_sending, Network::limit_receiving] {
            let began = Instant::now();
            limit(&node.network, 0, NonZeroU64::new(1_000_000));
            tokio::try_join!(
                send(&mut one.0, &mut one.1, 150_000),
                send(&mut other.1, &mut other.0, 150_000),
            )?;
            assert!(began.elapsed() >= MS * 290, "{:?}", began.elapsed());
            node.network.heal();
        }
        Ok(())
    }

    #[tokio::test]
    async fn small_messages_overtake_the_queue_of_another_connection() -> Result<()> {
        let node = OneNode::start().await?;
        let (mut busy, mut quiet) = (node.connect().await?, node.connect().await?);
        node.network.limit_bandwidth(0, NonZeroU64::new(10_000));
        let messages = async {
            for _ in 0..10 {
                send(&mut quiet.0, &mut quiet.1, 10).await?;
            }
            anyhow::Ok(())
        };
        tokio::select! {
            _ = send(&mut busy.0, &mut busy.1, 300_000) => panic!("30 s of bytes came first"),
            sent = messages => sent,
        }
    }

    #[tokio::test]
    async fn hanging_connections_stay_open_while_others_pass() -> Result<()> {
        let node = OneNode::start().await?;
        let (mut opener, mut acceptor) = node.call("Deliver").await?;
        let mut control = node.call("Control").await?;
        assert_eq!(node.network.hang(0, ConnectionKind::Data), 1);
        opener.write_all(b"x").await?;
        drop(opener);
        let mut newer = node.call("Deliver").await?;
        send(&mut newer.0, &mut newer.1, 1000).await?;
        send(&mut control.0, &mut control.1, 1000).await?;
        let mut one = [0; 1];
        let early = tokio::time::timeout(MS * 100, acceptor.read(&mut one)).await;
        assert!(early.is_err(), "neither the byte nor the end has arrived");
        node.network.heal();
        assert!(matches!(acceptor.read(&mut one).await, Ok(1) | Err(_)));
        Ok(())
    }
}
