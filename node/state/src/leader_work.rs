//! Decides which learners a leader promotes, and to which version it raises the cluster.

use raftery_raft::{MemberId, Membership};

use crate::cluster_version::ClusterVersion;
use crate::members::Members;

/// Returns the learners that were added as voters. Raft refuses to promote those that haven't caught up.
#[must_use]
pub fn learners_to_promote(membership: &Membership, records: &Members) -> Vec<MemberId> {
    let wants = |id: &MemberId| records.get(id).is_some_and(|it| it.promote_when_ready);
    membership.learners.iter().copied().filter(wants).collect()
}

/// Returns the highest version that all members support. The member `me` supports `highest`, and `of_peer` returns
/// the version of a peer if it is connected.
///
/// Returns `None` if a member isn't connected. One that has never had a disk has run no build, and doesn't count.
#[must_use]
pub fn highest_common_version(
    me: MemberId,
    highest: ClusterVersion,
    membership: &Membership,
    records: &Members,
    of_peer: impl Fn(MemberId) -> Option<ClusterVersion>,
) -> Option<ClusterVersion> {
    let has_disk = |id| records.get(&id).is_none_or(|it| it.incarnation.is_some());
    let mut others = membership.members().filter(|id| *id != me);
    others.try_fold(highest, |common, id| match of_peer(id) {
        Some(version) => Some(common.min(version)),
        None => (!has_disk(id)).then_some(common),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::members::MemberRecord;

    fn two_voters_and_two_learners() -> Membership {
        Membership {
            voters: [1, 2].map(MemberId).into(),
            learners: [3, 4].map(MemberId).into(),
            ..Membership::default()
        }
    }

    #[test]
    fn only_learners_that_were_added_as_voters_are_promoted() {
        let record = |promote_when_ready| MemberRecord {
            promote_when_ready,
            ..MemberRecord::default()
        };
        let records = [(2, true), (3, false), (4, true)];
        let records = Members::from(records.map(|(id, wants)| (MemberId(id), record(wants))));
        let membership = two_voters_and_two_learners();
        assert_eq!(learners_to_promote(&membership, &records), [MemberId(4)]);
        assert!(learners_to_promote(&membership, &Members::new()).is_empty());
    }

    #[test]
    fn the_common_version_needs_every_member_with_a_disk() {
        let membership = two_voters_and_two_learners();
        let without_disk = Members::from([(MemberId(4), MemberRecord::default())]);
        let common = |versions: [Option<u32>; 3]| {
            let of_peer = |id: MemberId| versions[id.0 as usize - 2].map(ClusterVersion);
            highest_common_version(
                MemberId(1),
                ClusterVersion(3),
                &membership,
                &without_disk,
                of_peer,
            )
            .map(|it| it.0)
        };
        assert_eq!(common([Some(4), Some(7), Some(5)]), Some(3));
        assert_eq!(common([Some(4), Some(7), Some(1)]), Some(1));
        assert_eq!(common([Some(2), Some(7), None]), Some(2));
        assert_eq!(common([Some(4), None, Some(5)]), None, "a learner");
        assert_eq!(common([None, Some(7), Some(5)]), None, "a voter");
    }
}
