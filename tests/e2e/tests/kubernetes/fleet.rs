//! One operator looks after many clusters, each with a backup, users and monitoring.
//!
//! The API server, its controllers and the operator are real processes that each test starts on the
//! loopback interface. Kubelets and the programs in the pods are stand-ins.

mod cluster;
mod control_plane;
mod cost;
mod kubelet;
mod operator;
mod programs;
mod rollouts;
mod templates;
mod tls;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::{StreamExt, TryStreamExt, stream};
use k8s_openapi::api::core::v1::{Namespace, Secret};
use kube::api::{ApiResource, DynamicObject, ListParams, Patch, PatchParams};
use kube::core::GroupVersionKind;
use kube::{Api, ResourceExt};
use raftery_e2e::kube::Status;
use raftery_e2e::wait;
use serde_json::{Value, json};
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use self::cluster::{Cluster, Fault, MEMBERS};
use self::control_plane::{ControlPlane, create};
use self::operator::Operator;
use crate::REPLACED_LIMIT;

/// Each cluster adds this much to the time limit of a wait.
const LIMIT_PER_CLUSTER: Duration = Duration::from_secs(3);
/// The same for the pause between two lists of all RaftClusters, which are expensive.
const PAUSE_PER_CLUSTER: Duration = Duration::from_millis(50);
const CONCURRENT_PATCHES: usize = 8;

/// The status of each cluster, by name.
type Statuses = BTreeMap<String, Status>;

/// A namespace with RaftClusters, and an operator that watches only this namespace.
struct Fleet {
    clusters: Vec<Cluster>,
    operator: Operator,
    objects: Api<DynamicObject>,
    secrets: Api<Secret>,
    kubelet: AbortOnDropHandle<()>,
}

impl Fleet {
    /// Returns once all clusters are steady. `healing` is their `spec.healing`.
    async fn start(
        plane: &ControlPlane,
        namespace: &str,
        count: usize,
        healing: &Value,
    ) -> Result<Self> {
        let fleet = Self::prepare(plane, namespace, count).await?;
        for cluster in &fleet.clusters {
            fleet.create(&cluster.name, healing).await?;
        }
        fleet.wait_until_steady().await?;
        Ok(fleet)
    }

    /// The same without backup, users and monitoring.
    async fn start_plain(plane: &ControlPlane, namespace: &str, count: usize) -> Result<Self> {
        let fleet = Self::prepare(plane, namespace, count).await?;
        for cluster in &fleet.clusters {
            let object = json!({
                "apiVersion": "raftery.dev/v1alpha1",
                "kind": "RaftCluster",
                "metadata": { "name": cluster.name },
                "spec": { "replicas": MEMBERS },
            });
            create(&fleet.objects, object).await?;
        }
        fleet.wait_until("all are ready", check_settled).await?;
        Ok(fleet)
    }

    async fn prepare(plane: &ControlPlane, namespace: &str, count: usize) -> Result<Self> {
        let client = &plane.client;
        let named = json!({ "metadata": { "name": namespace } });
        create(&Api::<Namespace>::all(client.clone()), named).await?;
        let clusters = Vec::from_iter((0..count).map(|n| Cluster::new(format!("c{n:03}"))));
        let kubelet = kubelet::run(client.clone(), namespace.to_owned(), clusters.clone());
        let kubelet = tokio::spawn(async { kubelet.await.expect("the kubelet works") });
        let kind = GroupVersionKind::gvk("raftery.dev", "v1alpha1", "RaftCluster");
        Ok(Self {
            clusters,
            operator: Operator::start(plane, namespace)?,
            objects: Api::namespaced_with(client.clone(), namespace, &ApiResource::from_gvk(&kind)),
            secrets: Api::namespaced(client.clone(), namespace),
            kubelet: AbortOnDropHandle::new(kubelet),
        })
    }

    async fn create(&self, name: &str, healing: &Value) -> Result<()> {
        let secret = |suffix: &str| json!({ "name": format!("{name}-{suffix}") });
        let keys = [
            ("s3", "AWS_ACCESS_KEY_ID"),
            ("key", "key"),
            ("password", "password"),
        ];
        for (suffix, key) in keys {
            let object = json!({ "metadata": secret(suffix), "stringData": { key: "unused" } });
            create(&self.secrets, object).await?;
        }
        let object = json!({
            "apiVersion": "raftery.dev/v1alpha1",
            "kind": "RaftCluster",
            "metadata": { "name": name, "labels": { "team": "shop" } },
            "spec": {
                "replicas": MEMBERS,
                "healing": healing,
                "backup": {
                    "url": format!("s3://stand-in/{name}"),
                    "credentialsSecretRef": secret("s3"),
                    "keySecretRef": secret("key"),
                },
                "auth": { "users": [
                    { "name": "shop", "read": ["/shop/"], "write": ["/shop/"] },
                    { "name": "audit", "read": ["/"], "passwordSecretRef": secret("password") },
                ] },
                "monitoring": { "enabled": true },
            },
        });
        create(&self.objects, object).await
    }

    /// Changes all specs at once, as a commit to Git does.
    async fn patch_all(&self, spec: &Value) -> Result<()> {
        let (params, patch) = (
            PatchParams::default(),
            Patch::Merge(json!({ "spec": spec })),
        );
        stream::iter(&self.clusters)
            .map(|cluster| self.objects.patch(&cluster.name, &params, &patch))
            .buffer_unordered(CONCURRENT_PATCHES)
            .map_ok(drop)
            .try_collect::<()>()
            .await?;
        Ok(())
    }

    /// Fails if the operator has not seen each present spec.
    async fn statuses(&self) -> Result<Statuses> {
        assert!(!self.kubelet.is_finished(), "the kubelet has ended");
        let objects = self.objects.list(&ListParams::default()).await?;
        ensure!(objects.items.len() == self.clusters.len());
        let status = |object: &DynamicObject| Ok((object.name_any(), Status::current(object)?));
        objects.iter().map(status).collect()
    }

    async fn wait_until(&self, what: &str, check: impl Fn(&Statuses) -> Result<()>) -> Result<()> {
        let count = u32::try_from(self.clusters.len())?;
        let limit = REPLACED_LIMIT + LIMIT_PER_CLUSTER * count;
        let ((), took) = wait::until(what, limit, async || {
            sleep(PAUSE_PER_CLUSTER * count).await;
            check(&self.statuses().await?)
        })
        .await?;
        println!("{count} clusters, after {took:.0?}: {what}");
        Ok(())
    }

    async fn wait_until_steady(&self) -> Result<()> {
        self.wait_until("all are steady", |all| {
            all.iter().try_for_each(check_steady)
        })
        .await
    }
}

fn check_settled(all: &Statuses) -> Result<()> {
    for (name, status) in all {
        ensure!(status.is_settled(MEMBERS), "{name}: {status}");
    }
    Ok(())
}

fn check_steady((name, status): (&String, &Status)) -> Result<()> {
    let features = ["BackupCurrent", "UsersReady", "MonitoringReady"];
    let is_steady = status.is_settled(MEMBERS)
        && status.plan.as_deref() == Some("up to date")
        && !status.operator["provenTemplate"].is_null()
        && features.iter().all(|kind| status.has(kind, "True"));
    ensure!(is_steady, "{name}: {status}");
    Ok(())
}

/// Empties the disk of a member, and returns the time until a new member votes in its place.
async fn heal(cluster: &Cluster, ordinal: usize) -> Result<Duration> {
    let (old, began) = (cluster.lock().voter_at(ordinal), Instant::now());
    cluster.lock().nodes[ordinal].fault = Some(Fault::EmptyDisk);
    wait::until("the member is replaced", REPLACED_LIMIT, async || {
        let new = cluster.lock().voter_at(ordinal);
        ensure!(
            new.is_some() && new != old,
            "{}-{ordinal} has the voter {new:?}",
            cluster.name
        );
        Ok(())
    })
    .await?;
    Ok(began.elapsed())
}
