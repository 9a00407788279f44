//! Tests of members that join and leave.

use bytes::Bytes;
use raftery_raft::{
    ConfChange, ConfChangeError, LogIndex, MemberId, MessageBody, ProposeError, RecoveredState,
    RoleKind, StepError, Term,
};

use crate::cluster::{A, B, C, Cluster, D, ELECTION_TIMEOUT};
use crate::member::message;

fn add(id: MemberId) -> ConfChange {
    ConfChange::AddLearner {
        id,
        context: Bytes::new(),
    }
}

#[test]
fn a_learner_neither_campaigns_nor_counts_before_promotion() {
    let title = "A member joins as a learner, catches up, is promoted, and counts as a voter from \
                 then on.";
    let mut c = Cluster::new(title, &[A, B]);
    c.run();
    c.elect(A);
    c.propose(A, "x=1");
    c.comment("C is added but hasn't started. It is too far behind to be promoted.");
    c.change(A, add(C)).expect("C is new");
    c.run();
    let behind = ProposeError::InvalidConfChange(ConfChangeError::NotCaughtUp(C));
    assert_eq!(c.change(A, ConfChange::Promote { id: C }), Err(behind));
    c.comment("C starts with an empty disk and catches up.");
    c.start(C, RecoveredState::default());
    c.fire(A);
    assert_eq!(
        (c.status(C).role, c.status(C).commit),
        (RoleKind::Learner, LogIndex(4))
    );

    c.comment("With B isolated, the learner's acknowledgement doesn't commit the write.");
    c.isolate(B);
    c.propose(A, "x=2");
    assert_eq!(c.status(C).last_index, LogIndex(5));
    assert_eq!(c.status(A).commit, LogIndex(4));
    c.comment("Without a leader, the learner doesn't campaign, and its votes don't count.");
    c.isolate(A);
    c.fire(C);
    c.fire(C);
    assert_eq!(
        (c.status(C).role, c.status(C).term),
        (RoleKind::Learner, Term(2))
    );
    c.advance_time(ELECTION_TIMEOUT);
    c.tick(A);
    c.fire(A);
    assert_eq!(c.status(A).role, RoleKind::PreCandidate);
    c.step(message(
        C,
        A,
        3,
        MessageBody::PreVoteResponse { granted: true },
    ))
    .expect("well formed");
    assert_eq!(c.status(A).role, RoleKind::PreCandidate);
    assert_eq!(c.count("-> C  t3 PreVote"), 0);

    c.comment("All members are connected again. C is promoted.");
    c.heal();
    c.advance_time(ELECTION_TIMEOUT);
    c.fire(A);
    assert_eq!(c.status(A).role, RoleKind::Leader);
    c.fire(A);
    c.change(A, ConfChange::Promote { id: C })
        .expect("caught up");
    c.run();
    assert_eq!(c.status(C).role, RoleKind::Follower);
    c.comment("Now A and C are a majority.");
    c.isolate(B);
    c.propose(A, "x=3");
    assert_eq!(c.status(A).commit, c.status(A).last_index);
    c.compare_transcript("learner");
}

#[test]
fn a_removed_leader_steps_down_once_its_removal_is_committed() {
    let title = "A leader removes itself. It leads until the removal is committed, then steps \
                 down.";
    let mut c = Cluster::new(title, &[A, B, C]);
    c.run();
    c.elect(A);
    c.change(A, ConfChange::Remove { id: A })
        .expect("others remain");
    assert_eq!(c.status(A).role, RoleKind::Leader);
    c.run();
    assert_eq!(
        (c.status(A).role, c.status(A).leader),
        (RoleKind::Learner, None)
    );
    for id in [B, C] {
        assert_eq!(c.status(id).membership.voters, [B, C].into());
    }
    c.comment(
        "The removed member never campaigns again. The others refuse its messages and tell it \
           why.",
    );
    c.advance_time(ELECTION_TIMEOUT);
    c.advance_time(ELECTION_TIMEOUT);
    c.fire(A);
    assert_eq!(c.status(A).role, RoleKind::Learner);
    let pre_vote = MessageBody::PreVote {
        last: raftery_raft::LogId::default(),
    };
    assert_eq!(
        c.step(message(A, B, 9, pre_vote)),
        Err(StepError::Removed { from: A })
    );
    c.comment("B and C continue.");
    c.fire(B);
    assert_eq!(c.status(B).role, RoleKind::Leader);
    c.propose(B, "x=1");
    assert_eq!(c.status(C).commit, c.status(B).last_index);
    let back = ProposeError::InvalidConfChange(ConfChangeError::WasRemoved(A));
    assert_eq!(c.change(B, add(A)), Err(back));
    c.compare_transcript("removed_leader");
}

#[test]
fn a_restarted_member_remembers_the_last_committed_change() {
    let mut c = Cluster::new("B restarts without a leader.", &[A, B, C]);
    c.run();
    c.elect(A);
    c.change(A, ConfChange::Remove { id: C }).expect("a voter");
    c.run();
    c.change(A, add(D)).expect("D is new");
    c.run();
    c.isolate(B);
    c.crash(B);
    c.restart(B);
    assert_eq!(c.status(B).membership.voters, [A, B].into());
}

#[test]
fn a_removed_follower_learns_of_it() {
    let title = "A follower is removed. The last append that it gets tells it so.";
    let mut c = Cluster::new(title, &[A, B, C]);
    c.run();
    c.elect(A);
    c.change(A, ConfChange::Remove { id: C })
        .expect("others remain");
    c.run();
    c.fire(A);
    assert_eq!(c.status(C).role, RoleKind::Learner);
    assert!(c.status(C).membership.removed.contains(&C));
    assert_eq!(c.count("-> C  t2 Heartbeat"), 0);
    c.compare_transcript("removed_follower");
}

#[test]
fn membership_changes_wait_for_earlier_ones_and_a_committed_entry() {
    let title = "Membership changes: only one at a time, and none before a new leader has \
                 committed an entry.";
    let mut c = Cluster::new(title, &[A, B, C]);
    c.run();
    for id in [B, C] {
        c.hold_syncs(id);
    }
    c.fire(A);
    c.sync(B);
    c.flush(B);
    c.run();
    assert_eq!(c.status(A).role, RoleKind::Leader);
    assert_eq!(
        c.change(A, add(D)),
        Err(ProposeError::NothingCommittedInTerm)
    );
    c.sync(B);
    c.flush(B);
    c.run();
    c.change(A, add(D)).expect("committed now");
    c.run();
    let index = LogIndex(3);
    let pending = Err(ProposeError::ConfChangePending { index });
    assert_eq!(c.change(A, ConfChange::Remove { id: C }), pending);
    assert_eq!(c.status(A).membership.index, LogIndex(1));
    c.comment("A change takes effect when it is committed. Then the next one is accepted.");
    c.sync(B);
    c.flush(B);
    c.run();
    assert_eq!(c.status(A).membership.index, index);
    c.change(A, ConfChange::Remove { id: C })
        .expect("nothing is pending");
    c.compare_transcript("one_change_at_a_time");
}
