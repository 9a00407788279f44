//! The writes for which no step has to wait: NetworkPolicy, Services, claims and old ConfigMaps.

use raftery_plan::{Plan, Workload};

use super::writer::{Writer, worst};
use crate::error::Error;
use crate::observe::template_of;
use crate::resources::{VERSION_ANNOTATION, client_service, network_policy, peers_service};

impl Writer<'_> {
    /// Tries all of these writes, even if some fail. `version` is the latched one.
    pub(crate) async fn keep_up(
        &mut self,
        plan: &Plan,
        workload: &Workload,
        version: Option<&str>,
    ) -> Result<(), Error> {
        let (desired, children) = (self.desired, &self.snapshot.children);
        let mut pods = self
            .snapshot
            .observed
            .ordinals
            .values()
            .flat_map(|seen| &seen.pod);
        let includes_unready = plan.notes.founded && !pods.any(|pod| pod.ready);
        let mut results = Vec::new();
        if children.foreign_policy.is_none() {
            // In a pod, the client's default namespace is that of the pod.
            let policy = network_policy(desired, self.objects.client.default_namespace());
            results.push(self.apply(children.network_policy.as_deref(), policy).await);
        }
        results.extend([
            self.apply(children.peers_service.as_deref(), peers_service(desired))
                .await,
            self.apply(
                children.client_service.as_deref(),
                client_service(desired, includes_unready),
            )
            .await,
        ]);
        results.push(self.adopt_secrets().await);
        for claim in children.claims.values() {
            results.push(
                self.update_claim(
                    claim,
                    Some(&desired.spec.storage.size),
                    (VERSION_ANNOTATION, version),
                )
                .await,
            );
        }
        for (hash, map) in &children.config_maps {
            if !self.may_need_template(plan, workload, hash) {
                results.push(self.remove(Some(&**map)).await);
            }
        }
        worst(results)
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
