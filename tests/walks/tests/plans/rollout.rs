use std::time::Duration;

use raftery_plan::{Obstacle, Role, Step};
use raftery_walks::{Model, Power};

use crate::{assert_stalled, assert_steady, disks, identity, plan_with, run_until, steps};

#[test]
fn followers_are_evicted_first_and_the_leader_last() {
    let mut model = Model::founded(3);
    model.set_template("t2");
    let (mut order, mut times) = (Vec::new(), Vec::new());
    for second in 0..100 {
        if let Some(step) = model.turn().step {
            order.push((step.kind(), step.ordinal().unwrap()));
            times.push(second);
        }
    }
    assert!(
        matches!(
            order[..],
            [
                ("EvictPod", 1),
                ("EvictPod", 2),
                ("Transfer", _),
                ("EvictPod", 0)
            ]
        ),
        "{order:?}"
    );
    assert!(
        times[1] - times[0] > 10 && times[2] - times[1] > 10,
        "{times:?}"
    );
    assert!(model.plan().is_rolled_out);
}

#[test]
fn a_bad_template_is_reported_and_taken_back() {
    for (template, cause) in [
        ("crash", "exit code 1"),
        ("no-mount", "FailedMount"),
        ("bad-option", "exit code 2"),
        ("oom", "OOMKilled"),
        ("no-image", "ImagePullBackOff"),
        ("too-large", "Unschedulable"),
        ("forbidden", "exceeded quota"),
        ("hang", "demo-"),
        ("isolated", "leader"),
    ] {
        for size in [1, 2, 3, 5] {
            println!("{template} with {size} members");
            let mut model = Model::founded(size);
            let before = disks(&model);
            model.set_template(template);
            model.run(300);
            assert_stalled(
                &model,
                Obstacle::RolloutFailed,
                cause,
                "kubectl edit raftcluster demo",
            );
            assert_eq!(model.plan().summary.matches("not rolled out").count(), 1);
            assert!(
                model
                    .pods
                    .values()
                    .all(|pod| pod.object.ready && pod.object.template == "t1")
            );
            assert!(!model.plan().is_rolled_out);
            model.set_template("t1");
            assert_eq!(steps(&mut model, 10), "");
            assert_steady(&model);
            assert_eq!(disks(&model), before);
        }
    }
}

#[test]
fn a_template_that_fails_late_costs_no_disk() {
    let mut model = Model::founded(3);
    let before = disks(&model);
    model.set_template("leak");
    model.run(600);
    assert_stalled(&model, Obstacle::RolloutFailed, "OOMKilled", "kubectl edit");
    assert_eq!(disks(&model), before);
}

#[test]
fn a_drained_pod_keeps_the_template_that_works() {
    let mut model = Model::founded(5);
    model.set_template("no-image");
    model.run(15);
    assert_eq!(model.pods[&1].object.template, "no-image");
    assert!(model.drain(2));
    assert!(!model.drain(3));
    model.run(10);
    assert_eq!(model.pods[&2].object.template, "t1");
}

#[test]
fn a_drain_between_plan_and_eviction_keeps_the_quorum() {
    let mut model = Model::founded(3);
    model.set_template("t2");
    let plan = run_until(&mut model, "EvictPod");
    assert!(model.drain(2));
    model.take_step(&plan);
    assert!(!model.pods[&1].object.terminating);
}

#[test]
fn more_memory_helps_even_without_a_quorum() {
    let mut model = Model::founded(5);
    model.set_template("oom");
    model.notes.proven_template = Some("oom".to_owned());
    for pod in model.pods.values_mut() {
        pod.object.template = "oom".to_owned();
    }
    model.run(100);
    assert_stalled(&model, Obstacle::QuorumLost, "OOMKilled", "spec.resources");
    model.set_template("t2");
    model.run(100);
    assert_steady(&model);
}

#[test]
fn slow_pulls_and_slow_starts_fail_no_rollout() {
    let mut model = Model::founded(3);
    model.pull_time = Duration::from_secs(400);
    model.start_time = Duration::from_secs(150);
    model.set_template("t2");
    assert_eq!(steps(&mut model, 2000), "EvictPod Transfer EvictPod");
    assert_steady(&model);
}

#[test]
fn settings_that_a_node_ignores_delay_no_rollout() {
    let mut model = Model::founded(3);
    model.edit(|spec| spec.scoring.slow_ratio = 9);
    assert_eq!(
        model.plan().step,
        Some(Step::Configure {
            scoring: model.spec.scoring
        })
    );
    model.set_template("t2");
    for _ in 0..100 {
        model.turn();
        model.raft.scoring.slow_ratio = 3;
    }
    assert!(model.plan().is_rolled_out);
}

#[test]
fn no_outage_brings_a_failed_template_back() {
    let mut model = Model::founded(3);
    model.set_template("crash");
    model.run(1000);
    for _ in 0..100 {
        let partitioned = plan_with(&model, |observed| {
            identity(observed, 0).role = Role::Candidate;
            observed
                .ordinals
                .values_mut()
                .flat_map(|seen| &mut seen.pod)
                .for_each(|pod| pod.ready = false);
        });
        assert_eq!(
            (
                partitioned.step,
                partitioned.workload.unwrap().template.as_str()
            ),
            (None, "t1")
        );
        model.notes = partitioned.notes;
        model.pass(1);
    }
    for power in [Power::Down, Power::Up].repeat(6) {
        (0..3).for_each(|machine| model.set_power(machine, power));
        assert_eq!(steps(&mut model, 12), "");
    }
}

#[test]
fn a_failure_of_the_second_pod_is_taken_back() {
    let mut model = Model::founded(3);
    let before = disks(&model);
    model.set_template("crash-at-2");
    model.run(300);
    assert_stalled(
        &model,
        Obstacle::RolloutFailed,
        "demo-2 terminated with exit code 101",
        "kubectl edit",
    );
    assert!(model.pods.values().all(|pod| pod.object.ready));
    assert_eq!(disks(&model), before);
}

#[test]
fn undoing_a_change_ends_a_start_that_hangs() {
    let mut model = Model::founded(3);
    model.start_time = Duration::from_secs(150);
    model.set_template("t2");
    model.run(20);
    model.set_template("t1");
    assert_eq!(steps(&mut model, 40), "DeletePod");
}

#[test]
fn a_pod_that_could_not_return_is_not_restarted() {
    let mut model = Model::founded(1);
    model.machines[0].cordoned = true;
    model.set_template("t2");
    assert_eq!(steps(&mut model, 100), "");
    assert_stalled(
        &model,
        Obstacle::PodUnschedulable,
        "cordoned",
        "uncordon n0",
    );
}

#[test]
fn a_canary_on_a_cordoned_machine_has_not_failed() {
    let mut model = Model::founded(3);
    model.set_template("t2");
    run_until(&mut model, "EvictPod");
    model.turn();
    model.machines[1].cordoned = true;
    model.run(1000);
    model.machines[1].cordoned = false;
    model.run(100);
    assert_steady(&model);
}

#[test]
fn a_bad_secret_holds_a_rollout() {
    let mut model = Model::founded(3);
    model.set_template("t2");
    run_until(&mut model, "EvictPod");
    let plan = plan_with(&model, |observed| observed.has_bad_secret = true);
    assert_eq!(plan.step, None);
    assert!(plan.summary.contains("spec.tls"), "{plan}");
}

#[test]
fn another_secret_repairs_a_cluster_whose_certificate_expired() {
    for size in [1, 2, 3, 5] {
        let mut model = Model::founded(size);
        let before = disks(&model);
        model.expired_templates.insert("t1".to_owned());
        assert_eq!(steps(&mut model, 100), "");
        model.set_template("t2");
        model.run(200);
        assert_steady(&model);
        assert!(model.pods.values().all(|pod| pod.object.ready));
        assert_eq!(disks(&model), before);
    }
}

#[test]
fn an_expired_certificate_reaches_only_one_pod() {
    for expired in [&["t2"][..], &["t1", "t2"]] {
        let mut model = Model::founded(3);
        model.expired_templates = expired.iter().map(ToString::to_string).collect();
        model.set_template("t2");
        model.run(300);
        let renewed = model.pods.values();
        assert_eq!(renewed.filter(|pod| pod.object.template == "t2").count(), 1);
        model.set_template("t3");
        model.run(200);
        assert_steady(&model);
    }
}

#[test]
fn an_expired_certificate_does_not_risk_the_quorum() {
    let mut model = Model::founded(3);
    model.expired_templates.insert("t1".to_owned());
    model.set_power(2, Power::Down);
    model.pass(5);
    model.set_template("t2");
    assert_eq!(steps(&mut model, 100), "");
}

#[test]
fn a_rollout_waits_until_the_successor_could_start() {
    let refuse: fn(&mut Model, bool) =
        |model, is_on| model.admission.refusal = is_on.then(|| "a LimitRange".to_owned());
    let taint: fn(&mut Model, bool) = |model, is_on| {
        (model.machines.iter_mut()).for_each(|it| it.is_tainted = is_on);
    };
    for (hinder, obstacle, cause) in [
        (refuse, Obstacle::RolloutFailed, "a LimitRange"),
        (taint, Obstacle::PodUnschedulable, "labels or taints"),
    ] {
        let mut model = Model::founded(3);
        hinder(&mut model, true);
        model.set_template("v2");
        assert_eq!(steps(&mut model, 100), "");
        assert_stalled(&model, obstacle, cause, "skip-admission-check=true");
        assert_eq!(model.plan().workload.unwrap().template, "t1");
        hinder(&mut model, false);
        assert!(model.run(400).contains(&"EvictPod"));
        assert_steady(&model);
    }
}

#[test]
fn a_refusal_withholds_no_repair_from_a_broken_pod() {
    let mut model = Model::founded(3);
    model.set_template("crash");
    run_until(&mut model, "EvictPod");
    model.run(5);
    model.admission.refusal = Some("a policy".to_owned());
    assert!(model.run(400).contains(&"DeletePod"));
    assert!(model.pods.values().all(|pod| pod.object.ready));
}
