//! Older or foreign data never silently wins over a cluster's own backup.

use std::path::PathBuf;

use anyhow::{Context, Result};
use raftery_e2e::claims::BoundClaim;
use raftery_e2e::kube::Sandbox;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::pods::Disk;
use raftery_e2e::s3::S3Server;
use serde_json::json;

use super::{
    VOLUME_URL, connect, control_plane_address, create_volume, destroy, keys, on_volume, put,
    small_manifest, stop_at, wait_until_stored,
};
use crate::READY_LIMIT;
use crate::clusters::{self, wait_for_event};

#[tokio::test(flavor = "multi_thread")]
async fn older_volumes_are_reported_until_a_person_chooses() -> Outcome {
    let sandbox = crate::sandbox("e2e-fork").await?;
    let (kube, directory) = (&sandbox.kube, tempfile::tempdir()?);
    create_volume(kube).await?;
    let demo = clusters::apply(kube, "demo", &on_volume(VOLUME_URL, "1s")).await?;
    let mut client = connect(&demo).await?;
    let old = put(&mut client, "key/old").await?;
    let copy = directory.path().join("copy");
    Disk::of(&demo, 0).await?.copy_to(&copy).await?;
    let new = put(&mut client, "key/new").await?;
    stop_at(&demo, new).await?;
    let history = demo.status().await?.backup["history"].clone();

    BoundClaim::wait_for(kube, "data-demo-0")
        .await?
        .restore(&copy)?;
    demo.patch(&json!({ "replicas": 1 })).await?;
    let both = format!("revision {new}, but the cluster went on from revision {old}");
    wait_for_event(&demo, "Forked", &both).await?;
    let status = demo.wait_until("a new history begins", READY_LIMIT, |status| {
        status.backup["fork"]["history"] == history && status.backup["history"] != history
    });
    let status = status.await?;
    let listing = clusters::plugin(&demo, &["backup", "list", "demo"]).await?;
    let first = history.as_str().context("no history")?;
    assert!(listing.contains(first), "{listing}");
    let message = &status
        .condition("BackupCurrent")
        .context("no condition")?
        .message;
    let command = message
        .split('`')
        .find(|part| part.contains("backup choose"))
        .context("it names no command")?
        .replace('\'', "");
    kube.kubectl(&Vec::from_iter(command.split(' ').skip(1)))
        .await?;
    assert_eq!(keys(&mut connect(&demo).await?).await?, ["key/old"]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clone_restores_its_own_backup_and_not_its_source() -> Outcome {
    let sandbox = crate::sandbox("e2e-clone").await?;
    let (kube, url) = (&sandbox.kube, "file:///backup/source");
    create_volume(kube).await?;
    let source = clusters::apply(kube, "source", &on_volume(url, "1s")).await?;
    let first = put(&mut connect(&source).await?, "key/first").await?;
    stop_at(&source, first).await?;

    let mut spec = on_volume(VOLUME_URL, "1s");
    spec["bootstrap"] = json!({ "backup": { "url": url } });
    let demo = clusters::apply(kube, "demo", &spec).await?;
    let own = put(&mut connect(&demo).await?, "key/own").await?;
    wait_for_event(&demo, "BootstrapIgnored", "a different location").await?;
    wait_until_stored(&demo, own).await?;

    destroy(&demo).await?;
    // The backup must not wait for an interval after the restore.
    spec["backup"]["interval"] = json!("1h");
    clusters::apply(kube, "demo", &spec).await?;
    assert_eq!(
        keys(&mut connect(&demo).await?).await?,
        ["key/first", "key/own"]
    );
    wait_for_event(&demo, "Restored", &format!("revision {own} ")).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes: CASE=disaster make soak"]
async fn one_manifest_in_two_namespaces_mixes_no_data() -> Outcome {
    let (first, second) = (
        crate::sandbox("e2e-production").await?,
        crate::sandbox("e2e-staging").await?,
    );
    let directory = tempfile::tempdir()?;
    let s3 = S3Server::start(control_plane_address().await?, directory.path()).await?;
    let (production, staging) = (first.kube.cluster("demo"), second.kube.cluster("demo"));
    let manifest = small_manifest(&s3);
    first.kube.apply(&manifest).await?;
    let mut client = connect(&production).await?;
    // By default, the second cluster neither restores the other's backup nor writes to it.
    second.kube.apply(&manifest).await?;
    wait_for_event(&staging, "StartedEmpty", &s3.url("demo")).await?;
    wait_for_event(&staging, "BackupFailing", "a URL of its own").await?;
    destroy(&staging).await?;
    let mut copying: serde_json::Value = serde_json::from_str(&manifest)?;
    copying["items"][2]["spec"]["bootstrap"] = json!({ "backup": {} });
    second.kube.apply(&copying.to_string()).await?;
    let mut tester = connect(&staging).await?;

    stop_at(&production, put(&mut client, "key/order").await?).await?;
    destroy(&production).await?;
    stop_at(&staging, put(&mut tester, "key/test").await?).await?;
    first.kube.apply(&manifest).await?;
    assert_eq!(keys(&mut connect(&production).await?).await?, ["key/order"]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "prepares the next test: CASE=disaster make soak"]
async fn a_kubernetes_leaves_only_its_bucket() -> Outcome {
    let (sandbox, _s3) = apply_with_kept_bucket().await?;
    let demo = sandbox.kube.cluster("demo");
    let revision = put(&mut connect(&demo).await?, "key/kept").await?;
    demo.wait_until("the write is stored", READY_LIMIT, |status| {
        status.backup["revision"] == revision
    })
    .await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the bucket of the previous test: CASE=disaster make soak"]
async fn a_new_kubernetes_restores_without_a_question() -> Outcome {
    let (sandbox, _s3) = apply_with_kept_bucket().await?;
    let mut client = connect(&sandbox.kube.cluster("demo")).await?;
    assert_eq!(keys(&mut client).await?, ["key/kept"]);
    Ok(())
}

async fn apply_with_kept_bucket() -> Result<(Sandbox, S3Server)> {
    let directory = std::env::var_os("RAFTERY_KEPT_BUCKET").map(PathBuf::from);
    let directory = directory.context("RAFTERY_KEPT_BUCKET is not set; see hack/soak.sh")?;
    let sandbox = crate::sandbox("e2e-kept-bucket").await?;
    let s3 = S3Server::start(control_plane_address().await?, &directory).await?;
    sandbox.kube.apply(&small_manifest(&s3)).await?;
    Ok((sandbox, s3))
}
