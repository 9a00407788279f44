//! The replicated state: everything that applying an entry changes. Also the rules that decide how the
//! store is maintained, how much of the log is kept, and which forwarded commands can be proposed again.
//! The decisions of a member's background work are here, too: the alarm NOSPACE, automatic compaction, the promotion
//! of learners and the choice of the cluster version.
//!
//! Applying an entry is a function of the log alone. This crate uses no clock, no randomness and no
//! network, and it never waits. It accesses the store's files through [`raftery_fs::Fs`].
//!
//! ```text
//! committed entry -> State::apply -> store: keys and values
//!                                 -> ClusterState: members, settings, alarms, leases, users, ledger, Raft's
//!                                                  configuration
//! ```

mod alarms;
pub mod auth;
mod cluster_state;
mod cluster_version;
pub mod command;
mod command_streams;
mod compactor;
mod entry_waiters;
mod error;
mod exit_grant;
mod import;
mod leader_work;
mod leaderships;
pub mod lease_clock;
mod lease_expiry;
mod leases;
pub mod live_move;
mod log_retention;
mod maintenance;
mod members;
mod memory_limit;
mod memory_shares;
mod outages;
mod prefix_admission;
mod prefix_rules;
mod prefix_usage;
mod quota;
mod space_alarm;
mod state;
mod stored_memory;
mod trial;

pub use self::alarms::{Alarm, AlarmKind, Alarms};
pub use self::cluster_state::{Change, ClusterState, Origin, Settings};
pub use self::cluster_version::ClusterVersion;
pub use self::command_streams::CommandStreams;
pub use self::compactor::{Compactor, HistoryRetention};
pub use self::entry_waiters::{EntryWaiters, Fate};
pub use self::error::{CommandError, LeaseError, MembershipError};
pub use self::exit_grant::{ExitRefusal, ExitRequest, StoreCondition};
pub use self::import::{BUMP_MAX, Import, ImportError, ImportSource, ImportStep};
pub use self::leader_work::{highest_common_version, learners_to_promote};
pub use self::leaderships::{LEADERSHIPS_MAX, Leadership};
pub use self::lease_clock::{ClockDemand, LeaseClock};
pub use self::lease_expiry::LeaseExpiry;
pub use self::leases::{LEASE_TTL_MAX_S, LEASES_MAX, Lease, LeaseRenewal, Leases};
pub use self::log_retention::{LogCut, LogRetention, LogRetentionOptions};
pub use self::maintenance::{SpaceWork, unless_damaged};
pub use self::members::{MemberRecord, Members, is_peer_url, peer_url_in_use};
pub use self::memory_limit::{MemoryLimit, MemoryVerdict, VoterLimits};
pub use self::memory_shares::MemoryShares;
pub use self::prefix_admission::{FullPrefix, QuotaAdmission, QuotaReservation, QuotaVerdict};
pub use self::prefix_rules::{
    QUOTA_PREFIX_BYTES_MAX, QUOTA_RULES_MAX, QuotaChange, QuotaRule, QuotaRuleError, QuotaRules,
};
pub use self::prefix_usage::{QuotaScan, QuotaUsage};
pub use self::quota::Quota;
pub use self::space_alarm::{SpaceAlarm, SpaceUsage};
pub use self::state::{
    ApplyOptions, LocatedRows, QUICK_VISITS_MAX, State, StateError, applied_id, log_id,
};
pub use self::stored_memory::{Growth, MemoryNeed, StoredMemory};
pub use self::trial::{Trial, TrialClock, VersionConsent, VersionPlan};
