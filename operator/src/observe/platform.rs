//! Reads what is the same for all clusters: the Kubernetes nodes, and which storage
//! classes let volumes grow.

use std::collections::{BTreeSet, HashMap};
use std::time::{Duration, Instant};

use k8s_openapi::api::core::v1::{NodeSelector, PersistentVolumeClaim, Pod};
use k8s_openapi::api::storage::v1::StorageClass;
use kube::{Api, Client};
use tokio::sync::{Mutex, OnceCell, watch};
use tracing::warn;

use super::claims::volume_of;
use super::machine::{is_bound_to_cordoned, read_volume};
use super::node_watch::watch_nodes;
use super::pod::node_name;
use super::probe::Probe;
use super::snapshot::Snapshot;
use super::topology::{self, NodeTraits, Nodes};
use crate::api::DesiredCluster;
use crate::error::{Error, format_error_chain};
use crate::kubernetes::Objects;

const CLASS_AGE_MAX: Duration = Duration::from_secs(30);

/// The last answers, each with its time.
#[derive(Default)]
pub(crate) struct Platform {
    nodes: OnceCell<watch::Receiver<Nodes>>,
    fixed_classes: Mutex<HashMap<String, (Instant, bool)>>,
}

impl Platform {
    /// Returns the cordoned Kubernetes nodes that the members of this cluster should leave.
    pub(crate) async fn cordoned_nodes(
        &self,
        client: &Client,
        desired: &DesiredCluster,
    ) -> BTreeSet<String> {
        if !desired.heeds_cordons() {
            return BTreeSet::new();
        }
        let nodes = self.nodes(client).await.borrow();
        topology::nodes_to_leave(&nodes, &desired.spec.pod_template.spec)
    }

    /// Adds where the pods run, and where another one with [`Snapshot::placement`] could.
    pub(crate) async fn find_places(&self, client: &Client, snapshot: &mut Snapshot) {
        let (nodes, pod) = (self.nodes(client).await.borrow(), &*snapshot.placement);
        snapshot.observed.schedulable = topology::schedulable(&nodes, pod);
        for (ordinal, seen) in &mut snapshot.observed.ordinals {
            let name = (snapshot.children.pods.get(ordinal)).and_then(|it| node_name(it));
            seen.place = name.and_then(|name| topology::place_of(&nodes, name, pod));
        }
    }

    /// Returns false if the node of a running pod would not take the pod of this dry run, and no other
    /// node that would is known to reach the volumes of `successor`.
    ///
    /// An autoscaler adds a larger node only for a pod that waits. So with `is_spare`, a pod that is merely too large
    /// counts as taken if its volumes could follow it.
    pub(crate) async fn has_node(
        &self,
        (client, objects): (&Client, Objects<'_>),
        (running, successor): (&Pod, &Pod),
        probe: &Probe,
        is_spare: bool,
    ) -> bool {
        let (nodes, pod) = (self.nodes(client).await, &*probe.placement);
        let takes =
            |name: &str, it: &NodeTraits| it.takes(name, pod) && it.is_large_enough(probe.requests);
        let stays = |name: &&str| nodes.borrow().get(*name).is_none_or(|it| takes(name, it));
        let Some(own) = node_name(running).filter(|name| !stays(name)) else {
            return true;
        };
        let Ok(selectors) = volume_selectors(objects, successor).await else {
            return false;
        };
        let may_grow = is_spare && !selectors.iter().any(|it| topology::is_pinned(it, own));
        nodes.borrow().iter().any(|(name, node)| {
            (takes(name, node) || (may_grow && node.takes(name, pod)))
                && selectors.iter().all(|it| node.matches(name, it))
        })
    }

    pub(super) async fn nodes(&self, client: &Client) -> &watch::Receiver<Nodes> {
        self.nodes.get_or_init(|| watch_nodes(client)).await
    }

    /// Marks the claims whose storage class is known to forbid expansion.
    pub(crate) async fn find_fixed_claims(&self, client: &Client, snapshot: &mut Snapshot) {
        for seen in snapshot.observed.ordinals.values_mut() {
            if let Some(claim) = &mut seen.claim {
                claim.size.is_fixed = match claim.class.as_deref() {
                    Some("") | None => true,
                    Some(name) => self.is_fixed(client, name).await,
                };
            }
        }
    }

    pub(crate) async fn is_fixed(&self, client: &Client, name: &str) -> bool {
        let mut known = self.fixed_classes.lock().await;
        known.retain(|_, (at, _)| at.elapsed() < CLASS_AGE_MAX);
        if let Some((_, is_fixed)) = known.get(name) {
            return *is_fixed;
        }
        let is_fixed = match Api::<StorageClass>::all(client.clone()).get_opt(name).await {
            Ok(class) => class.is_none_or(|it| it.allow_volume_expansion != Some(true)),
            Err(error) => {
                warn!(
                    name,
                    error = format_error_chain(&error),
                    "cannot read a StorageClass"
                );
                false
            }
        };
        known.insert(name.to_owned(), (Instant::now(), is_fixed));
        is_fixed
    }
}

/// Returns the required node affinity of each PersistentVolume of a pod.
async fn volume_selectors(objects: Objects<'_>, pod: &Pod) -> Result<Vec<NodeSelector>, Error> {
    let mut selectors = Vec::new();
    let volumes = pod.spec.as_ref().and_then(|it| it.volumes.as_deref());
    for volume in volumes.unwrap_or_default() {
        if let Some(source) = &volume.persistent_volume_claim
            && let Some(claim) = objects
                .get::<PersistentVolumeClaim>(&source.claim_name)
                .await?
            && let Some(name) = volume_of(&claim)
        {
            let volume = read_volume(objects.client, name).await?;
            selectors.extend(volume.and_then(|it| it.spec?.node_affinity?.required));
        }
    }
    Ok(selectors)
}

impl Snapshot {
    /// Marks the ordinals whose volume only Kubernetes nodes among the `cordoned` ones can use.
    pub(crate) async fn find_stranded(
        &mut self,
        client: &Client,
        cordoned: &BTreeSet<String>,
    ) -> Result<(), Error> {
        for (ordinal, seen) in &mut self.observed.ordinals {
            let node = self
                .children
                .pods
                .get(ordinal)
                .and_then(|pod| node_name(pod));
            if node.map_or(!cordoned.is_empty(), |name| cordoned.contains(name))
                && let Some(volume) = self
                    .children
                    .claims
                    .get(ordinal)
                    .and_then(|it| volume_of(it))
            {
                seen.is_cordoned = is_bound_to_cordoned(client, volume).await?;
            }
        }
        Ok(())
    }
}
