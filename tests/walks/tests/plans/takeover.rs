use std::time::Duration;

use raftery_plan::takeover::{self, Object, Observed, Phase, Pod};
use raftery_plan::{Machine, MachineState, ObjectVersion, Obstacle};
use raftery_walks::{Flaw, Model, walk_takeover};

use crate::{JOIN, assert_steady, disks, plan_with, steps};

/// Returns a cluster whose old pods are gone, and whose claims have no marks.
fn taken_over(replicas: u32) -> Model {
    let mut model = Model::founded(replicas);
    model.statefulset = None;
    model.pods.clear();
    let claims = model.claims.iter_mut().map(|(ordinal, claim)| {
        claim.object.member = None;
        (*ordinal, claim.object.version.uid.clone())
    });
    model.notes = model.notes.after_takeover(claims.collect());
    model
}

/// `SEED=n` prints the trace of one walk.
#[test]
fn random_takeovers_break_no_rule() {
    if let Ok(seed) = std::env::var("SEED") {
        return walk_takeover(seed.parse().unwrap(), true);
    }
    for seed in 0..400 {
        println!("SEED={seed}");
        walk_takeover(seed, false);
    }
}

#[test]
fn each_state_of_a_takeover_has_one_next_step() {
    use Phase::{Done, Stopping, Waiting};
    type Change = fn(&mut Observed);
    fn object() -> Object {
        let (uid, resource_version) = <_>::default();
        Object {
            kind: "Pod".to_owned(),
            name: "demo-0".to_owned(),
            version: ObjectVersion {
                uid,
                resource_version,
            },
        }
    }
    let model = Model::new(3);
    let cordon: Change = |old| {
        old.pods[0].machine = Some(Machine {
            name: "n0".to_owned(),
            state: MachineState::Cordoned,
        });
    };
    let withdraw: Change = |old| old.is_requested = false;
    let orphan: Change = |old| old.statefulsets.clear();
    let hang: Change = |old| {
        old.statefulsets.clear();
        old.pods[0].deadline = Some(jiff::Timestamp::UNIX_EPOCH);
    };
    let end: Change = |old| (old.statefulsets, old.pods) = <_>::default();
    let cases: [(Phase, Change, Phase, &str); 10] = [
        (Waiting, withdraw, Waiting, "TakeoverRequired"),
        (Waiting, cordon, Waiting, "TakeoverBlocked"),
        (
            Waiting,
            |old| old.unlabelled.push(object()),
            Waiting,
            "LabelOldObject",
        ),
        (
            Waiting,
            |old| old.has_certificates = false,
            Waiting,
            "IssueCertificates",
        ),
        (Waiting, |_| {}, Stopping, "DeleteOldStatefulSet"),
        (Stopping, withdraw, Stopping, "DeleteOldStatefulSet"),
        (Stopping, cordon, Stopping, "DeleteOldStatefulSet"),
        (Stopping, orphan, Stopping, "DeleteOldPod"),
        (Stopping, hang, Stopping, "TakeoverBlocked"),
        (Stopping, end, Done, ""),
    ];
    for (phase, change, next, expected) in cases {
        let mut observed = Observed {
            is_requested: true,
            has_certificates: true,
            statefulsets: vec![object()],
            pods: vec![Pod {
                object: object(),
                deadline: None,
                machine: None,
            }],
            ..Observed::default()
        };
        change(&mut observed);
        let plan = takeover::plan(&model.spec, &observed, phase, model.now);
        let found = plan.step.as_ref().map(takeover::Step::kind);
        let found = found.or(plan.stalled.map(|(reason, _)| reason));
        assert_eq!((plan.phase, found.unwrap_or_default()), (next, expected));
    }
}

#[test]
fn a_long_conversion_costs_no_disk() {
    let mut model = taken_over(3);
    let before = disks(&model);
    model.start_time = Duration::from_secs(800);
    assert_eq!(steps(&mut model, 900), "MarkClaim");
    assert_steady(&model);
    assert_eq!(disks(&model), before);
}

#[test]
fn all_old_members_start_even_if_the_spec_wants_fewer() {
    let mut model = taken_over(5);
    model.edit(|spec| spec.replicas = 1);
    assert_eq!(model.plan().workload.unwrap().replicas, 5);
    model.run(200);
    assert_steady(&model);
}

#[test]
fn only_damage_lets_an_unconverted_disk_be_replaced() {
    for (code, is_replaced) in [(11, false), (14, false), (137, false), (12, true)] {
        let mut model = taken_over(3);
        model.set_flaw(2, Some(Flaw::Damaged));
        let plan_of = |model: &Model| {
            plan_with(model, |observed| {
                let pod = observed.ordinals.get_mut(&2).unwrap().pod.as_mut();
                if let Some(exit) = pod.and_then(|pod| pod.last_exit.as_mut()) {
                    exit.code = code;
                }
            })
        };
        let replaces = (0..600).any(|_| {
            let plan = plan_of(&model);
            model.notes = plan.notes.clone();
            model.apply_workload(&plan);
            model.take_step(&plan);
            model.pass(1);
            plan.step.is_some_and(|step| step.kind() != "MarkClaim")
        });
        assert_eq!(replaces, is_replaced, "{code}");
        if !is_replaced {
            assert_eq!(plan_of(&model).stalled, Some(Obstacle::PodFailing));
        }
    }
}

#[test]
fn a_user_can_replace_a_member_that_never_started() {
    let mut model = taken_over(3);
    model.set_flaw(2, Some(Flaw::Unmountable));
    model.run(30);
    model.spec.replace = model.member_at(2);
    let replacement = format!("StartReplacement Remove DeleteClaim DeletePod {JOIN}");
    assert_eq!(steps(&mut model, 100), replacement);
    assert_steady(&model);
}
