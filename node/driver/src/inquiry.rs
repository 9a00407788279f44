//! What a member asks its peers after a restart, before it takes part in an election.
//!
//! A block device that was restored in place looks like one after a power failure. If most voters were restored, they
//! could elect a leader that lacks acknowledged writes. Two kinds of peers know better:
//!
//! - A peer that kept running remembers the last committed entry that this member had stored. If the log ends before
//!   it, the disk has gone back. Otherwise the peer vouches for it.
//! - A peer that was restarted too only knows its own log. While it is connected, this member supports no candidate
//!   that lacks the peer's committed entries. So if all volumes were restored, the newest copy wins.
//!
//! Unless a peer vouches for it or it knows a leader, the member waits a moment for all voters to answer. Everything
//! here ends when it has caught up with a leader.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raftery_raft::{Instant, LogId, MemberId, Membership};

/// A member waits for its peers for so many election timeouts,
const WAIT_TIMEOUTS: u32 = 5;
/// but no longer than this.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// Returns the time in which running peers connect to a member that has started.
pub(crate) fn wait_for_peers(election_timeout: Duration) -> Duration {
    (election_timeout * WAIT_TIMEOUTS).min(WAIT_MAX)
}

#[derive(Debug)]
pub(crate) struct Inquiry {
    /// `None` once the member has stopped waiting.
    waits_until: Option<Instant>,
    answered: BTreeSet<MemberId>,
    /// The last committed entry of each connected peer, when it answered.
    commits: BTreeMap<MemberId, LogId>,
}

impl Inquiry {
    pub(crate) fn new(now: Instant, me: MemberId, election_timeout: Duration) -> Self {
        Self {
            waits_until: Some(now + wait_for_peers(election_timeout)),
            answered: [me].into(),
            commits: BTreeMap::new(),
        }
    }

    pub(crate) fn stop_waiting(&mut self) {
        self.waits_until = None;
    }

    pub(crate) fn on_commit_told(&mut self, peer: MemberId, commit: LogId) {
        self.commits.insert(peer, commit);
    }

    pub(crate) fn on_connected(&mut self, peer: MemberId) {
        self.answered.insert(peer);
    }

    pub(crate) fn on_disconnected(&mut self, peer: MemberId) {
        self.commits.remove(&peer);
    }

    /// Returns the entry that the log of a candidate must reach, or `None` while the member waits.
    pub(crate) fn floor(&mut self, now: Instant, membership: &Membership) -> Option<LogId> {
        let mut voters = membership.voters.union(&membership.outgoing);
        let have_answered = voters.all(|id| self.answered.contains(id));
        (self.waits_until).take_if(|until| have_answered || now >= *until);
        let floor = self.commits.values().copied().max().unwrap_or_default();
        self.waits_until.is_none().then_some(floor)
    }
}
