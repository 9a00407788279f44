//! Tests how Helm, Flux and Argo CD judge each state of a simulated cluster.

use std::io::{Seek, Write};
use std::process::Command;

use raftery_plan::Alarm;
use raftery_plan::restore::Phase;
use raftery_walks::Model;
use serde_json::{Value, json};

use super::status_test::status_for;
use super::{Problem, status_without_plan};
use crate::api::RaftCluster;
use crate::api::{DesiredCluster, RaftClusterStatus, crd};

// The verdicts of kstatus, and of the guide's checks for Flux and for Argo CD.
const HEALTHY: &str = "Current Current Healthy";
const WAITING: &str = "InProgress InProgress Progressing";
const FAILED: &str = "Failed Failed Degraded";
const STOPPED: &str = "InProgress Current Suspended";
const PAUSED: &str = "Current Current Suspended";
// kstatus knows neither the annotation nor the condition of a restore.
const REQUESTED: &str = "Current InProgress Progressing";
const NOT_RESTORED: &str = "Current Failed Degraded";

/// The name of a state, its RaftCluster, and the expected verdicts.
type State = (&'static str, Value, &'static str);

fn object(model: &Model, restore: Option<&str>) -> Value {
    let mut desired = DesiredCluster::example(json!({})).unwrap();
    desired.restore_annotation = restore.map(str::to_owned);
    let status = status_for(
        desired,
        &RaftClusterStatus::default(),
        model,
        model.observe(),
    );
    let mut object = json!({
        "apiVersion": "raftery.dev/v1alpha1", "kind": "RaftCluster", "status": status,
        "metadata": {"name": "demo", "generation": model.spec.generation},
        "spec": {"replicas": model.spec.replicas, "paused": model.spec.paused},
    });
    if let Some(value) = restore {
        object["metadata"]["annotations"] = json!({"raftery.dev/restore": value});
    }
    object
}

fn with_status(mut object: Value, status: &Value) -> Value {
    object["status"] = status.clone();
    object
}

fn life_cycle() -> Vec<State> {
    let after = |seconds, change: fn(&mut Model)| {
        let mut model = Model::founded(3);
        change(&mut model);
        model.run(seconds);
        object(&model, None)
    };
    let mut model = Model::new(3);
    let (new, ready) = (object(&model, None), after(0, |_| {}));
    let schema = json!(crd::<RaftCluster>().spec.versions[0].schema);
    let unseen = &schema["openAPIV3Schema"]["properties"]["status"]["default"];
    let invalid = json!(status_without_plan(
        &serde_json::from_value(unseen.clone()).unwrap(),
        model.spec.generation,
        &Problem::invalid_spec("demo", "shop", "a mistake"),
        model.now,
    ));
    let scaled = after(0, |it| it.edit(|spec| spec.replicas = 5));
    model.spec.awaits_import = true;
    model.run(60);
    vec![
        ("no status", with_status(new.clone(), unseen), WAITING),
        ("invalid", with_status(new.clone(), &invalid), FAILED),
        ("bootstrapping", new, WAITING),
        ("importing", object(&model, None), WAITING),
        (
            "edited",
            with_status(scaled.clone(), &ready["status"]),
            WAITING,
        ),
        ("ready", ready, HEALTHY),
        ("scaling", scaled, WAITING),
        ("rolling", after(2, |it| it.set_template("t2")), WAITING),
        (
            "rolled out",
            after(300, |it| it.set_template("t2")),
            HEALTHY,
        ),
        (
            "rolled back",
            after(300, |it| it.set_template("crash")),
            FAILED,
        ),
        ("member down", after(15, |it| it.freeze(1)), WAITING),
        (
            "no quorum",
            after(60, |it| (1..3).for_each(|at| it.freeze(at))),
            FAILED,
        ),
        (
            "full",
            after(0, |it| it.raft.alarm = Some(Alarm::NoSpace(None))),
            FAILED,
        ),
        (
            "paused",
            after(5, |it| it.edit(|spec| spec.paused = true)),
            PAUSED,
        ),
        (
            "stopped",
            after(600, |it| it.edit(|spec| spec.replicas = 0)),
            STOPPED,
        ),
    ]
}

fn successful_restore() -> Vec<State> {
    let mut model = Model::founded(3);
    let before = object(&model, None);
    let request = model.ask_for_restore("id=1");
    let annotated = |model: &Model| object(model, Some(&request));
    let unseen = with_status(annotated(&model), &before["status"]);
    let mut states = vec![("requested", unseen, REQUESTED)];
    while model.plan().notes.restore.unwrap().phase != Phase::Done {
        assert!(states.len() < 1000, "{}", model.plan());
        states.push(("running", annotated(&model), WAITING));
        states.push(("running unannotated", object(&model, None), WAITING));
        model.turn();
    }
    model.run(200);
    states.push(("done", annotated(&model), HEALTHY));
    model.ask_for_restore("id=2");
    model.run(200);
    model.annotate_restore(&request);
    states.push(("done earlier", annotated(&model), HEALTHY));
    states
}

fn failed_restores() -> Vec<State> {
    let mut model = Model::founded(3);
    let mut states = vec![("malformed", object(&model, Some("yes")), NOT_RESTORED)];
    model.restores.is_damaged = true;
    for (name, options, verdicts) in [
        ("dry run", "id=1,dry-run", HEALTHY),
        ("withdrawn", "id=1,cancel", HEALTHY),
        ("refused", "id=2", NOT_RESTORED),
        ("superseded", "id=1", NOT_RESTORED),
    ] {
        let request = model.ask_for_restore(options);
        model.run(300);
        states.push((name, object(&model, Some(&request)), verdicts));
    }
    let failed = states.last().unwrap().1["status"].clone();
    model.spec.restore = None;
    let removed = object(&model, None);
    states.push((
        "just removed",
        with_status(removed.clone(), &failed),
        REQUESTED,
    ));
    states.push(("removed", removed, HEALTHY));
    states
}

#[test]
fn the_result_of_a_restore_stays_with_its_annotation() {
    for (name, mut object, _) in [successful_restore(), failed_restores()].concat() {
        let status: RaftClusterStatus = serde_json::from_value(object["status"].take()).unwrap();
        let expected = match name {
            "running" | "running unannotated" => Some(("Unknown", "Running")),
            "done" => Some(("True", "Done")),
            "malformed" => Some(("False", "InvalidRequest")),
            "refused" => Some(("False", "Refused")),
            "superseded" | "just removed" => Some(("False", "Superseded")),
            _ => None,
        };
        let found = status.condition("RestoreSucceeded");
        assert_eq!(
            found.map(|it| (&*it.status, &*it.reason)),
            expected,
            "{name}"
        );
    }
}

#[test]
#[ignore = "needs Go; `make test-all` runs it"]
fn gitops_tools_judge_each_state_correctly() {
    let states = [life_cycle(), successful_restore(), failed_restores()].concat();
    let mut input = tempfile::tempfile().unwrap();
    for (_, object, _) in &states {
        writeln!(input, "{object}").unwrap();
    }
    input.rewind().unwrap();
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/health/judge.sh");
    let output = Command::new(script).stdin(input).output().unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let verdicts = String::from_utf8(output.stdout).unwrap();
    assert_eq!(verdicts.lines().count(), states.len());
    for ((name, object, expected), found) in states.iter().zip(verdicts.lines()) {
        assert_eq!(found, *expected, "{name}: {object}");
    }
}
