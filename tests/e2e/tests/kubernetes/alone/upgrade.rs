//! An upgrade of the operator to a build that writes other pods, other options and more notes.

use anyhow::Result;
use futures::future::try_join_all;
use raftery_e2e::kube::{Handled, Kube, RaftCluster};
use raftery_e2e::operator::Installation;
use raftery_e2e::outcome::Outcome;
use serde_json::{Value, json};

use crate::READY_LIMIT;
use crate::clusters::{self, Identities, VERSION, identities, pod_runs};

/// Existing clusters must keep their images, so it does not matter that MongoDB has no such tag.
const NEXT: [&str; 3] = [
    "image.tag=next",
    "nodeImage.tag=next",
    "mongodb.image.tag=next",
];

#[tokio::test(flavor = "multi_thread")]
async fn an_upgrade_and_its_rollback_restart_no_pod() -> Outcome {
    let sandbox = crate::sandbox("e2e-upgrade").await?;
    let clusters = create_clusters(&sandbox.kube).await?;
    let states = async || try_join_all(clusters.iter().map(State::after_reconciliation)).await;
    let before = states().await?;

    let upgrade = Installation::MAIN.upgrade_temporarily(&NEXT).await?;
    assert_eq!(states().await?, before);
    // A pod that restarts for another reason must get options that its version knows.
    sandbox.kube.kubectl(&["delete", "pod", "plain-1"]).await?;
    let before = states().await?;

    upgrade.undo()?;
    Installation::MAIN.settled().await?;
    assert_eq!(states().await?, before);
    for cluster in &clusters {
        let notes = cluster.status().await?.operator;
        assert_eq!(
            notes["next"], true,
            "the newer operator's note is missing: {notes}"
        );
    }
    Ok(())
}

async fn create_clusters(kube: &Kube) -> Result<[RaftCluster; 3]> {
    let plain = json!({});
    let custom = json!({
        "replicas": 1,
        "image": "localhost/raftery-node:next",
        "version": VERSION,
        "options": { "heartbeatInterval": "150ms", "logLevel": "warn" },
        "scoring": { "window": "2s" },
        "podTemplate": { "metadata": { "labels": { "team": "storage" } } },
    });
    let audited = json!({ "replicas": 1, "ledger": { "mongodb": { "managed": {} } } });
    let (plain, custom, audited) = tokio::try_join!(
        clusters::create(kube, "plain", &plain),
        clusters::create(kube, "custom", &custom),
        clusters::create(kube, "audited", &audited),
    )?;
    let id = plain.member_id(2).await?;
    plain
        .annotate(&format!("raftery.dev/transfer={id}@2025-01-01T00:00:00Z"))
        .await?;
    plain
        .wait_until("the request is handled", READY_LIMIT, |status| {
            status.handled.transfer.is_some()
        })
        .await?;
    let ready = "--for=jsonpath={.status.readyReplicas}=1";
    kube.kubectl(&[
        "wait",
        "statefulset/audited-mongodb",
        ready,
        "--timeout=300s",
    ])
    .await?;
    Ok([plain, custom, audited])
}

/// What another build of the operator must not change.
#[derive(Debug, PartialEq)]
struct State {
    spec: Value,
    version: String,
    handled: Handled,
    identities: Identities,
    pods: Vec<String>,
}

impl State {
    /// Changes the spec and changes it back. So the operator that is active now must have finished
    /// a reconciliation and written the status, and it has found no pod outdated.
    async fn after_reconciliation(cluster: &RaftCluster) -> Result<Self> {
        for limit in [99, 100] {
            cluster
                .patch(&json!({ "healing": { "maxReplacementsPerHour": limit } }))
                .await?;
            cluster.settled(READY_LIMIT).await?;
        }
        let status = cluster.status().await?;
        Ok(Self {
            spec: cluster.object().await?.data["spec"].take(),
            version: status.version,
            handled: status.handled,
            identities: identities(cluster).await?,
            pods: pod_runs(cluster).await?,
        })
    }
}
