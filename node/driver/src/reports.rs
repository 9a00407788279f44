//! Reports about members' behaviour that leaders and followers exchange.

use raftery_behaviour::{LeaderRating, Report, Verdict, Window};
use raftery_raft::Term;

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
}
