//! The facts of a window that the ledger doesn't store. They tell a bad member from one that is far away or busy.

use std::collections::{BTreeMap, BTreeSet};

use crate::judge::is_slower_than_others;
use crate::observation::{MemberId, Observation};
use crate::recent::middle;
use crate::score::Score;
use crate::scoring::Scoring;
use crate::verdict::Reason;

/// A member with a lower [`Situation::load`] is never busy.
const BUSY_LOAD_MIN: u64 = 500;

/// A leader's knowledge of one window, beside its observations.
#[derive(Debug, Clone, Default)]
pub struct Circumstances {
    /// All members, including the leader.
    pub members: BTreeMap<MemberId, Situation>,
    /// The bytes of entries that the leader has appended, for each second.
    pub bytes_per_second: u64,
    /// The size of the largest of these entries.
    pub entry_bytes_max: u64,
    /// How much later than planned the leader has sent its second latest heartbeat, in microseconds.
    pub own_lateness_micros: u64,
    /// The first member of each pair has told in this window that its pings to the second one are overdue.
    pub misses: BTreeSet<(MemberId, MemberId)>,
    /// Whether the cluster version allows only [`Rules::FIRST`](crate::Rules::FIRST).
    pub has_first_rules: bool,
}

/// The situation of one member.
#[derive(Debug, Clone, Copy, Default)]
pub struct Situation {
    /// Whether it votes.
    pub is_voter: bool,
    /// Its score before this window.
    pub score: Score,
    /// Why it may lag.
    pub excuse: Option<Excuse>,
    /// The requests of its clients in a second, where 4 KiB count as another request.
    pub load: u64,
    /// How long it took from learning the commit index to having applied it, in microseconds.
    pub wait_micros: u64,
    /// The shortest round trip from the leader within the last hour or two, in microseconds.
    pub distance_micros: Option<u64>,
    /// How late its timers fire, in microseconds.
    pub timer_delay_micros: u64,
    /// How far its wall clock is ahead of the leader's.
    pub clock_offset_ms: Option<i64>,
    /// Why the leader cannot connect to it.
    pub obstacle: Option<Obstacle>,
    /// Whether it is expected to respond.
    pub presence: Presence,
    /// The kind of its last restart.
    pub last_restart: Restart,
    /// Why it has lost its leadership, if it has told that in this window.
    pub lapse: Option<Lapse>,
}

/// A known cause for which a member cannot connect to a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Obstacle {
    /// One of the two refuses the other's certificate.
    Certificate,
    /// The peer's own connections arrive.
    BlockedPort,
}

/// Whether a member is expected to respond.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Presence {
    /// It is.
    #[default]
    Usual,
    /// It has announced its stop.
    Stopped {
        /// Time since the announcement, in milliseconds.
        absent_ms: u64,
    },
    /// It has just returned from such a stop, so it has missed heartbeats and entries.
    Returned,
}

/// The kind of a restart.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Restart {
    /// The earlier process ended without an announcement.
    #[default]
    Crash,
    /// It had announced its stop.
    Planned,
    /// The member restarts too often.
    Loop {
        /// Number of restarts.
        restarts: u32,
        /// Time from the first of them to the last, in milliseconds.
        within_ms: u64,
    },
}

/// What a leader has measured of itself just before it was replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lapse {
    /// Its process did not run.
    Process {
        /// For how long, in milliseconds.
        paused_ms: u64,
    },
    /// A write to its disk hung.
    Disk {
        /// For how long, in milliseconds.
        stalled_ms: u64,
    },
}

/// A reason to lag that says nothing against a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Excuse {
    /// A learner hasn't caught up yet.
    Joins,
    /// A member receives what it has missed during a restart.
    CatchesUp,
}

impl Circumstances {
    pub(crate) fn of(&self, member: MemberId) -> Situation {
        self.members.get(&member).copied().unwrap_or_default()
    }

    pub(crate) fn voters(&self) -> impl Iterator<Item = MemberId> {
        let voters = self.members.iter().filter(|(_, it)| it.is_voter);
        voters.map(|(id, _)| *id)
    }

    /// Returns true if old entries or a snapshot use the links, too.
    pub(crate) fn feeds_a_member(&self, seen: &[Observation]) -> bool {
        (seen.iter())
            .any(|it| it.heartbeats_acknowledged > 0 && self.of(it.member).excuse.is_some())
    }

    fn is_starved(&self, member: MemberId, scoring: &Scoring) -> bool {
        self.of(member).timer_delay_micros >= scoring.felt_micros()
    }

    /// Returns the evidence if the member is starved of CPU time, and the others are not.
    pub(crate) fn starvation(&self, member: MemberId, scoring: &Scoring) -> Option<Reason> {
        let others = self.voters().filter(|id| *id != member);
        let median_micros = middle(others.map(|id| self.of(id).timer_delay_micros))?;
        let delay_micros = self.of(member).timer_delay_micros;
        (self.is_starved(member, scoring)
            && is_slower_than_others(delay_micros, median_micros, scoring))
        .then_some(Reason::CpuStarved {
            delay_micros,
            median_micros,
        })
    }

    /// Returns true if the member's clients cause much load, and several times that of the others' clients.
    pub(crate) fn is_busy(&self, member: MemberId, scoring: &Scoring) -> bool {
        let others = self.voters().filter(|id| *id != member);
        let usual = middle(others.map(|id| self.of(id).load)).unwrap_or(0);
        self.of(member).load > BUSY_LOAD_MIN.max(usual.saturating_mul(scoring.slow_ratio.into()))
    }
}
