use raftery_plan::{Domain, Notes, PlanState};
use raftery_walks::{Model, Power, Topology};

use crate::{assert_steady, disks, plan_with, run_until, steps};

pub(crate) fn cluster(replicas: u32, machines: usize, topology: Topology) -> Model {
    let mut model = Model::new(replicas);
    model.machines.truncate(machines);
    model.topology = Some(topology);
    model.run(200);
    assert_steady(&model);
    model
}

fn replace_machine(model: &mut Model, ordinal: u32) {
    model.set_power(model.pods[&ordinal].machine.unwrap(), Power::Deleted);
    model.add_machines(1);
}

/// Two voters share a machine, since that of the third was drained.
fn crowded() -> Model {
    let mut model = cluster(3, 3, Topology::default());
    model.spec.leaves_cordoned_nodes = true;
    model.drain(1);
    model.run(300);
    assert_steady(&model);
    assert!(!model.survives(Domain::Node));
    model
}

#[track_caller]
fn assert_temporary_member_stays(model: &Model) {
    let plan = model.plan();
    assert_eq!(
        (plan.state, plan.stalled),
        (PlanState::Steady, None),
        "{plan}"
    );
    assert!(plan.summary.starts_with("demo-3 stays a voter"), "{plan}");
    assert!(model.survives(Domain::Node));
}

#[test]
fn each_machine_is_replaced_with_two_copies_of_the_data() {
    for zones in [0, 3] {
        let mut model = cluster(
            3,
            3,
            Topology {
                zones,
                ..Topology::default()
            },
        );
        for ordinal in 0..3 {
            replace_machine(&mut model, ordinal);
            assert_eq!(steps(&mut model, 300).matches("AddLearner").count(), 2);
            assert_steady(&model);
            assert!(model.survives(Domain::Node));
            assert_eq!(model.survives(Domain::Zone), zones > 0);
            assert_eq!(model.notes.spread.steering, None);
        }
    }
}

#[test]
fn a_pod_that_waited_for_its_lost_machine_is_steered() {
    let mut model = cluster(3, 3, Topology::default());
    model.spec.unresponsive_after *= 4;
    replace_machine(&mut model, 1);
    assert_eq!(steps(&mut model, 400).matches("DeleteClaim").count(), 2);
    assert_steady(&model);
    assert!(model.survives(Domain::Node));
}

#[test]
fn a_passing_error_of_the_statefulset_is_no_lack_of_room() {
    let mut model = cluster(3, 3, Topology::default());
    model.spec.replace = model.member_at(1);
    run_until(&mut model, "DeletePod");
    let plan = plan_with(&model, |observed| {
        observed.ordinals.remove(&1);
        observed.statefulset.as_mut().unwrap().create_error = Some("pvc is being deleted".into());
    });
    assert_eq!(plan.state, PlanState::Waiting, "{plan}");
}

#[test]
fn without_room_the_temporary_member_stays_through_restarts() {
    for keeps_apart in [true, false] {
        let small = [3].into();
        let mut model = cluster(
            3,
            3,
            Topology {
                keeps_apart,
                small,
                ..Topology::default()
            },
        );
        replace_machine(&mut model, 1);
        model.run(600);
        assert_temporary_member_stays(&model);
        let voters = Vec::from_iter(model.voters());
        model.set_template("t2");
        for replicas in [3, 0, 3] {
            model.edit(|spec| spec.replicas = replicas);
            model.run(400);
        }
        assert_temporary_member_stays(&model);
        assert!(model.plan().is_rolled_out);
        assert_eq!(Vec::from_iter(model.voters()), voters);
        model.add_machines(1);
        model.run(600);
        assert_steady(&model);
        assert!(model.survives(Domain::Node));
    }
}

#[test]
fn a_restore_beside_a_temporary_member_ends_with_all_voters() {
    for ordinal in 0..3 {
        let mut model = cluster(
            3,
            3,
            Topology {
                keeps_apart: true,
                ..Topology::default()
            },
        );
        replace_machine(&mut model, ordinal);
        model.run(400);
        assert_temporary_member_stays(&model);
        model.ask_for_restore("id=1");
        model.run(400);
        assert_steady(&model);
        assert_eq!(model.restores.replaced.len(), 1);
    }
}

#[test]
fn the_voters_spread_again_after_a_drain() {
    let mut model = crowded();
    assert_eq!(steps(&mut model, 900), "");
    model.machines[1].cordoned = false;
    model.run(120);
    assert_steady(&model);
    assert!(model.survives(Domain::Node));
    assert_eq!(model.notes.replacements, []);
}

#[test]
fn a_spread_that_was_never_better_changes_only_on_request() {
    let mut model = crowded();
    model.notes = Notes::default();
    model.machines[1].cordoned = false;
    assert_eq!(steps(&mut model, 900), "");
    model.spec.replace = model.member_at(1);
    model.run(120);
    assert_steady(&model);
    assert!(model.survives(Domain::Node));
}

#[test]
fn no_member_moves_if_replacements_are_turned_off() {
    let mut model = crowded();
    model.spec.replacements_per_hour_max = 0;
    model.machines[1].cordoned = false;
    assert_eq!(steps(&mut model, 900), "");
}

#[test]
fn a_move_without_room_is_rare_and_touches_no_voter() {
    let mut model = crowded();
    let before = disks(&model);
    model.scarcity.pool = Some(Vec::new());
    model.machines[1].cordoned = false;
    let plans = Vec::from_iter((0..3000).map(|_| model.turn()));
    assert!(plans.iter().all(|plan| plan.stalled.is_none()));
    assert!(plans.iter().filter(|plan| plan.step.is_some()).count() <= 2);
    assert_steady(&model);
    assert_eq!(disks(&model), before);
}

#[test]
fn a_scale_down_keeps_the_only_voter_of_a_zone() {
    let mut model = cluster(
        3,
        2,
        Topology {
            zones: 3,
            ..Topology::default()
        },
    );
    model.add_machines(1);
    model.edit(|spec| spec.replicas = 5);
    model.run(200);
    assert!(model.survives(Domain::Zone));
    model.edit(|spec| spec.replicas = 3);
    for _ in 0..200 {
        model.turn();
        assert!(model.voters().count() == 4 || model.survives(Domain::Zone));
    }
    assert_steady(&model);
}

#[test]
fn a_scale_up_on_two_nodes_waits_for_both_new_members() {
    let mut model = cluster(3, 2, Topology::default());
    model.scarcity.claims = Some(4);
    model.edit(|spec| spec.replicas = 5);
    model.run(400);
    assert_eq!(model.voters().count(), 3, "{}", model.plan());
    let mut four = model.clone();
    four.edit(|spec| spec.replicas = 4);
    model.scarcity.claims = None;
    for (mut model, size) in [(four, 4), (model, 5)] {
        model.run(400);
        assert_eq!(model.voters().count(), size, "{}", model.plan());
    }
}
