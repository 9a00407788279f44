//! The parts of a RaftCluster that the commands use. Any field may be missing and unknown fields
//! are ignored, because the operator may have another version.

use std::collections::BTreeMap;

use jiff::Timestamp;
use raftery_config::shell_quote;
pub(super) use raftery_status::MemberStatus as Member;
use raftery_status::names::annotations::{RECOVER, REPLACE, RESTART, ROTATE_CA, TRANSFER};
use raftery_status::names::conditions::{
    CERTIFICATES_READY, CLIENTS_AUTHENTICATED, DISASTER_RECOVERY_READY, LEDGER_EXPORTED,
    QUORUM_HEALTHY, QUOTAS_APPLIED, READY, RECONCILING, STALLED,
};
use raftery_status::names::reasons::{
    EXPORTED, NEEDS_ATTENTION, ROLLING_OUT, ROLLOUT_FAILED, ROLLOUT_QUEUED, ROTATING_CA,
    SOME_VOTERS_UNRESPONSIVE, WAITING_FOR_WINDOW,
};
use raftery_status::{
    AlarmStatus, AuthStatus, BackupStatus, ClientAccess, ClusterVersionStatus, Handled,
    ImportStatus, OpenEnum, RecoveryStatus, RestoreStatus, RolloutPhase, RolloutStatus,
    StorageStatus, is_same_hex, lenient,
};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The default of `spec.replicas`.
const DEFAULT_REPLICAS: u32 = 3;

#[derive(Debug, Default, Deserialize, derive_more::Display)]
#[serde(default)]
#[display("RaftCluster {}/{}", metadata.namespace, metadata.name)]
pub(super) struct RaftCluster {
    pub(super) metadata: Metadata,
    pub(super) spec: Spec,
    #[serde(deserialize_with = "lenient::fields")]
    pub(super) status: Status,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Metadata {
    pub(super) name: String,
    pub(super) namespace: String,
    pub(super) resource_version: String,
    pub(super) creation_timestamp: Option<Timestamp>,
    pub(super) generation: i64,
    annotations: BTreeMap<String, String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Spec {
    replicas: Option<u32>,
    version: Option<String>,
    pub(super) image: Option<String>,
    pub(super) client_access: Option<OpenEnum<ClientAccess>>,
    pub(super) paused: bool,
    pub(super) deletion_protection: bool,
    pub(super) storage: StorageSpec,
    pub(super) tls: TlsSpec,
    pub(super) bootstrap: Bootstrap,
    pub(super) backup: Option<BackupSpec>,
    pub(super) auth: AuthSpec,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct AuthSpec {
    pub(super) users: Vec<User>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct User {
    pub(super) name: String,
    pub(super) password_secret_ref: Option<SecretRef>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Bootstrap {
    pub(super) manual: Option<IgnoredAny>,
    pub(super) backup: Option<BackupSpec>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct BackupSpec {
    pub(super) url: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct StorageSpec {
    /// A text or a number.
    max_size: Option<Value>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct TlsSpec {
    #[serde(rename = "clientCASecretRef")]
    pub(super) client_ca: Option<IgnoredAny>,
    #[serde(rename = "serverSecretRef")]
    pub(super) server: Option<SecretRef>,
    pub(super) ca_overlap: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct SecretRef {
    pub(super) name: String,
    pub(super) key: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Status {
    pub(super) observed_generation: Option<i64>,
    pub(super) version: Option<String>,
    pub(super) image: Option<String>,
    pub(super) cluster_version: Option<ClusterVersionStatus>,
    pub(super) leader: Option<String>,
    pub(super) ready_replicas: u32,
    pub(super) plan: Option<String>,
    pub(super) advice: Option<String>,
    pub(super) conditions: Vec<Condition>,
    pub(super) members: Vec<Member>,
    /// What all running members serve. Absent while they differ.
    pub(super) client_access: Option<OpenEnum<ClientAccess>>,
    pub(super) auth: AuthStatus,
    pub(super) storage: Option<StorageStatus>,
    pub(super) alarms: Vec<AlarmStatus>,
    pub(super) lineage: Option<String>,
    pub(super) import: Option<ImportStatus>,
    pub(super) backup: Option<BackupStatus>,
    /// Present while the quorum is lost and a member with data responds.
    pub(super) recovery: Option<RecoveryStatus>,
    /// The defaults of the chart that apply, in the shape of the spec.
    pub(super) defaults: Option<BTreeMap<String, Value>>,
    /// Present during a rollout, if the operator limits them.
    pub(super) rollout: Option<RolloutStatus>,
    pub(super) restore: Option<RestoreStatus>,
    pub(super) handled: Handled,
    operator: OperatorNotes,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct OperatorNotes {
    restores_own_backup: bool,
    installation: Option<String>,
    takeover: Option<IgnoredAny>,
}

#[derive(Debug, Default, Deserialize, Serialize, derive_more::Display)]
#[serde(default)]
#[display("{reason}: {message}")]
pub(super) struct Condition {
    #[serde(rename = "type")]
    pub(super) kind: String,
    pub(super) status: String,
    pub(super) reason: String,
    pub(super) message: String,
}

impl RaftCluster {
    /// Returns the name of the Service and of the Secret for clients.
    pub(super) fn client_name(&self) -> String {
        format!("{}-client", self.metadata.name)
    }

    pub(super) fn annotation(&self, key: &str) -> Option<&str> {
        self.metadata.annotations.get(key).map(String::as_str)
    }

    /// Returns the condition of this type if it has this status.
    pub(super) fn condition(&self, kind: &str, status: &str) -> Option<&Condition> {
        self.find_condition(|it| it.kind == kind && it.status == status)
    }

    pub(super) fn find_condition(&self, test: impl Fn(&Condition) -> bool) -> Option<&Condition> {
        self.status.conditions.iter().find(|&it| test(it))
    }

    /// Returns whether the status describes the present spec.
    pub(super) fn is_observed(&self) -> bool {
        self.status.observed_generation >= Some(self.metadata.generation)
    }

    /// Returns whether the cluster is ready, and the operator has nothing left to do for its members.
    pub(super) fn is_settled(&self) -> bool {
        let is = |kind| self.condition(kind, "True").is_some();
        self.is_observed() && is(READY) && !is(RECONCILING) && !is(STALLED)
    }

    /// Returns whether a change waits for a maintenance window, which may take days.
    pub(super) fn awaits_window(&self) -> bool {
        let waits = self
            .condition(READY, "False")
            .is_some_and(|it| it.reason == WAITING_FOR_WINDOW);
        waits && self.is_observed() && self.condition(STALLED, "True").is_none()
    }

    /// Returns whether the operator has nothing to do before the next maintenance window.
    pub(super) fn is_at_rest(&self) -> bool {
        self.is_settled() || self.awaits_window()
    }

    /// Returns the URL to which the cluster is backed up.
    pub(super) fn backup_url(&self) -> Option<&str> {
        match &self.spec.backup {
            Some(own) => own.url.as_deref(),
            None => self.default_of("backup", "url")?.as_str(),
        }
    }

    /// Returns whether the cluster restores a backup when it is new.
    pub(super) fn restores_backup(&self) -> bool {
        self.spec.bootstrap.backup.is_some() || self.default_of("bootstrap", "backup").is_some()
    }

    /// Returns whether a new cluster restores `spec.backup` without being asked to.
    pub(super) fn restores_own_backup(&self) -> bool {
        self.status.operator.restores_own_backup
    }

    /// Returns the size up to which the volumes grow.
    pub(super) fn max_size(&self) -> Option<String> {
        let own = self.spec.storage.max_size.as_ref();
        let size = own.or(self.default_of("storage", "maxSize"))?;
        Some(
            size.as_str()
                .map_or_else(|| size.to_string(), str::to_owned),
        )
    }

    fn default_of(&self, section: &str, field: &str) -> Option<&Value> {
        self.status.defaults.as_ref()?.get(section)?.get(field)
    }

    pub(super) fn is_restoring(&self) -> bool {
        (self.status.restore.as_ref()).is_some_and(|it| !it.dry_run && !it.has_ended())
    }

    /// Returns whether a rollout waits for those of other clusters.
    pub(super) fn is_queued(&self) -> bool {
        (self.status.rollout.as_ref()).is_some_and(|it| it.phase == RolloutPhase::Waiting)
    }

    pub(super) fn has_failed_rollout(&self) -> bool {
        self.find_condition(|it| it.reason == ROLLOUT_FAILED)
            .is_some()
    }

    /// Returns the member whose replacement was requested, until it is removed.
    pub(super) fn pending_replacement(&self) -> Option<&Member> {
        let id = self.metadata.annotations.get(REPLACE)?;
        self.status.members.iter().find(|member| member.has_id(id))
    }

    /// Returns the member with this pod or ID, if it is quarantined.
    pub(super) fn quarantined(&self, member: &str) -> Option<&Member> {
        let mut members = self.status.members.iter();
        members.find(|it| it.quarantined.is_some() && (it.name == member || it.has_id(member)))
    }

    /// Describes the requests that the operator has not finished.
    pub(super) fn pending_requests(&self) -> impl Iterator<Item = String> {
        let handled = &self.status.handled;
        let unhandled = |key, last: &Option<String>| {
            let value = self.metadata.annotations.get(key);
            value.filter(|_| value != last.as_ref())
        };
        // A recovery is void once the lineage that it names has ended.
        let names_lineage = |value: &&String| {
            let both = value.split_once('@').zip(self.status.lineage.as_ref());
            both.is_some_and(|((_, named), lineage)| is_same_hex(named, lineage))
        };
        let requests = [
            unhandled(RECOVER, &handled.recover)
                .filter(names_lineage)
                .map(|value| format!("recover from a lost quorum ({value})")),
            self.pending_replacement()
                .map(|member| format!("replace {member}")),
            unhandled(RESTART, &handled.restart).map(|value| format!("restart all pods ({value})")),
            unhandled(TRANSFER, &handled.transfer)
                .map(|value| format!("transfer leadership ({value})")),
            unhandled(ROTATE_CA, &handled.rotate_ca)
                .map(|value| format!("rotate the CAs ({value})")),
        ];
        requests.into_iter().flatten()
    }

    /// Returns the way of access that the spec asks for. A cluster that an operator has taken over
    /// stays without TLS until its spec says otherwise.
    pub(super) fn client_access(&self) -> OpenEnum<ClientAccess> {
        let is_inherited =
            self.status.operator.takeover.is_some() && self.spec.tls.client_ca.is_none();
        let default = if is_inherited {
            ClientAccess::Plaintext
        } else {
            ClientAccess::MutualTls
        };
        (self.spec.client_access.clone()).unwrap_or(OpenEnum::Known(default))
    }

    /// Returns whether an operator has ever written the status. The CRD's default has generation -1.
    pub(super) fn has_status(&self) -> bool {
        self.status.observed_generation >= Some(0) || self.status.operator.installation.is_some()
    }

    /// Returns namespace and name of the Lease of the operator that manages the cluster. They become
    /// part of a URL and of commands, so they count only if they are valid names.
    pub(super) fn operator_lease(&self) -> Option<(&str, &str)> {
        let is_name = |text: &str| {
            text.starts_with(|c: char| c.is_ascii_alphanumeric())
                && text
                    .chars()
                    .all(|c| c.is_ascii_alphanumeric() || "-.".contains(c))
        };
        let parts = self.status.operator.installation.as_ref()?.split_once('/');
        parts.filter(|(namespace, name)| is_name(namespace) && is_name(name))
    }

    /// Returns whether the spec stops the cluster. The operator leaves the pods of a paused one running.
    pub(super) fn is_stopped(&self) -> bool {
        let is_held_up = self.spec.paused && self.status.ready_replicas > 0;
        self.spec.replicas() == 0 && !is_held_up
    }

    /// Returns the command that starts a stopped cluster with the voters that it had.
    pub(super) fn start_command(&self) -> String {
        let members = self.status.members.iter();
        let voters = members.filter(|member| member.is_voter());
        let option = match voters.count() {
            0 => format!("--replicas={DEFAULT_REPLICAS}"),
            voters => format!("--replicas={voters}"),
        };
        self.kubectl("scale raftcluster", &[&option])
    }

    pub(super) fn pause_command(&self, paused: bool) -> String {
        let patch = format!(r#"'{{"spec":{{"paused":{paused}}}}}'"#);
        self.kubectl("patch raftcluster", &["--type=merge", "-p", &patch])
    }

    /// Returns a kubectl command for this cluster, to be shown to users.
    pub(super) fn kubectl(&self, verb: &str, arguments: &[&str]) -> String {
        let Metadata {
            name, namespace, ..
        } = &self.metadata;
        let (name, namespace) = (shell_quote(name), shell_quote(namespace));
        let words = [&[verb, name.as_str()], arguments].concat().join(" ");
        format!("`kubectl {words} -n {namespace}`")
    }
}

impl Spec {
    /// Returns the version as the status spells it.
    pub(super) fn version(&self) -> Option<&str> {
        Some(self.version.as_ref()?.trim_start_matches('v'))
    }

    pub(super) fn replicas(&self) -> u32 {
        self.replicas.unwrap_or(DEFAULT_REPLICAS)
    }
}

impl Condition {
    /// Returns whether the condition says that clients need no certificate, which the spec chooses.
    pub(super) fn is_open_access(&self) -> bool {
        self.kind == CLIENTS_AUTHENTICATED && self.status == "False"
    }

    /// Returns whether the condition warns of a future disaster, and not of a present problem.
    pub(super) fn is_disaster_warning(&self) -> bool {
        self.kind == DISASTER_RECOVERY_READY && self.status == "False"
    }

    /// This only chooses which message `status` shows as the next step, so the text may decide.
    pub(super) fn names_command(&self) -> bool {
        self.message.contains("`kubectl ") || self.message.contains("`etcdctl ")
    }

    pub(super) fn is_ca_rotation(&self) -> bool {
        self.kind == CERTIFICATES_READY && self.reason == ROTATING_CA
    }

    /// Returns whether all members have taken a step of a rotation, and the clients now have their time. The
    /// status has no field for this. The step that only starts the wait names the setting without parentheses.
    pub(super) fn is_ca_overlap(&self) -> bool {
        self.is_ca_rotation() && self.message.contains("(spec.tls.caOverlap)")
    }

    pub(super) fn is_rollout(&self) -> bool {
        matches!(
            &*self.reason,
            ROLLING_OUT | ROLLOUT_QUEUED | WAITING_FOR_WINDOW
        )
    }

    /// Returns true if the condition is as in a healthy cluster at rest.
    pub(super) fn is_normal(&self) -> bool {
        match self.kind.as_str() {
            RECONCILING | STALLED => self.status == "False",
            QUORUM_HEALTHY if self.reason == SOME_VOTERS_UNRESPONSIVE => false,
            LEDGER_EXPORTED if self.reason != EXPORTED => false,
            QUOTAS_APPLIED if self.reason == NEEDS_ATTENTION => false,
            _ => self.status == "True" && !self.is_ca_rotation(),
        }
    }
}
