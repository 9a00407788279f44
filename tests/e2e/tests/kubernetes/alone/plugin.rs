//! `kubectl raftery` after changes of the operator's installation.

use std::time::Duration;

use anyhow::{Context, ensure};
use raftery_e2e::operator::Installation;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::{machines, wait};

use crate::clusters::{self, identities, plugin, spread};
use crate::status::plugin_output;
use crate::{READY_LIMIT, REPLACED_LIMIT};

/// The time within which users are promised to learn that nobody updates the status.
const STALE_LIMIT: Duration = Duration::from_secs(30);
const MIRROR: &str = "localhost/mirror/raftery-node";

#[tokio::test(flavor = "multi_thread")]
async fn the_plugin_changes_the_registry_and_notices_no_operator() -> Outcome {
    let sandbox = crate::sandbox("e2e-plugin").await?.deleted_in_background();
    // The plugin has nothing to advise only if the cluster survives the loss of a machine.
    let demo = clusters::create(&sandbox.kube, "demo", &spread("demo")).await?;
    // From now on, the cluster keeps its image.
    demo.wait_until("the version is rolled out", READY_LIMIT, |status| {
        !status.version.is_empty()
    })
    .await?;
    let before = identities(&demo).await?;

    let mirrored = format!("{MIRROR}:dev");
    machines::tag_image("localhost/raftery-node:dev", &mirrored)?;
    let repository = format!("nodeImage.repository={MIRROR}");
    let _upgrade = Installation::MAIN
        .upgrade_temporarily(&[&repository])
        .await?;
    plugin(&demo, &["restart", "demo"]).await?;
    demo.wait_until("the restart is handled", REPLACED_LIMIT, |status| {
        status.handled.restart.is_some()
    })
    .await?;
    demo.settled(REPLACED_LIMIT).await?;
    for pod in demo.ready_pods(3).await? {
        let spec = pod.spec.context("a pod has a spec")?;
        assert_eq!(spec.containers[0].image.as_ref(), Some(&mirrored));
    }
    assert_eq!(identities(&demo).await?, before);

    let is_stale = |output: &str| output.to_lowercase().contains("stale");
    wait::until("the plugin has no doubts", READY_LIMIT, async || {
        let output = plugin_output(&demo, &["status"]).await;
        let is_content = output.contains("Nothing to do") && !is_stale(&output);
        ensure!(is_content, "{output}");
        Ok(())
    })
    .await?;
    let _stop = Installation::MAIN.stop_temporarily().await?;
    wait::until("the plugin calls it stale", STALE_LIMIT, async || {
        let output = plugin_output(&demo, &["status"]).await;
        let warns = is_stale(&output) && !output.contains("Nothing to do");
        ensure!(warns, "{output}");
        Ok(())
    })
    .await?;
    Ok(())
}
