//! The migration of a running cluster of the build e2a9e84, with the steps of the changelog.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, Service};
use kube::ResourceExt;
use kube::api::ListParams;
use mongodb::bson::Document;
use raftery_e2e::kube::{Kube, RaftCluster, Sandbox, ip, is_ready};
use raftery_e2e::operator::Installation;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::pods::Network;
use raftery_e2e::report::Progress;
use raftery_e2e::writer::{Record, Writer};
use raftery_e2e::{environment, etcd, http, machines, mongo, process, wait};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use crate::READY_LIMIT;
use crate::clusters::VERSION;
use crate::released::IMAGES;

const STEPS: &str = include_str!("takeover/steps.sh");
const OUTAGE_LIMIT: Duration = Duration::from_secs(120);
const UNTOUCHED_TIME: Duration = Duration::from_secs(25);
const PUTS_PER_SECOND: u32 = 20;
const OLD_MEMBERS: &str = "app.kubernetes.io/instance=demo,app.kubernetes.io/component=node";
/// The old operator cannot tell MongoDB to start on the newest kernels.
const OLD_VALUES: &str = "--set=image=localhost/raftery-operator:0.1.0,\
    nodeImage=localhost/raftery-node:0.1.0,imagePullPolicy=Never,\
    mongodb.image=localhost/raftery-mongodb:any-kernel";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a development cluster without the chart: CASE=takeover make soak"]
async fn the_volumes_of_the_first_build_keep_keys_and_documents() -> Outcome {
    let release = std::env::var_os("RAFTERY_RELEASE").map(PathBuf::from);
    let release = release.context("RAFTERY_RELEASE is not set; see hack/released-operator.sh")?;
    let progress = Progress::default();
    let elsewhere = Sandbox::new("e2e-takeover-client").await?;
    let sandbox = Sandbox::new("e2e-takeover").await?;
    let (kube, demo) = (&sandbox.kube, &sandbox.kube.cluster("demo"));
    let manifest = fs::read_to_string(release.join("examples/demo.yaml"))?;
    start_old_cluster(demo, &release, &manifest).await?;
    let endpoint = format!("http://demo-client.{}.svc:2379", kube.namespace);
    let client = Client::start(&elsewhere.kube, &endpoint).await?;
    let [uri] = demo.secrets().values("mongodb", ["uri"]).await?;
    let documents = wait_for_documents(&uri, &[]).await?;
    let (lasting, pods) = (lasting_objects(demo).await?, pod_runs(kube).await?);
    progress.print("the old release serves a client and exports its ledger");

    for name in ["localhost/raftery-operator", "localhost/raftery-node"] {
        machines::tag_image(&format!("{name}:dev"), &format!("{name}:{VERSION}"))?;
    }
    let chart = environment::checkout("charts/raftery");
    let reused = ["--reuse-values", "--take-ownership"];
    let refusal = Installation::MAIN
        .install_chart(&chart, &reused)
        .await
        .err();
    let refusal = format!("{:#}", refusal.context("Helm accepts the old values")?);
    assert!(refusal.contains("set image.repository"), "{refusal}");
    let arguments = ["--reset-values", "--take-ownership", IMAGES];
    Installation::MAIN.install_chart(&chart, &arguments).await?;
    demo.wait_until("the migration is demanded", READY_LIMIT, |status| {
        status.is_stalled("OldMembers", &["e2a9e84", "changelog"])
    })
    .await?;
    tokio::time::sleep(UNTOUCHED_TIME).await;
    assert_eq!(pod_runs(kube).await?, pods);
    let all = "pods,pvc,statefulsets,services,secrets,configmaps,pdb,networkpolicies";
    let touched = [
        "get",
        all,
        "--selector=raftery.dev/cluster",
        "--output=name",
    ];
    assert_eq!(kube.kubectl(&touched).await?, "");
    progress.print("the new operator has changed nothing");

    run_steps(demo).await?;
    demo.settled(READY_LIMIT * 2).await?;
    progress.print("the members run the new version");

    let pods = pod_runs_of(kube, OLD_MEMBERS).await?;
    kube.apply(&manifest).await?;
    demo.wait_until("the ledger is exported", READY_LIMIT, |status| {
        status.has("LedgerExported", "True") && status.version == VERSION
    })
    .await?;
    let after_start = wait_for_documents(&uri, &documents).await?;
    wait_for_documents(&uri, &after_start).await?;
    let record = client.stop().await?;
    println!("{}", record.summary());
    record.check_revisions()?;
    for ordinal in 0..3 {
        check_member(demo, ordinal, &record).await?;
    }
    assert_eq!(lasting_objects(demo).await?, lasting);
    assert_eq!(pod_runs_of(kube, OLD_MEMBERS).await?, pods);
    let outage = record.longest_gap();
    println!("figure: migration from e2a9e84: no put was acknowledged for {outage:.1?}");
    assert!(outage <= OUTAGE_LIMIT, "the outage took {outage:?}");
    Ok(())
}

async fn run_steps(demo: &RaftCluster) -> Result<()> {
    let in_namespace = r#"kubectl() { "$KUBECTL" --namespace "$namespace" "$@"; }"#;
    let mut shell = tokio::process::Command::new("sh");
    shell
        .args(["-euc", &format!("{in_namespace}\n{STEPS}")])
        .env("KUBECTL", environment::tool("kubectl")?)
        .env("namespace", &demo.kube.namespace)
        .env("name", &demo.name);
    println!("{}", process::run(&mut shell).await?);
    Ok(())
}

async fn start_old_cluster(demo: &RaftCluster, release: &Path, manifest: &str) -> Result<()> {
    let chart = release.join("charts/raftery");
    Installation::MAIN
        .install_chart(&chart, &[OLD_VALUES])
        .await?;
    demo.kube.apply(manifest).await?;
    demo.wait_until("the old cluster is ready", READY_LIMIT * 2, |status| {
        status.has("Ready", "True") && status.ready_replicas == 3
    })
    .await?;
    wait::until("the old MongoDB is ready", READY_LIMIT, async || {
        let pod = demo.kube.objects::<Pod>().get("demo-mongodb-0").await?;
        ensure!(is_ready(&pod), "{:?}", pod.status);
        Ok(())
    })
    .await?;
    Ok(())
}

/// Reads the ledger as the old release allowed: with the old connection string, and without TLS.
/// Waits until it has more documents than `known`, and checks that it begins with those.
async fn wait_for_documents(uri: &str, known: &[Document]) -> Result<Vec<Document>> {
    let (rows, _) = wait::until("the ledger grows", READY_LIMIT, async || {
        let rows = mongo::rows(uri, "rewards").await?;
        ensure!(rows.len() > known.len(), "it has {} documents", rows.len());
        Ok(rows)
    })
    .await?;
    ensure!(rows.starts_with(known), "earlier documents have changed");
    Ok(rows)
}

async fn check_member(demo: &RaftCluster, ordinal: u32, record: &Record) -> Result<()> {
    let ip = ip(&demo.pod(ordinal).await?)?;
    let member = etcd::client(&[format!("http://{ip}:2379")]).await?;
    record.check_through(member).await?;
    for path in ["/metrics", "/ledger?limit=1", "/health"] {
        let (code, page) = http::get(&format!("http://{ip}:2381{path}")).await?;
        ensure!(code == 200, "{path} of ordinal {ordinal}: {code} {page}");
    }
    let version = demo.admin(ordinal).await?.status().await?.version;
    ensure!(version == VERSION, "ordinal {ordinal} runs {version}");
    Ok(())
}

/// Describes what the migration must keep: IDs of the cluster and its members, claims, and addresses.
async fn lasting_objects(demo: &RaftCluster) -> Result<Vec<String>> {
    let (kube, all) = (&demo.kube, ListParams::default());
    let status = demo.status().await?;
    let mut found: Vec<_> = status.members.into_iter().map(|it| it.id).collect();
    found.push(status.cluster_id);
    for claim in kube.objects::<PersistentVolumeClaim>().list(&all).await? {
        found.push(format!("{} {:?}", claim.name_any(), claim.uid()));
    }
    for service in kube.objects::<Service>().list(&all).await? {
        let ip = service.spec.as_ref().map(|spec| &spec.cluster_ip);
        found.push(format!("{} {:?} {ip:?}", service.name_any(), service.uid()));
    }
    Ok(found)
}

async fn pod_runs(kube: &Kube) -> Result<String> {
    pod_runs_of(kube, "app.kubernetes.io/instance=demo").await
}

/// Describes the pods with these old labels. Any restart changes the result.
async fn pod_runs_of(kube: &Kube, labels: &str) -> Result<String> {
    let columns = "--output=custom-columns=UID:.metadata.uid,DELETED:.metadata.deletionTimestamp,\
        RESTARTS:.status.containerStatuses[*].restartCount";
    let arguments = ["get", "pods", "--no-headers", "--selector", labels, columns];
    let pods = kube.kubectl(&arguments).await?;
    ensure!(pods.lines().count() >= 3, "too few pods: {pods}");
    Ok(pods)
}

/// Writes through the Service without TLS, from a pod in another namespace.
struct Client {
    stop: oneshot::Sender<()>,
    task: JoinHandle<Result<Record>>,
}

impl Client {
    async fn start(kube: &Kube, endpoint: &str) -> Result<Self> {
        let image = "--image=localhost/raftery-pause:dev";
        kube.kubectl(&["run", "client", image]).await?;
        let wait = [
            "wait",
            "pod/client",
            "--for=condition=Ready",
            "--timeout=150s",
        ];
        kube.kubectl(&wait).await?;
        let network = Network::of(&kube.objects().get("client").await?)?;
        let (started, has_started) = oneshot::channel();
        let (stop, is_stopped) = oneshot::channel::<()>();
        let endpoints = vec![endpoint.to_owned()];
        let write = async move {
            let writer = Writer::start(endpoints, "takeover", PUTS_PER_SECOND);
            wait_for_put(&writer).await?;
            // A failed test drops the other ends of both channels.
            started.send(()).ok();
            if is_stopped.await.is_ok() {
                wait_for_put(&writer).await?;
            }
            Ok(writer.stop().await)
        };
        let task = tokio::task::spawn_blocking(move || network.run(write));
        if has_started.await.is_err() {
            return Err(task.await?.err().context("the client has ended")?);
        }
        Ok(Self { stop, task })
    }

    async fn stop(self) -> Result<Record> {
        self.stop.send(()).ok();
        self.task.await?
    }
}

async fn wait_for_put(writer: &Writer) -> Result<()> {
    let (before, begun) = (writer.acknowledged(), Instant::now());
    while writer.acknowledged() == before {
        ensure!(begun.elapsed() < READY_LIMIT, "no put is acknowledged");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Ok(())
}
