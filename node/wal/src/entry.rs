//! Encoding of log entries as the payload of a frame.
//!
//! ```text
//! offset size
//!      0    1  version: 1
//!      1    1  kind: 0 blank, 1 data, 2 initial members, 3 add learner, 4 promote, 5 remove,
//!              6 several changes, 7 leave joint
//!      2    6  zero
//!      8    8  term
//!     16    8  index
//!     24    …  blank, leave joint: nothing
//!              data: the bytes, to the end of the payload
//!              initial members: count (4), then for each: ID (8), length of context (4), context
//!              add learner: ID (8), context to the end of the payload
//!              promote, remove: ID (8)
//!              several changes: count (4), then for each: kind (1): 0 add learner, 1 promote,
//!                2 demote, 3 remove; ID (8); for add learner: length of context (4), context
//! ```
//!
//! An unknown version or kind is an error and is never skipped: a member that skipped a committed
//! entry would apply another history than its peers.

use bytes::{Buf, Bytes};
use raftery_raft::{ConfChange, Entry, LogId, LogIndex, MemberChange, MemberId, Payload, Term};

use raftery_fs::le::u64_at;

const ENTRY_VERSION: u8 = 1;
const ENTRY_HEADER_BYTES: usize = 24;

const KIND_BLANK: u8 = 0;
const KIND_DATA: u8 = 1;
const KIND_INITIAL_MEMBERS: u8 = 2;
const KIND_ADD_LEARNER: u8 = 3;
const KIND_PROMOTE: u8 = 4;
const KIND_REMOVE: u8 = 5;
const KIND_CHANGE: u8 = 6;
const KIND_LEAVE_JOINT: u8 = 7;

/// Kinds of the member changes in an entry of kind [`KIND_CHANGE`].
const CHANGE_ADD_LEARNER: u8 = 0;
const CHANGE_PROMOTE: u8 = 1;
const CHANGE_DEMOTE: u8 = 2;
const CHANGE_REMOVE: u8 = 3;

/// Why the payload of a frame can't be decoded as a log entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum EntryError {
    /// A newer software version wrote the entry.
    UnknownVersion(u8),
    /// A newer software version wrote the entry.
    UnknownKind(u8),
    /// The payload is too short, too long or contradictory.
    Malformed,
}

/// Returns the number of bytes that [`encode`] appends for this log entry.
pub(crate) fn encoded_len(entry: &Entry) -> usize {
    ENTRY_HEADER_BYTES
        + match &entry.payload {
            Payload::Blank | Payload::ConfChange(ConfChange::LeaveJoint) => 0,
            Payload::Data(data) => data.len(),
            Payload::ConfChange(ConfChange::Bootstrap { members }) => {
                4 + members
                    .iter()
                    .map(|(_, context)| 12 + context.len())
                    .sum::<usize>()
            }
            Payload::ConfChange(ConfChange::AddLearner { context, .. }) => 8 + context.len(),
            Payload::ConfChange(ConfChange::Promote { .. } | ConfChange::Remove { .. }) => 8,
            Payload::ConfChange(ConfChange::Change { changes }) => {
                4 + changes.iter().map(encoded_len_of_change).sum::<usize>()
            }
        }
}

fn encoded_len_of_change(change: &MemberChange) -> usize {
    match change {
        MemberChange::AddLearner { context, .. } => 13 + context.len(),
        MemberChange::Promote { .. }
        | MemberChange::Demote { .. }
        | MemberChange::Remove { .. } => 9,
    }
}

/// Appends the encoded log entry to `out`. The caller has checked that it fits a frame.
pub(crate) fn encode(entry: &Entry, out: &mut Vec<u8>) {
    let kind = match &entry.payload {
        Payload::Blank => KIND_BLANK,
        Payload::Data(_) => KIND_DATA,
        Payload::ConfChange(ConfChange::Bootstrap { .. }) => KIND_INITIAL_MEMBERS,
        Payload::ConfChange(ConfChange::AddLearner { .. }) => KIND_ADD_LEARNER,
        Payload::ConfChange(ConfChange::Promote { .. }) => KIND_PROMOTE,
        Payload::ConfChange(ConfChange::Remove { .. }) => KIND_REMOVE,
        Payload::ConfChange(ConfChange::Change { .. }) => KIND_CHANGE,
        Payload::ConfChange(ConfChange::LeaveJoint) => KIND_LEAVE_JOINT,
    };
    out.extend_from_slice(&[ENTRY_VERSION, kind, 0, 0, 0, 0, 0, 0]);
    out.extend_from_slice(&entry.id.term.0.to_le_bytes());
    out.extend_from_slice(&entry.id.index.0.to_le_bytes());
    match &entry.payload {
        Payload::Blank | Payload::ConfChange(ConfChange::LeaveJoint) => {}
        Payload::Data(data) => out.extend_from_slice(data),
        Payload::ConfChange(ConfChange::Bootstrap { members }) => {
            out.extend_from_slice(&encode_length(members.len()));
            for (id, context) in members {
                out.extend_from_slice(&id.0.to_le_bytes());
                out.extend_from_slice(&encode_length(context.len()));
                out.extend_from_slice(context);
            }
        }
        Payload::ConfChange(ConfChange::AddLearner { id, context }) => {
            out.extend_from_slice(&id.0.to_le_bytes());
            out.extend_from_slice(context);
        }
        Payload::ConfChange(ConfChange::Promote { id } | ConfChange::Remove { id }) => {
            out.extend_from_slice(&id.0.to_le_bytes());
        }
        Payload::ConfChange(ConfChange::Change { changes }) => {
            out.extend_from_slice(&encode_length(changes.len()));
            for change in changes {
                encode_change(change, out);
            }
        }
    }
}

fn encode_change(change: &MemberChange, out: &mut Vec<u8>) {
    out.push(match change {
        MemberChange::AddLearner { .. } => CHANGE_ADD_LEARNER,
        MemberChange::Promote { .. } => CHANGE_PROMOTE,
        MemberChange::Demote { .. } => CHANGE_DEMOTE,
        MemberChange::Remove { .. } => CHANGE_REMOVE,
    });
    out.extend_from_slice(&change.id().0.to_le_bytes());
    if let MemberChange::AddLearner { context, .. } = change {
        out.extend_from_slice(&encode_length(context.len()));
        out.extend_from_slice(context);
    }
}

fn encode_length(len: usize) -> [u8; 4] {
    u32::try_from(len)
        .expect("the entry fits a frame, so its parts do")
        .to_le_bytes()
}

/// Decodes the log entry that fills the payload of a frame.
pub(crate) fn decode(payload: &[u8]) -> Result<Entry, EntryError> {
    let (&version, &kind) = match payload {
        [version, kind, ..] => (version, kind),
        _ => return Err(EntryError::Malformed),
    };
    if version != ENTRY_VERSION {
        return Err(EntryError::UnknownVersion(version));
    }
    if payload.len() < ENTRY_HEADER_BYTES || payload[2..8] != [0; 6] {
        return Err(EntryError::Malformed);
    }
    let id = LogId {
        term: Term(u64_at(payload, 8)),
        index: LogIndex(u64_at(payload, 16)),
    };
    let rest = &mut &payload[ENTRY_HEADER_BYTES..];
    let payload = match kind {
        KIND_BLANK => Some(Payload::Blank),
        KIND_DATA => Some(Payload::Data(take_all(rest))),
        _ => take_conf_change(kind, rest)?.map(Payload::ConfChange),
    };
    let payload = payload
        .filter(|_| rest.is_empty())
        .ok_or(EntryError::Malformed)?;
    Ok(Entry { id, payload })
}

/// Returns `None` if the change is malformed.
fn take_conf_change(kind: u8, rest: &mut &[u8]) -> Result<Option<ConfChange>, EntryError> {
    Ok(match kind {
        KIND_INITIAL_MEMBERS => take_list(rest, |rest| take_id(rest).zip(take_context(rest)))
            .map(|members| ConfChange::Bootstrap { members }),
        KIND_ADD_LEARNER => take_id(rest).map(|id| ConfChange::AddLearner {
            id,
            context: take_all(rest),
        }),
        KIND_PROMOTE => take_id(rest).map(|id| ConfChange::Promote { id }),
        KIND_REMOVE => take_id(rest).map(|id| ConfChange::Remove { id }),
        KIND_CHANGE => take_list(rest, take_change).map(|changes| ConfChange::Change { changes }),
        KIND_LEAVE_JOINT => Some(ConfChange::LeaveJoint),
        unknown => return Err(EntryError::UnknownKind(unknown)),
    })
}

fn take_change(rest: &mut &[u8]) -> Option<MemberChange> {
    let (kind, id) = (rest.try_get_u8().ok()?, take_id(rest)?);
    Some(match kind {
        CHANGE_ADD_LEARNER => {
            let context = take_context(rest)?;
            MemberChange::AddLearner { id, context }
        }
        CHANGE_PROMOTE => MemberChange::Promote { id },
        CHANGE_DEMOTE => MemberChange::Demote { id },
        CHANGE_REMOVE => MemberChange::Remove { id },
        _ => return None,
    })
}

fn take_list<T>(rest: &mut &[u8], take: fn(&mut &[u8]) -> Option<T>) -> Option<Vec<T>> {
    let count = rest.try_get_u32_le().ok()?;
    (0..count).map(|_| take(rest)).collect()
}

fn take_id(rest: &mut &[u8]) -> Option<MemberId> {
    rest.try_get_u64_le().ok().map(MemberId)
}

fn take_context(rest: &mut &[u8]) -> Option<Bytes> {
    let len = rest.try_get_u32_le().ok()? as usize;
    rest.split_off(..len).map(Bytes::copy_from_slice)
}

fn take_all(rest: &mut &[u8]) -> Bytes {
    Bytes::copy_from_slice(std::mem::take(rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(payload: Payload) -> Entry {
        Entry {
            id: LogId {
                term: Term(3),
                index: LogIndex(9),
            },
            payload,
        }
    }

    fn every_kind() -> Vec<Entry> {
        let id = MemberId(0xfeed);
        let context = Bytes::from_static(b"name");
        let founders = vec![(id, context.clone()), (MemberId(2), Bytes::new())];
        [
            Payload::Blank,
            Payload::Data(Bytes::new()),
            Payload::Data(Bytes::from_static(b"put")),
            Payload::ConfChange(ConfChange::Bootstrap { members: founders }),
            Payload::ConfChange(ConfChange::AddLearner {
                id,
                context: context.clone(),
            }),
            Payload::ConfChange(ConfChange::Promote { id }),
            Payload::ConfChange(ConfChange::Remove { id }),
            Payload::ConfChange(ConfChange::Change {
                changes: vec![
                    MemberChange::AddLearner { id, context },
                    MemberChange::Promote { id: MemberId(2) },
                    MemberChange::Demote { id: MemberId(3) },
                    MemberChange::Remove { id: MemberId(4) },
                ],
            }),
            Payload::ConfChange(ConfChange::LeaveJoint),
        ]
        .map(entry)
        .to_vec()
    }

    #[test]
    fn every_kind_of_entry_reads_back_as_written() {
        for entry in every_kind() {
            let mut bytes = Vec::new();
            encode(&entry, &mut bytes);
            assert_eq!(bytes.len(), encoded_len(&entry));
            assert_eq!(decode(&bytes), Ok(entry));
        }
    }

    #[test]
    fn a_shortened_entry_is_never_read_as_another_one() {
        for entry in every_kind() {
            let mut bytes = Vec::new();
            encode(&entry, &mut bytes);
            for len in 0..bytes.len() {
                // Data and context extend to the end of the payload, so a shorter one is valid.
                if let Ok(other) = decode(&bytes[..len]) {
                    assert_eq!(other.id, entry.id);
                    assert!(len >= ENTRY_HEADER_BYTES && other.payload.len() < entry.payload.len());
                }
            }
        }
    }

    #[test]
    fn unknown_kinds_and_versions_are_errors() {
        let mut bytes = Vec::new();
        encode(&entry(Payload::Blank), &mut bytes);
        bytes[1] = 8;
        assert_eq!(decode(&bytes), Err(EntryError::UnknownKind(8)));
        bytes[0] = 2;
        assert_eq!(decode(&bytes), Err(EntryError::UnknownVersion(2)));
    }

    #[test]
    fn bytes_after_an_entry_are_an_error() {
        for kind in [
            KIND_BLANK,
            KIND_PROMOTE,
            KIND_REMOVE,
            KIND_INITIAL_MEMBERS,
            KIND_CHANGE,
            KIND_LEAVE_JOINT,
        ] {
            let mut bytes = Vec::new();
            let id = MemberId(1);
            encode(
                &entry(match kind {
                    KIND_BLANK => Payload::Blank,
                    KIND_PROMOTE => Payload::ConfChange(ConfChange::Promote { id }),
                    KIND_REMOVE => Payload::ConfChange(ConfChange::Remove { id }),
                    KIND_CHANGE => Payload::ConfChange(ConfChange::Change {
                        changes: vec![MemberChange::Demote { id }],
                    }),
                    KIND_LEAVE_JOINT => Payload::ConfChange(ConfChange::LeaveJoint),
                    _ => Payload::ConfChange(ConfChange::Bootstrap {
                        members: Vec::new(),
                    }),
                }),
                &mut bytes,
            );
            bytes.push(0);
            assert_eq!(decode(&bytes), Err(EntryError::Malformed));
        }
    }
}
