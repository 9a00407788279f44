//! Reads the limits on new and larger volumes, but only for a cluster that needs such a volume.

use std::time::{Duration, Instant};

use kube::{Client, ResourceExt};
use raftery_plan::{Container, Notes, Pool, QuotaResource};
use tracing::warn;

use super::claims::{observed_expansion, volume_of};
use super::events::last_message;
use super::platform::Platform;
use super::resource_quotas::{Turns, read_limits};
use super::snapshot::Snapshot;
use super::volume_pools::{NO_PROVISIONER, Pools, Volumes, read_class};
use crate::api::DesiredCluster;
use crate::error::format_error_chain;
use crate::kubernetes::{Cache, Objects};

const POOL_AGE_BEFORE_RESTORE: Duration = Duration::from_secs(3);
/// The scheduler's words, and the CSI errors for which a smaller volume may help.
const NO_CAPACITY: [&str; 3] = ["enough free storage", "ResourceExhausted", "OutOfRange"];

/// The state that all clusters share.
#[derive(Default)]
pub(crate) struct SupplyReader {
    turns: Turns,
    pools: Pools,
}

impl SupplyReader {
    /// Returns whether the PVC of this name may use up room in the namespace's ResourceQuotas now.
    pub(crate) fn take_turn(&self, namespace: &str, claim: &str) -> bool {
        self.turns.take(namespace, claim, Instant::now())
    }

    /// `objects` may reuse earlier responses, so whatever cannot be undone relies on `direct`.
    pub(crate) async fn read(
        &self,
        (objects, direct): (Objects<'_>, &Client),
        cache: &Cache,
        platform: &Platform,
        desired: &DesiredCluster,
        notes: &Notes,
        snapshot: &mut Snapshot,
    ) {
        snapshot.observed.supply.claim_bytes = snapshot.children.usual_claim_bytes(desired);
        snapshot.observe_expansions(objects).await;
        let view = snapshot.view(desired, notes);
        let (restores, lacks_volume) = (view.may_replace_volumes(), view.lacks_volume());
        // A member that has missed a restore may need a new volume.
        let lacks_volume = lacks_volume || notes.reset.is_some();
        let mut expansions = snapshot.observed.supply.expansions.values();
        let may_restart = expansions.any(|it| it.pending_since.is_some());
        if !(restores || lacks_volume || may_restart || view.expands_volumes()) {
            return;
        }
        let (client, age_max) = if restores {
            (direct, POOL_AGE_BEFORE_RESTORE)
        } else {
            (objects.client, Duration::MAX)
        };
        if let Some(has_class) = snapshot.observe_class(client, desired).await
            && (restores || lacks_volume)
        {
            let class = snapshot
                .observed
                .supply
                .class
                .as_deref()
                .unwrap_or_default();
            let nodes = platform.nodes(direct).await;
            let volumes = self.pools.read(direct, nodes, class, age_max).await;
            // A class that does not exist rarely has volumes.
            let volumes = volumes.or_else(|| (!has_class).then(Volumes::default));
            snapshot.observed.supply.pool = volumes.map(|it| snapshot.pool(has_class, it));
        }
        if lacks_volume {
            snapshot.observe_refusals(objects).await;
        }
        snapshot.observe_limits(client, cache, desired).await;
        let mut limits = snapshot.observed.supply.limits.iter();
        if limits.any(|it| it.resource == QuotaResource::Storage)
            && snapshot.view(desired, notes).expands_volumes()
        {
            if self
                .turns
                .take(desired.namespace(), desired.name(), Instant::now())
            {
                snapshot.observe_limits(direct, cache, desired).await;
            } else {
                snapshot.observed.supply.is_contended = true;
            }
        }
    }
}

impl Snapshot {
    async fn observe_expansions(&mut self, objects: Objects<'_>) {
        for (ordinal, claim) in &self.children.claims {
            let Some(mut expansion) = observed_expansion(claim) else {
                continue;
            };
            // Older versions of Kubernetes report the driver's error only in an event.
            if expansion.error.is_none() && expansion.pending_since.is_none() {
                expansion.error = last_message(objects, claim, "VolumeResizeFailed").await;
            }
            self.observed.supply.expansions.insert(*ordinal, expansion);
        }
    }

    /// If nothing provisions volumes of the class, returns whether the class exists.
    async fn observe_class(&mut self, client: &Client, desired: &DesiredCluster) -> Option<bool> {
        let name = &mut self.observed.supply.class;
        name.clone_from(&desired.goal.storage_class);
        match read_class(client, desired.goal.storage_class.as_deref()).await {
            Ok(Some(class)) => {
                name.get_or_insert_with(|| class.name_any());
                (class.provisioner == NO_PROVISIONER).then_some(true)
            }
            Ok(None) => Some(false),
            Err(error) => {
                warn!(
                    error = format_error_chain(&error),
                    "cannot read the StorageClasses"
                );
                None
            }
        }
    }

    fn pool(&self, has_class: bool, volumes: Volumes) -> Pool {
        let recycled = (self.children.claims.iter())
            .filter_map(|(at, claim)| Some((*at, *volumes.recycled.get(volume_of(claim)?)?)));
        Pool {
            has_class,
            recycled_bytes: recycled.collect(),
            free_bytes: volumes.free,
        }
    }

    async fn observe_refusals(&mut self, objects: Objects<'_>) {
        let is_refusal = |text: &String| NO_CAPACITY.iter().any(|it| text.contains(it));
        for (ordinal, claim) in &self.children.claims {
            if volume_of(claim).is_some() {
                continue;
            }
            let pod = self
                .observed
                .ordinals
                .get(ordinal)
                .and_then(|it| it.pod.as_ref());
            let refusal = match pod.map(|pod| &pod.container) {
                Some(Container::Waiting(_, why)) if is_refusal(why) => Some(why.clone()),
                _ => last_message(objects, claim, "ProvisioningFailed")
                    .await
                    .filter(is_refusal),
            };
            self.observed
                .supply
                .refusals
                .extend(refusal.map(|it| (*ordinal, it)));
        }
    }

    async fn observe_limits(&mut self, client: &Client, cache: &Cache, desired: &DesiredCluster) {
        let limits = read_limits(client, cache, desired).await;
        self.observed.supply.is_contended = limits.is_none();
        self.observed.supply.limits = limits.unwrap_or_default();
    }
}
