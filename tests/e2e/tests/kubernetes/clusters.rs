//! Creates RaftClusters for tests, waits for them, and records what must not change.

use std::collections::BTreeMap;
use std::fmt::Debug;

use anyhow::{Context, Result, ensure};
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::core::v1::{ConfigMap, Pod};
use kube::api::ListParams;
use kube::{Resource, ResourceExt};
use raftery_e2e::etcd::Etcdctl;
use raftery_e2e::kube::{Kube, RaftCluster};
use raftery_e2e::pods::Disk;
use raftery_e2e::{environment, process, wait};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::process::Command;

use crate::{READY_LIMIT, REPLACED_LIMIT, manifest};

/// The version of the operator and of all node images.
pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Applies the [`manifest`] for three members. Each field of `spec` replaces that of the manifest.
pub(crate) async fn apply(kube: &Kube, name: &str, spec: &Value) -> Result<RaftCluster> {
    let mut object: Value = serde_yaml::from_str(&manifest(name, 3))?;
    for (field, value) in spec.as_object().context("a spec is an object")? {
        object["spec"][field] = value.clone();
    }
    kube.apply(&object.to_string()).await?;
    Ok(kube.cluster(name))
}

/// Like [`apply`], and waits until the cluster is ready.
pub(crate) async fn create(kube: &Kube, name: &str, spec: &Value) -> Result<RaftCluster> {
    let cluster = apply(kube, name, spec).await?;
    cluster.settled(READY_LIMIT).await?;
    Ok(cluster)
}

/// Returns a spec that enforces an even spread over the machines. The default only prefers it.
pub(crate) fn spread(name: &str) -> Value {
    let constraint = json!({
        "topologyKey": "kubernetes.io/hostname",
        "maxSkew": 1,
        "whenUnsatisfiable": "DoNotSchedule",
        "labelSelector": { "matchLabels": { "raftery.dev/cluster": name } },
    });
    json!({ "podTemplate": { "spec": { "topologySpreadConstraints": [constraint] } } })
}

/// Returns an etcdctl for the client Service, once kube-proxy forwards its connections.
pub(crate) async fn etcdctl(cluster: &RaftCluster) -> Result<Etcdctl> {
    let (etcdctl, _) = wait::until("the client Service responds", READY_LIMIT, async || {
        let credentials = cluster.secrets().client().await?;
        let etcdctl = Etcdctl::new(&[cluster.client_url()]).with_credentials(Some(credentials));
        etcdctl.run(&["get", "any"]).await?;
        Ok(etcdctl)
    })
    .await?;
    Ok(etcdctl)
}

/// Runs `kubectl raftery`. kubectl finds the plugin in PATH, and allows no flags before its name.
pub(crate) async fn plugin(demo: &RaftCluster, arguments: &[&str]) -> Result<String> {
    let program = environment::raftery()?;
    let directory = program.parent().context("a program is in a directory")?;
    let path = format!("{}:{}", directory.display(), std::env::var("PATH")?);
    let mut kubectl = Command::new(environment::tool("kubectl")?);
    kubectl.env("PATH", path).arg("raftery").args(arguments);
    process::run(kubectl.args(["-n", &demo.kube.namespace])).await
}

/// What stays the same as long as no member is replaced.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Identities {
    cluster_id: String,
    /// The UID of the volume claim, by member ID.
    claims: BTreeMap<String, Option<String>>,
}

pub(crate) async fn identities(cluster: &RaftCluster) -> Result<Identities> {
    let status = cluster.status().await?;
    ensure!(
        !status.members.is_empty() && !status.cluster_id.is_empty(),
        "{status}"
    );
    let mut claims = BTreeMap::new();
    for member in status.members {
        let claim = cluster.claim(member.ordinal).await?;
        let is_kept = claim.metadata.deletion_timestamp.is_none();
        ensure!(is_kept, "claim {} is being deleted", claim.name_any());
        claims.insert(member.id, claim.uid());
    }
    Ok(Identities {
        cluster_id: status.cluster_id,
        claims,
    })
}

/// Describes the pods of a cluster, including its MongoDB. Any restart changes the result.
pub(crate) async fn pod_runs(cluster: &RaftCluster) -> Result<Vec<String>> {
    let pods = cluster
        .kube
        .objects::<Pod>()
        .list(&labelled(cluster))
        .await?
        .items;
    ensure!(!pods.is_empty(), "{} has no pods", cluster.name);
    let describe = |pod: &Pod| {
        let containers = pod
            .status
            .iter()
            .flat_map(|status| status.container_statuses.iter().flatten());
        let restarts: i32 = containers.map(|container| container.restart_count).sum();
        let (name, uid, deleted) = (pod.name_any(), pod.uid(), &pod.metadata.deletion_timestamp);
        format!("{name}: UID {uid:?}, {restarts} restarts, deleted {deleted:?}")
    };
    Ok(pods.iter().map(describe).collect())
}

/// Returns the names of the ConfigMaps of a cluster.
pub(crate) async fn config_maps(cluster: &RaftCluster) -> Result<Vec<String>> {
    let maps = cluster
        .kube
        .objects::<ConfigMap>()
        .list(&labelled(cluster))
        .await?;
    Ok(maps.iter().map(ResourceExt::name_any).collect())
}

/// Empties the disk of a member, and waits until the operator has replaced the member.
pub(crate) async fn lose_disk(cluster: &RaftCluster, ordinal: u32) -> Result<()> {
    let old = cluster.member_id(ordinal).await?;
    Disk::of(cluster, ordinal).await?.empty()?;
    wait_for_replacement(cluster, ordinal, &old).await
}

/// Waits until another member than `old` has this ordinal, and the cluster matches its spec.
pub(crate) async fn wait_for_replacement(
    cluster: &RaftCluster,
    ordinal: u32,
    old: &str,
) -> Result<()> {
    let what = format!("member {old} is replaced");
    cluster
        .wait_until(&what, REPLACED_LIMIT, |status| {
            status
                .member(ordinal)
                .is_some_and(|member| member.id != old)
        })
        .await?;
    cluster.settled(REPLACED_LIMIT).await?;
    Ok(())
}

/// Waits for an event with this reason whose message contains `words`, and returns the message.
pub(crate) async fn wait_for_event(
    cluster: &RaftCluster,
    reason: &str,
    words: &str,
) -> Result<String> {
    let what = format!("an event {reason} mentions {words:?}");
    let (message, _) = wait::until(&what, READY_LIMIT, async || {
        let events = cluster.events().await?.into_iter();
        events
            .filter(|event| event.reason.as_deref() == Some(reason))
            .filter_map(|event| event.message)
            .find(|message| message.contains(words))
            .context("there is no such event")
    })
    .await?;
    Ok(message)
}

/// Waits until the namespace has this many objects of a kind.
pub(crate) async fn wait_for_count<K>(kube: &Kube, count: usize) -> Result<()>
where
    K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>
        + Clone
        + Debug
        + DeserializeOwned,
{
    let what = format!("there are {count} {}", K::plural(&()));
    wait::until(&what, READY_LIMIT, async || {
        let objects = kube
            .objects::<K>()
            .list_metadata(&ListParams::default())
            .await?;
        let names: Vec<String> = objects.iter().map(ResourceExt::name_any).collect();
        ensure!(names.len() == count, "{names:?}");
        Ok(())
    })
    .await?;
    Ok(())
}

fn labelled(cluster: &RaftCluster) -> ListParams {
    ListParams::default().labels(&format!("raftery.dev/cluster={}", cluster.name))
}
