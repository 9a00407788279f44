//! Machines that are drained, rebooted or lost. Each volume is bound to its machine.

use std::time::Duration;

use anyhow::Result;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use raftery_e2e::kube::RaftCluster;
use raftery_e2e::machines;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::report::Figure;
use serde_json::json;

use crate::READY_LIMIT;
use crate::clusters::{self, identities, spread, wait_for_count, wait_for_replacement};
use crate::watched::Watched;

/// Well above the 8 s after which Kubernetes notices that a machine is down. Until then, its member
/// looks like one that hangs on a healthy machine.
const UNRESPONSIVE_AFTER: Duration = Duration::from_secs(20);
/// The writer puts six keys at a time, so this rate resolves pauses of 30 ms.
const PUTS_PER_SECOND: u32 = 200;

#[tokio::test(flavor = "multi_thread")]
async fn drains_and_a_reboot_cost_no_member_and_no_disk() -> Outcome {
    let sandbox = crate::sandbox("e2e-drains").await?.deleted_in_background();
    let mut spec = spread("demo");
    spec["healing"] = json!({ "unresponsiveAfter": format!("{}s", UNRESPONSIVE_AFTER.as_secs()) });
    let demo = clusters::create(&sandbox.kube, "demo", &spec).await?;
    let before = identities(&demo).await?;
    let mut pause = Figure::new(
        "longest pause of a client while the leader's machine is drained",
        Duration::from_millis(500),
    );
    for ordinal in 0..3 {
        pause.add(drain_leader(&demo, ordinal).await?);
    }
    reboot_leader(&demo).await?;
    assert_eq!(identities(&demo).await?, before);
    pause.print();
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_member_of_a_deleted_machine_is_replaced() -> Outcome {
    let sandbox = crate::sandbox("e2e-lost-machine").await?;
    let demo = clusters::create(&sandbox.kube, "demo", &spread("demo")).await?;
    wait_for_spread(&demo, "True").await?;
    let watched = Watched::start(&demo).await?;
    let ordinal = demo.leader(READY_LIMIT).await?;
    let old = demo.member_id(ordinal).await?;

    let loss = machines::destroy(&demo.machine(ordinal).await?)?;
    wait_for_replacement(&demo, ordinal, &old).await?;
    assert_eq!(watched.finish(3 + 2).await?.history.voters_min(), 3);
    wait_for_count::<PersistentVolumeClaim>(&sandbox.kube, 3).await?;
    // Three members now share two machines.
    wait_for_spread(&demo, "False").await?;
    loss.undo()?;
    Ok(())
}

/// Lets a member lead, drains its machine and brings it back. Returns the writer's longest pause.
async fn drain_leader(demo: &RaftCluster, ordinal: u32) -> Result<Duration> {
    demo.lead(ordinal).await?;
    let watched = Watched::at_rate(demo, PUTS_PER_SECOND).await?;
    let machine = demo.machine(ordinal).await?;
    let drain = machines::drain(&machine)?;
    wait_for_problem(demo, ordinal, &format!("{machine}, which is cordoned")).await?;
    watched.wait_for_put().await?;
    drain.undo()?;
    demo.settled(READY_LIMIT).await?;
    Ok(watched.finish(3).await?.pause)
}

async fn reboot_leader(demo: &RaftCluster) -> Result<()> {
    let watched = Watched::start(demo).await?;
    let ordinal = demo.leader(READY_LIMIT).await?;
    let machine = demo.machine(ordinal).await?;
    let outage = machines::power_off(&machine)?;
    // The operator may have run on this machine. Its timers run once it reports the problem.
    wait_for_problem(demo, ordinal, &format!("{machine}, which is not ready")).await?;
    tokio::time::sleep(UNRESPONSIVE_AFTER).await;
    outage.undo()?;
    demo.settled(READY_LIMIT).await?;
    watched.finish(3).await?;
    Ok(())
}

async fn wait_for_problem(demo: &RaftCluster, ordinal: u32, words: &str) -> Result<()> {
    demo.wait_until("the status names the machine", READY_LIMIT, |status| {
        status
            .member(ordinal)
            .is_some_and(|member| member.problem.contains(words))
    })
    .await?;
    Ok(())
}

async fn wait_for_spread(demo: &RaftCluster, expected: &str) -> Result<()> {
    let what = format!("MembersSpread is {expected}");
    demo.wait_until(&what, READY_LIMIT, |status| {
        status.has("MembersSpread", expected)
    })
    .await?;
    Ok(())
}
