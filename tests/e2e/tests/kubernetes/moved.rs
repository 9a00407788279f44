//! A backup tool restores a namespace under another name, while the original goes on.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use etcd_client::GetOptions;
use raftery_e2e::claims::BoundClaim;
use raftery_e2e::kube::{Kube, RaftCluster};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::pods::Disk;
use raftery_e2e::wait;
use serde_json::{Value, json};

use crate::clusters::{self, pod_runs};
use crate::watched::Watched;
use crate::{READY_LIMIT, REPLACED_LIMIT};

/// The newest copy is neither that of the first ordinal nor that of the last.
const ORDER_OF_COPIES: [u32; 3] = [0, 2, 1];
const OTHER_KINDS: &str =
    "secrets,configmaps,services,statefulsets,poddisruptionbudgets,networkpolicies";

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_copy_serves_and_leaves_the_original_alone() -> Outcome {
    let first = crate::sandbox("e2e-original").await?;
    let second = crate::sandbox("e2e-restored").await?;
    let spec = json!({
        "auth": {},
        // So the original would accept the connections of the copy.
        "tls": { "verifyPeerAddresses": false },
        // Neither a copy nor a busy machine causes an election or a replacement.
        "options": { "electionTimeout": "5s" },
        "healing": { "unresponsiveAfter": "10m" },
    });
    let original = clusters::create(&first.kube, "demo", &spec).await?;
    let watched = Watched::start(&original).await?;

    let backup = tempfile::tempdir()?;
    let mut expected = BTreeSet::new();
    for ordinal in ORDER_OF_COPIES {
        watched.wait_for_put().await?;
        expected = keys(&original, ordinal).await?;
        // A member may apply an entry before it has written the entry to its own log.
        watched.wait_for_put().await?;
        let copy = backup.path().join(ordinal.to_string());
        Disk::of(&original, ordinal).await?.copy_to(&copy).await?;
    }
    watched.wait_for_put().await?;
    original.settled(READY_LIMIT).await?;
    let before = (view(&original).await?, pod_runs(&original).await?);

    let copy = restore(&original, backup.path(), &second.kube).await?;
    copy.settled(REPLACED_LIMIT).await?;
    let voters = view(&copy).await?.voters;
    let is_here = |url: &String| url.contains(&format!(".{}.", second.kube.namespace));
    let have_moved = voters.iter().all(|(_, urls)| urls.iter().all(is_here));
    assert!(voters.len() == 3 && have_moved, "{voters:x?}");
    for ordinal in 0..3 {
        let found = keys(&copy, ordinal).await?;
        let missing: Vec<_> = expected.difference(&found).collect();
        assert!(missing.is_empty(), "demo-{ordinal} lacks {missing:?}");
    }

    check_writes_stay(&copy, &original).await?;
    check_writes_stay(&original, &copy).await?;
    let after = (view(&original).await?, pod_runs(&original).await?);
    assert_eq!(after, before, "the original was disturbed");
    watched.finish(3).await?;
    Ok(())
}

/// Restores claims with their data first, then all other objects.
async fn restore(original: &RaftCluster, volumes: &Path, target: &Kube) -> Result<RaftCluster> {
    let own = format!("--selector=raftery.dev/cluster={}", original.name);
    let claims = ["persistentvolumeclaims", &own];
    copy_objects(&original.kube, &claims, target).await?;
    for ordinal in 0..3 {
        let name = format!("data-{}-{ordinal}", original.name);
        let claim = BoundClaim::wait_for(target, &name).await?;
        claim.restore(&volumes.join(ordinal.to_string()))?;
    }
    copy_objects(&original.kube, &[OTHER_KINDS, &own], target).await?;
    copy_objects(&original.kube, &["raftclusters"], target).await?;
    Ok(target.cluster(&original.name))
}

/// Copies objects as Velero does: without status, owners, and what Kubernetes has allocated.
async fn copy_objects(from: &Kube, selection: &[&str], to: &Kube) -> Result<()> {
    let get = [&["get", "--output=json"][..], selection].concat();
    let mut list: Value = serde_json::from_str(&from.kubectl(&get).await?)?;
    for object in list["items"].as_array_mut().context("a list has items")? {
        retain(object, |key| key != "status");
        let metadata = &mut object["metadata"];
        retain(metadata, |key| {
            matches!(key, "name" | "labels" | "annotations")
        });
        if let Some(annotations) = metadata.get_mut("annotations") {
            retain(annotations, |key| !key.starts_with("pv.kubernetes.io/"));
        }
        if let Some(spec) = object.get_mut("spec") {
            let is_headless = spec["clusterIP"] == "None";
            retain(spec, |key| {
                key != "volumeName" && (is_headless || !key.starts_with("clusterIP"))
            });
        }
    }
    to.apply(&list.to_string()).await?;
    Ok(())
}

fn retain(object: &mut Value, keeps: impl Fn(&str) -> bool) {
    if let Some(fields) = object.as_object_mut() {
        fields.retain(|key, _| keeps(key));
    }
}

/// Returns the writer's keys, by a linearizable read from one member.
async fn keys(cluster: &RaftCluster, ordinal: u32) -> Result<BTreeSet<String>> {
    let (answer, _) = wait::until("a member serves reads", READY_LIMIT, async || {
        let options = GetOptions::new().with_prefix().with_keys_only();
        let mut client = cluster.client(ordinal).await?;
        Ok(client.get("writer-", Some(options)).await?)
    })
    .await?;
    ensure!(!answer.kvs().is_empty(), "demo-{ordinal} has no keys");
    let keys = answer.kvs().iter();
    keys.map(|pair| Ok(pair.key_str()?.to_owned())).collect()
}

async fn check_writes_stay(written: &RaftCluster, other: &RaftCluster) -> Result<()> {
    let key = format!("only-in-{}", written.kube.namespace);
    let etcdctl = clusters::etcdctl(written).await?;
    etcdctl.run(&["put", &key, "yes"]).await?;
    let found = clusters::etcdctl(other).await?.run(&["get", &key]).await?;
    ensure!(found.is_empty(), "{} has {found}", other.kube.namespace);
    Ok(())
}

/// What a member knows about its cluster.
#[derive(Debug, PartialEq)]
struct View {
    lineage: u64,
    term: u64,
    leader_id: u64,
    config_index: u64,
    /// IDs and peer URLs.
    voters: Vec<(u64, Vec<String>)>,
}

/// Waits until all members have the same leader and configuration, and returns their view.
async fn view(cluster: &RaftCluster) -> Result<View> {
    let (view, _) = wait::until("the members agree", READY_LIMIT, async || {
        let mut views = Vec::new();
        for ordinal in 0..3 {
            let status = cluster.admin(ordinal).await?.status().await?;
            ensure!(status.rolled_back.is_empty(), "{}", status.rolled_back);
            let voters = status
                .members
                .into_iter()
                .filter(|member| !member.is_learner);
            views.push(View {
                lineage: status.lineage,
                term: status.term,
                leader_id: status.leader_id,
                config_index: status.config_index,
                voters: voters.map(|member| (member.id, member.peer_urls)).collect(),
            });
        }
        let agree = |view: &View| view.leader_id != 0 && *view == views[0];
        ensure!(views.iter().all(agree), "{views:x?}");
        Ok(views.remove(0))
    })
    .await?;
    Ok(view)
}
