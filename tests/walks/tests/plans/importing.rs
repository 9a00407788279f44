use raftery_plan::{Notes, Obstacle};
use raftery_walks::Model;

use crate::{JOIN, assert_stalled, assert_steady, disks, steps};

fn waiting() -> Model {
    let mut model = Model::new(3);
    model.spec.awaits_import = true;
    let taken = steps(&mut model, 200);
    assert!(taken.ends_with("MarkFounded AwaitImport"), "{taken}");
    model
}

#[test]
fn a_cluster_waits_for_its_import_without_a_deadline() {
    let mut model = waiting();
    for summary in ["waiting for an import", "importing revision 7"] {
        assert_eq!(steps(&mut model, 3600), "");
        assert_steady(&model);
        let plan = model.plan();
        assert_eq!(plan.summary, summary);
        assert!(plan.advice.unwrap().contains("raftery import demo FILE"));
        model.import_half();
    }
    let plan = model.plan();
    assert_eq!((&*plan.summary, plan.advice), ("up to date", None));
}

#[test]
fn a_cluster_that_imports_heals_scales_and_rolls() {
    let mut model = waiting();
    model.import_half();
    model.empty_disk(1);
    assert_eq!(
        steps(&mut model, 60),
        format!("StartReplacement Remove {JOIN}")
    );
    model.edit(|spec| spec.replicas = 5);
    model.set_template("t2");
    model.run(300);
    assert_steady(&model);
    assert!(model.pods.values().all(|pod| pod.object.template == "t2"));
    assert!(model.raft.is_importing());
}

#[test]
fn a_later_change_of_the_bootstrap_has_no_effect() {
    for mut model in [waiting(), Model::founded(3)] {
        model.edit(|spec| spec.awaits_import = !spec.awaits_import);
        assert_eq!(steps(&mut model, 60), "");
        model.notes = Notes::default();
        assert_eq!(steps(&mut model, 60), "");
        assert!(model.notes.founded);
    }
}

#[test]
fn an_import_without_quorum_and_status_keeps_its_disks() {
    let mut model = waiting();
    model.import_half();
    let before = disks(&model);
    model.empty_disk(0);
    model.empty_disk(1);
    model.notes = Notes::default();
    assert_eq!(steps(&mut model, 1000), "");
    assert_eq!(disks(&model), before);
    assert_stalled(&model, Obstacle::QuorumLost, "demo-0", "repeat the import");
    assert!(model.offered_survivors().is_empty());
}

#[test]
fn a_copy_of_an_importing_cluster_keeps_importing() {
    let mut model = waiting();
    model.import_half();
    model.restore_elsewhere(&model.clone(), &[]);
    (model.notes, model.spec.awaits_import) = (Notes::default(), false);
    let rejoin = format!("DeleteClaim DeletePod {JOIN}");
    assert_eq!(steps(&mut model, 100), format!("Recover {rejoin} {rejoin}"));
    assert_eq!(model.plan().summary, "importing revision 7");
}
