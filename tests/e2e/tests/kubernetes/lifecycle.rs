//! Creates and deletes clusters.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use raftery_e2e::etcd::Etcdctl;
use raftery_e2e::kube::{Kube, RaftCluster};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::report::Figure;
use raftery_e2e::{environment, mongo, wait};
use serde_json::json;

use crate::clusters::{self, VERSION, identities, wait_for_count};
use crate::{READY_LIMIT, REPLACED_LIMIT};

#[tokio::test(flavor = "multi_thread")]
async fn the_demo_serves_clients_exports_its_ledger_and_can_be_deleted() -> Outcome {
    let sandbox = crate::sandbox("e2e-beginning").await?;
    let kube = &sandbox.kube;
    let example = std::fs::read_to_string(environment::checkout("examples/demo.yaml"))?;
    let demo = kube.cluster("demo");
    let mut figure = Figure::new("kubectl apply to Ready", Duration::from_secs(30));
    let begun = Instant::now();
    kube.apply(&example).await?;
    demo.settled(READY_LIMIT).await?;
    figure.add(begun.elapsed());
    wait::until("kubectl shows the cluster", READY_LIMIT, async || {
        check_table(kube).await
    })
    .await?;

    let etcdctl = clusters::etcdctl(&demo).await?;
    assert_eq!(etcdctl.run(&["put", "kept", "yes"]).await?, "OK\n");
    check_members_are_managed(&etcdctl).await?;
    wait_for_export(&demo).await?;

    // The example sets whenDeleted: Delete.
    kube.kubectl(&["delete", "raftcluster", "demo"]).await?;
    wait_for_count::<Pod>(kube, 0).await?;
    wait_for_count::<PersistentVolumeClaim>(kube, 0).await?;
    figure.print();
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recreated_cluster_finds_its_data_again() -> Outcome {
    let sandbox = crate::sandbox("e2e-again").await?;
    let kube = &sandbox.kube;
    let demo = clusters::create(kube, "demo", &json!({ "deletionProtection": true })).await?;
    let etcdctl = clusters::etcdctl(&demo).await?;
    etcdctl.run(&["put", "kept", "yes"]).await?;
    let before = identities(&demo).await?;
    check_guard_and_lift_it(&demo).await?;

    // Claims are retained by default. The other objects may still exist when the new cluster comes.
    kube.kubectl(&["delete", "raftcluster", "demo"]).await?;
    clusters::create(kube, "demo", &json!({})).await?;
    let (value, _) = wait::until("the old certificate works", READY_LIMIT, async || {
        etcdctl.run(&["get", "--print-value-only", "kept"]).await
    })
    .await?;
    assert_eq!(value, "yes\n");
    assert_eq!(identities(&demo).await?, before);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_founding_without_room_for_all_pods_can_shrink() -> Outcome {
    let sandbox = crate::sandbox("e2e-founding").await?;
    let rule = json!({
        "topologyKey": "kubernetes.io/hostname",
        "labelSelector": { "matchLabels": { "raftery.dev/cluster": "demo" } },
    });
    let apart = json!({ "requiredDuringSchedulingIgnoredDuringExecution": [rule] });
    let template = json!({ "spec": { "affinity": { "podAntiAffinity": apart } } });
    let spec = json!({ "replicas": 5, "podTemplate": template });
    let demo = clusters::apply(&sandbox.kube, "demo", &spec).await?;
    let status = demo
        .wait_until("the status names the obstacle", REPLACED_LIMIT, |status| {
            status.is_stalled("PodUnschedulable", &["anti-affinity", "spec.replicas"])
        })
        .await?;
    assert!(!status.founded, "{status}");

    demo.patch(&json!({ "replicas": 3 })).await?;
    demo.settled(READY_LIMIT).await?;
    wait_for_count::<PersistentVolumeClaim>(&sandbox.kube, 3).await?;
    Ok(())
}

/// Tries to delete a protected cluster in three ways, and then runs the command that the refusal names.
pub(crate) async fn check_guard_and_lift_it(cluster: &RaftCluster) -> Result<()> {
    let kube = &cluster.kube;
    let refusal = async |arguments: &[&str]| {
        let outcome = kube.kubectl(&[&["delete"], arguments].concat()).await;
        let error = outcome
            .err()
            .context("the deletion is allowed")?
            .to_string();
        let (_, command) = error.split_once("run: kubectl ").context(error.clone())?;
        anyhow::Ok(command.replace('\'', ""))
    };
    // This policy reads RaftClusters from a cache, and finds a new CRD late.
    let namespace = ["namespace", &kube.namespace, "--dry-run=server"];
    let (command, _) = wait::until("the namespace is protected", READY_LIMIT, async || {
        refusal(&namespace).await
    })
    .await?;
    ensure!(refusal(&["raftcluster", &cluster.name]).await? == command);
    let collection = format!(
        "/apis/raftery.dev/v1alpha1/namespaces/{}/raftclusters?fieldSelector=metadata.name={}",
        kube.namespace, cluster.name
    );
    ensure!(refusal(&["--raw", &collection]).await? == command);
    kube.kubectl(&Vec::from_iter(command.split(' '))).await?;
    Ok(())
}

async fn check_table(kube: &Kube) -> Result<()> {
    let table = kube.kubectl(&["get", "raft"]).await?;
    let (head, row) = table.split_once('\n').context("no row")?;
    let columns = "NAME READY REASON VERSION SIZE AVAILABLE LEADER BACKUP AGE";
    ensure!(head.split_whitespace().eq(columns.split(' ')), "{table}");
    let row: Vec<&str> = row.split_whitespace().collect();
    let is_right = matches!(
        row[..],
        ["demo", "True", _, VERSION, "3", "3", leader, _] if leader.starts_with("demo-")
    );
    ensure!(is_right, "{table}");
    Ok(())
}

async fn check_members_are_managed(etcdctl: &Etcdctl) -> Result<()> {
    let added = etcdctl
        .run(&["member", "add", "x", "--peer-urls=https://10.0.0.1:1"])
        .await;
    let refusal = added.err().context("the cluster accepted a new member")?;
    ensure!(
        format!("{refusal:#}").contains("operator"),
        "the error does not mention the operator: {refusal:#}"
    );
    let members = etcdctl.run(&["member", "list"]).await?;
    ensure!(members.lines().count() == 3, "{members}");
    Ok(())
}

async fn wait_for_export(demo: &RaftCluster) -> Result<()> {
    demo.wait_until("the ledger is exported", REPLACED_LIMIT, |status| {
        status.has("LedgerExported", "True")
    })
    .await?;
    let uri = demo.secrets().mongodb_uri().await?;
    ensure!(!uri.contains("//root:"), "the members connect as root");
    for collection in ["rewards", "intervals"] {
        wait::until("rows arrive in MongoDB", READY_LIMIT, async || {
            let rows = mongo::rows(&uri, collection).await?;
            ensure!(rows.len() >= 4, "{} rows in {collection}", rows.len());
            Ok(())
        })
        .await?;
    }
    Ok(())
}
