//! The log of a forced recovery, after which its owner is the only member.

use raftery_raft::{ConfChange, Entry, HardState, MemberId, Membership, Payload, Term};

use crate::RecoveredState;

/// Returns the log with which a member continues alone. Each of its entries counts as committed, since a
/// majority may have acknowledged it. Entries that remove all other members follow. `membership` is that
/// of the last applied entry. Returns `None` if the member was removed.
#[must_use]
pub fn continue_alone(
    recovered: RecoveredState,
    lineage: u64,
    mut membership: Membership,
) -> Option<RecoveredState> {
    let mut entries = recovered.entries;
    let me = recovered.identity.member_id;
    let mut skips_changes = false;
    for entry in &mut entries {
        if let Payload::ConfChange(change) = &entry.payload
            && entry.id.index > membership.index
        {
            let mut changed = membership.clone();
            changed.apply_conf_change(entry.id.index, change);
            // This may be the only disk that is left. Don't complete its removal, nor changes that build on it.
            skips_changes |=
                changed.removed.contains(&me) && entry.id.index > recovered.hard_state.commit;
            if skips_changes {
                entry.payload = Payload::Blank;
            } else {
                membership = changed;
            }
        }
    }
    let mut last = entries.last().map_or(recovered.base, |entry| entry.id);
    last.term = Term(recovered.hard_state.term.0 + 1);
    for change in changes_to_be_alone(me, &membership)? {
        last.index = last.index.next();
        entries.push(Entry {
            id: last,
            payload: Payload::ConfChange(change),
        });
    }
    let mut identity = recovered.identity;
    identity.lineage = lineage;
    let hard_state = HardState {
        term: last.term,
        vote: None,
        commit: last.index,
        // The history that this disk has forgotten ends with the old lineage.
        is_rolled_back: false,
        ..recovered.hard_state
    };
    Some(RecoveredState {
        identity,
        hard_state,
        entries,
        repair_until: None,
        ..recovered
    })
}

/// Returns the membership changes after which `me` is the only member.
fn changes_to_be_alone(me: MemberId, membership: &Membership) -> Option<Vec<ConfChange>> {
    let mut membership = membership.clone();
    let mut changes = Vec::new();
    if membership.is_joint() {
        let stays = membership.voters.contains(&me) || membership.learners_next.contains(&me);
        if membership.outgoing.contains(&me) && !stays {
            changes.push(ConfChange::Promote { id: me });
        }
        changes.push(ConfChange::LeaveJoint);
        for change in &changes {
            membership.apply_conf_change(membership.index, change);
        }
    }
    if !membership.contains(me) {
        return None;
    }
    if !membership.is_voter(me) {
        changes.push(ConfChange::Promote { id: me });
    }
    let others = membership.members().filter(|id| *id != me);
    changes.extend(others.map(|id| ConfChange::Remove { id }));
    Some(changes)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use raftery_raft::{LogId, LogIndex, MemberChange};

    use super::*;
    use crate::WalIdentity;

    fn entry(term: u64, index: u64, payload: Payload) -> Entry {
        Entry {
            id: LogId {
                term: Term(term),
                index: LogIndex(index),
            },
            payload,
        }
    }

    /// The log of member 1. The last two entries may not be committed: a write, and the change that adds
    /// learner 4.
    fn recovered() -> RecoveredState {
        let members = [1, 2, 3].map(|id| (MemberId(id), Bytes::new())).to_vec();
        RecoveredState {
            identity: WalIdentity {
                cluster_id: 7,
                lineage: 8,
                member_id: MemberId(1),
            },
            hard_state: HardState {
                term: Term(5),
                vote: Some(MemberId(2)),
                commit: LogIndex(1),
                is_rolled_back: true,
                has_promised: false,
            },
            base: LogId::default(),
            entries: vec![
                entry(1, 1, Payload::ConfChange(ConfChange::Bootstrap { members })),
                entry(3, 2, Payload::Data(Bytes::from_static(b"acknowledged"))),
                entry(
                    3,
                    3,
                    Payload::ConfChange(ConfChange::AddLearner {
                        id: MemberId(4),
                        context: Bytes::new(),
                    }),
                ),
            ],
            repair_until: Some(LogId {
                term: Term(4),
                index: LogIndex(9),
            }),
            torn_tail: None,
        }
    }

    /// Returns the membership after all entries.
    fn membership_after(recovered: &RecoveredState) -> Membership {
        let mut membership = Membership::default();
        for entry in &recovered.entries {
            if let Payload::ConfChange(change) = &entry.payload {
                membership.apply_conf_change(entry.id.index, change);
            }
        }
        membership
    }

    #[test]
    fn a_member_that_continues_alone_keeps_its_entries_and_removes_the_others() {
        let alone = continue_alone(recovered(), 99, Membership::default()).unwrap();
        assert_eq!(alone.identity.lineage, 99);
        assert_eq!(alone.entries[..3], recovered().entries[..]);
        let membership = membership_after(&alone);
        assert_eq!(membership.voters, [MemberId(1)].into());
        assert!(membership.learners.is_empty());
        assert_eq!(membership.removed, [2, 3, 4].map(MemberId).into());
        assert_eq!(alone.hard_state.commit, LogIndex(6));
        assert_eq!(
            (alone.hard_state.term, alone.hard_state.vote),
            (Term(6), None)
        );
        assert!(!alone.hard_state.is_rolled_back && alone.repair_until.is_none());
    }

    #[test]
    fn a_learner_is_promoted_and_a_removed_member_is_refused() {
        let with_identity = |id| {
            let mut recovered = recovered();
            recovered.identity.member_id = MemberId(id);
            continue_alone(recovered, 99, Membership::default())
        };
        let alone = with_identity(4).unwrap();
        assert_eq!(membership_after(&alone).voters, [MemberId(4)].into());
        assert_eq!(with_identity(5), None);
    }

    #[test]
    fn a_joint_configuration_is_left_first() {
        let joint = Membership {
            voters: [1, 4].map(MemberId).into(),
            outgoing: [1, 2].map(MemberId).into(),
            ..Membership::default()
        };
        let changes = changes_to_be_alone(MemberId(1), &joint).unwrap();
        let remove = ConfChange::Remove { id: MemberId(4) };
        assert_eq!(changes, [ConfChange::LeaveJoint, remove]);
    }

    #[test]
    fn a_member_whose_removal_is_incomplete_continues_alone() {
        let id = MemberId(1);
        let swap = ConfChange::Change {
            changes: vec![
                MemberChange::Promote { id: MemberId(4) },
                MemberChange::Remove { id },
            ],
        };
        for changes in [
            vec![ConfChange::Remove { id }],
            vec![swap.clone()],
            vec![swap, ConfChange::LeaveJoint],
        ] {
            let mut recovered = recovered();
            for (index, change) in (4..).zip(changes) {
                recovered
                    .entries
                    .push(entry(3, index, Payload::ConfChange(change)));
            }
            let alone = continue_alone(recovered, 99, Membership::default()).unwrap();
            assert!(membership_after(&alone).members().eq([id]));
        }
    }
}
