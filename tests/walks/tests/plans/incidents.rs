//! Situations in which other operators lost data or their quorum. Each test names the reports.

use raftery_plan::{Obstacle, PlanState};
use raftery_walks::{Flaw, Model, Power};

use crate::{assert_stalled, assert_steady, disks, run_until, steps};

/// cozystack/etcd-operator 351, openshift/hypershift 8549.
#[test]
fn draining_every_machine_stops_at_the_quorum() {
    let mut model = Model::founded(5);
    for ordinal in (0..5).cycle().take(20) {
        model.drain(ordinal);
        assert_eq!(steps(&mut model, 100), "");
    }
    assert_eq!(model.voters().filter(|id| model.is_live(*id)).count(), 3);
}

/// cozystack/etcd-operator 354 and 355, pingcap/tidb-operator 57.
#[test]
fn an_emptied_founder_forms_no_cluster_of_its_own() {
    let mut model = Model::founded(3);
    model.empty_disk(0);
    model.notes = raftery_plan::Notes::default();
    (1..3).for_each(|machine| model.set_power(machine, Power::Down));
    assert_eq!(steps(&mut model, 1000), "");
    (1..3).for_each(|machine| model.set_power(machine, Power::Up));
    model.run(60);
    assert_steady(&model);
}

/// redpanda-operator 1572, cozystack/etcd-operator 343.
#[test]
fn an_outage_of_most_machines_costs_no_volume() {
    let mut model = Model::founded(5);
    let before = disks(&model);
    (0..3).for_each(|machine| model.set_power(machine, Power::Deleted));
    assert_eq!(steps(&mut model, 5000), "");
    assert_eq!(model.plan().state, PlanState::QuorumLost);
    for machine in 0..3 {
        model.set_power(machine, Power::Up);
        model.run(10);
    }
    assert_steady(&model);
    assert_eq!(disks(&model), before);
}

/// redpanda-operator 1572.
#[test]
fn exchanged_volumes_are_reported_and_kept() {
    let mut model = Model::founded(5);
    let (one, two) = (model.claims[&1].identity, model.claims[&2].identity);
    model.claims.get_mut(&1).unwrap().identity = two;
    model.claims.get_mut(&2).unwrap().identity = one;
    assert_eq!(steps(&mut model, 1000), "");
    assert_stalled(
        &model,
        Obstacle::ClusterConflict,
        "has the volume of",
        "describe pvc",
    );
}

/// redpanda-operator 1642, pingcap/tidb-operator 26.
#[test]
fn the_disk_of_a_removed_member_never_rejoins() {
    for is_marked in [true, false] {
        let mut model = Model::founded(4);
        let mut old = model.claims[&3].clone();
        old.object.member.take_if(|_| !is_marked);
        model.edit(|spec| spec.replicas = 3);
        model.run(30);
        model.claims.insert(3, old.clone());
        model.edit(|spec| spec.replicas = 4);
        model.run(100);
        assert_steady(&model);
        assert_ne!(model.claims[&3].incarnation, old.incarnation);
    }
}

/// kubeblocks 7558, mongodb-kubernetes-operator 136 and 1036, gardener/etcd-druid 641 and 1022.
#[test]
fn scaling_through_small_sizes_keeps_a_leader() {
    let mut model = Model::founded(3);
    for (size, seconds) in [(1, 30), (3, 7), (1, 2), (2, 30), (3, 30)] {
        model.edit(|spec| spec.replicas = size);
        for _ in 0..seconds {
            model.turn();
            assert!(model.raft.leader.is_some());
        }
    }
    assert_steady(&model);
}

/// etcd-io/etcd-operator 193 and 358.
#[test]
fn deleted_pods_change_neither_size_nor_members() {
    let mut model = Model::founded(3);
    (0..3).for_each(|ordinal| model.delete_pod(ordinal));
    for _ in 0..30 {
        let plan = model.turn();
        assert_eq!((plan.step, plan.workload.unwrap().replicas), (None, 3));
    }
    assert_steady(&model);
}

/// kubernetes 72226, cloudnative-pg 1593, pingcap/tidb-operator 408, 725 and 2161.
#[test]
fn a_lost_machine_leaves_no_stuck_or_additional_pod() {
    let mut model = Model::founded(3);
    model.set_power(0, Power::Down);
    model.run(500);
    assert!(model.pods[&0].object.terminating);
    model.run(200);
    assert_steady(&model);
}

/// cloudnative-pg 10554.
#[test]
fn a_bad_volume_of_a_new_member_is_replaced() {
    let mut model = Model::founded(3);
    model.edit(|spec| spec.replicas = 4);
    model.turn();
    model.set_flaw(3, Some(Flaw::Unmountable));
    model.run(700);
    assert_steady(&model);
}

/// cloudnative-pg 8882 and 9974.
#[test]
fn evictions_during_growth_keep_the_quorum() {
    let mut model = Model::founded(3);
    model.edit(|spec| spec.replicas = 5);
    run_until(&mut model, "Promote");
    model.turn();
    model.pass(1);
    assert!(model.drain(0));
    assert!(!model.drain(1));
}

/// kubernetes 67250.
#[test]
fn a_bad_rollout_can_be_undone_at_any_moment() {
    let founded = Model::founded(3);
    for seconds in 0..60 {
        let mut model = founded.clone();
        model.set_template("crash");
        model.run(seconds);
        model.set_template("t1");
        model.run(30);
        assert_steady(&model);
    }
}

/// rabbitmq/cluster-operator 622.
#[test]
fn a_single_member_can_be_updated() {
    let mut model = Model::founded(1);
    model.set_template("t2");
    assert_eq!(steps(&mut model, 30), "DeletePod");
    assert_steady(&model);
}
