//! Collects the inputs for the decisions about a managed MongoDB. Nothing here can fail, so MongoDB
//! never holds up the plan for the members.

use std::time::Duration;

use k8s_openapi::jiff::Timestamp;
use raftery_plan::ClusterView;
use raftery_plan::mongodb::{Plan, growth, image};

use super::pass::Pass;
use crate::api::{DesiredCluster, OperatorNotes, PodSettings};
use crate::observe::{ObservedMongodb, read_limits};
use crate::resources::managed_mongodb_name;
use crate::template::fingerprint;

/// If the limits on the volume take longer to read, its growth waits for the next reconciliation.
const READ_TIMEOUT: Duration = Duration::from_secs(2);

impl Pass<'_> {
    /// Returns an empty plan unless a managed MongoDB was observed.
    pub(super) async fn plan_mongodb(
        &mut self,
        desired: &DesiredCluster,
        view: &ClusterView<'_>,
        seen: Option<&ObservedMongodb>,
        notes: &mut OperatorNotes,
    ) -> Plan {
        let Some((managed, seen)) = desired.spec.ledger.managed().zip(seen) else {
            return Plan::default();
        };
        let (images, pod) = (&self.context.images, desired.proven_pod());
        let restart = notes.mongodb.restart.clone();
        let inputs = image::Inputs {
            named: (managed.image.as_deref()).filter(|_| images.allow_custom_images),
            default: &images.mongodb_image,
            proven: notes.mongodb_image.as_deref(),
            settings: &fingerprint(&(&restart, &managed.resources, pod)),
            has_data: seen.claim.is_some() && !seen.is_claim_unused(),
            applied: seen.applied_images(),
            failure: seen.container_failure(),
        };
        let (name, namespace) = (desired.name(), desired.namespace());
        let image = image::plan(
            name,
            namespace,
            &inputs,
            &mut notes.mongodb,
            Timestamp::now(),
        );
        notes.mongodb_image.clone_from(&image.proven);
        let volume = self.plan_mongodb_volume(desired, view, seen);
        let volume = tokio::time::timeout(READ_TIMEOUT, volume)
            .await
            .unwrap_or_default();
        let plan = Plan {
            image,
            volume,
            restart,
        };
        self.memory.note_mongodb_plan(&plan);
        plan
    }

    /// If the volume cannot follow a new `nodeSelector`, returns `desired` with MongoDB's present
    /// scheduling rules, and advice. Restarts and other changes then still work.
    pub(super) async fn keep_mongodb_pool(
        &self,
        desired: &DesiredCluster,
        seen: &ObservedMongodb,
    ) -> Option<(Box<DesiredCluster>, String)> {
        let live = seen.statefulset.as_ref()?.spec.template.spec.as_ref()?;
        let claim =
            (seen.claim.as_deref()).filter(|it| it.metadata.deletion_timestamp.is_none())?;
        let wanted = Box::new(PodSettings {
            node_selector: desired.proven_pod().node_selector.clone(),
            ..PodSettings::default()
        });
        let (platform, client) = (&self.context.fleet.platform, &self.context.client);
        if (live.node_selector.iter().flatten()).eq(wanted.node_selector.iter().flatten())
            || !(platform.is_outside_pool(client, self.objects, claim, &wanted)).await
        {
            return None;
        }
        let (mut kept, mut pod) = (Box::new(desired.clone()), desired.proven_pod().clone());
        pod.node_selector.clone_from(&live.node_selector);
        pod.tolerations.clone_from(&live.tolerations);
        kept.proven = Some(Box::new((pod, desired.proven_metadata().cloned())));
        let name = managed_mongodb_name(desired.name());
        let delete = (desired.goal).kubectl(&format!("delete pvc/{name} pod/{name}-0"));
        let advice = format!(
            "MongoDB keeps its nodeSelector, because its volume cannot reach the selected nodes. To \
             move it, and lose all verdicts and intervals older than twelve hours, run {delete}"
        );
        Some((kept, advice))
    }

    async fn plan_mongodb_volume(
        &self,
        desired: &DesiredCluster,
        view: &ClusterView<'_>,
        seen: &ObservedMongodb,
    ) -> Option<growth::Step> {
        let (managed, claim) = (desired.spec.ledger.managed()?, seen.observed_claim()?);
        let export = view.leader.map(|leader| &leader.identity.ledger);
        let mut inputs = growth::Inputs {
            claim: claim.size,
            max_bytes: managed.storage.max_size.as_ref()?.bytes()?.unsigned_abs(),
            full_bytes: match seen.full_volume_mib {
                Some(mebibytes) => mebibytes.checked_mul(1 << 20),
                None => export.and_then(growth::full_file_system_bytes),
            },
            spare_bytes: None,
            awaits_restart_for: seen.awaits_restart_for(Timestamp::now()),
        };
        // The limits cost requests, so they are only read for a volume that would grow.
        let grows = |it: &growth::Inputs| matches!(growth::plan(it), Some(growth::Step::Expand(_)));
        let (fleet, direct) = (&self.context.fleet, &self.context.client);
        let class = claim.class.as_deref();
        if grows(&inputs) {
            inputs.claim.is_fixed = match class {
                Some("") | None => true,
                Some(name) => fleet.platform.is_fixed(direct, name).await,
            };
            let limits = read_limits(self.objects.client, self.cache, desired).await?;
            inputs.spare_bytes = growth::spare_bytes(view, &limits, class);
        }
        // That response may be a reused one, and other volumes may count on the same room.
        if grows(&inputs) && inputs.spare_bytes.is_some() {
            let name = managed_mongodb_name(desired.name());
            if !fleet.supply.take_turn(desired.namespace(), &name) {
                return None;
            }
            let limits = read_limits(direct, self.cache, desired).await?;
            inputs.spare_bytes = growth::spare_bytes(view, &limits, class);
        }
        growth::plan(&inputs)
    }
}
