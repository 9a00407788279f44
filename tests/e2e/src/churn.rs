//! Clients that write, overwrite, delete and compact keys, and remember the acknowledged writes.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use etcd_client::{Client, KeyValue, Txn, TxnOp};
use tokio::sync::RwLock;
use tokio::task::JoinSet;

use crate::{etcd, wait};

/// Prefix of all keys.
const PREFIX: &str = "churn/";
/// Number of writing clients. Each has its own keys.
const WRITER_COUNT: u64 = 4;
/// Maximum number of changes in one transaction.
const CHANGES_MAX: usize = 48;
/// One of this many values is large.
const LARGE_VALUE_INTERVAL: u64 = 40;
/// A write without an answer after this has an unknown outcome.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time after which a write with an unknown outcome can no longer be applied.
const OUTCOME_SETTLED_AFTER: Duration = Duration::from_secs(20);
/// Pause of a client after a failure.
const FAILURE_PAUSE: Duration = Duration::from_millis(100);
/// Time limit for a member to catch up with the others.
const CATCH_UP_LIMIT: Duration = Duration::from_secs(60);

/// Amount and rate of the writes.
#[derive(Clone, Copy, Debug)]
pub struct ChurnOptions {
    /// Keys of each client.
    pub keys: usize,
    /// Pause of each client between two transactions.
    pub pause: Duration,
    /// Interval between compactions up to the newest revision.
    pub compact_interval: Duration,
}

/// Clients that write continuously. They stop when this is dropped.
pub struct Churn {
    shared: Arc<SharedState>,
    _tasks: JoinSet<()>,
}

struct SharedState {
    options: ChurnOptions,
    endpoints: Mutex<Vec<String>>,
    /// Locked shared during each write, and exclusively to prevent writes.
    writing: RwLock<()>,
    /// Locked during a compaction.
    compacting: tokio::sync::Mutex<()>,
    keys: Mutex<BTreeMap<String, LastWrite>>,
    acknowledged: AtomicUsize,
    compacted: AtomicUsize,
    failed: Mutex<BTreeMap<String, usize>>,
}

/// The changes of one transaction: keys with the numbers of their new values. `None` deletes the
/// key.
type Changes = Vec<(String, Option<u64>)>;

/// The last acknowledged write to a key.
#[derive(Clone, Copy, Debug)]
struct LastWrite {
    revision: i64,
    begun: Instant,
    /// Number of the value, or `None` if the key was deleted.
    value: Option<u64>,
    /// Time of the last delete with an unknown outcome.
    maybe_deleted: Option<Instant>,
}

impl Churn {
    #[must_use]
    pub fn start(endpoints: Vec<String>, options: ChurnOptions) -> Self {
        let shared = Arc::new(SharedState {
            options,
            endpoints: Mutex::new(endpoints),
            writing: RwLock::default(),
            compacting: tokio::sync::Mutex::default(),
            keys: Mutex::default(),
            acknowledged: AtomicUsize::default(),
            compacted: AtomicUsize::default(),
            failed: Mutex::default(),
        });
        let mut tasks = JoinSet::new();
        for number in 0..WRITER_COUNT {
            tasks.spawn(Arc::clone(&shared).write(number));
        }
        tasks.spawn(Arc::clone(&shared).compact());
        Self {
            shared,
            _tasks: tasks,
        }
    }

    /// Changes the endpoints that the clients use.
    pub fn set_endpoints(&self, endpoints: Vec<String>) {
        *self
            .shared
            .endpoints
            .lock()
            .expect("no thread panics while it holds the lock") = endpoints;
    }

    /// Returns the number of acknowledged transactions.
    #[must_use]
    pub fn acknowledged(&self) -> usize {
        self.shared.acknowledged.load(Ordering::Relaxed)
    }

    /// Returns the number of acknowledged compactions.
    #[must_use]
    pub fn compacted(&self) -> usize {
        self.shared.compacted.load(Ordering::Relaxed)
    }

    /// Waits until `count` more transactions are acknowledged. Returns the time that this took.
    pub async fn wait_for_writes(&self, count: usize, limit: Duration) -> Result<Duration> {
        let before = self.acknowledged();
        let ((), took) = wait::until("writes are acknowledged", limit, async || {
            let more = self.acknowledged() - before;
            ensure!(
                more >= count,
                "only {more} of {count} writes are acknowledged; {}",
                self.failures()
            );
            Ok(())
        })
        .await?;
        Ok(took)
    }

    /// Describes the failures since the last call, with their number.
    #[must_use]
    pub fn failures(&self) -> String {
        let failed = std::mem::take(
            &mut *self
                .shared
                .failed
                .lock()
                .expect("no thread panics while it holds the lock"),
        );
        format!("failures: {failed:?}")
    }

    /// Checks that all members have the same hash at the newest revision, while writes continue.
    /// Returns the hash.
    pub async fn compare_hashes(&self, endpoints: &[String]) -> Result<u32> {
        let _no_compaction = self.shared.compacting.lock().await;
        let (revision, _) = wait::until("a member answers", CATCH_UP_LIMIT, async || {
            newest_revision(&mut etcd::client(endpoints).await?).await
        })
        .await?;
        let ask = async |endpoint: &String| {
            let answer = etcd::client(&[endpoint]).await?.hash_kv(revision).await;
            let answer = answer.with_context(|| {
                format!("cannot read the hash of {endpoint} at revision {revision}")
            })?;
            Ok::<_, anyhow::Error>((answer.hash(), answer.compact_version()))
        };
        let (hash, _) = wait::until(
            "all members have the same hash",
            CATCH_UP_LIMIT,
            async || {
                let answers = futures::future::try_join_all(endpoints.iter().map(ask)).await?;
                let is_same = answers.iter().all(|answer| *answer == answers[0]);
                ensure!(is_same, "hashes differ at revision {revision}: {answers:?}");
                Ok::<_, anyhow::Error>(answers[0].0)
            },
        )
        .await?;
        Ok(hash)
    }

    /// Pauses writes and checks that each member has all acknowledged writes. Returns the number of
    /// checked keys.
    pub async fn check(&self, endpoints: &[String]) -> Result<usize> {
        let _no_writes = self.shared.writing.write().await;
        let keys = self
            .shared
            .keys
            .lock()
            .expect("no thread panics while it holds the lock")
            .clone();
        let newest = keys.values().map(|known| known.revision).max();
        let newest = newest.context("nothing was acknowledged")?;
        for endpoint in endpoints {
            etcd::wait_for_revision(endpoint, newest, CATCH_UP_LIMIT).await?;
            let found = etcd::read_pairs_locally(endpoint, PREFIX).await?;
            let found: BTreeMap<&[u8], &KeyValue> =
                found.iter().map(|pair| (pair.key(), pair)).collect();
            let wrong = keys.iter().filter_map(|(key, known)| {
                let pair = found.get(key.as_bytes()).copied();
                let error = known.check(key, pair).err()?;
                Some(format!("{key}: {error}"))
            });
            let wrong: Vec<String> = wrong.collect();
            ensure!(
                wrong.is_empty(),
                "{} of {} keys are wrong on {endpoint}, for example {:?}",
                wrong.len(),
                keys.len(),
                &wrong[..wrong.len().min(5)]
            );
        }
        Ok(keys.len())
    }
}

impl LastWrite {
    /// Compares a member's key with the last acknowledged write. Writes with an unknown outcome may
    /// have been applied after it.
    fn check(&self, key: &str, found: Option<&KeyValue>) -> Result<()> {
        let revision = self.revision;
        let Some(found) = found else {
            let was_deleted = self
                .maybe_deleted
                .is_some_and(|at| self.begun < at + OUTCOME_SETTLED_AFTER);
            ensure!(
                self.value.is_none() || was_deleted,
                "written at revision {revision}, but missing"
            );
            return Ok(());
        };
        let id = found.value_str()?.split(' ').next().unwrap_or_default();
        let id = id.parse().context("the value was never written")?;
        ensure!(found.value_str()? == value(key, id), "the value is damaged");
        match self.value {
            None => ensure!(
                found.create_revision() > revision,
                "deleted at revision {revision}, but exists since revision {}",
                found.create_revision()
            ),
            Some(expected) => ensure!(
                found.mod_revision() > revision
                    || (found.mod_revision() == revision && id == expected),
                "written at revision {revision}, but the member has the older value of revision {}",
                found.mod_revision()
            ),
        }
        Ok(())
    }
}

/// Returns the value with this number. Its length depends on the number.
fn value(key: &str, id: u64) -> String {
    let bytes = if id.is_multiple_of(LARGE_VALUE_INTERVAL) {
        4_000 + id % 97 * 250
    } else {
        20 + id % 151
    };
    format!(
        "{id} {key} {}",
        crate::etcd::unpackable(usize::try_from(bytes).expect("small"))
    )
}

async fn newest_revision(client: &mut Client) -> Result<i64> {
    let answer = client.get("x", None).await?;
    Ok(answer
        .header()
        .context("the answer has no header")?
        .revision())
}

impl SharedState {
    async fn client(&self, index: usize) -> Result<Client> {
        let endpoint = {
            let endpoints = self
                .endpoints
                .lock()
                .expect("no thread panics while it holds the lock");
            endpoints[index % endpoints.len()].clone()
        };
        etcd::client(&[endpoint]).await
    }

    /// Sends one transaction after the other. After a failure, continues with the next member.
    async fn write(self: Arc<Self>, number: u64) {
        let mut rng = fastrand::Rng::with_seed(number);
        let mut next_value = number;
        for index in usize::try_from(number).expect("small")..usize::MAX {
            let Ok(mut client) = self.client(index).await else {
                tokio::time::sleep(FAILURE_PAUSE).await;
                continue;
            };
            let error = loop {
                tokio::time::sleep(self.options.pause).await;
                let _writing = self.writing.read().await;
                let first = rng.usize(..self.options.keys);
                let changes = (0..rng.usize(1..=CHANGES_MAX)).map(|offset| {
                    let index = (first + offset) % self.options.keys;
                    next_value += WRITER_COUNT;
                    let value = (rng.u8(..10) > 0).then_some(next_value);
                    (format!("{PREFIX}{number}/{index:06}"), value)
                });
                if let Err(error) = self.send(&mut client, changes.collect()).await {
                    break error;
                }
            };
            self.count_failure(format!("{error:#}"));
            tokio::time::sleep(FAILURE_PAUSE).await;
        }
    }

    fn count_failure(&self, error: String) {
        let mut failed = self
            .failed
            .lock()
            .expect("no thread panics while it holds the lock");
        *failed.entry(error).or_default() += 1;
    }

    /// Puts or deletes all these keys in one transaction.
    async fn send(&self, client: &mut Client, changes: Changes) -> Result<()> {
        let begun = Instant::now();
        let operation = |(key, id): &(String, Option<u64>)| match id {
            Some(id) => TxnOp::put(key.as_str(), value(key, *id), None),
            None => TxnOp::delete(key.as_str(), None),
        };
        let operations: Vec<TxnOp> = changes.iter().map(operation).collect();
        let answer = client.txn(Txn::new().and_then(operations));
        let answer = tokio::time::timeout(WRITE_TIMEOUT, answer).await;
        let answer = answer.with_context(|| format!("no answer within {WRITE_TIMEOUT:?}"));
        match answer.and_then(|answer| Ok(answer?)) {
            Ok(answer) => {
                let revision = answer
                    .header()
                    .context("the answer has no header")?
                    .revision();
                self.on_acknowledged(changes, begun, revision);
                Ok(())
            }
            Err(error) => {
                self.on_unknown(&changes);
                Err(error)
            }
        }
    }

    fn on_acknowledged(&self, changes: Changes, begun: Instant, revision: i64) {
        let mut keys = self
            .keys
            .lock()
            .expect("no thread panics while it holds the lock");
        for (key, value) in changes {
            let maybe_deleted = keys.get(&key).and_then(|known| known.maybe_deleted);
            let known = LastWrite {
                revision,
                begun,
                value,
                maybe_deleted,
            };
            keys.insert(key, known);
        }
        self.acknowledged.fetch_add(1, Ordering::Relaxed);
    }

    fn on_unknown(&self, changes: &Changes) {
        let mut keys = self
            .keys
            .lock()
            .expect("no thread panics while it holds the lock");
        for (key, _) in changes.iter().filter(|(_, value)| value.is_none()) {
            if let Some(known) = keys.get_mut(key) {
                known.maybe_deleted = Some(Instant::now());
            }
        }
    }

    async fn compact(self: Arc<Self>) {
        for index in 0..usize::MAX {
            tokio::time::sleep(self.options.compact_interval).await;
            let _compacting = self.compacting.lock().await;
            let compacted = async {
                let mut client = self.client(index).await?;
                let revision = newest_revision(&mut client).await?;
                client.compact(revision, None).await?;
                Ok::<_, anyhow::Error>(())
            };
            if let Ok(Ok(())) = tokio::time::timeout(WRITE_TIMEOUT, compacted).await {
                self.compacted.fetch_add(1, Ordering::Relaxed);
            }
        }
    }
}
