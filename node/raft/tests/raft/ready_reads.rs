//! A leader's shortcuts for reads.

use bytes::Bytes;
use raftery_raft::{ConfChange, LogIndex, MemberId, MessageBody, Raft, ReadId, ReadShortcuts};

use crate::cluster::{A, B, D};
use crate::member::{accepted, at, leader, message, persisted, step};

fn with_shortcuts() -> Raft {
    let mut raft = leader();
    raft.set_read_shortcuts(ReadShortcuts {
        overlapping_rounds: 1,
        counts_questions: true,
    });
    raft
}

/// Commits the entry of this index, which is in the batch of the same number.
fn commit(raft: &mut Raft, index: u64) {
    let _ = raft.take_ready();
    let _ = persisted(raft, index);
    let _ = step(raft, message(B, A, 2, accepted(index)));
    raft.on_applied(at(20), LogIndex(index));
}

fn answer_at_once(raft: &mut Raft, from: MemberId) -> Option<u64> {
    let ready = step(
        raft,
        message(from, A, 2, MessageBody::ReadIndex { id: ReadId(1) }),
    );
    ready.messages.iter().find_map(|sent| match sent.body {
        MessageBody::ReadIndexResponse { index, .. } => Some(index.0),
        _ => None,
    })
}

#[test]
fn only_a_voters_question_confirms_a_settled_leader() {
    let mut raft = with_shortcuts();
    assert_eq!(answer_at_once(&mut raft, B), None);
    commit(&mut raft, 2);
    assert_eq!(answer_at_once(&mut raft, B), Some(2));
    let change = ConfChange::AddLearner {
        id: D,
        context: Bytes::new(),
    };
    raft.propose_conf_change(at(20), change, None).unwrap();
    assert_eq!(answer_at_once(&mut raft, B), None);
    commit(&mut raft, 3);
    assert_eq!(answer_at_once(&mut raft, B), Some(3));
    assert_eq!(answer_at_once(&mut raft, D), None);
}

#[test]
fn rounds_overlap_up_to_the_limit() {
    let mut raft = with_shortcuts();
    commit(&mut raft, 2);
    let heartbeats = [1, 2, 3].map(|id| {
        raft.read_index(at(20), ReadId(id)).unwrap();
        raft.take_ready().unwrap_or_default().messages.len()
    });
    assert_eq!(heartbeats, [2, 2, 0]);
}
