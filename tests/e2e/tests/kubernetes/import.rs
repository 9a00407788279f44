//! A snapshot of one RaftCluster becomes the data of a new one.

use anyhow::{Context, Result};
use etcd_client::GetOptions;
use raftery_e2e::kube::RaftCluster;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::wait;
use serde_json::json;

use crate::READY_LIMIT;
use crate::clusters::{self, plugin, pod_runs, wait_for_event};

#[tokio::test(flavor = "multi_thread")]
async fn a_saved_snapshot_is_imported_with_its_revisions() -> Outcome {
    let sandbox = crate::sandbox("e2e-import").await?;
    let manual = json!({ "bootstrap": { "manual": {} } });
    let target = clusters::apply(&sandbox.kube, "target", &manual).await?;
    let source = clusters::create(&sandbox.kube, "source", &json!({ "replicas": 1 })).await?;
    let mut client = source.client(0).await?;
    for number in 0..30 {
        let key = format!("key-{}", number % 10);
        client.put(key, number.to_string(), None).await?;
    }
    client.delete("key-3", None).await?;
    client.compact(12, None).await?;
    let expected = content(&source, 0).await?;
    assert_eq!(expected.keys.len(), 9);

    let directory = tempfile::tempdir()?;
    let file = directory.path().join("source.db").display().to_string();
    plugin(&source, &["snapshot", "save", "source", &file]).await?;

    let waiting = target
        .wait_until("it waits for the import", READY_LIMIT, |status| {
            status.reports("Ready", "WaitingForImport", &[])
                && status.ready_replicas == 3
                && status.has("Stalled", "False")
                && status.advice.contains("kubectl raftery import target")
        })
        .await?;
    assert!(
        waiting.founded && waiting.has("Writable", "False"),
        "{waiting}"
    );
    assert_eq!(waiting.import["phase"], "Waiting");
    let pods = pod_runs(&target).await?;

    // Removing the field neither opens the cluster nor restarts a pod.
    target.patch(&json!({ "bootstrap": null })).await?;
    wait_for_event(&target, "BootstrapIgnored", "keeps waiting").await?;
    plugin(&target, &["import", "target", &file, "--keep-revision"]).await?;
    target.settled(READY_LIMIT).await?;
    let import = target.status().await?.import;
    assert_eq!(import["phase"], "Finished");
    assert_eq!(import["revision"], expected.revision);
    for ordinal in 0..3 {
        assert_eq!(content(&target, ordinal).await?, expected);
    }
    assert_eq!(pod_runs(&target).await?, pods);
    Ok(())
}

#[derive(Debug, PartialEq)]
struct Content {
    revision: i64,
    compact_revision: i64,
    hash: u32,
    /// Key, value, create revision, mod revision and version.
    keys: Vec<(String, String, i64, i64, i64)>,
}

async fn content(cluster: &RaftCluster, ordinal: u32) -> Result<Content> {
    let (content, _) = wait::until("a member serves its data", READY_LIMIT, async || {
        let mut client = cluster.client(ordinal).await?;
        let all = client
            .get("key-", Some(GetOptions::new().with_prefix()))
            .await?;
        let hash = client.hash_kv(0).await?;
        let mut keys = Vec::new();
        for pair in all.kvs() {
            let (key, value) = (pair.key_str()?.to_owned(), pair.value_str()?.to_owned());
            keys.push((
                key,
                value,
                pair.create_revision(),
                pair.mod_revision(),
                pair.version(),
            ));
        }
        Ok(Content {
            revision: all.header().context("an answer has a header")?.revision(),
            compact_revision: hash.compact_version(),
            hash: hash.hash(),
            keys,
        })
    })
    .await?;
    Ok(content)
}
