//! The facts of a window that the ledger doesn't store. They tell a bad member from one that is far away or busy.

use std::collections::BTreeMap;

use crate::observation::MemberId;
use crate::recent::middle;
use crate::score::Score;
use crate::scoring::Scoring;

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

    /// Returns true if the member's clients cause much load, and several times that of the others' clients.
    pub(crate) fn is_busy(&self, member: MemberId, scoring: &Scoring) -> bool {
        let others = self.voters().filter(|id| *id != member);
        let usual = middle(others.map(|id| self.of(id).load)).unwrap_or(0);
        self.of(member).load > BUSY_LOAD_MIN.max(usual.saturating_mul(scoring.slow_ratio.into()))
    }
}
