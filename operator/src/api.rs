//! The resources of the API group `raftery.dev`, and their validation.
//!
//! The CRD is generated from these types: schema, defaults, validation rules and descriptions. The
//! API server checks most rules. [`DesiredCluster::from_cluster`] checks the rest, and its result
//! needs no further validation.

mod auth;
mod backup;
mod backup_job;
mod bootstrap;
mod clients;
mod cluster;
mod compaction;
mod crd;
mod defaults;
mod defaults_flags;
mod defaults_merge;
mod desired;
mod disaster;
mod duration;
mod healing;
mod invalid;
pub(crate) mod ledger;
mod levers;
mod maintenance;
mod metadata;
mod monitoring;
mod network;
mod notes;
mod opaque;
mod options;
mod patterns;
mod pod_template;
mod quotas;
mod removed;
mod scoring;
mod shed_clients;
mod size;
mod status;
mod storage;
mod tls;
mod upgrade;
mod user;
mod version;

pub(crate) use auth::{PasswordSecretRef, UserSpec};
pub(crate) use backup_job::{BACKUP_ROOT, BackupJob, BackupTask};
pub(crate) use clients::AdvertisedUrl;
pub(crate) use cluster::RaftCluster;
pub(crate) use compaction::AutoCompaction;
#[cfg(test)]
pub(crate) use crd::crd;
pub use crd::crd_files;
pub(crate) use defaults::ClusterDefaults;
pub(crate) use defaults_flags::DefaultsFlags;
pub(crate) use desired::DesiredCluster;
pub(crate) use disaster::AfterDisaster;
pub(crate) use duration::DurationText;
pub(crate) use invalid::InvalidSpec;
pub(crate) use ledger::{CaSecretRef, ManagedMongodb, SecretKeyRef};
pub(crate) use metadata::{Annotations, Labels, Metadata};
pub(crate) use monitoring::MonitoringDefaults;
pub(crate) use notes::{Contender, OperatorNotes, Proven, Release};
pub(crate) use options::{COMPACTION_CHOICE, OptionsSpec};
pub(crate) use pod_template::{PodSettings, PodTemplate};
pub(crate) use quotas::QuotasStatus;
pub(crate) use raftery_status::{
    AlarmStatus, AlarmType, AuthStatus, BackupFork, BackupStatus, ClientAccess,
    ClusterVersionStatus, Handled, ImportPhase, ImportStatus, MemberPhase, MemberRole,
    MemberStatus, RecoveryStatus, RestorePhase, RestoreProgress, RestoreStatus, RestoreTarget,
    RestoreUndo, RolloutPhase, RolloutStatus, SheddingReason, SheddingStatus, SlowStatus,
    StorageStatus, SurvivorStatus, SwapStatus, TrialStatus,
};
pub(crate) use size::{Size, parse_bytes, parse_millis, with_unit};
pub(crate) use status::RaftClusterStatus;
pub(crate) use storage::{QUOTA_BYTES_DEFAULT, WhenDeleted, fitting_quota, largest_quota};
pub(crate) use upgrade::UpgradeDelayText;
pub(crate) use user::{RaftUser, RaftUserStatus};
pub(crate) use version::{OPERATOR_VERSION, V0_3, V0_11, V0_12, V0_13, is_at_least, minor};
