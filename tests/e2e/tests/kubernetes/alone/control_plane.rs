//! Failures of the API server and of the operator.

use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use raftery_e2e::machines;
use raftery_e2e::operator::Installation;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::pods::{self, Disk};
use raftery_e2e::report::Progress;
use serde_json::json;

use crate::REPLACED_LIMIT;
use crate::clusters::{self, wait_for_count, wait_for_replacement};
use crate::watched::Watched;

const OUTAGE: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_lost_during_an_api_outage_is_replaced_once() -> Outcome {
    let sandbox = crate::sandbox("e2e-api-server")
        .await?
        .deleted_in_background();
    // Shorter than the outage, but enough for the kubelet to restart the container afterwards.
    let spec = json!({ "healing": { "unresponsiveAfter": "45s" } });
    let demo = clusters::create(&sandbox.kube, "demo", &spec).await?;
    let watched = Watched::start(&demo).await?;
    let (old, disk) = (demo.member_id(1).await?, Disk::of(&demo, 1).await?);

    let outage = machines::stop_api_server()?;
    disk.empty()?;
    tokio::time::sleep(OUTAGE).await;
    outage.undo()?;

    wait_for_replacement(&demo, 1, &old).await?;
    watched.finish(3 + 1).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_second_replica_finishes_a_replacement() -> Outcome {
    let sandbox = crate::sandbox("e2e-takeover")
        .await?
        .deleted_in_background();
    let demo = clusters::create(&sandbox.kube, "demo", &json!({})).await?;
    let watched = Watched::start(&demo).await?;
    let progress = Progress::default();
    let old = demo.member_id(1).await?;

    // While no pod is scheduled, the replacement cannot end, and no third operator can start.
    let cordon = machines::cordon_all()?;
    demo.annotate(&format!("raftery.dev/replace={old}")).await?;
    wait_for_count::<Pod>(&sandbox.kube, 3 + 1).await?;
    pods::kill_operator(&Installation::MAIN.active_replica().await?).await?;
    progress.print("killed the operator before the additional member joined");
    let second = Installation::MAIN.active_replica().await?;
    progress.print("the second replica has taken over");
    cordon.undo()?;

    demo.wait_until("the old member is removed", REPLACED_LIMIT, |status| {
        status.handled.replace.as_ref() == Some(&old)
    })
    .await?;
    pods::kill_operator(&second).await?;
    progress.print("killed the operator after the old member was removed");
    wait_for_replacement(&demo, 1, &old).await?;
    assert_eq!(watched.finish(3 + 2).await?.history.voters_min(), 3);
    Ok(())
}
