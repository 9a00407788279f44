//! Configurations and their changes, which the store of e2a9e84 holds in protobuf.

use bytes::Bytes;
use prost::{Message, Oneof};
use raftery_raft::{ConfChange, LogIndex, MemberChange, MemberId, Membership};

use crate::error::Unknown;

pub(crate) fn decode_membership(bytes: &[u8]) -> Result<Membership, Unknown> {
    let old = OldMembership::decode(bytes)?;
    let ids = |numbers: Vec<u64>| numbers.into_iter().map(MemberId).collect();
    Ok(Membership {
        index: LogIndex(old.index),
        voters: ids(old.voters),
        outgoing: ids(old.outgoing),
        learners: ids(old.learners),
        learners_next: ids(old.learners_next),
        removed: ids(old.removed),
    })
}

pub(crate) fn decode_change(bytes: &[u8]) -> Result<ConfChange, Unknown> {
    let change = OldChange::decode(bytes)?.kind;
    Ok(match change.ok_or_else(unknown_change)? {
        ChangeKind::Found(Founders { members }) => {
            let members = members.into_iter();
            let members = members.map(|new| (MemberId(new.id), new.context)).collect();
            ConfChange::Bootstrap { members }
        }
        ChangeKind::AddLearner(NewMember { id, context }) => {
            let id = MemberId(id);
            ConfChange::AddLearner { id, context }
        }
        ChangeKind::Promote(id) => ConfChange::Promote { id: MemberId(id) },
        ChangeKind::Remove(id) => ConfChange::Remove { id: MemberId(id) },
        ChangeKind::Several(Several { changes }) => {
            let changes = changes.into_iter().map(member_change);
            let changes = changes.collect::<Result<_, _>>()?;
            ConfChange::Change { changes }
        }
        ChangeKind::LeaveJoint(()) => ConfChange::LeaveJoint,
    })
}

fn member_change(change: OneChange) -> Result<MemberChange, Unknown> {
    Ok(match change.kind.ok_or_else(unknown_change)? {
        OneKind::AddLearner(NewMember { id, context }) => {
            let id = MemberId(id);
            MemberChange::AddLearner { id, context }
        }
        OneKind::Promote(id) => MemberChange::Promote { id: MemberId(id) },
        OneKind::Demote(id) => MemberChange::Demote { id: MemberId(id) },
        OneKind::Remove(id) => MemberChange::Remove { id: MemberId(id) },
    })
}

fn unknown_change() -> Unknown {
    Unknown("unknown kind of membership change".to_owned())
}

#[derive(Message)]
struct OldMembership {
    #[prost(uint64, tag = "1")]
    index: u64,
    #[prost(uint64, repeated, tag = "2")]
    voters: Vec<u64>,
    #[prost(uint64, repeated, tag = "3")]
    learners: Vec<u64>,
    #[prost(uint64, repeated, tag = "4")]
    removed: Vec<u64>,
    #[prost(uint64, repeated, tag = "5")]
    outgoing: Vec<u64>,
    #[prost(uint64, repeated, tag = "6")]
    learners_next: Vec<u64>,
}

#[derive(Message)]
struct OldChange {
    #[prost(oneof = "ChangeKind", tags = "1, 2, 3, 4, 5, 6")]
    kind: Option<ChangeKind>,
}

#[derive(Oneof)]
enum ChangeKind {
    #[prost(message, tag = "1")]
    Found(Founders),
    #[prost(message, tag = "2")]
    AddLearner(NewMember),
    #[prost(uint64, tag = "3")]
    Promote(u64),
    #[prost(uint64, tag = "4")]
    Remove(u64),
    #[prost(message, tag = "5")]
    Several(Several),
    #[prost(message, tag = "6")]
    LeaveJoint(()),
}

#[derive(Message)]
struct Founders {
    #[prost(message, repeated, tag = "1")]
    members: Vec<NewMember>,
}

#[derive(Message)]
struct NewMember {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(bytes = "bytes", tag = "2")]
    context: Bytes,
}

#[derive(Message)]
struct Several {
    #[prost(message, repeated, tag = "1")]
    changes: Vec<OneChange>,
}

#[derive(Message)]
struct OneChange {
    #[prost(oneof = "OneKind", tags = "1, 2, 3, 4")]
    kind: Option<OneKind>,
}

#[derive(Oneof)]
enum OneKind {
    #[prost(message, tag = "1")]
    AddLearner(NewMember),
    #[prost(uint64, tag = "2")]
    Promote(u64),
    #[prost(uint64, tag = "3")]
    Demote(u64),
    #[prost(uint64, tag = "4")]
    Remove(u64),
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only the operator made joint changes, so the samples have none.
    #[test]
    fn a_swap_of_voters_is_decoded() {
        let swap = [0x2a, 8, 0x0a, 2, 0x10, 4, 0x0a, 2, 0x20, 1];
        let changes = vec![
            MemberChange::Promote { id: MemberId(4) },
            MemberChange::Remove { id: MemberId(1) },
        ];
        assert_eq!(
            decode_change(&swap).unwrap(),
            ConfChange::Change { changes }
        );
        assert_eq!(decode_change(&[0x32, 0]).unwrap(), ConfChange::LeaveJoint);
        assert!(decode_change(&[0x3a, 0]).is_err());

        let joint = decode_membership(&[0x08, 9, 0x12, 2, 2, 4, 0x2a, 2, 1, 2]).unwrap();
        assert_eq!(joint.voters, [MemberId(2), MemberId(4)].into());
        assert_eq!(joint.outgoing, [MemberId(1), MemberId(2)].into());
    }
}
