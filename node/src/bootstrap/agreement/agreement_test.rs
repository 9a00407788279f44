use super::*;

const START: Duration = Duration::ZERO;

/// Returns the node at place 0, with incarnation 1.
fn node(size: usize) -> Agreement {
    let stance = Stance::Voting(Vote::default());
    Agreement::new(START, Plan::of_size("t", size), 0, 1, stance)
}

fn blank(incarnation: u64, stance: &Stance) -> Answer {
    Answer::Blank {
        incarnation,
        stance: stance.clone(),
    }
}

fn fresh(incarnation: u64) -> Answer {
    blank(incarnation, &Stance::Voting(Vote::default()))
}

fn member(cluster_id: u64, bound: Option<u64>) -> Answer {
    Answer::Member {
        incarnation: 2,
        cluster_id,
        founders: None,
        bound,
    }
}

/// Lets the disk at `place` promise, and then accept, whatever the node asks for.
fn agree(node: &mut Agreement, now: Duration, place: usize, incarnation: u64) {
    node.on_answer(now, place, fresh(incarnation));
    for _ in 0..2 {
        node.on_answer(now, place, blank(incarnation, node.stance()));
    }
}

fn founds(disks: &[u64]) -> Stance {
    Stance::Founds(Founders::of(disks))
}

#[test]
fn a_node_that_is_alone_founds_at_once() {
    assert_eq!(*node(1).stance(), founds(&[1]));
}

#[test]
fn all_members_found_without_any_wait() {
    let mut node = node(3);
    node.on_answer(START, 2, fresh(3));
    agree(&mut node, START, 1, 2);
    assert_eq!(*node.stance(), founds(&[1, 2, 3]));
}

#[test]
fn a_majority_founds_after_its_wait_and_a_minority_never() {
    let mut node = node(3);
    let met = WAIT_FOR_ALL * 100;
    node.on_answer(met, 1, Answer::None);
    agree(&mut node, met, 1, 2);
    agree(&mut node, met + WAIT_FOR_ALL / 2, 1, 2);
    assert_eq!(*node.stance(), Stance::Voting(Vote::default()));
    agree(&mut node, met + WAIT_FOR_ALL, 1, 2);
    assert_eq!(*node.stance(), founds(&[1, 2, 0]));
}

#[test]
fn a_peer_with_data_holds_the_majority_until_it_has_none() {
    let without_data = Answer::OtherPlan { has_data: false };
    for (release, disks) in [(fresh(3), [1, 2, 3]), (without_data, [1, 2, 0])] {
        let mut node = node(3);
        node.on_answer(START, 2, Answer::OtherPlan { has_data: true });
        for round in 0..4 {
            agree(&mut node, WAIT_FOR_ALL * round, 1, 2);
            node.on_answer(WAIT_FOR_ALL * round, 2, Answer::None);
        }
        assert_eq!(*node.stance(), Stance::Voting(Vote::default()));
        node.on_answer(WAIT_FOR_ALL * 4, 2, release);
        agree(&mut node, WAIT_FOR_ALL * 5, 1, 2);
        assert_eq!(*node.stance(), founds(&disks));
    }
}

#[test]
fn a_node_that_is_held_joins_the_cluster_with_the_data() {
    let mut node = node(3);
    node.on_answer(START, 2, Answer::OtherPlan { has_data: true });
    assert_eq!(node.on_answer(START, 1, member(7, None)), Next::Join);
}

#[test]
fn a_new_ballot_repeats_the_latest_proposal_of_its_quorum() {
    let ballot = |round, place| Ballot {
        round,
        place,
        incarnation: place as u64 + 1,
    };
    let vote = |promised, round, disks: &[u64]| {
        let (ballot, founders) = (ballot(round, 1), Founders::of(disks));
        let accepted = Some(Proposal { ballot, founders });
        Stance::Voting(Vote { promised, accepted })
    };
    let own = ballot(9, 0);
    let disks = [[1, 2, 3, 4, 0], [1, 2, 3, 0, 5], [1, 2, 0, 4, 5]];
    for latest in 0..3 {
        let stance = |at: usize| {
            vote(
                own,
                if at == latest { 8 } else { at as u64 + 1 },
                &disks[at],
            )
        };
        let mut node = Agreement::new(START, Plan::of_size("t", 5), 0, 1, stance(0));
        node.on_answer(START, 1, blank(2, &stance(1)));
        node.on_answer(START, 2, blank(3, &stance(2)));
        node.on_answer(WAIT_FOR_ALL, 3, Answer::None);
        let accepted = Some(Proposal {
            ballot: own,
            founders: Founders::of(&disks[latest]),
        });
        let promised = own;
        assert_eq!(*node.stance(), Stance::Voting(Vote { promised, accepted }));
    }
}

#[test]
fn a_copy_of_a_disk_does_not_count() {
    let mut node = node(3);
    for now in [START, WAIT_FOR_ALL] {
        agree(&mut node, now, 1, 1);
    }
    assert_eq!(*node.stance(), Stance::Voting(Vote::default()));
}

#[test]
fn a_node_that_has_reached_a_cluster_founds_no_other() {
    let gives_up = Next::GiveUp { cluster_id: 7 };
    for (bound, next) in [
        (None, Next::Join),
        (Some(1), Next::Join),
        (Some(9), gives_up),
    ] {
        let mut node = node(3);
        assert_eq!(node.on_answer(START, 1, member(7, bound)), next);
        node.on_answer(START, 2, fresh(3));
        agree(&mut node, WAIT_FOR_ALL, 1, 4);
        node.on_answer(WAIT_FOR_ALL, 1, blank(4, &founds(&[1, 4, 3])));
        assert_eq!(*node.stance(), Stance::Reached(7));
    }
}

#[test]
fn a_founder_recognises_the_cluster_of_an_earlier_release() {
    let cluster_id = Plan::of_size("t", 3).cluster_id(&Founders::of(&[1, 2, 3]));
    let mut node = node(3);
    node.on_answer(START, 2, blank(3, &Stance::Voting(Vote::default())));
    node.on_answer(START, 1, member(cluster_id, Some(1)));
    assert_eq!(*node.stance(), founds(&[1, 2, 3]));
}
