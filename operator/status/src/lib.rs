//! The parts of a RaftCluster's status, and the status of its backup pod. The operator, the command
//! line and the backup share them, and each may meet another version of the others.
//!
//! The doc comments become the descriptions in the CRD. The structs gain fields with the CRD, so
//! build them with `..Default::default()`.

mod backup;
mod backup_report;
mod cluster;
pub mod lenient;
mod member;
pub mod names;
mod open_enum;
mod recovery;
mod restore;
mod rollout;

pub use backup::{BackupFork, BackupStatus, ImportPhase, ImportStatus};
pub use backup_report::{BackupPhase, BackupReport, CHECKING_FOR_WRITER};
pub use cluster::{
    AlarmStatus, AlarmType, AuthStatus, ClientAccess, ClusterVersionStatus, Handled, StorageStatus,
    TrialStatus,
};
pub use member::{
    MemberPhase, MemberRole, MemberStatus, SheddingReason, SheddingStatus, SlowStatus, SwapStatus,
    is_same_hex,
};
pub use open_enum::OpenEnum;
pub use recovery::{RecoveryStatus, SurvivorStatus};
pub use restore::{RestorePhase, RestoreProgress, RestoreStatus, RestoreTarget, RestoreUndo};
pub use rollout::{RolloutPhase, RolloutStatus};
