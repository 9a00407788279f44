//! The state of a simulated cloud: its conditions, its connections and its clients.

mod weather;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use fastrand::Rng;
use raftery_driver::{Lane, Liveness, Outgoing};
use raftery_raft::{Instant, MemberId};

pub(crate) use self::weather::{Trouble, Weather};
use crate::handshake::{Pong, Welcome};

/// The product's default timers.
pub(crate) const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(100);
pub(crate) const ELECTION_TIMEOUT: Duration = Duration::from_secs(1);

/// A sender and its receiver.
pub(crate) type Pair = (MemberId, MemberId);

#[derive(Debug)]
pub(crate) struct Cloud {
    pub(crate) weather: Weather,
    /// The open connections. A control connection exists only beside a data connection.
    pub(crate) connections: BTreeMap<(Pair, Lane), Connection>,
    /// Until when each member's network card is busy with sending, and with receiving.
    pub(crate) cards: BTreeMap<MemberId, [Instant; 2]>,
    pub(crate) last_number: u64,
    /// The calls that are under way, by their numbers.
    pub(crate) calls: BTreeMap<u64, Call>,
    pub(crate) holders: Vec<Holder>,
    /// The bytes that the greedy client has got acknowledged.
    pub(crate) greedy_bytes: usize,
    /// The longest time that a quiet client has waited.
    pub(crate) longest_wait: Duration,
    /// A member that has yet to serve after its restart, and the time of that.
    pub(crate) restarted: Option<(MemberId, Instant)>,
    /// Whether clients still make calls.
    pub(crate) has_clients: bool,
}

/// One direction of a TCP connection. Its frames stay in order.
#[derive(Debug)]
pub(crate) struct Connection {
    /// A later connection has a higher number.
    pub(crate) number: u64,
    /// The frames that wait, and how many of their bytes are unsent.
    pub(crate) queue: VecDeque<(Frame, usize)>,
    pub(crate) is_sending: bool,
    /// Nothing passes any more, but neither end is told.
    pub(crate) hangs: bool,
    pub(crate) liveness: Liveness,
    /// When the receiver last gave a sign of life.
    pub(crate) answered_at: Instant,
}

#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "most frames are messages")]
pub(crate) enum Frame {
    Message(Outgoing),
    /// A ping that was sent then.
    Ping(Instant),
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Call {
    pub(crate) member: MemberId,
    pub(crate) asked_at: Instant,
    pub(crate) is_greedy: bool,
}

/// Renews a lease as etcd's Go client does, and stays with its member until that ends the stream.
#[derive(Debug)]
pub(crate) struct Holder {
    pub(crate) lease: i64,
    pub(crate) member: MemberId,
    pub(crate) renews_at: Instant,
    pub(crate) gives_up_at: Instant,
}

/// Identifies a connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Address {
    pub(crate) pair: Pair,
    pub(crate) lane: Lane,
    pub(crate) number: u64,
}

/// An event in a cloud.
#[derive(Debug)]
pub(crate) enum Step {
    /// The sender begins to open a connection.
    Dial(Pair, Lane),
    /// The handshake reaches the receiver.
    Accept(Address),
    /// The answer reaches the sender. That for a control connection tells nothing.
    Open(Address, Option<Box<Welcome>>),
    /// A packet has left, so the next one may.
    Sent(Address),
    /// A packet arrives with the ends of these frames.
    Arrive(Address, Vec<Frame>),
    /// The sender's interval between pings is over.
    Ping(Address),
    /// A sign of life reaches the sender: the answer to the ping that was sent then, or that data is arriving.
    Notice(Address, Option<(Instant, Pong)>),
    /// The quiet clients make their next calls.
    Call,
    /// The holders of leases look at their timers.
    Renew,
    /// The run's trouble begins, or comes again.
    Trouble,
}

impl Cloud {
    pub(crate) fn random(rng: &mut Rng) -> Self {
        Self {
            weather: Weather::random(rng),
            connections: BTreeMap::new(),
            cards: BTreeMap::new(),
            last_number: 0,
            calls: BTreeMap::new(),
            holders: Vec::new(),
            greedy_bytes: 0,
            longest_wait: Duration::ZERO,
            restarted: None,
            has_clients: false,
        }
    }

    /// Returns how long a disk takes to write and sync so many bytes.
    pub(crate) fn sync_time(&self, rng: &mut Rng, bytes: usize) -> Duration {
        self.weather.disk_time(bytes).mul_f64(0.5 + rng.f64() / 2.0)
    }

    /// Returns the connection unless it has been replaced.
    pub(crate) fn connection(&mut self, address: Address) -> Option<&mut Connection> {
        let found = self.connections.get_mut(&(address.pair, address.lane));
        found.filter(|connection| connection.number == address.number)
    }
}

impl Step {
    /// The member whose process handles the event, if any.
    pub(crate) fn member(&self) -> Option<MemberId> {
        match self {
            Self::Dial((from, _), _) => Some(*from),
            Self::Open(address, _) | Self::Ping(address) | Self::Notice(address, _) => {
                Some(address.pair.0)
            }
            Self::Accept(address) | Self::Arrive(address, _) => Some(address.pair.1),
            Self::Sent(_) | Self::Call | Self::Renew | Self::Trouble => None,
        }
    }
}
