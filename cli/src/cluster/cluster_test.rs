use clap::Parser;
use jiff::Timestamp;
use serde_json::{Value, json};

use super::*;
use crate::args::{Cli, Command};

pub(super) fn demo() -> Value {
    json!({
        "metadata": {"name": "demo", "namespace": "shop", "generation": 2},
        "spec": {"replicas": 3},
        "status": {
            "observedGeneration": 2, "version": "0.1.0", "leader": "demo-0", "readyReplicas": 2,
            "plan": "up to date", "addedLater": true,
            "operator": {"installation": "system/operator"},
            "conditions": [
                {"type": "QuorumHealthy", "status": "True", "reason": "Quorum", "message": "fine"},
                {"type": "Stalled", "status": "False"},
            ],
            "members": [
                {"name": "demo-0", "id": "a0", "role": "Leader", "phase": "Active", "ready": true,
                 "score": 900, "fastScore": 1, "capacity": "8Gi", "nodeName": "n1", "lastVerdict": "+1 led"},
                {"name": "demo-1", "id": "b1", "role": "Follower", "claim": "data-demo-1"},
                {"name": "demo-2", "id": "c2", "role": "Learner"},
                {"name": "demo-3"},
            ],
        },
    })
}

/// Returns the time that is this many seconds before the server's present.
pub(super) fn ago(seconds: i64) -> Timestamp {
    Timestamp::from_second(1_000_000 - seconds).unwrap()
}

pub(super) fn pod(name: &str, is_ready: bool, since: Timestamp) -> Value {
    let ready = if is_ready { "True" } else { "False" };
    json!({
        "metadata": {"name": name, "namespace": "shop", "labels": {"raftery.dev/cluster": "demo"}},
        "status": {"conditions": [{"type": "Ready", "status": ready, "lastTransitionTime": since}]},
    })
}

pub(super) fn evidence(lease: &Value, pods: &[Value]) -> Evidence {
    let lease = Ok(serde_json::from_value(lease.clone()).unwrap());
    Evidence {
        now: ago(0),
        local_now: Timestamp::UNIX_EPOCH,
        pods: Ok(serde_json::from_value(json!(pods)).unwrap()),
        leases: [("system/operator".to_owned(), lease)].into(),
        diagnosis: None,
    }
}

pub(super) fn lease(renewed: Timestamp) -> Value {
    json!({"spec": {"holderIdentity": "a", "renewTime": renewed}})
}

/// Returns evidence that agrees with [`demo`].
pub(super) fn agreeing() -> Evidence {
    evidence(&lease(ago(1)), &[pod("demo-0", true, ago(600))])
}

fn output(line: &str, clusters: &[&Value]) -> String {
    output_with(line, clusters, &agreeing())
}

/// Returns the output of a command followed by the annotation that it sets, or its error.
pub(super) fn output_with(line: &str, clusters: &[&Value], evidence: &Evidence) -> String {
    let words = ["raftery"].into_iter().chain(line.split(' '));
    let Command::Cluster(command) = Cli::try_parse_from(words).unwrap().command else {
        panic!("{line} is no cluster command");
    };
    let namespace = Namespace {
        name: "shop".to_owned(),
        clusters: serde_json::from_value(json!(clusters)).unwrap(),
    };
    let mut screen = Screen::new(command.kube());
    screen.program = "kubectl raftery";
    match evaluate(&command, &namespace, evidence, &mut screen) {
        Ok(None) => screen.text(),
        Ok(Some((key, value))) => format!("{}{key}={value}", screen.text()),
        Err(error) => format!("error: {error}"),
    }
}

#[track_caller]
pub(super) fn assert_says(line: &str, clusters: &[&Value], expected: &str) {
    assert_contains(&output(line, clusters), expected);
}

#[track_caller]
pub(super) fn assert_contains(text: &str, expected: &str) {
    let unwrapped = text.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(
        unwrapped.contains(expected),
        "{expected:?} is not in:\n{text}"
    );
}

#[test]
fn the_status_shows_the_cause_and_the_next_command() {
    let mut demo = demo();
    let status = &mut demo["status"];
    status["members"][1]["problem"] = json!("demo-1 does not respond");
    status["plan"] = json!("waiting for demo-1");
    status["advice"] = json!("Run `kubectl logs demo-1`.");
    status["conditions"][1] = json!({
        "type": "Stalled", "status": "True", "reason": "NoProgress",
        "message": "waiting for demo-1. Run `kubectl logs demo-1`.",
    });
    let expected = "\
RaftCluster shop/demo: 2 of 3 members ready, leader demo-0, version 0.1.0

POD     ROLE      PHASE   READY  SCORE  SLOWNESS  DISK  NODE  LAST VERDICT
demo-0  Leader    Active  yes    900    1         8Gi   n1    +1 led
demo-1  Follower  -       no     -      -         -     -     -
demo-2  Learner   -       no     -      -         -     -     -
demo-3  -         -       no     -      -         -     -     -

Problem: demo-1 does not respond

QuorumHealthy  True    Quorum
Stalled        True    NoProgress

Plan:    waiting for demo-1
Next:    Run `kubectl logs demo-1`.
";
    assert_eq!(output("status", &[&demo]), expected);
}

#[test]
fn a_failing_condition_is_shown_with_its_message() {
    let mut demo = demo();
    assert_says("status", &[&demo], "Nothing to do");
    demo["status"]["conditions"][1] = json!({"type": "LedgerExported", "status": "False", "reason": "Refused", "message": "quota"});
    assert_says("status", &[&demo], "False Refused: quota");
    assert_says("status", &[&demo], "Read the condition LedgerExported");
    assert_says("status -A", &[&demo], "current - Refused");
    assert_says(
        "status -A",
        &[&demo],
        "LedgerExported is False, Refused: quota",
    );
}

#[test]
fn a_missing_or_outdated_status_is_reported() {
    let new = json!({"metadata": {"name": "demo"}});
    let defaulted = json!({"metadata": {"name": "demo"}, "status": {"observedGeneration": -1}});
    let mut edited = demo();
    edited["metadata"]["generation"] = json!(3);
    for line in ["status", "plan", "members", "restart"] {
        assert_says(line, &[&new], "no status yet");
        assert_says(line, &[&defaulted], "no status yet");
        assert_says(line, &[&edited], "older than the spec");
    }
}

#[test]
fn one_of_several_clusters_must_be_named() {
    let both = [&json!({"metadata": {"name": "other"}}), &demo()];
    assert_says("restart", &both, "name one of: other, demo");
    assert_says("restart dem", &both, "no RaftCluster \"dem\"");
    assert_says("members demo", &both, "demo-1 b1 Follower");
    assert_says("replace b1", &both, "status demo -n shop");
    assert_says("status", &[], "error: namespace shop has no RaftCluster");
}

#[test]
fn names_may_have_the_prefixes_of_kubectl() {
    for kind in [
        "raft",
        "RaftCluster",
        "raftclusters",
        "raftcluster.raftery.dev",
        "raftclusters.v1alpha1.raftery.dev",
    ] {
        for verb in ["status", "plan", "members", "restart", "rotate-ca"] {
            let plain = output(&format!("{verb} demo"), &[&demo()]);
            assert_eq!(output(&format!("{verb} {kind}/demo"), &[&demo()]), plain);
        }
    }
    assert_says("replace pod/demo-1", &[&demo()], "replace=b1");
    assert_says("transfer pods/demo-1", &[&demo()], "transfer=b1");
    for line in [
        "restart pod/demo",
        "restart raft.other.dev/demo",
        "restart raft/",
        "replace raft/demo-1",
    ] {
        assert_says(line, &[&demo()], "error: ");
    }
}

#[test]
fn requests_name_their_target_exactly_or_are_refused() {
    for (line, expected) in [
        ("replace demo-1", "raftery.dev/replace=b1"),
        ("replace 00B1", "raftery.dev/replace=b1"),
        ("replace b1", "delete its disk (PVC data-demo-1)"),
        (
            "replace b1",
            "raftcluster demo raftery.dev/replace- -n shop",
        ),
        ("replace b", "error: no member"),
        ("replace demo-3", "error: no member"),
        ("restart", "raftery.dev/restart=1970-01-01T00:00:00.000Z"),
        (
            "rotate-ca",
            "raftery.dev/rotate-ca=1970-01-01T00:00:00.000Z",
        ),
        ("transfer demo-1", "/transfer=b1@1970-01-01T00:00:00.000Z"),
        ("transfer demo-2", "error: demo-2 (member c2) is a learner"),
    ] {
        assert_says(line, &[&demo()], expected);
    }
}

#[test]
fn a_pending_replacement_is_only_overwritten_by_force() {
    let mut demo = demo();
    demo["metadata"]["annotations"] = json!({"raftery.dev/replace": "a0"});
    assert_says(
        "replace demo-1",
        &[&demo],
        "error: the request to replace demo-0",
    );
    assert_says("replace demo-1 --force", &[&demo], "replace=b1");
    assert_says("replace demo-0", &[&demo], "replace=a0");
    demo["status"]["members"][0]["id"] = json!("d0");
    assert_says("replace demo-1", &[&demo], "replace=b1");
}

#[test]
fn a_request_is_pending_until_it_is_handled() {
    let mut demo = demo();
    demo["metadata"]["annotations"] = json!({"raftery.dev/restart": "noon"});
    assert_says("plan", &[&demo], "Pending: restart");
    demo["status"]["handled"] = json!({"restart": "noon"});
    assert!(!output("plan", &[&demo]).contains("Pending"));
}

#[test]
fn requests_that_must_wait_come_with_a_warning() {
    let mut blocked = demo();
    blocked["spec"]["paused"] = json!(true);
    blocked["status"]["conditions"][0]["status"] = json!("False");
    for line in ["replace demo-1", "restart", "transfer demo-1"] {
        assert!(!output(line, &[&demo()]).contains("Warning"));
        assert_says(line, &[&blocked], "The cluster is paused");
        assert_says(line, &[&blocked], "no healthy quorum");
    }
}

#[test]
fn a_rotation_is_pending_and_then_shows_its_step() {
    let mut demo = demo();
    demo["spec"]["tls"] = json!({"caOverlap": "10m"});
    assert_says("rotate-ca", &[&demo], "clients have 10m");
    demo["metadata"]["annotations"] = json!({"raftery.dev/rotate-ca": "noon"});
    assert_says("status", &[&demo], "Pending: rotate the CAs");
    demo["status"]["handled"] = json!({"rotateCA": "noon"});
    demo["status"]["conditions"][1] = json!({
        "type": "CertificatesReady", "status": "True", "reason": "RotatingCA", "message": "waiting",
    });
    assert_says("status", &[&demo], "True RotatingCA: waiting Plan:");
    assert_says("status", &[&demo], "Next: Make sure that clients reload");
}

#[test]
fn the_status_shows_restore_queue_defaults_and_guard() {
    let mut demo = demo();
    demo["spec"]["deletionProtection"] = json!(true);
    let status = &mut demo["status"];
    status["storage"] = json!({"dataBytes": 1024});
    status["defaults"] = json!({"storage": {"maxSize": "64Gi"}});
    status["rollout"] = json!({"phase": "Waiting", "waitingFor": ["a/b"]});
    status["restore"] = json!({"phase": "Done", "message": "restored", "advice": "Undo it."});
    for line in [
        "1Ki of data, volumes grow up to 64Gi",
        "Restore: Done: restored. Undo it.",
        "Rollout: waits behind a/b",
        "defaults apply to storage",
        "Guard: spec.deletionProtection",
    ] {
        assert_says("status", &[&demo], line);
    }
}

#[test]
fn a_member_is_taken_only_from_the_named_cluster() {
    let mut other = demo();
    other["metadata"]["name"] = json!("other");
    other["status"]["members"] = json!([]);
    let both = [&demo(), &other];
    assert_says(
        "replace demo-1 --cluster demo",
        &both,
        "Requested the replacement",
    );
    assert_says(
        "replace demo-1 --cluster other",
        &both,
        "no member in RaftCluster shop/other",
    );
    assert_says(
        "transfer demo-1 --cluster third",
        &both,
        "has no RaftCluster",
    );
}
