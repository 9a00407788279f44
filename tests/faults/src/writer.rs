//! Clients that put keys in the background and record every result in a [`History`].
//!
//! The clients measure the cluster rather than a retry policy. After a failed put, a client connects
//! to the next endpoint at once. It doesn't retry the put or avoid endpoints that have failed before.
//! The caller supplies the requests as a [`Protocol`], so that it can choose the client library.

mod client;
mod history;

use std::sync::atomic::Ordering;
use std::sync::{Arc, MutexGuard};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use tokio::sync::RwLock;
use tokio::task::{AbortHandle, JoinSet};

pub use client::{Client, Pace, Protocol, Put, Settings};
use client::{Routes, SharedState, lock};
pub use history::{Acknowledged, History, p99, value_of};

use crate::wait;

/// Running clients. They stop when this is dropped.
pub struct Writer {
    shared: Arc<SharedState>,
    tasks: JoinSet<()>,
}

impl Writer {
    /// Starts the clients, spread evenly over the endpoints. `spawn` passes [`Client::run`] to
    /// `JoinSet::spawn`, or to `JoinSet::spawn_local` if the protocol isn't `Send`.
    pub fn start<P: Protocol>(
        protocol: P,
        endpoints: Vec<String>,
        settings: Settings,
        spawn: impl Fn(&mut JoinSet<()>, Client<P>) -> AbortHandle,
    ) -> Self {
        let shared = Arc::new(SharedState {
            routes: RwLock::new(Routes::new(endpoints, settings.clients)),
            ..SharedState::default()
        });
        let (protocol, mut tasks) = (Arc::new(protocol), JoinSet::new());
        for number in 0..settings.clients {
            let client = Client {
                number,
                settings,
                protocol: Arc::clone(&protocol),
                shared: Arc::clone(&shared),
                connection: None.into(),
            };
            spawn(&mut tasks, client);
        }
        Self { shared, tasks }
    }

    /// Returns the results so far. The clients block until the guard is dropped.
    pub fn history(&self) -> MutexGuard<'_, History> {
        lock(&self.shared.history)
    }

    /// Returns the number of acknowledged puts.
    #[must_use]
    pub fn acknowledged(&self) -> usize {
        self.history().acknowledged.len()
    }

    /// Returns the number of puts that were sent, whatever their result.
    #[must_use]
    pub fn sent(&self) -> u64 {
        self.shared.sent.load(Ordering::Relaxed)
    }

    /// Waits until a put is acknowledged that was sent after `since`. Returns the time from `since`
    /// to the acknowledgement.
    pub async fn wait_for_put_after(&self, since: Instant, limit: Duration) -> Result<Duration> {
        let (at, _) = wait::until("a put is acknowledged", limit, async || {
            let history = self.history();
            let first = history.first_sent_after(since).map(|put| put.at);
            let error = history.most_frequent_error();
            first.with_context(|| format!("puts fail, most often with {error:?}"))
        })
        .await?;
        Ok(at - since)
    }

    /// Waits until no request is in flight. The clients send nothing until the guard is dropped.
    pub async fn pause(&self) -> impl Sized {
        self.shared.routes.write().await
    }

    /// Spreads the clients evenly over these endpoints, once no request is in flight. A client
    /// keeps its connection if its endpoint stays the same.
    pub async fn spread_over(&self, endpoints: Vec<String>) {
        *self.shared.routes.write().await = Routes::new(endpoints, self.tasks.len());
    }

    /// Stops the clients after their last responses.
    pub async fn stop(self) -> History {
        self.shared.stop.cancel();
        self.tasks.join_all().await;
        std::mem::take(&mut *lock(&self.shared.history))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Mutex;

    use anyhow::ensure;

    use super::*;

    /// A store in memory. Its endpoint `down` refuses connections, and `lossy` acknowledges puts
    /// without storing them.
    #[derive(Clone, Default)]
    struct Store(Arc<Mutex<BTreeMap<String, String>>>);

    impl Protocol for Store {
        type Connection = String;

        async fn connect(&self, endpoint: &str) -> Result<String> {
            ensure!(endpoint != "down", "refused");
            Ok(endpoint.to_owned())
        }

        fn key(&self, _: usize, sequence: u64) -> String {
            sequence.to_string()
        }

        async fn put(&self, endpoint: &mut String, put: &Put) -> Result<i64> {
            let mut pairs = self.0.lock().unwrap();
            if endpoint != "lossy" {
                pairs.insert(put.key.clone(), value_of(&put.key));
            }
            Ok(pairs.len() as i64)
        }
    }

    /// Writes to `first` and its fallback, and then to `second`. Returns the history and the data.
    async fn write(first: &str, second: &str) -> Result<(History, BTreeMap<String, String>)> {
        let (store, limit) = (Store::default(), Duration::from_secs(30));
        let settings = Settings {
            clients: 1,
            pace: Pace::Constant(1000),
            timeout: limit,
        };
        let endpoints = vec![first.to_owned(), "up".to_owned()];
        let writer = Writer::start(store.clone(), endpoints, settings, |tasks, client| {
            tasks.spawn(client.run())
        });
        writer.wait_for_put_after(Instant::now(), limit).await?;
        writer.spread_over(vec![second.to_owned()]).await;
        writer.wait_for_put_after(Instant::now(), limit).await?;
        let history = writer.stop().await;
        Ok((history, store.0.lock().unwrap().clone()))
    }

    #[tokio::test]
    async fn a_failed_put_moves_the_client_and_is_not_lost() -> Result<()> {
        let (history, stored) = write("down", "up").await?;
        assert_eq!(history.failed, BTreeMap::from([("refused".to_owned(), 1)]));
        history.check_revisions()?;
        history.check_values(&stored)
    }

    #[tokio::test]
    async fn the_checks_fail_if_an_acknowledged_put_is_lost() -> Result<()> {
        let (history, stored) = write("up", "lossy").await?;
        let (all, kept) = (history.acknowledged.len(), stored.len());
        let expected = format!("{} of {all} acknowledged writes are missing", all - kept);
        let error = history.check_values(&stored).unwrap_err().to_string();
        assert!(error.starts_with(&expected), "{error}");
        assert!(history.check_revisions().is_err());
        Ok(())
    }
}
