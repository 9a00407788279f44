//! Measures what the operator costs while it looks after many healthy clusters.
//!
//! The API server, its controllers and the operator are real. Kubelets and members are simulated.

mod kubelet;
mod members;
mod tls;

use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use raftery_e2e::kube::{Kube, OPERATOR_NAMESPACE, Sandbox};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::process::Process;
use raftery_e2e::report::Progress;
use raftery_e2e::{environment, http, ports, procfs, wait};
use tokio::task::JoinSet;
use tokio::time::sleep;

use self::members::{MEMBERS, Members, cluster_name};

const CLUSTERS: u8 = 200;
const MEMORY_MIB_MAX: u64 = 128;
const CPU_PERCENT_MAX: f64 = 5.0;
const REQUESTS_PER_SECOND_MAX: f64 = 20.0;

const ALL_READY_LIMIT: Duration = Duration::from_secs(600);
/// Pause between two lists of all RaftClusters, which are expensive.
const LIST_INTERVAL: Duration = Duration::from_secs(5);
/// The operator needs some more time to record that the last pods have proven their template.
const SETTLING_TIME: Duration = Duration::from_secs(20);
const MEASURING_TIME: Duration = Duration::from_secs(90);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a development cluster without the chart: CASE=fleet make soak"]
async fn two_hundred_idle_clusters_cost_the_operator_little() -> Outcome {
    let sandbox = Sandbox::new("e2e-fleet").await?;
    let kube = &sandbox.kube;
    let _machines = kubelet::register(kube).await?;
    let members = Arc::new(Members::default());
    let mut simulation = JoinSet::new();
    simulation.spawn(Arc::clone(&members).serve(kube.clone()));
    simulation.spawn(kubelet::send_heartbeats(kube.clone()));
    simulation.spawn(kubelet::start_pods(kube.clone()));

    let operator = Operator::start(kube).await?;
    let test = async {
        create_clusters(kube).await?;
        measure(kube, &operator, &members).await
    };
    tokio::select! {
        result = test => result?,
        ended = simulation.join_next() => panic!("the simulation ended: {ended:?}"),
    }
    Ok(())
}

/// Creates the RaftClusters and waits until the operator has nothing left to do.
async fn create_clusters(kube: &Kube) -> Result<()> {
    let progress = Progress::default();
    let manifests: Vec<String> = (0..CLUSTERS).map(manifest).collect();
    kube.apply(&manifests.join("---\n")).await?;
    let ((), took) = wait::until("all clusters are ready", ALL_READY_LIMIT, async || {
        sleep(LIST_INTERVAL).await;
        let result = check_all_are_steady(kube).await;
        result.inspect_err(|error| progress.print(error.to_string()))
    })
    .await?;
    progress.print(format!("all clusters became ready in {took:.0?}"));
    sleep(SETTLING_TIME).await;
    Ok(())
}

/// Nobody provisions the volumes, so the scheduler gives no pod to a real kubelet. The toleration
/// keeps the pods if a simulated heartbeat is late.
fn manifest(cluster: u8) -> String {
    format!(
        "apiVersion: raftery.dev/v1alpha1
kind: RaftCluster
metadata: {{ name: {} }}
spec:
  replicas: {MEMBERS}
  storage: {{ storageClassName: simulated }}
  podTemplate: {{ spec: {{ tolerations: [{{ operator: Exists }}] }} }}
",
        cluster_name(cluster)
    )
}

async fn check_all_are_steady(kube: &Kube) -> Result<()> {
    let output = concat!(
        "--output=jsonpath={range .items[*]}{.metadata.name}: ",
        r#"Ready={.status.conditions[?(@.type=="Ready")].status}, {.status.plan}{"\n"}{end}"#
    );
    let list = kube.kubectl(&["get", "raftclusters", output]).await?;
    let (steady, others): (Vec<_>, Vec<_>) = list
        .lines()
        .partition(|line| line.ends_with("Ready=True, up to date"));
    ensure!(
        steady.len() == usize::from(CLUSTERS),
        "{} of {CLUSTERS} clusters are ready and up to date; {}",
        steady.len(),
        others.first().unwrap_or(&"the others are missing"),
    );
    Ok(())
}

async fn measure(kube: &Kube, operator: &Operator, members: &Members) -> Result<()> {
    let cpu_time = || procfs::cpu_time(&[operator.process.id()]);
    let (cpu_before, requests_before) = (cpu_time()?, operator.api_requests().await?);
    let began = Instant::now();
    sleep(MEASURING_TIME).await;
    let seconds = began.elapsed().as_secs_f64();
    let cpu_percent = (cpu_time()? - cpu_before).as_secs_f64() / seconds * 100.0;
    let requests = (operator.api_requests().await? - requests_before) / seconds;
    // The peak includes the creation of the clusters, as a container's memory limit does.
    let memory_mib = operator.process.peak_memory_mib()?;

    let figure = format!("figure: operator with {CLUSTERS} clusters");
    println!("{figure}: peak memory {memory_mib} MiB (promised {MEMORY_MIB_MAX} MiB)");
    println!("{figure}: {cpu_percent:.1} % of a core when idle (promised {CPU_PERCENT_MAX} %)");
    println!(
        "{figure}: {requests:.1} API requests/s when idle (promised {REQUESTS_PER_SECOND_MAX})"
    );

    // An operator that hangs would be cheap, too.
    ensure!(members.asked_since(began) == usize::from(CLUSTERS) * usize::from(MEMBERS));
    ensure!(requests > 0.0, "the operator does not count its requests");
    check_all_are_steady(kube).await?;
    ensure!(memory_mib <= MEMORY_MIB_MAX);
    ensure!(cpu_percent <= CPU_PERCENT_MAX);
    ensure!(requests <= REQUESTS_PER_SECOND_MAX);
    Ok(())
}

/// The operator as a child process, which can reach the members on their loopback addresses.
struct Operator {
    process: Process,
    metrics_address: String,
    _log: tempfile::TempDir,
}

impl Operator {
    async fn start(kube: &Kube) -> Result<Self> {
        let system = Kube::at(OPERATOR_NAMESPACE).await?;
        let others = system
            .kubectl(&["get", "deployments", "--output=name"])
            .await?;
        ensure!(
            others.trim().is_empty(),
            "another operator runs in the namespace {OPERATOR_NAMESPACE}; uninstall its chart"
        );
        let crds = format!("--filename={}", environment::checkout("crds").display());
        kube.kubectl(&["apply", "--server-side", "--force-conflicts", &crds])
            .await?;
        wait::until("the CRD is served", Duration::from_secs(30), async || {
            kube.kubectl(&["get", "raftclusters"]).await
        })
        .await?;

        let metrics_address = format!("127.0.0.1:{}", ports::free_port());
        let mut command = Command::new(environment::operator()?);
        command
            .args(["--node-image", "example.invalid/node:simulated"])
            .args(["--node-repository", "example.invalid/node"])
            .args(["--lease-namespace", &kube.namespace])
            .args(["--http-address", "127.0.0.1:0"])
            .args(["--metrics-address", &metrics_address]);
        let log = tempfile::tempdir()?;
        let operator = Self {
            process: Process::start("raftery-operator", &command, &log.path().join("log"))?,
            metrics_address,
            _log: log,
        };
        wait::until("the operator runs", Duration::from_secs(30), async || {
            operator.api_requests().await
        })
        .await?;
        Ok(operator)
    }

    async fn api_requests(&self) -> Result<f64> {
        let (_, metrics) = http::get(&format!("http://{}/metrics", self.metrics_address)).await?;
        let count = metrics
            .lines()
            .find_map(|line| line.strip_prefix("raftery_operator_api_requests_total "));
        Ok(count
            .context("the metric of API requests is missing")?
            .parse()?)
    }
}
