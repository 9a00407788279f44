use std::time::Duration;

use bytes::Bytes;
use raftery_raft::{
    Entry, HardState, Heartbeat, Instant, Membership, PROMISE_MAX, Payload, RaftConfig,
    RecoveredState, SnapshotMeta, Term,
};
use raftery_state::command::{self, Command, NO_CLIENT};

use super::*;

/// A leadership: its term, its number, and how many of its entries a log has.
type Run = (u64, u64, usize);

struct Member {
    entries: Vec<Entry>,
    raft: Raft,
    marks: Marks,
}

fn entries(runs: &[Run]) -> Vec<Entry> {
    let mut entries = Vec::new();
    for &(term, id, count) in runs {
        for nth in 0..count {
            let data = match nth {
                0 => command::encode(NO_CLIENT, &Command::MarkLeadership { id }).unwrap(),
                _ => Bytes::from(format!("a write of leader {id}")),
            };
            let (term, index) = (Term(term), LogIndex(entries.len() as u64 + 1));
            let (id, payload) = (LogId { term, index }, Payload::Data(data));
            entries.push(Entry { id, payload });
        }
    }
    entries
}

fn member(runs: &[Run], commit: usize) -> Member {
    let entries = entries(runs);
    let config = RaftConfig {
        id: MemberId(1),
        heartbeat_interval: Duration::from_millis(100),
        election_timeout: Duration::from_secs(1),
        promise_max: PROMISE_MAX,
        lease_reads: false,
        seed: 1,
    };
    let recovered = RecoveredState {
        hard_state: HardState {
            term: entries.last().unwrap().id.term,
            commit: LogIndex(commit as u64),
            ..HardState::default()
        },
        entries: entries.clone(),
        ..RecoveredState::default()
    };
    let raft = Raft::new(Instant::default(), config, recovered);
    let mut marks = Marks::new(LogId::default(), Some(&[]));
    marks.update(&raft);
    Member {
        entries,
        raft,
        marks,
    }
}

impl Member {
    fn committed(&self) -> &[Entry] {
        &self.entries[..self.raft.commit().0 as usize]
    }

    fn compare(&self, body: &MessageBody, sender: &Self) -> Comparison {
        let proof = sender.marks.stamp(body);
        (self.marks).compare(&self.raft, body, proof.map_or(Proof::Missing, Proof::Stamp))
    }

    fn append(&self, after: usize) -> MessageBody {
        MessageBody::Append {
            prev: after
                .checked_sub(1)
                .map_or(LogId::default(), |at| self.entries[at].id),
            entries: self.entries[after..].to_vec(),
            commit: self.raft.commit(),
        }
    }

    fn compare_snapshot(&self, sender: &Self) -> Comparison {
        let marks = Vec::from_iter(sender.committed().iter().filter_map(Leadership::of));
        let meta = SnapshotMeta {
            last: sender.raft.commit_id(),
            membership: Membership::default(),
        };
        let body = MessageBody::InstallSnapshot { meta };
        (self.marks).compare(&self.raft, &body, Proof::Snapshot(&marks))
    }
}

/// Branches of one history, with forks in the same term and in different ones, at every commit index.
fn members() -> Vec<Member> {
    let logs: [&[Run]; 7] = [
        &[(2, 20, 5)],
        &[(2, 20, 2), (3, 30, 3)],
        &[(2, 20, 2), (3, 31, 3)],
        &[(2, 20, 3), (3, 32, 2)],
        &[(2, 20, 2), (3, 30, 2), (4, 40, 2)],
        &[(2, 20, 2), (3, 31, 2), (4, 41, 2)],
        &[(2, 20, 1), (5, 50, 2)],
    ];
    let at_each_commit = |runs| (1..=entries(runs).len()).map(move |commit| member(runs, commit));
    logs.into_iter().flat_map(at_each_commit).collect()
}

fn is_diverged(comparison: Comparison) -> bool {
    matches!(comparison, Comparison::Diverged(_))
}

#[test]
fn exactly_the_committed_histories_that_differ_are_found_diverged() {
    let (members, heartbeat) = (members(), MessageBody::Heartbeat(Heartbeat::default()));
    for (own, leader) in (members.iter()).flat_map(|a| members.iter().map(move |b| (a, b))) {
        let differ = (own.committed().iter().zip(leader.committed())).any(|(a, b)| a != b);
        let case = format!("{:?} follows {:?}", own.marks, leader.marks);
        assert_eq!(is_diverged(own.compare_snapshot(leader)), differ, "{case}");
        let whole_log = own.compare(&leader.append(0), leader);
        assert_eq!(is_diverged(whole_log), differ, "{case}");
        // A heartbeat only tells of the leader's latest leadership.
        let is_comparable = own.raft.commit() >= leader.marks.committed().mark.unwrap().at().index;
        let found = is_diverged(own.compare(&heartbeat, leader));
        assert!(found == differ || (differ && !is_comparable), "{case}");
    }
}

#[test]
fn no_append_is_accepted_on_top_of_other_entries() {
    let members = members();
    for (own, leader) in (members.iter()).flat_map(|a| members.iter().map(move |b| (a, b))) {
        for after in 0..leader.entries.len().min(own.entries.len()) {
            let pairs = own.entries.iter().zip(&leader.entries);
            // Raft takes entries with the same term and index, and all before them, for equal.
            let trusted = pairs.clone().rposition(|(a, b)| a.id == b.id);
            let is_deceived = (trusted.filter(|at| *at + 1 >= after))
                .is_some_and(|at| own.entries[..=at] != leader.entries[..=at]);
            let is_rejected =
                after > 0 && own.entries[after - 1].id != leader.entries[after - 1].id;
            let comparison = own.compare(&leader.append(after), leader);
            let case = format!("{:?} follows {:?} after {after}", own.marks, leader.marks);
            if is_deceived && !is_rejected {
                assert_ne!(comparison, Comparison::Consistent, "{case}");
            }
            if let Comparison::ForeignFrom(first) = comparison {
                let at = first.0 as usize - 1;
                assert!(first > own.raft.commit(), "{case}");
                assert_ne!(own.entries.get(at), leader.entries.get(at), "{case}");
            }
        }
    }
}

#[test]
fn a_mark_in_the_place_of_a_compacted_entry_is_not_acknowledged() {
    let (mut own, leader) = (
        member(&[(2, 20, 9)], 9),
        member(&[(2, 20, 2), (3, 30, 1)], 2),
    );
    let (now, last) = (Instant::default(), own.raft.commit());
    while own.raft.take_ready().is_some() {}
    own.raft.on_applied(now, last);
    assert_eq!(own.raft.compact(now, last).index, last);
    assert_eq!(
        own.compare(&leader.append(2), &leader),
        Comparison::Contradicts
    );
}

#[test]
fn a_later_mark_of_the_same_term_contradicts_a_short_history() {
    let own = member(&[(2, 20, 2), (3, 30, 1)], 3);
    let peer = member(&[(2, 20, 5), (3, 31, 1)], 6);
    assert!(own.marks.contradicts(&own.raft, &peer.marks.committed()));
}

#[test]
fn a_leader_without_stamps_is_compared_by_its_terms() {
    let (own, leader) = (
        member(&[(2, 20, 5)], 5),
        member(&[(2, 20, 2), (3, 30, 1)], 3),
    );
    let comparison = (own.marks).compare(&own.raft, &leader.append(2), Proof::Missing);
    assert_eq!(comparison, Comparison::Diverged(leader.raft.commit_id()));
}

#[test]
fn forgotten_marks_prove_nothing() {
    let runs = Vec::from_iter((2..400).map(|term| (term, term, 1)));
    let (old, new) = (member(&runs[..20], 20), member(&runs, runs.len()));
    assert_eq!(new.marks.marks.len(), LEADERSHIPS_MAX);
    let heartbeat = MessageBody::Heartbeat(Heartbeat::default());
    assert_eq!(new.compare(&heartbeat, &old), Comparison::Consistent);
    assert_eq!(new.compare(&old.append(0), &old), Comparison::Consistent);
    let meta = SnapshotMeta {
        last: new.raft.commit_id(),
        membership: Membership::default(),
    };
    let (body, proof) = (
        MessageBody::InstallSnapshot { meta },
        Proof::Snapshot(&new.marks.marks),
    );
    assert_eq!(
        old.marks.compare(&old.raft, &body, proof),
        Comparison::Consistent
    );
}
