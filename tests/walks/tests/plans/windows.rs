use raftery_plan::{Alarm, FailSlow};
use raftery_walks::{Flaw, Model, Topology, printed};

use crate::spread::cluster;
use crate::{assert_steady, run_until, steps};

fn closed() -> Model {
    let mut model = Model::founded(3);
    model.set_window(false);
    model
}

fn has_template(model: &Model, template: &str) -> bool {
    model.pods.values().all(|it| it.object.template == template)
}

#[test]
fn rollouts_and_moves_wait_without_a_slot() {
    let changes: [(fn(&mut Model), _, _); 2] = [
        (|model| model.set_template("t2"), "", "restart the pods"),
        (
            |model| model.set_class("fast"),
            "RecreateStatefulSet",
            "move the members",
        ),
    ];
    for (change, preparation, what) in changes {
        let mut model = closed();
        change(&mut model);
        assert_eq!(steps(&mut model, 900), preparation);
        let plan = model.plan();
        assert!(plan.only_awaits_window && plan.stalled.is_none() && !plan.notes.holds_slot());
        let summary =
            format!("waiting for the maintenance window at 2026-01-08T00:03:20Z to {what}");
        assert!(plan.summary.starts_with(&summary), "{plan}");
        assert!(printed(&plan, "raftery.dev/skip-queue=2").is_some());
        model.set_window(true);
        model.run(900);
        assert_steady(&model);
    }
}

#[test]
fn a_rollout_and_its_rollback_finish_after_the_window() {
    for (template, result) in [("t2", "t2"), ("crash", "t1")] {
        let mut model = Model::founded(3);
        model.set_template(template);
        run_until(&mut model, "EvictPod");
        model.set_window(false);
        model.run(600);
        assert!(has_template(&model, result), "{}", model.plan());
        assert!(model.pods.values().all(|it| it.object.ready));
    }
}

#[test]
fn healing_waits_for_no_window_and_keeps_the_template() {
    let faults: [fn(&mut Model); 4] = [
        |model| model.set_flaw(1, Some(Flaw::Damaged)),
        |model| model.freeze(0),
        |model| model.empty_disk(2),
        |model| model.spec.replace = model.member_at(1),
    ];
    for fault in faults {
        let mut model = closed();
        model.set_template("t2");
        fault(&mut model);
        assert!(model.run(600).contains(&"StartReplacement"));
        assert!(
            model.plan().only_awaits_window && has_template(&model, "t1"),
            "{}",
            model.plan()
        );
        assert_eq!(model.voters().count(), 3);
    }
}

#[test]
fn urgent_changes_and_cures_wait_for_no_window() {
    let causes: [fn(&mut Model); 2] = [
        |model| model.spec.is_template_urgent = true,
        |model| model.raft.alarm = Some(Alarm::NoSpace(None)),
    ];
    for cause in causes {
        let mut model = closed();
        model.set_template("t2");
        cause(&mut model);
        model.run(300);
        assert!(has_template(&model, "t2"), "{}", model.plan());
    }
}

#[test]
fn only_a_move_off_a_cordoned_node_begins_outside_a_window() {
    let mut model = cluster(3, 3, Topology::default());
    model.set_window(false);
    model.spec.leaves_cordoned_nodes = true;
    let machine = model.pods[&1].machine.unwrap();
    model.drain(1);
    model.run(600);
    assert!(model.claims.values().all(|it| it.machine != Some(machine)));
    model.machines[machine].cordoned = false;
    assert_eq!(steps(&mut model, 900), "");
    assert!(
        model
            .plan()
            .summary
            .contains("before the maintenance window at")
    );
    model.set_window(true);
    model.run(900);
    assert!(model.claims.values().any(|it| it.machine == Some(machine)));
}

#[test]
fn a_move_that_waits_does_not_keep_a_slow_member() {
    let mut model = closed();
    model.spec.fail_slow = FailSlow::Replace;
    model.set_class("fast");
    let slow = model.member_at(1).unwrap();
    model.set_flaw(1, Some(Flaw::Slow));
    model.run(1800);
    assert!(model.voters().all(|it| it != slow), "{}", model.plan());
}
