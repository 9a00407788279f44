//! Handles claims of peers that this member was removed or has lost data. Believing such a claim ends
//! this member or takes its vote, so a single mistaken peer must not suffice.
//!
//! - *This member was removed from the cluster.* Two members must say so. If only one member answers
//!   (the others are down or were removed, too), its claim suffices if no other member has accepted a
//!   connection from this one for [`UNOPPOSED_CLAIM_MIN`]. A member that nobody else accepts can't be
//!   part of a quorum, so a false claim does no additional harm. The member's data stays on its disk.
//! - *This member acknowledged entries that its log no longer contains*, so its disk was rolled back.
//!   Only a leader can know this. So the claim counts only if the claiming peer leads in the term of the
//!   claim and this member follows it.
//!
//! If a peer remembers a later start of this member, that claim counts at once: the transport has checked
//! its proof.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raftery_raft::{DiskRollback, Instant, MemberId, Term};

/// If only one member answers and claims that this member was removed, the claim counts after this time.
/// It is long enough to connect to all other members.
const UNOPPOSED_CLAIM_MIN: Duration = Duration::from_secs(5);
/// How many members must claim that this member was removed, unless the cluster has fewer others.
const REMOVAL_CLAIMS_MIN: usize = 2;

/// What peers claim about this member. Only answers on connections that this member opened count.
#[derive(Debug, Default)]
pub(crate) struct PeerClaims {
    accepted_by: BTreeSet<MemberId>,
    removed_by: BTreeSet<MemberId>,
    /// Since when the only answer to this member's connections has been that it was removed.
    unopposed_since: Option<Instant>,
    rollbacks: BTreeMap<MemberId, (Term, DiskRollback)>,
}

impl PeerClaims {
    pub(crate) fn on_accepted(&mut self, peer: MemberId) {
        self.accepted_by.insert(peer);
        self.removed_by.remove(&peer);
        self.unopposed_since = None;
    }

    pub(crate) fn on_disconnected(&mut self, peer: MemberId) {
        self.accepted_by.remove(&peer);
    }

    /// Records the claim of `peer` that this member was removed. The peer repeats it whenever this
    /// member connects. Returns true if the claim is to be believed. `others` contains all other members
    /// known here.
    pub(crate) fn on_removed(
        &mut self,
        now: Instant,
        peer: MemberId,
        others: &BTreeSet<MemberId>,
    ) -> bool {
        self.accepted_by.remove(&peer);
        self.removed_by.insert(peer);
        // Ignore members that have left the cluster meanwhile.
        self.accepted_by.retain(|id| others.contains(id));
        self.removed_by.retain(|id| others.contains(id));
        if self.removed_by.is_empty() {
            return false;
        }
        if self.removed_by.len() >= REMOVAL_CLAIMS_MIN.min(others.len()) {
            return true;
        }
        if !self.accepted_by.is_empty() {
            self.unopposed_since = None;
            return false;
        }
        let since = *self.unopposed_since.get_or_insert(now);
        now.since(since) >= UNOPPOSED_CLAIM_MIN
    }

    /// Records the claim of `peer` that this member acknowledged entries in `term` which its log doesn't
    /// contain.
    pub(crate) fn on_rolled_back(&mut self, peer: MemberId, term: Term, evidence: DiskRollback) {
        self.rollbacks.insert(peer, (term, evidence));
    }

    /// Returns the claim of the present leader, if it made one in the present term. Drops claims of
    /// earlier terms, since their entries may have been replaced.
    pub(crate) fn rollback(
        &mut self,
        term: Term,
        leader: Option<MemberId>,
    ) -> Option<DiskRollback> {
        self.rollbacks.retain(|_, (claimed, _)| *claimed >= term);
        let leader = leader?;
        let (claimed, evidence) = *self.rollbacks.get(&leader)?;
        if claimed != term {
            return None;
        }
        self.rollbacks.remove(&leader);
        Some(evidence)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: MemberId = MemberId(1);
    const B: MemberId = MemberId(2);
    const C: MemberId = MemberId(3);

    fn at(seconds: u64) -> Instant {
        Instant(Duration::from_secs(seconds))
    }

    #[test]
    fn a_single_claim_of_removal_does_not_count_while_others_accept_the_member() {
        let others = BTreeSet::from([A, B]);
        let mut claims = PeerClaims::default();
        claims.on_accepted(B);
        for second in 0..100 {
            assert!(!claims.on_removed(at(second), A, &others));
        }
        claims.on_disconnected(B);
        assert!(
            !claims.on_removed(at(100), A, &others),
            "B may connect again at once"
        );
        claims.on_accepted(B);
        assert!(!claims.on_removed(at(200), A, &others));
        assert!(
            claims.on_removed(at(200), B, &others),
            "B confirms the removal"
        );
    }

    #[test]
    fn a_claim_of_removal_counts_if_nobody_else_answers() {
        let mut claims = PeerClaims::default();
        let others = BTreeSet::from([A, B, C]);
        assert!(!claims.on_removed(at(1), A, &others));
        assert!(!claims.on_removed(at(5), A, &others));
        assert!(claims.on_removed(at(6), A, &others), "B and C don't answer");

        let mut claims = PeerClaims::default();
        let others = BTreeSet::from([A]);
        assert!(
            claims.on_removed(at(1), A, &others),
            "A is the only other member"
        );
        assert!(
            !PeerClaims::default().on_removed(at(1), C, &others),
            "C is no longer a member"
        );
    }

    #[test]
    fn a_claim_of_lost_entries_counts_only_from_the_leader() {
        let evidence = DiskRollback::BootCounterWentBack;
        let mut claims = PeerClaims::default();
        claims.on_rolled_back(A, Term(7), evidence);
        claims.on_rolled_back(B, Term(8), evidence);
        assert_eq!(claims.rollback(Term(7), None), None);
        assert_eq!(
            claims.rollback(Term(7), Some(B)),
            None,
            "B's claim is for term 8"
        );
        assert_eq!(claims.rollback(Term(7), Some(A)), Some(evidence));
        assert_eq!(claims.rollback(Term(7), Some(A)), None, "handled once");
        claims.on_rolled_back(A, Term(7), evidence);
        assert_eq!(claims.rollback(Term(8), Some(A)), None, "its term is over");
        assert_eq!(claims.rollback(Term(8), Some(B)), Some(evidence));
    }
}
