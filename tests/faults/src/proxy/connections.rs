//! The open connections between nodes, so that those of one kind can hang.

use std::sync::{Arc, Mutex, MutexGuard, Weak};

use tokio::sync::watch;

/// So many bytes of a connection are kept. They contain the headers of its first call.
const FIRST_BYTES_MAX: usize = 4096;

/// The purpose of a connection between Raftery's members, by the gRPC method that it calls. A
/// connection with TLS has no kind.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ConnectionKind {
    /// Entries and forwarded commands.
    Data,
    /// Heartbeats, votes, acknowledgements and read confirmations.
    Control,
}

impl ConnectionKind {
    /// Returns the path of the method, plain and in HPACK's Huffman code.
    fn paths(self) -> [&'static [u8]; 2] {
        match self {
            Self::Data => [
                b"/raftery.peer.v1.Peer/Deliver",
                b"\x62\xc1\xca\x92\xd9\xe9\x7a\xca\x5b\x17\xee\x15\xf5\x94\xb6\x31\x7c\xb4\x1b\xb9\x6c",
            ],
            Self::Control => [
                b"/raftery.peer.v1.Peer/Control",
                b"\x62\xc1\xca\x92\xd9\xe9\x7a\xca\x5b\x17\xee\x15\xf5\x94\xb6\x31\x78\xf5\x26\xc3\xd1",
            ],
        }
    }
}

/// The connections of all proxies of a network.
#[derive(Default)]
pub(super) struct Connections {
    all: Mutex<Vec<Weak<Connection>>>,
}

impl Connections {
    /// Adds a connection between two nodes. It counts as open until it is dropped.
    pub(super) fn add(&self, nodes: [usize; 2]) -> Arc<Connection> {
        let connection = Arc::new(Connection {
            nodes,
            first_bytes: Mutex::default(),
            is_hanging: watch::Sender::new(false),
        });
        let mut all = lock(&self.all);
        all.retain(|known| known.strong_count() > 0);
        all.push(Arc::downgrade(&connection));
        connection
    }

    /// Lets a node's open connections of this kind hang, and returns their number.
    pub(super) fn hang(&self, node: usize, kind: ConnectionKind) -> usize {
        let mut chosen = self.open();
        chosen.retain(|connection| connection.nodes.contains(&node) && connection.has_kind(kind));
        for connection in &chosen {
            connection.is_hanging.send_replace(true);
        }
        chosen.len()
    }

    pub(super) fn release_all(&self) {
        for connection in self.open() {
            connection.is_hanging.send_replace(false);
        }
    }

    fn open(&self) -> Vec<Arc<Connection>> {
        lock(&self.all).iter().filter_map(Weak::upgrade).collect()
    }
}

pub(super) struct Connection {
    nodes: [usize; 2],
    /// The start of what the opener has sent.
    first_bytes: Mutex<Vec<u8>>,
    is_hanging: watch::Sender<bool>,
}

impl Connection {
    pub(super) fn on_opener_sent(&self, bytes: &[u8]) {
        let mut first = lock(&self.first_bytes);
        let room = FIRST_BYTES_MAX - first.len();
        first.extend_from_slice(&bytes[..bytes.len().min(room)]);
    }

    /// Runs `forwarding`, but doesn't poll it while the connection hangs. So neither node learns
    /// anything of the other, not even that it has closed the connection.
    pub(super) async fn run<T>(&self, forwarding: impl Future<Output = T>) -> T {
        let mut forwarding = std::pin::pin!(forwarding);
        loop {
            tokio::select! {
                biased;
                () = self.wait_until_hanging_is(true) => {}
                ended = &mut forwarding => return ended,
            }
            self.wait_until_hanging_is(false).await;
        }
    }

    async fn wait_until_hanging_is(&self, wanted: bool) {
        let mut is_hanging = self.is_hanging.subscribe();
        // This can't fail, because `self` holds the sender.
        let _ = is_hanging.wait_for(|now| *now == wanted).await;
    }

    fn has_kind(&self, kind: ConnectionKind) -> bool {
        let first = lock(&self.first_bytes);
        let is_sent = |path: &[u8]| first.windows(path.len()).any(|bytes| bytes == path);
        kind.paths().into_iter().any(is_sent)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    let guard = mutex.lock();
    guard.expect("no thread panics while it holds the lock")
}

#[cfg(test)]
mod tests {
    use super::ConnectionKind::{Control, Data};
    use super::*;

    #[test]
    fn a_path_is_found_even_if_it_comes_in_pieces() {
        for (kind, other) in [(Data, Control), (Control, Data)] {
            for path in kind.paths() {
                let connection = Connections::default().add([0, 1]);
                connection.on_opener_sent(b"PRI * HTTP/2.0");
                connection.on_opener_sent(&path[..10]);
                assert!(!connection.has_kind(kind));
                connection.on_opener_sent(&path[10..]);
                connection.on_opener_sent(&[0; FIRST_BYTES_MAX]);
                connection.on_opener_sent(other.paths()[0]);
                assert!(connection.has_kind(kind) && !connection.has_kind(other));
            }
        }
    }

    #[test]
    fn only_open_connections_of_that_node_and_kind_hang() {
        let connections = Connections::default();
        let open = |nodes: [usize; 2], kind: ConnectionKind| {
            let connection = connections.add(nodes);
            connection.on_opener_sent(kind.paths()[1]);
            connection
        };
        let all = [
            open([0, 1], Data),
            open([2, 0], Data),
            open([0, 1], Control),
            open([1, 2], Data),
        ];
        drop(open([0, 2], Data));
        assert_eq!(connections.hang(0, Data), 2);
        let hanging = all.each_ref().map(|one| *one.is_hanging.borrow());
        assert_eq!(hanging, [true, true, false, false]);
    }
}
