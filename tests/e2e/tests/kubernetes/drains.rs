//! All machines are drained or replaced, although each volume is bound to one.

use std::time::Instant;

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use raftery_e2e::kube::RaftCluster;
use raftery_e2e::machines;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::undo::Undo;
use serde_json::json;

use crate::REPLACED_LIMIT;
use crate::clusters::{self, wait_for_count};
use crate::watched::Watched;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "replaces each Kubernetes node: CASE=drains make soak"]
async fn each_machine_is_replaced_and_then_one_fails() -> Outcome {
    let sandbox = crate::sandbox("e2e-renew").await?;
    let spec = json!({ "healing": { "unresponsiveAfter": "20s", "nodeLostAfter": "60s", "maxReplacementsPerHour": 10 } });
    let demo = clusters::create(&sandbox.kube, "demo", &spec).await?;
    let watched = Watched::start(&demo).await?;
    for machine in ["n1", "n2", "n3"] {
        let mut ordinal = 0;
        while demo.machine(ordinal).await? != machine {
            ordinal += 1;
        }
        let old = demo.member_id(ordinal).await?;
        let loss = machines::destroy(machine)?;
        // One of the new machines comes only after the healing.
        if machine == "n2" {
            clusters::wait_for_replacement(&demo, ordinal, &old).await?;
        }
        loss.undo()?;
        clusters::wait_for_replacement(&demo, ordinal, &old).await?;
        wait_for_one_voter_per_machine(&demo).await?;
    }
    let outage = machines::power_off(&demo.machine(demo.leader(REPLACED_LIMIT).await?).await?)?;
    demo.wait_until("a member is down", REPLACED_LIMIT, |it| {
        it.ready_replicas == 2
    })
    .await?;
    watched.wait_for_put().await?;
    outage.undo()?;
    demo.settled(REPLACED_LIMIT).await?;
    let seen = watched.finish_within(3 + 3..=3 + 4 * 2).await?;
    println!(
        "figure: three new machines took {} member IDs",
        seen.history.members().len() - 3
    );
    Ok(())
}

async fn wait_for_one_voter_per_machine(demo: &RaftCluster) -> anyhow::Result<()> {
    demo.wait_until("the voters are spread", REPLACED_LIMIT, |status| {
        status.is_settled(3) && status.has("MembersSpread", "True")
    })
    .await?;
    demo.settled(REPLACED_LIMIT).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "moves each member at least once: CASE=drains make soak"]
async fn each_machine_is_drained_without_a_person() -> Outcome {
    let sandbox = crate::sandbox("e2e-leave").await?;
    let spec = json!({ "healing": { "leaveCordonedNodes": true } });
    let demo = clusters::create(&sandbox.kube, "demo", &spec).await?;
    let founders = demo.status().await?.members;
    let watched = Watched::start(&demo).await?;

    // A machine returns only after the next drain has ended, so waiting for it would never help.
    let (mut away, mut times) = (None, Vec::new());
    for machine in ["n1", "n2", "n3"] {
        let began = Instant::now();
        let drained = machines::drain(machine)?;
        times.push(began.elapsed());
        if let Some(previous) = away.replace(drained) {
            demo.settled(REPLACED_LIMIT).await?;
            previous.undo()?;
        }
    }

    let status = demo.status().await?;
    for (founder, member) in founders.iter().zip(&status.members) {
        assert_ne!(founder.id, member.id, "{status}");
    }
    // No member moves more than once in a drain, and a move takes at most two IDs.
    let seen = watched.finish_within(3 + 3..=3 + 3 * 3 * 2).await?;
    assert_eq!(seen.history.voters_min(), 3);
    wait_for_count::<PersistentVolumeClaim>(&sandbox.kube, 3).await?;
    away.map(Undo::undo).transpose()?;
    wait_for_one_voter_per_machine(&demo).await?;
    println!(
        "figure: three drains took {times:.0?} and {} member IDs; the writer's longest pause was {:.2?}",
        seen.history.members().len() - 3,
        seen.pause
    );
    Ok(())
}
