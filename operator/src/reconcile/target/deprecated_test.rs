//! Tests the objects that the operator creates for the manifests of release e2a9e84.

use std::time::Duration;

use raftery_behaviour::Scoring;
use raftery_plan::takeover::Phase;
use serde_json::{Value, json};

use crate::api::DesiredCluster;
use crate::reconcile::world_test::{DEMO, SET, World};

fn example(name: &str) -> Value {
    let root = env!("CARGO_MANIFEST_DIR");
    let path = format!("{root}/../tests/releases/e2a9e84/examples/{name}.yaml");
    let text = std::fs::read_to_string(path).unwrap();
    serde_yaml::from_str::<Value>(&text).unwrap()["spec"].take()
}

fn node_options(world: &World) -> Value {
    let map = world.object(&world.config_map_path());
    serde_yaml::from_str(map["data"]["node.yaml"].as_str().unwrap()).unwrap()
}

#[tokio::test]
async fn the_old_examples_keep_their_effect() {
    for (name, replicas, size, unresponsive_seconds, uri_secret, warnings) in [
        ("minimal", 3, "8Gi", 300, None, 0),
        ("demo", 3, "1Gi", 10, Some("demo-mongodb"), 1),
        ("external-mongodb", 3, "8Gi", 300, Some("ledger-mongodb"), 0),
        ("production", 5, "32Gi", 300, None, 1),
    ] {
        let spec = example(name);
        let goal = DesiredCluster::example(spec.clone()).unwrap().goal;
        assert_eq!(
            (goal.scoring, goal.unresponsive_after),
            (
                Scoring::default(),
                Duration::from_secs(unresponsive_seconds)
            )
        );
        let world = World::with_demo(&spec).await;
        let set = world.object(SET)["spec"].take();
        let claim = &set["volumeClaimTemplates"][0]["spec"];
        assert_eq!(set["replicas"], replicas, "{name}");
        assert_eq!(claim["resources"]["requests"]["storage"], size, "{name}");
        let pod = &set["template"]["spec"];
        if let Some(old) = spec.get("pod") {
            assert_eq!(pod["containers"][0]["resources"], old["resources"]);
            for field in ["affinity", "topologySpreadConstraints"] {
                assert_eq!(pod[field], old[field], "{field}");
            }
        }
        let options = node_options(&world);
        // All examples have the nodes' default timers, and keep the ledger for ever.
        for option in ["heartbeat-interval", "election-timeout", "ledger-retention"] {
            assert_eq!(options.get(option), None, "{name}");
        }
        assert_eq!(
            options["ledger-mongodb-tls"],
            json!(uri_secret.map(|_| true))
        );
        if let Some(secret) = uri_secret {
            assert!(
                pod["volumes"]
                    .to_string()
                    .contains(&format!("\"{secret}\""))
            );
        }
        assert_eq!(
            world.api.count_events("DeprecatedFields"),
            warnings,
            "{name}"
        );
    }
}

#[tokio::test]
async fn the_old_anti_affinity_still_selects_the_pods() {
    let mut world = World::new();
    let spec = example("production");
    world.create("production", "u1", &spec);
    world.reconcile("production").await;
    let set = world.object(&SET.replace("demo", "production"));
    let labels = &set["spec"]["template"]["metadata"]["labels"];
    let anti_affinity = &spec["pod"]["affinity"]["podAntiAffinity"];
    let term = &anti_affinity["requiredDuringSchedulingIgnoredDuringExecution"][0];
    for (key, value) in term["labelSelector"]["matchLabels"].as_object().unwrap() {
        assert_eq!(labels[key], *value, "{key}");
    }
}

#[tokio::test]
async fn old_values_reach_the_nodes_and_new_names_restart_nothing() {
    let mut world = World::with_demo(&json!({
        "raft": {"heartbeatInterval": "100ms", "electionTimeout": "3s", "adaptive": false},
        "ledger": {"mongodb": {"uriSecretRef": {"name": "s"}, "retention": "720h"}},
    }))
    .await;
    let (options, hash) = (node_options(&world), world.hash());
    assert_eq!(options["adaptive-timers"], false);
    assert!(options.get("election-timeout").is_some());
    assert!(options.get("ledger-retention").is_some());

    // Neither further reconciliations nor a restart of the operator repeat the warning.
    world = World::install(world.api, "default/first");
    world.reconcile("demo").await;
    let renamed = json!({
        "raft": null,
        "options": {"electionTimeout": "3s", "adaptiveTimers": false},
        "ledger": {"retention": "720h", "mongodb": {"retention": null}},
    });
    world.edit(DEMO, json!({"spec": renamed})).await;
    assert_eq!(world.hash(), hash);
    assert_eq!(world.api.count_events("DeprecatedFields"), 1);
}

#[tokio::test]
async fn only_an_old_cluster_needs_no_tls_for_mongodb() {
    for (is_old, require_tls, is_required) in [
        (false, None, true),
        (false, Some(false), false),
        (true, None, false),
        (true, Some(true), true),
    ] {
        let mut spec = example("external-mongodb");
        spec["ledger"]["mongodb"]["requireTLS"] = json!(require_tls);
        let mut world = World::new();
        world.create("demo", "u1", &spec);
        let notes = json!({"takeover": is_old.then_some(Phase::Done)});
        world
            .edit(DEMO, json!({"status": {"operator": notes}}))
            .await;
        let options = node_options(&world);
        assert!(options.get("ledger-mongodb-uri-file").is_some());
        assert_eq!(options.get("ledger-mongodb-tls").is_some(), is_required);
    }
}
