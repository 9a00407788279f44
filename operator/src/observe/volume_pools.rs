//! Finds the storage class of new PVCs, and its volumes if nothing provisions any.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeSpec};
use k8s_openapi::api::storage::v1::StorageClass;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt};
use tokio::sync::{Mutex, watch};
use tracing::warn;

use super::topology::Nodes;
use crate::api::parse_bytes;
use crate::error::format_error_chain;

pub(super) const NO_PROVISIONER: &str = "kubernetes.io/no-provisioner";
const DEFAULT_CLASS_ANNOTATIONS: [&str; 2] = [
    "storageclass.kubernetes.io/is-default-class",
    "storageclass.beta.kubernetes.io/is-default-class",
];
const VOLUMES_PER_PAGE: u32 = 250;
const POOL_AGE_MAX: Duration = Duration::from_secs(60);

/// The last listing for each class, with its time. All clusters share it.
#[derive(Default)]
pub(super) struct Pools(Mutex<HashMap<String, (Instant, Option<Volumes>)>>);

/// The sizes of the PersistentVolumes of one class that a member could use.
#[derive(Clone, Default)]
pub(super) struct Volumes {
    pub(super) free: Vec<u64>,
    /// Those that are offered again after their PVC is deleted, by name.
    pub(super) recycled: HashMap<String, u64>,
}

impl Pools {
    /// Returns `None` if the volumes cannot be listed.
    pub(super) async fn read(
        &self,
        client: &Client,
        nodes: &watch::Receiver<Nodes>,
        class: &str,
        age_max: Duration,
    ) -> Option<Volumes> {
        let mut known = self.0.lock().await;
        known.retain(|_, (at, _)| at.elapsed() < POOL_AGE_MAX);
        if let Some((_, volumes)) = known.get(class).filter(|(at, _)| at.elapsed() < age_max) {
            return volumes.clone();
        }
        let volumes = list_volumes(client, nodes, class)
            .await
            .inspect_err(|error| {
                warn!(
                    error = format_error_chain(error),
                    "cannot list PersistentVolumes"
                );
            });
        let volumes = volumes.ok();
        known.insert(class.to_owned(), (Instant::now(), volumes.clone()));
        volumes
    }
}

impl Volumes {
    fn add(&mut self, volume: &PersistentVolume, nodes: &Nodes, class: &str) -> Option<()> {
        let spec = volume.spec.as_ref().filter(|spec| {
            spec.storage_class_name.as_deref().unwrap_or_default() == class
                && spec.volume_mode.as_deref() != Some("Block")
                && spec
                    .access_modes
                    .iter()
                    .flatten()
                    .any(|it| it == "ReadWriteOnce")
                && volume.metadata.deletion_timestamp.is_none()
                && has_node(spec, nodes)
        })?;
        let bytes = parse_bytes(&spec.capacity.as_ref()?.get("storage")?.0)?.unsigned_abs();
        // The static provisioner for local disks wipes a released volume, and publishes it again.
        let creator = volume.annotations().get("pv.kubernetes.io/provisioned-by");
        let returns = creator.is_some_and(|it| it.starts_with("local-volume-provisioner"))
            && spec.persistent_volume_reclaim_policy.as_deref() == Some("Delete");
        if spec.claim_ref.is_none() {
            self.free.push(bytes);
        } else if returns {
            self.recycled.insert(volume.name_any(), bytes);
        }
        Some(())
    }
}

/// A local volume outlives its Node. While no Node is known, each volume may have one.
fn has_node(volume: &PersistentVolumeSpec, nodes: &Nodes) -> bool {
    let Some(required) = (volume.node_affinity.as_ref()).and_then(|it| it.required.as_ref()) else {
        return true;
    };
    // The affinity usually contains the node's name, which saves a search through all nodes.
    let terms = required.node_selector_terms.iter();
    let rules = terms.flat_map(|it| it.match_expressions.iter().flatten());
    let values = rules.flat_map(|it| it.values.iter().flatten());
    let mut candidates = values.filter_map(|it| nodes.get_key_value(it)).chain(nodes);
    nodes.is_empty() || candidates.any(|(name, node)| node.matches(name, required))
}

/// Without a name, returns the default class. Kubernetes takes the newest of several.
pub(super) async fn read_class(
    client: &Client,
    name: Option<&str>,
) -> kube::Result<Option<StorageClass>> {
    let api = Api::<StorageClass>::all(client.clone());
    if let Some(name) = name {
        return api.get_opt(name).await;
    }
    let classes = api.list(&ListParams::default()).await?;
    let defaults = classes.into_iter().filter(|class| {
        (DEFAULT_CLASS_ANNOTATIONS.iter())
            .any(|key| class.annotations().get(*key).is_some_and(|it| it == "true"))
    });
    Ok(defaults.rev().max_by_key(ResourceExt::creation_timestamp))
}

async fn list_volumes(
    client: &Client,
    nodes: &watch::Receiver<Nodes>,
    class: &str,
) -> kube::Result<Volumes> {
    let api = Api::<PersistentVolume>::all(client.clone());
    let (mut volumes, mut params) = (
        Volumes::default(),
        ListParams::default().limit(VOLUMES_PER_PAGE),
    );
    loop {
        let page = api.list(&params).await?;
        for volume in &page.items {
            volumes.add(volume, &nodes.borrow(), class);
        }
        params.continue_token = page.metadata.continue_.filter(|it| !it.is_empty());
        if params.continue_token.is_none() {
            return Ok(volumes);
        }
    }
}
