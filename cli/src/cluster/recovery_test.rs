//! A lost quorum and an import, as the status describes them.

use serde_json::{Value, json};

use super::backup::show_last_resort;
use super::cluster_test::{ago, agreeing, assert_contains, assert_says, demo, evidence, lease};
use super::evidence::Evidence;
use super::freshness::Freshness;
use super::pods::{candidates, pod_of, takes_import};
use super::recovery::{Choice, Stage, stage};
use super::resource::RaftCluster;
use super::screen::Screen;
use crate::args::KubeArgs;

fn lost() -> Value {
    let mut lost = demo();
    lost["status"]["conditions"][0]["status"] = json!("False");
    lost["status"]["lineage"] = json!("aa");
    lost["status"]["recovery"] = json!({"lineage": "aa", "best": "b1", "silent": ["demo-2"], "survivors": [
        {"id": "b1", "pod": "demo-1", "term": 4, "index": 70, "revision": 60},
        {"id": "a0", "pod": "demo-0", "term": 3, "index": 90, "revision": 50},
    ]});
    lost
}

fn parse(cluster: &Value) -> RaftCluster {
    serde_json::from_value(cluster.clone()).unwrap()
}

/// Returns the explanation followed by the annotation's value, or the error.
fn recover(cluster: &Value, evidence: &Evidence, member: Option<&str>) -> String {
    let cluster = parse(cluster);
    let freshness = Freshness::new(&cluster, evidence);
    let mut screen = Screen::new(&KubeArgs::default());
    match Choice::new(&cluster, &freshness, member) {
        Ok(choice) => {
            choice.explain(&freshness, &mut screen);
            screen.text() + &choice.value()
        }
        Err(error) => format!("error: {error}"),
    }
}

#[test]
fn the_best_survivor_continues_unless_another_is_named() {
    let best = recover(&lost(), &agreeing(), None);
    assert_contains(&best, "demo-1 (member b1) will continue alone");
    assert!(
        best.ends_with("b1@aa") && !best.contains("Warning"),
        "{best}"
    );
    for name in ["demo-0", "00a0"] {
        let other = recover(&lost(), &agreeing(), Some(name));
        assert_contains(
            &other,
            "Warning: demo-1 (member b1) has newer data than demo-0",
        );
        assert!(other.ends_with("a0@aa"), "{other}");
    }
}

#[test]
fn only_a_named_quarantined_member_replaces_a_quorum() {
    let mut cluster = demo();
    cluster["status"]["lineage"] = json!("aa");
    cluster["status"]["members"][1]["quarantined"] = json!("a proof");
    for member in [None, Some("demo-0")] {
        assert_contains(
            &recover(&cluster, &agreeing(), member),
            "add --member demo-1",
        );
    }
    for member in ["demo-1", "b1"] {
        let text = recover(&cluster, &agreeing(), Some(member));
        assert_contains(&text, "since the two histories diverged are lost");
        assert!(text.ends_with("b1@aa"), "{text}");
        assert_eq!(pod_of(&parse(&cluster), member).unwrap(), "demo-1");
    }
    let unknown = pod_of(&parse(&cluster), "demo-7").unwrap_err();
    assert_contains(&unknown.to_string(), "name one of: demo-0, demo-1");
}

#[test]
fn a_quarantined_survivor_is_explained() {
    let mut cluster = lost();
    cluster["status"]["members"][0]["quarantined"] = json!("a proof");
    let text = recover(&cluster, &agreeing(), None);
    assert_contains(&text, "a0 3 90 50 diverged");
    assert_contains(&text, "save demo quarantined.db --member demo-0");
    let text = recover(&cluster, &agreeing(), Some("demo-0"));
    assert_contains(&text, "demo-0 (member a0) is quarantined. It lacks");
    assert!(!text.contains("has newer data"), "{text}");
}

#[test]
fn the_backup_is_offered_beside_the_survivors_and_without_them() {
    let mut cluster = lost();
    for (revision, is_newer) in [(60, false), (61, true)] {
        cluster["status"]["backup"] = json!({"url": "s3://b/a$b", "revision": revision,
            "recoverableFrom": "2027-01-01T00:00:00Z", "recoverableUntil": "2027-01-02T00:00:00Z"});
        let text = recover(&cluster, &agreeing(), None);
        assert_eq!(text.contains("Warning: The backup has"), is_newer, "{text}");
        assert_contains(&text, "`raftery backup verify 's3://b/a$b'`");
    }
    let line = "Backup: s3://b/a$b, revision 61, restores from 2027-01-01T00:00:00Z until \
                2027-01-02T00:00:00Z, not verified yet";
    assert_says("status", &[&cluster], line);

    let last_resort = |cluster: &Value| {
        let mut screen = Screen::new(&KubeArgs::default());
        show_last_resort(&parse(cluster), &mut screen).then(|| screen.text())
    };
    cluster["status"]["recovery"] = Value::Null;
    assert_eq!(last_resort(&cluster), None, "an election may be under way");
    cluster["status"]["conditions"][1] =
        json!({"type": "Stalled", "status": "True", "reason": "QuorumLost"});
    let text = last_resort(&cluster).unwrap();
    assert_contains(&text, line);
    assert_contains(
        &text,
        "delete pvc -l raftery.dev/cluster=demo,raftery.dev/component=node -n shop",
    );

    // GitOps has created the RaftCluster again.
    cluster["status"]["backup"] = Value::Null;
    assert_eq!(last_resort(&cluster), None);
    cluster["spec"]["backup"] = json!({"url": "s3://b/own"});
    cluster["spec"]["bootstrap"] = json!({"backup": {"url": "s3://b/source"}});
    let text = last_resort(&cluster).unwrap();
    assert_contains(&text, "Backup: s3://b/own, contents not reported");
    assert_contains(&text, "1. If Argo CD, Flux");

    cluster["spec"]["backup"] = Value::Null;
    cluster["status"]["defaults"] = json!({"backup": {"url": "s3://b/default"}});
    cluster["status"]["version"] = json!("0.10.0");
    cluster["status"]["lineage"] = json!("aa");
    let text = last_resort(&cluster).unwrap();
    assert_contains(&text, "Backup: s3://b/default");
    assert_contains(&text, "`raftery restore demo --discard -n shop`");
}

#[test]
fn a_recovery_needs_a_current_status_without_a_quorum() {
    let (mut paused, mut unlisted) = (lost(), lost());
    paused["spec"]["paused"] = json!(true);
    unlisted["status"]["recovery"] = Value::Null;
    for (cluster, evidence, member, expected) in [
        (demo(), agreeing(), None, "error: it has a quorum"),
        (
            lost(),
            evidence(&lease(ago(600)), &[]),
            None,
            "error: the status is stale. No operator runs",
        ),
        (paused, agreeing(), None, "error: it is paused"),
        (
            unlisted,
            agreeing(),
            None,
            "error: its status lists no survivors",
        ),
        (
            lost(),
            agreeing(),
            Some("demo-2"),
            "name one of: demo-1 (member b1), demo-0",
        ),
    ] {
        assert_contains(&recover(&cluster, &evidence, member), expected);
    }
}

#[test]
fn consent_covers_only_the_survivors_that_were_shown() {
    let is_covered = |change: fn(&mut Value)| {
        let mut later = lost();
        change(&mut later["status"]["recovery"]);
        let (clusters, evidence) = ([parse(&later), parse(&lost())], agreeing());
        let [later, earlier] = clusters.each_ref().map(|cluster| {
            Choice::new(cluster, &Freshness::new(cluster, &evidence), None).unwrap()
        });
        later.is_covered_by(&earlier)
    };
    assert!(is_covered(
        |recovery| recovery["survivors"][0]["revision"] = json!(61)
    ));
    assert!(!is_covered(
        |recovery| recovery["survivors"][1]["index"] = json!(91)
    ));
    assert!(!is_covered(|recovery| recovery["best"] = json!("a0")));
    assert!(!is_covered(|recovery| recovery["lineage"] = json!("bb")));
}

#[test]
fn a_request_is_followed_until_clients_are_served() {
    let mut cluster = lost();
    let judge =
        |cluster: &Value| stage(&parse(cluster), "b1@aa", "aa").map_err(|error| error.to_string());
    assert_contains(&judge(&cluster).unwrap_err(), "was removed or changed");
    cluster["metadata"]["annotations"] = json!({"raftery.dev/recover": "b1@aa"});
    assert_eq!(judge(&cluster), Ok(Stage::Requested));
    assert_says(
        "plan",
        &[&cluster],
        "Pending: recover from a lost quorum (b1@aa)",
    );
    cluster["status"]["handled"] = json!({"recover": "b1@aa"});
    assert_contains(&judge(&cluster).unwrap_err(), "has declined");
    cluster["status"]["recovery"] = Value::Null;
    assert_eq!(judge(&cluster), Ok(Stage::Handled));
    cluster["status"]["lineage"] = json!("bb");
    assert_eq!(judge(&cluster), Ok(Stage::Continuing));
    cluster["status"]["conditions"][1] = json!({"type": "Writable", "status": "True"});
    assert_eq!(judge(&cluster), Ok(Stage::Serving));
}

#[test]
fn the_status_shows_survivors_and_imports() {
    let survivors = "SURVIVOR ID TERM INDEX REVISION DATA demo-1 b1 4 70 60 newest demo-0 a0 3 90 50 older \
                     Missing: demo-2";
    assert_says("status", &[&lost()], survivors);
    assert_says("status -o json", &[&lost()], r#""best": "b1""#);
    let mut leaderless = demo();
    leaderless["status"]["leader"] = Value::Null;
    assert_says("status", &[&leaderless], "Active yes - - 8Gi n1 -");
    for (phase, expected) in [
        (
            "Waiting",
            "Import: waiting for `kubectl raftery import demo FILE -n shop`",
        ),
        (
            "Running",
            "Import: 25%, 1Ki of 4Ki, of a snapshot at revision 7",
        ),
        (
            "Finished",
            "Import: finished, from a snapshot at revision 7",
        ),
    ] {
        let mut cluster = demo();
        cluster["status"]["import"] =
            json!({"phase": phase, "revision": 7, "doneBytes": 1024, "totalBytes": 4096});
        assert_says("status", &[&cluster], expected);
    }
    let mut cluster = demo();
    cluster["status"]["import"] =
        json!({"phase": "Waiting", "revision": 0, "doneBytes": 0, "totalBytes": 0});
    cluster["status"]["operator"]["restoresOwnBackup"] = json!(true);
    assert_says(
        "status",
        &[&cluster],
        "Import: waiting for the restore of its own backup",
    );
}

#[test]
fn well_voters_are_used_first_or_else_the_survivors() {
    let names = |cluster: &Value| candidates(&parse(cluster)).unwrap();
    let mut cluster = demo();
    cluster["status"]["members"][1]["ready"] = json!(true);
    assert_eq!(names(&cluster), ["demo-0", "demo-1"]);
    cluster["status"]["members"][0]["problem"] = json!("slow disk");
    assert_eq!(names(&cluster), ["demo-1", "demo-0"]);
    assert_eq!(names(&lost()), ["demo-1", "demo-0"]);
}

#[test]
fn an_import_waits_only_for_a_cluster_that_will_take_it() {
    let judge = |cluster: &Value| {
        let (cluster, evidence) = (parse(cluster), agreeing());
        takes_import(&cluster, &Freshness::new(&cluster, &evidence))
            .map_err(|error| error.to_string())
    };
    let mut cluster = demo();
    assert_contains(&judge(&cluster).unwrap_err(), "does not wait for an import");
    cluster["spec"]["bootstrap"] = json!({"manual": {}});
    assert_eq!(judge(&cluster), Ok(false));
    cluster["status"]["conditions"][1] =
        json!({"type": "Stalled", "status": "True", "message": "no volume"});
    assert_contains(&judge(&cluster).unwrap_err(), "has not started: no volume");
    cluster["status"]["conditions"][1] = json!({"type": "Writable", "status": "True"});
    assert_contains(&judge(&cluster).unwrap_err(), "does not wait for an import");
    cluster["status"]["import"] = json!({"phase": "Finished"});
    assert_eq!(judge(&cluster), Ok(true));
}
