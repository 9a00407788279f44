use std::collections::BTreeSet;

use raftery_plan::{Notes, Obstacle};
use raftery_walks::{Flaw, Model};

use crate::{assert_stalled, assert_steady, run_until, steps};

fn waiting(template: &str) -> Model {
    let mut model = Model::founded(3);
    model.spec.may_start_rollout = false;
    model.set_template(template);
    model
}

fn is_touched(model: &Model) -> bool {
    model.pods.values().any(|pod| pod.object.template != "t1")
}

/// Runs clusters that share two slots. Returns those in which a pod had a new template.
fn run_fleet(fleet: &mut [Model], template: &str) -> Vec<usize> {
    let held = |fleet: &[Model]| fleet.iter().filter(|it| it.notes.holds_slot()).count();
    let mut touched = BTreeSet::new();
    fleet.iter_mut().for_each(|it| it.set_template(template));
    for index in (0..fleet.len()).cycle().take(600 * fleet.len()) {
        fleet[index].spec.may_start_rollout = fleet[index].notes.wants_slot() && held(fleet) < 2;
        fleet[index].turn();
        assert!(held(fleet) <= 2);
        touched.extend(is_touched(&fleet[index]).then_some(index));
    }
    touched.into_iter().collect()
}

#[test]
fn a_bad_template_touches_as_many_clusters_as_slots() {
    for (bad, next) in [("crash", "t1"), ("no-image", "t2"), ("image-wrong", "t1")] {
        let mut fleet = [3, 5, 1, 2, 3].map(Model::founded);
        assert_eq!(run_fleet(&mut fleet, bad), [0, 1]);
        run_fleet(&mut fleet, next);
        for model in &fleet {
            assert_steady(model);
            assert_eq!(model.notes.rollout, None);
        }
    }
}

#[test]
fn a_cluster_that_cannot_roll_takes_no_slot() {
    let mut fleet = [3; 4].map(Model::founded);
    fleet[0].drain(1);
    fleet[1].spec.paused = true;
    fleet[2].spec.replicas = 0;
    assert_eq!(run_fleet(&mut fleet, "t2"), [3]);
    assert!(fleet.iter().all(|it| !it.notes.holds_slot()));
}

#[test]
fn the_wait_for_a_slot_never_stalls() {
    let mut model = waiting("t2");
    assert_eq!(steps(&mut model, 900), "");
    assert!(model.plan().only_awaits_slot() && model.plan().stalled.is_none());
    model.spec.may_start_rollout = true;
    assert!((0..200).all(|_| model.turn().stalled.is_none()));
    assert_steady(&model);
}

#[test]
fn a_waiting_cluster_heals_with_its_old_template() {
    let faults: [fn(&mut Model); 6] = [
        |model| model.set_flaw(1, Some(Flaw::Damaged)),
        |model| model.freeze(0),
        |model| (0..3).for_each(|ordinal| model.delete_pod(ordinal)),
        |model| model.spec.replicas = 5,
        |model| {
            model.spec.replicas = 0;
            model.run(30);
            model.spec.replicas = 3;
        },
        |model| (model.notes, model.statefulset) = (Notes::default(), None),
    ];
    for fault in faults {
        let mut model = waiting("crash");
        fault(&mut model);
        for _ in 0..300 {
            model.turn();
            assert!(!is_touched(&model));
        }
        assert!(model.plan().only_awaits_slot(), "{}", model.plan());
    }
}

#[test]
fn a_cluster_that_is_down_names_the_limit() {
    let mut model = waiting("t2");
    (0..3).for_each(|ordinal| model.set_flaw(ordinal, Some(Flaw::Damaged)));
    assert_eq!(steps(&mut model, 300), "");
    assert_stalled(
        &model,
        Obstacle::QuorumLost,
        "other clusters",
        "maxConcurrentRollouts",
    );
}

#[test]
fn a_rollout_keeps_its_slot_when_notes_are_lost() {
    let mut model = Model::founded(3);
    model.set_template("t2");
    run_until(&mut model, "EvictPod");
    model.run(8);
    (model.notes, model.spec.may_start_rollout) = (Notes::default(), false);
    assert!(model.turn().notes.holds_slot());
    model.run(200);
    assert_steady(&model);
}

#[test]
fn a_founding_needs_no_slot() {
    let mut model = Model::new(3);
    model.spec.may_start_rollout = false;
    assert!((0..200).all(|_| model.turn().notes.rollout.is_none()));
    assert_steady(&model);
}
