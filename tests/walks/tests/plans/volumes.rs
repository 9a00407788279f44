use raftery_plan::{Obstacle, PlanState};
use raftery_walks::Model;

use crate::{assert_stalled, assert_steady, disks, plan_with, run_until, steps};

fn classes(model: &Model) -> Vec<&str> {
    let claims = model.claims.values();
    claims
        .map(|claim| claim.object.class.as_deref().unwrap())
        .collect()
}

#[test]
fn a_misspelt_class_is_named_and_can_be_corrected() {
    let mut model = Model::new(3);
    model.set_class("standart");
    model.run(100);
    let cause = "data-demo-0 with the storage class standart";
    assert_stalled(
        &model,
        Obstacle::PodUnschedulable,
        cause,
        "storageClassName",
    );
    model.set_class("fast");
    model.run(200);
    assert_steady(&model);
    assert_eq!(classes(&model), ["fast"; 3]);
}

#[test]
fn a_new_class_moves_all_members_without_a_voter_less() {
    for size in [1, 2, 3, 5] {
        let mut model = Model::founded(size);
        model.spec.replacements_per_hour_max = 0;
        model.set_class("fast");
        for _ in 0..400 {
            model.turn();
            assert!(model.voters().count() >= size as usize);
            assert!(model.raft.leader.is_some());
        }
        assert_steady(&model);
        assert_eq!(classes(&model), vec!["fast"; size as usize]);
        assert_eq!(model.notes.replacements, []);
    }
}

#[test]
fn a_new_class_without_volumes_costs_no_member() {
    let mut model = Model::founded(3);
    let before = disks(&model);
    model.set_class("standart");
    model.run(600);
    assert_stalled(
        &model,
        Obstacle::PodUnschedulable,
        "standart",
        "storageClassName",
    );
    model.set_class("standard");
    model.run(100);
    assert_steady(&model);
    assert_eq!(disks(&model), before);
}

#[test]
fn naming_the_present_class_restarts_nothing() {
    let mut model = Model::founded(3);
    model.set_class("standard");
    assert_eq!(steps(&mut model, 100), "RecreateStatefulSet");
    model.edit(|spec| spec.storage_class = None);
    assert_eq!(steps(&mut model, 100), "RecreateStatefulSet");
    assert_steady(&model);
}

#[test]
fn a_policy_that_overrides_the_class_causes_no_endless_moves() {
    let mut model = Model::founded(3);
    model.forced_class = Some("standard".to_owned());
    model.set_class("fast");
    model.run(300);
    let starts = model.run(3600).into_iter();
    assert_eq!(starts.filter(|step| *step == "StartReplacement").count(), 0);
    assert_eq!(model.plan().state, PlanState::Waiting);
    assert_stalled(&model, Obstacle::WrongStorageClass, "not fast", "edit");
}

#[test]
fn an_unbound_claim_with_a_mark_or_a_source_stays() {
    let mut model = Model::new(3);
    model.set_class("standart");
    model.run(10);
    model.claims.get_mut(&0).unwrap().object.is_unused = false;
    model.claims.get_mut(&1).unwrap().object.member = Some(raftery_plan::MemberId(7));
    let before = disks(&model);
    model.set_class("fast");
    model.run(200);
    assert_eq!(disks(&model)[..2], before[..2]);
    assert_eq!(classes(&model)[2], "fast");
}

#[test]
fn a_surplus_volume_from_before_the_statefulset_is_never_deleted_unseen() {
    for is_older in [false, true] {
        let plan = plan_with(&Model::founded(3), |observed| {
            let mut claim = observed.ordinals[&0].claim.clone().unwrap();
            (claim.member, claim.is_unused) = (None, false);
            claim.created = match is_older {
                true => jiff::Timestamp::MIN,
                false => jiff::Timestamp::MAX,
            };
            observed.ordinals.entry(4).or_default().claim = Some(claim);
        });
        assert_eq!(plan.step.is_none(), is_older, "{plan}");
    }
}

#[test]
fn a_new_voter_whose_pod_is_not_ready_yet_is_not_surplus() {
    for size in [1, 2] {
        let mut model = Model::founded(size);
        model.set_class("fast");
        run_until(&mut model, "Promote");
        model.turn();
        let plan = plan_with(&model, |observed| {
            let pod = &mut observed.ordinals.get_mut(&size).unwrap().pod;
            pod.as_mut().unwrap().ready = false;
        });
        assert_eq!(plan.step, None, "{plan}");
    }
}

#[test]
fn members_that_come_with_a_new_class_get_it_at_once() {
    let mut model = Model::founded(1);
    model.set_class("fast");
    model.edit(|spec| spec.replicas = 2);
    run_until(&mut model, "AddLearner");
    assert_eq!(classes(&model), ["standard", "fast"]);
}
