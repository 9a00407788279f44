//! The commands of `kubectl raftery`.

use std::time::Duration;

use anyhow::{Result, ensure};
use raftery_e2e::kube::RaftCluster;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::wait;
use serde_json::json;

use crate::clusters::{self, identities, plugin, wait_for_replacement};
use crate::watched::Watched;
use crate::{READY_LIMIT, REPLACED_LIMIT};

const TRANSFER_LIMIT: Duration = Duration::from_secs(30);

#[tokio::test(flavor = "multi_thread")]
async fn the_plugin_shows_transfers_restarts_and_replaces() -> Outcome {
    let sandbox = crate::sandbox("e2e-levers").await?;
    let demo = clusters::create(&sandbox.kube, "demo", &json!({})).await?;
    let (id, machine) = (demo.member_id(1).await?, demo.machine(1).await?);
    let words = [
        "3 of 3 members ready",
        "Leader",
        "1Gi",
        "QuorumHealthy",
        "FSYNC P99",
    ];
    wait_for_output(&demo, "status", &words).await?;
    wait_for_output(&demo, "members", &[&id, &machine, "data-demo-1"]).await?;
    transfer(&demo).await?;
    restart(&demo).await?;
    replace(&demo).await?;
    Ok(())
}

/// The operator tries each request once, and a transfer may time out on a busy machine. So this
/// repeats the request, as a user would.
async fn transfer(demo: &RaftCluster) -> Result<()> {
    let pod = format!("demo-{}", (demo.leader(READY_LIMIT).await? + 1) % 3);
    wait::until("the requested member leads", REPLACED_LIMIT, async || {
        let earlier = demo.status().await?.handled.transfer;
        plugin(demo, &["transfer", &pod]).await?;
        demo.wait_until("the request is handled", READY_LIMIT, |status| {
            status.handled.transfer != earlier
        })
        .await?;
        demo.wait_until("leadership has moved", TRANSFER_LIMIT, |status| {
            status.leader.as_ref() == Some(&pod)
        })
        .await?;
        Ok(())
    })
    .await?;
    Ok(())
}

async fn restart(demo: &RaftCluster) -> Result<()> {
    let before = identities(demo).await?;
    let watched = Watched::start(demo).await?;
    demo.settled(READY_LIMIT).await?;
    let output = plugin(demo, &["restart", "--all"]).await?;
    assert!(output.contains("1 done."), "{output}");
    assert!(demo.status().await?.handled.restart.is_some());
    let output = plugin(demo, &["restart", "--all", "--since", "1h ago"]).await?;
    assert!(output.contains("1 done."), "{output}");
    demo.settled(REPLACED_LIMIT).await?;
    let history = watched.finish(3).await?.history;
    assert_eq!(history.pods.len(), 3 + 3, "each pod is recreated once");
    assert_eq!(identities(demo).await?, before);
    Ok(())
}

/// Replaces the leader. While the cluster is paused, the plan shows what the operator would do.
async fn replace(demo: &RaftCluster) -> Result<()> {
    let ordinal = demo.leader(READY_LIMIT).await?;
    let old = demo.member_id(ordinal).await?;
    let watched = Watched::start(demo).await?;
    demo.patch(&json!({ "paused": true })).await?;
    plugin(demo, &["replace", &format!("demo-{ordinal}")]).await?;
    wait_for_output(demo, "plan", &["paused; otherwise: start replacing", &old]).await?;
    assert_eq!(demo.pods().await?.len(), 3);

    demo.patch(&json!({ "paused": false })).await?;
    wait_for_replacement(demo, ordinal, &old).await?;
    assert_eq!(demo.status().await?.handled.replace, Some(old));
    assert_eq!(watched.finish(3 + 2).await?.history.voters_min(), 3);
    Ok(())
}

async fn wait_for_output(demo: &RaftCluster, verb: &str, words: &[&str]) -> Result<()> {
    let what = format!("kubectl raftery {verb} prints {words:?}");
    wait::until(&what, READY_LIMIT, async || {
        let output = plugin(demo, &[verb]).await?;
        ensure!(words.iter().all(|word| output.contains(word)), "{output}");
        println!("$ kubectl raftery {verb}\n{output}");
        Ok(())
    })
    .await?;
    Ok(())
}
