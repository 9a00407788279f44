//! Tables for the choice of MongoDB's image.

use jiff::Timestamp;

use super::image::{Inputs, Notes, Plan, PodFailure, plan};

fn change<'a>(from: &'a str, to: &'a str) -> Inputs<'a> {
    Inputs {
        named: Some(to),
        default: "default",
        proven: Some(from),
        has_data: true,
        ..Inputs::default()
    }
}

/// Plans at this time, and lets the StatefulSet follow.
fn apply(inputs: &mut Inputs<'_>, notes: &mut Notes, second: i64) -> Plan {
    let plan = plan(
        "demo",
        "shop",
        inputs,
        notes,
        Timestamp::from_second(second).unwrap(),
    );
    inputs.applied = Some(plan.images.clone());
    plan
}

fn failure(has_exited: bool, is_of_preparer: bool) -> PodFailure {
    PodFailure {
        message: "the cause".to_owned(),
        has_exited,
        is_of_preparer,
    }
}

#[test]
fn files_are_prepared_unless_the_series_provably_stays() {
    for (from, to, is_prepared) in [
        ("m:8.0.1", "m:8.0.2-noble@sha256:1", false),
        ("m:8.0.2", "m:v8.0.1", false),
        ("old/m:dev", "new:5000/m:dev", false),
        ("old/m@sha256:1", "new/m@sha256:1", false),
        ("m:7.0", "m:8.0", true),
        ("m:4.4", "m:5.0", true),
        ("m:8.0", "m:8.3", true),
        ("m:8.2", "m:8.3", true),
        ("m:8.2", "m:8.0", true),
        ("m:8.3", "m:9.0", true),
        ("m:8.0", "m:7.0", true),
        ("m:7", "m:8", true),
        ("m:8@sha256:1", "m:8@sha256:2", true),
        ("m:6.0", "m:latest", true),
        ("m:6.0", "r:9/m", true),
        ("m:6.0", "m@sha256:9", true),
        ("m:6.0", "m:2026.01", true),
        ("m:1.0.0", "m:1.0.1", true),
    ] {
        let plan = apply(&mut change(from, to), &mut Notes::default(), 0);
        assert_eq!((&*plan.images.server, plan.warning), (to, None));
        let preparer = plan.images.preparer.as_deref();
        assert_eq!(preparer, is_prepared.then_some(from), "{from} to {to}");
    }
}

#[test]
fn only_an_empty_volume_may_skip_a_major_version() {
    for (from, to, between) in [
        ("m:6.0", "m:8.0", "MongoDB 7.0"),
        ("m:6", "r:5000/m:8-noble@sha256:1", "MongoDB 7.0"),
        ("m:7.0.3", "m:8.2.1", "MongoDB 8.0"),
        ("m:8.2.1", "m:9.0", "MongoDB 8.3"),
        ("m:8.2", "m:9", "MongoDB 8.3"),
        ("m:8.1", "m:8.3", "MongoDB 8.2"),
        ("m:8.0", "m:10.0", "MongoDB 9.0"),
        ("m:8.0", "m:6.0", "MongoDB 7.0"),
    ] {
        let (mut inputs, mut notes) = (change(from, to), Notes::default());
        let plan = apply(&mut inputs, &mut notes, 0);
        assert_eq!((&*plan.images.server, plan.images.preparer), (from, None));
        assert!(plan.warning.unwrap().contains(between), "{from} to {to}");
        inputs.has_data = false;
        let plan = apply(&mut inputs, &mut notes, 0);
        assert_eq!((&*plan.images.server, plan.proven), (to, None));
    }
}

#[test]
fn a_trial_ends_according_to_its_failure() {
    for (failure, second, server, is_prepared) in [
        (None, 599, "m:8.0", true),
        (None, 600, "m:7.0", false),
        (Some(failure(false, false)), 89, "m:8.0", true),
        (Some(failure(false, false)), 90, "m:7.0", false),
        (Some(failure(true, false)), 1, "m:7.0", false),
        (Some(failure(false, true)), 89, "m:8.0", true),
        (Some(failure(false, true)), 90, "m:8.0", false),
        (Some(failure(true, true)), 1, "m:8.0", false),
    ] {
        let (mut inputs, mut notes) = (change("m:7.0", "m:8.0"), Notes::default());
        apply(&mut inputs, &mut notes, 0);
        let trial = apply(&mut inputs, &mut notes, 0);
        inputs.failure = failure;
        let plan = apply(&mut inputs, &mut notes, second);
        let images = (&*plan.images.server, plan.images.preparer.is_some());
        assert_eq!(images, (server, is_prepared), "{inputs:?} at {second}");
        assert_eq!(plan.warning.is_some(), server == "m:7.0");
        let retry = "`kubectl raftery restart demo -n shop`";
        assert!(plan.warning.iter().all(|it| it.contains(retry)), "{plan:?}");
        inputs.failure = None;
        assert_eq!(apply(&mut inputs, &mut notes, second), plan);
        inputs.settings = "more memory";
        assert_eq!(apply(&mut inputs, &mut notes, second), trial);
    }
}

#[test]
fn a_stopped_cluster_fails_no_trial() {
    let (mut inputs, mut notes) = (change("m:7.0", "m:8.0"), Notes::default());
    apply(&mut inputs, &mut notes, 0);
    let trial = apply(&mut inputs, &mut notes, 0);
    inputs.applied = None;
    for second in [1_000, 2_000] {
        assert_eq!(apply(&mut inputs, &mut notes, second), trial);
    }
}

#[test]
fn a_restart_takes_the_first_image_that_is_possible() {
    for (named, proven, server, is_refused, is_open) in [
        (None, Some("old/m:8.0"), "m:9.0", false, true),
        (None, Some("old/m:7.0"), "m:7.0", true, true),
        (None, Some("m:7.0"), "m:7.0", true, true),
        (None, Some("m:9.0"), "m:9.0", false, false),
        (Some("m:8.0"), Some("m:8.0"), "m:8.0", false, false),
        (None, None, "default", false, false),
    ] {
        let (mut inputs, mut notes) = (change("", ""), Notes::default());
        (inputs.named, inputs.proven) = (named, proven);
        notes.requested = vec!["m:9.0".to_owned(), "m:7.0".to_owned()];
        let plan = apply(&mut inputs, &mut notes, 0);
        let found = (
            &*plan.images.server,
            plan.warning.is_some(),
            !notes.is_empty(),
        );
        assert_eq!(found, (server, is_refused, is_open), "{inputs:?}");
    }
}
