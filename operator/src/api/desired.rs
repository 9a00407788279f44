//! The validated spec of a `RaftCluster`.

use k8s_openapi::api::core::v1::{LimitRangeItem, LocalObjectReference};
use kube::ResourceExt;
use raftery_plan::{
    ACCEPT_SPREAD_ANNOTATION, FailSlowVeto, SKIP_ADMISSION_ANNOTATION, SKIP_QUEUE_ANNOTATION, Spec,
    quotas,
};
use raftery_status::ClientAccess;
use raftery_status::names::annotations::RESTORE;

use super::auth::{RaftUsersSpec, UserSpec};
use super::bootstrap::RestoreSpec;
use super::cluster::{RaftCluster, RaftClusterSpec};
use super::defaults::ClusterDefaults;
use super::disaster::AfterDisaster;
use super::invalid::{InvalidSpec, check_range};
use super::levers::Levers;
use super::metadata::Metadata;
use super::monitoring::MonitoringDefaults;
use super::pod_template::PodSettings;
use super::quotas::parse_quotas;
use super::removed;
use super::status::RaftClusterStatus;
use super::tls::DesiredTls;

const FAIL_SLOW_VETO_ANNOTATION: &str = "raftery.dev/veto-fail-slow";
const SKIP_COMPARISON_ANNOTATION: &str = "raftery.dev/skip-comparison";

/// A RaftCluster whose spec is valid in itself.
#[derive(Clone, Debug)]
pub(crate) struct DesiredCluster {
    /// UID of the RaftCluster. Owner references of its objects contain it.
    pub(crate) uid: String,
    /// The defaults are filled in.
    pub(crate) spec: RaftClusterSpec,
    /// The defaults of the installation when the cluster was created.
    pub(crate) recorded_defaults: ClusterDefaults,
    /// Those of them that are in `spec`.
    pub(crate) applied_defaults: ClusterDefaults,
    /// It is `None` at first, and with an invalid backup.
    pub(crate) after_disaster: Option<AfterDisaster>,
    /// The annotation `raftery.dev/restore`, even if it is malformed.
    pub(crate) restore_annotation: Option<String>,
    /// What the planner needs. Its template is empty at first, because it depends on what runs.
    pub(crate) goal: Spec,
    pub(crate) tls: DesiredTls,
    /// Invalid rules do not make the whole spec invalid, because that would stop healing.
    pub(crate) quotas: Result<Vec<quotas::Rule>, InvalidSpec>,
    /// The annotation `raftery.dev/restart`.
    pub(crate) restart: Option<String>,
    /// The cluster comes from the release e2a9e84, and keeps its ways of access. It is false at first.
    pub(crate) is_taken_over: bool,
    /// The fields that such a cluster inherits, because its spec does not set them.
    pub(crate) inherited_access: Option<String>,
    /// The note of a restore in place: the stored one at first, then that of the plan.
    pub(crate) restore: Option<raftery_plan::restore::Note>,
    /// Where the plan wants the next new pod. It is `None` at first.
    pub(crate) steering: Option<raftery_plan::Steering>,
    /// The order of the plan for new pods to erase the data from before a restore.
    pub(crate) reset: Option<raftery_plan::restore::Reset>,
    /// The annotation `raftery.dev/abandon-restore`.
    pub(crate) abandon_restore: Option<raftery_plan::ClusterId>,
    /// The annotation `raftery.dev/skip-queue` names the generation of this spec.
    pub(crate) skips_queue: bool,
    /// The annotation `raftery.dev/skip-admission-check` is `true`.
    pub(crate) skips_admission: bool,
    /// `spec.podTemplate.spec` and `spec.inheritedMetadata` as the members have proven them. It is
    /// `None` at first.
    pub(crate) proven: Option<Box<(PodSettings, Option<Metadata>)>>,
    /// Describes each annotation that is ignored.
    pub(crate) warnings: Vec<String>,
    /// What to do about the removed fields that have a value, if there are any.
    pub(crate) removed_fields: Option<String>,
    /// The items of the namespace's LimitRanges. It is empty at first.
    pub(crate) limit_ranges: Vec<LimitRangeItem>,
    /// The operator's pull secrets, for pods whose spec names none. It is empty at first.
    pub(crate) default_pull_secrets: Vec<String>,
    /// The operator's defaults for `spec.monitoring`. They are empty at first.
    pub(crate) monitoring_defaults: MonitoringDefaults,
}

impl DesiredCluster {
    pub(crate) fn from_cluster(cluster: &RaftCluster) -> Result<Self, InvalidSpec> {
        let recorded = cluster
            .status
            .as_ref()
            .map(|it| it.operator.defaults.clone());
        Self::with_defaults(cluster, recorded.unwrap_or_default())
    }

    pub(crate) fn with_defaults(
        cluster: &RaftCluster,
        recorded_defaults: ClusterDefaults,
    ) -> Result<Self, InvalidSpec> {
        let status = cluster.status.as_ref();
        let mut spec = cluster.spec.clone();
        let retired_image = status.and_then(|it| it.operator.retired_image.as_ref());
        let removed_fields = removed::find(&spec, retired_image);
        removed::keep_scoring(&mut spec);
        let namespace = cluster.namespace().unwrap_or_default();
        let applied_defaults =
            (recorded_defaults.clone()).apply(&mut spec, &namespace, &cluster.name_any())?;
        if status.is_none_or(RaftClusterStatus::may_restore_own_backup) {
            spec.default_to_own_backup();
        }
        let healing = &spec.healing;
        spec.storage.validate()?;
        spec.options.validate(&spec.storage)?;
        spec.ledger.validate()?;
        let replacements = check_range(
            "spec.healing.maxReplacementsPerHour",
            healing.max_replacements_per_hour,
            0..=1000,
        )?;
        let uid = cluster.uid().unwrap_or_default();
        let levers = Levers::parse(cluster.annotations());
        let veto = cluster.annotations().get(FAIL_SLOW_VETO_ANNOTATION);
        let auth = spec.auth.as_ref();
        let users = auth.map(|auth| auth.validate(&cluster.name_any()));
        let generation = cluster.metadata.generation.unwrap_or_default();
        let names_generation =
            |key| cluster.annotations().get(key) == Some(&generation.to_string());
        let goal = Spec {
            name: cluster.name_any(),
            namespace,
            generation,
            replicas: check_range("spec.replicas", spec.replicas, 0..=9)?.unsigned_abs(),
            storage_class: spec.storage.storage_class_name.clone(),
            paused: spec.paused,
            awaits_import: spec.awaits_import(),
            restores_backup: spec.restore().is_some(),
            has_backup: spec.backup.is_some(),
            stop_awaits_backup: false,
            backup_revision: None,
            users: users.transpose()?,
            template: String::new(),
            scoring: spec.scoring.parse()?,
            unresponsive_after: healing.unresponsive_after()?,
            node_lost_after: healing.node_lost_after()?,
            replacements_per_hour_max: replacements.unsigned_abs() as usize,
            fail_slow: healing.fail_slow.into(),
            fail_slow_veto: veto.map_or(FailSlowVeto::None, |text| FailSlowVeto::parse(text)),
            trusted_image: cluster
                .annotations()
                .get(SKIP_COMPARISON_ANNOTATION)
                .cloned(),
            replace: levers.replace,
            transfer: levers.transfer,
            recover: levers.recover,
            restore: levers.restore,
            growth: spec.storage.growth(),
            leaves_cordoned_nodes: healing.leave_cordoned_nodes == Some(true),
            may_start_rollout: true,
            next_window: None,
            is_template_urgent: false,
            accepts_reduced_spread: names_generation(ACCEPT_SPREAD_ANNOTATION),
        };
        let version = spec.version.as_deref();
        Ok(Self {
            uid,
            spec: RaftClusterSpec {
                version: version.map(|version| version.trim_start_matches('v').to_owned()),
                ..spec.clone()
            },
            recorded_defaults,
            applied_defaults,
            after_disaster: None,
            restore_annotation: cluster.annotations().get(RESTORE).cloned(),
            restore: status.and_then(|it| it.operator.planner.restore.clone()),
            reset: None,
            abandon_restore: levers.abandon_restore,
            skips_queue: names_generation(SKIP_QUEUE_ANNOTATION),
            skips_admission: (cluster.annotations().get(SKIP_ADMISSION_ANNOTATION))
                .is_some_and(|it| it == "true"),
            proven: None,
            goal,
            tls: spec.tls.parse(levers.rotate_ca)?,
            quotas: parse_quotas(&spec.quotas),
            restart: levers.restart,
            warnings: levers.warnings,
            removed_fields,
            is_taken_over: false,
            inherited_access: None,
            steering: None,
            limit_ranges: Vec::new(),
            default_pull_secrets: Vec::new(),
            monitoring_defaults: MonitoringDefaults::default(),
        })
    }

    /// Returns the pull secrets of a pod whose settings have these.
    pub(crate) fn pull_secrets(
        &self,
        own: Option<&Vec<LocalObjectReference>>,
    ) -> Option<Vec<LocalObjectReference>> {
        let names = self
            .default_pull_secrets
            .iter()
            .filter(|name| !name.is_empty());
        let defaults = names.map(|name| LocalObjectReference { name: name.clone() });
        let defaults = Some(defaults.collect::<Vec<_>>()).filter(|list| !list.is_empty());
        own.cloned().or(defaults)
    }

    /// Returns the pod settings for the backup and for MongoDB.
    pub(crate) fn proven_pod(&self) -> &PodSettings {
        (self.proven.as_ref()).map_or(&self.spec.pod_template.spec, |it| &it.0)
    }

    /// Returns the inherited metadata for the pods of the backup and of MongoDB.
    pub(crate) fn proven_metadata(&self) -> Option<&Metadata> {
        let proven = self.proven.as_ref();
        proven.map_or(self.spec.inherited_metadata.as_ref(), |it| it.1.as_ref())
    }

    pub(crate) fn name(&self) -> &str {
        &self.goal.name
    }

    pub(crate) fn namespace(&self) -> &str {
        &self.goal.namespace
    }

    pub(crate) fn client_access(&self) -> ClientAccess {
        self.spec.client_access.unwrap_or_default()
    }

    pub(crate) fn users(&self) -> &[UserSpec] {
        self.spec.auth.as_ref().map_or(&[], |auth| &auth.users)
    }

    pub(crate) fn raft_users(&self) -> Option<&RaftUsersSpec> {
        self.spec.auth.as_ref()?.raft_users.as_ref()
    }

    /// Returns whether the spec writes or restores a backup.
    pub(crate) fn uses_backup(&self) -> bool {
        self.spec.backup.is_some() || self.spec.restore().is_some()
    }

    /// Returns whether the cluster restores its own backup without `spec.bootstrap`.
    pub(crate) fn restores_own_backup(&self) -> bool {
        self.spec.restore().is_some_and(RestoreSpec::is_only_own)
    }

    /// Returns whether the operator works on a restore in place.
    pub(crate) fn is_restoring(&self) -> bool {
        self.restore.as_ref().is_some_and(|it| it.is_busy())
    }

    /// A restore in place restarts all pods, so it must also know which of them could not return.
    pub(crate) fn heeds_cordons(&self) -> bool {
        self.goal.leaves_cordoned_nodes || self.restore.iter().any(|it| it.order.is_some())
    }

    /// Returns whether a restore in place keeps the members off the client port.
    pub(crate) fn is_fenced(&self) -> bool {
        self.restore.as_ref().is_some_and(|it| it.is_fenced())
    }

    /// Returns the room of the old members while a restore in place founds the cluster again.
    pub(crate) fn kept_room(&self) -> Option<raftery_plan::restore::Room> {
        Some(self.restore.as_ref().filter(|it| it.refounds())?.room)
    }

    pub(crate) fn is_monitored(&self) -> bool {
        let own = self.spec.monitoring.as_ref().and_then(|it| it.enabled);
        own.unwrap_or(self.monitoring_defaults.pod_monitors)
    }

    pub(crate) fn has_plain_metrics(&self) -> bool {
        self.spec.plain_metrics == Some(true)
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
    fn a_long_unresponsive_after_needs_no_node_lost_after() {
        for (unresponsive, hours) in [("5m", 1), ("2h", 2)] {
            let spec = json!({"healing": {"unresponsiveAfter": unresponsive}});
            let goal = DesiredCluster::example(spec).unwrap().goal;
            assert_eq!(goal.node_lost_after.as_secs(), hours * 3600);
        }
    }

    #[test]
    fn values_are_read_as_people_type_them() {
        let spec = json!({
            "version": "v0.1.0",
            "storage": {"size": "0.5Gi", "quota": 1 << 20},
            "resources": {"requests": {"cpu": 0.5}},
            "tls": {"certificateLifetime": "90d", "extraNames": ["KV.Example.com"]},
        });
        let DesiredCluster { spec, tls, .. } = DesiredCluster::example(spec).unwrap();
        assert_eq!(spec.version.unwrap(), "0.1.0");
        assert_eq!(json!(spec.resources), json!({"requests": {"cpu": "0.5"}}));
        assert_eq!(tls.certificate_lifetime.as_secs(), 90 * 86_400);
        assert_eq!(tls.extra_names, ["kv.example.com"]);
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
            (
                json!({"auth": {"users": [{"name": "demo-client"}]}}),
                "must not contain demo-client",
            ),
            (
                json!({"auth": {"users": [{"name": "a"}, {"name": "a"}]}}),
                "has a twice",
            ),
            (
                json!({"storage": {"maxSize": "7Gi"}}),
                "maxSize must be at least",
            ),
            (json!({"replicas": 10}), "spec.replicas is 10"),
            (json!({"options": {"segmentBytes": "257Mi"}}), "1/32 of"),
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
