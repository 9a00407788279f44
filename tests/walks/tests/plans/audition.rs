use raftery_plan::{Comparison, Notes, Obstacle};
use raftery_walks::Model;

use crate::{JOIN, assert_stalled, assert_steady, disks, identity, plan_with, run_until, steps};

fn before_comparison(size: u32, template: &str) -> Model {
    let mut model = Model::founded(size);
    model.set_template(template);
    run_until(&mut model, "Compare");
    model
}

#[track_caller]
fn assert_taken_back(model: &Model) {
    assert_stalled(
        model,
        Obstacle::RolloutFailed,
        "had data that differs",
        "kubectl edit",
    );
    assert_eq!(model.voters().count(), model.spec.replicas as usize);
    assert!(model.raft.members.values().all(|member| member.hash == 0));
    assert!(model.pods.values().all(|pod| pod.object.template == "t1"));
}

#[test]
fn only_a_missing_answer_delays_a_rollout() {
    for (size, template, is_equal, is_delayed) in [
        (3, "t2", None, false),
        (1, "image-good", None, false),
        (2, "image-good", Some(true), false),
        (3, "image-good", Some(true), false),
        (3, "image-mute", Some(false), true),
        (3, "image-deaf", Some(false), true),
    ] {
        let prove = |template: &str| {
            let mut model = Model::founded(size);
            model.set_template(template);
            while model.notes.proven_template.as_deref() != Some(template) {
                assert_eq!(model.turn().stalled, None, "{template}");
            }
            model
        };
        let mut model = prove(template);
        let delay = model.now.duration_since(prove("t2").now).as_secs();
        assert_eq!(delay, if is_delayed { 25 } else { 0 }, "{template}");
        assert_eq!(
            model.notes.audition.as_ref().map(|it| it.is_equal),
            is_equal
        );
        assert!(!steps(&mut model, 100).contains("Compare"));
        assert_steady(&model);
    }
}

#[test]
fn a_canary_with_other_data_is_replaced_once() {
    for size in [3, 4, 5] {
        let mut model = before_comparison(size, "image-wrong");
        assert_eq!(
            steps(&mut model, 600),
            format!("Compare StartReplacement Remove DeleteClaim DeletePod {JOIN}")
        );
        assert_taken_back(&model);
        model.set_template("image-good");
        model.run(200);
        assert_steady(&model);
    }
}

#[test]
fn nothing_hides_a_difference() {
    let changes: [fn(&mut Model); 4] = [
        |model| model.notes = Notes::default(),
        |model| model.raft.leader = model.member_at(1),
        |model| {
            model.run(2);
            model.delete_pod(1);
        },
        |model| {
            model.spec.paused = true;
            model.run(600);
            model.spec.paused = false;
        },
    ];
    for change in changes {
        let mut model = before_comparison(3, "image-wrong");
        change(&mut model);
        model.run(200);
        assert_taken_back(&model);
    }
}

#[test]
fn a_disk_stays_until_a_majority_has_other_data() {
    let mut model = before_comparison(3, "image-wrong");
    model.freeze(2);
    assert_eq!(steps(&mut model, 20), "Compare");
    assert_stalled(
        &model,
        Obstacle::RolloutFailed,
        "no majority",
        "replace demo-1",
    );
    model.set_frozen(2, false);
    model.run(100);
    assert_taken_back(&model);
}

#[test]
fn a_person_decides_between_two_members() {
    let mut model = Model::founded(2);
    model.raft.leader = model.member_at(1);
    let before = disks(&model);
    for (template, replicas) in [("image-wrong", 2), ("image-good", 2), ("t1", 2), ("t1", 1)] {
        model.set_template(template);
        model.spec.replicas = replicas;
        model.run(200);
        assert_stalled(
            &model,
            Obstacle::RolloutFailed,
            "no majority",
            "replace demo-0",
        );
        assert_eq!((&disks(&model), model.leader_ordinal()), (&before, Some(1)));
    }
    model.spec.replace = model.member_at(0);
    model.run(200);
    assert_steady(&model);
    assert!(model.raft.members.values().all(|member| member.hash == 0));
}

#[test]
fn a_difference_after_the_deadline_still_stops_the_rollout() {
    let mut model = before_comparison(5, "image-mute");
    run_until(&mut model, "EvictPod");
    model.run(8);
    let witnesses = [0, 3, 4].map(|at| model.member_at(at).unwrap()).to_vec();
    let plan = plan_with(&model, |observed| {
        identity(observed, 1).comparison = Comparison::Different(String::new(), witnesses);
    });
    assert_eq!(plan.stalled, Some(Obstacle::RolloutFailed));
    assert_eq!(plan.workload.unwrap().template, "t1");
}

#[test]
fn a_learner_with_other_data_never_votes() {
    let mut model = Model::founded(3);
    model.edit(|spec| spec.replicas = 4);
    run_until(&mut model, "AddLearner");
    model.set_template("image-wrong");
    model.pods.get_mut(&3).unwrap().object.template = "image-wrong".to_owned();
    let steps = steps(&mut model, 200);
    assert!(steps.contains("AssignIdentity Compare Remove"), "{steps}");
    assert_taken_back(&model);
}

#[test]
fn a_person_can_exempt_one_image() {
    for (trusted, is_rolled_out) in [("image-wrong", true), ("image-good", false)] {
        let mut model = Model::founded(3);
        model.spec.trusted_image = Some(trusted.to_owned());
        model.set_template("image-wrong");
        model.run(100);
        assert_eq!(model.plan().is_rolled_out, is_rolled_out);
    }
}

#[test]
fn much_data_gets_more_time_for_its_comparison() {
    let mut model = before_comparison(3, "image-mute");
    model.run(2);
    model.now += std::time::Duration::from_secs(600);
    for (gib, is_given_up) in [(0, true), (30, false)] {
        let plan = plan_with(&model, |observed| {
            for ordinal in 0..3 {
                let space = identity(observed, ordinal).space.as_mut().unwrap();
                (space.data_bytes, space.quota_bytes) = (gib << 30, 64 << 30);
            }
        });
        assert_eq!(plan.notes.audition.is_some(), is_given_up, "{gib} GiB");
    }
}
