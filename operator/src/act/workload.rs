//! Writes the objects on which the steps of a plan rely.

use raftery_plan::Workload;

use super::writer::Writer;
use crate::error::Error;
use crate::resources::{config_map, pdb, statefulset};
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
        self.apply(
            live,
            statefulset(self.desired, template, workload.replicas, live),
        )
        .await
    }
}
