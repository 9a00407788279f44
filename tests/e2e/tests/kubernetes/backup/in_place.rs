//! `kubectl raftery restore`, while a GitOps tool reverts its annotation.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use k8s_openapi::jiff::Timestamp;
use raftery_e2e::claims::BoundClaim;
use raftery_e2e::kube::{RaftCluster, Sandbox, Status};
use raftery_e2e::operator::Installation;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::pods::{self, Disk};
use raftery_e2e::wait;
use rustix::fs::{CWD, RenameFlags, renameat_with};
use serde_json::json;
use tokio::time::sleep;

use super::{
    VOLUME_URL, connect, create_volume, keys, new_key, on_volume, put, put_until_failure, read,
    secret, wait_until_stored,
};
use crate::READY_LIMIT;
use crate::clusters::{self, identities, plugin, pod_runs};

const SYNC_INTERVAL: Duration = Duration::from_secs(5);

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_in_place_is_proven_and_undone() -> Outcome {
    let (_sandbox, demo, manifest) = create_with_retired_class("e2e-in-place").await?;
    let story = async {
        let history = restore_without_a_member_or_new_volumes(&demo).await?;
        bad_backups_touch_nothing(&demo, &history).await
    };
    tokio::select! {
        ended = story => ended?,
        failed = sync(&demo, &manifest) => match failed? {},
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "kills the operator: CASE=restore-in-place make soak"]
async fn a_restore_outlasts_a_kill_at_each_step() -> Outcome {
    let (_sandbox, demo, manifest) = create("e2e-in-place-kills", 3).await?;
    let mut steps = BTreeSet::new();
    tokio::select! {
        ended = restore_and_undo(&demo, "Ready") => ended?,
        failed = sync(&demo, &manifest) => match failed? {},
        failed = kill_operators(&demo, &mut steps) => match failed? {},
    };
    println!(
        "figure: the operator was killed at {} steps: {steps:?}",
        steps.len()
    );
    for phase in ["Proving", "Fencing", "Storing", "Replacing", "Restoring"] {
        assert!(
            steps.iter().any(|step| step.starts_with(phase)),
            "{steps:?}"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes: CASE=restore-in-place make soak"]
async fn without_a_quorum_a_person_gives_up_the_data() -> Outcome {
    let (_sandbox, demo, _) = create("e2e-in-place-held", 3).await?;
    let stored = put(&mut demo.client(0).await?, "key/stored").await?;
    wait_until_stored(&demo, stored).await?;
    let survivor = demo.claim(0).await?.metadata.uid;
    for disk in [Disk::of(&demo, 1).await?, Disk::of(&demo, 2).await?] {
        disk.empty()?;
    }
    let is_lost = |status: &Status| status.is_stalled("QuorumLost", &[]);
    demo.wait_until("the quorum is lost", READY_LIMIT, is_lost)
        .await?;

    fails(&demo, &[], "the old data is kept").await?;
    let is_held = |status: &Status| status.is_stalled("RestoreHeld", &[",discard", ",cancel"]);
    demo.wait_until("the restore is held", READY_LIMIT, is_held)
        .await?;
    let claim = demo.claim(0).await?.metadata;
    assert_eq!((claim.uid, claim.deletion_timestamp), (survivor, None));

    let status = restore(&demo, &["--discard"], "Ready").await?;
    assert!(status.restore["undo"].is_null(), "{}", status.restore);
    assert_eq!(keys(&mut demo.client(0).await?).await?, ["key/stored"]);
    Ok(())
}

/// Returns a cluster whose backup is current, and its manifest, in which an old request was left.
async fn create(namespace: &str, replicas: u32) -> Result<(Sandbox, RaftCluster, String)> {
    create_in(crate::sandbox(namespace).await?, replicas, None).await
}

/// The cluster has three members. Its storage class has the name of the namespace.
async fn create_with_retired_class(name: &str) -> Result<(Sandbox, RaftCluster, String)> {
    let sandbox = crate::sandbox(name).await?;
    let kube = &sandbox.kube;
    let query = ["get", "storageclass/standard", "-o=jsonpath={.provisioner}"];
    let class = json!({
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        "metadata": { "name": name },
        "provisioner": kube.kubectl(&query).await?.trim(),
        "volumeBindingMode": "WaitForFirstConsumer",
    });
    let object = format!("storageclass/{name}");
    let _class = kube
        .apply_temporarily(&class.to_string(), &[&object])
        .await?;
    let (sandbox, demo, manifest) = create_in(sandbox, 3, Some(name)).await?;
    demo.kube.kubectl(&["delete", &object]).await?;
    Ok((sandbox, demo, manifest))
}

async fn create_in(
    sandbox: Sandbox,
    replicas: u32,
    class: Option<&str>,
) -> Result<(Sandbox, RaftCluster, String)> {
    let demo = sandbox.kube.cluster("demo");
    create_volume(&demo.kube).await?;
    change_key(&demo).await?;
    let mut spec = on_volume(VOLUME_URL, "1s");
    spec["replicas"] = json!(replicas);
    spec["backup"]["keySecretRef"] = json!({ "name": "key" });
    spec["auth"] = json!({});
    if let Some(class) = class {
        spec["storage"] = json!({ "storageClassName": class });
    }
    let manifest = json!({
        "apiVersion": "raftery.dev/v1alpha1",
        "kind": "RaftCluster",
        "metadata": { "name": "demo", "annotations": { "raftery.dev/restore": "1f,revision=1" } },
        "spec": spec,
    });
    demo.kube.apply(&manifest.to_string()).await?;
    connect(&demo).await?;
    Ok((sandbox, demo, manifest.to_string()))
}

/// Returns the first history.
async fn restore_without_a_member_or_new_volumes(demo: &RaftCluster) -> Result<String> {
    let kube = &demo.kube;
    let quota = ["create", "quota", "full", "--hard=persistentvolumeclaims=1"];
    kube.kubectl(&quota).await?;
    let claims = ["get", "pvc", "-o=jsonpath={.items[*].metadata.uid}"];
    let before = kube.kubectl(&claims).await?;
    // The node exits at each start while a file is in the place of its data directory.
    let volume = BoundClaim::wait_for(kube, "data-demo-2")
        .await?
        .directory()?;
    let (data, aside) = (volume.join("data"), volume.join("aside"));
    fs::rename(&data, &aside)?;
    fs::write(&data, "")?;
    kube.kubectl(&["delete", "pod", "demo-2"]).await?;

    let history = restore_and_undo(demo, "Writable").await?;
    let status = demo.status().await?;
    ensure!(
        status.reports("Ready", "WrongSize", &["2 voting"]),
        "{status}"
    );

    // The member returns with the data from before both restores.
    renameat_with(CWD, &aside, CWD, &data, RenameFlags::EXCHANGE)?;
    kube.kubectl(&["delete", "pod", "demo-2"]).await?;
    demo.settled(READY_LIMIT).await?;
    assert_eq!(
        read(&mut demo.client(2).await?).await?,
        read(&mut demo.client(0).await?).await?
    );
    assert_eq!(kube.kubectl(&claims).await?, before);
    Ok(history)
}

/// Returns the first history. The `condition` must be true after each restore.
async fn restore_and_undo(demo: &RaftCluster, condition: &str) -> Result<String> {
    let (first_certificate, mut client) = (clusters::etcdctl(demo).await?, demo.client(0).await?);
    let early = put(&mut client, "key/early").await?;
    wait_until_stored(demo, early).await?;
    let time = Timestamp::now().to_string();
    first_certificate.run(&["del", "--prefix", "key/"]).await?;
    // This client bypasses the Service, and writes until it is locked out.
    let writer = tokio::spawn(put_until_failure(client));

    let undo = restore(demo, &["--time", &time], condition).await?.restore["undo"].take();
    let (mut client, puts) = (demo.client(0).await?, writer.await?);
    assert_eq!(
        read(&mut client).await?,
        [("key/early".to_owned(), early)].into()
    );
    let between = put(&mut client, "key/between").await?;
    assert!(between > *puts.values().max().context("no put has succeeded")?);
    let get = async || first_certificate.run(&["get", "key/early"]).await;
    let (found, _) = wait::until("the Service serves", READY_LIMIT, get).await?;
    assert!(found.contains("key/early"), "{found}");

    let history = undo["history"].as_str().context("there is no way back")?;
    let revision = undo["revision"].to_string();
    restore(
        demo,
        &["--history", history, "--revision", &revision],
        condition,
    )
    .await?;
    let mut client = demo.client(0).await?;
    let mut found = read(&mut client).await?;
    // The last put may have been stored although it failed.
    found.remove(&format!("key/{}", puts.len()));
    assert_eq!(found, puts);
    assert!(put(&mut client, "key/after").await? > between);
    Ok(history.to_owned())
}

async fn bad_backups_touch_nothing(demo: &RaftCluster, history: &str) -> Result<()> {
    let state = async || {
        let mut pods = pod_runs(demo).await?;
        pods.retain(|pod| !pod.starts_with("demo-backup"));
        anyhow::Ok((
            pods,
            identities(demo).await?,
            read(&mut demo.client(0).await?).await?,
        ))
    };
    let before = state().await?;
    fails(
        demo,
        &["--time", "2020-01-01T00:00:00Z"],
        "can't be restored",
    )
    .await?;

    let volume = BoundClaim::wait_for(&demo.kube, "backups")
        .await?
        .directory()?;
    for object in fs::read_dir(volume.join("shop/demo").join(history))? {
        let object = object?;
        if object.file_name().to_string_lossy().starts_with("base-") {
            let mut bytes = fs::read(object.path())?;
            *bytes.last_mut().context("a base is empty")? ^= 1;
            fs::write(object.path(), bytes)?;
        }
    }
    fails(demo, &["--history", history], "is damaged").await?;

    change_key(demo).await?;
    fails(demo, &[], "no key in keySecretRef opens").await?;
    assert_eq!(state().await?, before);
    Ok(())
}

async fn restore(demo: &RaftCluster, options: &[&str], condition: &str) -> Result<Status> {
    plugin(demo, &[&["restore", "demo", "--yes"], options].concat()).await?;
    let status = demo.status().await?;
    ensure!(
        status.has(condition, "True") && status.has("BackupCurrent", "True"),
        "{status}"
    );
    Ok(status)
}

async fn fails(demo: &RaftCluster, options: &[&str], cause: &str) -> Result<()> {
    let error = restore(demo, options, "Ready")
        .await
        .err()
        .context("it has restored")?;
    ensure!(
        error.to_string().contains(cause),
        "expected {cause:?}: {error:#}"
    );
    Ok(())
}

async fn change_key(demo: &RaftCluster) -> Result<String> {
    demo.kube
        .apply(&secret("key", &json!({ "key": new_key() })).to_string())
        .await
}

async fn sync(demo: &RaftCluster, manifest: &str) -> Result<Infallible> {
    loop {
        sleep(SYNC_INTERVAL).await;
        demo.kube.apply(manifest).await?;
    }
}

/// Kills the operator whenever the status shows a kind of step for the first time in a phase.
async fn kill_operators(demo: &RaftCluster, steps: &mut BTreeSet<String>) -> Result<Infallible> {
    loop {
        let operator = Installation::MAIN.active_replica().await?;
        loop {
            let status = demo.status().await?;
            let (phase, plan) = (
                status.restore["phase"].as_str(),
                status.plan.unwrap_or_default(),
            );
            let words = plan
                .trim_start_matches("restoring in place: ")
                .split(' ')
                .take(2);
            let step = Vec::from_iter(phase.into_iter().chain(words)).join(" ");
            if !matches!(phase, Some("Refused" | "Done"))
                && steps.insert(step.replace(char::is_numeric, ""))
            {
                break;
            }
            sleep(Duration::from_millis(20)).await;
        }
        pods::kill_operator(&operator).await?;
    }
}
