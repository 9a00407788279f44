//! Turns the members' observations into findings, for `status`, `report`, the console and the operator.
//!
//! All of it is pure. Callers ask the members, put the responses into [`Sightings`], and show the [`Overview`].

mod advice;
mod backup;
mod evidence;
mod finding;
mod overview;
pub mod text;

pub use self::advice::{Invocation, RaftClusterName, Step};
pub use self::backup::{BackupStatus, judge_backup, unverified_backup};
pub use self::evidence::describe_reason;
pub use self::finding::{Finding, Level, Supervision};
pub use self::overview::{
    Contact, LATE_TIMER_MICROS, MemberRow, Overview, POD_REFUSES, Quota, QuotaFill,
    SLOW_REQUEST_MICROS, SLOW_SYNC_MICROS, Sightings, Storage, THROTTLED_PERCENT, Vitals,
    describe_shedding, explain_shedding, format_bytes, format_date, format_percentile, trial_end,
};
pub use self::text::format_duration;
