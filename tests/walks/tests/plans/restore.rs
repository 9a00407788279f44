use raftery_plan::restore::Phase;
use raftery_plan::{Notes, Obstacle};
use raftery_walks::{GIB, Model, Power};

use crate::{assert_stalled, assert_steady, disks, steps};

#[track_caller]
fn run_to(model: &mut Model, phase: Phase) {
    for _ in 0..600 {
        model.turn();
        if model.restore_phase() == Some(phase) {
            return;
        }
    }
    panic!("no {phase:?}: {} {:?}", model.plan(), model.notes.restore);
}

#[track_caller]
fn assert_serves(model: &mut Model, restores: usize) {
    model.run(200);
    assert_steady(model);
    let before = model.restores.acknowledged;
    model.pass(1);
    assert!(model.restores.acknowledged > before && !model.is_restoring());
    assert_eq!(model.restores.replaced.len(), restores);
}

#[test]
fn an_annotation_left_in_git_restores_once() {
    for replicas in [1, 2, 3, 5] {
        let mut model = Model::founded(replicas);
        let first = model.ask_for_restore("revision=5");
        assert_serves(&mut model, 1);
        let undo = model.notes.restore.clone().unwrap().undo.unwrap();
        model.ask_for_restore(&format!("revision={}", undo.revision));
        assert_serves(&mut model, 2);
        model.annotate_restore(&first);
        assert_serves(&mut model, 2);
        model.notes = Notes::default();
        assert_serves(&mut model, 2);
    }
}

#[test]
fn a_restore_survives_a_lost_status_at_each_step() {
    let mut model = Model::founded(3);
    model.ask_for_restore("revision=5");
    run_to(&mut model, Phase::Fencing);
    model.spec.restore = None;
    while model.restore_phase() != Some(Phase::Done) {
        let mut forgetful = model.clone();
        forgetful.notes = Notes::default();
        assert_serves(&mut forgetful, 1);
        assert_eq!(model.turn().stalled, None);
    }
}

#[test]
fn a_dry_run_or_a_refusal_touches_nothing() {
    for (options, phase) in [("dry-run", Phase::Proven), ("discard", Phase::Refused)] {
        let mut model = Model::founded(3);
        model.restores.is_damaged = phase == Phase::Refused;
        model.ask_for_restore(options);
        assert_eq!(steps(&mut model, 300), "");
        assert_eq!(model.restore_phase(), Some(phase));
    }
}

#[test]
fn a_cancellation_works_until_the_volumes_go() {
    for phase in [
        Phase::Proving,
        Phase::Fencing,
        Phase::Storing,
        Phase::Replacing,
    ] {
        let mut model = Model::founded(3);
        let (before, key) = (disks(&model), model.ask_for_restore("id=1"));
        run_to(&mut model, phase);
        model.annotate_restore(&format!("{key},cancel"));
        model.turn();
        model.annotate_restore(&key);
        assert_serves(&mut model, usize::from(phase == Phase::Replacing));
        assert_eq!(disks(&model) == before, phase != Phase::Replacing);
    }
}

#[test]
fn unverified_data_stays_until_a_person_gives_it_up() {
    let faults: [fn(&mut Model); 3] = [
        |model| model.restores.is_read_only = true,
        |model| (0..2).for_each(|machine| model.set_power(machine, Power::Down)),
        |model| (0..3).for_each(|ordinal| model.empty_disk(ordinal)),
    ];
    for fault in faults {
        let mut model = Model::founded(3);
        fault(&mut model);
        let (before, key) = (disks(&model), model.ask_for_restore("id=1"));
        model.run(900);
        assert_stalled(
            &model,
            Obstacle::RestoreHeld,
            "old data is kept",
            ",discard",
        );
        assert_eq!(disks(&model), before);
        model.annotate_restore(&format!("{key},discard"));
        assert_serves(&mut model, 1);
    }
}

#[test]
fn a_change_that_awaits_its_slot_refuses_a_restore() {
    let mut model = Model::founded(3);
    model.spec.may_start_rollout = false;
    model.set_template("crash");
    model.ask_for_restore("id=1");
    assert_eq!(steps(&mut model, 100), "");
    assert_eq!(model.restore_phase(), Some(Phase::Refused));
}

#[test]
fn a_restore_waits_for_the_result_of_a_rollout() {
    for (replicas, template, phase) in [
        (3, "v2", Phase::Done),
        (3, "crash", Phase::Refused),
        (1, "v2", Phase::Done),
        (1, "too-large", Phase::Refused),
        (2, "no-image", Phase::Refused),
    ] {
        let mut model = Model::founded(replicas);
        let before = disks(&model);
        model.set_template(template);
        model.ask_for_restore("id=1");
        run_to(&mut model, phase);
        assert_eq!(disks(&model) == before, phase == Phase::Refused);
    }
}

#[test]
fn restored_members_get_the_grown_size() {
    let mut model = Model::founded(3);
    model.set_max_size(100 * GIB);
    assert!(model.put(2 * GIB));
    model.run(400);
    model.storage.is_fixed = true;
    model.ask_for_restore("id=1");
    assert_serves(&mut model, 1);
    assert!(model.put(5 * GIB));
}
