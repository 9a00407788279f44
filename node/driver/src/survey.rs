//! One round of reports, in which a member whose volume may have been restored asks the others about their logs.
//!
//! Any of them may have been restored too, so the round is read by the newest facts in it: the newest membership says
//! who must report, and the highest committed entry says what a leader must have.

use std::collections::{BTreeMap, BTreeSet};

use raftery_raft::{LogId, LogIndex, MemberId, Membership, TERM_INCREASE_MAX, Term};

use crate::divergence::Stamp;

/// A member's log position and role.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LogReport {
    /// Its term.
    pub term: Term,
    /// The last entry that it has written.
    pub last: LogId,
    /// The highest entry that it knows to be committed. Its own log may lack that entry.
    pub committed: Stamp,
    /// The index of its committed membership.
    pub membership: LogIndex,
    /// The voters of that membership, and of each later one in its log.
    pub voters: BTreeSet<MemberId>,
    /// Whether it leads in its term.
    pub is_leader: bool,
    /// Whether it relies on its followers' promises when it leads.
    pub uses_lease_reads: bool,
    /// Whether it is quarantined.
    pub is_quarantined: bool,
    /// Whether it has no sign of a restore, and knows of no membership change that is under way.
    pub is_settled: bool,
    /// Whether its committed entries contradict those in the question.
    pub contradicts: bool,
}

/// Takes the reports of members with another history, and returns one of them if that history has prevailed: it has a
/// leader that is not behind `own_term`, or a voter without which the `allies` have no quorum.
pub(crate) fn winner_among(
    foreign: &BTreeMap<MemberId, LogReport>,
    own_term: Term,
    membership: &Membership,
    allies: impl Fn(MemberId) -> bool,
) -> Option<MemberId> {
    let lacks_quorum = !membership.has_quorum(allies);
    let mut winners = foreign.iter().filter(|(id, it)| {
        // A member that knows of its own restore may still give way.
        let is_missed = lacks_quorum && it.is_settled && membership.is_voter(**id);
        is_missed || (it.is_leader && it.term >= own_term)
    });
    winners.next().map(|(id, _)| *id)
}

/// The reports of one round, including that of the member that asked.
#[derive(Debug)]
pub struct Survey {
    me: MemberId,
    reports: BTreeMap<MemberId, LogReport>,
    /// The index of the newest committed membership.
    membership: LogIndex,
    voters: BTreeSet<MemberId>,
    /// The members whose reports complete the round.
    needed: BTreeSet<MemberId>,
}

impl Survey {
    /// `learners` are those in this member's own membership. The committed entries in `reports` must agree with this
    /// member's, unless their member is quarantined.
    #[must_use]
    pub fn new(
        (me, own): (MemberId, LogReport),
        learners: &BTreeSet<MemberId>,
        mut reports: BTreeMap<MemberId, LogReport>,
    ) -> Self {
        // One faulty peer must not use up the terms.
        reports.retain(|_, it| it.term.0 <= own.term.0.saturating_add(TERM_INCREASE_MAX));
        let own_membership = own.membership;
        reports.insert(me, own);
        let trusted = || reports.values().filter(|it| !it.is_quarantined);
        let membership = trusted().map(|it| it.membership).max().unwrap_or_default();
        // An older list can name voters that are long gone.
        let newest = trusted().filter(|it| it.membership == membership);
        let voters = BTreeSet::from_iter(newest.flat_map(|it| &it.voters).copied());
        let mut needed = voters.clone();
        if membership == own_membership && voters.iter().all(|id| *id == me) {
            // Only a learner can tell whether the cluster has grown since the copy.
            needed.extend(learners);
        }
        Self {
            me,
            reports,
            membership,
            voters,
            needed,
        }
    }

    /// Returns the members that the next round must ask.
    #[must_use]
    pub fn needed(&self) -> &BTreeSet<MemberId> {
        &self.needed
    }

    /// Returns the members whose reports are needed but missing.
    #[must_use]
    pub fn absent(&self) -> BTreeSet<MemberId> {
        let absent = (self.needed.iter()).filter(|id| !self.reports.contains_key(id));
        absent.copied().collect()
    }

    /// Returns false if so many voters are absent that no rule could allow an election.
    #[must_use]
    pub fn has_quorum(&self) -> bool {
        let present = (self.voters.iter()).filter(|id| self.reports.contains_key(id));
        self.voters.is_empty() || present.count() > self.voters.len() / 2
    }

    /// Returns true if no voter that has reported has this entry.
    #[must_use]
    pub fn lacks(&self, entry: LogId) -> bool {
        self.trusted_voters().all(|(_, it)| it.last < entry)
    }

    /// Returns true if a member knows of a committed entry that no voter in this round has. The entries up to there may
    /// also have changed the membership.
    #[must_use]
    pub fn has_gap(&self) -> bool {
        !self.voters.is_empty() && self.lacks(self.committed())
    }

    /// Returns true if every voter has reported, and one of them has all entries that are known to be committed.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        !self.voters.is_empty() && self.absent().is_empty() && !self.has_gap()
    }

    /// Returns true if every quorum contains a settled voter. Each committed entry is then in a reported log. So would be
    /// the next change of the membership, and a settled member has none.
    #[must_use]
    pub fn meets_every_quorum(&self) -> bool {
        let settled = || self.trusted_voters().filter(|(_, it)| it.is_settled);
        // The lists of other members may include the voters of a change that is under way.
        let is_exact =
            |it: &LogReport| it.membership == self.membership && it.voters == self.voters;
        settled().any(|(_, it)| is_exact(it))
            && self.voters.len() - settled().count() <= self.voters.len() / 2
    }

    /// Returns the entry that a candidate's log must reach to have everything that the other members have reported. A
    /// voter may have acknowledged entries without knowing that they are committed.
    #[must_use]
    pub fn floor(&self) -> LogId {
        (self.other_voters().map(|it| it.last)).fold(self.committed(), LogId::max)
    }

    /// Returns the reports that belong to this member's history. A quarantined member never leads again, so only the
    /// fact that it has reported counts.
    pub(crate) fn trusted(&self) -> impl Iterator<Item = &LogReport> {
        self.reports.values().filter(|it| !it.is_quarantined)
    }

    pub(crate) fn other_voters(&self) -> impl Iterator<Item = &LogReport> {
        let others = self.trusted_voters().filter(|(id, _)| *id != self.me);
        others.map(|(_, it)| it)
    }

    fn trusted_voters(&self) -> impl Iterator<Item = (MemberId, &LogReport)> {
        let voters = (self.voters.iter()).filter_map(|id| Some((*id, self.reports.get(id)?)));
        voters.filter(|(_, it)| !it.is_quarantined)
    }

    /// Returns the highest entry that a member knows to be committed, and that member.
    pub(crate) fn highest_commit(&self) -> Option<(MemberId, Stamp)> {
        let trusted = self.reports.iter().filter(|(_, it)| !it.is_quarantined);
        (trusted.map(|(id, it)| (*id, it.committed))).max_by_key(|(_, stamp)| stamp.at)
    }

    fn committed(&self) -> LogId {
        self.highest_commit().unwrap_or_default().1.at
    }
}
