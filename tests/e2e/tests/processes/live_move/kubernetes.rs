//! kube-apiserver stays up while its store moves from three members of etcd to three of Raftery, with TLS.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use etcd_client::{Client, CompactionOptions, GetOptions, TxnOp};
use k8s_openapi::api::core::v1::ConfigMap;
use kube::Api;
use kube::api::{ListParams, ObjectMeta, PostParams};
use raftery_e2e::api_server::ApiServer;
use raftery_e2e::bare::Cluster;
use raftery_e2e::environment::is_soak;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::process::{Process, run};
use raftery_e2e::{etcd, wait};
use serde_json::Value;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval};

use super::rig::Rig;
use super::{NOT_POISONED, TIMEOUT};

const VALUE_BYTES: usize = 10_000;
const PUTS_PER_TXN: usize = 100;
/// Each writer has one request at a time, and sends one in this interval.
const WRITE_INTERVAL: Duration = Duration::from_millis(50);
/// An idle watch resumes at its last progress report, which must be newer than the compactions.
const PROGRESS_INTERVAL: &str = "200ms";

#[derive(Clone)]
struct Load {
    megabytes: usize,
    /// These write to the store directly. Two more create objects through the API server.
    writers: usize,
    compaction_interval: Duration,
    /// Each compaction keeps the history of so many intervals.
    kept_intervals: usize,
    /// etcd reads all its data for each compaction. With 1 GB on two cores that takes half a minute, and its members
    /// lag by seconds. Kubernetes compacts every five minutes, so the long form compacts only before the move.
    keeps_compacting: bool,
}

impl Load {
    fn chosen() -> Result<Self> {
        Ok(match is_soak() {
            true => Self {
                megabytes: std::env::var("MEGABYTES").map_or(Ok(1_000), |it| it.parse())?,
                writers: 48,
                compaction_interval: Duration::from_secs(10),
                kept_intervals: 1,
                keeps_compacting: false,
            },
            false => Self {
                megabytes: 5,
                writers: 4,
                compaction_interval: Duration::from_millis(500),
                kept_intervals: 10,
                keeps_compacting: true,
            },
        })
    }
}

/// The acknowledged writes of one kind of client, in the order of their times.
#[derive(Clone, Default)]
struct Acknowledged(Arc<Mutex<Vec<(Instant, String)>>>);

impl Acknowledged {
    fn add(&self, name: String) {
        self.0
            .lock()
            .expect(NOT_POISONED)
            .push((Instant::now(), name));
    }

    async fn wait_for_more(&self) -> Result<()> {
        let count = || self.0.lock().expect(NOT_POISONED).len();
        let goal = count() + 20;
        let has_more = async || (count() >= goal).then_some(()).context("too few writes");
        wait::until("writes succeed", TIMEOUT, has_more).await?;
        Ok(())
    }

    /// Describes the writes from `start` on: their rate, and the longest time without one before and after `fence`.
    fn describe(&self, start: Instant, fence: Instant) -> String {
        let all = self.0.lock().expect(NOT_POISONED);
        let later = &all[all.partition_point(|(at, _)| *at < start)..];
        let longest = |is_after: bool| {
            let pairs = later.windows(2).filter(|it| (it[1].0 > fence) == is_after);
            let pauses = pairs.map(|pair| (pair[1].0 - pair[0].0, pair[0].0 - start));
            let (pause, at) = pauses.max().unwrap_or_default();
            format!("{pause:.3?} at second {:.1}", at.as_secs_f64())
        };
        format!(
            "{:.0} writes a second, longest pause {} before the fence and {} from then on",
            later.len() as f64 / start.elapsed().as_secs_f64(),
            longest(false),
            longest(true)
        )
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn kube_apiserver_moves_without_listing_again() -> Outcome {
    let (load, (mut source, mut target)) = (Load::chosen()?, Rig::clusters_with_tls()?);
    source.set("watch-progress-notify-interval", PROGRESS_INTERVAL);
    for cluster in [&mut source, &mut target] {
        cluster.set("quota-backend-bytes", &(8_u64 << 30).to_string());
    }
    let mut rig = Rig::start(source, target).await?;
    let member = rig.etcd.nodes[0].client().await?;
    fill(&member, load.megabytes).await?;
    let mut tasks = JoinSet::new();
    let compacting = tasks.spawn(compact(member.clone(), load.clone()));

    let directory = rig.etcd.directory().join("api-server");
    let server =
        ApiServer::start_with(&directory, &rig.addresses, rig.credentials.as_ref()).await?;
    let objects = Api::<ConfigMap>::namespaced(server.client().await?, "default");
    // Unlike an informer, this watch doesn't begin again when it ends.
    let path = "/api/v1/namespaces/default/configmaps?watch=true";
    let command = server.kubectl(&["get", "--raw", path])?;
    let watch = Process::start("kubectl", &command, &directory.join("watch"))?;
    let [created, put] = [(); 2].map(|()| Acknowledged::default());
    for writer in 0..2 {
        tasks.spawn(create(objects.clone(), writer, created.clone()));
    }
    let tls = rig
        .credentials
        .as_ref()
        .map(etcd::tls_options)
        .transpose()?;
    for (writer, address) in (0..load.writers).zip(rig.addresses.iter().cycle()) {
        let client = etcd::client_with(&[address], tls.clone()).await?;
        tasks.spawn(write(client, writer, put.clone()));
    }
    created.wait_for_more().await?;
    wait::until("etcd has compacted", TIMEOUT, async || {
        let first = GetOptions::new().with_revision(1);
        let read = member.kv_client().get("any", Some(first)).await;
        ensure!(read.is_err_and(|error| error.to_string().contains("compacted")));
        Ok(())
    })
    .await?;
    let has_settled = async || match load.keeps_compacting || compacting.is_finished() {
        true => Ok(()),
        false => bail!("it still compacts"),
    };
    wait::until("etcd is ready for the move", TIMEOUT, has_settled).await?;
    let (lists_before, watchers_before) = (lists(&server).await?, watchers(&rig.etcd).await?);

    let (switch, began) = (rig.switch()?, Instant::now());
    let moved = rig.json(&[&switch]).await?;
    let took = began.elapsed();
    created.wait_for_more().await?;
    put.wait_for_more().await?;
    // The fence stood before the switch command ran, for less than the whole pause.
    let pause = Duration::from_millis(moved["pauseMs"].as_u64().context("no pause")?);
    let fence = Instant::now() - rig.since_switch()? - pause;
    let [direct, through_server] = [&put, &created].map(|it| it.describe(began, fence));
    // A watch that had to list again would have done so by then.
    wait::until("all watches have resumed", TIMEOUT, async || {
        let count = watchers(&rig.target).await?;
        ensure!(count >= watchers_before, "{count} of {watchers_before}");
        Ok(())
    })
    .await?;
    tasks.shutdown().await;
    check_watch(&objects, &watch, &created).await?;
    assert_eq!(lists(&server).await?, lists_before);
    assert_eq!(moved["revision"], rig.compare_with_fenced_etcd().await?);
    println!(
        "figure: {} MB moved in {took:.1?}; {watchers_before} watches resumed. In the store: {direct}. Through \
         kube-apiserver: {through_server}. The fence stood at second {:.1} for {} ms, of which the switch command took \
         {} ms",
        load.megabytes,
        (fence - began).as_secs_f64(),
        moved["pauseMs"],
        moved["switchMs"]
    );
    Ok(())
}

async fn fill(member: &Client, megabytes: usize) -> Result<()> {
    let put = |number| {
        let mut value = vec![0; VALUE_BYTES];
        fastrand::fill(&mut value);
        TxnOp::put(format!("filler/{number}"), value, None)
    };
    let keys = megabytes * 1_000_000 / VALUE_BYTES;
    etcd::fill(member, keys, PUTS_PER_TXN, 2, put)
        .await
        .map(drop)
}

/// Compacts etcd, and never the target.
async fn compact(mut member: Client, load: Load) {
    let mut revisions = VecDeque::new();
    loop {
        if let Ok(answer) = member.get("any", None).await {
            revisions.extend(answer.header().map(|header| header.revision()));
        }
        if revisions.len() > load.kept_intervals
            && let Some(revision) = revisions.pop_front()
        {
            let until_done =
                (!load.keeps_compacting).then(|| CompactionOptions::new().with_physical());
            drop(member.compact(revision, until_done).await);
            if !load.keeps_compacting {
                return;
            }
        }
        tokio::time::sleep(load.compaction_interval).await;
    }
}

async fn create(objects: Api<ConfigMap>, writer: usize, acknowledged: Acknowledged) {
    let names = (0..).map(|number: u32| format!("object-{writer}-{number}"));
    let objects = &objects;
    repeat(names, &acknowledged, |name| async move {
        let object = ConfigMap {
            metadata: ObjectMeta {
                name: Some(name),
                ..ObjectMeta::default()
            },
            ..ConfigMap::default()
        };
        objects
            .create(&PostParams::default(), &object)
            .await
            .is_ok()
    })
    .await;
}

async fn write(client: Client, writer: usize, acknowledged: Acknowledged) {
    let keys = (0..100)
        .cycle()
        .map(|number| format!("load/{writer}/{number}"));
    let client = &client;
    let put = |key| async move { client.kv_client().put(key, [7; 256], None).await.is_ok() };
    repeat(keys, &acknowledged, put).await;
}

async fn repeat<F: Future<Output = bool>>(
    names: impl Iterator<Item = String>,
    acknowledged: &Acknowledged,
    write: impl Fn(String) -> F,
) {
    // The writers begin at different times, so that their writes are spread evenly.
    tokio::time::sleep(WRITE_INTERVAL.mul_f64(fastrand::f64())).await;
    let mut ticks = interval(WRITE_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    for name in names {
        ticks.tick().await;
        if write(name.clone()).await {
            acknowledged.add(name);
        }
    }
}

/// Returns a line for each kind of object, with the number of times that its cache was filled by a list.
async fn lists(server: &ApiServer) -> Result<Vec<String>> {
    let page = run(&mut server.kubectl(&["get", "--raw", "/metrics"])?.into()).await?;
    let lines = page.lines().map(str::to_owned);
    let counts = lines.filter(|it| it.starts_with("apiserver_watch_cache_initializations_total"));
    let counts = Vec::from_iter(counts);
    ensure!(!counts.is_empty(), "the API server doesn't count its lists");
    Ok(counts)
}

async fn watchers(cluster: &Cluster) -> Result<u64> {
    let mut count = 0;
    for node in &cluster.nodes {
        count += node.metric("etcd_debugging_mvcc_watcher_total").await?;
    }
    Ok(count)
}

/// Fails unless each acknowledged object exists, and the watch has shown each object once and nothing else.
async fn check_watch(
    objects: &Api<ConfigMap>,
    watch: &Process,
    created: &Acknowledged,
) -> Result<()> {
    wait::until(
        "the watch has shown each object once",
        TIMEOUT,
        async || {
            let listed = objects.list(&ListParams::default()).await?.items;
            let names = listed.into_iter().filter_map(|it| it.metadata.name);
            let mut shown: BTreeMap<String, usize> = names.map(|name| (name, 0)).collect();
            for (_, name) in created.0.lock().expect(NOT_POISONED).iter() {
                ensure!(shown.contains_key(name), "{name} is lost");
            }
            for line in watch.output().lines() {
                let event: Value = serde_json::from_str(line)?;
                let name = event["object"]["metadata"]["name"].as_str();
                let count = name.and_then(|name| shown.get_mut(name));
                let count = count.filter(|_| event["type"] == "ADDED");
                *count.with_context(|| format!("the watch has shown {line}"))? += 1;
            }
            shown.retain(|_, count| *count != 1);
            ensure!(shown.is_empty(), "{shown:?}");
            Ok(())
        },
    )
    .await?;
    Ok(())
}
