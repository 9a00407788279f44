//! Tests that the manifests and stored objects of release e2a9e84 keep their effect.

use std::time::Duration;

use raftery_behaviour::Scoring;
use serde_json::{Value, json};

use crate::api::{DesiredCluster, MemberPhase, RaftCluster, RaftClusterStatus};

fn desired(spec: &Value, status: &Value) -> DesiredCluster {
    let cluster = json!({"metadata": {"name": "demo"}, "spec": spec, "status": status});
    DesiredCluster::from_cluster(&serde_json::from_value::<RaftCluster>(cluster).unwrap()).unwrap()
}

fn folded(spec: &Value) -> DesiredCluster {
    desired(spec, &Value::Null)
}

/// Returns the status that e2a9e84 writes while a member joins and another one leaves.
fn old_status() -> Value {
    let time = "2026-01-01T00:00:00Z";
    json!({
        "founded": true, "clusterID": "c1", "image": "node:old", "leader": "demo-0", "term": 2,
        "leaderSince": time, "replicas": 3, "readyReplicas": 3, "replacements": [time],
        "swap": {"id": "a", "ordinal": 0, "extra": 3, "since": time},
        "members": [
            {"id": "a", "ordinal": 0, "incarnation": "1", "claimUID": "u", "role": "Follower",
             "phase": "Removing", "phaseSince": time,
             "slow": {"since": time, "minutes": "..##", "until": time}},
            {"id": "b", "ordinal": 3, "incarnation": "2", "claimUID": "v", "phase": "Joining"},
        ],
    })
}

/// Returns what the API server has added to every object under e2a9e84.
fn stored_defaults() -> Value {
    json!({
        "raft": {"heartbeatInterval": "100ms", "electionTimeout": "1s", "adaptive": true},
        "behaviour": {
            "window": "1s", "slowRatio": 3, "floor": "5ms", "halfLife": "10m", "recovery": "1m",
            "points": {
                "healthy": 1, "caughtUp": 5, "tookOver": 5, "missed": 20, "unreachable": 20,
                "slow": 3, "verySlow": 8, "farBehind": 4, "campaigned": 20, "restarted": 10,
                "snapshot": 15, "repaired": 100, "full": 50, "judged": 20,
            },
        },
        "pod": {},
    })
}

#[test]
fn each_old_field_means_the_same_as_its_successor() {
    let scoring = json!({
        "window": "2s", "slowRatio": 4, "floor": "6ms", "halfLife": "1h", "recovery": "2m",
    });
    let metadata = json!({"labels": {"a": "b"}, "annotations": {"c": "d"}});
    let scheduling = json!({
        "affinity": {"podAffinity": {}}, "topologySpreadConstraints": [],
        "tolerations": [{"key": "a"}], "nodeSelector": {"disk": "ssd"},
        "priorityClassName": "high", "imagePullSecrets": [{"name": "registry"}],
    });
    let resources = json!({"limits": {"memory": "1Gi"}});
    for (old, new) in [
        (
            json!({"raft": {"heartbeatInterval": "1s", "electionTimeout": "9s", "adaptive": false}}),
            json!({"options": {"heartbeatInterval": "1s", "electionTimeout": "9s", "adaptiveTimers": false}}),
        ),
        (json!({"behaviour": scoring}), json!({"scoring": scoring})),
        (
            json!({"pod": metadata}),
            json!({"podTemplate": {"metadata": metadata}}),
        ),
        (
            json!({"pod": scheduling}),
            json!({"podTemplate": {"spec": scheduling}}),
        ),
        (
            json!({"pod": {"resources": resources}}),
            json!({"resources": resources}),
        ),
        (
            json!({"ledger": {"mongodb": {"managed": {}, "retention": "720h"}}}),
            json!({"ledger": {"mongodb": {"managed": {}}, "retention": "720h"}}),
        ),
        (
            json!({"image": "node:0.2.0"}),
            json!({"image": "node:0.2.0", "version": "0.2.0"}),
        ),
    ] {
        let (old, new) = (folded(&old), folded(&new));
        assert_eq!((old.spec, old.goal), (new.spec, new.goal));
        assert!(old.deprecation.is_some() && new.deprecation.is_none());
    }
}

#[test]
fn stored_defaults_change_nothing_and_cause_no_warning() {
    let stored = folded(&stored_defaults());
    assert_eq!(stored.spec, folded(&json!({})).spec);
    assert_eq!(stored.deprecation, None);
    let old_scoring = folded(&json!({"scoring": stored_defaults()["behaviour"]}));
    assert_eq!(old_scoring.goal.scoring, stored.goal.scoring);
}

#[test]
fn todays_field_wins_and_the_warning_names_what_is_ignored() {
    let mut spec = stored_defaults();
    spec["raft"] = json!({"heartbeatInterval": "200ms", "electionTimeout": "3s"});
    spec["options"] = json!({"electionTimeout": "1s"});
    spec["behaviour"]["points"]["verySlow"] = json!(9);
    spec["scoring"] = json!({"window": "2s"});
    spec["ledger"] = json!({"retention": "1h", "mongodb": {"managed": {}, "retention": "2h"}});
    let desired = folded(&spec);
    assert_eq!(
        json!(desired.spec.options),
        json!({"heartbeatInterval": "200ms", "electionTimeout": "1s"})
    );
    assert_eq!(json!(desired.spec.ledger.retention), "1h");
    let scoring = Scoring {
        window_ms: 2000,
        ..Scoring::default()
    };
    assert_eq!(desired.goal.scoring, scoring);
    assert_eq!(
        desired.deprecation.unwrap(),
        "Deprecated: spec.raft (use spec.options), spec.ledger.mongodb.retention (use \
         spec.ledger.retention). These fields of spec.behaviour.points are ignored, because points \
         are fixed: verySlow. Ignored, because their successors are set: raft.electionTimeout, \
         ledger.mongodb.retention."
    );
}

#[test]
fn a_long_unresponsive_after_needs_no_node_lost_after() {
    for (unresponsive, hours) in [("5m", 1), ("2h", 2)] {
        let goal = folded(&json!({"healing": {"unresponsiveAfter": unresponsive}})).goal;
        assert_eq!(goal.node_lost_after, Duration::from_hours(hours));
    }
}

#[test]
fn the_image_of_the_old_release_is_never_used_again() {
    let taken_over = json!({
        "version": "0.4.0", "image": "node:new", "operator": {"retiredImage": "node:old"},
    });
    let current = json!({"version": "0.4.0", "image": "node:old"});
    for (spec, status, image) in [
        (json!({"image": "node:old"}), old_status(), None),
        (current.clone(), old_status(), None),
        (json!({"image": "node:old"}), taken_over.clone(), None),
        (json!({"image": "node:new"}), taken_over, Some("node:new")),
        (current.clone(), current, Some("node:old")),
    ] {
        let desired = desired(&spec, &status);
        assert_eq!(desired.spec.image.as_deref(), image, "{spec} {status}");
    }
}

#[test]
fn an_old_cluster_is_warned_until_it_chooses_tls_for_mongodb() {
    for (require_tls, is_warned) in [(None, true), (Some(true), false), (Some(false), false)] {
        let mongodb = json!({"uriSecretRef": {"name": "s"}, "requireTLS": require_tls});
        let warning = desired(&json!({"ledger": {"mongodb": mongodb}}), &old_status()).deprecation;
        assert_eq!(
            warning.is_some_and(|text| text.contains("requireTLS")),
            is_warned
        );
    }
}

#[test]
fn an_old_status_is_written_back_whole() {
    let status: RaftClusterStatus = serde_json::from_value(old_status()).unwrap();
    assert_eq!(status.members[0].phase, MemberPhase::Removing);
    let (old, written) = (old_status(), json!(status));
    for (old, written) in [
        (&old, &written),
        (&old["members"][0], &written["members"][0]),
        (&old["members"][1], &written["members"][1]),
    ] {
        for (key, value) in old.as_object().unwrap() {
            assert!(key == "members" || written[key] == *value, "{key}");
        }
    }
}
