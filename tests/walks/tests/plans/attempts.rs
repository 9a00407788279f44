//! A restore loses members before it has opened, in place and after a disaster.

use raftery_plan::Notes;
use raftery_walks::{Model, Power};

use crate::{assert_steady, disks, run_until, steps};

/// Returns a restore whose next step creates its cluster.
fn restoring(mut model: Model) -> Model {
    if model.notes.founded {
        model.ask_for_restore("id=1");
    } else {
        (model.spec.awaits_import, model.spec.restores_backup) = (true, true);
    }
    run_until(&mut model, "AssignIdentity");
    model
}

fn both_kinds() -> [Model; 2] {
    [Model::founded(3), Model::new(3)].map(restoring)
}

fn with_voters(mut model: Model, count: usize) -> Model {
    while model.voters().count() < count {
        model.turn();
    }
    model
}

fn power(model: &mut Model, ordinal: u32, power: Power) {
    let machine = model.claims[&ordinal].machine.unwrap();
    model.set_power(machine, power);
}

fn has_opened(model: &Model) -> bool {
    model.raft.open && !model.raft.is_importing()
}

#[track_caller]
fn finish(model: &mut Model) {
    for _ in 0..200 {
        model.turn();
        model.import_half();
        if has_opened(model) {
            model.run(5);
            return;
        }
    }
    panic!("the restore does not finish: {}", model.plan());
}

#[track_caller]
fn assert_heals(model: &mut Model) {
    power(model, 0, Power::Up);
    finish(model);
    model.run(100);
    assert_steady(model);
    assert_eq!(
        (&model.restores.attempt, &model.notes.reset),
        (&None, &None)
    );
    assert!(!model.is_restoring());
}

#[test]
fn a_restore_survives_the_loss_of_either_first_member() {
    for mut model in both_kinds() {
        let claims = |model: &Model| Vec::from_iter(disks(model).into_iter().map(|it| it.1));
        while !model.notes.founded {
            let voters = model.voters().count();
            for lost in 0..if voters == 2 { 2 } else { 1 } {
                let mut hit = model.clone();
                power(&mut hit, lost, Power::Down);
                finish(&mut hit);
                assert_eq!(hit.endpoints().len(), 2);
                let abandoned = usize::from((1..=2).contains(&voters));
                assert_eq!(hit.restores.abandoned.len(), abandoned, "{voters} voters");
                power(&mut hit, lost, Power::Up);
                assert_heals(&mut hit);
                assert_eq!(claims(&hit), claims(&model));
            }
            model.turn();
        }
    }
}

#[test]
fn the_founder_may_return_at_any_step() {
    let mishaps: [fn(&mut Model); 3] = [
        |_| {},
        // The operator crashes after its first write.
        |model| model.notes = model.plan().notes,
        |model| model.notes = Notes::default(),
    ];
    for voters in 1..=2 {
        for model in both_kinds() {
            let mut model = with_voters(model, voters);
            power(&mut model, 0, Power::Down);
            model.run(10);
            while !model.notes.founded {
                for mishap in mishaps {
                    let mut returned = model.clone();
                    mishap(&mut returned);
                    assert_heals(&mut returned);
                }
                assert_eq!(model.turn().stalled, None);
            }
        }
    }
}

#[test]
fn a_late_decision_to_abandon_beats_an_unrecorded_release() {
    let mut model = with_voters(restoring(Model::new(3)), 2);
    let first = model.raft.cluster_id.unwrap();
    model.freeze(0);
    while !model.plan().notes.attempt.unwrap().is_abandoned() {
        assert_eq!(model.turn().stalled, None);
    }
    let late = model.plan();
    model.notes.clone_from(&late.notes);
    model.set_frozen(0, false);
    model.notes = run_until(&mut model, "MarkFounded").notes;
    assert_eq!(model.plan().step, None);
    model.apply_workload(&late);
    assert_heals(&mut model);
    assert_eq!(model.restores.abandoned, [first]);
}

#[test]
fn a_restore_that_may_have_opened_waits_for_a_person() {
    let doubts: [fn(&mut Model); 3] = [
        // The second loss of the status finds the attempt released.
        |model| {
            model.turn();
            power(model, 0, Power::Down);
            for _ in 0..2 {
                model.notes = Notes::default();
                model.run(3);
            }
        },
        |model| {
            model.turn();
            model.notes = Notes::default();
        },
        |model| {
            run_until(model, "AwaitImport");
            model.turn();
            model.empty_disk(1);
        },
    ];
    for doubt in doubts {
        for mut model in both_kinds() {
            doubt(&mut model);
            power(&mut model, 0, Power::Down);
            assert_eq!(steps(&mut model, 200), "");
            let plan = model.plan();
            assert!(plan.stalled.is_some() && model.restores.abandoned.is_empty());
            assert!(model.abandon_as_advised(&plan), "{:?}", plan.advice);
            finish(&mut model);
            assert_eq!(model.restores.abandoned.len(), 1);
            assert_heals(&mut model);
        }
    }
}

#[test]
fn an_open_beats_a_request_to_abandon_for_good() {
    let mut model = Model::new(3);
    model.machines.truncate(2);
    let mut model = restoring(model);
    run_until(&mut model, "AwaitImport");
    model.turn();
    model.freeze(0);
    model.add_machines(1);
    model.run(60);
    let plan = model.plan();
    assert!(model.abandon_as_advised(&plan), "{:?}", plan.advice);
    assert!(model.turn().notes.attempt.unwrap().is_abandoned());
    model.set_frozen(0, false);
    (0..2).for_each(|_| model.import_half());
    assert_heals(&mut model);
    // The annotation stays, and the cluster loses its quorum later.
    (0..2).for_each(|ordinal| model.empty_disk(ordinal));
    assert_eq!(steps(&mut model, 200), "");
    assert!(model.restores.abandoned.is_empty());
}

#[test]
fn a_member_that_could_not_return_is_not_restarted() {
    let mut model = with_voters(restoring(Model::new(3)), 2);
    model.machines[1].cordoned = true;
    power(&mut model, 0, Power::Down);
    assert_eq!(steps(&mut model, 200), "");
}

#[test]
fn a_sole_member_continues_on_a_new_volume() {
    let mut model = with_voters(restoring(Model::new(1)), 1);
    power(&mut model, 0, Power::Down);
    assert_eq!(steps(&mut model, 200), "");
    let advice = model.plan().advice.unwrap();
    let command = "`kubectl delete pvc/data-demo-0 pod/demo-0 --force -n default`";
    assert!(advice.contains(command), "{advice}");
    model.delete_claim(0);
    model.pods.remove(&0);
    finish(&mut model);
}
