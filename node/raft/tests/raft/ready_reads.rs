//! Shortcuts for reads, and for the writes of followers.

use bytes::Bytes;
use raftery_raft::{
    ConfChange, LogIndex, MemberId, MessageBody, Payload, Raft, ReadId, ReadShortcuts,
};

use crate::cluster::{A, B, C, D};
use crate::member::{accepted, append, at, data, leader, log_id, member, message, persisted, step};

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

#[test]
fn reads_wait_until_the_leader_has_committed_what_it_announced() {
    let mut raft = with_shortcuts();
    commit(&mut raft, 2);
    raft.propose(at(20), Payload::Data("x".into())).unwrap();
    let _ = raft.take_ready();
    assert_eq!(raft.announce(B), None);
    let _ = persisted(&mut raft, 3);
    assert_eq!(raft.announce(D), None);
    assert_eq!(answer_at_once(&mut raft, C), Some(2));
    assert_eq!(raft.announce(B), Some(log_id(3, 2)));
    assert_eq!(answer_at_once(&mut raft, C), None);
    let (id, index) = (ReadId(1), LogIndex(3));
    let answer = message(A, C, 2, MessageBody::ReadIndexResponse { id, index });
    let ready = step(&mut raft, message(B, A, 2, accepted(3)));
    assert!(ready.messages.contains(&answer));
}

#[test]
fn a_follower_commits_what_it_and_the_leader_of_its_term_have_persisted() {
    let mut raft = member(B);
    let entries = vec![data(2, 3), data(3, 3)];
    let _ = step(
        &mut raft,
        message(A, B, 3, append(log_id(1, 1), entries, 1)),
    );
    raft.on_announced(A, log_id(2, 3));
    assert_eq!(raft.commit(), LogIndex(1));
    assert_eq!(persisted(&mut raft, 1).committed, [data(2, 3)]);
    raft.on_announced(A, log_id(3, 2));
    raft.on_announced(C, log_id(3, 3));
    assert_eq!(raft.commit(), LogIndex(2));
    raft.on_announced(A, log_id(9, 3));
    assert_eq!(raft.commit(), LogIndex(3));
}
