//! Tests of elections and leadership transfers in a cluster.

use std::time::Duration;

use raftery_raft::{LogIndex, ProposeError, RecoveredState, RoleKind, Term};

use crate::cluster::{A, B, C, Cluster, D, E, ELECTION_TIMEOUT, bootstrapped};
use crate::member::data;

#[test]
fn three_initial_members_elect_a_leader_that_commits() {
    let mut c = Cluster::new(
        "Three initial members elect a leader, which commits a write.",
        &[A, B, C],
    );
    c.comment("All start as followers.");
    c.run();
    c.comment("A's timer fires first.");
    c.fire(A);
    c.comment("A client writes.");
    c.propose(A, "x=1");
    assert!(c.status(A).has_committed_in_term);
    for id in [A, B, C] {
        assert_eq!(c.status(id).commit, LogIndex(3));
        assert_eq!(c.status(id).leader, Some(A));
    }
    c.comment("Time passes: heartbeats.");
    c.fire(A);
    c.compare_transcript("election");
}

#[test]
fn prevote_and_check_quorum_limit_the_effect_of_a_partition() {
    let title = "PreVote and CheckQuorum: a member that comes back doesn't disturb the others, \
                 and a leader without a quorum steps down.";
    let mut c = Cluster::new(title, &[A, B, C]);
    c.run();
    c.elect(A);

    c.comment("C is isolated. Its PreVotes get no answer, so its term doesn't change.");
    c.isolate(C);
    c.lead_until(A, c.deadline(C));
    c.tick(C);
    c.run();
    assert_eq!(
        (c.status(C).role, c.status(C).term),
        (RoleKind::PreCandidate, Term(2))
    );
    c.comment(
        "C is back and sends PreVotes again before a heartbeat reaches it. B hears the leader \
           and doesn't answer.",
    );
    c.lead_until(A, c.deadline(C));
    c.heal();
    c.tick(C);
    c.run();
    assert_eq!(
        (c.status(A).role, c.status(A).term),
        (RoleKind::Leader, Term(2))
    );
    assert_eq!(c.count("C  t3 PreVote: "), 0);
    c.comment("C follows A again after the next heartbeat.");
    c.fire(A);
    assert_eq!(c.status(C).leader, Some(A));

    c.comment("Now the leader itself is isolated. It steps down after an election timeout.");
    c.isolate(A);
    c.advance_time(ELECTION_TIMEOUT);
    c.tick(A);
    c.run();
    assert_eq!(
        (c.status(A).role, c.status(A).leader),
        (RoleKind::Follower, None)
    );
    c.comment("B and C no longer hear a leader and elect a new one.");
    c.fire(B);
    assert_eq!(
        (c.status(B).role, c.status(B).term),
        (RoleKind::Leader, Term(3))
    );
    c.comment("A is back and follows the new leader.");
    c.heal();
    c.fire(B);
    assert_eq!(c.status(A).leader, Some(B));
    c.compare_transcript("prevote_check_quorum");
}

#[test]
fn a_member_with_a_later_term_rejoins() {
    let title = "A member has a later term than the leader. The leader learns of this term, and a \
                 new election brings the member back into the cluster.";
    let mut c = Cluster::new(title, &[A, B, C]);
    c.run();
    c.elect(A);
    c.comment("C restarts with term 5 on its disk, which the others don't know.");
    c.crash(C);
    let mut disk = bootstrapped(&[A, B, C]);
    disk.hard_state.term = Term(5);
    c.start(C, disk);
    c.fire(A);
    assert_eq!(
        (c.status(A).role, c.status(A).term),
        (RoleKind::Follower, Term(5))
    );
    c.advance_time(ELECTION_TIMEOUT);
    c.fire(A);
    assert_eq!(
        (c.status(A).role, c.status(A).term),
        (RoleKind::Leader, Term(6))
    );
    assert_eq!(c.status(C).leader, Some(A));
    c.compare_transcript("stuck_member_freed");
}

#[test]
fn transfer_to_lagging_follower_waits_until_it_has_caught_up() {
    let title = "Leadership transfer to a follower that is behind. The leader refuses proposals, \
                 brings the target up to date, then tells it to campaign.";
    let mut c = Cluster::new(title, &[A, B, C]);
    c.run();
    c.elect(A);
    c.comment("C misses two writes.");
    c.isolate(C);
    c.propose(A, "x=1");
    c.propose(A, "x=2");
    c.heal();
    c.comment("A starts a transfer to C. C isn't told to campaign yet.");
    c.transfer(A, C).expect("C votes");
    c.run();
    assert_eq!(c.status(A).transferee, Some(C));
    assert_eq!(
        c.try_propose(A, "x=3"),
        Err(ProposeError::Transferring { to: C })
    );
    assert_eq!(c.count("TimeoutNow"), 0);
    c.comment("A heartbeat shows that C lacks entries.");
    c.fire(A);
    assert_eq!(
        (c.status(C).role, c.status(C).term),
        (RoleKind::Leader, Term(3))
    );
    assert_eq!(c.status(A).leader, Some(C));
    assert_eq!(c.count("asked by A"), 2);
    c.compare_transcript("transfer_to_lagging_follower");
}

#[test]
fn an_unsuccessful_transfer_ends_after_an_election_timeout() {
    let title = "A leadership transfer to an unreachable member is given up.";
    let mut c = Cluster::new(title, &[A, B, C]);
    c.run();
    c.elect(A);
    c.isolate(C);
    c.propose(A, "x=1");
    c.transfer(A, C).expect("C votes");
    c.run();
    let given_up = c.now() + ELECTION_TIMEOUT;
    while c.now() < given_up {
        assert_eq!(
            c.try_propose(A, "x=2"),
            Err(ProposeError::Transferring { to: C })
        );
        c.fire(A);
    }
    assert_eq!(c.status(A).transferee, None);
    c.propose(A, "x=2");
    assert_eq!(c.status(B).commit, LogIndex(4));
    c.compare_transcript("transfer_given_up");
}

#[test]
fn a_suspended_leader_steps_down_first() {
    let mut c = Cluster::new("", &[A, B, C]);
    c.run();
    c.elect(A);
    c.advance_time(Duration::from_secs(60));
    c.tick(A);
    assert_eq!(
        c.try_propose(A, "x"),
        Err(ProposeError::NotLeader { leader: None })
    );
}

#[test]
fn figure_8_a_majority_does_not_protect_entries_of_earlier_terms() {
    // Figure 8 of the Raft paper, figure 3.7 of the thesis. The test starts between (b) and (c).
    let title = "Figure 8: an entry of term 2 is durable on a majority. The leader of term 4 must \
                 not commit it, because a later leader may overwrite it.";
    let members = [A, B, C, D, E];
    let mut c = Cluster::new(title, &members);
    let disk = |term: u64, entries: &[(u64, u64)]| -> RecoveredState {
        let mut disk = bootstrapped(&members);
        disk.hard_state.term = Term(term);
        let more = entries.iter().map(|(index, term)| data(*index, *term));
        disk.entries.extend(more);
        disk
    };
    for id in [A, B, C] {
        c.start(id, disk(3, &[(2, 2)]));
    }
    c.start(D, disk(3, &[]));
    c.start(E, disk(3, &[(2, 3)]));
    c.run();
    c.comment("(c) A, B and C have entry 2 of term 2. D and E are unreachable. A leads in term 4.");
    c.isolate(D);
    c.isolate(E);
    c.crash(D);
    c.crash(E);
    for id in [A, B, C] {
        c.hold_syncs(id);
    }
    c.fire(A);
    for id in [A, B, C] {
        c.sync(id);
        c.run();
    }
    assert_eq!(c.status(A).role, RoleKind::Leader);
    assert_eq!(c.status(A).commit, LogIndex(1));
    c.comment("All three crash before entry 3, of term 4, is durable anywhere. A stays down.");
    for id in [A, B, C] {
        c.crash(id);
    }
    c.heal();
    for id in [B, C, D, E] {
        c.restart(id);
    }
    c.run();
    c.comment(
        "(d) E, whose entry 2 is of term 3, wins the election and overwrites entry 2 of the \
           others.",
    );
    c.fire(E);
    if c.status(E).role != RoleKind::Leader {
        c.comment("That only told E the current term. It campaigns again.");
        c.fire(E);
    }
    assert_eq!(c.status(E).role, RoleKind::Leader);
    assert_eq!(c.status(B).commit, LogIndex(3));
    assert_eq!(c.count("2/2 x] commit"), 0);
    assert_eq!(c.count("applies [2/2"), 0);
    c.compare_transcript("figure_8");
}

#[test]
fn commits_only_entries_of_its_own_term() {
    use crate::member::{at, log_id, message};
    use raftery_raft::{MessageBody, PersistSeq, Raft};

    // A leads term 4. Its log has entry 2 of term 2, and its own first entry is 3.
    let mut disk = bootstrapped(&[A, B, C]);
    disk.hard_state.term = Term(3);
    disk.entries.push(data(2, 2));
    let mut raft = Raft::new(at(0), crate::cluster::config(A), disk);
    let due = raft.next_deadline();
    raft.tick(due);
    raft.step(
        due,
        message(B, A, 4, MessageBody::PreVoteResponse { granted: true }),
    )
    .expect("ok");
    raft.take_ready();
    raft.on_persisted(due, PersistSeq(1));
    raft.step(
        due,
        message(B, A, 4, MessageBody::VoteResponse { granted: true }),
    )
    .expect("ok");
    raft.take_ready();
    raft.on_persisted(due, PersistSeq(2));
    assert_eq!(raft.status().role, RoleKind::Leader);
    for id in [B, C] {
        let matched = LogIndex(2);
        raft.step(
            due,
            message(id, A, 4, MessageBody::AppendAccepted { matched }),
        )
        .expect("ok");
        assert_eq!(
            raft.status().commit,
            LogIndex(1),
            "all members have entry 2 of term 2, but it must not be committed yet"
        );
    }
    let matched = LogIndex(3);
    raft.step(
        due,
        message(B, A, 4, MessageBody::AppendAccepted { matched }),
    )
    .expect("ok");
    assert_eq!(raft.status().commit, LogIndex(3));
    let given = raft.take_ready().expect("committed").committed;
    assert_eq!(given.last().expect("entries").id, log_id(3, 4));
}
