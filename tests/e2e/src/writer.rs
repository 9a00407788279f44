//! Clients that put keys at a fixed rate and record the acknowledged puts.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use etcd_client::{Client, ConnectOptions, TlsOptions};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::{etcd, wait};

/// Number of connections, spread over the endpoints.
const CONNECTION_COUNT: u32 = 6;
/// A put without an answer after this has an unknown outcome.
const PUT_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of unanswered puts on one connection.
const PUTS_IN_FLIGHT_MAX: usize = 64;

/// Puts keys at a fixed rate, each key once, and records every acknowledged put. A failed
/// connection is replaced by one to the next endpoint.
pub struct Writer {
    shared: Arc<SharedState>,
    stop: CancellationToken,
    tasks: JoinSet<()>,
}

/// A put that was acknowledged.
#[derive(Clone, Debug)]
pub struct Acknowledged {
    pub key: String,
    pub begun: Instant,
    pub at: Instant,
    /// Revision in the answer.
    pub revision: i64,
}

/// The results of a stopped writer.
pub struct Record {
    prefix: String,
    /// Acknowledged puts, in the order of their answers.
    pub acknowledged: Vec<Acknowledged>,
    /// Error messages of puts with an unknown outcome, with their number.
    pub failed: BTreeMap<String, usize>,
}

struct SharedState {
    prefix: String,
    endpoints: Vec<String>,
    tls: Option<watch::Receiver<TlsOptions>>,
    acknowledged: Mutex<Vec<Acknowledged>>,
    failed: Mutex<BTreeMap<String, usize>>,
}

impl SharedState {
    fn acknowledged(&self) -> MutexGuard<'_, Vec<Acknowledged>> {
        self.acknowledged
            .lock()
            .expect("no thread panics while it holds the lock")
    }

    fn failed(&self) -> MutexGuard<'_, BTreeMap<String, usize>> {
        self.failed
            .lock()
            .expect("no thread panics while it holds the lock")
    }
}

impl Writer {
    /// Starts putting keys `prefix/...` at this rate.
    #[must_use]
    pub fn start(endpoints: Vec<String>, prefix: &str, puts_per_second: u32) -> Self {
        Self::start_with(endpoints, None, prefix, puts_per_second)
    }

    /// Like `start`. The writer opens new connections whenever its TLS options change.
    #[must_use]
    pub fn start_with(
        endpoints: Vec<String>,
        tls: Option<watch::Receiver<TlsOptions>>,
        prefix: &str,
        puts_per_second: u32,
    ) -> Self {
        let shared = Arc::new(SharedState {
            prefix: format!("{prefix}/"),
            endpoints,
            tls,
            acknowledged: Mutex::default(),
            failed: Mutex::default(),
        });
        let stop = CancellationToken::new();
        let mut tasks = JoinSet::new();
        let interval = Duration::from_secs(1) * CONNECTION_COUNT / puts_per_second;
        for number in 0..CONNECTION_COUNT {
            let connection = Connection {
                number,
                shared: shared.clone(),
                in_flight: Arc::new(Semaphore::new(PUTS_IN_FLIGHT_MAX)),
                current: Mutex::new((number as usize, None)),
            };
            tasks.spawn(Arc::new(connection).write(interval, stop.clone()));
        }
        Self {
            shared,
            stop,
            tasks,
        }
    }

    /// Returns the number of acknowledged puts.
    #[must_use]
    pub fn acknowledged(&self) -> usize {
        self.shared.acknowledged().len()
    }

    /// Waits until a put is acknowledged that was sent after `since`. Returns the time from `since`
    /// to the acknowledgement.
    pub async fn wait_for_put_after(&self, since: Instant, limit: Duration) -> Result<Duration> {
        let what = "a put is acknowledged";
        let (at, _) = wait::until(what, limit, async || {
            let acknowledged = self.shared.acknowledged();
            let newest_first = acknowledged.iter().rev().take_while(|ack| ack.at >= since);
            newest_first
                .filter(|ack| ack.begun >= since)
                .map(|ack| ack.at)
                .min()
                .with_context(|| {
                    format!(
                        "puts fail, most often with {:?}",
                        most_frequent(&self.shared.failed())
                    )
                })
        })
        .await?;
        Ok(at - since)
    }

    /// Stops after the last answers.
    pub async fn stop(mut self) -> Record {
        self.stop.cancel();
        while self.tasks.join_next().await.is_some() {}
        Record {
            prefix: self.shared.prefix.clone(),
            acknowledged: std::mem::take(&mut *self.shared.acknowledged()),
            failed: std::mem::take(&mut *self.shared.failed()),
        }
    }
}

fn most_frequent(failed: &BTreeMap<String, usize>) -> Option<&String> {
    failed
        .iter()
        .max_by_key(|(_, times)| **times)
        .map(|(message, _)| message)
}

struct Connection {
    number: u32,
    shared: Arc<SharedState>,
    in_flight: Arc<Semaphore>,
    /// The current endpoint as a number that only grows (modulo the number of endpoints), and the
    /// client once connected.
    current: Mutex<(usize, Option<Client>)>,
}

impl Connection {
    /// Sends puts at fixed times, even if earlier ones are unanswered. So a slow cluster doesn't
    /// reduce the rate at which it is probed.
    async fn write(self: Arc<Self>, interval: Duration, stop: CancellationToken) {
        let mut clock = tokio::time::interval(interval);
        clock.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
        let mut puts = JoinSet::new();
        let mut tls = self.shared.tls.clone();
        for sequence in 0u64.. {
            tokio::select! {
                () = stop.cancelled() => break,
                _ = clock.tick() => {}
            }
            if tls
                .as_mut()
                .is_some_and(|tls| tls.borrow_and_update().has_changed())
            {
                self.current().1 = None;
            }
            while puts.try_join_next().is_some() {}
            if let Ok(permit) = self.in_flight.clone().try_acquire_owned() {
                let this = self.clone();
                puts.spawn(async move {
                    this.put(sequence).await;
                    drop(permit);
                });
            }
        }
        while puts.join_next().await.is_some() {}
    }

    async fn put(&self, sequence: u64) {
        let key = format!("{}{}-{sequence:06}", self.shared.prefix, self.number);
        let begun = Instant::now();
        let endpoint_number = self.current().0;
        let answer = tokio::time::timeout(PUT_TIMEOUT, async {
            let mut client = self.client().await?;
            Ok::<_, anyhow::Error>(client.put(key.clone(), value(&key), None).await?)
        });
        let message = match answer.await {
            Ok(Ok(answer)) => {
                self.shared.acknowledged().push(Acknowledged {
                    key,
                    begun,
                    at: Instant::now(),
                    revision: answer.header().map_or(0, |header| header.revision()),
                });
                return;
            }
            Ok(Err(error)) => format!("{error:#}"),
            Err(_) => format!("no answer within {PUT_TIMEOUT:?}"),
        };
        *self.shared.failed().entry(message).or_default() += 1;
        let mut current = self.current();
        if current.0 == endpoint_number {
            *current = (endpoint_number + 1, None);
        }
    }

    async fn client(&self) -> Result<Client> {
        let endpoint_number = {
            let current = self.current();
            if let Some(client) = &current.1 {
                return Ok(client.clone());
            }
            current.0
        };
        let endpoint = &self.shared.endpoints[endpoint_number % self.shared.endpoints.len()];
        let mut options = ConnectOptions::new().with_connect_timeout(Duration::from_millis(500));
        if let Some(tls) = &self.shared.tls {
            options = options.with_tls(tls.borrow().clone());
        }
        let client = Client::connect([endpoint], Some(options)).await?;
        let mut current = self.current();
        if current.0 == endpoint_number {
            current.1 = Some(client.clone());
        }
        Ok(client)
    }

    fn current(&self) -> MutexGuard<'_, (usize, Option<Client>)> {
        self.current
            .lock()
            .expect("no thread panics while it holds the lock")
    }
}

fn value(key: &str) -> String {
    format!("value of {key}")
}

impl Record {
    /// Returns the longest time between two acknowledgements.
    #[must_use]
    pub fn longest_gap(&self) -> Duration {
        let pairs = self.acknowledged.windows(2);
        pairs
            .map(|pair| pair[1].at - pair[0].at)
            .max()
            .unwrap_or_default()
    }

    /// Checks that no two acknowledged writes have the same revision.
    pub fn check_revisions(&self) -> Result<()> {
        let mut seen = BTreeMap::new();
        for ack in &self.acknowledged {
            if let Some(other) = seen.insert(ack.revision, &ack.key) {
                bail!(
                    "{} and {other} were both acknowledged at revision {}",
                    ack.key,
                    ack.revision
                );
            }
        }
        Ok(())
    }

    /// Checks that this member has every acknowledged write. Reads from this member alone, after
    /// waiting until it has caught up.
    pub async fn check_member(&self, endpoint: &str) -> Result<()> {
        let checked = self.check_through(etcd::client(&[endpoint]).await?).await;
        checked.with_context(|| format!("member at {endpoint}"))
    }

    /// Like `check_member`, with a client of that member.
    pub async fn check_through(&self, member: Client) -> Result<()> {
        let last = self.acknowledged.iter().map(|ack| ack.revision).max();
        let last = last.context("nothing was acknowledged")?;
        etcd::wait_until_applied(member.clone(), last, Duration::from_secs(30)).await?;
        let found = etcd::read_texts(member, &self.prefix).await?;
        let mut missing = Vec::new();
        for ack in &self.acknowledged {
            if found.get(&ack.key) != Some(&value(&ack.key)) {
                missing.push((&ack.key, ack.revision, found.get(&ack.key)));
            }
        }
        ensure!(
            missing.is_empty(),
            "{} of {} acknowledged writes are missing; the first is {:?}",
            missing.len(),
            self.acknowledged.len(),
            missing[0],
        );
        Ok(())
    }

    /// Summarises the results in one line.
    #[must_use]
    pub fn summary(&self) -> String {
        format!(
            "{} puts acknowledged, longest gap {:.2} s, {} with an unknown outcome{}",
            self.acknowledged.len(),
            self.longest_gap().as_secs_f64(),
            self.failed.values().sum::<usize>(),
            most_frequent(&self.failed)
                .map(|m| format!(" (most frequent: {m})"))
                .unwrap_or_default(),
        )
    }
}
