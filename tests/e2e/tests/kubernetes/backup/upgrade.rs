//! The operator and then the members are upgraded from a release, under a running backup.

use std::time::Duration;

use raftery_e2e::kube::{Sandbox, Status};
use raftery_e2e::outcome::Outcome;
use serde_json::json;

use super::{
    VOLUME_URL, connect, create_volume, destroy, keys, on_volume, put, wait_until_current,
    wait_until_stored,
};
use crate::READY_LIMIT;
use crate::clusters::{self, VERSION, pod_runs};
use crate::released::{install_release, raise_version, upgrade_operator};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a development cluster without the chart: CASE=backup-upgrade-63ef9bf make soak"]
async fn a_backup_continues_through_an_upgrade() -> Outcome {
    let sandbox = Sandbox::new("e2e-backup-upgrade").await?;
    let kube = &sandbox.kube;
    install_release().await?;
    create_volume(kube).await?;
    let mut spec = on_volume(VOLUME_URL, "1s");
    spec["replicas"] = json!(3);
    let demo = clusters::apply(kube, "demo", &spec).await?;
    let mut client = connect(&demo).await?;
    let first = put(&mut client, "key/1").await?;
    let has_range = |status: &Status| {
        status.backup["revision"] == first && !status.backup["recoverableFrom"].is_null()
    };
    let before = demo
        .wait_until("the write is stored", READY_LIMIT, has_range)
        .await?;
    assert_ne!(before.version, VERSION);
    let pods = pod_runs(&demo).await?;

    upgrade_operator().await?;
    for round in 0..10 {
        // The status must follow the spec, so the new operator has reconciled.
        demo.patch(&json!({ "healing": { "maxReplacementsPerHour": 50 + round } }))
            .await?;
        wait_until_current(&demo).await?;
        tokio::time::sleep(Duration::from_secs(3)).await;
        assert_eq!(pod_runs(&demo).await?, pods);
    }
    wait_until_stored(&demo, put(&mut client, "key/2").await?).await?;

    raise_version(&demo).await?;
    let last = put(&mut connect(&demo).await?, "key/3").await?;
    let is_stored =
        |status: &Status| status.has("BackupCurrent", "True") && status.backup["revision"] == last;
    let after = demo
        .wait_until("the new pod stores", READY_LIMIT, is_stored)
        .await?;
    let deployment = kube
        .kubectl(&["get", "deployment/demo-backup", "--output=json"])
        .await?;
    assert!(
        deployment.contains(&format!("raftery-node:{VERSION}")),
        "{deployment}"
    );
    for field in ["history", "recoverableFrom", "fork"] {
        assert_eq!(after.backup[field], before.backup[field], "{field}");
    }

    // The image of 0.12.0 lacks the default restore.
    for version in [&*before.version, VERSION] {
        destroy(&demo).await?;
        spec["version"] = json!(version);
        clusters::apply(kube, "demo", &spec).await?;
        assert_eq!(
            keys(&mut connect(&demo).await?).await?,
            ["key/1", "key/2", "key/3"]
        );
    }
    Ok(())
}
