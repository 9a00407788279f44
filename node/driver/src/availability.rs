//! Decides whether this member keeps up with its cluster well enough to serve clients.
//!
//! A follower's own commit index ends where its log ends, so it says nothing while the disk is full
//! or hangs. The member therefore asks the leader for the commit index, as a linearizable read does.
//!
//! ```text
//! start ─> CatchingUp ── has applied what was committed a moment ago ──> Serving
//!             │  ^                                                        │  ^
//!             v  │ applies again                      applies nothing, or v  │ has caught up
//!            Behind                                   falls far behind   Behind
//! ```
//!
//! Without a leader, a member in any state becomes `Leaderless`: no other member is known to do
//! better.
//!
//! A member that is behind ends its streams, because an open watch without events looks like a quiet cluster. Clients
//! move only when their stream ends, and taking a pod out of a Service closes no connection. A member that catches up
//! after a start holds requests instead, because Go's client doesn't retry a refused write.

use std::time::Duration;

use raftery_behaviour::Felt;
use raftery_raft::{Instant, LogIndex};

/// For so many election timeouts a member may apply nothing while committed entries wait.
const PATIENCE_TIMEOUTS: u32 = 3;
/// The shortest patience. A member with a full disk tries its next write after a second.
const PATIENCE_MIN: Duration = Duration::from_secs(2);
/// A member that applies entries may lag by so many times the patience.
const LAG_PATIENCES: u32 = 4;
/// The leader is asked so many times within the patience, unless reads of clients ask it anyway.
const QUESTIONS_PER_PATIENCE: u32 = 6;
/// How often the leader is asked until its first answer. A connection may still be opening.
const FIRST_QUESTION_PERIOD: Duration = Duration::from_millis(50);
/// The driver runs more often than this. Of a longer gap only so much counts: the whole process was
/// paused, and has had no chance to apply anything.
const TURN_GAP_MAX: Duration = Duration::from_millis(600);

/// What a member does with the calls of clients that need its data.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Availability {
    /// It has started or joined, and holds calls until it has caught up.
    #[default]
    CatchingUp,
    /// It serves them.
    Serving,
    /// It can't keep up with its cluster. It ends its streams and refuses calls.
    Behind,
    /// It has known no leader for a while. It serves what needs none.
    Leaderless,
    /// Its history has diverged from the cluster's. It serves no keys until a person has decided.
    Quarantined,
}

/// Why a member asks its clients to connect to another one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Shedding {
    /// See [`Availability::Behind`].
    Behind,
    /// The leader has found that they wait far longer here.
    Slow(Felt),
}

/// Returns how long a member may apply nothing before it sends its clients away.
#[must_use]
pub fn patience(election_timeout: Duration) -> Duration {
    (election_timeout * PATIENCE_TIMEOUTS).max(PATIENCE_MIN)
}

/// The member's state in one turn of the driver.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Turn {
    pub(crate) now: Instant,
    pub(crate) commit: LogIndex,
    pub(crate) applied: LogIndex,
    pub(crate) has_leader: bool,
    pub(crate) is_receiving_snapshot: bool,
    /// The member was added as a voter, and is a learner until the leader promotes it.
    pub(crate) awaits_promotion: bool,
}

/// Follows how far a member lags. All times are those of `clock`.
#[derive(Debug, Default)]
pub(crate) struct Pace {
    patience: Duration,
    last: Turn,
    /// The time for which the process has run.
    clock: Duration,
    /// The highest index that a leader has confirmed as committed, and when one last did.
    confirmed: Option<(LogIndex, Duration)>,
    asked_at: Option<Duration>,
    /// When a leader last became known or unknown.
    leader_changed_at: Duration,
    progressed_at: Duration,
    /// A committed index that isn't applied yet, and since when that is known.
    target: Option<(LogIndex, Duration)>,
    has_caught_up: bool,
    is_behind: bool,
}

impl Pace {
    pub(crate) fn new(now: Instant, election_timeout: Duration) -> Self {
        Self {
            patience: patience(election_timeout),
            last: Turn {
                now,
                ..Turn::default()
            },
            ..Self::default()
        }
    }

    pub(crate) fn on_confirmed(&mut self, index: LogIndex) {
        if self.confirmed.is_none() {
            // The member's own commit index after a start is old, so reaching it proves nothing.
            self.target = None;
        }
        let highest = self.confirmed.map_or(index, |(known, _)| known.max(index));
        self.confirmed = Some((highest, self.clock));
    }

    pub(crate) fn confirmed(&self) -> Option<LogIndex> {
        self.confirmed.map(|(index, _)| index)
    }

    /// The work on a large entry goes on. It holds up all members alike.
    pub(crate) fn on_apply_progress(&mut self) {
        self.target = self.target.map(|(index, _)| (index, self.clock));
    }

    /// The next entries are arriving. The limit on the lag still holds.
    pub(crate) fn on_receiving(&mut self) {
        self.progressed_at = self.clock;
    }

    /// Returns true if the leader should be asked for the commit index now.
    pub(crate) fn take_question(&mut self, has_leader: bool) -> bool {
        let answered_at = self.confirmed.map(|(_, at)| at);
        let period = answered_at.map_or(FIRST_QUESTION_PERIOD, |_| {
            self.patience / QUESTIONS_PER_PATIENCE
        });
        let last = self.asked_at.max(answered_at);
        let is_due = has_leader && last.is_none_or(|at| self.clock - at >= period);
        if is_due {
            self.asked_at = Some(self.clock);
        }
        is_due
    }

    /// Returns the availability after this turn.
    pub(crate) fn update(&mut self, turn: Turn) -> Availability {
        self.clock += turn.now.since(self.last.now).min(TURN_GAP_MAX);
        if turn.has_leader != self.last.has_leader {
            self.leader_changed_at = self.clock;
        }
        if turn.applied > self.last.applied || (turn.is_receiving_snapshot && !self.has_caught_up) {
            self.progressed_at = self.clock;
            self.is_behind &= self.has_caught_up;
        }
        self.last = turn;
        self.follow_target();
        if !turn.has_leader && self.is_long_ago(self.leader_changed_at) {
            Availability::Leaderless
        } else if self.is_behind {
            Availability::Behind
        } else if self.has_caught_up {
            Availability::Serving
        } else {
            Availability::CatchingUp
        }
    }

    fn follow_target(&mut self) {
        let Turn {
            commit,
            applied,
            has_leader,
            awaits_promotion,
            ..
        } = self.last;
        let (confirmed, confirmed_at) = self.confirmed.unwrap_or_default();
        let committed = commit.max(confirmed);
        let (index, since) = *self.target.get_or_insert((committed, self.clock));
        if applied >= index {
            self.target = (applied < committed).then_some((committed, self.clock));
            if self.confirmed.is_some() && !self.is_long_ago(since.min(confirmed_at)) {
                self.is_behind = false;
                self.has_caught_up |= !awaits_promotion;
            }
        } else {
            let lags_far =
                self.has_caught_up && self.clock - since >= self.patience * LAG_PATIENCES;
            self.is_behind |= lags_far || self.is_long_ago(since.max(self.progressed_at));
        }
        // A leader that doesn't hear this member stops sending entries, too.
        self.is_behind |= has_leader && self.is_long_ago(confirmed_at.max(self.leader_changed_at));
    }

    fn is_long_ago(&self, at: Duration) -> bool {
        self.clock - at >= self.patience
    }
}

#[cfg(test)]
mod availability_test;
