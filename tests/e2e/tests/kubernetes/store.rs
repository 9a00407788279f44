//! The store in which Kubernetes itself keeps its objects, under the load of many pods and nodes.

mod from_etcd;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::jiff::Timestamp;
use kube::Api;
use kube::api::{ListParams, Patch, PatchParams, PostParams};
use raftery_e2e::environment::is_soak;
use raftery_e2e::kube::Sandbox;
use raftery_e2e::machines::node;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::report::Progress;
use raftery_e2e::writer::p99;
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::{interval, sleep};

/// Members of the store, as `hack/devcluster/node` names them.
const MEMBERS: [&str; 3] = ["store-2379", "store-12379", "store-22379"];
/// Kubelets renew their leases in this interval.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(10);
/// How often all pods are listed.
const LIST_INTERVAL: Duration = Duration::from_secs(5);
const PAGE: u32 = 500;
/// Clients that create pods and change their status.
const WRITERS: usize = 16;
/// Pause between two changes of one writer, like that between two pods that a kubelet starts.
const WRITER_PAUSE: Duration = Duration::from_millis(100);
/// Requests that are under way on a killed member may fail. The API server notices its end within this time.
const FAILURES_MAX: Duration = Duration::from_secs(3);

struct Size {
    pods: usize,
    leases: usize,
    /// How long the load lasts without failing members.
    duration: Duration,
    /// How often a member is killed afterwards.
    kills: usize,
    /// Time between two failures of a member.
    kill_interval: Duration,
}

impl Size {
    fn chosen() -> Result<Self> {
        if !is_soak() {
            return Ok(Self {
                pods: 300,
                leases: 30,
                duration: Duration::from_secs(10),
                kills: 2,
                kill_interval: Duration::from_secs(5),
            });
        }
        let kills = std::env::var("KILLS").map_or(Ok(MEMBERS.len()), |kills| kills.parse());
        Ok(Self {
            pods: 5_000,
            leases: 500,
            duration: Duration::from_secs(60),
            kills: kills.context("KILLS must be a number")?,
            kill_interval: Duration::from_secs(20),
        })
    }
}

/// How long the requests of a client took, and which ones failed.
#[derive(Default)]
struct Seen {
    writes: Vec<Duration>,
    lists: Vec<Duration>,
    /// When requests failed, and why.
    failures: Vec<(Instant, kube::Error)>,
}

impl Seen {
    fn add(&mut self, other: Self) {
        self.writes.extend(other.writes);
        self.lists.extend(other.lists);
        self.failures.extend(other.failures);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_store_keeps_all_objects_while_its_members_are_killed() -> Outcome {
    let size = Size::chosen()?;
    let sandbox = Sandbox::new("e2e-store").await?;
    let progress = Progress::default();
    create_objects(&sandbox, &size).await?;
    progress.print(format!(
        "created {} pods and {} leases",
        size.pods, size.leases
    ));

    let members = MEMBERS.iter().filter(|member| cpu_ticks(member).is_ok());
    let members: Vec<&str> = members.copied().collect();
    let cpu = || {
        members
            .iter()
            .map(|member| cpu_ticks(member))
            .sum::<Result<u64>>()
    };
    let before = cpu()?;
    let undisturbed = async {
        sleep(size.duration).await;
        Ok(())
    };
    let seen = load(&sandbox, &size, undisturbed).await?;
    let ticks = cpu()? - before;
    assert!(
        seen.failures.is_empty(),
        "requests failed: {:?}",
        seen.failures
    );
    let requests = seen.writes.len() + seen.lists.len();
    println!(
        "figure: {} members: p99 of {} writes {:.1?}, p99 of {} pages {:.1?}, CPU time of the store \
         {:.3} ms for a request",
        members.len(),
        seen.writes.len(),
        p99(seen.writes)?,
        seen.lists.len(),
        p99(seen.lists)?,
        ticks as f64 * 1000.0 / rustix::param::clock_ticks_per_second() as f64 / requests as f64,
    );

    if members.len() > 1 && size.kills > 0 {
        kill_under_load(&sandbox, &size, &progress).await?;
    }
    let pods: Api<Pod> = sandbox.kube.objects();
    let left = pods.list(&ListParams::default()).await?.items.len();
    assert_eq!(left, size.pods, "pods");
    let leases: Api<Lease> = sandbox.kube.objects();
    let left = leases.list(&ListParams::default()).await?.items.len();
    assert_eq!(left, size.leases, "leases");
    Ok(())
}

/// Kills the members in turn. Only requests that are under way at that moment may fail.
async fn kill_under_load(sandbox: &Sandbox, size: &Size, progress: &Progress) -> Result<()> {
    let mut kills = Vec::new();
    let killing = async {
        for member in MEMBERS.iter().cycle().take(size.kills) {
            let began = Instant::now();
            node(&["sig", "cp", member, "KILL"])?;
            kills.push(began..Instant::now() + FAILURES_MAX);
            progress.print(format!("kill {} of {}: {member}", kills.len(), size.kills));
            sleep(size.kill_interval).await;
        }
        Ok(())
    };
    let seen = load(sandbox, size, killing).await?;
    println!(
        "figure: {} of {} requests failed while members were killed {} times",
        seen.failures.len(),
        seen.failures.len() + seen.writes.len() + seen.lists.len(),
        kills.len()
    );
    let mut failures = seen.failures;
    failures.retain(|(failed, _)| !kills.iter().any(|kill| kill.contains(failed)));
    ensure!(
        failures.is_empty(),
        "requests failed while no member was being killed: {failures:?}"
    );
    Ok(())
}

/// Creates pods that no scheduler handles, and leases.
async fn create_objects(sandbox: &Sandbox, size: &Size) -> Result<()> {
    let mut creators = JoinSet::new();
    for creator in 0..WRITERS {
        let (pods, leases) = (
            sandbox.kube.objects::<Pod>(),
            sandbox.kube.objects::<Lease>(),
        );
        let own_pods = (creator..size.pods).step_by(WRITERS);
        let own_leases = (creator..size.leases).step_by(WRITERS);
        creators.spawn(async move {
            for pod in own_pods {
                pods.create(&PostParams::default(), &pod_manifest(pod)?)
                    .await?;
            }
            for lease in own_leases {
                let lease = json!({ "metadata": { "name": format!("node-{lease}") } });
                let lease = serde_json::from_value(lease)?;
                leases.create(&PostParams::default(), &lease).await?;
            }
            anyhow::Ok(())
        });
    }
    creators.join_all().await.into_iter().collect()
}

/// A pod of the usual size.
fn pod_manifest(number: usize) -> Result<Pod> {
    let variables: Vec<_> = (0..20)
        .map(|variable| json!({ "name": format!("VARIABLE_{variable}"), "value": "x".repeat(40) }))
        .collect();
    let container = json!({ "name": "main", "image": "example.invalid/main", "env": variables });
    Ok(serde_json::from_value(json!({
        "metadata": { "name": format!("pod-{number}"), "labels": { "app": "load" } },
        "spec": { "schedulerName": "nobody", "containers": [container] },
    }))?)
}

/// Renews leases, changes the status of pods and lists them, until `end` is complete.
async fn load(
    sandbox: &Sandbox,
    size: &Size,
    end: impl Future<Output = Result<()>>,
) -> Result<Seen> {
    let has_ended = Arc::new(AtomicBool::new(false));
    let mut clients: JoinSet<Result<Seen>> = JoinSet::new();
    for lease in 0..size.leases {
        clients.spawn(renew(sandbox.kube.objects(), lease, Arc::clone(&has_ended)));
    }
    for writer in 0..WRITERS {
        let pods = sandbox.kube.objects();
        clients.spawn(change_pods(pods, writer, size.pods, Arc::clone(&has_ended)));
    }
    clients.spawn(list(sandbox.kube.objects(), Arc::clone(&has_ended)));
    end.await?;
    has_ended.store(true, Ordering::Relaxed);
    let mut seen = Seen::default();
    for client in clients.join_all().await {
        seen.add(client?);
    }
    Ok(seen)
}

async fn renew(leases: Api<Lease>, number: usize, has_ended: Arc<AtomicBool>) -> Result<Seen> {
    let mut seen = Seen::default();
    sleep(RENEWAL_INTERVAL.mul_f64(fastrand::f64())).await;
    let mut ticks = interval(RENEWAL_INTERVAL);
    while !has_ended.load(Ordering::Relaxed) {
        let spec = json!({ "spec": { "renewTime": format!("{:.6}", Timestamp::now()) } });
        let began = Instant::now();
        let name = format!("node-{number}");
        match leases
            .patch(&name, &PatchParams::default(), &Patch::Merge(spec))
            .await
        {
            Ok(_) => seen.writes.push(began.elapsed()),
            Err(error) => seen.failures.push((Instant::now(), error)),
        }
        // Wake up soon after the end.
        while !has_ended.load(Ordering::Relaxed) {
            tokio::select! {
                _ = ticks.tick() => break,
                () = sleep(Duration::from_millis(500)) => {}
            }
        }
    }
    Ok(seen)
}

/// Changes this writer's pods in turn. Each change is conditional on the version that was acknowledged last,
/// so it is refused if the store has lost that version.
async fn change_pods(
    pods: Api<Pod>,
    writer: usize,
    count: usize,
    has_ended: Arc<AtomicBool>,
) -> Result<Seen> {
    let mut seen = Seen::default();
    let mut versions: HashMap<usize, Option<String>> = HashMap::new();
    for pod in (writer..count).step_by(WRITERS).cycle() {
        if has_ended.load(Ordering::Relaxed) {
            break;
        }
        let mut status = json!({ "status": { "message": format!("{}", Timestamp::now()) } });
        // After a failed change, the version is unknown.
        let version = versions.remove(&pod).flatten();
        if let Some(version) = &version {
            status["metadata"] = json!({ "resourceVersion": version });
        }
        let began = Instant::now();
        let name = format!("pod-{pod}");
        match pods
            .patch_status(&name, &PatchParams::default(), &Patch::Merge(status))
            .await
        {
            Ok(changed) => {
                seen.writes.push(began.elapsed());
                versions.insert(pod, changed.metadata.resource_version);
            }
            Err(kube::Error::Api(refusal)) if refusal.code == 409 => {
                bail!("{name} doesn't have the acknowledged version {version:?}: {refusal:?}");
            }
            Err(error) => seen.failures.push((Instant::now(), error)),
        }
        sleep(WRITER_PAUSE).await;
    }
    Ok(seen)
}

/// Lists all pods regularly, in pages.
async fn list(pods: Api<Pod>, has_ended: Arc<AtomicBool>) -> Result<Seen> {
    let mut seen = Seen::default();
    while !has_ended.load(Ordering::Relaxed) {
        let mut page = ListParams::default().limit(PAGE);
        loop {
            let began = Instant::now();
            // Decoding whole pods would take this test longer than the API server needs to list them.
            let listed = match pods.list_metadata(&page).await {
                Ok(listed) => listed,
                Err(error) => {
                    seen.failures.push((Instant::now(), error));
                    break;
                }
            };
            seen.lists.push(began.elapsed());
            match listed.metadata.continue_ {
                Some(token) if !token.is_empty() => page.continue_token = Some(token),
                _ => break,
            }
        }
        sleep(LIST_INTERVAL).await;
    }
    Ok(seen)
}

/// Returns the CPU time that a member of the store has used.
fn cpu_ticks(member: &str) -> Result<u64> {
    Ok(node(&["cpu", "cp", member])?.trim().parse()?)
}
