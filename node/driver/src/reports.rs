//! Reports about members' behaviour that leaders and followers exchange.

use std::time::Duration;

use raftery_behaviour::{Felt, Lapse, LeaderRating, Mandate, Report, Verdict, Window};
use raftery_raft::{LogId, MemberId, Term};

/// A verdict that the leader sends to the judged member.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VerdictNotice {
    /// The term of the leader that judged.
    pub term: Term,
    /// The number of the judged window in that term.
    pub window: Window,
    /// The verdict on the receiver of this notice.
    pub verdict: Verdict,
}

/// A follower's report to its leader at the end of a window.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FollowerReport {
    /// The term in which the follower measured.
    pub term: Term,
    /// The follower's measurements.
    pub report: Report,
    /// How the follower rated the previous leader.
    pub former_leader: Option<LeaderRating>,
    /// How many damaged values the follower has fetched from its peers since its last report.
    pub repaired_values: u32,
}

/// A message that is never stored, and may be lost. Members of earlier releases ignore it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Note {
    /// From a follower, at the end of each window.
    Service(Service),
    /// From the leader, in each window in which the receiver should send its clients away.
    Shed(Felt),
    /// From the leader, before it asks the receiver to campaign.
    TakeOver(Mandate),
    /// From the leader: see [`raftery_raft::Raft::announce`].
    Durable(LogId),
    /// To all members, when the sender begins to stop as it was asked to.
    Stopping,
    /// To the leader, while the sender's pings to this member are overdue.
    Misses(MemberId),
}

/// How a member has served its clients in one window.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Service {
    /// See [`raftery_behaviour::Situation::load`].
    pub load: u64,
    /// See [`raftery_behaviour::Situation::wait_micros`].
    pub wait_micros: u64,
    /// Whether this is the first window after a restart. The leader may not have known the earlier process.
    pub has_restarted: bool,
    /// Whether the earlier process had stopped as it was asked to.
    pub was_planned: bool,
    /// See [`raftery_behaviour::Situation::timer_delay_micros`].
    pub timer_delay_micros: u64,
    /// Why it has just lost its leadership.
    pub lapse: Option<Lapse>,
}

pub(crate) fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}
