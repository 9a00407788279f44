//! Reads what is the same for all clusters: which Kubernetes nodes are cordoned, and which storage
//! classes let volumes grow. Only clusters that use these features ask.

use std::collections::{BTreeSet, HashMap};
use std::time::{Duration, Instant};

use k8s_openapi::api::core::v1::{Node, Toleration};
use k8s_openapi::api::storage::v1::StorageClass;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt};
use tokio::sync::Mutex;
use tracing::warn;

use super::claims::volume_of;
use super::machine::is_bound_to_cordoned;
use super::pod::node_name;
use super::snapshot::Snapshot;
use crate::api::DesiredCluster;
use crate::error::{Error, format_error_chain};

const CORDONS_AGE_MAX: Duration = Duration::from_secs(3);
const CLASS_AGE_MAX: Duration = Duration::from_secs(30);
const CORDON_TAINT: &str = "node.kubernetes.io/unschedulable";

/// The last answers, each with its time.
#[derive(Default)]
pub(crate) struct Platform {
    cordoned: Mutex<Option<(Instant, BTreeSet<String>)>>,
    fixed_classes: Mutex<HashMap<String, (Instant, bool)>>,
}

impl Platform {
    /// Returns the cordoned Kubernetes nodes that the members of this cluster should leave.
    pub(crate) async fn cordoned_nodes(
        &self,
        client: &Client,
        desired: &DesiredCluster,
    ) -> BTreeSet<String> {
        // A successor that tolerates the cordon could land on the same node, again and again.
        let tolerations = &desired.spec.pod_template.spec.tolerations;
        if !desired.goal.leaves_cordoned_nodes || tolerations.iter().flatten().any(tolerates_cordon)
        {
            return BTreeSet::new();
        }
        let mut known = self.cordoned.lock().await;
        let last = match &*known {
            Some((at, names)) if at.elapsed() < CORDONS_AGE_MAX => return names.clone(),
            last => last.clone().map(|(_, names)| names).unwrap_or_default(),
        };
        let params = ListParams::default()
            .fields("spec.unschedulable=true")
            .match_any();
        let names = match Api::<Node>::all(client.clone())
            .list_metadata(&params)
            .await
        {
            Ok(nodes) => nodes.iter().map(ResourceExt::name_any).collect(),
            Err(error) => {
                warn!(
                    error = format_error_chain(&error),
                    "cannot list the cordoned Nodes"
                );
                last
            }
        };
        known.insert((Instant::now(), names)).1.clone()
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

fn tolerates_cordon(toleration: &Toleration) -> bool {
    let [key, effect] =
        [&toleration.key, &toleration.effect].map(|it| it.as_deref().unwrap_or_default());
    matches!(key, "" | CORDON_TAINT) && matches!(effect, "" | "NoSchedule")
}
