use raftery_plan::Obstacle;
use raftery_walks::{Model, Power};

use crate::{assert_stalled, assert_steady, disks, run_until, steps};

fn leaving(replicas: u32, machines: usize) -> Model {
    let mut model = Model::founded(replicas);
    model.machines.truncate(machines);
    model.spec.leaves_cordoned_nodes = true;
    model.spec.replacements_per_hour_max = 0;
    model
}

/// Drains until the cordoned machines have no volume. The cluster never has a voter less.
#[track_caller]
fn finish_drains(model: &mut Model) {
    for _ in 0..600 {
        model.continue_drains();
        model.turn();
        assert!(model.raft.leader.is_some());
        assert!(model.voters().count() >= model.spec.replicas as usize);
        let mut used = model.claims.values().filter_map(|claim| claim.machine);
        if used.all(|machine| !model.machines[machine].cordoned) {
            return;
        }
    }
    panic!("{}", model.plan());
}

#[test]
fn members_stay_unless_the_spec_asks() {
    let mut model = Model::founded(3);
    assert!(model.drain(1));
    assert_eq!(steps(&mut model, 900), "");
}

#[test]
fn each_machine_is_drained_in_turn_with_one_spare() {
    for replicas in [1, 2, 3, 5] {
        let mut model = leaving(replicas, replicas as usize + 1);
        for machine in 0..model.machines.len() {
            model.machines[machine].cordoned = true;
            finish_drains(&mut model);
            model.machines[machine].cordoned = false;
        }
        model.run(200);
        assert_steady(&model);
        assert_eq!(model.notes.replacements, []);
    }
}

#[test]
fn a_whole_pool_is_drained_at_once() {
    for replicas in [1, 2, 3, 5] {
        let mut model = leaving(replicas, replicas as usize);
        model.machines.iter_mut().for_each(|it| it.cordoned = true);
        model.add_machines(replicas as usize + 1);
        finish_drains(&mut model);
        model.run(200);
        assert_steady(&model);
    }
}

#[test]
fn a_move_goes_on_when_the_machine_is_switched_off() {
    for power in [Power::Down, Power::Deleted] {
        let mut model = leaving(3, 5);
        model.pull_time *= 100;
        assert!(model.drain(1));
        model.run(5);
        model.set_power(1, power);
        assert!(!steps(&mut model, 400).contains("Cancel"));
        assert_steady(&model);
    }
}

#[test]
fn without_a_free_machine_the_member_keeps_its_disk() {
    for replicas in [1, 3] {
        let mut model = leaving(replicas, replicas as usize);
        let before = disks(&model);
        assert_eq!(model.drain(0), replicas == 3);
        assert_eq!(steps(&mut model, 900), "StartReplacement");
        assert_stalled(
            &model,
            Obstacle::PodUnschedulable,
            "replace demo-0",
            "kubectl uncordon n0",
        );
        model.machines[0].cordoned = false;
        model.run(100);
        assert_steady(&model);
        assert_eq!(disks(&model), before);
    }
}

#[test]
fn an_uncordon_before_the_swap_keeps_the_member() {
    for (moment, stays) in [("AddLearner", true), ("Swap", true), ("DeleteClaim", false)] {
        let mut model = leaving(3, 4);
        let before = disks(&model);
        model.drain(1);
        run_until(&mut model, moment);
        model.machines[1].cordoned = false;
        model.run(200);
        assert_steady(&model);
        assert_eq!(disks(&model) == before, stays, "{moment}");
    }
}

#[test]
fn a_newcomer_whose_machine_is_drained_starts_elsewhere() {
    for moment in ["AddLearner", "MarkClaim", "AssignIdentity", "Swap"] {
        let mut model = leaving(3, 6);
        model.machines[1].cordoned = true;
        run_until(&mut model, moment);
        assert!(model.drain(3));
        finish_drains(&mut model);
        model.run(200);
        assert_steady(&model);
    }
}
