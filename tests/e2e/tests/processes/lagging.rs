//! Members that lag behind their cluster, as their clients see them while the lag lasts.

mod kubernetes;

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use etcd_client::{Client, ConnectOptions, Error, GetOptions, MemberAddOptions};
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::environment::{self, is_soak};
use raftery_e2e::etcd::unpackable;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::process::Process;
use raftery_e2e::report::Figure;
use raftery_e2e::slowfs::{Fault, SlowFs};
use raftery_e2e::volume::Volume;
use raftery_e2e::{etcd, wait};

use self::kubernetes::Kubernetes;

const TIMEOUT: Duration = Duration::from_secs(60);
const READY: &str = "ready to serve client requests";
const BEHIND: &str = "cannot keep up with the cluster";
/// Longer than the time to live of the observer's session.
const FAULT_LASTS: Duration = Duration::from_secs(11);
const WRITE_PAUSE: Duration = Duration::from_millis(100);

/// A cluster whose member `faulty` has a Go client with a watch and a session. The long form also
/// has the watches of kube-apiserver.
struct Observed {
    observer: Process,
    kubernetes: Option<Kubernetes>,
    writer: Client,
    cluster: Cluster,
    faulty: usize,
    writes: usize,
    /// The longest time in which the watch saw a write.
    slowest: Duration,
}

impl Observed {
    async fn start(mut cluster: Cluster, faulty: usize, is_leader: bool) -> Result<Self> {
        cluster.start().await?;
        let wanted = if is_leader { faulty } else { (faulty + 1) % 3 };
        let id = cluster.nodes[wanted].admin()?.status().await?.member_id;
        wait::until("the right member leads", TIMEOUT, async || {
            let (leader, _) = cluster.leader(TIMEOUT).await?;
            Ok(cluster.nodes[leader]
                .client()
                .await?
                .move_leader(id)
                .await?)
        })
        .await?;
        let mut urls = cluster.client_urls();
        urls.rotate_left(faulty);
        let mut command = Command::new(environment::tool("etcd-observer")?);
        let log = cluster.directory().join("observer.log");
        let observer = Process::start("observer", command.args(&urls), &log)?;
        let writer = etcd::client(&urls[1..]).await?;
        let kubernetes = match is_soak() {
            true => Some(Kubernetes::start(&cluster, &urls).await?),
            false => None,
        };
        let mut observed = Self {
            observer,
            kubernetes,
            writer,
            cluster,
            faulty,
            writes: 0,
            slowest: Duration::ZERO,
        };
        observed.observer_prints("ready").await?;
        observed.watch_sees_a_write().await?;
        observed.slowest = Duration::ZERO;
        Ok(observed)
    }

    async fn observer_prints(&self, line: &str) -> Result<Duration> {
        let what = format!("the observer prints {line:?}");
        let ((), took) = wait::until(&what, TIMEOUT / 3, async || {
            let output = self.observer.output();
            ensure!(output.contains(line), "{}", self.observer.last_log_lines());
            Ok(())
        })
        .await?;
        Ok(took)
    }

    async fn watch_sees_a_write(&mut self) -> Result<()> {
        self.writes += 1;
        let value = self.writes.to_string();
        self.writer.put("watched/key", &*value, None).await?;
        let line = format!("saw {value}.");
        let kubernetes = async {
            match &self.kubernetes {
                Some(kubernetes) => kubernetes.watches_see_writes(self.writes).await,
                None => Ok(Duration::ZERO),
            }
        };
        let (go, kubernetes) = tokio::try_join!(self.observer_prints(&line), kubernetes)?;
        self.slowest = self.slowest.max(go).max(kubernetes);
        Ok(())
    }

    /// Checks what clients see during the fault.
    async fn check_fault(&mut self, name: &str) -> Result<()> {
        let began = Instant::now();
        while began.elapsed() < FAULT_LASTS * if is_soak() { 6 } else { 1 } {
            self.watch_sees_a_write().await?;
            tokio::time::sleep(WRITE_PAUSE).await;
        }
        let name = format!("{name}: time until the watches see a write");
        let mut seen = Figure::new(name, Duration::from_secs(5));
        seen.add(self.slowest);
        seen.print();
        self.exhaust_buffer().await?;
        let lost = self.observer.exit_status()?;
        ensure!(lost.is_none(), "{}", self.observer.last_log_lines());

        let mut client = self.cluster.nodes[self.faulty].client().await?;
        let old = GetOptions::new().with_serializable();
        check_refused(client.get("watched/key", Some(old)).await)?;
        check_refused(client.put("key", "value", None).await)?;
        check_refused(client.lease_grant(10, None).await)?;
        let status = client.status().await?;
        ensure!(
            status.errors().iter().any(|error| error.contains(BEHIND)),
            "{status:?}"
        );
        // The lists are linearizable: they contain what the member itself can't have applied.
        let learner = MemberAddOptions::new().with_is_learner();
        let url = format!("http://127.0.0.1:{}", raftery_e2e::ports::free_port());
        self.writer.member_add([url], Some(learner)).await?;
        let etcdctl = etcd::Etcdctl::new(&[self.cluster.nodes[self.faulty].client_url()]);
        assert_eq!(etcdctl.run(&["member", "list"]).await?.lines().count(), 4);
        etcdctl.run(&["alarm", "list"]).await?;
        Ok(())
    }

    /// If the fault began during a sync of the store, the member keeps up until its buffer of 32 MiB is full.
    /// It may serve until then, but no old value.
    async fn exhaust_buffer(&mut self) -> Result<()> {
        let mut client = self.cluster.nodes[self.faulty].client().await?;
        let local = GetOptions::new().with_serializable();
        let Ok(read) = client.get("watched/key", Some(local)).await else {
            return Ok(());
        };
        let newest = self.writes.to_string();
        ensure!(read.kvs()[0].value_str()? == newest, "an old value");
        println!("the member has kept up without its disk");
        let value = unpackable(1 << 20);
        for _ in 0..40 {
            self.writer.put("large", &*value, None).await?;
        }
        // The leader may make it shed the watch before it counts itself as behind.
        let urls = [self.cluster.nodes[self.faulty].client_url()];
        let behind = wait::until("the member is behind", TIMEOUT / 3, async || {
            let status = etcd::client(&urls).await?.status().await?;
            ensure!(status.errors().iter().any(|error| error.contains(BEHIND)));
            Ok(())
        });
        tokio::try_join!(behind, self.watch_sees_a_write()).map(drop)
    }

    async fn check_recovery(&mut self) -> Result<()> {
        self.cluster.nodes[self.faulty].serves(TIMEOUT).await?;
        self.watch_sees_a_write().await
    }
}

fn check_refused<T>(answer: Result<T, Error>) -> Result<()> {
    let error = answer.err().context("the call was served")?;
    let is_refusal = matches!(&error, Error::GRpcStatus(status)
        if status.code() == tonic::Code::Unavailable && status.message().contains(BEHIND));
    ensure!(is_refusal, "{error:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn watches_and_sessions_leave_a_member_with_a_full_disk() -> Outcome {
    let mut cluster = Cluster::with_default_segments(3)?;
    let volume = Volume::mount(cluster.directory(), "m3", 64 << 20)?;
    cluster.nodes[2].set_data_parent(volume.directory());
    let mut observed = Observed::start(cluster, 2, false).await?;
    // A call that waits for a lock must not stay either.
    let holder = observed.writer.lease_grant(600, None).await?.id();
    let options = |lease| Some(etcd_client::LockOptions::new().with_lease(lease));
    observed.writer.lock("lock", options(holder)).await?;
    let waiter = observed.writer.lease_grant(600, None).await?.id();
    // This client has no timeout, because the disk may take long to fill.
    let mut client = Client::connect([observed.cluster.nodes[2].client_url()], None).await?;
    let waiting = tokio::spawn(async move { client.lock("lock", options(waiter)).await });

    // Another program takes all space, also what the member frees.
    let value = unpackable(1 << 20);
    for _ in 0..60 {
        volume.leave_free(0)?;
        observed.writer.put("large", &*value, None).await?;
    }
    observed.check_fault("a full disk").await?;
    check_refused(tokio::time::timeout(TIMEOUT, waiting).await??)?;
    assert!(observed.cluster.nodes[2].admin()?.status().await?.behind);
    assert_eq!(
        observed.cluster.nodes[2]
            .metric("raftery_caught_up")
            .await?,
        0
    );
    Ok(())
}

/// `m1` has four threads, the others have one.
async fn disk_hangs(faulty: usize, is_leader: bool, is_syncing: bool) -> Result<()> {
    let mut cluster = Cluster::new(3)?;
    let mut disk = SlowFs::mount(&environment::slowfs()?, cluster.directory(), "faulty")?;
    cluster.nodes[faulty].set_data_parent(disk.directory());
    let mut observed = Observed::start(cluster, faulty, is_leader).await?;
    if is_syncing {
        disk.inject(Fault::SlowSyncs(TIMEOUT))?;
        observed.watch_sees_a_write().await?;
        tokio::time::sleep(Duration::from_secs(6)).await;
    }
    disk.inject(Fault::Frozen)?;
    let name = format!(
        "the disk of m{} hangs (leader: {is_leader}, in a sync: {is_syncing})",
        faulty + 1
    );
    let checked = observed.check_fault(&name).await;
    // A process that waits for the disk can't be killed.
    disk.heal()?;
    checked.with_context(|| observed.cluster.nodes[faulty].log())?;
    observed.check_recovery().await?;
    // The cluster can't delete its directory while the disk is mounted in it.
    drop(disk);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn watches_and_sessions_leave_a_member_whose_disk_hangs() -> Outcome {
    let cases = [
        (0, false, false),
        (0, true, false),
        (2, false, false),
        (2, true, false),
        (2, false, true),
    ];
    for cases in cases.chunks(if is_soak() { 1 } else { cases.len() }) {
        let runs = cases
            .iter()
            .map(|&(faulty, is_leader, is_syncing)| disk_hangs(faulty, is_leader, is_syncing));
        for run in futures::future::join_all(runs).await {
            run?;
        }
    }
    Ok(())
}

async fn logs_ready(node: &Node, times: usize) -> Result<()> {
    wait::until("the member logs that it is ready", TIMEOUT, async || {
        ensure!(node.log().matches(READY).count() == times, "not yet");
        Ok(())
    })
    .await?;
    Ok(())
}

/// Returns a client as soon as the node's port answers.
async fn first_client(node: &Node) -> Result<Client> {
    // The member holds a call until its deadline, so that must leave it time to catch up.
    let options = ConnectOptions::new().with_timeout(TIMEOUT);
    let connect = async || {
        let mut client = Client::connect([node.client_url()], Some(options.clone())).await?;
        client.status().await?;
        Ok(client)
    };
    Ok(wait::until("the port answers", TIMEOUT, connect).await?.0)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restarted_member_holds_calls_until_it_has_caught_up() -> Outcome {
    let mut cluster = Cluster::started(3).await?;
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    let mut writer = cluster.nodes[leader].client().await?;
    let lagging = &mut cluster.nodes[(leader + 1) % 3];
    writer.put("config", "old", None).await?;
    lagging.client().await?.get("config", None).await?;
    logs_ready(lagging, 1).await?;
    lagging.kill()?;
    let value = unpackable(1 << 20);
    for _ in 0..100 {
        writer.put("large", &*value, None).await?;
    }
    writer.put("config", "new", None).await?;

    lagging.start()?;
    let mut reader = first_client(lagging).await?;
    let mut writer = reader.clone();
    let (read, written) = tokio::join!(
        reader.get("config", Some(GetOptions::new().with_serializable())),
        writer.put("held", "x", None),
    );
    assert_eq!(read?.kvs()[0].value(), b"new");
    written?;
    logs_ready(lagging, 2).await?;

    // Without a quorum there is nothing to wait for.
    for node in &mut cluster.nodes {
        node.kill()?;
    }
    let single = &mut cluster.nodes[leader];
    single.start()?;
    let serializable = GetOptions::new().with_serializable();
    first_client(single)
        .await?
        .get("config", Some(serializable))
        .await?;
    assert_eq!(single.log().matches(READY).count(), 1);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_added_as_voter_takes_writes_once_it_is_ready() -> Outcome {
    let mut cluster = Cluster::new(1)?;
    cluster.nodes[0].set("strict-reconfig-check", "false");
    cluster.start().await?;
    for added in 1..4 {
        cluster.add_node();
        let url = cluster.nodes[added].peer_url();
        cluster.nodes[0]
            .client()
            .await?
            .member_add([url], None)
            .await?;
        let node = &mut cluster.nodes[added];
        node.start()?;
        logs_ready(node, 1).await?;
        node.client().await?.put("key", "value", None).await?;
    }
    Ok(())
}
