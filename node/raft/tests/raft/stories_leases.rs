//! Tests of promises, leases, and the reads that they allow.

use std::time::Duration;

use raftery_raft::{Instant, LogIndex, MessageBody, PROMISE_MAX, ReadId, RoleKind, Term};

use crate::cluster::{A, B, C, Cluster, ELECTION_TIMEOUT, HEARTBEAT_INTERVAL};
use crate::member::{log_id, message};

/// Returns a cluster with leader A and followers B and C. A has sent one heartbeat round.
fn with_leader(title: &str) -> Cluster {
    let mut c = Cluster::with_promises(title, &[A, B, C]);
    c.run();
    c.elect(A);
    c.comment("The followers answer A's first heartbeat round with promises.");
    c.fire(A);
    c
}

#[test]
fn lease_read_without_a_heartbeat_round() {
    let title = "The promises of a majority give the leader a lease: it serves reads without \
                 asking anyone.";
    let mut c = with_leader(title);
    let beats = c.count("Heartbeat");
    let lease = c.lease(A).expect("A has one");
    assert_eq!(lease, c.now() + ELECTION_TIMEOUT * 99 / 100);
    c.propose(A, "x=1");
    c.comment("A client reads at A, and another one at B, which forwards the read to A.");
    c.read(A, 1);
    c.read(B, 2);
    c.run();
    let index = LogIndex(3);
    assert_eq!(c.served(), [(A, ReadId(1), index), (B, ReadId(2), index)]);
    assert_eq!(c.count("Heartbeat"), beats);
    assert_eq!(c.status(A).lease_until, Some(lease));
    assert_eq!(c.lease(B), None);
    c.compare_transcript("lease_read_without_a_heartbeat_round");
}

#[test]
fn lease_expires_without_answers() {
    let title = "Without answers to its heartbeats, the leader's lease expires before the \
                 promises do, and before another member can lead.";
    let mut c = with_leader(title);
    let until = c.lease(A).expect("A has one");
    let promised = c.now() + ELECTION_TIMEOUT;
    c.isolate(A);
    c.comment("Nobody answers A. It serves reads until its lease expires, and none after that.");
    c.advance_time(until.since(c.now()) - Duration::from_nanos(1));
    c.read(A, 1);
    c.run();
    assert_eq!(c.served(), [(A, ReadId(1), LogIndex(2))]);
    c.advance_time(Duration::from_nanos(1));
    c.read(A, 2);
    c.run();
    assert_eq!(c.served().len(), 1);
    assert!(c.now() < promised && promised <= c.deadline(B));
    c.compare_transcript("lease_expires_without_answers");
}

#[test]
fn a_new_leader_has_no_lease_before_it_has_committed() {
    let mut c = Cluster::with_promises("", &[A, B, C]);
    c.run();
    for id in [B, C] {
        c.hold_syncs(id);
    }
    c.fire(A);
    c.sync(B);
    c.flush(B);
    c.run();
    assert_eq!(c.status(A).role, RoleKind::Leader);
    c.fire(A);
    assert!(c.count("promises 1s") > 0);
    assert_eq!(c.lease(A), None);
    c.sync(B);
    c.flush(B);
    c.run();
    assert!(c.lease(A).is_some());
}

#[test]
fn no_lease_read_after_timeout_now() {
    let title = "A leader that told another member to campaign has no lease for the rest of its \
                 term. The message may arrive at any time, and then the others vote in spite of \
                 their promises.";
    let mut c = with_leader(title);
    c.comment("A starts a transfer to C, but C doesn't get the message.");
    c.cut(A, C);
    c.transfer(A, C).expect("C votes");
    c.run();
    assert_eq!(c.count("TimeoutNow"), 1);
    assert_eq!(c.lease(A), None);
    c.comment("A gives up the transfer and continues to lead. It gets promises, but has no lease.");
    for _ in 0..=ELECTION_TIMEOUT.as_millis() / HEARTBEAT_INTERVAL.as_millis() {
        c.fire(A);
    }
    c.heal();
    c.fire(A);
    assert_eq!(c.status(A).transferee, None);
    assert_eq!(c.lease(A), None);
    c.comment("A read needs a heartbeat round.");
    let beats = c.count("-> B  t2 Heartbeat");
    c.read(A, 1);
    c.run();
    assert_eq!(c.served(), [(A, ReadId(1), LogIndex(2))]);
    assert_eq!(c.count("-> B  t2 Heartbeat"), beats + 1);
    c.comment("Now the message arrives. B has just promised A not to vote, but votes for C.");
    c.step(message(A, C, 2, MessageBody::TimeoutNow))
        .expect("the late message is valid");
    c.isolate(A);
    c.run();
    assert_eq!(
        (c.status(C).role, c.status(C).term),
        (RoleKind::Leader, Term(3))
    );
    c.compare_transcript("no_lease_read_after_timeout_now");
}

#[test]
fn only_the_own_leaders_transfer_overrides_a_promise() {
    let title = "B has promised A not to vote. A candidate claims that another leader told it to \
                 campaign.";
    let mut c = with_leader(title);
    let vote = |transfer| MessageBody::Vote {
        last: log_id(2, 2),
        transfer,
    };
    c.comment(
        "The candidate names itself, then A in a wrong term, then nobody: B ignores it. Then it \
           names A in the right term, and B votes.",
    );
    c.step(message(C, B, 3, vote(Some(C)))).expect("ignored");
    c.step(message(C, B, 4, vote(Some(A)))).expect("ignored");
    c.step(message(C, B, 3, vote(None))).expect("ignored");
    assert_eq!(c.status(B).term, Term(2));
    c.step(message(C, B, 3, vote(Some(A)))).expect("honoured");
    c.flush(B);
    assert_eq!(c.status(B).term, Term(3));
    assert_eq!(c.count("writes #3 t3 vote C"), 1);
    c.compare_transcript("transfer_and_promises");
}

#[test]
fn promise_outlives_the_term() {
    let title = "A promise outlives its term: B learns of a later term and still votes for \
                 nobody.";
    let mut c = with_leader(title);
    let end = c.now() + ELECTION_TIMEOUT;
    c.comment("B learns of term 7 and no longer has a leader.");
    let refusal = MessageBody::PreVoteResponse { granted: false };
    c.step(message(C, B, 7, refusal)).expect("well formed");
    c.flush(B);
    assert_eq!((c.status(B).term, c.status(B).leader), (Term(7), None));
    let vote = MessageBody::Vote {
        last: log_id(9, 6),
        transfer: None,
    };
    let pre_vote = MessageBody::PreVote { last: log_id(9, 6) };
    c.advance_time(end.since(c.now()) - Duration::from_nanos(1));
    for term in [7, 8] {
        c.step(message(C, B, term, vote.clone())).expect("ignored");
        c.step(message(C, B, term, pre_vote.clone()))
            .expect("ignored");
    }
    c.flush(B);
    assert_eq!(c.status(B).term, Term(7));
    assert_eq!(c.count("B -> C  t7 "), 0);
    c.comment("When the promise is over, B votes.");
    c.advance_time(Duration::from_nanos(1));
    c.step(message(C, B, 7, vote)).expect("granted");
    c.flush(B);
    assert_eq!(c.count("t7 vote C"), 1);
    c.compare_transcript("promise_outlives_the_term");
}

#[test]
fn suspended_leader_serves_no_lease_read() {
    let title = "A leader is suspended for longer than its lease. The time that comes with the \
                 next read shows that the lease has expired.";
    let mut c = with_leader(title);
    c.comment("A is suspended. B and C elect another leader, which commits a write.");
    c.isolate(A);
    c.advance_time(ELECTION_TIMEOUT * 2);
    c.fire(B);
    c.propose(B, "x=2");
    c.heal();
    c.comment("A continues, and its first input is a read. It asks the other members.");
    assert_eq!(c.status(A).role, RoleKind::Leader);
    c.read(A, 1);
    c.run();
    assert_eq!(c.served(), []);
    assert_eq!(c.status(A).role, RoleKind::Follower);
    c.compare_transcript("suspended_leader_serves_no_lease_read");
}

#[test]
fn a_transfer_succeeds_once_a_restarted_target_may_campaign() {
    let mut c = with_leader("");
    c.crash(C);
    c.restart(C);
    c.lead_until(A, c.now() + (PROMISE_MAX - 3 * HEARTBEAT_INTERVAL));
    c.transfer(A, C).expect("C votes");
    c.run();
    assert_eq!(c.status(C).role, RoleKind::Follower, "C only listens");
    let given_up = c.now() + ELECTION_TIMEOUT;
    while c.status(A).role == RoleKind::Leader && c.now() < given_up {
        c.fire(A);
    }
    assert_eq!(c.status(A).leader, Some(C));
}

#[test]
fn start_waits_before_voting() {
    let title = "After a start, a member neither campaigns nor votes while its promises from \
                 before the restart may still hold.";
    let mut c = with_leader(title);
    c.comment("B restarts and has forgotten its promise.");
    c.crash(B);
    c.restart(B);
    let end = c.now() + PROMISE_MAX;
    c.run();
    assert!(end <= c.deadline(B));
    let vote = |transfer| MessageBody::Vote {
        last: log_id(2, 2),
        transfer,
    };
    c.advance_time(PROMISE_MAX - Duration::from_nanos(1));
    for transfer in [None, Some(A)] {
        c.step(message(C, B, 3, vote(transfer))).expect("ignored");
    }
    c.step(message(A, B, 2, MessageBody::TimeoutNow))
        .expect("ignored");
    c.flush(B);
    assert_eq!(
        (c.status(B).role, c.status(B).term),
        (RoleKind::Follower, Term(2))
    );
    c.comment("After the wait, B votes.");
    c.advance_time(Duration::from_nanos(1));
    c.step(message(C, B, 3, vote(Some(A)))).expect("granted");
    c.flush(B);
    assert_eq!(c.count("t3 vote C"), 1);
    c.compare_transcript("start_waits_before_voting");
}

#[test]
fn members_that_start_together_dont_campaign_together() {
    let mut c = Cluster::with_promises("", &[A, B, C]);
    c.run();
    let deadlines = [A, B, C].map(|id| c.deadline(id));
    let end = Instant(PROMISE_MAX);
    assert!(
        deadlines
            .iter()
            .all(|at| *at >= end && *at < end + ELECTION_TIMEOUT)
    );
    assert!(deadlines[0] != deadlines[1] && deadlines[1] != deadlines[2]);
}

#[test]
fn the_only_voter_does_not_wait_and_has_an_endless_lease() {
    let mut c = Cluster::with_promises("", &[A]);
    c.run();
    assert_eq!(c.deadline(A), Instant::default());
    c.elect(A);
    assert_eq!(c.lease(A), Some(Instant(Duration::MAX)));
    c.advance_time(ELECTION_TIMEOUT * 1000);
    c.read(A, 1);
    c.run();
    assert_eq!(c.served(), [(A, ReadId(1), LogIndex(2))]);
}

#[test]
fn promises_do_not_delay_the_replacement_of_a_leader() {
    let mut c = with_leader("");
    c.crash(A);
    let heard = c.now();
    for id in [B, C] {
        assert!(
            c.deadline(id) >= heard + ELECTION_TIMEOUT
                && c.deadline(id) < heard + ELECTION_TIMEOUT * 2
        );
    }
    let first = if c.deadline(B) < c.deadline(C) { B } else { C };
    c.fire(first);
    assert_eq!(c.status(first).role, RoleKind::Leader);
}
