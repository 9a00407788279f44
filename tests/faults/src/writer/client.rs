//! One client of a writer: when it sends a put, and what it does after a failure.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::sync::RwLock;
use tokio::time::{Interval, MissedTickBehavior, interval, interval_at, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::history::{Acknowledged, History};

/// Maximum number of puts in flight on one connection with [`Pace::Probing`].
const PROBES_IN_FLIGHT_MAX: usize = 64;
/// Pause of a client in a closed loop after its puts have failed on every endpoint in turn.
const RETRY_PAUSE: Duration = Duration::from_millis(5);

/// The requests of a writer.
#[expect(async_fn_in_trait, reason = "the benchmarks' futures aren't `Send`")]
pub trait Protocol {
    /// Clones share the connection.
    type Connection: Clone;

    async fn connect(&self, endpoint: &str) -> Result<Self::Connection>;

    /// Returns the key of a put. All clients draw their sequence numbers from one counter.
    fn key(&self, client: usize, sequence: u64) -> String;

    /// Sends the put and returns its revision.
    async fn put(&self, connection: &mut Self::Connection, put: &Put) -> Result<i64>;

    /// Runs after each acknowledged put, within the same timeout. An error counts as a failed
    /// request, but the put stays acknowledged.
    async fn read_back(&self, _connection: &mut Self::Connection, _put: &Put) -> Result<()> {
        Ok(())
    }

    /// Returns whether a client must open a new connection for its next put.
    fn must_reconnect(&self, _client: usize, _connection: &Self::Connection) -> bool {
        false
    }

    /// Returns how long a client in a closed loop waits before its next put.
    fn think_time(&self, _client: usize) -> Option<Duration> {
        None
    }
}

/// A put that is about to be sent.
pub struct Put {
    pub client: usize,
    pub sequence: u64,
    pub key: String,
}

#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// Number of clients. Each has one connection.
    pub clients: usize,
    pub pace: Pace,
    /// A put without a response after this time has an unknown outcome.
    pub timeout: Duration,
}

/// When the clients send their puts. Rates are in puts per second of all clients together.
#[derive(Clone, Copy, Debug)]
pub enum Pace {
    /// An open loop in which all clients send at the same instants. A client skips a put if it is
    /// late or has too many in flight, so an outage isn't followed by a burst.
    Probing(u32),
    /// An open loop in which the clients take turns. Late puts are sent at once, so the average
    /// rate stays constant.
    Constant(u32),
    /// Like `Constant`, but each client has only one put in flight.
    Sequential(u32),
    /// Each client sends its next put when the previous one has ended.
    ClosedLoop,
}

/// The state that a writer shares with its clients.
#[derive(Default)]
pub(super) struct SharedState {
    /// Each request holds a read lock.
    pub(super) routes: RwLock<Routes>,
    pub(super) sent: AtomicU64,
    pub(super) history: Mutex<History>,
    pub(super) stop: CancellationToken,
}

#[derive(Default)]
pub(super) struct Routes {
    endpoints: Vec<String>,
    /// For each client, a number that only grows. Modulo the number of endpoints, it is the index of
    /// the client's endpoint.
    positions: Vec<AtomicUsize>,
}

impl Routes {
    pub(super) fn new(endpoints: Vec<String>, clients: usize) -> Self {
        let positions = (0..clients).map(AtomicUsize::new).collect();
        Self {
            endpoints,
            positions,
        }
    }
}

/// A client that hasn't been spawned yet.
pub struct Client<P: Protocol> {
    pub(super) number: usize,
    pub(super) settings: Settings,
    pub(super) protocol: Arc<P>,
    pub(super) shared: Arc<SharedState>,
    /// The connection with its endpoint.
    pub(super) connection: Mutex<Option<(P::Connection, String)>>,
}

impl<P: Protocol> Client<P> {
    /// Sends puts until the writer stops.
    pub async fn run(self) {
        let clients = self.settings.clients as u32;
        let in_turn = |per_second: u32| {
            let step = Duration::from_secs(1) / per_second;
            let first = lock(&self.shared.history).began + step * self.number as u32;
            interval_at(first.into(), step * clients)
        };
        match self.settings.pace {
            Pace::Probing(per_second) => {
                let mut clock = interval(Duration::from_secs(1) * clients / per_second);
                clock.set_missed_tick_behavior(MissedTickBehavior::Skip);
                self.run_open_loop(clock, PROBES_IN_FLIGHT_MAX).await;
            }
            Pace::Constant(per_second) => self.run_open_loop(in_turn(per_second), usize::MAX).await,
            Pace::Sequential(per_second) => self.run_closed_loop(Some(in_turn(per_second))).await,
            Pace::ClosedLoop => self.run_closed_loop(None).await,
        }
    }

    async fn run_open_loop(&self, mut clock: Interval, in_flight_max: usize) {
        let mut puts = FuturesUnordered::new();
        loop {
            tokio::select! {
                () = self.shared.stop.cancelled() => break,
                Some(_) = puts.next() => {}
                _ = clock.tick() => if puts.len() < in_flight_max {
                    puts.push(self.put());
                }
            }
        }
        while puts.next().await.is_some() {}
    }

    async fn run_closed_loop(&self, mut clock: Option<Interval>) {
        let mut failures = 0;
        while !self.shared.stop.is_cancelled() {
            if let Some(clock) = &mut clock {
                clock.tick().await;
            }
            if let Some(time) = self.protocol.think_time(self.number) {
                sleep(time).await;
            }
            failures = if self.put().await { 0 } else { failures + 1 };
            if failures > 0 && failures % self.shared.routes.read().await.endpoints.len() == 0 {
                sleep(RETRY_PAUSE).await;
            }
        }
    }

    /// Sends one put and records its result. Returns whether it has succeeded.
    async fn put(&self) -> bool {
        let routes = self.shared.routes.read().await;
        let position = &routes.positions[self.number];
        let (before, limit) = (position.load(Relaxed), self.settings.timeout);
        let endpoint = &routes.endpoints[before % routes.endpoints.len()];
        let sent = self.send(endpoint, || position.load(Relaxed) == before);
        let error = match timeout(limit, sent).await {
            Ok(Ok(())) => return true,
            Ok(Err(error)) => error,
            Err(_) => anyhow!("no answer within {limit:?}"),
        };
        // If many concurrent puts fail, only the first one moves the client.
        if position.fetch_max(before + 1, Relaxed) == before {
            *lock(&self.connection) = None;
        }
        lock(&self.shared.history).add_failure(&error);
        false
    }

    /// `is_current` returns whether the client still uses this endpoint.
    async fn send(&self, endpoint: &str, is_current: impl Fn() -> bool) -> Result<()> {
        let (client, sequence) = (self.number, self.shared.sent.fetch_add(1, Relaxed));
        let put = Put {
            client,
            sequence,
            key: self.protocol.key(client, sequence),
        };
        let begun = Instant::now();
        let mut connection = self.connect(endpoint, is_current).await?;
        let revision = self.protocol.put(&mut connection, &put).await?;
        // The time is read under the lock, so that the history is sorted by it.
        lock(&self.shared.history).add(Acknowledged {
            client,
            sequence,
            key: put.key.clone(),
            begun,
            at: Instant::now(),
            revision,
        });
        self.protocol.read_back(&mut connection, &put).await
    }

    async fn connect(
        &self,
        endpoint: &str,
        is_current: impl Fn() -> bool,
    ) -> Result<P::Connection> {
        if let Some((connection, connected)) = &*lock(&self.connection)
            && connected == endpoint
            && !self.protocol.must_reconnect(self.number, connection)
        {
            return Ok(connection.clone());
        }
        let connection = self.protocol.connect(endpoint).await?;
        if is_current() {
            *lock(&self.connection) = Some((connection.clone(), endpoint.to_owned()));
        }
        Ok(connection)
    }
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    let guard = mutex.lock();
    guard.expect("no thread panics while it holds the lock")
}
