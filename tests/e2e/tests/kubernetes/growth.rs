//! Volumes that really have their size grow ahead of a writer.

use std::time::Duration;

use anyhow::{Context, Result};
use etcd_client::GetOptions;
use raftery_e2e::kube::RaftCluster;
use raftery_e2e::machines;
use raftery_e2e::outcome::Outcome;
use serde_json::json;

use crate::REPLACED_LIMIT;
use crate::clusters::{self, identities, pod_runs};

const FIRST_SIZE_MIB: u32 = 128;
/// The writer never waits for the operator. It gets faster with the data, so that each expansion and
/// the restarts for its quota have this much time.
const DOUBLING_TIME: Duration = Duration::from_secs(120);
/// Less than half of the first quota, so this much needs no pauses.
const HEAD_START_MIB: u32 = 18;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes ten minutes: CASE=growing-volumes make soak"]
async fn no_put_fails_while_volumes_and_quota_grow() -> Outcome {
    fill_three_times("e2e-growth", None).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes ten minutes: CASE=growing-volumes make soak"]
async fn volumes_grow_without_restarts_below_a_fixed_quota() -> Outcome {
    fill_three_times("e2e-growth-fixed", Some("1Gi")).await
}

async fn fill_three_times(namespace: &str, quota: Option<&str>) -> Outcome {
    machines::add(&["sized-volumes"])?;
    let sandbox = crate::sandbox(namespace).await?;
    let size = format!("{FIRST_SIZE_MIB}Mi");
    let storage =
        json!({ "storageClassName": "sized", "size": size, "maxSize": "4Gi", "quota": quota });
    let spec = json!({ "storage": storage, "healing": {} });
    let demo = clusters::create(&sandbox.kube, "demo", &spec).await?;
    assert_eq!(sizes_mib(&demo).await?, [u64::from(FIRST_SIZE_MIB); 3]);
    let (members, first_pods) = (identities(&demo).await?, pod_runs(&demo).await?);

    let total_mib = 3 * FIRST_SIZE_MIB;
    write(&demo, total_mib).await?;
    demo.settled(REPLACED_LIMIT).await?;
    let (sizes, pods) = (sizes_mib(&demo).await?, pod_runs(&demo).await?);
    assert_eq!(pods == first_pods, quota.is_some());

    // A GitOps tool applies the first size again, here with a change that the operator must notice.
    let again = json!({ "storage": storage, "healing": { "maxReplacementsPerHour": 7 } });
    clusters::create(&sandbox.kube, "demo", &again).await?;
    assert_eq!(sizes_mib(&demo).await?, sizes);
    assert_eq!(pod_runs(&demo).await?, pods);
    assert_eq!(identities(&demo).await?, members);
    let status = demo.status().await?;
    assert!(status.has("StorageFits", "True"), "{status}");
    for ordinal in 0..3 {
        let count = Some(GetOptions::new().with_prefix().with_count_only());
        let found = demo.client(ordinal).await?.get("bulk/", count).await?;
        assert_eq!(found.count(), i64::from(total_mib));
    }
    println!(
        "figure: {total_mib} MiB were put without a failure; volumes of {size} grew to {sizes:?} MiB (quota: {})",
        quota.unwrap_or("default")
    );
    Ok(())
}

async fn write(demo: &RaftCluster, total_mib: u32) -> Result<()> {
    let etcdctl = clusters::etcdctl(demo).await?;
    let letters = std::iter::repeat_with(fastrand::alphanumeric);
    let value: String = letters.take(1 << 20).collect();
    for number in 1..=total_mib {
        let began = tokio::time::Instant::now();
        let key = format!("bulk/{number}");
        let arguments = ["put", &key, "--dial-timeout=15s", "--command-timeout=15s"];
        let put = etcdctl.run_with_input(&arguments, &value).await;
        put.with_context(|| format!("put {number} of {total_mib}"))?;
        if number >= HEAD_START_MIB {
            let doublings = (1.0 + 1.0 / f64::from(number)).log2();
            tokio::time::sleep_until(began + DOUBLING_TIME.mul_f64(doublings)).await;
        }
    }
    Ok(())
}

/// Returns the sizes of the file systems, as the members see them.
async fn sizes_mib(demo: &RaftCluster) -> Result<Vec<u64>> {
    let mut sizes = Vec::new();
    for ordinal in 0..3 {
        let status = demo.admin(ordinal).await?.status().await?;
        sizes.push(status.disk.context("no disk is reported")?.total_bytes >> 20);
    }
    Ok(sizes)
}
