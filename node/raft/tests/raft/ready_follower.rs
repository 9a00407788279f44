//! Tests of one member that follows, votes or campaigns. They feed inputs and compare the whole
//! `Ready`.

use std::time::Duration;

use raftery_raft::{
    ConfChange, Entry, Heartbeat, LogIndex, MessageBody, Payload, Raft, Ready, RoleKind,
    UNAPPLIED_BYTES_MAX,
};

use crate::cluster::{A, B, C, bootstrapped, config};
use crate::member::{
    accepted, append, at, batch, blank, data, log_id, member, message, persisted, step,
};

#[test]
fn a_candidate_asks_for_votes_after_its_own_is_durable() {
    let mut raft = member(A);
    let due = raft.next_deadline();
    assert!(due >= at(1000) && due < at(2000));
    raft.tick(due);
    let ready = raft.take_ready().expect("pre-vote");
    let body = MessageBody::PreVote { last: log_id(1, 1) };
    assert_eq!(
        ready.messages,
        [message(A, B, 2, body.clone()), message(A, C, 2, body)]
    );
    assert_eq!(ready.persist, None, "a PreVote needs no disk write");

    let yes = MessageBody::PreVoteResponse { granted: true };
    let ready = step(&mut raft, message(C, A, 2, yes));
    let status = Some(raft.status());
    let persist = Some(batch(1, 2, Some(A), 1, vec![]));
    assert_eq!(
        ready,
        Ready {
            persist,
            status,
            ..Ready::default()
        }
    );
    assert_eq!(raft.status().role, RoleKind::Candidate);

    let body = MessageBody::Vote {
        last: log_id(1, 1),
        transfer: None,
    };
    let messages = vec![message(A, B, 2, body.clone()), message(A, C, 2, body)];
    assert_eq!(
        persisted(&mut raft, 1),
        Ready {
            messages,
            ..Ready::default()
        }
    );
}

#[test]
fn a_commit_index_is_answered_only_if_it_is_repeated() {
    for is_announced in [false, true] {
        let mut raft = member(B);
        step(
            &mut raft,
            message(A, B, 2, append(log_id(1, 1), vec![data(2, 2)], 1)),
        );
        let answer = [message(B, A, 2, accepted(2))];
        assert_eq!(persisted(&mut raft, 1).messages, answer);
        if is_announced {
            raft.on_announced(A, log_id(2, 2));
        }
        let commit = || message(A, B, 2, append(log_id(2, 2), vec![], 2));
        assert_eq!(step(&mut raft, commit()).messages, []);
        assert_eq!(raft.commit(), LogIndex(2));
        assert_eq!(step(&mut raft, commit()).messages, answer);
    }
}

#[test]
fn a_vote_is_answered_only_when_durable() {
    let mut raft = member(B);
    let vote = MessageBody::Vote {
        last: log_id(1, 1),
        transfer: None,
    };
    let ready = step(&mut raft, message(A, B, 2, vote.clone()));
    let persist = Some(batch(1, 2, Some(A), 1, vec![]));
    assert_eq!(
        ready,
        Ready {
            persist,
            status: Some(raft.status()),
            ..Ready::default()
        }
    );
    let ready = step(&mut raft, message(A, B, 2, vote));
    assert_eq!(ready, Ready::default(), "the vote still isn't durable");
    let messages = vec![message(
        B,
        A,
        2,
        MessageBody::VoteResponse { granted: true },
    )];
    assert_eq!(
        persisted(&mut raft, 1),
        Ready {
            messages,
            ..Ready::default()
        }
    );
}

#[test]
fn one_vote_per_term_and_none_for_an_outdated_log() {
    let mut raft = member(B);
    let vote = |last| MessageBody::Vote {
        last,
        transfer: None,
    };
    let refusal = vec![message(
        B,
        C,
        2,
        MessageBody::VoteResponse { granted: false },
    )];
    let ready = step(&mut raft, message(C, B, 2, vote(log_id(0, 0))));
    assert_eq!(ready.messages, refusal, "C's log is empty");
    step(&mut raft, message(A, B, 2, vote(log_id(1, 1))));
    let ready = step(&mut raft, message(C, B, 2, vote(log_id(9, 1))));
    assert_eq!(
        ready.messages, refusal,
        "A already has this member's vote in term 2"
    );
}

/// The candidate may campaign again in the term that it learns, and could take a refusal for the
/// answer to that.
#[test]
fn a_candidate_of_an_old_term_only_learns_the_new_term() {
    let mut raft = member(B);
    let vote = |last| MessageBody::Vote {
        last,
        transfer: None,
    };
    step(&mut raft, message(C, B, 2, vote(log_id(0, 0))));
    let ready = step(&mut raft, message(A, B, 1, vote(log_id(1, 1))));
    let answer = MessageBody::HeartbeatResponse {
        number: 0,
        promise: Duration::ZERO,
    };
    assert_eq!(ready.messages, [message(B, A, 2, answer)]);
}

#[test]
fn one_answer_acknowledges_all_entries_of_a_sync() {
    let mut raft = member(B);
    let ready = step(
        &mut raft,
        message(A, B, 2, append(log_id(1, 1), vec![data(2, 2)], 1)),
    );
    let persist = Some(batch(1, 2, None, 1, vec![data(2, 2)]));
    assert_eq!(
        ready,
        Ready {
            persist,
            status: Some(raft.status()),
            ..Ready::default()
        }
    );
    let ready = step(
        &mut raft,
        message(A, B, 2, append(log_id(2, 2), vec![data(3, 2)], 2)),
    );
    let persist = Some(batch(2, 2, None, 2, vec![data(3, 2)]));
    // The entry is committed by the disks of the other members, so it is applied before it is
    // durable here.
    assert_eq!(
        ready,
        Ready {
            persist,
            committed: vec![data(2, 2)],
            ..Ready::default()
        }
    );
    let messages = vec![message(B, A, 2, accepted(3))];
    assert_eq!(
        persisted(&mut raft, 2),
        Ready {
            messages,
            ..Ready::default()
        }
    );
    let again = message(A, B, 2, append(log_id(1, 1), vec![data(2, 2)], 2));
    let messages = vec![message(B, A, 2, accepted(3))];
    assert_eq!(
        step(&mut raft, again),
        Ready {
            messages,
            ..Ready::default()
        }
    );
}

#[test]
fn the_commit_index_alone_causes_no_disk_write() {
    let mut raft = member(B);
    step(
        &mut raft,
        message(A, B, 2, append(log_id(1, 1), vec![data(2, 2)], 1)),
    );
    persisted(&mut raft, 1);
    let beat = MessageBody::Heartbeat(Heartbeat {
        number: 3,
        commit: LogIndex(2),
        ..Heartbeat::default()
    });
    let ready = step(&mut raft, message(A, B, 2, beat));
    let messages = vec![message(
        B,
        A,
        2,
        MessageBody::HeartbeatResponse {
            number: 3,
            promise: Duration::ZERO,
        },
    )];
    assert_eq!(
        ready,
        Ready {
            messages,
            committed: vec![data(2, 2)],
            ..Ready::default()
        }
    );
    let ready = step(
        &mut raft,
        message(A, B, 2, append(log_id(2, 2), vec![data(3, 2)], 2)),
    );
    assert_eq!(
        ready.persist,
        Some(batch(2, 2, None, 2, vec![data(3, 2)])),
        "the commit index is part of the next batch"
    );
}

#[test]
fn async_append_aba_on_one_follower() {
    let mut raft = member(B);
    let ready = step(
        &mut raft,
        message(A, B, 2, append(log_id(1, 1), vec![data(2, 2)], 1)),
    );
    assert_eq!(ready.persist, Some(batch(1, 2, None, 1, vec![data(2, 2)])));
    // Before batch 1 is durable, C becomes leader and replaces entry 2.
    let ready = step(
        &mut raft,
        message(C, B, 3, append(log_id(1, 1), vec![data(2, 3)], 1)),
    );
    assert_eq!(ready.persist, Some(batch(2, 3, None, 1, vec![data(2, 3)])));
    assert_eq!(
        persisted(&mut raft, 1),
        Ready::default(),
        "batch 1 contains an entry 2 that was replaced"
    );
    let messages = vec![message(B, C, 3, accepted(2))];
    assert_eq!(
        persisted(&mut raft, 2),
        Ready {
            messages,
            ..Ready::default()
        }
    );
}

#[test]
fn candidate_steps_down_on_equal_term_append() {
    let mut raft = member(A);
    let due = raft.next_deadline();
    raft.tick(due);
    step(
        &mut raft,
        message(C, A, 2, MessageBody::PreVoteResponse { granted: true }),
    );
    assert_eq!(raft.status().role, RoleKind::Candidate);
    let ready = step(
        &mut raft,
        message(B, A, 2, append(log_id(1, 1), vec![blank(2, 2)], 1)),
    );
    assert_eq!(ready.status.expect("changed").leader, Some(B));
    assert_eq!(raft.status().role, RoleKind::Follower);
    let ready = persisted(&mut raft, 2);
    assert_eq!(
        ready.messages,
        [message(A, B, 2, accepted(2))],
        "the former candidate asks for no more votes"
    );
}

#[test]
fn an_answer_to_an_old_leader_confirms_no_heartbeat() {
    // The receiver of the answer may lead the answer's term by the time it arrives.
    let mut raft = member(B);
    let vote = MessageBody::Vote {
        last: log_id(1, 1),
        transfer: None,
    };
    step(&mut raft, message(A, B, 5, vote));
    let beat = MessageBody::Heartbeat(Heartbeat {
        number: 3,
        commit: LogIndex(1),
        ..Heartbeat::default()
    });
    for body in [beat, append(log_id(1, 1), vec![], 1)] {
        let ready = step(&mut raft, message(A, B, 4, body));
        let answer = message(
            B,
            A,
            5,
            MessageBody::HeartbeatResponse {
                number: 0,
                promise: Duration::ZERO,
            },
        );
        assert_eq!(ready.messages, [answer]);
    }
}

#[test]
fn same_seed_and_inputs_give_the_same_outputs() {
    let run = |seed| {
        let mut settings = config(A);
        settings.seed = seed;
        let mut raft = Raft::new(at(0), settings, bootstrapped(&[A, B, C]));
        let due = raft.next_deadline();
        raft.tick(due);
        (due, raft.take_ready())
    };
    assert_eq!(run(1), run(1));
    assert_ne!(run(1).0, run(2).0);
}

#[test]
fn the_membership_is_recovered_up_to_the_commit_index() {
    let change = |index, change| Entry {
        id: log_id(index, 1),
        payload: Payload::ConfChange(change),
    };
    let mut disk = bootstrapped(&[A, B, C]);
    disk.entries.push(change(2, ConfChange::Remove { id: C }));
    disk.entries.push(change(3, ConfChange::Remove { id: B }));
    disk.hard_state.commit = LogIndex(2);
    let membership = Raft::new(at(0), config(A), disk).status().membership;
    assert_eq!(membership.index, LogIndex(2));
    assert_eq!(membership.voters, [A, B].into());
    assert_eq!(membership.removed, [C].into());
}

#[test]
fn a_follower_with_a_slow_state_machine_acknowledges_applied_entries() {
    const ENTRIES: u64 = 8;
    let mut raft = member(B);
    let payload = Payload::Data(vec![0; UNAPPLIED_BYTES_MAX / 4].into());
    let mut acknowledged = 1;
    for index in 2..2 + ENTRIES {
        let prev = log_id(index - 1, if index == 2 { 1 } else { 2 });
        let id = log_id(index, 2);
        let entries = vec![Entry {
            id,
            payload: payload.clone(),
        }];
        let mut ready = step(&mut raft, message(A, B, 2, append(prev, entries, index)));
        let seq = ready.persist.take().expect("an entry").seq;
        ready = persisted(&mut raft, seq.0);
        for sent in ready.messages {
            assert_eq!(sent.body, accepted(index));
            acknowledged = index;
        }
    }
    assert_eq!(
        acknowledged, 4,
        "three entries of a quarter of the limit, with their overhead"
    );
    for index in 2..2 + ENTRIES {
        raft.on_applied(at(30), LogIndex(index));
        raft.check_invariants();
        let sent = raft.take_ready().unwrap_or_default().messages;
        let expected = match index {
            // These entries were acknowledged before.
            2..=4 => vec![],
            // The remaining entries are within the limit.
            6 => vec![message(B, A, 2, accepted(1 + ENTRIES))],
            5 => vec![message(B, A, 2, accepted(5))],
            _ => vec![],
        };
        assert_eq!(sent, expected, "applied {index}");
    }
}
