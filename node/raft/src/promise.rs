//! Promises of a member to its leader: not to campaign and not to vote for some time.
//!
//! While a quorum keeps such promises, the leader may serve reads without asking anyone, because
//! another leader could only be elected with the vote of a member of this quorum (module `leader_lease`).
//! A promise therefore holds even if the term, the member's role or the membership changes. Only
//! time ends it.
//!
//! **Exception: elections that the member's own leader asked for.** A leader L of term T that
//! transfers leadership gives up its lease for the rest of T before it asks. Consider a member that
//! follows L. All its outstanding promises went to L or to leaders of earlier terms. The leases of
//! those earlier leaders are over, as the election of L shows: the voters of L either kept their
//! promises, or were asked to vote by the leader that held them.
//!
//! A restarted member doesn't know its earlier promises, only whether there were any
//! ([`crate::HardState::has_promised`]). If so, it waits for the longest possible promise after the
//! start, and there is no exception from that wait. Only leaders that serve reads by a lease ask for
//! promises.

use std::time::Duration;

use crate::{Instant, MemberId, Term};

/// The promises not to vote for another member that one member has given to leaders.
///
/// Invariants: `promised_until` never decreases.
#[derive(Debug)]
pub(crate) struct Promises {
    /// Until this time, a restarted member neither votes nor campaigns, because promises from
    /// before the restart may still hold.
    start_wait_until: Instant,
    promised_until: Instant,
    /// The leader that got the last promise, and its term.
    promised_to: Option<(MemberId, Term)>,
}

impl Promises {
    /// Creates the promises of a member that starts at `now` and must wait for `wait` before it
    /// votes.
    pub(crate) fn new(now: Instant, wait: Duration) -> Self {
        Self {
            start_wait_until: now + wait,
            promised_until: Instant::default(),
            promised_to: None,
        }
    }

    /// Only for a member that has never made a promise.
    pub(crate) fn end_start_wait(&mut self, at: Instant) {
        self.start_wait_until = at;
    }

    /// Records the promise to vote for no other member than `leader` for the time `length`. `term`
    /// is the current term of both.
    pub(crate) fn record_promise(
        &mut self,
        now: Instant,
        length: Duration,
        leader: MemberId,
        term: Term,
    ) {
        self.promised_until = self.promised_until.max(now + length);
        self.promised_to = Some((leader, term));
    }

    /// Returns true if the last promise went to `leader` in `term`.
    pub(crate) fn was_last_promised_to(&self, leader: MemberId, term: Term) -> bool {
        self.promised_to == Some((leader, term))
    }

    /// Returns the time from which this member may campaign and vote again.
    pub(crate) fn may_vote_from(&self) -> Instant {
        self.start_wait_until.max(self.promised_until)
    }

    /// Returns true if this member may neither campaign nor vote now. `is_requested_by_leader`: the
    /// member's own leader asked for the election.
    pub(crate) fn is_bound(&self, now: Instant, is_requested_by_leader: bool) -> bool {
        now < self.start_wait_until || (now < self.promised_until && !is_requested_by_leader)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> Instant {
        Instant(Duration::from_millis(millis))
    }

    #[test]
    fn only_time_ends_a_promise_unless_the_leader_asks() {
        let (one, two) = (MemberId(1), MemberId(2));
        let mut promises = Promises::new(at(0), Duration::ZERO);
        promises.record_promise(at(10), Duration::from_millis(100), one, Term(3));
        promises.record_promise(at(20), Duration::from_millis(10), two, Term(4));
        assert!(
            promises.is_bound(at(109), false),
            "a later, shorter promise doesn't end a longer one"
        );
        assert!(!promises.is_bound(at(109), true));
        assert!(!promises.is_bound(at(110), false));
        assert!(
            promises.was_last_promised_to(two, Term(4))
                && !promises.was_last_promised_to(one, Term(3))
        );
    }

    #[test]
    fn the_wait_after_a_start_has_no_exception() {
        let promises = Promises::new(at(5), Duration::from_millis(10));
        assert!(promises.is_bound(at(14), true));
        assert!(!promises.is_bound(at(15), false));
        assert_eq!(promises.may_vote_from(), at(15));
    }
}
