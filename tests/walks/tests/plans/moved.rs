use raftery_plan::{Notes, Obstacle, Step};
use raftery_walks::{Flaw, Model};

use crate::{JOIN, assert_stalled, assert_steady, identity, plan_with, run_until, steps};

/// Returns a restored cluster of three, in which the volume at ordinal 2 is the newest.
fn restored() -> Model {
    let earlier = Model::founded(3);
    let mut model = earlier.clone();
    model.run(10);
    model.restore_elsewhere(&earlier, &[0, 1]);
    model.notes = Notes::default();
    model
}

#[test]
fn the_newest_copy_continues_and_the_others_go_one_by_one() {
    let mut model = restored();
    let newest = model.member_at(2);
    let rejoin = format!("DeleteClaim DeletePod {JOIN}");
    assert_eq!(steps(&mut model, 100), format!("Recover {rejoin} {rejoin}"));
    assert_steady(&model);
    assert_eq!(model.member_at(2), newest);
}

#[test]
fn a_higher_term_counts_more_than_a_longer_log() {
    let mut model = restored();
    run_until(&mut model, "Recover");
    let plan = plan_with(&model, |observed| {
        identity(observed, 1).last_entry = (7, 1);
    });
    assert!(matches!(plan.step, Some(Step::Recover { ordinal: 1, .. })));
}

#[test]
fn a_copy_that_does_not_answer_is_awaited() {
    let mut model = restored();
    model.set_flaw(2, Some(Flaw::Unmountable));
    assert_eq!(steps(&mut model, 3600), "");
    let delete = "delete pvc/data-demo-2 pod/demo-2";
    assert_stalled(&model, Obstacle::VolumeUnavailable, "origin", delete);
    model.delete_claim(2);
    model.delete_pod(2);
    model.run(200);
    assert_steady(&model);
}

#[test]
fn a_recovery_survives_the_loss_of_the_status() {
    for kind in ["Recover", "DeleteClaim", "AddLearner", "Promote"] {
        let mut model = restored();
        run_until(&mut model, kind);
        model.turn();
        model.notes = Notes::default();
        assert!(!model.run(200).contains(&"Recover"), "{kind}");
        assert_steady(&model);
    }
}

#[test]
fn no_second_copy_continues_after_the_first_has_served() {
    let mut model = restored();
    run_until(&mut model, "DeleteClaim");
    model.notes = model.plan().notes;
    model.empty_disk(2);
    assert_eq!(steps(&mut model, 600), "");
    assert_stalled(&model, Obstacle::QuorumLost, "demo-2", "Do not delete");
}

#[test]
fn exchanged_volumes_are_no_move() {
    let mut model = restored();
    run_until(&mut model, "Recover");
    let plan = plan_with(&model, |observed| {
        let (first, second) = (identity(observed, 0).clone(), identity(observed, 1).clone());
        *identity(observed, 0) = second;
        *identity(observed, 1) = first;
    });
    assert_eq!(plan.stalled, Some(Obstacle::ClusterConflict));
    assert!(plan.step.is_none() && plan.summary.contains("has the volume of"));
}
