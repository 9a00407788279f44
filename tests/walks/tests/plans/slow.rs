use std::time::Duration;

use raftery_plan::{FailSlow, FailSlowVeto};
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
    assert_eq!(steps(&mut model, 60), "");
    for best in [1, 2] {
        let plan = plan_with(&model, |observed| {
            let mut members = identity(observed, 0).members.iter_mut();
            members
                .find(|member| Some(member.id) == model.member_at(best))
                .unwrap()
                .score = 900;
        });
        assert!(
            plan.summary.contains("fast score 100, score -600"),
            "{plan}"
        );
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
