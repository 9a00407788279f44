//! Chooses ports for servers that are about to start.
//!
//! Each process claims a block of ports for its lifetime. Concurrent tests therefore never choose the same port,
//! even if they belong to different test runs or users.

use std::net::TcpListener;
use std::ops::Range;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The ports to choose from. They are below the range from which the kernel takes ports for
/// outgoing connections, so that a restarted process finds its ports free.
const PORT_RANGE: Range<u16> = 20_000..32_000;
/// The range has 48 blocks of this size.
const PORTS_PER_BLOCK: u16 = 250;

static OWN_BLOCK: LazyLock<Option<Block>> = LazyLock::new(Block::claim);

/// The next port to try. The random start keeps processes without a block from trying the same ports.
static NEXT_PORT: LazyLock<AtomicUsize> =
    LazyLock::new(|| AtomicUsize::new(fastrand::usize(..PORT_RANGE.len())));

/// Returns a port of the loopback address on which nobody listens. Doesn't return a port twice
/// before all others were used, because the server that got it may be stopped for a moment.
#[must_use]
pub fn free_port() -> u16 {
    // If all blocks are claimed, this process shares the whole range with their owners.
    let ports = OWN_BLOCK.as_ref().map_or(&PORT_RANGE, |block| &block.ports);
    loop {
        let nth = NEXT_PORT.fetch_add(1, Ordering::Relaxed) % ports.len();
        if let Some(port) = ports.clone().nth(nth)
            && TcpListener::bind(("127.0.0.1", port)).is_ok()
        {
            return port;
        }
    }
}

struct Block {
    ports: Range<u16>,
    /// An abstract socket belongs to a network namespace, as ports do, and disappears with its process.
    _lock: UnixListener,
}

impl Block {
    fn claim() -> Option<Self> {
        let mut starts = Vec::from_iter(PORT_RANGE.step_by(PORTS_PER_BLOCK.into()));
        // The servers of the test that has just released a block may still be exiting.
        fastrand::shuffle(&mut starts);
        starts.into_iter().find_map(|start| {
            let name = SocketAddr::from_abstract_name(format!("raftery-ports-{start}")).ok()?;
            Some(Self {
                ports: start..start + PORTS_PER_BLOCK,
                _lock: UnixListener::bind_addr(&name).ok()?,
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn twelve_claims_share_no_port() {
        let blocks = [(); 12].map(|()| Block::claim().expect("a block is free"));
        let ports = BTreeSet::from_iter(blocks.iter().flat_map(|block| block.ports.clone()));
        assert_eq!(ports.len(), 12 * usize::from(PORTS_PER_BLOCK));
    }
}
