use raftery_plan::{Notes, Obstacle, PlanState};
use raftery_walks::Model;

use crate::{JOIN, assert_stalled, assert_steady, disks, steps};

#[test]
fn scaling_up_adds_one_member_at_a_time() {
    let mut model = Model::founded(3);
    model.edit(|spec| spec.replicas = 5);
    assert_eq!(steps(&mut model, 30), format!("{JOIN} {JOIN}"));
    assert_steady(&model);
}

#[test]
fn scaling_down_moves_leadership_first() {
    let mut model = Model::founded(5);
    model.raft.leader = model.member_at(4);
    model.edit(|spec| spec.replicas = 3);
    assert_eq!(
        steps(&mut model, 30),
        "Transfer Remove DeleteClaim Remove DeleteClaim"
    );
    assert_steady(&model);
}

#[test]
fn scaling_down_removes_dead_members_first() {
    let mut model = Model::founded(5);
    model.spec.replacements_per_hour_max = 0;
    model.freeze(3);
    model.edit(|spec| spec.replicas = 3);
    model.run(60);
    assert_steady(&model);
}

#[test]
fn a_shrunk_or_deleted_statefulset_is_restored() {
    let (mut shrunk, mut deleted) = (Model::founded(5), Model::founded(5));
    shrunk.statefulset.as_mut().unwrap().replicas = 1;
    deleted.statefulset = None;
    for mut model in [shrunk, deleted] {
        (0..5).for_each(|_| model.pass(1));
        model.edit(|spec| spec.replicas = 1);
        assert_eq!(model.plan().workload.unwrap().replicas, 5);
    }
}

#[test]
fn a_stale_member_list_does_not_lower_the_disruption_budget() {
    let mut model = Model::founded(4);
    model.raft.unlisted = model.member_at(3);
    model.claims.get_mut(&3).unwrap().object.member = None;
    model.pods.remove(&3);
    assert_eq!(model.plan().workload.unwrap().min_available, 3);
    model.notes = raftery_plan::Notes::default();
    assert_eq!(model.plan().workload.unwrap().min_available, 4);
}

#[test]
fn zero_replicas_stop_the_pods_and_keep_the_members() {
    for loses_status in [false, true] {
        let mut model = Model::founded(5);
        let before = disks(&model);
        model.edit(|spec| spec.replicas = 0);
        assert_eq!(steps(&mut model, 3600), "");
        let plan = model.plan();
        assert_eq!((plan.state, plan.stalled), (PlanState::Stopped, None));
        assert!(plan.advice.unwrap().contains("--replicas=5"));
        assert!(model.pods.is_empty());
        if loses_status {
            model.notes = Notes::default();
        }
        model.edit(|spec| spec.replicas = 5);
        for _ in 0..60 {
            let plan = model.turn();
            assert_eq!((&plan.step, plan.stalled), (&None, None), "{plan}");
        }
        assert_steady(&model);
        assert_eq!(disks(&model), before);
    }
}

#[test]
fn a_stopped_cluster_starts_whole_before_it_shrinks() {
    let mut model = Model::founded(3);
    model.edit(|spec| spec.replicas = 0);
    model.run(60);
    model.edit(|spec| spec.replicas = 1);
    model.set_template("t2");
    assert_eq!(model.plan().workload.unwrap().replicas, 3);
    model.run(200);
    assert_steady(&model);
}

#[test]
fn a_stop_first_rescues_the_data_of_deleted_claims() {
    for (size, deleted) in [(1, 1), (2, 2), (3, 1), (3, 3), (5, 3)] {
        let mut model = Model::founded(size);
        model.spec.replacements_per_hour_max = 0;
        (0..deleted).for_each(|ordinal| model.delete_claim(ordinal));
        model.edit(|spec| spec.replicas = 0);
        assert!(
            model
                .plan()
                .summary
                .contains("would be lost with pod demo-0")
        );
        model.run(300);
        assert_eq!(model.plan().summary, "stopped; the volumes keep the data");
        assert_eq!(model.voters().count(), size as usize);
        assert!(model.notes.replacements.is_empty());
        model.edit(|spec| spec.replicas = size);
        model.run(200);
        assert_steady(&model);
    }
}

#[test]
fn a_stop_that_cannot_rescue_a_claim_asks_a_person() {
    let mut model = Model::founded(1);
    model.machines.truncate(1);
    model.delete_claim(0);
    model.edit(|spec| spec.replicas = 0);
    model.run(600);
    assert_stalled(
        &model,
        Obstacle::PodUnschedulable,
        "waiting to stop",
        "delete pod demo-0",
    );
    model.delete_pod(0);
    model.run(60);
    assert_eq!(
        model.plan().summary,
        "stopped; deleted with their data: data-demo-0"
    );
}

#[test]
fn a_stop_waits_for_the_backup() {
    let mut model = Model::founded(3);
    model.edit(|spec| (spec.replicas, spec.stop_awaits_backup) = (0, true));
    assert_eq!(steps(&mut model, 30), "");
    assert_eq!(
        (model.plan().state, model.pods.len()),
        (PlanState::Waiting, 3)
    );
    model.spec.stop_awaits_backup = false;
    model.run(10);
    assert!(model.pods.is_empty());
}
