//! Clients that stop reading their sockets get no member killed, and a member follows a memory limit that changes
//! while it runs. Only cgroup v2 charges sockets to the limit, so on v1 the tests add them up themselves.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use etcd_client::{Client, ConnectOptions, TxnOp, WatchOptions};
use futures::{StreamExt, stream};
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::environment::is_soak;
use raftery_e2e::etcd::{self, unpackable};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::pki::Credentials;
use raftery_e2e::wait;
use raftery_tls::{Http, Tls};
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::limited::{LimitedCluster, Usage};
use super::raw_client::{DualRequest, SocketClient};
use super::{TIMEOUT, greed};
use crate::connections::raise_open_files_limit;

const SMALL_LIMIT_MIB: u64 = 128;
const LARGE_LIMIT_MIB: u64 = 512;
/// A fall leaves so much above the present use.
const FALL_MARGIN_MIB: u64 = 32;

const LIST_PREFIX: &str = "list/";
const LIST_KEYS: usize = 10;
const LIST_VALUE_BYTES: usize = 64 << 10;
const EVENT_KEY: &str = "events";
const EVENT_VALUE_BYTES: usize = 16 << 10;

/// Clients arrive in so many waves. The memory is measured after each.
const WAVES: usize = 8;
const WRITES_PER_STEP: usize = 4;
/// The steps after the last wave. Their events alone are more than a socket should hold.
const FILLING_STEPS: usize = 8;
const WARM_CLIENTS: usize = 24;
const CONNECTING_MAX: usize = 16;
/// In the long form, the clients stay stalled for so long after the last wave.
const STALL_TIME: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(200);

/// Long keys fill the memory with little work.
const KEY_BYTES: usize = 8_000;
const BATCH_KEYS: usize = 128;
const KEYS_REFUSAL: &str = "memory limit";

#[tokio::test(flavor = "multi_thread")]
async fn stalled_clients_kill_no_small_member() -> Outcome {
    let clients = if is_soak() { 2_000 } else { 400 };
    check_stalled_clients(Cluster::new(1)?, None, SMALL_LIMIT_MIB, clients).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs thousands of clients; `make soak CASE=memory-stalled` runs it"]
async fn stalled_clients_kill_no_large_member() -> Outcome {
    check_stalled_clients(Cluster::new(1)?, None, LARGE_LIMIT_MIB, 2_000).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs hundreds of handshakes; `make soak CASE=memory-stalled` runs it"]
async fn stalled_clients_with_tls_kill_no_member() -> Outcome {
    let cluster = Cluster::with_tls(1)?;
    let user = cluster.pki().user();
    check_stalled_clients(cluster, Some(user), SMALL_LIMIT_MIB, 600).await
}

async fn check_stalled_clients(
    cluster: Cluster,
    user: Option<Credentials>,
    limit_mib: u64,
    clients: usize,
) -> Outcome {
    let mut limited = start(cluster, limit_mib).await?;
    let outcome = async {
        let mut load = Load::start(&limited, user.as_ref()).await?;
        load.stall(&limited, clients, WARM_CLIENTS).await?;
        load.check_release(&limited).await?;
        load.leave(&limited).await
    }
    .await;
    let step = format!("{clients} clients stop reading");
    Ok(finish(&mut limited, &step, outcome).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_refuses_what_exceeds_its_lowered_limit() -> Outcome {
    let mut limited = start(Cluster::new(1)?, LARGE_LIMIT_MIB).await?;
    let outcome = lower_and_raise(&mut limited).await;
    Ok(finish(&mut limited, "the limit falls and rises", outcome).await?)
}

async fn lower_and_raise(limited: &mut LimitedCluster) -> Result<()> {
    // In the short form, all that the first clients can take fits into the small limit.
    let (before, after) = if is_soak() { (120, 1_000) } else { (32, 200) };
    let mut load = Load::start(limited, None).await?;
    load.stall(limited, before, WARM_CLIENTS / 2).await?;

    let used_mib = limited.usage(0)?.total_bytes() >> 20;
    let limit_mib = SMALL_LIMIT_MIB.max(used_mib + FALL_MARGIN_MIB);
    ensure!(limit_mib < LARGE_LIMIT_MIB, "{used_mib} MiB are used");
    println!("figure: the limit falls to {limit_mib} MiB while {used_mib} MiB are used");
    limited.resize(0, limit_mib).await?;
    let node = &limited.cluster.nodes[0];
    wait::until("the member follows the lower limit", TIMEOUT, async || {
        let budget_mib = node.metric("raftery_memory_clients_limit_bytes").await? >> 20;
        ensure!(budget_mib < limit_mib, "clients may use {budget_mib} MiB");
        Ok(())
    })
    .await?;
    load.stall(limited, after, 0).await?;

    // Keys may take the memory of any client, so the reading one leaves first.
    let _stalled = load.into_stalled();
    let mut keys = Keys::default();
    keys.add_until_refused(node, limit_mib).await?;
    check_usage(limited)?;
    limited.resize(0, 2 * LARGE_LIMIT_MIB).await?;
    keys.add_after_rise(&limited.cluster.nodes[0]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn raised_limits_admit_more_keys_and_connections() -> Outcome {
    let mut limited = start(Cluster::new(3)?, SMALL_LIMIT_MIB).await?;
    let outcome = raise_one_by_one(&mut limited).await;
    Ok(finish(&mut limited, "three limits rise", outcome).await?)
}

async fn raise_one_by_one(limited: &mut LimitedCluster) -> Result<()> {
    // The larger number doesn't fit into the small limit even with an empty store.
    let clients = if is_soak() { 3_000 } else { 700 };
    let mut keys = Keys::default();
    let first = &limited.cluster.nodes[0];
    keys.add_until_refused(first, SMALL_LIMIT_MIB).await?;
    let mut watchers = Vec::new();
    while let Ok(watcher) = timeout(TIMEOUT, open_watch(first)).await? {
        watchers.push(watcher);
        ensure!(watchers.len() < clients, "no client is refused");
    }
    let admitted = watchers.len();

    limited.resize(0, LARGE_LIMIT_MIB).await?;
    while watchers.len() < clients {
        let what = format!("client {} is admitted after the rise", watchers.len());
        let open = async || open_watch(&limited.cluster.nodes[0]).await;
        watchers.push(wait::until(&what, TIMEOUT, open).await?.0);
    }
    println!("figure: a full member admits {admitted} clients, and {clients} after the rise");

    for index in 1..limited.groups.len() {
        // The lowest limit still applies to the keys of all members.
        let first = &limited.cluster.nodes[0];
        keys.add_until_refused(first, SMALL_LIMIT_MIB).await?;
        limited.resize(index, LARGE_LIMIT_MIB).await?;
    }
    for node in &limited.cluster.nodes {
        keys.add_after_rise(node).await?;
    }
    Ok(())
}

async fn start(cluster: Cluster, limit_mib: u64) -> Result<LimitedCluster> {
    raise_open_files_limit()?;
    LimitedCluster::start(cluster, limit_mib).await
}

/// Reports the exit of a member in preference to the errors that it has caused.
async fn finish(limited: &mut LimitedCluster, step: &str, outcome: Result<()>) -> Result<()> {
    if outcome.is_err() {
        // A process closes its sockets before it has exited.
        sleep(Duration::from_secs(1)).await;
    }
    limited.finish_step(step).and(outcome)
}

/// Fails if the first member and its sockets exceed the limit.
fn check_usage(limited: &LimitedCluster) -> Result<Usage> {
    let (usage, limit_mib) = (limited.usage(0)?, limited.limit_mib);
    ensure!(
        usage.total_bytes() < limit_mib << 20,
        "{} exceed the limit of {limit_mib} MiB",
        describe(&usage)
    );
    Ok(usage)
}

fn describe(usage: &Usage) -> String {
    format!(
        "{} MiB of anonymous memory and {} MiB in the sockets of {} clients",
        usage.anonymous_bytes >> 20,
        usage.socket_bytes >> 20,
        usage.connections.len()
    )
}

fn list_request() -> DualRequest {
    DualRequest {
        grpc_path: greed::RANGE,
        message: greed::range(LIST_PREFIX),
        is_stream: false,
        json_path: "/v3/kv/range",
        json: r#"{"key": "bGlzdC8=", "range_end": "bGlzdDA="}"#,
    }
}

fn watch_request() -> DualRequest {
    DualRequest {
        grpc_path: greed::WATCH,
        message: greed::watch(EVENT_KEY, 0),
        is_stream: true,
        json_path: "/v3/watch",
        json: r#"{"create_request": {"key": "ZXZlbnRz", "prev_kv": true}}"#,
    }
}

async fn open_watch(node: &Node) -> Result<SocketClient> {
    let mut client = SocketClient::connect(node, None, Http::V2).await?;
    client.send(&watch_request()).await?;
    client.receive(1).await?;
    Ok(client)
}

/// The clients of the first member: one that reads, and many that have stopped.
struct Load {
    reader: Reader,
    stalled: Vec<SocketClient>,
    tls: Option<Tls>,
    peak: Usage,
    /// The ports of the clients that were ever seen with unsent data.
    backlogged: HashSet<u16>,
}

impl Load {
    async fn start(limited: &LimitedCluster, user: Option<&Credentials>) -> Result<Self> {
        // This client has no timeout, because its requests may wait for their turn.
        let mut options = ConnectOptions::new();
        if let Some(user) = user {
            options = options.with_tls(etcd::tls_options(user)?);
        }
        let url = limited.cluster.nodes[0].client_url();
        let client = Client::connect([url], Some(options)).await?;
        let put = |number: usize| {
            let key = format!("{LIST_PREFIX}{number}");
            TxnOp::put(key, unpackable(LIST_VALUE_BYTES), None)
        };
        let revision = etcd::fill(&client, LIST_KEYS, LIST_KEYS, 1, put).await?;
        Ok(Self {
            reader: Reader::start(client, revision).await?,
            stalled: Vec::new(),
            tls: user.map(Credentials::tls).transpose()?,
            peak: Usage::default(),
            backlogged: HashSet::new(),
        })
    }

    /// Adds gRPC and JSON clients that send a watch or a list, and read nothing. The first `warm` of them read a list
    /// before that, which enlarges the member's send buffers.
    async fn stall(&mut self, limited: &LimitedCluster, count: usize, warm: usize) -> Result<()> {
        let (node, tls) = (&limited.cluster.nodes[0], self.tls.clone());
        let requests = [list_request(), watch_request()];
        let request = |number: usize| &requests[number / 2 % 2];
        let connect = |number: usize| {
            SocketClient::connect(node, tls.as_ref(), [Http::V1, Http::V2][number % 2])
        };
        let before = self.stalled.len();
        for number in 0..warm {
            let client = timeout(TIMEOUT, read_list(connect(number).await?)).await;
            let client = client.context("a list got no response")?;
            self.stalled.push(client.context("a list has failed")?);
        }
        for (number, client) in self.stalled[before..].iter_mut().enumerate() {
            client.send(request(number)).await?;
        }

        let numbers = Vec::from_iter(warm..count);
        for wave in numbers.chunks(count.div_ceil(WAVES)) {
            let arrivals = stream::iter(wave.iter().copied()).map(|number| {
                let (connecting, request) = (connect(number), request(number));
                timeout(TIMEOUT, async move {
                    let mut client = connecting.await?;
                    client.send(request).await?;
                    anyhow::Ok(client)
                })
            });
            let arrivals = arrivals.buffer_unordered(CONNECTING_MAX);
            let arrivals = async { anyhow::Ok(arrivals.collect::<Vec<_>>().await) };
            let (arrived, _) = tokio::try_join!(arrivals, self.step(limited))?;
            // The member may refuse any of them.
            self.stalled.extend(arrived.into_iter().flatten().flatten());
        }
        let added = self.stalled.len() - before;
        ensure!(added > count / 4, "{added} of {count} clients connected");

        let end = Instant::now() + STALL_TIME;
        for _ in 0..FILLING_STEPS {
            self.step(limited).await?;
        }
        while is_soak() && Instant::now() < end {
            sleep(PAUSE).await;
            self.step(limited).await?;
        }
        println!("figure: the peak is {}", describe(&self.peak));
        self.reader.wait_for_events().await
    }

    /// Lets the reading client work, and checks the memory.
    async fn step(&mut self, limited: &LimitedCluster) -> Result<Usage> {
        for _ in 0..WRITES_PER_STEP {
            let served = timeout(TIMEOUT, self.reader.put_and_get()).await;
            let served = served.context("the reading client got no response")?;
            served.context("a request of the reading client has failed")?;
        }
        let usage = check_usage(limited)?;
        let backlogged = usage.connections.iter().filter(|(_, unsent)| **unsent > 0);
        self.backlogged.extend(backlogged.map(|(port, _)| *port));
        if usage.total_bytes() > self.peak.total_bytes() {
            self.peak = usage.clone();
        }
        Ok(usage)
    }

    /// Goes on until the member has dropped stalled clients, and their sockets hold nothing.
    async fn check_release(&mut self, limited: &LimitedCluster) -> Result<()> {
        let deadline = Instant::now() + TIMEOUT;
        let dropped = loop {
            let usage = self.step(limited).await?;
            let is_dropped = |port: &&u16| !usage.connections.contains_key(*port);
            let dropped = self.backlogged.iter().filter(is_dropped).count();
            let bytes = usage.abandoned_bytes;
            if dropped > 0 && bytes == 0 {
                break dropped;
            }
            ensure!(
                Instant::now() < deadline,
                "the member has dropped {dropped} clients, whose sockets hold {bytes} bytes"
            );
            sleep(PAUSE).await;
        };
        self.reader.wait_for_events().await?;
        println!("figure: {dropped} stalled clients were dropped");
        Ok(())
    }

    /// Closes the stalled connections, and checks that a new client can use their memory.
    async fn leave(mut self, limited: &LimitedCluster) -> Result<()> {
        self.stalled.clear();
        let (node, tls) = (&limited.cluster.nodes[0], self.tls.as_ref());
        wait::until("a new client gets a list", TIMEOUT, async || {
            read_list(SocketClient::connect(node, tls, Http::V2).await?).await
        })
        .await?;
        self.step(limited).await?;
        self.reader.wait_for_events().await
    }

    fn into_stalled(self) -> Vec<SocketClient> {
        self.stalled
    }
}

async fn read_list(mut client: SocketClient) -> Result<SocketClient> {
    client.send(&list_request()).await?;
    client.receive(LIST_KEYS * LIST_VALUE_BYTES).await?;
    Ok(client)
}

/// A client that writes, reads and watches one key. Nobody else writes, so each revision must reach its watch.
struct Reader {
    client: Client,
    value: String,
    written: i64,
    watched: Arc<AtomicI64>,
    watching: AbortOnDropHandle<Result<()>>,
}

impl Reader {
    async fn start(mut client: Client, revision: i64) -> Result<Self> {
        let options = WatchOptions::new().with_start_revision(revision + 1);
        let mut watch = client.watch(EVENT_KEY, Some(options)).await?;
        let watched = Arc::new(AtomicI64::new(revision));
        let last = Arc::clone(&watched);
        let watching = tokio::spawn(async move {
            while let Some(response) = watch.message().await? {
                ensure!(!response.canceled(), "{}", response.cancel_reason());
                for event in response.events() {
                    let revision = event.kv().context("no key")?.mod_revision();
                    let previous = last.swap(revision, Ordering::Relaxed);
                    ensure!(revision == previous + 1, "{revision} follows {previous}");
                }
            }
            anyhow::Ok(())
        });
        Ok(Self {
            client,
            value: unpackable(EVENT_VALUE_BYTES),
            written: revision,
            watched,
            watching: AbortOnDropHandle::new(watching),
        })
    }

    /// Repeats requests that time out, as they may on a busy machine. Any refusal is an error.
    async fn put_and_get(&mut self) -> Result<()> {
        loop {
            match self.try_put_and_get().await {
                Err(error) if error.to_string().contains("request timed out") => {}
                outcome => return outcome,
            }
        }
    }

    async fn try_put_and_get(&mut self) -> Result<()> {
        let put = self
            .client
            .put(EVENT_KEY, self.value.as_str(), None)
            .await?;
        self.written = put.header().context("no header")?.revision();
        let found = self.client.get(EVENT_KEY, None).await?;
        let found = found.kvs().first().context("the key is missing")?;
        ensure!(found.mod_revision() >= self.written, "the value is stale");
        Ok(())
    }

    async fn wait_for_events(&mut self) -> Result<()> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            if self.watching.is_finished() {
                let ended = (&mut self.watching).await?;
                ended.context("the watch of the reading client has failed")?;
                bail!("the watch of the reading client has ended");
            }
            let missing = self.written - self.watched.load(Ordering::Relaxed);
            if missing <= 0 {
                return Ok(());
            }
            ensure!(
                Instant::now() < deadline,
                "the reading client lacks {missing} events"
            );
            sleep(PAUSE).await;
        }
    }
}

/// Writes new keys in batches.
#[derive(Default)]
struct Keys {
    sent_batches: usize,
    accepted_bytes: u64,
}

impl Keys {
    /// Fails if the cluster accepts more keys than the limit can hold.
    async fn add_until_refused(&mut self, node: &Node, limit_mib: u64) -> Result<()> {
        let client = node.client().await?;
        loop {
            // Nearly full members also refuse requests and close connections.
            let add = async || self.add_batch(&client).await;
            let (is_accepted, _) = wait::until("keys are judged", TIMEOUT, add).await?;
            let mib = self.accepted_bytes >> 20;
            ensure!(mib < limit_mib, "{mib} MiB of keys are accepted");
            if !is_accepted {
                ensure!(mib > limit_mib / 4, "keys are refused at {mib} MiB");
                return Ok(());
            }
        }
    }

    /// Writes more keys than chance could admit to a full store.
    async fn add_after_rise(&mut self, node: &Node) -> Result<()> {
        let client = node.client().await?;
        let what = format!("member {} accepts keys after the rise", node.name);
        for _ in 0..4 {
            wait::until(&what, TIMEOUT, async || {
                ensure!(self.add_batch(&client).await?, "the keys are refused");
                Ok(())
            })
            .await?;
        }
        Ok(())
    }

    /// Returns false if the keys are refused because of the memory limit.
    async fn add_batch(&mut self, client: &Client) -> Result<bool> {
        self.sent_batches += 1;
        let (batch, suffix) = (self.sent_batches, "k".repeat(KEY_BYTES));
        let put = |number: usize| TxnOp::put(format!("keys/{batch}/{number}/{suffix}"), "", None);
        match etcd::fill(client, BATCH_KEYS, BATCH_KEYS, 1, put).await {
            Ok(_) => {
                self.accepted_bytes += (BATCH_KEYS * KEY_BYTES) as u64;
                Ok(true)
            }
            Err(error) if error.to_string().contains(KEYS_REFUSAL) => Ok(false),
            Err(error) => Err(error),
        }
    }
}
