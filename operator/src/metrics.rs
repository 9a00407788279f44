//! Prometheus metrics of the operator.

use std::time::Duration;

use kube::ResourceExt;
use prometheus_client::encoding::{EncodeLabelSet, text};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;

use crate::api::RaftCluster;
use crate::error::ErrorClass;

/// Histogram buckets in seconds. Reconciliations without changes take milliseconds, a leadership
/// transfer that times out takes ten seconds.
const DURATION_BUCKETS_SECONDS: [f64; 10] =
    [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0];

pub(crate) struct Metrics {
    registry: Registry,
    reconciliations: Family<ReconciliationLabels, Counter>,
    seconds: Histogram,
    steps: Family<StepLabels, Counter>,
    leading: Gauge,
    api_requests: Counter,
    conditions: Family<ConditionLabels, Gauge>,
}

/// Prometheus gives `namespace` the namespace of the operator's pod, so that name is not free.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct ConditionLabels {
    raftcluster_namespace: String,
    raftcluster: String,
    condition: String,
    reason: String,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct ReconciliationLabels {
    outcome: &'static str,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct StepLabels {
    step: &'static str,
}

impl Default for Metrics {
    fn default() -> Self {
        let mut registry = Registry::with_prefix("raftery_operator");
        let metrics = (
            Family::<ReconciliationLabels, Counter>::default(),
            Histogram::new(DURATION_BUCKETS_SECONDS),
            Family::<StepLabels, Counter>::default(),
            Gauge::default(),
        );
        let (reconciliations, seconds, steps, leading) = metrics;
        registry.register(
            "reconciliations",
            "Reconciliations by how they ended",
            reconciliations.clone(),
        );
        registry.register(
            "reconciliation_seconds",
            "How long reconciliations took",
            seconds.clone(),
        );
        registry.register("steps", "Steps taken", steps.clone());
        registry.register(
            "leading",
            "Whether this replica of the operator holds the lease",
            leading.clone(),
        );
        let api_requests = Counter::default();
        registry.register(
            "api_requests",
            "Requests to the Kubernetes API server",
            api_requests.clone(),
        );
        let conditions = Family::<ConditionLabels, Gauge>::default();
        registry.register(
            "cluster_condition",
            "Conditions of the RaftClusters: 1 is True, 0 is False, -1 is Unknown",
            conditions.clone(),
        );
        Self {
            registry,
            conditions,
            api_requests,
            reconciliations,
            seconds,
            steps,
            leading,
        }
    }
}

impl Metrics {
    /// Counts a reconciliation. `failed` is the class of its error, if it failed.
    pub(crate) fn count_reconciliation(&self, failed: Option<ErrorClass>, took: Duration) {
        let outcome = failed.map_or("ok", ErrorClass::name);
        self.reconciliations
            .get_or_create(&ReconciliationLabels { outcome })
            .inc();
        self.seconds.observe(took.as_secs_f64());
    }

    /// Counts a step that the operator took.
    pub(crate) fn count_step(&self, step: &'static str) {
        self.steps.get_or_create(&StepLabels { step }).inc();
    }

    pub(crate) fn count_api_request(&self) {
        self.api_requests.inc();
    }

    /// Records whether this replica is the operator's leader.
    pub(crate) fn set_is_leader(&self, leads: bool) {
        self.leading.set(i64::from(leads));
    }

    /// Replaces all series of conditions with those of these clusters.
    pub(crate) fn set_conditions<'a>(&self, clusters: impl Iterator<Item = &'a RaftCluster>) {
        self.conditions.clear();
        for cluster in clusters {
            for condition in cluster.status.iter().flat_map(|status| &status.conditions) {
                let labels = ConditionLabels {
                    raftcluster_namespace: cluster.namespace().unwrap_or_default(),
                    raftcluster: cluster.name_any(),
                    condition: condition.type_.clone(),
                    reason: condition.reason.clone(),
                };
                let value = match &*condition.status {
                    "True" => 1,
                    "False" => 0,
                    _ => -1,
                };
                self.conditions.get_or_create(&labels).set(value);
            }
        }
    }

    /// Returns all metrics in the text format of OpenMetrics.
    pub(crate) fn text(&self) -> String {
        let mut out = String::new();
        text::encode(&mut out, &self.registry).expect("writing to a String doesn't fail");
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_are_counted_and_printed() {
        let metrics = Metrics::default();
        metrics.count_reconciliation(None, Duration::from_millis(3));
        metrics.count_reconciliation(Some(ErrorClass::Bug), Duration::from_millis(3));
        metrics.count_step("Open");
        metrics.set_is_leader(true);
        let text = metrics.text();
        for line in [
            "raftery_operator_reconciliations_total{outcome=\"ok\"} 1",
            "raftery_operator_reconciliations_total{outcome=\"bug\"} 1",
            "raftery_operator_steps_total{step=\"Open\"} 1",
            "raftery_operator_leading 1",
        ] {
            assert!(text.contains(line), "{line} in\n{text}");
        }
    }
}
