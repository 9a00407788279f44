//! Judging the cluster's members: measurements, verdicts, scores and their consequences.
//!
//! This crate measures followers ([`Observer`]) and the local member ([`LocalMonitor`]), turns
//! measurements into points ([`TermJudge`]) and points into scores ([`Score`]), and derives from
//! the scores who should lead ([`TransferPolicy`], [`rank_members`]). It also contains timers
//! that adapt to measured latencies ([`AdaptiveTimers`]). It never reads a clock and does no I/O:
//! every input comes with `now`, the time since boot, and the same inputs give the same outputs.
//!
//! ```text
//! followers: LocalMonitor ── Report ──> Observer
//! leader:    on_sent, … ──────────────> Observer ── Observation ── judge ── Verdict ──> (log) ──> Score
//! followers: LeaderRatings ── LeaderRating ── judge_former_leader ────────────────────────┘         └─> TransferPolicy
//! ```
//!
//! Members are judged once per window (1 s). Scores never decide who may vote or lead. They only
//! delay campaigns by small steps, select the successor of a slow leader, and inform the operator.

mod average;
mod calm;
mod causes;
mod circumstances;
mod clocks;
mod judge;
mod leadership;
mod links;
mod lives;
mod majority;
mod meter;
mod observation;
mod observer;
mod placement;
mod recent;
mod relapses;
mod samples;
mod score;
mod scoring;
mod shedding;
mod term_judge;
mod timers;
mod verdict;
mod views;

pub use calm::Calm;
pub use circumstances::{Circumstances, Excuse, Lapse, Obstacle, Presence, Restart, Situation};
pub use clocks::{CLOCK_DIFFERENCE_MAX_MS, agreed_offset_ms};
pub use judge::TimingLimits;
pub use leadership::{TransferPolicy, rank_members};
pub use lives::{Lives, PLANNED_ABSENCE_MAX};
pub use majority::has_electable_voter;
pub use meter::LocalMonitor;
pub use observation::{Events, Link, MemberId, Observation, Percentiles, Report, Window};
pub use observer::{Event, Observer};
pub use placement::{Mandate, Misplacement};
pub use score::{
    DEFECTIVE_SLOW_MAX, FAST_FIT_MAX, FAST_MAX, FAST_MIN, FAST_SLOW_MIN, SLOW_MAX, SLOW_MIN, Score,
    share_kept,
};
pub use scoring::{Points, Rules, Scoring, ScoringError};
pub use shedding::Felt;
pub use term_judge::TermJudge;
pub use timers::{AdaptiveTimers, ELECTION_TIMEOUT_MIN, HEARTBEAT_INTERVAL_MIN, MaxTimers};
pub use verdict::{Kind, Reason, Verdict};
pub use views::{LeaderRating, LeaderRatings, judge_former_leader};
