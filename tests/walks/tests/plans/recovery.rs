use std::time::Duration;

use raftery_plan::{ClusterView, Lineage, Notes, Obstacle, Role, Step};
use raftery_walks::{Model, Power};

use crate::{JOIN, assert_stalled, assert_steady, disks, identity, plan_with, run_until, steps};

/// Returns a cluster of three in which only ordinal 2 runs. The machines of the others are down.
fn lost() -> Model {
    let mut model = Model::founded(3);
    set_majority(&mut model, Power::Down);
    assert_eq!(steps(&mut model, 40), "");
    model
}

fn set_majority(model: &mut Model, power: Power) {
    model.set_power(0, power);
    model.set_power(1, power);
}

/// Returns a cluster whose operator is about to take this step of a recovery.
fn recovering_until(kind: &str) -> Model {
    let mut model = lost();
    model.ask_for_recovery(2);
    run_until(&mut model, kind);
    model
}

/// Lets the majority return, cut off from the survivor, while no operator runs.
fn return_unseen(model: &mut Model) {
    model.is_split = true;
    set_majority(model, Power::Up);
    (0..30).for_each(|_| model.pass(1));
}

#[track_caller]
fn assert_declined(model: &mut Model, why: &str) {
    let plan = model.turn();
    assert_eq!(plan.step, Some(Step::DeclineRecovery), "{plan}");
    assert!(plan.summary.contains(why), "{plan}");
    assert_eq!(model.fence, None);
}

#[test]
fn the_operator_only_offers_a_recovery() {
    let mut model = lost();
    assert_eq!(model.offered_survivors(), [2]);
    let command = "kubectl raftery recover demo -n default";
    assert_stalled(&model, Obstacle::QuorumLost, "demo-0", command);
    assert_eq!(steps(&mut model, 3600), "");
}

#[test]
fn a_withheld_vote_is_explained_and_no_disk_is_wiped() {
    let mut model = Model::founded(3);
    set_majority(&mut model, Power::Down);
    model.turn();
    let mut running = Model::founded(3).observe();
    for ordinal in 0..3 {
        let own = identity(&mut running, ordinal);
        (own.leader, own.role) = (None, Role::Follower);
        own.withheld_vote = (ordinal == 1).then(|| "run `accept-loss`".to_owned());
    }
    model.pass(40);
    let plan = plan_with(&model, |observed| *observed = running);
    let advice = plan.advice.clone().unwrap_or_default();
    assert_eq!(
        (&plan.step, plan.stalled),
        (&None, Some(Obstacle::QuorumLost))
    );
    for text in ["demo-1 reports: run `accept-loss`", "raftery recover demo"] {
        assert!(advice.contains(text), "{advice}");
    }
}

#[test]
fn the_backup_is_offered_with_and_without_survivors() {
    let mut model = lost();
    (model.spec.has_backup, model.spec.backup_revision) = (true, Some(77));
    assert_stalled(
        &model,
        Obstacle::QuorumLost,
        "demo-0",
        "the backup has revision 77",
    );

    let mut model = Model::founded(3);
    (model.spec.has_backup, model.spec.backup_revision) = (true, Some(77));
    let before = disks(&model);
    (0..3).for_each(|ordinal| model.empty_disk(ordinal));
    assert!(!model.turn().advice.unwrap().contains("backup"));
    assert_eq!(steps(&mut model, 3600), "");
    assert_eq!(disks(&model), before);
    assert_stalled(
        &model,
        Obstacle::QuorumLost,
        "demo-0",
        "how to restore the backup",
    );
}

#[test]
fn empty_disks_lead_to_the_backup_of_the_spec() {
    let mut model = Model::founded(3);
    model.spec.restores_backup = true;
    (0..3).for_each(|ordinal| model.empty_disk(ordinal));
    model.run(60);
    assert_stalled(
        &model,
        Obstacle::QuorumLost,
        "empty disk",
        "how to restore the backup.",
    );
    assert!(!model.plan().advice.unwrap().contains("Do not delete"));

    model.notes = raftery_plan::Notes::default();
    for (restores, has_backup, advice) in [
        (true, true, "To restore the backup instead"),
        (false, false, "To start an empty cluster"),
    ] {
        (model.spec.restores_backup, model.spec.has_backup) = (restores, has_backup);
        assert_stalled(
            &model,
            Obstacle::ClusterConflict,
            "all disks are empty",
            advice,
        );
    }
}

#[test]
fn survivors_are_ordered_by_term_and_then_by_index() {
    let mut model = Model::founded(7);
    (3..7).for_each(|ordinal| model.freeze(ordinal));
    model.run(40);
    let mut observed = model.observe();
    for (ordinal, last_entry) in [(0, (2, 90)), (1, (3, 10)), (2, (3, 11))] {
        identity(&mut observed, ordinal).last_entry = last_entry;
    }
    let view = ClusterView::new(&model.spec, &observed, model.notes.clone(), model.now);
    let lost = view.lost_quorum().unwrap();
    let order: Vec<u32> = lost.survivors.iter().map(|(at, _)| *at).collect();
    assert_eq!((order, lost.silent), (vec![2, 1, 0], vec![3, 4, 5, 6]));
}

#[test]
fn a_slow_start_or_an_election_invites_no_recovery() {
    let mut model = Model::founded(3);
    model.edit(|spec| spec.replicas = 0);
    model.run(600);
    model.edit(|spec| spec.replicas = 3);
    model.run(10);
    model.pull_time = Duration::from_secs(400);
    model.delete_pod(0);
    model.delete_pod(1);
    for _ in 0..500 {
        model.turn();
        assert!(model.offered_survivors().is_empty(), "{}", model.plan());
    }
    assert_steady(&model);
}

#[test]
fn the_survivor_serves_and_old_disks_go_one_by_one() {
    let mut model = lost();
    let survivor = model.member_at(2);
    model.ask_for_recovery(2);
    assert_eq!(steps(&mut model, 5), "StartRecovery Recover");
    let rejoin = format!("DeleteClaim DeletePod {JOIN}");
    assert_eq!(steps(&mut model, 100), format!("{rejoin} {rejoin}"));
    assert_steady(&model);
    assert_eq!((model.member_at(2), &model.fence), (survivor, &None));
    assert_eq!(model.endpoints(), [0, 1, 2]);
    let request = model.spec.recover.unwrap();
    assert_eq!(model.notes.handled.recover, Some(request.value));
}

#[test]
fn an_emptied_disk_joins_before_an_old_one_goes() {
    let mut model = Model::founded(3);
    model.freeze(0);
    model.empty_disk(1);
    model.run(40);
    model.ask_for_recovery(2);
    let expected = format!("StartRecovery Recover {JOIN} DeleteClaim DeletePod {JOIN}");
    assert_eq!(steps(&mut model, 100), expected);
}

#[test]
fn a_majority_that_returns_unseen_gets_no_clients() {
    let mut model = recovering_until("DeleteClaim");
    return_unseen(&mut model);
    assert!(model.pods.values().all(|pod| pod.object.ready));
    assert_eq!(model.endpoints(), [0; 0]);
    assert_eq!(steps(&mut model, 2), "EndLineage");
    assert_eq!(model.endpoints(), [2]);
    model.run(200);
    assert_steady(&model);
}

#[test]
fn old_members_that_never_end_hold_up_nothing() {
    let mut model = recovering_until("DeleteClaim");
    return_unseen(&mut model);
    for _ in 0..200 {
        let plan = model.plan();
        if plan.step.is_some_and(|step| step.kind() == "EndLineage") {
            model.notes = plan.notes;
            model.pass(1);
        } else {
            model.turn();
        }
    }
    assert_steady(&model);
}

#[test]
fn a_recovery_survives_the_loss_of_the_status() {
    for kind in ["Recover", "DeleteClaim", "AddLearner", "Promote"] {
        let mut model = recovering_until(kind);
        model.turn();
        model.freeze(2);
        (model.notes, model.spec.recover) = (Notes::default(), None);
        return_unseen(&mut model);
        model.run(20);
        model.set_frozen(2, false);
        assert!(!model.run(300).contains(&"Recover"), "{kind}");
        assert_steady(&model);
    }
}

#[test]
fn a_silent_survivor_is_awaited_despite_an_old_quorum() {
    let mut model = recovering_until("Recover");
    model.turn();
    model.set_power(2, Power::Down);
    return_unseen(&mut model);
    assert_eq!(steps(&mut model, 1000), "");
    assert_eq!(model.endpoints(), [0; 0]);
    let delete = "delete pvc/data-demo-2 pod/demo-2";
    assert_stalled(&model, Obstacle::QuorumLost, "recovering from", delete);
}

#[test]
fn a_quorum_that_returns_first_cancels_the_recovery() {
    let mut model = recovering_until("Recover");
    let before = disks(&model);
    // The call is lost.
    model.notes = model.plan().notes;
    set_majority(&mut model, Power::Up);
    (0..15).for_each(|_| model.pass(1));
    assert_eq!(steps(&mut model, 10), "");
    assert_eq!(steps(&mut model, 60), "DeclineRecovery");
    assert_steady(&model);
    assert_eq!((disks(&model), model.endpoints()), (before, vec![0, 1, 2]));
}

#[test]
fn a_declined_request_has_no_effect_in_later_outages() {
    let mut model = Model::founded(3);
    model.ask_for_recovery(2);
    assert_declined(&mut model, "has a quorum");
    set_majority(&mut model, Power::Down);
    assert_eq!(steps(&mut model, 100), "");
    assert_stalled(&model, Obstacle::QuorumLost, "demo-0", "dev/recover-");
    let request = model.spec.recover.take();
    model.turn();
    model.spec.recover = request;
    assert_eq!(steps(&mut model, 5), "StartRecovery Recover");
}

#[test]
fn a_request_must_name_a_survivor_and_its_lineage() {
    let mut model = lost();
    model.ask_for_recovery(0);
    assert_declined(&mut model, "not among the survivors");
    model.ask_for_recovery(2);
    model.spec.recover.as_mut().unwrap().lineage = Lineage(1);
    assert_declined(&mut model, "is for lineage 1,");
}

#[test]
fn one_node_cannot_declare_the_lineage_ended() {
    let model = Model::founded(3);
    let plan = plan_with(&model, |observed| {
        let liar = identity(observed, 2);
        liar.ended = vec![std::mem::replace(&mut liar.lineage, Lineage(1))];
    });
    assert_eq!(plan.stalled, Some(Obstacle::ClusterConflict));
    assert_eq!((plan.step, plan.notes.fence), (None, None));
}
