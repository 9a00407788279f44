//! The writes for which no step has to wait: NetworkPolicy, Services, claims and old ConfigMaps.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::Service;
use raftery_plan::{ClusterView, Fence, Plan, Workload};

use super::draining::returning_label;
use super::writer::{Writer, worst};
use crate::api::with_unit;
use crate::error::Error;
use crate::observe::template_of;
use crate::resources::{
    LABEL_HAS_DATA, LABEL_REPLACES_LINEAGE, VERSION_ANNOTATION, client_service, exposed_like,
    needs_network_policy, network_policy, peers_service, restore, steering,
};

impl Writer<'_> {
    /// Tries all of these writes, even if some fail. `version` is the latched one, and `teams` are the namespaces
    /// with RaftUsers.
    pub(crate) async fn keep_up(
        &mut self,
        plan: &Plan,
        view: &ClusterView<'_>,
        workload: &Workload,
        version: Option<&str>,
        teams: &BTreeSet<String>,
    ) -> Result<(), Error> {
        let (desired, children) = (self.desired, &self.snapshot.children);
        let mut pods = self
            .snapshot
            .observed
            .ordinals
            .values()
            .flat_map(|seen| &seen.pod);
        // While no pod is ready, serializable reads still work on the members that have data.
        let includes_unready = plan.notes.founded
            && !pods.any(|pod| pod.ready)
            && children
                .pods
                .keys()
                .any(|ordinal| view.has_readable_data(*ordinal));
        let mut results = Vec::new();
        let fence = plan.notes.fence.as_ref();
        for (ordinal, pod) in &children.pods {
            let set = children.statefulset.as_deref();
            let mut labels = steering::settled_labels(desired, set, pod);
            labels.extend(returning_label(*ordinal, pod, plan.step.as_ref()));
            let has_data = includes_unready && view.has_readable_data(*ordinal);
            // The Service must select ready pods again before they lose the label.
            if includes_unready || !children.selects_by_data() {
                labels.push((LABEL_HAS_DATA, has_data.then(|| "true".to_owned())));
            }
            match (fence.and_then(Fence::label), view.is_admitted(*ordinal)) {
                (Some(ended), Some(is_admitted)) => {
                    labels.push((
                        LABEL_REPLACES_LINEAGE,
                        is_admitted.then(|| ended.to_string()),
                    ));
                }
                (None, _) if self.snapshot.observed.fence.is_none() => {
                    labels.push((LABEL_REPLACES_LINEAGE, None));
                }
                // A pod that misses a status request keeps its clients.
                (Some(_) | None, _) => {}
            }
            results.push(self.label_pod(pod, labels).await);
        }
        if !needs_network_policy(desired) {
            results.push(self.remove(children.network_policy.as_deref()).await);
        } else if children.foreign_policy.is_none() {
            // In a pod, the client's default namespace is that of the pod.
            let policy = network_policy(desired, self.objects.client.default_namespace(), teams);
            results.push(self.apply(children.network_policy.as_deref(), policy).await);
        }
        results.push(
            self.apply(children.peers_service.as_deref(), peers_service(desired))
                .await,
        );
        let service = self.with_draining(client_service(desired, includes_unready, fence));
        results.push(
            self.apply_client_service(restore::with_notes(&plan.notes, service))
                .await,
        );
        results.push(self.adopt_secrets().await);
        for (ordinal, claim) in &children.claims {
            let seen = self
                .snapshot
                .observed
                .ordinals
                .get(ordinal)
                .and_then(|it| it.claim.as_ref());
            let grown = (plan.notes.grown.expansion_bytes())
                .filter(|_| seen.is_some_and(|it| !it.size.is_fixed));
            let size = grown.map_or_else(
                || desired.spec.storage.size.text(),
                |bytes| with_unit(bytes.cast_signed()),
            );
            // A volume that leaves its storage class need not grow.
            let class = claim.spec.as_ref().map(|spec| &spec.storage_class_name);
            let wanted = &desired.goal.storage_class;
            let size = (wanted.is_none() || class == Some(wanted)).then_some(&*size);
            results.push(
                self.update_claim(claim, size, (VERSION_ANNOTATION, version))
                    .await,
            );
        }
        for (hash, map) in &children.config_maps {
            if !self.may_need_template(plan, workload, hash) {
                results.push(self.remove(Some(&**map)).await);
            }
        }
        if let Some(set) = children.statefulset.as_deref()
            && self.snapshot.working_statefulset().is_none()
        {
            self.retry_creation(set).await;
        }
        worst(results)
    }

    /// A restore and a removal wait for the selector, so it is also written if `spec.clientService` is refused.
    async fn apply_client_service(&mut self, wanted: Service) -> Result<(), Error> {
        let live = self.snapshot.children.client_service.as_deref();
        let result = self.apply(live, wanted.clone()).await;
        match live.filter(|_| result.is_err()) {
            Some(live) => worst(vec![
                result,
                self.apply(Some(live), exposed_like(live, wanted)).await,
            ]),
            None => result,
        }
    }

    fn may_need_template(&self, plan: &Plan, workload: &Workload, hash: &str) -> bool {
        let (pods, set) = (
            &self.snapshot.children.pods,
            &self.snapshot.observed.statefulset,
        );
        // A pod that the cache does not show yet may have any earlier template.
        let knows_all_pods = set.as_ref().is_some_and(|set| {
            let is_present = |ordinal| {
                pods.get(&ordinal)
                    .is_some_and(|pod| pod.metadata.deletion_timestamp.is_none())
            };
            set.is_settled && set.template == workload.template && (0..set.replicas).all(is_present)
        });
        !knows_all_pods
            || hash == workload.template
            || hash == self.desired.goal.template
            || plan.notes.proven_template.as_deref() == Some(hash)
            || pods.values().any(|pod| template_of(pod) == hash)
    }
}
