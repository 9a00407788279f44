//! Where a proxy finds its node.

use std::sync::atomic::{AtomicU16, Ordering};

use tokio::sync::watch;

/// The process ID and the peer port of a node, shared with the proxy in front of it. Both may
/// change when the node restarts.
#[derive(Default, Debug)]
pub struct NodeAddress {
    process_id: watch::Sender<u32>,
    peer_port: AtomicU16,
}

impl NodeAddress {
    /// Process ID of the node, or 0 before its first start. The process may have exited.
    #[must_use]
    pub fn process_id(&self) -> u32 {
        *self.process_id.borrow()
    }

    pub fn set_process_id(&self, id: u32) {
        self.process_id.send_replace(id);
    }

    /// Returns a channel that changes with each start of the node.
    pub(super) fn starts(&self) -> watch::Receiver<u32> {
        self.process_id.subscribe()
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
