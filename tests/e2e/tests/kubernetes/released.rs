//! An upgrade from the operator, the chart and the examples of an earlier release.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use raftery_e2e::kube::{Kube, RaftCluster, Sandbox};
use raftery_e2e::operator::Installation;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::report::Progress;
use raftery_e2e::{environment, machines, wait};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::clusters::{self, Identities, VERSION, identities, pod_runs};
use crate::lifecycle::check_guard_and_lift_it;
use crate::watched::Watched;
use crate::{READY_LIMIT, REPLACED_LIMIT};

/// The examples that run. The first has volumes of 1Gi and a managed MongoDB.
const RUNNING: [&str; 2] = ["demo", "minimal"];
const RECONCILING_TIME: Duration = Duration::from_secs(60);
/// Each default would change a cluster that took it.
const NEW_VALUES: [&str; 2] = [
    "--set=installationName=test,maxConcurrentRollouts=1",
    r#"--set-json=clusterDefaults={
        "backup": {"url": "file:///backup/{installation}/{namespace}/{name}", "volumeClaimName": "backups"},
        "storage": {"storageClassName": "other", "maxSize": "20Gi"},
        "resources": {"requests": {"memory": "99Mi"}},
        "monitoring": {"enabled": true}}"#,
];
/// The tags of Raftery's images are left to the chart.
pub(crate) const IMAGES: &str = "--set=image.repository=localhost/raftery-operator,\
    nodeImage.repository=localhost/raftery-node,imagePullPolicy=Never,\
    mongodb.image.repository=localhost/raftery-mongodb,mongodb.image.tag=any-kernel";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a development cluster without the chart: CASE=operator-upgrade make soak"]
async fn an_upgrade_from_a_release_restarts_and_refuses_nothing() -> Outcome {
    let progress = Progress::default();
    let sandbox = Sandbox::new("e2e-released").await?;
    let kube = &sandbox.kube;
    let release = install_release().await?;
    apply_running(kube, &release).await?;
    let clusters = RUNNING.map(|name| kube.cluster(name));
    let demo = &clusters[0];
    wait_for_mongodb(demo).await?;
    let states = async |round| try_join_all(clusters.iter().map(|it| State::of(it, round))).await;
    let before = states(0).await?;
    for state in &before {
        assert_ne!(state.version, VERSION);
    }
    let watched = try_join_all(clusters.iter().map(Watched::start)).await?;
    progress.print("the release runs its examples");

    upgrade_operator_with(&NEW_VALUES).await?;
    apply_running(kube, &release).await?;
    let begun = Instant::now();
    for round in 1.. {
        assert_eq!(states(round).await?, before);
        if begun.elapsed() > RECONCILING_TIME {
            break;
        }
        tokio::time::sleep(Duration::from_secs(3)).await;
    }
    wait_for_quota_verdict(demo).await?;
    wait_for_mongodb(demo).await?;
    demo.patch(&json!({ "deletionProtection": true })).await?;
    check_guard_and_lift_it(demo).await?;
    assert_eq!(states(0).await?, before);
    progress.print("the new operator has restarted no pod");

    try_join_all(clusters.iter().map(raise_version)).await?;
    for (after, before) in states(0).await?.iter().zip(&before) {
        assert_eq!(after.identities, before.identities);
        assert_eq!(after.quota_bytes, before.quota_bytes);
        assert_eq!(after.defaults, before.defaults);
    }
    wait_for_quota_verdict(demo).await?;
    wait_for_mongodb(demo).await?;
    try_join_all(watched.into_iter().map(|watched| watched.finish(3))).await?;
    progress.print("the members run the new version");

    check_new_cluster_takes_defaults(kube).await?;
    drop(sandbox);
    check_examples_are_accepted(&release).await?;
    Ok(())
}

/// Installs the chart of the release, and returns the directory of the release.
pub(crate) async fn install_release() -> Result<PathBuf> {
    let release = std::env::var_os("RAFTERY_RELEASE").map(PathBuf::from);
    let release = release.context("RAFTERY_RELEASE is not set; see hack/released-operator.sh")?;
    let chart = release.join("charts/raftery");
    let values = format!("--values={}", chart.join("values.yaml").display());
    Installation::MAIN
        .install_chart(&chart, &[&values, IMAGES])
        .await?;
    Ok(release)
}

pub(crate) async fn upgrade_operator() -> Result<()> {
    upgrade_operator_with(&[]).await
}

async fn upgrade_operator_with(values: &[&str]) -> Result<()> {
    for name in ["localhost/raftery-operator", "localhost/raftery-node"] {
        machines::tag_image(&format!("{name}:dev"), &format!("{name}:{VERSION}"))?;
    }
    Installation::MAIN
        .install_chart(
            &environment::checkout("charts/raftery"),
            &[&["--reuse-values"], values].concat(),
        )
        .await?;
    Ok(())
}

async fn apply_running(kube: &Kube, release: &Path) -> Result<()> {
    for name in RUNNING {
        let example = release.join(format!("examples/{name}.yaml"));
        kube.apply(&fs::read_to_string(example)?).await?;
    }
    Ok(())
}

async fn wait_for_mongodb(demo: &RaftCluster) -> Result<()> {
    demo.settled(READY_LIMIT).await?;
    let ready = "--for=jsonpath={.status.readyReplicas}=1";
    let wait = ["wait", "statefulset/demo-mongodb", ready, "--timeout=300s"];
    demo.kube.kubectl(&wait).await?;
    demo.wait_until("the ledger is exported", READY_LIMIT, |status| {
        status.has("LedgerExported", "True")
    })
    .await?;
    Ok(())
}

async fn check_new_cluster_takes_defaults(kube: &Kube) -> Result<()> {
    let new = clusters::apply(kube, "new", &json!({ "replicas": 1 })).await?;
    let (claim, _) =
        wait::until("a claim exists", READY_LIMIT, async || new.claim(0).await).await?;
    ensure!(claim.spec.and_then(|it| it.storage_class_name).as_deref() == Some("other"));
    let defaults = &new.object().await?.data["status"]["defaults"];
    let url = format!("file:///backup/test/{}/new", kube.namespace);
    ensure!(defaults["backup"]["url"] == url, "{defaults}");
    Ok(())
}

async fn wait_for_quota_verdict(demo: &RaftCluster) -> Result<()> {
    demo.wait_until("the quota is judged", READY_LIMIT, |status| {
        status.has("StorageFits", "True")
    })
    .await?;
    Ok(())
}

pub(crate) async fn raise_version(cluster: &RaftCluster) -> Result<()> {
    cluster.patch(&json!({ "version": VERSION })).await?;
    cluster
        .wait_until("the version is rolled out", REPLACED_LIMIT, |status| {
            status.version == VERSION
        })
        .await?;
    wait::until("all nodes have the version", REPLACED_LIMIT, async || {
        for ordinal in 0..3 {
            let version = cluster.admin(ordinal).await?.status().await?.version;
            ensure!(version == VERSION, "ordinal {ordinal} runs {version}");
        }
        Ok(())
    })
    .await?;
    Ok(())
}

/// Creates the RaftCluster of each example, so that the operator judges it, too. Most cannot start,
/// because they need Secrets or larger machines.
async fn check_examples_are_accepted(release: &Path) -> Result<()> {
    let sandbox = Sandbox::new("e2e-released-examples").await?;
    let mut names = Vec::new();
    for example in fs::read_dir(release.join("examples"))? {
        let path = example?.path();
        if path.is_dir() {
            continue;
        }
        let text = fs::read_to_string(path)?;
        let objects: Vec<Value> = serde_yaml::Deserializer::from_str(&text)
            .map(Value::deserialize)
            .collect::<Result<_, _>>()?;
        for object in objects.iter().filter(|it| it["kind"] == "RaftCluster") {
            let name = object["metadata"]["name"].as_str().context("no name")?;
            sandbox.kube.apply(&object.to_string()).await?;
            let cluster = sandbox.kube.cluster(name);
            let status = cluster
                .wait_until("the operator has seen it", READY_LIMIT, |status| {
                    status.condition("Stalled").is_some()
                })
                .await?;
            // A panic makes the sandbox print its state.
            assert!(!status.is_stalled("InvalidSpec", &[]), "{name}: {status}");
            names.push(name.to_owned());
        }
    }
    ensure!(names.len() > RUNNING.len(), "only found {names:?}");
    Ok(())
}

/// What the upgrade of the operator must not change.
#[derive(Debug, PartialEq)]
struct State {
    version: String,
    quota_bytes: u64,
    identities: Identities,
    defaults: Value,
    /// MongoDB's pod is among them.
    pods: Vec<String>,
}

impl State {
    /// Changes a field that no pod depends on, so that the active operator must reconcile first.
    async fn of(cluster: &RaftCluster, round: u32) -> Result<Self> {
        let healing = json!({ "maxReplacementsPerHour": 50 + round % 2 });
        cluster.patch(&json!({ "healing": healing })).await?;
        cluster.settled(READY_LIMIT).await?;
        let status = cluster
            .wait_until("the status has a version", READY_LIMIT, |status| {
                !status.version.is_empty()
            })
            .await?;
        let metrics = cluster.get(0, "/metrics").await?;
        let quota = metrics
            .lines()
            .find_map(|line| line.strip_prefix("etcd_server_quota_backend_bytes "));
        Ok(Self {
            version: status.version,
            quota_bytes: quota.context("the metrics contain no quota")?.parse()?,
            identities: identities(cluster).await?,
            defaults: cluster.object().await?.data["status"]["defaults"].take(),
            pods: pod_runs(cluster).await?,
        })
    }
}
