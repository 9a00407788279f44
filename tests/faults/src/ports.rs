//! Chooses ports for servers that are about to start.

use std::net::TcpListener;
use std::ops::Range;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The ports to choose from. They are below the range from which the kernel takes ports for
/// outgoing connections, so that a restarted process finds its ports free.
const PORT_RANGE: Range<u16> = 20_000..32_000;
/// Tests that run at the same time are processes, and nextest gives each a slot. Each slot has ports of its own.
const PORTS_PER_SLOT: u16 = 1_000;

static OWN_PORTS: LazyLock<Range<u16>> = LazyLock::new(|| {
    let slot = std::env::var("NEXTEST_TEST_GLOBAL_SLOT").ok();
    let mut starts = PORT_RANGE.step_by(PORTS_PER_SLOT.into()).cycle();
    let start = slot.and_then(|slot| starts.nth(slot.parse().ok()?));
    start.map_or(PORT_RANGE, |start| start..start + PORTS_PER_SLOT)
});

/// The next port to try. The random start keeps concurrent programs from trying the same ports.
static NEXT_PORT: LazyLock<AtomicUsize> =
    LazyLock::new(|| AtomicUsize::new(fastrand::usize(..OWN_PORTS.len())));

/// Returns a port of the loopback address on which nobody listens. Doesn't return a port twice
/// before all others were used, because the server that got it may be stopped for a moment.
#[must_use]
pub fn free_port() -> u16 {
    loop {
        let nth = NEXT_PORT.fetch_add(1, Ordering::Relaxed) % OWN_PORTS.len();
        if let Some(port) = OWN_PORTS.clone().nth(nth)
            && TcpListener::bind(("127.0.0.1", port)).is_ok()
        {
            return port;
        }
    }
}
