//! Watchers that don't read, and very many of them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use etcd_client::{Client, EventType, WatchOptions, WatchStream};
use futures::channel::mpsc;
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::environment::is_soak;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::procfs;
use raftery_e2e::report::{Figure, print_promise};
use raftery_proto::etcdserverpb::watch_client::WatchClient;
use raftery_proto::etcdserverpb::watch_request::RequestUnion;
use raftery_proto::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tonic::Streaming;

const TIMEOUT: Duration = Duration::from_secs(60);
const PREFIX: &str = "watched/";
/// The watchers that read. Each has a connection of its own.
const READERS: usize = 8;
const WRITERS: usize = 16;
/// Pause of a writer after each put, so that the machine isn't saturated.
const WRITER_PAUSE: Duration = Duration::from_millis(10);
const VALUE_BYTES: usize = 4 << 10;

#[tokio::test(flavor = "multi_thread")]
async fn a_watcher_that_reads_nothing_blocks_no_other_and_misses_no_event() -> Outcome {
    let (rounds, seconds) = if is_soak() { (3, 60) } else { (1, 8) };
    let mut figure = Figure::new(
        "p99 of events that an unread watcher costs others",
        Duration::from_millis(10),
    );
    for _ in 0..rounds {
        let cluster = Cluster::started(3).await?;
        figure.add(cost_of_unread_watcher(&cluster, Duration::from_secs(seconds)).await?);
    }
    figure.print();
    Ok(())
}

/// Writes for one phase without and one with a watcher that doesn't read, and checks that the others
/// get all events before it reads, and that it misses none. Returns by how much the p99 of the other watchers grew.
async fn cost_of_unread_watcher(cluster: &Cluster, phase: Duration) -> Result<Duration> {
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    let node = &cluster.nodes[leader];
    let began = Instant::now();
    let delays = Arc::new(Mutex::new(Vec::new()));
    let (mut readers, mut writers) = (JoinSet::new(), JoinSet::new());
    let mut revisions = Vec::new();
    for _ in 0..READERS {
        let client = node.client().await?;
        let stream = watch(&client).await?;
        let (seen, revision) = tokio::sync::watch::channel(0);
        revisions.push(revision);
        readers.spawn(measure_delays(
            client,
            stream,
            began,
            Arc::clone(&delays),
            seen,
        ));
    }
    for writer in 0..WRITERS {
        writers.spawn(write(node.client().await?, writer, began));
    }
    tokio::time::sleep(phase).await;
    let before = p99(&delays.lock().await)?;

    let client = node.client().await?;
    let mut unread = watch(&client).await?;
    delays.lock().await.clear();
    tokio::time::sleep(phase / 2).await;
    let mut other = node.client().await?;
    let read = other.get("x", None).await?;
    let compacted = read.header().context("no header")?.revision();
    other.compact(compacted, None).await?;
    tokio::time::sleep(phase / 2).await;
    let beside = p99(&delays.lock().await)?;
    if let Some(ended) = (readers.try_join_next()).or_else(|| writers.try_join_next()) {
        ended??;
    }
    writers.shutdown().await;
    let read = other.get("x", None).await?;
    let newest = read.header().context("no header")?.revision();
    for revision in &mut revisions {
        let complete = revision.wait_for(|seen| *seen >= newest);
        let complete = tokio::time::timeout(TIMEOUT, complete).await;
        complete.context("a watcher waits for the one that reads nothing")??;
    }

    // Each revision is one put, so the events have consecutive revisions.
    let mut seen = 0;
    while seen < newest {
        let message = tokio::time::timeout(TIMEOUT, unread.message()).await??;
        let message = message.context("the stream ended")?;
        if message.canceled() {
            assert_eq!(message.compact_revision(), compacted);
            assert!(seen < compacted, "told too late: {seen}");
            break;
        }
        for event in message.events() {
            let revision = event.kv().context("no key")?.mod_revision();
            assert!(seen == 0 || revision == seen + 1, "{revision} after {seen}");
            seen = revision;
        }
    }
    println!("the unread watcher got events up to {seen} of {newest}, {compacted} was compacted");
    println!("p99 of the others: {before:?} before, {beside:?} beside it");
    Ok(beside.saturating_sub(before))
}

async fn watch(client: &Client) -> Result<WatchStream> {
    let options = WatchOptions::new().with_prefix();
    let mut watches = client.watch_client();
    Ok(watches.watch(PREFIX, Some(options)).await?)
}

/// Puts values that begin with the time in microseconds since `began`.
async fn write(mut client: Client, writer: usize, began: Instant) -> Result<()> {
    let mut value = vec![b'x'; VALUE_BYTES];
    for key in (0..100).cycle() {
        let now = u64::try_from(began.elapsed().as_micros())?;
        value[..8].copy_from_slice(&now.to_be_bytes());
        client
            .put(format!("{PREFIX}{writer}/{key}"), value.clone(), None)
            .await?;
        tokio::time::sleep(WRITER_PAUSE).await;
    }
    Ok(())
}

/// Notes for each event how long ago its put began. The client must stay alive.
async fn measure_delays(
    _client: Client,
    mut stream: WatchStream,
    began: Instant,
    delays: Arc<Mutex<Vec<Duration>>>,
    seen: tokio::sync::watch::Sender<i64>,
) -> Result<()> {
    while let Some(message) = stream.message().await? {
        let now = began.elapsed();
        let mut delays = delays.lock().await;
        for event in message.events() {
            ensure!(event.event_type() == EventType::Put, "nothing was deleted");
            let pair = event.kv().context("no key")?;
            seen.send_replace(pair.mod_revision());
            let put = u64::from_be_bytes(pair.value()[..8].try_into()?);
            delays.push(now.saturating_sub(Duration::from_micros(put)));
        }
    }
    anyhow::bail!("a watcher that reads was cancelled")
}

fn p99(delays: &[Duration]) -> Result<Duration> {
    ensure!(delays.len() > 1_000, "too few events: {}", delays.len());
    raftery_e2e::writer::p99(delays.to_vec())
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_watchers_take_little_memory() -> Outcome {
    /// Memory of each watcher, besides its stream.
    const WATCHER_BYTES_MAX: u64 = 400;
    let mut cluster = start_warm_member().await?;
    let (_streams, bytes) = add_idle_watchers(&mut cluster.nodes[0]).await?;
    let text = format!("an idle watcher takes {bytes} bytes (promised {WATCHER_BYTES_MAX})");
    print_promise(&text, bytes < WATCHER_BYTES_MAX);
    assert!(bytes < WATCHER_BYTES_MAX, "{bytes} bytes");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a benchmark: `make promises` and `make soak` run it"]
async fn idle_watchers_take_no_time_from_puts() -> Outcome {
    const PERCENT_MAX: f64 = 5.0;
    const TURNS: usize = 8;
    let rounds = if is_soak() { 19 } else { 9 };
    let (mut watched, mut unwatched) = (start_warm_member().await?, start_warm_member().await?);
    let (watched, unwatched) = (&mut watched.nodes[0], &mut unwatched.nodes[0]);
    let _streams = add_idle_watchers(watched).await?;
    let mut ratios = Vec::new();
    for _ in 0..rounds {
        // The speed of a shared machine varies by more than the limit within seconds. So the two members
        // work at the same time, in many short turns.
        let (mut with, mut without) = (Duration::ZERO, Duration::ZERO);
        for _ in 0..TURNS {
            let times = tokio::try_join!(cpu_time_of_puts(watched), cpu_time_of_puts(unwatched))?;
            (with, without) = (with + times.0, without + times.1);
        }
        ratios.push(with.as_secs_f64() / without.as_secs_f64());
    }
    ratios.sort_by(f64::total_cmp);
    println!("CPU time with idle watchers, divided by that without: {ratios:.3?}");
    let percent = (ratios[ratios.len() / 2] - 1.0) * 100.0;
    let text = format!(
        "100,000 idle watchers cost each put {percent:.1} % more CPU time (promised {PERCENT_MAX} %)"
    );
    print_promise(&text, percent <= PERCENT_MAX);
    Ok(())
}

/// Starts a single member, and lets it allocate what puts need.
async fn start_warm_member() -> Result<Cluster> {
    let mut cluster = Cluster::new(1)?;
    // With more threads than cores, the CPU time depends on how the kernel schedules them.
    cluster.nodes[0].set("runtime-threads", "1");
    cluster.start().await?;
    cpu_time_of_puts(&mut cluster.nodes[0]).await?;
    Ok(cluster)
}

/// Creates 100,000 watchers. Returns their streams, and the memory of each watcher in bytes.
async fn add_idle_watchers(node: &mut Node) -> Result<(Vec<IdleStream>, u64)> {
    const STREAMS: usize = 100;
    const WATCHERS_PER_STREAM: usize = 1_000;
    let id = node.process()?.id();
    let mut streams = Vec::new();
    for stream in 0..STREAMS {
        streams.push(IdleStream::open(node, stream).await?);
    }
    let before = procfs::resident_bytes(&[id])?;
    for stream in &mut streams {
        stream.add_watchers(WATCHERS_PER_STREAM).await?;
    }
    let grown = procfs::resident_bytes(&[id])?.saturating_sub(before);
    Ok((streams, grown / (STREAMS * WATCHERS_PER_STREAM) as u64))
}

/// A stream of watches whose keys nobody writes.
struct IdleStream {
    requests: mpsc::UnboundedSender<WatchRequest>,
    answers: Streaming<WatchResponse>,
    number: usize,
}

impl IdleStream {
    /// Opens a stream with one watcher.
    async fn open(node: &Node, number: usize) -> Result<Self> {
        let (requests, receiver) = mpsc::unbounded();
        requests.unbounded_send(create(format!("idle/{number}")))?;
        let mut client = WatchClient::connect(node.client_url()).await?;
        let mut answers = client.watch(receiver).await?.into_inner();
        answers.message().await?.context("the stream ended")?;
        Ok(Self {
            requests,
            answers,
            number,
        })
    }

    async fn add_watchers(&mut self, count: usize) -> Result<()> {
        for watcher in 0..count {
            let request = create(format!("idle/{}/{watcher}", self.number));
            self.requests.unbounded_send(request)?;
        }
        for _ in 0..count {
            let answer = self.answers.message().await?.context("the stream ended")?;
            ensure!(answer.created && !answer.canceled, "{answer:?}");
        }
        Ok(())
    }
}

fn create(key: String) -> WatchRequest {
    let create = WatchCreateRequest {
        key: key.into(),
        ..Default::default()
    };
    WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(create)),
    }
}

/// Returns the CPU time that the node uses for a number of puts.
async fn cpu_time_of_puts(node: &mut Node) -> Result<Duration> {
    const CALLERS: usize = 32;
    const PUTS: usize = 200;
    let id = [node.process()?.id()];
    let before = procfs::cpu_time(&id)?;
    let mut callers = JoinSet::new();
    for caller in 0..CALLERS {
        let mut client = node.client().await?;
        callers.spawn(async move {
            for put in 0..PUTS {
                let key = format!("busy/{caller}/{}", put % 100);
                client.put(key, "value", None).await?;
            }
            anyhow::Ok(())
        });
    }
    for put in callers.join_all().await {
        put?;
    }
    Ok(procfs::cpu_time(&id)? - before)
}
