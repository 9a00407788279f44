use raftery_plan::{Obstacle, PlanState};
use raftery_walks::Model;

use crate::{assert_stalled, assert_steady, disks, steps};

fn old() -> Model {
    let mut model = Model::founded(3);
    model.old_templates.insert("t1".to_owned());
    model
}

#[test]
fn old_members_get_no_step() {
    let changes: [fn(&mut Model); 5] = [
        |model| model.set_template("t2"),
        |model| model.empty_disk(1),
        |model| model.edit(|spec| spec.replicas = 1),
        |model| model.edit(|spec| spec.scoring.slow_ratio += 1),
        |model| drop(model.ask_for_restore("id=1")),
    ];
    for change in changes {
        let mut model = old();
        change(&mut model);
        assert_eq!(steps(&mut model, 600), "");
        assert_eq!(model.plan().workload, None);
        assert!(!model.is_restoring());
        assert_stalled(&model, Obstacle::OldMembers, "0.11.0", "operator 0.12.0");
    }
}

#[test]
fn old_members_stop_and_continue_on_their_volumes() {
    let mut model = old();
    let before = disks(&model);
    model.set_template("t2");
    model.edit(|spec| (spec.replicas, spec.stop_awaits_backup) = (0, true));
    assert_eq!(steps(&mut model, 30), "");
    model.spec.stop_awaits_backup = false;
    assert_eq!(steps(&mut model, 60), "");
    assert!(model.pods.is_empty() && model.plan().state == PlanState::Stopped);

    // The operator offers no earlier template once such members are stopped.
    let mut observed = model.observe();
    observed.templates.clear();
    let plan = model.plan_for(&observed);
    model.notes = plan.notes.clone();
    model.apply_workload(&plan);
    model.run(20);
    model.edit(|spec| spec.replicas = 3);
    assert_eq!(steps(&mut model, 300), "");
    assert_steady(&model);
    assert_eq!(disks(&model), before);
}
