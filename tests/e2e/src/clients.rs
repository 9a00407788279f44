//! Clients that put and read through members that stay alive. Every error counts.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use etcd_client::{Client, KeyValue};
use raftery_rig::writer::{Pace, Protocol, Put, Settings, Writer, value_of};
use tokio::sync::watch;

use crate::bare::Cluster;
use crate::{etcd, wait};

/// Number of clients. Each has its own connection and sends one request at a time.
const CLIENT_COUNT: usize = 64;
/// Prefix of all keys.
const PREFIX: &str = "clients/";
/// Maximum pause of a client before it puts the next key. Pauses are random, so that requests are
/// spread evenly over time. All clients together put about a thousand keys per second.
const PAUSE_MS_MAX: u64 = 100;
/// Time in which the clients connect to other members and get back to their usual pace.
const SETTLING_TIME: Duration = Duration::from_millis(200);
const TIMEOUT: Duration = Duration::from_secs(30);

/// Clients that put one key after the other, each key once, and read it back. They stop when this
/// is dropped.
pub struct Clients {
    writer: Writer,
    /// When the clients last left a leader.
    since: watch::Sender<Instant>,
    /// The highest latency of a read since then.
    slowest_read: watch::Sender<Duration>,
}

/// The longest delays since the clients last left a leader.
#[derive(Clone, Copy, Debug, Default)]
pub struct Delays {
    /// Longest time between a request and its answer.
    pub answer: Duration,
    /// Longest time between two acknowledged puts, of whichever clients.
    pub puts: Duration,
}

impl Clients {
    /// Starts the clients, spread evenly over these members.
    #[must_use]
    pub fn start(endpoints: Vec<String>) -> Self {
        let slowest_read = watch::Sender::default();
        let protocol = PutsAndReads {
            slowest_read: slowest_read.clone(),
        };
        let settings = Settings {
            clients: CLIENT_COUNT,
            pace: Pace::ClosedLoop,
            timeout: TIMEOUT,
        };
        Self {
            writer: Writer::start(protocol, endpoints, settings, |tasks, client| {
                tasks.spawn(client.run())
            }),
            since: watch::Sender::new(Instant::now()),
            slowest_read,
        }
    }

    /// Moves all clients to the followers, once their requests are answered, and measures delays
    /// anew. Returns the index of the leader.
    pub async fn leave_leader(&self, cluster: &Cluster) -> Result<usize> {
        let what = "the clients use only followers";
        let (leader, _) = wait::until(what, TIMEOUT, async || {
            let (leader, _) = cluster.leader(TIMEOUT).await?;
            let mut followers = cluster.client_urls();
            followers.remove(leader);
            self.writer.spread_over(followers).await;
            tokio::time::sleep(SETTLING_TIME).await;
            let (now, _) = cluster.leader(TIMEOUT).await?;
            ensure!(now == leader, "another member leads now");
            Ok(leader)
        })
        .await?;
        self.since.send_replace(Instant::now());
        self.slowest_read.send_replace(Duration::ZERO);
        Ok(leader)
    }

    /// Waits until all requests under way are answered. Returns the delays since the clients left
    /// the leader.
    pub async fn delays(&self) -> Delays {
        let _paused = self.writer.pause().await;
        let history = self.writer.history();
        let puts = history.since(*self.since.borrow());
        let latencies = puts.iter().map(|put| put.at - put.begun);
        let gaps = puts.windows(2).map(|pair| pair[1].at - pair[0].at);
        Delays {
            answer: latencies.fold(*self.slowest_read.borrow(), Duration::max),
            puts: gaps.max().unwrap_or_default(),
        }
    }

    /// Returns the number of errors so far.
    #[must_use]
    pub fn errors(&self) -> usize {
        self.writer.history().failed.values().sum()
    }

    /// Stops the clients after their last answers. Fails if there was any error, or if one of these
    /// members lacks an acknowledged put or has applied a put twice.
    pub async fn finish(self, members: &[String]) -> Result<()> {
        let history = self.writer.stop().await;
        println!("{} puts acknowledged", history.acknowledged.len());
        for member in members {
            etcd::wait_for_revision(member, history.revision, TIMEOUT).await?;
            let pairs = etcd::read_pairs_locally(member, PREFIX).await?;
            // Puts without an answer count, too: they may be missing, but not be applied twice.
            let repeated = pairs.iter().find(|pair| pair.version() != 1);
            ensure!(
                repeated.is_none(),
                "{member} has applied a put more than once: {repeated:?}"
            );
            let checked = history.check_values(&etcd::texts(&pairs)?);
            checked.with_context(|| format!("member at {member}"))?;
        }
        history.check_no_failure()
    }
}

struct PutsAndReads {
    slowest_read: watch::Sender<Duration>,
}

impl Protocol for PutsAndReads {
    type Connection = Client;

    async fn connect(&self, endpoint: &str) -> Result<Client> {
        etcd::client(&[endpoint]).await
    }

    fn key(&self, client: usize, sequence: u64) -> String {
        format!("{PREFIX}{client}/{sequence}")
    }

    async fn put(&self, client: &mut Client, Put { key, .. }: &Put) -> Result<i64> {
        let answer = client
            .put(&**key, value_of(key), None)
            .await
            .context("put")?;
        Ok(answer
            .header()
            .context("the answer has no header")?
            .revision())
    }

    async fn read_back(&self, client: &mut Client, Put { key, .. }: &Put) -> Result<()> {
        let begun = Instant::now();
        let answer = client.get(&**key, None).await.context("read")?;
        self.slowest_read
            .send_modify(|it| *it = begun.elapsed().max(*it));
        let is_put_once =
            |pair: &KeyValue| pair.version() == 1 && pair.value() == value_of(key).as_bytes();
        let is_found = answer.kvs().iter().any(is_put_once);
        ensure!(is_found, "a read didn't return the put before it");
        Ok(())
    }

    fn think_time(&self, _: usize) -> Option<Duration> {
        Some(Duration::from_millis(fastrand::u64(..PAUSE_MS_MAX)))
    }
}
