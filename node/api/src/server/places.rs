//! Limits the connections of a port, in total and from one address.
//!
//! A connection is *opening* until it has completed its TLS handshake and begun to speak HTTP. Anyone can
//! have such connections, so they give way to new ones before the places run out. So do HTTP/1 connections
//! that are *idle* between two requests.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use crate::server::caller_address::CallerAddress;
use crate::server::port_metrics::PortMetrics;

/// Limit on opening connections for each free place. Places must be left for new connections, since a
/// displaced one takes a moment to close.
const OPENING_PER_FREE_PLACE_MAX: u64 = 4;
/// One address leaves a quarter of the places to others, up to this many.
const OTHER_ADDRESSES_MAX: u64 = 256;
/// Idle connections give way once no more than this fraction (1/8) of the places is free.
const NEARLY_FULL_FRACTION: u64 = 8;

/// The lock by which the connections of one address take turns.
pub(crate) type Turns = Arc<tokio::sync::Mutex<()>>;

/// A new connection is refused because others take all places.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum NoPlace {
    #[error("the port has {connections} connections already")]
    Port { connections: u64 },
    #[error("{address} has {connections} connections to the port already")]
    Address {
        address: CallerAddress,
        connections: u64,
    },
}

#[derive(Debug)]
pub(crate) struct Places {
    port: PortMetrics,
    connections_max: u64,
    opening_max: u64,
    taken: Mutex<Taken>,
}

#[derive(Debug, Default)]
struct Taken {
    /// Each address that has connections.
    by_address: HashMap<CallerAddress, Client>,
    /// The opening connections of all addresses.
    opening: u64,
    last_number: u64,
}

/// The connections from one address.
#[derive(Debug, Default)]
struct Client {
    connections: u64,
    /// The signals that close the opening connections, by the numbers of their places.
    opening: BTreeMap<u64, CancellationToken>,
    /// Dropping one of these closes an idle connection. The one that has been idle longest comes first.
    idle: BTreeMap<u64, oneshot::Sender<()>>,
    turns: Turns,
}

impl Places {
    pub(crate) fn new(port: PortMetrics, connections_max: u64, opening_max: u64) -> Arc<Self> {
        (port.connections_max).set(connections_max.try_into().unwrap_or(i64::MAX));
        Arc::new(Self {
            port,
            connections_max,
            opening_max,
            taken: Mutex::default(),
        })
    }

    /// Closes the connection that has been idle longest if few places are left, and returns true then. If only
    /// `address` has few left, it is one of its own.
    pub(crate) fn close_idle(&self, address: CallerAddress) -> bool {
        let is_nearly_full = |used: u64, max: u64| used + max / NEARLY_FULL_FRACTION >= max;
        let mut taken = self.taken.lock();
        let own = taken
            .by_address
            .get(&address)
            .map_or(0, |it| it.connections);
        let client = if is_nearly_full(own, self.connections_per_address_max()) {
            taken.by_address.get_mut(&address)
        } else if is_nearly_full(self.connections(), self.connections_max) {
            let clients = taken.by_address.values_mut();
            clients.min_by_key(|it| it.idle.keys().next().copied().unwrap_or(u64::MAX))
        } else {
            None
        };
        let is_closed = client.and_then(|it| it.idle.pop_first()).is_some();
        if is_closed {
            self.port.displaced_connections.inc();
        }
        is_closed
    }

    /// Closes an opening connection if few places are left for `address` or too many handshakes wait, and
    /// returns where it came from. It is the oldest one of the address that causes the shortage.
    pub(crate) fn make_room(&self, mut address: CallerAddress) -> Option<CallerAddress> {
        let is_crowded = |opening: u64, free: u64| opening > free * OPENING_PER_FREE_PLACE_MAX;
        let is_at_own_limit = |client: &Client| {
            let free = self.connections_per_address_max() - client.connections;
            is_crowded(client.opening.len() as u64, free)
        };
        let mut taken = self.taken.lock();
        if !taken.by_address.get(&address).is_some_and(is_at_own_limit) {
            let free = self.connections_max.saturating_sub(self.connections());
            let is_queue_full = taken.opening >= self.opening_max;
            if !is_queue_full && !is_crowded(taken.opening, free) {
                return None;
            }
            let clients = taken.by_address.iter();
            let most = clients.max_by_key(|&(_, Client { opening, .. })| {
                (opening.len(), Reverse(opening.keys().next()))
            });
            address = *most?.0;
        }
        let (_, close) = taken.by_address.get_mut(&address)?.opening.pop_first()?;
        taken.opening -= 1;
        self.port.opening_connections.dec();
        close.cancel();
        self.port.refused_connections.inc();
        Some(address)
    }

    pub(crate) fn take(self: &Arc<Self>, address: CallerAddress) -> Result<Place, NoPlace> {
        let taken = &mut *self.taken.lock();
        let connections = self.connections();
        if connections >= self.connections_max {
            return Err(self.refuse(NoPlace::Port { connections }));
        }
        let client = taken.by_address.entry(address).or_default();
        let connections = client.connections;
        if connections >= self.connections_per_address_max() {
            return Err(self.refuse(NoPlace::Address {
                address,
                connections,
            }));
        }
        let displaced = CancellationToken::new();
        taken.last_number += 1;
        taken.opening += 1;
        self.port.opening_connections.inc();
        client.opening.insert(taken.last_number, displaced.clone());
        client.connections += 1;
        self.port.connections.inc();
        Ok(Place {
            places: Arc::clone(self),
            number: taken.last_number,
            address,
            displaced,
            turns: Arc::clone(&client.turns),
        })
    }

    fn connections(&self) -> u64 {
        self.port.connections.get().cast_unsigned()
    }

    /// One address gets most of the places: many clients may share it, for example that
    /// of a proxy, and the rest is enough for probes and other clients.
    fn connections_per_address_max(&self) -> u64 {
        self.connections_max - (self.connections_max / 4).min(OTHER_ADDRESSES_MAX)
    }

    fn refuse(&self, reason: NoPlace) -> NoPlace {
        self.port.refused_connections.inc();
        reason
    }
}

/// A connection's place among those that its port has.
#[derive(Debug)]
pub(crate) struct Place {
    places: Arc<Places>,
    /// Counts the places in the order in which they were taken.
    number: u64,
    pub(crate) address: CallerAddress,
    /// Cancelled when the connection must close to make room for others.
    pub(crate) displaced: CancellationToken,
    pub(crate) turns: Turns,
}

impl Place {
    pub(crate) fn is_port_half_free(&self) -> bool {
        self.places.connections() <= self.places.connections_per_address_max() / 2
    }

    /// Lets the connection give way to new ones until the result is dropped.
    pub(crate) fn begin_idle(&self) -> IdlePlace {
        let (close, displaced) = oneshot::channel();
        let taken = &mut *self.places.taken.lock();
        taken.last_number += 1;
        if let Some(client) = taken.by_address.get_mut(&self.address) {
            client.idle.insert(taken.last_number, close);
        }
        IdlePlace {
            places: Arc::clone(&self.places),
            number: taken.last_number,
            address: self.address,
            displaced,
        }
    }

    /// From now on, other connections can displace this one only while it is idle.
    pub(crate) fn finish_opening(&self) {
        let mut taken = self.places.taken.lock();
        if let Some(client) = taken.by_address.get_mut(&self.address)
            && client.opening.remove(&self.number).is_some()
        {
            taken.opening -= 1;
            self.places.port.opening_connections.dec();
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.finish_opening();
        let by_address = &mut self.places.taken.lock().by_address;
        self.places.port.connections.dec();
        if let Some(client) = by_address.get_mut(&self.address) {
            client.connections -= 1;
            if client.connections == 0 {
                by_address.remove(&self.address);
            }
        }
    }
}

/// The place of a connection that waits for its next request.
pub(crate) struct IdlePlace {
    places: Arc<Places>,
    number: u64,
    address: CallerAddress,
    /// Completes when the connection must close to make room for others.
    pub(crate) displaced: oneshot::Receiver<()>,
}

impl Drop for IdlePlace {
    fn drop(&mut self) {
        if let Some(client) = self.places.taken.lock().by_address.get_mut(&self.address) {
            client.idle.remove(&self.number);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use raftery_replica::metrics::Metrics;

    use super::*;

    #[test]
    fn one_address_leaves_places_for_others() {
        let port = PortMetrics::new("metrics", &Metrics::new());
        let places = Places::new(port.clone(), 8, u64::MAX);
        let [flood, mapped, probe, other]: [CallerAddress; 4] =
            ["10.0.0.1", "::ffff:10.0.0.1", "10.0.0.2", "fd00::1"]
                .map(|address| address.parse::<IpAddr>().expect("an address").into());
        let mut taken: Vec<_> = (0..6).map(|_| places.take(flood).expect("free")).collect();
        let refused = NoPlace::Address {
            address: flood,
            connections: 6,
        };
        assert_eq!(places.take(flood).err(), Some(refused));
        assert_eq!(places.take(mapped).err(), Some(refused), "the same address");
        taken.push(places.take(probe).expect("free"));
        taken.push(places.take(other).expect("free"));
        let refused = NoPlace::Port { connections: 8 };
        assert_eq!(places.take(probe).err(), Some(refused));
        assert_eq!(port.refused_connections.get(), 3);

        taken.clear();
        assert_eq!(port.connections.get(), 0);
        assert!(places.taken.lock().by_address.is_empty());
        places.take(flood).expect("free again");
    }

    #[test]
    fn a_flood_displaces_only_its_own_opening_connections() {
        for addresses in [1, 4] {
            let places = Places::new(PortMetrics::new("client", &Metrics::new()), 40, u64::MAX);
            let connect = |host: u8| {
                let address = CallerAddress::Ip([10, 0, 0, host].into());
                places.make_room(address);
                places.take(address).expect("there is always a place")
            };
            let (slow, open) = (connect(99), connect(0));
            open.finish_opening();
            let mut flood = Vec::new();
            for n in 0..200 {
                flood.push(connect(n % addresses));
                flood.retain(|place| !place.displaced.is_cancelled());
            }
            assert!(!slow.displaced.is_cancelled() && !open.displaced.is_cancelled());
            assert!(
                flood.iter().all(|place| place.number > 100),
                "the oldest go first"
            );
            flood.clear();
            assert_eq!(places.taken.lock().opening, 1);
            assert_eq!(places.port.opening_connections.get(), 1);
        }
    }

    #[test]
    fn idle_connections_give_way_only_when_few_places_are_left() {
        let places = Places::new(PortMetrics::new("client", &Metrics::new()), 16, u64::MAX);
        let [first, second, new] = [1, 2, 3].map(CallerAddress::User);
        let take = |address| places.take(address).expect("free");
        let mut taken = vec![take(first), take(second), take(second), take(first)];
        let mut idle: Vec<_> = taken.iter().map(Place::begin_idle).collect();
        // This one gets a request.
        drop(idle.remove(0));
        let mut closed = || {
            let gone = Err(oneshot::error::TryRecvError::Closed);
            Vec::from_iter(idle.iter_mut().map(|it| it.displaced.try_recv() == gone))
        };
        assert!(!places.close_idle(first));

        taken.extend([first; 9].map(take));
        assert!(!places.close_idle(new) && places.close_idle(first));
        assert_eq!(closed(), [false, false, true], "one of its own");
        taken.push(take(new));
        assert!(places.close_idle(new));
        assert_eq!(closed(), [true, false, true], "the oldest");
        assert_eq!(places.port.displaced_connections.get(), 2);
    }

    #[test]
    fn handshakes_are_limited_although_places_are_free() {
        for (opening_max, opening) in [(1_024, 1_024), (u64::MAX, 2_000)] {
            let places = Places::new(
                PortMetrics::new("client", &Metrics::new()),
                10_000,
                opening_max,
            );
            let address = CallerAddress::User(1_000);
            let mut flood = Vec::new();
            for _ in 0..2_000 {
                places.make_room(address);
                flood.push(places.take(address).expect("free"));
            }
            assert_eq!(places.taken.lock().opening, opening);
            assert_eq!(flood[0].displaced.is_cancelled(), opening < 2_000);
        }
    }
}
