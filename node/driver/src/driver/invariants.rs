//! Checks the relations between the parts of the driver.

use super::Driver;
use super::ready::Origin;
use crate::clients::Clients;

impl<C: Clients> Driver<C> {
    /// Checks the invariants of the driver and of Raft. The simulator calls this after [`Driver::end_turn`].
    ///
    /// # Panics
    /// If an invariant is violated, which is a bug.
    pub fn check_invariants(&self) {
        let (raft, work) = (&self.raft, &self.work);
        raft.check_invariants();
        work.admission.check_invariants();
        work.marks.check_invariants(raft);
        assert_eq!(
            (work.term, work.leader),
            (raft.term(), raft.known_leader()),
            "the term or the leader differs from Raft's"
        );
        assert!(
            work.applied <= raft.commit(),
            "an uncommitted entry is applied"
        );
        let of_peers =
            (work.admission.waiting()).filter(|it| matches!(it.origin, Origin::Peer { .. }));
        assert_eq!(
            self.queued_for_peers,
            of_peers.map(|it| it.data.len()).sum::<usize>(),
            "the bytes of forwarded commands are miscounted"
        );
        if self.trust.divergence.is_some() {
            assert!(work.leader.is_none(), "a quarantined member has a leader");
        }
    }
}
