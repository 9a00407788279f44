use raftery_plan::{Obstacle, PlanState, Step};
use raftery_walks::{Flaw, Model, Power};

use crate::{JOIN, assert_stalled, assert_steady, disks, identity, plan_with, run_until, steps};

/// Returns a cluster whose operator has seen that the member at this ordinal is quarantined.
fn quarantined(size: u32, ordinal: u32) -> Model {
    let mut model = Model::founded(size);
    model.set_flaw(ordinal, Some(Flaw::Diverged));
    model.turn();
    model
}

#[test]
fn the_status_has_the_commands_for_both_decisions() {
    let model = quarantined(3, 1);
    for command in [
        "`kubectl raftery snapshot save demo demo-1.db --member demo-1 -n default`",
        "`kubectl raftery replace demo-1 -n default`",
        "`kubectl raftery recover demo --member demo-1 -n default`",
    ] {
        assert_stalled(
            &model,
            Obstacle::Quarantined,
            "demo-1 is quarantined: it has other entries",
            command,
        );
    }
}

#[test]
fn the_volume_stays_and_the_others_serve_whatever_follows() {
    let events: [fn(&mut Model); 11] = [
        |_| {},
        |model| model.freeze(2),
        |model| model.delete_pod(2),
        |model| model.set_power(2, Power::Down),
        |model| model.set_power(2, Power::Deleted),
        |model| model.set_flaw(2, Some(Flaw::Damaged)),
        |model| model.set_flaw(2, Some(Flaw::Unmountable)),
        |model| model.edit(|spec| spec.replicas = 1),
        |model| model.set_template("t2"),
        |model| model.set_class("fast"),
        |model| {
            model.edit(|spec| spec.leaves_cordoned_nodes = true);
            model.machines[2].cordoned = true;
        },
    ];
    let first = quarantined(3, 2);
    for (index, event) in events.into_iter().enumerate() {
        let mut model = first.clone();
        event(&mut model);
        for _ in 0..1000 {
            let plan = model.turn();
            assert_eq!(model.endpoints(), [0, 1], "{index}: {plan}");
        }
        assert_stalled(&model, Obstacle::Quarantined, "demo-2", "replace demo-2");
        assert_eq!(disks(&model), disks(&first), "{index}");
    }
}

#[test]
fn a_rollback_of_the_same_disk_changes_nothing() {
    let plan = plan_with(&quarantined(3, 1), |observed| {
        identity(observed, 1).rolled_back = true;
    });
    assert_eq!(
        (plan.step, plan.stalled),
        (None, Some(Obstacle::Quarantined))
    );
}

#[test]
fn a_quarantine_cancels_the_replacement_of_a_silent_member() {
    let mut model = Model::founded(3);
    let before = disks(&model);
    model.freeze(1);
    run_until(&mut model, "Swap");
    model.set_flaw(1, Some(Flaw::Diverged));
    model.set_frozen(1, false);
    assert_eq!(
        steps(&mut model, 600),
        "CancelReplacement Remove DeleteClaim"
    );
    assert_eq!(disks(&model), before);
}

#[test]
fn a_removal_that_arrives_late_keeps_the_volume() {
    let mut model = Model::founded(3);
    model.set_flaw(1, Some(Flaw::RolledBack));
    let removal = run_until(&mut model, "Remove");
    model.set_flaw(1, Some(Flaw::Diverged));
    model.turn();
    model.take_step(&removal);
    assert_eq!(steps(&mut model, 600), "");
    assert_stalled(
        &model,
        Obstacle::Quarantined,
        "exit code 10",
        "delete pvc/data-demo-1 pod/demo-1",
    );
    model.delete_claim(1);
    model.run(100);
    assert_steady(&model);
}

#[test]
fn other_members_are_healed_meanwhile() {
    let mut model = quarantined(5, 1);
    let before = disks(&model);
    model.empty_disk(3);
    assert_eq!(
        steps(&mut model, 100),
        format!("StartReplacement Remove {JOIN}")
    );
    assert_eq!(disks(&model)[1], before[1]);
    assert_eq!(model.endpoints(), [0, 2, 3, 4]);
}

#[test]
fn a_replacement_continues_with_the_majority() {
    let decisions: [fn(&mut Model); 2] = [
        |model| model.spec.replace = model.member_at(1),
        |model| model.delete_claim(1),
    ];
    for decide in decisions {
        let mut model = quarantined(3, 1);
        let before = disks(&model);
        decide(&mut model);
        model.run(100);
        assert_steady(&model);
        let kept = disks(&model)
            .into_iter()
            .zip(before)
            .map(|(now, then)| now == then);
        assert_eq!(Vec::from_iter(kept), [true, false, true]);
        assert_eq!(model.notes.quarantined, []);
    }
}

#[test]
fn a_recovery_continues_with_its_history_despite_a_leader() {
    let mut model = quarantined(3, 1);
    let before = disks(&model);
    model.ask_for_recovery(2);
    assert_eq!(model.turn().step, Some(Step::DeclineRecovery));
    model.ask_for_recovery(1);
    assert_eq!(steps(&mut model, 2), "StartRecovery Recover");
    model.run(300);
    assert_steady(&model);
    let kept = disks(&model)
        .into_iter()
        .zip(before)
        .map(|(now, then)| now == then);
    assert_eq!(Vec::from_iter(kept), [false, true, false]);
    assert_eq!(model.notes.quarantined, []);
}

#[test]
fn it_is_the_last_survivor_although_its_log_is_longer() {
    let mut model = quarantined(3, 1);
    model.set_power(0, Power::Down);
    model.run(40);
    let plan = plan_with(&model, |observed| {
        identity(observed, 1).last_entry = (99, 99);
    });
    let advice = plan.advice.unwrap();
    assert!(advice.contains("with the data of demo-2"), "{advice}");
    assert!(advice.contains("--member demo-1"), "{advice}");
    model.set_power(2, Power::Down);
    assert_stalled(
        &model,
        Obstacle::QuorumLost,
        "demo-1 is quarantined",
        "so it lacks all writes since",
    );
}

#[test]
fn a_person_chooses_among_copies_with_different_histories() {
    for (deleted, kept) in [(&[1][..], 0), (&[0, 2], 1)] {
        let mut model = quarantined(3, 1);
        let before = disks(&model);
        model.restore_elsewhere(&model.clone(), &[]);
        assert_eq!(steps(&mut model, 600), "");
        assert_stalled(
            &model,
            Obstacle::Quarantined,
            "are copies",
            "delete pvc/data-demo-1 pod/demo-1",
        );
        for &ordinal in deleted {
            model.delete_claim(ordinal);
            model.delete_pod(ordinal);
        }
        model.run(300);
        assert_eq!(model.plan().state, PlanState::Steady, "{}", model.plan());
        assert_eq!(disks(&model)[kept], before[kept]);
    }
}

#[test]
fn two_rolled_back_members_lead_to_the_intact_one() {
    let mut model = Model::founded(3);
    model.set_flaw(0, Some(Flaw::RolledBack));
    model.set_flaw(1, Some(Flaw::RolledBack));
    assert_eq!(steps(&mut model, 40), "");
    let command =
        "Run `kubectl raftery recover demo -n default` to continue with the data of demo-2.";
    assert_stalled(
        &model,
        Obstacle::QuorumLost,
        "demo-1 has an outdated copy",
        command,
    );
    model.ask_for_recovery(2);
    model.run(200);
    assert_steady(&model);
}
