//! Tests of joint configurations (§4.3), in which several voters change at once.

use bytes::Bytes;
use raftery_raft::{
    ConfChange, ConfChangeError, LogId, LogIndex, MemberChange, MemberId, ProposeError,
    RecoveredState, RoleKind, Term, TransferError,
};

use crate::cluster::{A, B, C, Cluster, D, E, ELECTION_TIMEOUT};

fn change(changes: Vec<MemberChange>) -> ConfChange {
    ConfChange::Change { changes }
}

fn remove(id: MemberId) -> MemberChange {
    MemberChange::Remove { id }
}

fn demote(id: MemberId) -> MemberChange {
    MemberChange::Demote { id }
}

fn promote(id: MemberId) -> MemberChange {
    MemberChange::Promote { id }
}

/// Returns a cluster with leader A, followers B and C, and learners D and E, which have caught up.
fn with_two_learners(title: &str) -> Cluster {
    let mut c = Cluster::new(title, &[A, B, C]);
    c.run();
    c.elect(A);
    c.comment("D and E join as learners, both by one entry.");
    let add = |id| MemberChange::AddLearner {
        id,
        context: Bytes::new(),
    };
    c.change(A, change(vec![add(D), add(E)]))
        .expect("both are new");
    c.run();
    assert!(!c.status(A).membership.is_joint());
    for id in [D, E] {
        c.start(id, RecoveredState::default());
    }
    c.fire(A);
    assert_eq!(c.status(E).commit, LogIndex(3));
    c
}

#[test]
fn joint_change_swaps_voters() {
    let title = "One change replaces a voter by two learners, through a joint configuration that \
                 the leader ends by itself.";
    let mut c = with_two_learners(title);
    c.comment(
        "A change that replaces two of three voters is refused, since the third one couldn't \
           continue alone.",
    );
    let too_many = change(vec![remove(B), demote(C), promote(D), promote(E)]);
    let refused = ConfChangeError::TooManyVotersLost { lose: 2, voters: 3 };
    let refused = ProposeError::InvalidConfChange(refused);
    assert_eq!(c.change(A, too_many), Err(refused));
    let swap = change(vec![remove(C), promote(D), promote(E)]);
    c.comment("A change that replaces only one voter is accepted.");
    c.change(A, swap).expect("caught up");
    c.run();
    for id in [A, B, D, E] {
        let membership = c.status(id).membership;
        assert_eq!(membership.voters, [A, B, D, E].into());
        assert_eq!(membership.removed, [C].into());
        assert!(!membership.is_joint());
    }
    assert_eq!(
        c.count("proposes a membership change: yes"),
        2,
        "the leader ends the joint configuration by itself"
    );
    c.comment("The removed member knows that it was removed.");
    assert_eq!(c.status(C).role, RoleKind::Learner);
    assert!(c.status(C).membership.removed.contains(&C));
    c.comment("The cluster still accepts writes.");
    c.propose(A, "x=1");
    assert_eq!(c.status(E).commit, c.status(A).last_index);
    c.compare_transcript("joint_change_swaps_voters");
}

#[test]
fn joint_quorum_needs_old_and_new_voters() {
    let title = "In a joint configuration, a majority of the new voters alone can't commit \
                 entries, elect a leader or confirm a read. A majority of the old voters is \
                 needed, too.";
    let mut c = with_two_learners(title);
    for id in [B, C, D, E] {
        c.hold_syncs(id);
    }
    let swap = change(vec![remove(C), promote(D), promote(E)]);
    c.change(A, swap).expect("caught up");
    c.run();
    c.comment("The old voters commit the change. The configuration is joint now.");
    for id in [B, C] {
        c.sync(id);
        c.flush(id);
    }
    c.run();
    let joint = c.status(A).membership;
    assert_eq!(joint.voters, [A, B, D, E].into());
    assert_eq!(joint.outgoing, [A, B, C].into());
    c.comment(
        "Only the disks of D and E still work. The entry that ends the joint configuration \
           isn't committed.",
    );
    for id in [D, E, D, E] {
        if c.has_unsynced(id) {
            c.sync(id);
        }
        c.flush(id);
    }
    c.run();
    for id in [D, E] {
        while c.has_unsynced(id) {
            c.sync(id);
            c.flush(id);
        }
    }
    c.run();
    assert_eq!(c.status(A).last_index, LogIndex(5));
    assert_eq!(c.status(A).commit, LogIndex(4));
    c.comment(
        "Other changes are refused meanwhile, and only a new voter can take over leadership.",
    );
    let pending = ProposeError::ConfChangePending { index: LogIndex(5) };
    assert_eq!(c.change(A, change(vec![demote(C)])), Err(pending));
    assert_eq!(c.transfer(A, C), Err(TransferError::NotVoter(C)));
    c.comment("With B and C isolated, A, D and E can't confirm a read.");
    c.cut(A, B);
    c.cut(A, C);
    c.read(A, 1);
    c.run();
    assert_eq!(c.served(), []);
    c.comment("A steps down, because it doesn't hear the old voters. It isn't elected again.");
    let before = c.now();
    while c.now() < before + ELECTION_TIMEOUT {
        c.fire(A);
    }
    assert_ne!(c.status(A).role, RoleKind::Leader);
    c.advance_time(ELECTION_TIMEOUT * 2);
    c.fire(A);
    assert_ne!(c.status(A).role, RoleKind::Leader);
    assert_eq!(c.status(A).commit, LogIndex(4));
    c.compare_transcript("joint_quorum_needs_old_and_new_voters");
}

#[test]
fn joint_leader_fails_before_ending_the_joint_configuration() {
    let title = "The leader crashes while the configuration is joint. The next leader ends the \
                 joint configuration.";
    let mut c = with_two_learners(title);
    for id in [A, B, C, D, E] {
        c.hold_syncs(id);
    }
    let swap = change(vec![remove(A), promote(D), promote(E)]);
    c.change(A, swap).expect("caught up");
    c.run();
    c.comment(
        "B, C, D and E have stored the change, and it is committed. A crashes before the entry \
         that ends the joint configuration is replicated.",
    );
    c.isolate(A);
    for id in [B, C, D, E] {
        while c.has_unsynced(id) {
            c.sync(id);
            c.flush(id);
        }
    }
    c.heal();
    c.crash(A);
    c.run();
    for id in [B, C, D, E] {
        c.release_syncs(id);
    }
    c.comment(
        "D doesn't know yet that the change is committed, so it doesn't consider itself a \
           voter. B campaigns.",
    );
    c.advance_time(ELECTION_TIMEOUT);
    c.advance_time(ELECTION_TIMEOUT);
    c.fire(B);
    assert_eq!(
        (c.status(B).role, c.status(B).term),
        (RoleKind::Leader, Term(3))
    );
    for id in [B, C, D, E] {
        let membership = c.status(id).membership;
        assert_eq!(membership.voters, [B, C, D, E].into());
        assert_eq!(membership.removed, [A].into());
        assert!(!membership.is_joint());
    }
    c.compare_transcript("joint_leader_fails_before_ending_the_joint_configuration");
}

#[test]
fn leader_that_is_no_new_voter_steps_down() {
    let title = "A leader demotes itself and promotes another member in one change. It leads \
                 until the joint configuration ends, then steps down.";
    let mut c = with_two_learners(title);
    let out = change(vec![demote(A), promote(D)]);
    c.change(A, out).expect("caught up");
    assert_eq!(c.status(A).role, RoleKind::Leader);
    c.run();
    assert_eq!(
        (c.status(A).role, c.status(A).leader),
        (RoleKind::Learner, None)
    );
    c.comment("B, C and D continue, and A receives entries as a learner.");
    c.advance_time(ELECTION_TIMEOUT);
    c.advance_time(ELECTION_TIMEOUT);
    c.fire(B);
    assert_eq!(c.status(B).role, RoleKind::Leader);
    let membership = c.status(B).membership;
    assert_eq!(membership.voters, [B, C, D].into());
    assert_eq!(membership.learners, [A, E].into());
    c.fire(B);
    assert_eq!(c.status(A).commit, c.status(B).commit);
    c.compare_transcript("leader_that_is_no_new_voter_steps_down");
}

#[test]
fn a_lagging_learner_is_not_promoted_with_others() {
    let mut c = with_two_learners("");
    c.isolate(E);
    for write in ["x=1", "x=2", "x=3", "x=4"] {
        c.propose(A, write);
    }
    let behind = ProposeError::InvalidConfChange(ConfChangeError::NotCaughtUp(E));
    let both = change(vec![promote(D), promote(E)]);
    assert_eq!(c.change(A, both), Err(behind));
}

#[test]
fn the_joint_configuration_lasts_until_a_transfer_ends() {
    let mut c = with_two_learners("");
    let id = c
        .change(A, change(vec![remove(B), promote(D)]))
        .expect("caught up");
    assert_eq!(
        id,
        LogId {
            term: Term(2),
            index: LogIndex(4)
        }
    );
    c.transfer(A, C).expect("C votes in both halves");
    c.run();
    assert_eq!(c.status(C).role, RoleKind::Leader);
    assert!(
        !c.status(C).membership.is_joint(),
        "the next leader ended the joint configuration"
    );
    assert_eq!(c.status(C).membership.voters, [A, C, D].into());
    assert_eq!(c.count("A -> C  t2 Append after 4/2 [5/2 leave joint]"), 0);
}
