//! Clients that record all their requests and answers, which [`crate::linear`] checks.

pub mod leases;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use etcd_client::{Client, Compare, CompareOp, KeyValue, KvClient, Txn, TxnOp, TxnOpResponse};
use fastrand::Rng;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::linear::{Action, Answer, Expected, History, Operation, Seen};
use crate::{etcd, wait};

/// Prefix of all keys.
pub const PREFIX: &str = "recorded/";
/// Number of keys. There are few, so that clients access the same keys concurrently.
const KEY_COUNT: usize = 5;
/// Number of clients for each endpoint.
const CLIENTS_PER_ENDPOINT: usize = 4;
/// Time limit of a request. Afterwards its outcome is unknown, and the client continues with
/// another one.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// Time limit of reads that are sent by `send_reads`. It is longer, because they are sent to frozen
/// members.
const READ_BURST_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum pause between two requests of a client.
const PAUSE_MS_MAX: u64 = 8;
/// Pause of a client after an error.
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(30);
/// Number of values reserved for each client. A client's first value is its number times this.
const VALUES_PER_CLIENT: u64 = 1_000_000;

/// Clients that read, write, and compare-and-put a few keys. Each client uses a single endpoint, so
/// that every member always gets requests, even if it is cut off.
pub struct Recorder {
    shared: Arc<SharedState>,
    endpoints: Vec<String>,
    stop: CancellationToken,
    clients: JoinSet<()>,
    bursts: JoinSet<()>,
}

struct SharedState {
    began: Instant,
    /// All operations, each with the index of its endpoint.
    operations: Mutex<Vec<(usize, Operation)>>,
    clients: AtomicU32,
}

impl SharedState {
    fn operations(&self) -> MutexGuard<'_, Vec<(usize, Operation)>> {
        self.operations
            .lock()
            .expect("no thread panics while it holds the lock")
    }
}

impl Recorder {
    /// Starts the clients. The same seed leads to the same choices.
    pub async fn start(endpoints: Vec<String>, rng: &mut Rng) -> Result<Self> {
        let shared = Arc::new(SharedState {
            began: Instant::now(),
            operations: Mutex::default(),
            clients: AtomicU32::new(0),
        });
        let stop = CancellationToken::new();
        let mut clients = JoinSet::new();
        for (endpoint_index, endpoint) in endpoints.iter().enumerate() {
            for _ in 0..CLIENTS_PER_ENDPOINT {
                let session =
                    Session::new(&shared, endpoint_index, endpoint, REQUEST_TIMEOUT).await?;
                clients.spawn(session.run(rng.fork(), stop.clone()));
            }
        }
        Ok(Self {
            shared,
            endpoints,
            stop,
            clients,
            bursts: JoinSet::new(),
        })
    }

    /// Sends this many reads to an endpoint at once, with a long time limit. Returns after they
    /// were sent, without waiting for answers.
    pub async fn send_reads(&mut self, endpoint_index: usize, reads: usize) -> Result<()> {
        for read in 0..reads {
            let endpoint = &self.endpoints[endpoint_index];
            let mut session =
                Session::new(&self.shared, endpoint_index, endpoint, READ_BURST_TIMEOUT).await?;
            self.bursts.spawn(async move {
                session.perform(&key(read % KEY_COUNT), Action::Get).await;
            });
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
        Ok(())
    }

    /// Waits until an endpoint (`None`: any) acknowledges a write that is sent after this call.
    /// Returns the time that this took.
    pub async fn serves(&self, endpoint_index: Option<usize>, limit: Duration) -> Result<Duration> {
        let since = self.shared.began.elapsed();
        let what = match endpoint_index {
            Some(endpoint_index) => {
                format!("{} acknowledges a write", self.endpoints[endpoint_index])
            }
            None => "a write is acknowledged".to_owned(),
        };
        let ((), took) = wait::until(&what, limit, async || {
            let operations = self.shared.operations();
            let mut recent = operations.iter().rev().take(CLIENTS_PER_ENDPOINT * 1000);
            let acknowledged = recent.any(|(at, operation)| {
                endpoint_index.is_none_or(|endpoint_index| endpoint_index == *at)
                    && operation.invoked >= since
                    && matches!(operation.answer, Answer::Written { .. })
            });
            ensure!(acknowledged, "no write is acknowledged so far");
            Ok(())
        })
        .await?;
        Ok(took)
    }

    /// Returns the number of operations that have an answer so far.
    #[must_use]
    pub fn answered(&self) -> usize {
        let operations = self.shared.operations();
        let answers = operations.iter().map(|(_, operation)| &operation.answer);
        answers.filter(|it| **it != Answer::Unknown).count()
    }

    /// Stops the clients after their last answers. Returns the recorded history.
    pub async fn stop(mut self) -> History {
        self.stop.cancel();
        while self.clients.join_next().await.is_some() {}
        while self.bursts.join_next().await.is_some() {}
        let operations = std::mem::take(&mut *self.shared.operations());
        History {
            operations: operations.into_iter().map(|(_, one)| one).collect(),
        }
    }
}

fn key(number: usize) -> String {
    format!("{PREFIX}{number}")
}

struct Session {
    shared: Arc<SharedState>,
    endpoint_index: usize,
    number: u32,
    client: Client,
    timeout: Duration,
    writes: u64,
    /// The last known value and revision of each key, used for comparisons.
    seen: BTreeMap<String, (u64, i64)>,
}

impl Session {
    async fn new(
        shared: &Arc<SharedState>,
        endpoint_index: usize,
        endpoint: &str,
        timeout: Duration,
    ) -> Result<Self> {
        Ok(Self {
            shared: Arc::clone(shared),
            endpoint_index,
            number: shared.clients.fetch_add(1, Ordering::Relaxed),
            client: etcd::client(&[endpoint]).await?,
            timeout,
            writes: 0,
            seen: BTreeMap::new(),
        })
    }

    async fn run(mut self, mut rng: Rng, stop: CancellationToken) {
        while !stop.is_cancelled() {
            let key = key(rng.usize(0..KEY_COUNT));
            let action = self.choose(&key, &mut rng);
            let pause = match self.perform(&key, action).await {
                Answer::Unknown => PAUSE_AFTER_ERROR,
                _ => Duration::from_millis(rng.u64(0..PAUSE_MS_MAX)),
            };
            tokio::time::sleep(pause).await;
        }
    }

    fn choose(&mut self, key: &str, rng: &mut Rng) -> Action {
        let kind = rng.u8(0..10);
        if kind < 4 {
            return Action::Get;
        }
        self.writes += 1;
        let value = u64::from(self.number) * VALUES_PER_CLIENT + self.writes;
        let seen = self.seen.get(key).copied();
        match (kind, seen) {
            (4..=6, _) => Action::Put(value),
            (7..=8, Some((expected, _))) => Action::CompareAndPut {
                expected: Expected::Value(expected),
                value,
            },
            (_, seen) => Action::CompareAndPut {
                expected: Expected::ModRevision(seen.map_or(0, |(_, revision)| revision)),
                value,
            },
        }
    }

    /// Sends a request and records it with its answer.
    async fn perform(&mut self, key: &str, action: Action) -> Answer {
        let client = self.client.kv_client();
        let invoked = self.shared.began.elapsed();
        let answer = tokio::time::timeout(self.timeout, send(client, key, action)).await;
        let returned = self.shared.began.elapsed();
        // After an error the outcome is unknown, because the request may have been sent.
        let answer = answer.map_or(Answer::Unknown, |answer| answer.unwrap_or(Answer::Unknown));
        let operation = Operation {
            client: self.number,
            key: key.to_owned(),
            action,
            invoked,
            returned,
            answer,
        };
        if let Some(shown) = operation.shows() {
            self.seen.insert(key.to_owned(), shown);
        }
        self.shared
            .operations()
            .push((self.endpoint_index, operation));
        answer
    }
}

async fn send(mut client: KvClient, key: &str, action: Action) -> Result<Answer> {
    match action {
        Action::Get => {
            let answer = client.get(key, None).await?;
            Ok(Answer::Got {
                seen: seen(answer.kvs())?,
                revision: answer
                    .header()
                    .context("the answer has no header")?
                    .revision(),
            })
        }
        Action::Put(value) => {
            let answer = client.put(key, value.to_string(), None).await?;
            Ok(Answer::Written {
                revision: answer
                    .header()
                    .context("the answer has no header")?
                    .revision(),
            })
        }
        Action::CompareAndPut { expected, value } => {
            let compare = match expected {
                Expected::Value(expected) => {
                    Compare::value(key, CompareOp::Equal, expected.to_string())
                }
                Expected::ModRevision(expected) => {
                    Compare::mod_revision(key, CompareOp::Equal, expected)
                }
            };
            let transaction = Txn::new()
                .when([compare])
                .and_then([TxnOp::put(key, value.to_string(), None)])
                .or_else([TxnOp::get(key, None)]);
            let answer = client.txn(transaction).await?;
            let revision = answer
                .header()
                .context("the answer has no header")?
                .revision();
            if answer.succeeded() {
                return Ok(Answer::Written { revision });
            }
            let Some(TxnOpResponse::Get(read)) = answer.op_responses().into_iter().next() else {
                anyhow::bail!("the transaction's answer contains no range response");
            };
            Ok(Answer::Differed {
                seen: seen(read.kvs())?,
                revision,
            })
        }
    }
}

fn seen(found: &[KeyValue]) -> Result<Seen> {
    let Some(pair) = found.first() else {
        return Ok(None);
    };
    Ok(Some((pair.value_str()?.parse()?, pair.mod_revision())))
}
