//! Models of Raftery's additions to Raft elections. They are small enough to check every reachable
//! state.
//!
//! The simulator runs the real code under *random* faults. These models run simplified rules under
//! *all* faults that are possible with three members, a few terms and a few ticks of time. They
//! can't find mistakes in the code. They show whether the rules themselves are correct: promises
//! and the leases based on them, leadership transfers, resigning leaders, election delays by rank,
//! and heartbeats of stalled leaders that don't count.
//!
//! There are two models, because safety and liveness need opposite simplifications:
//!
//! | | [`safety`] | [`liveness`] |
//! |---|---|---|
//! | question | can the rules allow something wrong? | can the rules keep a connected majority without a leader? |
//! | timers | a member may campaign at any time unless a promise forbids it | count down from `[E, 2E)` plus a delay |
//! | network | a message may arrive at any later time, repeatedly or never | no faults; a campaign ends before the next one starts |
//! | initial states | a working cluster | every combination of timers, promises, logs and terms |
//! | property | no state has an error | a leader is elected before a countdown ends |
//!
//! In the model `safety`, members may campaign at any time. This covers all adaptive timeouts,
//! ranks and delays, since those only decide *when* a member does something that it may do anyway.
//!
//! These two don't include clock drift, membership changes, learners, the content of logs,
//! snapshots, reads that are confirmed by heartbeats, and the probability of split votes.
//!
//! Each [`Defect`] breaks one rule, and a test for each shows that the models detect it.
//!
//! Two more models check shortcuts: when a leader may answer a follower's read at once ([`reads`]), and when a
//! follower may commit before its leader ([`writes`]), also during membership changes.
//! [`readmission`] checks when a rolled-back member votes again, and [`restores`] combines restored volumes with
//! membership changes.

mod defect;
pub mod liveness;
pub mod readmission;
pub mod reads;
pub mod restores;
pub mod safety;
mod types;
pub mod writes;

// Cargo.toml explains this dependency.
use allocation_counter as _;
pub use defect::Defect;
pub use types::{Id, MEMBERS, MemberSet, PROMISE_MAX, QUORUM, Term};
