//! Writes the objects on which the steps of a plan rely.

use k8s_openapi::api::apps::v1::StatefulSet;
use raftery_plan::Workload;

use super::apply::apply;
use super::writer::Writer;
use crate::error::Error;
use crate::resources::{config_map, pdb, restore, statefulset, steering, write_set_account};
use crate::template::Template;

impl Writer<'_> {
    pub(super) async fn apply_budget(&mut self, workload: &Workload) -> Result<(), Error> {
        let live = self.snapshot.children.budget.as_deref();
        if !self.desired.spec.disruption_budget {
            return self.remove(live).await;
        }
        self.apply(live, pdb(self.desired, workload.min_available))
            .await
    }

    pub(super) async fn apply_config_map(&mut self, template: &Template) -> Result<(), Error> {
        let (desired, children) = (self.desired, &self.snapshot.children);
        let live = children.config_maps.get(&template.hash).map(AsRef::as_ref);
        self.apply(live, config_map(desired, template, live)).await
    }

    pub(super) async fn apply_statefulset(
        &mut self,
        workload: &Workload,
        template: &Template,
    ) -> Result<(), Error> {
        let live = self.snapshot.children.statefulset.as_deref();
        // A template from which no pod can be created is not worth keeping as it was rendered.
        let working = self.snapshot.working_statefulset();
        let mut set = self.render_statefulset(workload, template, working);
        write_set_account(&mut set, live, working.is_some());
        if let Some(live) = live {
            let claims = &live.spec.volume_claim_templates;
            set.spec.volume_claim_templates.clone_from(claims);
        }
        self.apply(live, set).await
    }

    /// Checks that Kubernetes would accept the StatefulSet again. Without one, no pod is recreated.
    pub(super) async fn check_next_statefulset(
        &self,
        workload: &Workload,
        template: &Template,
    ) -> Result<(), Error> {
        let set = self.render_statefulset(workload, template, None);
        match Box::pin(apply(self.objects.dry_run(), None, set)).await {
            // The present one still has the name, and still counts for a quota.
            Err(error) if error.is_occupied() => Ok(()),
            result => result.map(drop),
        }
    }

    fn render_statefulset(
        &self,
        workload: &Workload,
        template: &Template,
        live: Option<&StatefulSet>,
    ) -> StatefulSet {
        let mut set = statefulset(self.desired, template, workload.replicas, live);
        let claim = self.snapshot.children.claim_template(self.desired);
        set.spec.volume_claim_templates = Some(vec![claim]);
        steering::steer_pods(self.desired, template, &mut set);
        restore::fence_pods(self.desired, template, &mut set);
        set
    }
}
