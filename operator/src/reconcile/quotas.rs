//! Keeps the quotas of a cluster as `spec.quotas` says. A failure here never ends the reconciliation.

use raftery_plan::ClusterView;
use raftery_plan::quotas::Plan;
use tracing::info;

use super::memory::{is_due, record};
use super::pass::Pass;
use super::prepare::Prepared;
use crate::act::{CONFIGURE_QUOTAS, configure_quotas};
use crate::events;

impl Pass<'_> {
    /// Returns whether to call `keep_quotas`, and forgets a failure that no longer matters.
    pub(super) fn check_quotas(&mut self, prepared: &Prepared, view: &ClusterView<'_>) -> bool {
        let plan = (prepared.snapshot).plan_quotas(&prepared.desired, view, &prepared.plan);
        if plan != Plan::Configure {
            self.memory.quotas_failure = None;
            return false;
        }
        is_due(self.memory.quotas_failure.as_ref())
    }

    /// Returns whether the leader has accepted the rules.
    pub(super) async fn keep_quotas(
        &mut self,
        prepared: &Prepared,
        view: &ClusterView<'_>,
    ) -> bool {
        let (desired, snapshot) = (&prepared.desired, &prepared.snapshot);
        let (Ok(rules), Some(leader)) = (&desired.quotas, view.leader) else {
            return false;
        };
        let result = match self.context.lease.check() {
            Ok(()) => Box::pin(configure_quotas(desired, snapshot, leader.ordinal, rules)).await,
            Err(error) => Err(error),
        };
        let is_taken = result.is_ok();
        record(&mut self.memory.quotas_failure, result);
        if is_taken {
            let summary = match rules.is_empty() {
                true => "remove all quotas by prefix",
                false => "apply the rules of spec.quotas",
            };
            info!(step = CONFIGURE_QUOTAS, "{summary}");
            self.context.metrics.count_step(CONFIGURE_QUOTAS);
            self.events.push(events::normal(CONFIGURE_QUOTAS, summary));
        }
        is_taken
    }
}
