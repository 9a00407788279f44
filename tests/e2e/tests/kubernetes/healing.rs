//! Members that hang or lose their disks, and lost Secrets.

use std::time::{Duration, Instant};

use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Secret};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::report::Figure;
use raftery_e2e::{pods, wait};
use serde_json::json;

use crate::certificates::Certificates;
use crate::clusters::{
    self, identities, lose_disk, pod_runs, wait_for_count, wait_for_replacement,
};
use crate::watched::Watched;
use crate::{READY_LIMIT, REPLACED_LIMIT};

#[tokio::test(flavor = "multi_thread")]
async fn frozen_and_emptied_members_are_replaced_under_load() -> Outcome {
    let sandbox = crate::sandbox("e2e-healing").await?;
    let demo = clusters::create(&sandbox.kube, "demo", &json!({})).await?;
    let mut replaced = Figure::new("a frozen member is replaced", Duration::from_secs(60));
    let watched = Watched::start(&demo).await?;
    // First a follower, then the leader.
    for ordinal in [1, 2] {
        demo.lead(2).await?;
        let old = demo.member_id(ordinal).await?;
        let begun = Instant::now();
        pods::freeze(&demo, ordinal).await?;
        wait_for_replacement(&demo, ordinal, &old).await?;
        replaced.add(begun.elapsed());
    }
    assert_eq!(watched.finish(3 + 4).await?.history.voters_min(), 3);

    // The empty disk at the founder's ordinal must not start a second cluster.
    demo.patch(&json!({ "healing": { "unresponsiveAfter": "10m" } }))
        .await?;
    let watched = Watched::start(&demo).await?;
    demo.lead(0).await?;
    lose_disk(&demo, 0).await?;
    watched.finish(3 + 4 + 1).await?;
    wait_for_count::<PersistentVolumeClaim>(&sandbox.kube, 3).await?;
    replaced.print();
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn two_lost_members_of_five_are_replaced() -> Outcome {
    let sandbox = crate::sandbox("e2e-two-of-five").await?;
    let demo = clusters::create(&sandbox.kube, "demo", &json!({ "replicas": 5 })).await?;
    let watched = Watched::start(&demo).await?;
    demo.lead(1).await?;
    let frozen = demo.member_id(1).await?;
    pods::freeze(&demo, 1).await?;
    lose_disk(&demo, 3).await?;
    wait_for_replacement(&demo, 1, &frozen).await?;
    let history = watched.finish(5 + 2 + 1).await?.history;
    assert!(history.voters_min() >= 4, "{:x?}", history.configurations);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_secrets_and_cas_return_without_a_restart() -> Outcome {
    let sandbox = crate::sandbox("e2e-secrets").await?;
    let kube = &sandbox.kube;
    let demo = clusters::create(kube, "demo", &json!({ "tls": { "caOverlap": "5s" } })).await?;
    let first = Certificates::of(&demo).await?;
    let before = (identities(&demo).await?, pod_runs(&demo).await?);
    let watched = Watched::start(&demo).await?;

    // The operator does not watch Secrets. It reads them more often if certificates live shorter.
    demo.patch(&json!({ "tls": { "certificateLifetime": "2m" } }))
        .await?;
    for secret in ["demo-admin", "demo-client", "demo-ca"] {
        kube.kubectl(&["delete", "secret", secret, "--wait=false"])
            .await?;
        let get = async || Ok(kube.objects::<Secret>().get(secret).await?);
        wait::until("the Secret returns", REPLACED_LIMIT, get).await?;
    }
    first.wait_for_new_authorities(&demo).await?;
    // A new generation shows that the status is not from the time before.
    demo.patch(&json!({ "healing": { "unresponsiveAfter": "10m" } }))
        .await?;
    demo.settled(READY_LIMIT).await?;
    assert_eq!((identities(&demo).await?, pod_runs(&demo).await?), before);

    lose_disk(&demo, 1).await?;
    watched.finish(3 + 1).await?;
    Ok(())
}
