use raftery_plan::{Domain, Obstacle, PlanState};
use raftery_walks::{Model, Topology};

use crate::spread::cluster;
use crate::{assert_stalled, assert_steady, disks, run_until, steps};

/// Three machines, each in its own zone if there are zones.
fn three(zones: usize) -> Model {
    let topology = Topology {
        zones,
        ..Topology::default()
    };
    cluster(3, 3, topology)
}

/// Each volume reaches all machines. Two voters share one, although that of the third is back.
fn crowded_with_network_volumes() -> Model {
    let topology = Topology {
        has_zonal_volumes: true,
        ..Topology::default()
    };
    let mut model = cluster(3, 3, topology);
    let machine = model.pods[&1].machine.unwrap();
    assert!(model.drain(1));
    model.run(100);
    assert!(!model.survives(Domain::Node));
    model.machines[machine].cordoned = false;
    model
}

#[test]
fn a_scale_up_reaches_its_size_on_three_nodes() {
    for (zones, replicas) in [(0, 4), (3, 4), (0, 5), (3, 5), (0, 7), (3, 7)] {
        let mut model = three(zones);
        model.edit(|spec| spec.replicas = replicas);
        model.run(200);
        assert_steady(&model);
        assert_eq!(model.survives(Domain::Node), replicas != 4);
    }
}

#[test]
fn a_scale_up_without_a_fifth_volume_keeps_three_voters() {
    for (zones, machines, domain) in [(0, 0, "a Kubernetes node"), (3, 3, "a zone")] {
        let mut model = three(zones);
        model.add_machines(machines);
        model.scarcity.claims = Some(4);
        model.edit(|spec| spec.replicas = 5);
        assert_eq!(steps(&mut model, 200), "");
        let cause = format!("{domain}: pod demo-4 cannot be created");
        let command = "`kubectl scale raftcluster demo --replicas=3 -n default`";
        assert_stalled(&model, Obstacle::PodFailing, &cause, command);
        let mut undone = model.clone();
        undone.execute(command.trim_matches('`'));
        model.scarcity.claims = None;
        for mut model in [undone, model] {
            model.run(200);
            assert_steady(&model);
            assert!(model.survives(Domain::Node));
        }
    }
}

#[test]
fn a_fourth_voter_on_its_own_node_needs_no_fifth() {
    let mut model = three(0);
    model.add_machines(1);
    model.scarcity.claims = Some(4);
    model.edit(|spec| spec.replicas = 5);
    model.run(100);
    assert_eq!(model.voters().count(), 4);
    assert!(model.survives(Domain::Node));
}

#[test]
fn new_pods_that_crowd_one_node_are_scheduled_again() {
    let mut model = three(0);
    (model.machines[1].cordoned, model.machines[2].cordoned) = (true, true);
    model.edit(|spec| spec.replicas = 5);
    assert_eq!(steps(&mut model, 200), "");
    let command = "`kubectl delete pvc/data-demo-4 pod/demo-4 -n default`";
    assert_stalled(&model, Obstacle::PodUnschedulable, "node n0", command);
    model.machines[1].cordoned = false;
    let mut by_hand = model.clone();
    by_hand.execute(command.trim_matches('`'));
    for mut model in [by_hand, model] {
        model.run(200);
        assert_steady(&model);
        assert!(model.survives(Domain::Node));
    }
}

#[test]
fn a_learner_whose_follower_is_lost_does_not_vote() {
    let mut model = three(0);
    model.edit(|spec| spec.replicas = 5);
    run_until(&mut model, "Promote");
    model.scarcity.pool = Some(Vec::new());
    model.delete_claim(4);
    model.delete_pod(4);
    assert!(!model.run(200).contains(&"Promote"));
    assert_eq!(model.raft.members.len(), 3);
}

#[test]
fn a_held_scale_up_still_replaces_a_voter() {
    let mut model = three(0);
    model.scarcity.claims = Some(4);
    model.edit(|spec| spec.replicas = 5);
    model.run(100);
    model.spec.replace = model.member_at(1);
    run_until(&mut model, "Swap");
    assert_eq!(model.voters().count(), 3);
}

#[test]
fn members_with_local_volumes_move_to_another_pool() {
    for (replicas, first) in [(1, 3), (3, 3), (3, 1)] {
        let mut model = cluster(replicas, 3, Topology::default());
        model.add_machines(3);
        model.spec.replacements_per_hour_max = 0;
        model.set_template(&format!("pool-{first}"));
        let staying = (0..replicas).filter(|it| !model.is_outside_pool(*it));
        let staying = Vec::from_iter(staying.map(|it| (it, model.member_at(it))));
        for _ in 0..1000 {
            assert_eq!(model.turn().notes.failed_rollout, None);
            assert!(model.voters().count() >= replicas as usize);
        }
        assert_steady(&model);
        assert!(model.plan().is_rolled_out);
        assert!(model.pods.values().all(|it| it.machine >= Some(first)));
        assert!(staying.iter().all(|(at, id)| model.member_at(*at) == *id));
    }
}

#[test]
fn the_old_template_stays_while_a_majority_needs_it() {
    let mut model = three(0);
    model.add_machines(3);
    model.set_template("pool-3");
    for _ in 0..600 {
        let is_proven = model.turn().notes.proven_template.as_deref() == Some("pool-3");
        let majority = model.voters().count() / 2 + 1;
        let ordinals = model.voters().map(|id| model.raft.members[&id].ordinal);
        assert!(!is_proven || ordinals.filter(|it| model.is_outside_pool(*it)).count() < majority);
    }
    assert_eq!(model.notes.proven_template.as_deref(), Some("pool-3"));
}

#[test]
fn a_pool_without_nodes_or_room_costs_no_voter() {
    for has_node in [false, true] {
        let mut model = three(0);
        model.add_machines(usize::from(has_node));
        model.scarcity.pool = Some(Vec::new());
        let before = (disks(&model), model.pods[&1].object.clone());
        model.set_template("pool-3");
        model.run(300);
        assert_eq!(model.plan().stalled, Some(Obstacle::PodUnschedulable));
        assert_eq!(model.pods.len(), 3 + usize::from(has_node));
        model.set_template("t1");
        model.run(100);
        assert_steady(&model);
        assert_eq!((disks(&model), model.pods[&1].object.clone()), before);
    }
}

#[test]
fn no_member_leaves_for_a_pod_that_would_be_refused() {
    let mut model = three(0);
    model.add_machines(3);
    model.admission.refusal = Some("denied".to_owned());
    model.set_template("pool-3");
    assert_eq!(steps(&mut model, 100), "");
    assert_stalled(&model, Obstacle::RolloutFailed, "denied", "kubectl edit");
    assert_eq!(model.statefulset.unwrap().template, "t1");
}

#[test]
fn a_move_restarts_a_follower_whose_volume_can_follow() {
    let mut model = crowded_with_network_volumes();
    model.scarcity.pods = Some(3);
    let before = disks(&model);
    assert_eq!(steps(&mut model, 120), "EvictPod");
    assert_steady(&model);
    assert!(model.survives(Domain::Node));
    assert_eq!((disks(&model), model.notes.spread.moving), (before, None));
}

#[test]
fn no_voter_is_evicted_unless_it_can_return() {
    let [mut cordoned, mut refused] = [(); 2].map(|()| crowded_with_network_volumes());
    let shared = cordoned.pods[&1].machine.unwrap();
    cordoned.machines[shared].cordoned = true;
    refused.admission.refusal = Some("denied".to_owned());
    for mut model in [cordoned, refused] {
        assert!(!model.run(300).contains(&"EvictPod"));
        assert_eq!(model.plan().stalled, None);
    }
}

#[test]
fn a_move_waits_for_its_slot_and_frees_it() {
    let mut model = crowded_with_network_volumes();
    model.admission.mobility.lacks_slot = true;
    assert_eq!(steps(&mut model, 300), "");
    let plan = model.plan();
    assert_eq!(plan.state, PlanState::Steady);
    assert!(plan.summary.contains("finished their moves"), "{plan}");
    model.admission.mobility.lacks_slot = false;
    assert!(model.turn().notes.spread.moving.is_some());
    model.run(60);
    assert!(model.survives(Domain::Node) && model.notes.spread.moving.is_none());
}
