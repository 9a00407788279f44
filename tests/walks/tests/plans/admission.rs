use raftery_plan::restore::Phase;
use raftery_walks::{Model, printed};

use crate::{assert_steady, plan_with};

#[test]
fn a_refused_pod_gets_the_corrected_template() {
    for missing in 1..=3 {
        let mut model = Model::founded(3);
        model.policies.memory_mib_max = Some(1);
        (0..missing).for_each(|ordinal| model.delete_pod(ordinal));
        model.run(100);
        let plan = model.plan();
        model.execute(printed(&plan, "edit raftcluster").unwrap());
        model.run(300);
        assert_steady(&model);
    }
}

#[test]
fn a_full_quota_only_holds_up_pods_that_grow() {
    for adds_sidecar in [false, true] {
        let mut model = Model::founded(3);
        model.policies.quota = model.requested().map(Some);
        model.policies.adds_sidecar = adds_sidecar;
        model.set_template("v2");
        assert_eq!(model.run(300).is_empty(), adds_sidecar);
        assert_eq!(model.plan().is_rolled_out, !adds_sidecar);
        assert_eq!(model.endpoints().len(), 3);
    }
}

#[test]
fn a_restore_checks_again_after_its_trial_restart() {
    let mut model = Model::founded(3);
    // The first member that restarts takes the only room for a sidecar.
    model.policies.quota = [None, Some(model.requested()[1] + 300)];
    model.policies.adds_sidecar = true;
    let writes = model.restores.acknowledged;
    model.ask_for_restore("id=1");
    assert!(model.run(100).contains(&"DeletePod"));
    assert_eq!(model.restore_phase(), Some(Phase::Refused));
    assert_eq!(model.restores.acknowledged - writes, 100);
    assert_steady(&model);
}

#[test]
fn lifting_a_fence_stops_no_pod_that_could_not_return() {
    for (fenced, is_edited) in [(1, false), (3, false), (1, true), (3, true)] {
        let mut model = Model::founded(3);
        model.ask_for_restore("id=1");
        let is_reached = (0..200).any(|_| {
            model.turn();
            model.pass(1);
            let seen = model.observe();
            let responding = seen.ordinals.values().filter(|it| it.node.is_some());
            seen.restore.fenced_pods.len() == fenced && responding.count() == 3
        });
        assert!(is_reached);
        model.policies.memory_mib_max = Some(1);
        model.ask_for_restore("id=1,cancel");
        model.run(100);
        let plan = model.plan();
        assert_eq!(model.pods.len(), 3, "{plan}");
        assert!(plan.summary.contains("would be refused"), "{plan}");
        if is_edited {
            model.execute(printed(&plan, "edit raftcluster").unwrap());
        } else {
            model.policies.memory_mib_max = None;
        }
        model.run(400);
        assert_steady(&model);
        assert!(!model.is_restoring());
    }
}

#[test]
fn discarding_a_disk_is_only_advised_if_that_helps() {
    for is_webhook_down in [false, true] {
        let mut model = Model::founded(3);
        model.policies.quota = model.requested().map(Some);
        model.policies.is_webhook_down = is_webhook_down;
        model.spec.replace = model.member_at(1);
        model.run(200);
        let plan = model.plan();
        assert!(plan.summary.contains("demo-3 cannot be created"), "{plan}");
        assert_eq!(printed(&plan, "delete pvc/").is_none(), is_webhook_down);
    }
}

#[test]
fn advice_to_uncordon_never_has_a_placeholder() {
    let mut model = Model::founded(3);
    model.machines.truncate(3);
    (model.spec.leaves_cordoned_nodes, model.machines[1].cordoned) = (true, true);
    model.run(100);
    assert_eq!(
        printed(&model.plan(), "uncordon"),
        Some("kubectl uncordon n1")
    );
    let plan = plan_with(&model, |it| it.ordinals.get_mut(&1).unwrap().machine = None);
    assert_eq!(printed(&plan, "uncordon"), None);
}
