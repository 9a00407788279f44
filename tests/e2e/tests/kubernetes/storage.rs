//! Changes of the size of the volumes and of the quotas.

use anyhow::{Context, Result};
use raftery_e2e::kube::RaftCluster;
use raftery_e2e::outcome::Outcome;
use serde_json::json;

use crate::READY_LIMIT;
use crate::clusters::{self, identities, plugin, pod_runs};

#[tokio::test(flavor = "multi_thread")]
async fn volumes_and_quota_grow_but_volumes_never_shrink() -> Outcome {
    let sandbox = crate::sandbox("e2e-storage").await?;
    let spec = json!({ "replicas": 1, "storage": { "size": "1Gi", "quota": "512Mi" } });
    let demo = clusters::create(&sandbox.kube, "demo", &spec).await?;
    assert_eq!(quota_bytes(&demo).await?, 512 << 20);
    let (before, pods) = (identities(&demo).await?, pod_runs(&demo).await?);

    fill_a_prefix(&demo).await?;
    demo.patch(&json!({ "storage": { "size": "4Gi" } })).await?;
    wait_for_capacity(&demo, 0, "4Gi").await?;
    demo.patch(&json!({ "storage": { "size": "2Gi" } })).await?;
    demo.wait_until("both warnings are reported", READY_LIMIT, |status| {
        status.reports("StorageFits", "VolumeLarger", &["spec.storage.size"])
            && status.reports("QuotasFit", "PrefixFull", &["tenants"])
            && status.has("Ready", "True")
    })
    .await?;
    assert_eq!(pod_runs(&demo).await?, pods);

    demo.patch(&json!({ "storage": { "size": "4Gi", "quota": "3Gi" } }))
        .await?;
    demo.settled(READY_LIMIT).await?;
    assert_eq!(quota_bytes(&demo).await?, 3 << 30);
    assert_eq!(identities(&demo).await?, before);

    demo.patch(&json!({ "replicas": 2 })).await?;
    wait_for_capacity(&demo, 1, "4Gi").await?;
    Ok(())
}

/// Adds a quota to the spec, and expects it to refuse the second key of one tenant.
async fn fill_a_prefix(demo: &RaftCluster) -> Result<()> {
    let rule = json!({ "name": "tenants", "prefix": "/", "each": true, "keys": 1 });
    demo.patch(&json!({ "quotas": [rule] })).await?;
    demo.wait_until("the quota is in force", READY_LIMIT, |status| {
        status.has("QuotasApplied", "True")
    })
    .await?;
    let put = async |key: &str| plugin(demo, &["put", key, "value", "--cluster=demo"]).await;
    put("/a/1").await?;
    let refusal = format!("{:#}", put("/a/2").await.err().context("it was put")?);
    assert!(refusal.contains("the rule tenants"), "{refusal}");
    put("/b/1").await?;
    Ok(())
}

async fn wait_for_capacity(cluster: &RaftCluster, ordinal: u32, size: &str) -> Result<()> {
    cluster
        .wait_until("the volume has grown", READY_LIMIT, |status| {
            status
                .member(ordinal)
                .is_some_and(|member| member.capacity == size)
        })
        .await?;
    Ok(())
}

/// Returns the quota that the first node enforces.
async fn quota_bytes(cluster: &RaftCluster) -> Result<u64> {
    let metrics = cluster.get(0, "/metrics").await?;
    let quota = metrics
        .lines()
        .find_map(|line| line.strip_prefix("etcd_server_quota_backend_bytes "));
    Ok(quota.context("the metrics contain no quota")?.parse()?)
}
