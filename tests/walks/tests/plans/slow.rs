use std::time::Duration;

use raftery_plan::{FailSlow, FailSlowVeto, Step};
use raftery_walks::{Flaw, Model};

use crate::{assert_steady, disks, identity, plan_with, run_until, steps};

fn with_slow(ordinal: u32, policy: FailSlow) -> Model {
    let mut model = Model::founded(3);
    model.spec.fail_slow = policy;
    model.set_flaw(ordinal, Some(Flaw::Slow));
    model
}

type Change = fn(&mut Model);

#[test]
fn a_slow_leader_gets_a_minute_to_hand_over() {
    let mut model = with_slow(0, FailSlow::Transfer);
    // It takes 15 s to see that its score does not rise.
    assert_eq!(steps(&mut model, 15 + 60), "");
    for best in [1, 2] {
        let plan = plan_with(&model, |observed| {
            let mut members = identity(observed, 0).members.iter_mut();
            members
                .find(|member| Some(member.id) == model.member_at(best))
                .unwrap()
                .score = 900;
        });
        assert!(plan.summary.contains("Slowness 100, Score -600"), "{plan}");
        assert_eq!(plan.step.unwrap().ordinal(), Some(best));
    }
    assert_eq!(steps(&mut model, 600), "Transfer");
}

#[test]
fn the_plan_says_why_a_slow_member_stays() {
    let cases: [(u32, Change, &str); 7] = [
        (
            0,
            |model| model.spec.fail_slow = FailSlow::Observe,
            "is Observe",
        ),
        (
            0,
            |model| model.spec.fail_slow_veto = FailSlowVeto::parse("demo-0"),
            "veto-fail-slow",
        ),
        (
            0,
            |model| (1..3).for_each(|at| model.set_flaw(at, Some(Flaw::Slow))),
            "too many members",
        ),
        (
            1,
            |model| model.spec.fail_slow = FailSlow::Transfer,
            "is not Replace",
        ),
        (
            1,
            |model| model.spec.replacements_per_hour_max = 0,
            "maxReplacementsPerHour",
        ),
        (
            1,
            |model| model.raft.judged_ago = Duration::from_secs(20),
            "up to date",
        ),
        (1, |model| model.raft.term += 1, "up to date"),
    ];
    for (ordinal, change, words) in cases {
        let mut model = with_slow(ordinal, FailSlow::Replace);
        change(&mut model);
        assert_eq!(steps(&mut model, 110), "", "{words}");
        assert!(model.plan().summary.contains(words), "{}", model.plan());
    }
}

#[test]
fn a_slow_member_is_replaced_without_losing_a_voter() {
    for ordinal in [0, 1] {
        let mut model = with_slow(ordinal, FailSlow::Replace);
        for _ in 0..300 {
            model.turn();
            assert!(model.voters().filter(|id| model.is_live(*id)).count() >= 3);
        }
        assert_steady(&model);
        assert_eq!(
            (model.claims[&ordinal].flaw, model.notes.replacements.len()),
            (None, 1)
        );
    }
}

#[test]
fn a_replacement_is_cancelled_when_its_reason_disappears() {
    let changes: [Change; 3] = [
        |model| model.set_flaw(1, None),
        |model| model.spec.fail_slow_veto = FailSlowVeto::All,
        |model| model.spec.fail_slow = FailSlow::Transfer,
    ];
    for change in changes {
        for step in ["AddLearner", "MarkClaim", "AssignIdentity", "Swap"] {
            let mut model = with_slow(1, FailSlow::Replace);
            let before = disks(&model);
            run_until(&mut model, step);
            change(&mut model);
            model.run(30);
            assert_steady(&model);
            assert_eq!(disks(&model), before);
        }
    }
}

#[test]
fn a_swap_needs_reliable_scores_and_well_voters() {
    let changes: [Change; 2] = [|model| model.raft.term += 1, |model| model.freeze(2)];
    for change in changes {
        let mut model = with_slow(1, FailSlow::Replace);
        run_until(&mut model, "Swap");
        change(&mut model);
        assert_eq!(steps(&mut model, 20), "");
    }
}

#[test]
fn a_replacement_without_room_blocks_no_rollout() {
    let mut model = with_slow(1, FailSlow::Replace);
    model.machines.truncate(3);
    model.run(100);
    model.set_template("t2");
    model.run(200);
    assert!(model.plan().is_rolled_out, "{}", model.plan());
}

#[test]
fn absence_and_distance_make_no_member_slow() {
    for is_distant in [false, true] {
        let mut model = Model::founded(3);
        model.spec.fail_slow = FailSlow::Replace;
        model.claims.get_mut(&1).unwrap().is_distant = is_distant;
        model.start_time = Duration::from_secs(100);
        for _ in 0..3 {
            model.delete_pod(1);
            for _ in 0..700 {
                assert_eq!(model.turn().step, None);
                let slowness = model.notes.members[1].slowness;
                assert_eq!((slowness.since, slowness.history()), (None, None));
            }
        }
    }
}

#[test]
fn two_outages_make_no_member_slow() {
    let mut model = Model::founded(3);
    model.spec.fail_slow = FailSlow::Replace;
    model.spec.unresponsive_after = Duration::from_secs(600);
    model.run(200);
    for _ in 0..2 {
        for (is_frozen, turns) in [(true, 100), (false, 10)] {
            model.set_frozen(1, is_frozen);
            for _ in 0..turns {
                assert_eq!(model.turn().step, None);
                assert_eq!(model.notes.members[1].slowness.since, None);
            }
        }
    }
}

#[test]
fn a_slow_member_stays_if_its_successor_is_slow() {
    let mut model = with_slow(1, FailSlow::Replace);
    let before = disks(&model);
    run_until(&mut model, "AddLearner");
    model.set_flaw(3, Some(Flaw::Slow));
    let plan = run_until(&mut model, "CancelReplacement");
    assert!(
        plan.summary.contains("a new member was slow, too"),
        "{plan}"
    );
    model.run(600);
    assert_steady(&model);
    assert_eq!(disks(&model), before);

    model.pass(6 * 3600);
    run_until(&mut model, "AddLearner");
    model.claims.get_mut(&3).unwrap().is_distant = true;
    run_until(&mut model, "Swap");
}

#[test]
fn leadership_goes_to_a_distant_member_last() {
    let mut model = Model::founded(3);
    model.raft.leader = model.member_at(2);
    model.claims.get_mut(&0).unwrap().is_distant = true;
    model.edit(|spec| spec.replicas = 1);
    let step = run_until(&mut model, "Transfer").step;
    assert!(
        matches!(
            step,
            Some(Step::Transfer {
                ordinal: 1,
                is_requested: false,
                ..
            })
        ),
        "{step:?}"
    );
    model.run(60);
    assert_steady(&model);
}
