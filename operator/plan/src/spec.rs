//! The part of a RaftCluster on which plans depend.

use std::time::Duration;

use jiff::Timestamp;
use raftery_behaviour::Scoring;

use crate::command::kubectl;
use crate::ids::{Lineage, MemberId};
use crate::restore_state::request::Request;
use crate::veto::FailSlowVeto;

/// The highest ordinal of a pod: nine members, and one more during a replacement.
pub(crate) const ORDINAL_MAX: u32 = 9;

/// What the user asks for, validated and with all defaults applied.
#[derive(Clone, Debug, PartialEq)]
pub struct Spec {
    /// Name of the RaftCluster.
    pub name: String,
    /// Namespace of the RaftCluster.
    pub namespace: String,
    /// Rises with each change of the spec.
    pub generation: i64,
    /// Desired number of voters, 1 to 9. With 0, the members stay, but no pod runs.
    pub replicas: u32,
    /// The storage class that all volumes should have; `None` if any will do.
    pub storage_class: Option<String>,
    /// Set if the volumes may grow by themselves.
    pub growth: Option<Growth>,
    /// If true, the operator must not change anything.
    pub paused: bool,
    /// `spec.bootstrap`: the founding ends with a wait for an import.
    pub awaits_import: bool,
    /// A new cluster restores `spec.bootstrap.backup` or its own backup, so the import needs no person.
    pub restores_backup: bool,
    /// There is a `spec.backup`. Only the texts of a plan depend on it.
    pub has_backup: bool,
    /// With 0 replicas, the pods keep running because the backup still reads from them.
    pub stop_awaits_backup: bool,
    /// The newest revision in `spec.backup`. Only the texts of a plan depend on it.
    pub backup_revision: Option<i64>,
    /// The names in `spec.auth.users`. `None` if there is no `spec.auth`.
    pub users: Option<Vec<String>>,
    /// Hash of all settings whose change restarts the pods.
    pub template: String,
    /// The limit on concurrent rollouts has a slot for this cluster, or there is no limit.
    pub may_start_rollout: bool,
    /// The start of the next maintenance window, if there are windows and none is open.
    pub next_window: Option<Timestamp>,
    /// The template differs from the proven one only by changes that wait for no window.
    pub is_template_urgent: bool,
    /// The annotation `raftery.dev/accept-reduced-spread` names this generation.
    pub accepts_reduced_spread: bool,
    /// How members are scored.
    pub scoring: Scoring,
    /// A member on a healthy machine is replaced after it has been silent for this long.
    pub unresponsive_after: Duration,
    /// A member is replaced after its machine or its volume has been unavailable for this long.
    pub node_lost_after: Duration,
    /// Limits the replacements that the operator starts by itself.
    pub replacements_per_hour_max: usize,
    /// A member moves away if its volume is bound to a cordoned Kubernetes node.
    pub leaves_cordoned_nodes: bool,
    /// How slow members are handled.
    pub fail_slow: FailSlow,
    /// The annotation `raftery.dev/veto-fail-slow`.
    pub fail_slow_veto: FailSlowVeto,
    /// The annotation `raftery.dev/skip-comparison`: an image that is meant to apply entries differently.
    pub trusted_image: Option<String>,
    /// The annotation `raftery.dev/replace`.
    pub replace: Option<MemberId>,
    /// The annotation `raftery.dev/transfer`.
    pub transfer: Option<TransferRequest>,
    /// The annotation `raftery.dev/recover`.
    pub recover: Option<RecoverRequest>,
    /// The annotation `raftery.dev/restore`.
    pub restore: Option<Request>,
}

/// The bounds within which volumes grow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Growth {
    /// `spec.storage.size`.
    pub size_bytes: u64,
    /// `spec.storage.maxSize`.
    pub max_bytes: u64,
    /// The spec names no quota.
    pub raises_quota: bool,
}

/// How the operator handles a member that responds but is much slower than the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailSlow {
    /// Report the member.
    Observe,
    /// Also move leadership away from the member.
    Transfer,
    /// Also replace the member.
    Replace,
}

/// A user's request to move leadership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransferRequest {
    /// The member that should lead.
    pub to: MemberId,
    /// The whole value of the annotation. Each value is handled once.
    pub value: String,
}

/// A user's request to continue with one member after a lost quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoverRequest {
    /// The member that should continue.
    pub member: MemberId,
    /// The lineage that should end.
    pub lineage: Lineage,
    /// The whole value of the annotation. Each value is handled once.
    pub value: String,
}

impl Spec {
    /// Returns the name of the pod at this ordinal. The member has the same name.
    pub fn pod_name(&self, ordinal: u32) -> String {
        format!("{}-{ordinal}", self.name)
    }

    /// Returns the name of the PersistentVolumeClaim at this ordinal.
    pub fn claim_name(&self, ordinal: u32) -> String {
        format!("data-{}", self.pod_name(ordinal))
    }

    /// Returns the ordinal in a pod's name, or `None` if no pod of this cluster can have that name.
    pub fn ordinal_of(&self, pod_name: &str) -> Option<u32> {
        let digits = pod_name.strip_prefix(&self.name)?.strip_prefix('-')?;
        let ordinal: u32 = digits.parse().ok()?;
        (ordinal <= ORDINAL_MAX && digits.len() == 1).then_some(ordinal)
    }

    /// Returns whether `spec.auth` has this user.
    pub fn has_user(&self, name: &str) -> bool {
        self.users.iter().flatten().any(|user| user == name)
    }

    /// Returns a kubectl command for the namespace of the cluster, to be shown to users.
    pub fn kubectl(&self, arguments: &str) -> String {
        kubectl(&self.namespace, arguments)
    }

    /// Returns the command that edits the RaftCluster.
    pub fn edit_command(&self) -> String {
        self.kubectl(&format!("edit raftcluster {}", self.name))
    }

    /// Returns how long a new pod or a learner may fail before the operator gives it up.
    pub fn patience(&self) -> Duration {
        self.unresponsive_after
            .clamp(Duration::from_secs(30), Duration::from_secs(300))
    }
}
