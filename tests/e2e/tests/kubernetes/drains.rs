//! `spec.healing.leaveCordonedNodes`: all machines are drained, although each volume is bound to one.

use std::time::Instant;

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use raftery_e2e::machines;
use raftery_e2e::outcome::Outcome;
use serde_json::json;

use crate::REPLACED_LIMIT;
use crate::clusters::{self, wait_for_count};
use crate::watched::Watched;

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
    println!(
        "figure: three drains took {times:.0?} and {} member IDs; the writer's longest pause was {:.2?}",
        seen.history.members().len() - 3,
        seen.pause
    );
    Ok(())
}
