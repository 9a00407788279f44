//! Changes that restart pods. Changes that fail are tested in `alone/rollouts.rs`.

use anyhow::{Context, ensure};
use kube::ResourceExt;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::wait;
use serde_json::json;

use crate::clusters::{self, VERSION, config_maps, identities, wait_for_event};
use crate::watched::Watched;
use crate::{READY_LIMIT, REPLACED_LIMIT};

/// The same node image with another digest.
const NEXT_IMAGE: &str = "localhost/raftery-node:next";

#[tokio::test(flavor = "multi_thread")]
async fn changed_settings_restart_each_member_once_and_no_leader() -> Outcome {
    let sandbox = crate::sandbox("e2e-rolling").await?;
    let spec = json!({ "podTemplate": { "metadata": { "annotations": { "color": "red" } } } });
    let demo = clusters::create(&sandbox.kube, "demo", &spec).await?;
    assert!(demo.pod(0).await?.annotations().contains_key("color"));
    let before = identities(&demo).await?;
    let old_config = config_maps(&demo).await?;
    let watched = Watched::start(&demo).await?;

    demo.patch(&json!({
        "image": NEXT_IMAGE,
        "version": VERSION,
        "options": { "heartbeatInterval": "150ms", "shedClients": false, "leaderPlacement": false },
        "podTemplate": null,
    }))
    .await?;
    // The cluster must not be ready before its last pod is up to date.
    println!("rolled out in {:.1?}", demo.settled(REPLACED_LIMIT).await?);
    for pod in demo.pods().await? {
        assert!(
            !pod.annotations().contains_key("color"),
            "{}",
            pod.name_any()
        );
        let spec = pod.spec.context("a pod has a spec")?;
        assert_eq!(spec.containers[0].image.as_deref(), Some(NEXT_IMAGE));
    }
    wait::until("only the new ConfigMap is left", READY_LIMIT, async || {
        let names = config_maps(&demo).await?;
        ensure!(names.len() == 1 && names != old_config, "{names:?}");
        Ok(())
    })
    .await?;
    wait_for_event(&demo, "DataEqual", "its hash at revision").await?;
    let history = watched.finish(3).await?.history;
    assert_eq!(history.pods.len(), 3 + 3, "each pod is recreated once");
    assert!(history.deleted_leaders.is_empty(), "{history:x?}");
    assert_eq!(identities(&demo).await?, before);
    Ok(())
}
