//! Every decision of a running member, as one plain value around Raft: batching and admission of writes,
//! forwarding, read rounds, renewals of leases, timers, judging, hand-over and availability.
//!
//! This crate never reads a clock, a disk or a socket, and it never waits. The server (`raftery-replica`) and the
//! simulator are its two *hosts*. Both run this loop:
//!
//! ```text
//! sleep for Driver::sleep_time, or until an input arrives
//! Driver::step for each Input that waits, with the present time
//! Driver::end_turn
//! execute Driver::take_effects: write, send, apply, answer, ...
//! ```

mod admission;
pub mod availability;
mod behaviour;
mod claims;
mod clients;
mod divergence;
mod driver;
mod effect;
mod group_commit;
mod highest;
mod input;
mod inquiry;
mod known_commits;
mod link;
mod read_waiters;
pub mod readmission;
mod renewals;
mod reports;
mod rush;
mod stall;
mod successors;
mod survey;
mod volume_status;
mod wiring;

pub use self::availability::Shedding;
pub use self::clients::{
    CALLER_CONNECTION_BITS, Clients, Proposal, RETRY_AFTER, Waiter, WriteError, request_timeout,
    write_deadline,
};
pub use self::divergence::{Divergence, Stamp, have_diverged};
pub use self::driver::{Driver, DriverConfig, DriverParts, Facts};
pub use self::effect::{Committed, Effect, Observed};
pub use self::input::{Input, InputKind, Response, SpaceUser};
pub use self::link::{Lane, Liveness, Outgoing, PING_INTERVAL, Refusal};
pub use self::reports::{FollowerReport, Note, Service, VerdictNotice};
pub use self::successors::followers;
pub use self::survey::{LogReport, Survey};
pub use self::volume_status::{MissingWrites, OwnStatement, Question, VolumeStatus};
pub use self::wiring::AppliedChanges;
