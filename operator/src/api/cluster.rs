//! The `RaftCluster` resource as users write it. The doc comments below become the descriptions in
//! the CRD.

use k8s_openapi::api::core::v1::ResourceRequirements;
use kube::{CustomResource, KubeSchema};
use raftery_status::ClientAccess;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

use super::auth::AuthSpec;
use super::backup::{BackupSettings, BackupSpec};
use super::bootstrap::{BootstrapSpec, RestoreSpec};
use super::clients::ClientService;
use super::defaults::DefaultSection;
use super::healing::HealingSpec;
use super::ledger::LedgerSpec;
use super::maintenance::MaintenanceSpec;
use super::metadata::Metadata;
use super::monitoring::MonitoringSpec;
use super::network::NetworkSpec;
use super::opaque::{Opaque, opaque_schema};
use super::options::OptionsSpec;
use super::patterns::{IMAGE, VERSION};
use super::pod_template::PodTemplate;
use super::quotas::{QuotaSpec, RULES_MAX, distinct_prefixes};
use super::scoring::ScoringSpec;
use super::status::RaftClusterStatus;
use super::storage::StorageSpec;
use super::tls::TlsSpec;

/// Desired state of the cluster.
#[skip_serializing_none]
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "raftery.dev",
    version = "v1alpha1",
    kind = "RaftCluster",
    shortname = "raft",
    namespaced,
    status = "RaftClusterStatus",
    derive = "PartialEq",
    doc = "An etcd-compatible Raft cluster that scores its own members and replaces those that fail.",
    scale(
        spec_replicas_path = ".spec.replicas",
        status_replicas_path = ".status.replicas",
        label_selector_path = ".status.selector"
    ),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].status",
        description = "Whether all members are ready and up to date"
    ),
    printcolumn(
        name = "Reason",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].reason",
        description = "Reason of the condition Ready"
    ),
    printcolumn(
        name = "Version",
        type_ = "string",
        json_path = ".status.version",
        description = "Last version that was rolled out"
    ),
    printcolumn(
        name = "Size",
        type_ = "integer",
        json_path = ".spec.replicas",
        description = "Desired number of voting members"
    ),
    printcolumn(
        name = "Available",
        type_ = "integer",
        json_path = ".status.readyReplicas",
        description = "Voting members whose pod is ready"
    ),
    printcolumn(
        name = "Leader",
        type_ = "string",
        json_path = ".status.leader",
        description = "Pod of the Raft leader"
    ),
    printcolumn(
        name = "Backup",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"BackupCurrent\")].reason",
        description = "Reason of the condition BackupCurrent"
    ),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(
        name = "Term",
        type_ = "integer",
        json_path = ".status.term",
        description = "Current Raft term",
        priority = 1
    ),
    printcolumn(
        name = "Plan",
        type_ = "string",
        json_path = ".status.plan",
        description = "The operator's next step, or what it waits for",
        priority = 1
    ),
    validation = Rule::new("!has(self.spec.tls.peerSecretRef) || self.spec.tls.peerSecretRef.name != self.metadata.name + '-ca'")
        .message("spec.tls.peerSecretRef must not name the Secret <name>-ca: the operator keeps its CA keys there"),
    validation = Rule::new("!has(self.spec.tls.serverSecretRef) || self.spec.tls.serverSecretRef.name != self.metadata.name + '-ca'")
        .message("spec.tls.serverSecretRef must not name the Secret <name>-ca: the operator keeps its CA keys there"),
    validation = Rule::new("!has(self.spec.tls.clientCASecretRef) || self.spec.tls.clientCASecretRef.name != self.metadata.name + '-ca'")
        .message("spec.tls.clientCASecretRef must not name the Secret <name>-ca: the operator keeps its CA keys there"),
    validation = Rule::new("!has(self.spec.ledger.mongodb) || !has(self.spec.ledger.mongodb.uriSecretRef) || self.spec.ledger.mongodb.uriSecretRef.name != self.metadata.name + '-ca'")
        .message("spec.ledger.mongodb.uriSecretRef must not name the Secret <name>-ca: the operator keeps its CA keys there"),
    validation = Rule::new("!has(self.spec.ledger.mongodb) || !has(self.spec.ledger.mongodb.caSecretRef) || self.spec.ledger.mongodb.caSecretRef.name != self.metadata.name + '-ca'")
        .message("spec.ledger.mongodb.caSecretRef must not name the Secret <name>-ca: the operator keeps its CA keys there"),
    validation = Rule::new("!has(self.spec.auth) || !has(self.spec.auth.users) || !((self.metadata.name + '-client') in self.spec.auth.users.map(u, u.name))")
        .message("spec.auth.users must not contain <name>-client: that is the user of the Secret <name>-client, which has all rights"),
    validation = BackupSettings::ca_rule("spec.backup", "has(self.spec.backup)"),
    validation = BackupSettings::ca_rule("spec.bootstrap.backup", "has(self.spec.bootstrap) && has(self.spec.bootstrap.backup)"),
    validation = Rule::new("self.metadata.name.size() <= 40")
        .message("metadata.name must be at most 40 characters long"),
    validation = Rule::new("self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')")
        .message("metadata.name must be a DNS-1035 label: lower-case letters, digits and '-', starting with a letter, ending with a letter or digit")
)]
#[x_kube(
    validation = Rule::new("!has(self.auth) || !has(self.auth.raftUsers) || ((!has(self.clientAccess) || self.clientAccess == 'MutualTLS') && !has(self.tls.clientCASecretRef))")
        .message("spec.auth.raftUsers requires spec.clientAccess: MutualTLS without spec.tls.clientCASecretRef, because RaftUsers log in with certificates of the operator's CA"),
    validation = Rule::new("!has(self.auth) || !has(self.auth.raftUsers) || (has(self.quotas) && self.quotas.exists(q, has(q.each) && q.each && has(q.size) && q.prefix + '{namespace}/' == self.auth.raftUsers.prefix))")
        .message("spec.auth.raftUsers requires a rule in spec.quotas with each: true, a size, and the part of its prefix before {namespace}, so that one team cannot fill the cluster"),
    validation = Rule::new("!has(self.clientAccess) || self.clientAccess == 'MutualTLS' || !has(self.tls.clientCASecretRef)")
        .message("spec.tls.clientCASecretRef requires spec.clientAccess: MutualTLS, because TLS and Plaintext ask clients for no certificate"),
    validation = Rule::new("!has(self.tls.clientCASecretRef) || (has(self.backup) ? has(self.backup.clientSecretRef) : !has(self.bootstrap) || !has(self.bootstrap.backup) || has(self.bootstrap.backup.clientSecretRef))")
        .message("with spec.tls.clientCASecretRef, spec.backup and spec.bootstrap.backup need a clientSecretRef: a certificate of that CA with the common name raftery:backup"),
    validation = Rule::new("!has(self.bootstrap) || !has(self.bootstrap.backup) || !has(self.bootstrap.backup.url) || !self.bootstrap.backup.url.startsWith('file:') || has(self.bootstrap.backup.volumeClaimName) || (has(self.backup) && has(self.backup.volumeClaimName))")
        .message("spec.bootstrap.backup.volumeClaimName must be set for a file:// URL")
)]
#[serde(rename_all = "camelCase")]
pub(crate) struct RaftClusterSpec {
    /// Number of voting members, 1 to 9. Prefer an odd number: for example, four members tolerate no
    /// more failures than three. 0 stops the cluster and keeps its data.
    #[serde(default = "default_replicas")]
    #[schemars(range(min = 0, max = 9))]
    pub(crate) replicas: i32,
    /// Version of the Raftery nodes, 0.11.0 or later. Its minor version must not be newer than
    /// the operator's. Default: the version and image that were rolled out last, or the operator's
    /// version for a new cluster. Upgrading the operator therefore restarts no members.
    #[schemars(regex(pattern = VERSION))]
    #[schemars(length(max = 64))]
    pub(crate) version: Option<String>,
    /// Container image of the Raftery nodes. It requires version, which tells the operator what the
    /// image contains. Default: the operator's image for that version.
    #[schemars(length(min = 1, max = 1024), regex(pattern = IMAGE))]
    pub(crate) image: Option<String>,
    /// If true, the operator only updates the status, and applies storage.whenDeleted: Retain.
    #[serde(default)]
    pub(crate) paused: bool,
    /// If true, the admission policy of the operator's chart refuses to delete this RaftCluster. It
    /// doesn't protect the PVCs, or against the deletion of the CRD.
    pub(crate) deletion_protection: Option<bool>,
    /// The sections of the chart's clusterDefaults that don't apply to this cluster: backup,
    /// bootstrap, ledger, storage, resources or monitoring. status.defaults shows those that do.
    #[schemars(length(max = 6), extend("x-kubernetes-list-type" = "set"))]
    pub(crate) ignore_defaults: Option<Vec<DefaultSection>>,
    /// Where the data of a new cluster comes from. It is read once, when the members have joined for
    /// the first time; later changes have no effect. Default: the chart's clusterDefaults.bootstrap,
    /// or else the cluster restores its own backup from spec.backup, and starts empty if it has none.
    pub(crate) bootstrap: Option<Box<BootstrapSpec>>,
    /// If set, the Deployment `<name>-backup` continuously backs up the cluster to object storage
    /// or a PVC, and a new cluster first restores it. A change restarts no
    /// member. Removing this field keeps the existing backup.
    pub(crate) backup: Option<Box<BackupSpec>>,
    /// The volume of each member.
    #[serde(default)]
    pub(crate) storage: StorageSpec,
    /// Limits on the size and the number of keys below a prefix. All matching rules apply, and only
    /// writes to a full prefix are refused. A change restarts no pod.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = RULES_MAX), extend("x-kubernetes-validations" = distinct_prefixes()))]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub(crate) quotas: Vec<QuotaSpec>,
    /// CPU and memory of each member. Default: the defaults of a LimitRange in the namespace, or
    /// else requests of 50m and 128Mi and no limits, because all members hold the same data and
    /// would reach a limit together. A change restarts the pods one at a time.
    pub(crate) resources: Option<ResourceRequirements>,
    /// Options of the nodes. A change restarts the pods one at a time.
    #[serde(default)]
    pub(crate) options: OptionsSpec,
    /// When members are replaced, and how the operator handles slow members.
    #[serde(default)]
    pub(crate) healing: HealingSpec,
    /// Weekly windows in which rollouts and moves may begin. Healing, rollbacks and requested restarts
    /// never wait. Default: they begin at once. A change restarts no pod.
    pub(crate) maintenance: Option<MaintenanceSpec>,
    /// How members are scored. A change is replicated through the Raft log and needs no restart.
    #[serde(default)]
    pub(crate) scoring: ScoringSpec,
    /// The ledger is the replicated record of scores and measurements. This section configures its
    /// export.
    #[serde(default)]
    pub(crate) ledger: LedgerSpec,
    /// Whether a PodDisruptionBudget prevents node drains from causing a loss of quorum. With one
    /// or two members it blocks every drain.
    #[serde(default = "default_disruption_budget")]
    pub(crate) disruption_budget: bool,
    /// When the PodDisruptionBudget lets a drain evict a pod that runs but is not ready.
    /// IfHealthyBudget: only while enough others are ready, so a cluster without a quorum blocks
    /// drains. AlwaysAllow: at any time, which can prolong an outage. Default: IfHealthyBudget.
    pub(crate) unhealthy_pod_eviction_policy: Option<EvictionPolicy>,
    /// The Service `<name>-client`.
    #[serde(default)]
    pub(crate) client_service: ClientService,
    /// What clients need to connect: a certificate (MutualTLS), only the servers' CA (TLS), or
    /// nothing (Plaintext). With TLS and Plaintext, everybody who reaches the client port can read
    /// and change all data, unless auth is set. Members always use TLS among themselves. Default:
    /// MutualTLS. A change restarts the pods one at a time.
    pub(crate) client_access: Option<ClientAccess>,
    /// If set, clients must log in as a user, with a certificate or a password. The Secret
    /// `<name>-client` keeps all permissions. Removing this field deletes its users, and leaves
    /// authentication on. A change restarts no pod.
    pub(crate) auth: Option<AuthSpec>,
    /// If true, port 2381 serves /metrics without TLS. A change restarts
    /// the pods one at a time.
    pub(crate) plain_metrics: Option<bool>,
    /// The PodMonitor for the Prometheus Operator. A change restarts no pod.
    pub(crate) monitoring: Option<MonitoringSpec>,
    /// Labels and annotations of the Secret `<name>-client`, for example for a tool that copies it
    /// to other namespaces.
    pub(crate) client_secret: Option<Metadata>,
    /// Labels and annotations of all objects that the operator creates, including pods and PVCs. A
    /// change restarts the pods one at a time.
    pub(crate) inherited_metadata: Option<Metadata>,
    /// Where the certificates come from.
    /// Default: the operator issues and renews all of them.
    #[serde(default)]
    pub(crate) tls: TlsSpec,
    /// Who may connect to the members. The operator writes the NetworkPolicy `<name>`, which only
    /// has an effect if the network plugin enforces policies.
    #[serde(default)]
    pub(crate) network: NetworkSpec,
    /// Settings for the members' pods. A change restarts the pods one at a time.
    #[serde(default)]
    pub(crate) pod_template: PodTemplate,
    /// Removed: use spec.options. A value other than its former default blocks changes of the pods.
    #[serde(default)]
    #[schemars(schema_with = "opaque_schema")]
    pub(super) raft: Option<Opaque>,
    /// Removed: use spec.scoring. A value other than its former default blocks changes of the pods.
    #[serde(default)]
    #[schemars(schema_with = "opaque_schema")]
    pub(super) behaviour: Option<Opaque>,
    /// Removed: use spec.resources and spec.podTemplate. A value blocks changes of the pods.
    #[serde(default)]
    #[schemars(schema_with = "opaque_schema")]
    pub(super) pod: Option<Opaque>,
}

/// When a pod that is not ready may be evicted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub(crate) enum EvictionPolicy {
    IfHealthyBudget,
    AlwaysAllow,
}

impl RaftClusterSpec {
    /// Returns whether `spec.bootstrap` keeps clients from a new cluster until it has its data.
    pub(super) fn awaits_import(&self) -> bool {
        (self.bootstrap.as_ref()).is_some_and(|it| it.manual.is_some() || it.backup.is_some())
    }

    /// Lets a new cluster restore its own backup, unless `spec.bootstrap` names another source.
    pub(super) fn default_to_own_backup(&mut self) {
        if self.backup.is_some() && !self.awaits_import() {
            self.bootstrap.get_or_insert_default().backup = Some(RestoreSpec::own_backup());
        }
    }

    /// Returns `spec.bootstrap.backup`.
    pub(crate) fn restore(&self) -> Option<&RestoreSpec> {
        self.bootstrap.as_ref()?.backup.as_ref()
    }
}

fn default_replicas() -> i32 {
    3
}

fn default_disruption_budget() -> bool {
    true
}
