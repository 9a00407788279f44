//! Scales clusters up and down.

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use raftery_e2e::outcome::Outcome;
use serde_json::json;

use crate::READY_LIMIT;
use crate::clusters::{self, identities, wait_for_count};
use crate::watched::Watched;

#[tokio::test(flavor = "multi_thread")]
async fn scaling_loses_no_write_and_no_removed_member_returns() -> Outcome {
    let sandbox = crate::sandbox("e2e-scaling").await?;
    let kube = &sandbox.kube;
    let demo = clusters::create(kube, "demo", &json!({})).await?;
    let before = identities(&demo).await?;
    let watched = Watched::start(&demo).await?;
    for size in [5, 3, 5, 3] {
        if size == 3 {
            demo.lead(4).await?;
        }
        let replicas = format!("--replicas={size}");
        kube.kubectl(&["scale", "raftcluster", "demo", &replicas])
            .await?;
        let took = demo.settled(READY_LIMIT).await?;
        println!("{size} members after {took:.1?}");
        wait_for_count::<PersistentVolumeClaim>(kube, size).await?;
    }
    let history = watched.finish(3 + 2 + 2).await?.history;
    assert!(history.deleted_leaders.is_empty(), "{history:x?}");
    assert_eq!(identities(&demo).await?, before);
    Ok(())
}
