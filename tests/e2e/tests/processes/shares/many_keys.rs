//! Neither live keys nor their history get a member with a memory limit killed. The short forms use long keys, which
//! fill the memory with less work.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use etcd_client::{Client, DeleteOptions, GetOptions, TxnOp};
use raftery_e2e::bare::Cluster;
use raftery_e2e::environment::is_soak;
use raftery_e2e::etcd::{self, unpackable};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::wait;
use tokio::time::{sleep, timeout};

use super::TIMEOUT;
use super::crowd::{Crowd, Profile};
use super::limited::LimitedCluster;

const PREFIX: &str = "/jobs/";
const BATCH_KEYS: usize = 1_024;
/// A lower bound for the memory that a key takes besides its name.
const KEY_OVERHEAD_BYTES: usize = 80;
const CHURN_SECONDS: u64 = 15 * 60;
const REFUSAL: &str = "memory limit";
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// The store counts as full after so many refusals in a row.
const REFUSALS_WHEN_FULL: usize = 5;

#[tokio::test(flavor = "multi_thread")]
async fn the_history_of_short_lived_keys_kills_no_member() -> Outcome {
    let seconds = std::env::var("FOR").ok().filter(|text| !text.is_empty());
    let seconds = seconds.map_or(Ok(CHURN_SECONDS), |text| text.parse())?;
    let mut store = Store::start().await?;
    let end = Instant::now() + Duration::from_secs(if is_soak() { seconds } else { 0 });
    while store.written < store.keys_max() || Instant::now() < end {
        store.add(BATCH_KEYS).await?;
        store.delete_all().await?;
    }
    let mut compactions = 0;
    for node in &store.limited.cluster.nodes {
        compactions += node.metric("raftery_memory_compactions_total").await?;
    }
    let (keys, refusals) = (store.written, store.refusals);
    let step =
        format!("{keys} keys come and go, with {compactions} compactions and {refusals} refusals");
    store.limited.finish_step(&step)?;
    assert!(compactions > 0);
    store.restart().await?;
    store.add(BATCH_KEYS).await?;
    assert_eq!(store.count().await?, BATCH_KEYS);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_fills_the_memory_can_be_emptied() -> Outcome {
    let mut store = Store::start().await?;
    store.fill().await?;
    let keys = store.restart().await?;

    let (deleted, revision) = store.delete_all().await?;
    assert_eq!((deleted.unwrap_or(keys), store.count().await?), (keys, 0));
    store.limited.finish_step("one request deletes all keys")?;
    store.restart().await?;

    store.compact(revision).await?;
    store.add(keys / 2).await?;
    store
        .limited
        .finish_step("writes resume after a compaction")?;
    assert_eq!(store.restart().await?, keys / 2);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "fills the store twice; `make soak CASE=memory-keys` runs it"]
async fn a_full_member_installs_a_snapshot_of_other_keys() -> Outcome {
    let mut store = Store::start().await?;
    store.fill().await?;
    store.count().await?;
    store.limited.stop(2)?;
    store.limited.cluster.nodes[0].serves(TIMEOUT).await?;
    let (_, revision) = store.delete_all().await?;
    store.compact(revision).await?;
    store.add(store.keys_max() / 4).await?;
    // The leader drops the entries that a member lacks once they are larger than a snapshot.
    for _ in 0..4 {
        let put = |_| TxnOp::put("padding", unpackable(1 << 20), None);
        let revision = etcd::fill(&store.client, 48, 1, 1, put).await?;
        store.compact(revision).await?;
    }
    store.fill().await?;

    let logged_bytes = store.limited.cluster.nodes[2].log().len();
    store.limited.resume().await?;
    let log = store.limited.cluster.nodes[2].log();
    assert!(log[logged_bytes..].contains("installed the leader's snapshot"));
    store
        .limited
        .finish_step("the last member installs a snapshot")?;
    store.restart().await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_take_the_memory_that_clients_hold() -> Outcome {
    let mut store = Store::start().await?;
    let mut crowd = Crowd::at(&store.limited.cluster.nodes[1]).await?;
    let (clients, _) = crowd
        .add_until_failure(&Profile::service("config/"))
        .await?;
    store
        .limited
        .finish_step(&format!("{clients} clients at the second member"))?;
    store.fill().await?;
    let revision = store.client.get(PREFIX, None).await?;
    let revision = revision.header().context("no header")?.revision();
    // The client port may be full, so this asks the metrics port.
    let node = &store.limited.cluster.nodes[1];
    let applied = wait::until("the member applies all keys", TIMEOUT, async || {
        let applied = node.metric("etcd_debugging_mvcc_current_revision").await?;
        ensure!(applied >= revision as u64, "{applied} of {revision}");
        Ok(())
    });
    let applied = applied.await;
    store.limited.check_alive().and(applied)?;
    drop(crowd);
    assert!(store.count().await? >= store.written);
    Ok(store.limited.finish_step("the clients leave")?)
}

/// Three members that compact as those of a RaftCluster do, and a client of the first.
struct Store {
    limited: LimitedCluster,
    client: Client,
    key_bytes: usize,
    /// The keys of all complete batches. No name is used in two of them.
    written: usize,
    refusals: usize,
}

impl Store {
    async fn start() -> Result<Self> {
        let mut cluster = Cluster::new(3)?;
        cluster.set("auto-compaction-mode", "quota");
        let limited = LimitedCluster::start(cluster, 256).await?;
        Ok(Self {
            client: connect(&limited).await?,
            limited,
            key_bytes: if is_soak() { 48 } else { 2_000 },
            written: 0,
            refusals: 0,
        })
    }

    /// Returns a number of keys that cannot fit into the limit.
    fn keys_max(&self) -> usize {
        (self.limited.limit_mib << 20) as usize / (self.key_bytes + KEY_OVERHEAD_BYTES)
    }

    /// Writes new keys, and waits while the cluster refuses them.
    async fn add(&mut self, keys: usize) -> Result<()> {
        let end = self.written + keys;
        while self.written < end {
            let began = Instant::now();
            while !self.try_add(BATCH_KEYS.min(end - self.written)).await? {
                ensure!(
                    began.elapsed() < TIMEOUT,
                    "puts stay refused after {} keys",
                    self.written
                );
            }
        }
        Ok(())
    }

    /// Writes new keys until the cluster refuses them.
    async fn fill(&mut self) -> Result<()> {
        let (end, mut refusals) = (self.written + 2 * self.keys_max(), 0);
        while refusals < REFUSALS_WHEN_FULL {
            ensure!(self.written < end, "no put is refused");
            refusals = if self.try_add(BATCH_KEYS).await? {
                0
            } else {
                refusals + 1
            };
        }
        let keys = count(&mut self.client).await?;
        ensure!(keys > self.keys_max() / 3, "only {keys} keys fit");
        self.limited
            .finish_step(&format!("puts are refused at {keys} live keys"))
    }

    /// Returns false if the cluster refuses some of the keys for lack of memory.
    async fn try_add(&mut self, keys: usize) -> Result<bool> {
        let (first, suffix) = (self.written, "k".repeat(self.key_bytes - PREFIX.len() - 10));
        let put = |number: usize| {
            let key = format!("{PREFIX}{:010}{suffix}", first + number);
            TxnOp::put(key, "", None)
        };
        let outcome = timeout(TIMEOUT, etcd::fill(&self.client, keys, 128, 4, put)).await;
        if !matches!(outcome, Ok(Ok(_))) {
            sleep(RETRY_PAUSE).await;
        }
        let failed = || format!("after {first} keys");
        self.limited.check_alive().with_context(failed)?;
        match outcome.with_context(failed)? {
            Ok(_) => self.written += keys,
            Err(error) if error.to_string().contains(REFUSAL) => self.refusals += 1,
            Err(error) => return Err(error.context(failed())),
        }
        Ok(self.written > first)
    }

    /// Returns the number of deleted keys, if the request did not time out, and the revision.
    async fn delete_all(&mut self) -> Result<(Option<usize>, i64)> {
        let all = DeleteOptions::new().with_prefix();
        let response = timeout(TIMEOUT, self.client.delete(PREFIX, Some(all))).await;
        self.limited.check_alive()?;
        let response = match response? {
            // As in etcd, a member answers after 7 s, and applies the request all the same.
            Err(error) if error.to_string().contains("request timed out") => {
                return Ok((None, self.wait_until_empty().await?));
            }
            response => response?,
        };
        let revision = response.header().context("no header")?.revision();
        Ok((Some(response.deleted().try_into()?), revision))
    }

    /// Returns the revision.
    async fn wait_until_empty(&mut self) -> Result<i64> {
        let count = GetOptions::new().with_prefix().with_count_only();
        let is_empty = async || {
            let left = self.client.get(PREFIX, Some(count.clone())).await?;
            ensure!(left.count() == 0, "{} keys are left", left.count());
            Ok(left.header().context("no header")?.revision())
        };
        let outcome = wait::until("the delete is applied", TIMEOUT, is_empty).await;
        self.limited.check_alive()?;
        Ok(outcome?.0)
    }

    async fn compact(&mut self, revision: i64) -> Result<()> {
        match timeout(TIMEOUT, self.client.compact(revision, None)).await? {
            // The leader was faster.
            Err(error) if error.to_string().contains("has been compacted") => Ok(()),
            outcome => Ok(outcome.map(drop)?),
        }
    }

    /// Restarts all members, checks that they keep their keys, and returns the number of keys.
    async fn restart(&mut self) -> Result<usize> {
        let before = self.count().await?;
        self.limited.restart().await?;
        self.client = connect(&self.limited).await?;
        let after = self.count().await?;
        ensure!(after == before, "{after} of {before} keys are left");
        Ok(after)
    }

    /// Returns the number of live keys, which must be the same at all members.
    async fn count(&mut self) -> Result<usize> {
        self.limited.resume().await?;
        let mut counts = Vec::new();
        for node in &self.limited.cluster.nodes {
            counts.push(count(&mut node.client().await?).await?);
        }
        ensure!(counts.iter().all(|it| *it == counts[0]), "{counts:?} keys");
        Ok(counts[0])
    }
}

/// Returns a client without a timeout, because a delete of all keys takes long.
async fn connect(limited: &LimitedCluster) -> Result<Client> {
    Ok(Client::connect([limited.cluster.nodes[0].client_url()], None).await?)
}

/// Reads the first page of keys, and returns the number of all keys.
async fn count(client: &mut Client) -> Result<usize> {
    let page = GetOptions::new().with_prefix().with_limit(500);
    let page = timeout(TIMEOUT, client.get(PREFIX, Some(page))).await??;
    let keys = usize::try_from(page.count())?;
    ensure!(page.kvs().len() == keys.min(500), "the page is incomplete");
    Ok(keys)
}
