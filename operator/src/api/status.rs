//! Status of a `RaftCluster`: what the operator observed, and what it does next.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use raftery_plan::Notes;
use raftery_status::{
    AlarmStatus, AuthStatus, BackupStatus, ClientAccess, ClusterVersionStatus, Handled,
    ImportStatus, MemberStatus, RecoveryStatus, RestoreStatus, RolloutStatus, StorageStatus,
    SwapStatus, lenient,
};
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize};
use serde_with::skip_serializing_none;

use super::defaults::ClusterDefaults;
use super::notes::OperatorNotes;
use super::opaque::opaque_schema;
use super::quotas::QuotasStatus;

/// Observed state of the cluster, and what the operator does next.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct RaftClusterStatus {
    /// Generation of the spec that this status refers to; -1 until the operator has seen the spec.
    pub(crate) observed_generation: Option<i64>,
    /// True once the members have joined for the first time. It is set before the cluster accepts
    /// clients, and prevents the operator from ever bootstrapping this cluster again.
    #[serde(default)]
    pub(crate) founded: bool,
    /// Cluster ID, in hexadecimal.
    #[serde(rename = "clusterID")]
    pub(crate) cluster_id: Option<String>,
    /// Identifies the history of the data, in hexadecimal. It changes when one member continues
    /// alone: after a lost quorum, or as a copy in another namespace.
    pub(crate) lineage: Option<String>,
    /// Progress of the import. Only for a cluster that was created with spec.bootstrap or spec.backup.
    pub(crate) import: Option<ImportStatus>,
    /// What spec.backup can restore. The figures are refreshed about every 30 seconds, less often
    /// with many clusters, and stay while the cluster or the backup pod is down.
    pub(crate) backup: Option<BackupStatus>,
    /// The members from which the cluster could continue. Only while the quorum is lost.
    pub(crate) recovery: Option<RecoveryStatus>,
    /// The last restore in place that the annotation raftery.dev/restore requested.
    pub(crate) restore: Option<RestoreStatus>,
    /// The chart's clusterDefaults that apply, in the form of the spec. They are those from when the
    /// cluster was created, except for what the spec sets or ignores.
    #[serde(
        default,
        deserialize_with = "lenient::fields",
        skip_serializing_if = "ClusterDefaults::is_empty"
    )]
    #[schemars(schema_with = "opaque_schema")]
    pub(crate) defaults: ClusterDefaults,
    /// Only while a rollout counts against the chart's maxConcurrentRollouts, or waits because of it.
    pub(crate) rollout: Option<RolloutStatus>,
    /// Pod of the Raft leader.
    pub(crate) leader: Option<String>,
    /// Time since which the operator has seen this leader in this term.
    pub(crate) leader_since: Option<Time>,
    /// Current Raft term.
    pub(crate) term: Option<i64>,
    /// Number of voting members.
    #[serde(default)]
    pub(crate) replicas: i32,
    /// Number of voting members whose pod is ready.
    #[serde(default)]
    pub(crate) ready_replicas: i32,
    /// Label selector of the members' pods, for the scale subresource.
    pub(crate) selector: Option<String>,
    /// Last version that was rolled out to all members. It is used if spec.version is not set.
    pub(crate) version: Option<String>,
    /// Image of that version.
    pub(crate) image: Option<String>,
    /// The cluster version, the oldest release that supports it, and the trial period after an
    /// upgrade.
    pub(crate) cluster_version: Option<ClusterVersionStatus>,
    /// Start times of the replacements that count against spec.healing.maxReplacementsPerHour.
    #[serde(
        default,
        deserialize_with = "lenient::items",
        skip_serializing_if = "Vec::is_empty"
    )]
    pub(crate) replacements: Vec<Time>,
    /// The slow member that is being replaced.
    pub(crate) swap: Option<SwapStatus>,
    /// Members, ordered by ordinal.
    #[serde(default, deserialize_with = "known_members")]
    pub(crate) members: Vec<MemberStatus>,
    /// How clients connect to all running members. Absent while the members differ.
    pub(crate) client_access: Option<ClientAccess>,
    /// State of authentication. Absent while it is off and there is no spec.auth.
    pub(crate) auth: Option<AuthStatus>,
    /// The rules of spec.quotas that are full or nearly full. Absent while no rule is in force.
    pub(crate) quotas: Option<QuotasStatus>,
    /// The database size, the quota and the free disk space.
    pub(crate) storage: Option<StorageStatus>,
    /// Active alarms. The condition Writable tells whether they refuse writes.
    #[serde(
        default,
        deserialize_with = "known_alarms",
        skip_serializing_if = "Vec::is_empty"
    )]
    pub(crate) alarms: Vec<AlarmStatus>,
    /// Number of ledger windows that members deleted before they were exported to MongoDB.
    pub(crate) ledger_windows_lost: Option<i64>,
    /// What the operator is doing or waiting for.
    pub(crate) plan: Option<String>,
    /// The recommended next step, with the command to run.
    pub(crate) advice: Option<String>,
    /// The last values of the annotations that the operator has handled.
    #[serde(default)]
    pub(crate) handled: Handled,
    /// Private notes of the operator. Their format may change at any time.
    #[serde(
        default,
        deserialize_with = "lenient::fields",
        skip_serializing_if = "OperatorNotes::is_empty"
    )]
    #[schemars(schema_with = "opaque_schema")]
    pub(crate) operator: OperatorNotes,
    /// Conditions: Ready, Writable, Reconciling, Stalled, QuorumHealthy, StorageFits,
    /// MembersSpread, CertificatesReady, PeersIdentified, ClientsAuthenticated and
    /// DisasterRecoveryReady; LedgerExported if a MongoDB is configured; UsersReady with spec.auth; BackupCurrent with spec.backup, and
    /// during a restore; RestoreSucceeded with the annotation
    /// raftery.dev/restore; ZonesSpread with three or more zones;
    /// QuotasApplied and QuotasFit with spec.quotas;
    /// MonitoringReady with monitoring; NodeLost while a pod cannot terminate
    /// because its Kubernetes node is not ready.
    #[serde(default, deserialize_with = "lenient::items")]
    #[schemars(extend(
        "x-kubernetes-list-type" = "map",
        "x-kubernetes-list-map-keys" = ["type"]
    ))]
    pub(crate) conditions: Vec<Condition>,
}

impl RaftClusterStatus {
    /// Returns the notes of the last plan.
    pub(crate) fn notes(&self) -> Notes {
        let mut notes = self.operator.planner.clone();
        notes.founded = self.founded;
        notes.cluster_id = self.cluster_id.as_ref().and_then(|id| id.parse().ok());
        notes
    }

    pub(crate) fn set_notes(&mut self, mut notes: Notes) {
        self.founded = std::mem::take(&mut notes.founded);
        self.cluster_id = notes.cluster_id.take().map(|id| id.to_string());
        self.operator.planner = notes;
    }

    /// Returns whether the cluster may have no data yet, or has begun to restore its own backup. A
    /// cluster that turns out to have data keeps it: only one that has never served takes an import.
    pub(super) fn may_restore_own_backup(&self) -> bool {
        let is_in_place = (self.operator.planner.restore.iter()).any(|it| it.refounds());
        (!self.founded || self.operator.restores_own_backup) && !is_in_place
    }

    pub(crate) fn condition(&self, type_: &str) -> Option<&Condition> {
        self.conditions.iter().find(|known| known.type_ == type_)
    }
}

/// Leaves out the members that the CRD of this version would refuse when they are written back.
fn known_members<'de, D: Deserializer<'de>>(list: D) -> Result<Vec<MemberStatus>, D::Error> {
    let mut members: Vec<MemberStatus> = lenient::items(list)?;
    members.retain(|it| {
        it.phase.known().is_some()
            && (it.role.known().is_some() || it.role.is_absent())
            && (it.shedding.as_ref()).is_none_or(|it| it.reason.known().is_some())
    });
    Ok(members)
}

fn known_alarms<'de, D: Deserializer<'de>>(list: D) -> Result<Vec<AlarmStatus>, D::Error> {
    let mut alarms: Vec<AlarmStatus> = lenient::items(list)?;
    alarms.retain(|it| it.type_.known().is_some());
    Ok(alarms)
}
