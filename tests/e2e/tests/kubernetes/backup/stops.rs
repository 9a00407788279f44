//! `replicas: 0` loses no data, and says whether the backup is complete.

use k8s_openapi::api::core::v1::Pod;
use raftery_e2e::kube::Status;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::s3::S3Server;
use serde_json::json;

use super::{
    VOLUME_URL, connect, control_plane_address, create_volume, keys, on_volume, put,
    small_manifest, stop_at,
};
use crate::READY_LIMIT;
use crate::clusters::{self, plugin, wait_for_count, wait_for_event};

#[tokio::test(flavor = "multi_thread")]
async fn a_stop_saves_a_deleted_claim_and_the_last_write() -> Outcome {
    let sandbox = crate::sandbox("e2e-stop").await?;
    let kube = &sandbox.kube;
    create_volume(kube).await?;
    let mut spec = on_volume(VOLUME_URL, "1h");
    spec["healing"] = json!({ "maxReplacementsPerHour": 0 });
    let demo = clusters::apply(kube, "demo", &spec).await?;
    let last = put(&mut connect(&demo).await?, "key/last").await?;
    let table = kube.kubectl(&["get", "raft"]).await?;
    assert!(table.contains(" Current "), "{table}");

    kube.kubectl(&["delete", "pvc", "data-demo-0", "--wait=false"])
        .await?;
    wait_for_event(&demo, "StartReplacement", "being deleted").await?;
    stop_at(&demo, last).await?;
    wait_for_count::<Pod>(kube, 0).await?;

    demo.patch(&json!({ "replicas": 1 })).await?;
    assert_eq!(keys(&mut connect(&demo).await?).await?, ["key/last"]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes: CASE=disaster make soak"]
async fn a_stop_does_not_silence_a_failing_backup() -> Outcome {
    let sandbox = crate::sandbox("e2e-stop-failing").await?;
    let (demo, directory) = (sandbox.kube.cluster("demo"), tempfile::tempdir()?);
    let mut s3 = S3Server::start(control_plane_address().await?, directory.path()).await?;
    demo.kube.apply(&small_manifest(&s3)).await?;
    let mut client = connect(&demo).await?;
    s3.kill();
    let last = put(&mut client, "key/last").await?;
    demo.patch(&json!({ "replicas": 0 })).await?;
    wait_for_event(&demo, "Incomplete", &format!("stopped at revision {last}")).await?;
    let shown = plugin(&demo, &["status", "demo"]).await?;
    assert!(shown.contains("Incomplete"), "{shown}");

    // The pod still has the write.
    s3.restart().await?;
    let is_stored = |status: &Status| status.backup["revision"] == last;
    demo.wait_until("the write is stored", READY_LIMIT, is_stored)
        .await?;
    wait_for_count::<Pod>(&demo.kube, 0).await?;
    Ok(())
}
