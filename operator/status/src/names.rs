//! The names that the operator and the command line must spell alike.
#![expect(missing_docs, reason = "docs/reference/raftcluster.md describes them")]

/// The types of all conditions.
pub mod conditions {
    pub const READY: &str = "Ready";
    pub const WRITABLE: &str = "Writable";
    pub const RECONCILING: &str = "Reconciling";
    pub const STALLED: &str = "Stalled";
    pub const QUORUM_HEALTHY: &str = "QuorumHealthy";
    pub const STORAGE_FITS: &str = "StorageFits";
    pub const MEMBERS_SPREAD: &str = "MembersSpread";
    pub const ZONES_SPREAD: &str = "ZonesSpread";
    pub const CERTIFICATES_READY: &str = "CertificatesReady";
    pub const PEERS_IDENTIFIED: &str = "PeersIdentified";
    pub const CLIENTS_AUTHENTICATED: &str = "ClientsAuthenticated";
    pub const USERS_READY: &str = "UsersReady";
    pub const QUOTAS_APPLIED: &str = "QuotasApplied";
    pub const QUOTAS_FIT: &str = "QuotasFit";
    pub const LEDGER_EXPORTED: &str = "LedgerExported";
    pub const BACKUP_CURRENT: &str = "BackupCurrent";
    pub const DISASTER_RECOVERY_READY: &str = "DisasterRecoveryReady";
    pub const RESTORE_SUCCEEDED: &str = "RestoreSucceeded";
    pub const MONITORING_READY: &str = "MonitoringReady";
    pub const NODE_LOST: &str = "NodeLost";
}

/// The reasons on which a reader of the conditions acts.
pub mod reasons {
    pub const BACKUP_NOT_CURRENT: &str = "BackupNotCurrent";
    pub const EXPORTED: &str = "Exported";
    pub const MEMORY_NEARLY_FULL: &str = "MemoryNearlyFull";
    pub const NEEDS_ATTENTION: &str = "NeedsAttention";
    pub const NO_BACKUP: &str = "NoBackup";
    pub const NO_BACKUP_YET: &str = "NoBackupYet";
    pub const POD_FAILING: &str = "PodFailing";
    pub const POD_NOT_READY: &str = "PodNotReady";
    pub const PREFIX_FULL: &str = "PrefixFull";
    pub const PREFIX_NEARLY_FULL: &str = "PrefixNearlyFull";
    pub const QUORUM_LOST: &str = "QuorumLost";
    pub const ROLLING_OUT: &str = "RollingOut";
    pub const ROLLOUT_FAILED: &str = "RolloutFailed";
    pub const ROLLOUT_QUEUED: &str = "RolloutQueued";
    pub const ROTATING_CA: &str = "RotatingCA";
    pub const SHARED_NODE: &str = "SharedNode";
    pub const SHARED_ZONE: &str = "SharedZone";
    pub const SOME_VOTERS_UNRESPONSIVE: &str = "SomeVotersUnresponsive";
    pub const TOO_FEW_MEMBERS: &str = "TooFewMembers";
    pub const WAITING_FOR_WINDOW: &str = "WaitingForWindow";
    pub const WRONG_SIZE: &str = "WrongSize";
}

/// The annotations that the command line writes or reads.
pub mod annotations {
    pub const RECOVER: &str = "raftery.dev/recover";
    pub const REPLACE: &str = "raftery.dev/replace";
    pub const RESTART: &str = "raftery.dev/restart";
    pub const RESTORE: &str = "raftery.dev/restore";
    pub const ROTATE_CA: &str = "raftery.dev/rotate-ca";
    pub const TRANSFER: &str = "raftery.dev/transfer";
    /// On the operator's Lease: the namespaces that its holder watches. Empty means all.
    pub const WATCHED_NAMESPACES: &str = "raftery.dev/watched-namespaces";
}
