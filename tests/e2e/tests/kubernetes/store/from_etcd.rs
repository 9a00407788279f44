//! A running Kubernetes moves from three members of etcd to Raftery, which starts with their flags.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use etcd_client::{Client, GetOptions};
use raftery_e2e::kube::{Kube, Sandbox};
use raftery_e2e::machines::node;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::pki::Credentials;
use raftery_e2e::report::Progress;
use raftery_e2e::{environment, etcd, wait};

use super::MEMBERS;

const TIMEOUT: Duration = Duration::from_secs(120);
/// Leases with more time than this don't expire during the move.
const LASTING_TTL_S: i64 = 300;
/// Kubelets and the API server don't change objects of these kinds by themselves.
const KINDS: &str = "namespaces,deployments,replicasets,pods,configmaps,secrets,serviceaccounts,services,\
                     clusterroles,clusterrolebindings,storageclasses";
const MANIFEST: &str = "apiVersion: apps/v1
kind: Deployment
metadata: { name: app }
spec:
  replicas: 6
  selector: { matchLabels: { app: app } }
  template:
    metadata: { labels: { app: app } }
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{ name: main, image: 'localhost/raftery-pause:dev', imagePullPolicy: Never }]
";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a development cluster on three members of etcd: CASE=store-move make soak"]
async fn kubernetes_moves_from_etcd_with_all_its_objects() -> Outcome {
    let kubeconfig = environment::kubeconfig()?;
    let state = kubeconfig.parent().context("KUBECONFIG has no directory")?;
    let store = std::fs::read_to_string(state.join("store"))?;
    assert_eq!(
        store.trim(),
        "etcd-3",
        "start the cluster with STORE=etcd-3"
    );
    let (sandbox, progress) = (Sandbox::new("e2e-from-etcd").await?, Progress::default());
    let kube = &sandbox.kube;
    kube.apply(MANIFEST).await?;
    roll_out(kube).await?;
    let containers = containers(kube).await?;

    // Without the API server, the controller manager would soon take all machines for lost.
    node(&["stop", "cp", "controller-manager", "KILL"])?;
    let objects = versions(kube).await?;
    // After SIGTERM, the API server would wait a minute for its watchers.
    node(&["stop", "cp", "apiserver", "KILL"])?;
    let mut members = clients(state).await?;
    let lasting = async || only_lasting_leases(&mut members[0]).await;
    wait::until(
        "the API server's short leases have expired",
        TIMEOUT,
        lasting,
    )
    .await?;
    let mut order = Vec::new();
    let before = Contents::of(&mut members[0]).await?;
    for (name, mut member) in MEMBERS.into_iter().zip(members) {
        assert!(
            Contents::of(&mut member).await? == before,
            "{name} has other data"
        );
        let status = member.status().await?;
        order.push((
            status.leader() == status.header().context("no header")?.member_id(),
            name,
        ));
    }
    // A leader that is stopped before its followers waits for a successor.
    order.sort_unstable();
    for (_, name) in order {
        node(&["stop", "cp", name, "TERM"])?;
    }
    progress.print(format!("stopped etcd at revision {}", before.revision));

    let began = Instant::now();
    node(&["use-raftery", "cp"])?;
    for name in MEMBERS {
        node(&["resume", "cp", name])?;
    }
    for (name, mut member) in MEMBERS.into_iter().zip(clients(state).await?) {
        let imported = state.join("cp").join(name).join("member.imported");
        let serves = async || {
            ensure!(imported.is_dir(), "it hasn't imported its directory");
            Contents::of(&mut member).await
        };
        let log = state.join(format!("cp/log/{name}.log"));
        let served = wait::until(&format!("{name} serves"), TIMEOUT, serves).await;
        let (after, _) = served.with_context(|| raftery_e2e::process::tail(&log, 20))?;
        assert_eq!(after, before, "{name}");
    }
    let took = began.elapsed();

    node(&["resume", "cp", "apiserver"])?;
    let is_ready = async || kube.kubectl(&["get", "--raw", "/readyz"]).await;
    wait::until("the API server is ready", TIMEOUT, is_ready).await?;
    let found = versions(kube).await?;
    let changed: Vec<_> = objects.difference(&found).collect();
    assert!(changed.is_empty(), "lost or changed: {changed:?}");

    node(&["resume", "cp", "controller-manager"])?;
    kube.kubectl(&["scale", "deployment/app", "--replicas=9"])
        .await?;
    roll_out(kube).await?;
    let running = self::containers(kube).await?;
    assert!(
        running.len() == 9 && running.is_superset(&containers),
        "{containers:?}, then {running:?}"
    );
    println!(
        "figure: {} keys and {} leases moved in {took:.1?}; {} objects kept their resourceVersion, and {} pods their \
         containers",
        before.keys.len(),
        before.leases.len(),
        objects.len(),
        containers.len()
    );
    Ok(())
}

/// What a member of the store has. The resourceVersion of an object is the revision of its key.
#[derive(PartialEq, Eq, Debug)]
struct Contents {
    revision: i64,
    hash: u32,
    keys: BTreeSet<(String, i64)>,
    leases: BTreeSet<i64>,
}

impl Contents {
    async fn of(member: &mut Client) -> Result<Self> {
        let all = GetOptions::new().with_all_keys().with_keys_only();
        let listed = member.get("", Some(all)).await?;
        let keys = listed
            .kvs()
            .iter()
            .map(|pair| Ok((pair.key_str()?.to_owned(), pair.mod_revision())));
        Ok(Self {
            revision: listed.header().context("no header")?.revision(),
            hash: member.hash_kv(0).await?.hash(),
            keys: keys.collect::<Result<_>>()?,
            leases: member
                .leases()
                .await?
                .leases()
                .iter()
                .map(|lease| lease.id())
                .collect(),
        })
    }
}

async fn clients(state: &Path) -> Result<Vec<Client>> {
    let [ca, cert, key] =
        ["ca.crt", "client.crt", "client.key"].map(|name| state.join(format!("pki/store-{name}")));
    let tls = etcd::tls_options(&Credentials { ca, cert, key })?;
    let mut clients = Vec::new();
    for name in MEMBERS {
        let url = name.replace("store-", "https://127.0.0.1:");
        clients.push(etcd::client_with(&[url], Some(tls.clone())).await?);
    }
    Ok(clients)
}

async fn only_lasting_leases(member: &mut Client) -> Result<()> {
    for lease in member.leases().await?.leases() {
        let ttl = member.lease_time_to_live(lease.id(), None).await?.ttl();
        ensure!(ttl > LASTING_TTL_S, "a lease has {ttl} s left");
    }
    Ok(())
}

/// Waits until all pods of the Deployment run.
async fn roll_out(kube: &Kube) -> Result<String> {
    kube.kubectl(&["rollout", "status", "deployment/app", "--timeout=120s"])
        .await
}

/// Returns a line for each object, with its UID and its resourceVersion.
async fn versions(kube: &Kube) -> Result<BTreeSet<String>> {
    let fields = "{.kind} {.metadata.name} {.metadata.uid} {.metadata.resourceVersion}";
    lines(kube, &["get", KINDS, "--all-namespaces"], fields).await
}

/// Returns a line for each pod, with the ID of its container.
async fn containers(kube: &Kube) -> Result<BTreeSet<String>> {
    let fields = "{.metadata.name} {.status.containerStatuses[0].containerID}";
    lines(kube, &["get", "pods"], fields).await
}

async fn lines(kube: &Kube, command: &[&str], fields: &str) -> Result<BTreeSet<String>> {
    let output = format!("--output=jsonpath={{range .items[*]}}{fields}{{\"\\n\"}}{{end}}");
    let listed = kube
        .kubectl(&[command, &[output.as_str()]].concat())
        .await?;
    ensure!(!listed.is_empty(), "kubectl has listed nothing");
    Ok(listed.lines().map(str::to_owned).collect())
}
