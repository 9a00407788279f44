//! The validated spec of a `RaftCluster`.

use kube::ResourceExt;
use raftery_plan::{FailSlowVeto, Spec};

use super::cluster::{RaftCluster, RaftClusterSpec};
use super::invalid::{InvalidSpec, check_range, require};
use super::levers::Levers;
use super::tls::DesiredTls;

const FAIL_SLOW_VETO_ANNOTATION: &str = "raftery.dev/veto-fail-slow";

/// A RaftCluster whose spec is valid in itself.
#[derive(Clone, Debug)]
pub(crate) struct DesiredCluster {
    /// UID of the RaftCluster. Owner references of its objects contain it.
    pub(crate) uid: String,
    pub(crate) spec: RaftClusterSpec,
    /// What the planner needs. Its template is empty at first, because it depends on what runs.
    pub(crate) goal: Spec,
    pub(crate) tls: DesiredTls,
    /// The annotation `raftery.dev/restart`.
    pub(crate) restart: Option<String>,
    /// Describes each annotation that is ignored.
    pub(crate) warnings: Vec<String>,
}

impl DesiredCluster {
    pub(crate) fn from_cluster(cluster: &RaftCluster) -> Result<Self, InvalidSpec> {
        let (spec, healing) = (&cluster.spec, &cluster.spec.healing);
        require(
            spec.image.is_none() || spec.version.is_some(),
            "spec.image",
            "requires spec.version",
        )?;
        spec.storage.validate()?;
        spec.options.validate()?;
        spec.ledger.validate()?;
        let replacements = check_range(
            "spec.healing.maxReplacementsPerHour",
            healing.max_replacements_per_hour,
            0..=1000,
        )?;
        let levers = Levers::parse(cluster.annotations());
        let veto = cluster.annotations().get(FAIL_SLOW_VETO_ANNOTATION);
        let goal = Spec {
            name: cluster.name_any(),
            namespace: cluster.namespace().unwrap_or_default(),
            generation: cluster.metadata.generation.unwrap_or_default(),
            replicas: check_range("spec.replicas", spec.replicas, 1..=9)?.unsigned_abs(),
            paused: spec.paused,
            template: String::new(),
            scoring: spec.scoring.parse()?,
            unresponsive_after: healing
                .unresponsive_after
                .parse_field("spec.healing.unresponsiveAfter")?,
            node_lost_after: healing
                .node_lost_after
                .parse_field("spec.healing.nodeLostAfter")?,
            replacements_per_hour_max: replacements.unsigned_abs() as usize,
            fail_slow: healing.fail_slow.into(),
            fail_slow_veto: veto.map_or(FailSlowVeto::None, |text| FailSlowVeto::parse(text)),
            replace: levers.replace,
            transfer: levers.transfer,
        };
        Ok(Self {
            uid: cluster.uid().unwrap_or_default(),
            spec: spec.clone(),
            goal,
            tls: spec.tls.parse(levers.rotate_ca)?,
            restart: levers.restart,
            warnings: levers.warnings,
        })
    }

    pub(crate) fn name(&self) -> &str {
        &self.goal.name
    }

    pub(crate) fn namespace(&self) -> &str {
        &self.goal.namespace
    }
}

#[cfg(test)]
mod tests {
    use raftery_behaviour::Scoring;
    use serde_json::{Value, json};

    use super::*;

    impl DesiredCluster {
        /// Returns the cluster `demo` in the namespace `shop`.
        pub(crate) fn example(spec: Value) -> Result<Self, InvalidSpec> {
            let mut cluster = RaftCluster::new("demo", serde_json::from_value(spec).unwrap());
            cluster.metadata.namespace = Some("shop".into());
            cluster.metadata.uid = Some("u1".into());
            Self::from_cluster(&cluster)
        }
    }

    #[test]
    fn an_empty_spec_is_three_members_with_default_scoring() {
        let goal = DesiredCluster::example(json!({})).unwrap().goal;
        assert_eq!((goal.replicas, goal.scoring), (3, Scoring::default()));
    }

    #[test]
    fn invalid_specs_are_rejected_without_the_schema_too() {
        for (spec, message) in [
            (
                json!({"options": {"electionTimeout": "499ms"}}),
                "spec.options.electionTimeout",
            ),
            (
                json!({"tls": {"certificateLifetime": "59s"}}),
                "spec.tls.certificateLifetime",
            ),
            (json!({"tls": {"caOverlap": "0s"}}), "spec.tls.caOverlap"),
            (json!({"replicas": 0}), "spec.replicas is 0"),
            (json!({"image": "node:2"}), "requires spec.version"),
            (json!({"storage": {"quota": "9Gi"}}), "spec.storage.quota"),
            (json!({"scoring": {"window": "99ms"}}), "spec.scoring"),
            (json!({"ledger": {"mongodb": {}}}), "exactly one of"),
            (json!({"ledger": {"retention": "59m"}}), "between 1h and"),
        ] {
            let error = DesiredCluster::example(spec).unwrap_err();
            assert!(error.to_string().contains(message), "{error}");
        }
    }
}
