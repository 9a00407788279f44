//! The life of a managed MongoDB: new images, a full volume, and the loss of its Kubernetes node.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::Pod;
use mongodb::bson::{Document, doc};
use raftery_e2e::kube::{RaftCluster, is_ready};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::{machines, mongo, wait};
use serde_json::{Value, json};

use crate::READY_LIMIT;
use crate::clusters::{self, plugin};

const NAMESPACE: &str = "e2e-managed-mongodb";
const POD: &str = "demo-mongodb-0";
/// The tags name no version, so only the binaries can tell theirs.
const OLDER_IMAGE: &str = "localhost/raftery-mongodb:older";
const CURRENT_IMAGE: &str = "localhost/raftery-mongodb:dev";
/// The first volume is bound to this label of a Node. Removing the label loses that node for
/// MongoDB, but not for other tests.
const DISK_LABEL: &str = "e2e.raftery.dev/mongodb-disk";
/// Writes 480 MiB. With MongoDB's journal, that leaves less than the export's reserve.
const FILL: &str =
    r#"i=0; while [ $i -lt 480 ]; do printf %1048576s ""; i=$((i + 1)); done > /data/db/ballast"#;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a second MongoDB: CASE=managed-mongodb make soak"]
async fn the_export_survives_upgrade_full_volume_and_lost_node() -> Outcome {
    machines::add(&["sized-volumes"])?;
    let sandbox = crate::sandbox(NAMESPACE).await?;
    let demo = clusters::create(&sandbox.kube, "demo", &json!({ "replicas": 1 })).await?;
    let machine = demo.machine(0).await?;
    start_on_labelled_volume(&demo, &machine).await?;
    let member = demo.pod(0).await?.metadata.uid;

    upgrade(&demo).await.context("upgrade")?;
    fill_and_grow(&demo).await.context("full volume")?;
    lose_node(&demo, &machine).await.context("lost node")?;
    assert_eq!(demo.pod(0).await?.metadata.uid, member);
    Ok(())
}

/// Creates a volume of the class `sized`, and leaves its growth and deletion to the provisioner.
async fn start_on_labelled_volume(demo: &RaftCluster, machine: &str) -> Result<()> {
    let (kube, name) = (&demo.kube, format!("mongodb-{:x}", fastrand::u32(..)));
    let sibling = demo.claim(0).await?.spec.and_then(|spec| spec.volume_name);
    let sibling = machines::node(&[
        "volume",
        machine,
        &sibling.context("the member has no volume")?,
    ])?;
    std::fs::create_dir(Path::new(sibling.trim()).with_file_name(&name))?;
    machines::node(&["limit", machine, &name, "1g"])?;
    let label = format!("{DISK_LABEL}={machine}");
    kube.kubectl(&["label", "--overwrite", "node", machine, &label])
        .await?;
    let on_node = json!({ "key": DISK_LABEL, "operator": "In", "values": [machine] });
    let volume = json!({
        "apiVersion": "v1", "kind": "PersistentVolume",
        "metadata": {
            "name": name,
            "labels": { "kubernetes.io/hostname": machine },
            "annotations": { "pv.kubernetes.io/provisioned-by": "raftery.dev/devcluster" },
        },
        "spec": {
            "storageClassName": "sized",
            "capacity": { "storage": "1Gi" },
            "accessModes": ["ReadWriteOnce"],
            "persistentVolumeReclaimPolicy": "Delete",
            "claimRef": { "namespace": kube.namespace, "name": "demo-mongodb" },
            "local": { "path": format!("/var/lib/volumes/{name}") },
            "nodeAffinity": { "required": { "nodeSelectorTerms": [{ "matchExpressions": [on_node] }] } },
        },
    });
    kube.apply(&volume.to_string()).await?;
    let storage = json!({ "size": "1Gi", "storageClassName": "sized" });
    set_managed(demo, json!({ "image": OLDER_IMAGE, "storage": storage })).await?;
    verify(demo).await?;
    let provisioner = "volume.kubernetes.io/storage-provisioner=raftery.dev/devcluster-sized";
    let node = format!("volume.kubernetes.io/selected-node={machine}");
    kube.kubectl(&[
        "annotate",
        "--overwrite",
        "pvc/demo-mongodb",
        provisioner,
        &node,
    ])
    .await?;
    Ok(())
}

async fn upgrade(demo: &RaftCluster) -> Result<()> {
    // The export would refill an empty database, but not with this document.
    let uri = demo.secrets().mongodb_uri().await?;
    let database = mongodb::Client::with_uri_str(&uri)
        .await?
        .database("raftery");
    database
        .collection::<Document>("kept")
        .insert_one(doc! {})
        .await?;

    set_managed(demo, json!({ "image": "localhost/raftery-node:dev" })).await?;
    wait_for_report(demo, "NeedsAttention", "rolled back").await?;
    set_managed(demo, json!({ "image": CURRENT_IMAGE })).await?;
    wait::until("the new image runs alone", READY_LIMIT, async || {
        let pod = demo.kube.objects::<Pod>().get(POD).await?;
        let spec = json!(pod.spec).to_string();
        ensure!(
            is_ready(&pod) && !spec.contains(OLDER_IMAGE),
            "{:?}",
            pod.status
        );
        Ok(())
    })
    .await?;
    verify(demo).await?;
    let build = database.run_command(doc! { "buildInfo": 1 }).await?;
    ensure!(build.get_str("version")?.starts_with("8."), "{build}");
    ensure!(
        mongo::rows(&uri, "kept").await?.len() == 1,
        "the database was replaced"
    );
    Ok(())
}

async fn fill_and_grow(demo: &RaftCluster) -> Result<()> {
    let kube = &demo.kube;
    kube.kubectl(&["exec", POD, "-c", "mongodb", "--", "sh", "-c", FILL])
        .await?;
    wait_for_report(demo, "ExportFailing", "nearly full").await?;
    set_managed(demo, json!({ "storage": { "maxSize": "8Gi" } })).await?;
    verify(demo).await?;
    let size = "--output=jsonpath={.spec.resources.requests.storage}";
    let size = kube.kubectl(&["get", "pvc/demo-mongodb", size]).await?;
    ensure!(size.trim() == "2Gi", "the volume has grown to {size}");
    Ok(())
}

async fn lose_node(demo: &RaftCluster, machine: &str) -> Result<()> {
    let kube = &demo.kube;
    kube.kubectl(&["label", "node", machine, &format!("{DISK_LABEL}-")])
        .await?;
    kube.kubectl(&["delete", "pod", POD]).await?;
    let advice = wait_for_report(demo, "MongodbFailing", "are lost").await?;
    let command = advice
        .split('`')
        .find_map(|part| part.strip_prefix("kubectl "));
    let command: Vec<_> = command
        .context("the status has no command")?
        .split(' ')
        .collect();
    kube.kubectl(&command).await?;
    let documents = verify(demo).await?;
    println!("figure: the new volume has all {documents} retained documents");
    Ok(())
}

async fn set_managed(demo: &RaftCluster, managed: Value) -> Result<()> {
    demo.patch(&json!({ "ledger": { "mongodb": { "managed": managed } } }))
        .await
}

/// Returns the message of `LedgerExported`.
async fn wait_for_report(demo: &RaftCluster, reason: &str, words: &str) -> Result<String> {
    let status = demo
        .wait_until(reason, READY_LIMIT, |status| {
            status.reports("LedgerExported", reason, &[words])
        })
        .await?;
    let condition = status.condition("LedgerExported").context("no condition")?;
    Ok(condition.message.clone())
}

/// Waits until the export works and `ledger verify` succeeds. Returns the number of documents.
async fn verify(demo: &RaftCluster) -> Result<u64> {
    wait_for_report(demo, "Exported", "").await?;
    let (secrets, file) = (demo.secrets(), tempfile::NamedTempFile::new()?);
    std::fs::write(&file, secrets.mongodb_uri().await?)?;
    let uri = format!("--mongodb-uri-file={}", file.path().display());
    let (documents, _) = wait::until("MongoDB matches the ledger", READY_LIMIT, async || {
        let output = plugin(demo, &["ledger", "verify", "demo", &uri, "-o", "json"]).await?;
        let result: Value = serde_json::from_str(&output)?;
        ensure!(
            result["differences"] == json!([]) && result["gaps"] == json!([]),
            "{result}"
        );
        result["documents"]
            .as_u64()
            .filter(|count| *count > 0)
            .context(output)
    })
    .await?;
    Ok(documents)
}
