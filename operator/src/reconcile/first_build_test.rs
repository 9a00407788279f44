//! Tests clusters of the build e2a9e84, before and after their migration.

mod old_cluster;

use serde_json::{Value, json};

use super::world_test::{APPS, CLAIM, CORE, DEMO, NETWORKING, POD, SET, World};
use crate::api::OPERATOR_VERSION;
use crate::observe::data_of;
use old_cluster::{OLD_IMAGE, OLD_URI, labels, old_cluster, old_spec};

fn chosen_access() -> Value {
    let all = json!([{"namespaceSelector": {}}]);
    let network = json!({"clients": all, "monitoring": all});
    json!({"spec": {"clientAccess": "Plaintext", "plainMetrics": true, "network": network}})
}

/// Does what the steps in the changelog do to the objects of the RaftCluster.
fn migrate(world: &World) {
    for path in world.api.paths() {
        let component =
            world.object(&path)["metadata"]["labels"]["app.kubernetes.io/component"].take();
        if path.contains("/statefulsets/") {
            world.api.delete(&path);
        } else if component.is_string() {
            let labels = json!({"raftery.dev/cluster": "demo", "raftery.dev/component": component});
            world
                .api
                .patch(&path, &json!({"metadata": {"labels": labels}}));
        }
        if path.contains("/persistentvolumeclaims/") {
            let annotations = json!({
                "raftery.dev/taken-over-from": "e2a9e84", "raftery.dev/mongodb-image": "mongo:7",
            });
            world
                .api
                .patch(&path, &json!({"metadata": {"annotations": annotations}}));
        }
    }
    world.api.collect_garbage();
}

/// Returns a cluster as the operator 0.12.0 has taken it over.
async fn taken_over() -> World {
    let notes = json!({
        "takeover": "Done", "retiredImage": OLD_IMAGE, "fitsQuota": false,
        "release": {"version": "0.12.0", "image": "node:0.12.0"},
    });
    World::with_notes(&old_spec(), &notes).await
}

#[tokio::test]
async fn only_the_status_of_an_old_cluster_changes() {
    let mut world = old_cluster(3);
    world.edit(DEMO, chosen_access()).await;
    let (reason, message) = world.stalled("demo");
    assert!(
        reason == "OldMembers" && message.contains("changelog"),
        "{message}"
    );
    world.edit(DEMO, json!({"spec": {"replicas": 10}})).await;
    assert_eq!(world.stalled("demo").0, "InvalidSpec");
    // Its volumes alone are enough.
    world.api.delete(SET);
    world.edit(DEMO, json!({"spec": {"replicas": 3}})).await;
    assert_eq!(world.stalled("demo").0, "OldMembers");
    assert_eq!(world.api.writes(), 0);
}

#[tokio::test]
async fn migrated_volumes_start_once_the_spec_chooses_the_access() {
    for status in [json!({}), Value::Null] {
        let mut world = old_cluster(3);
        migrate(&world);
        world.edit(DEMO, json!({"status": status})).await;
        let (reason, message) = world.stalled("demo");
        assert!(
            reason == "InvalidSpec" && message.contains("spec.clientAccess"),
            "{message}"
        );
        assert_eq!(world.api.writes(), 0);

        world.edit(DEMO, chosen_access()).await;
        assert_eq!(world.stalled("demo").0, "NotStalled");
        assert_eq!(world.object(SET)["spec"]["replicas"], 3);
        assert_eq!(world.object(CLAIM)["metadata"]["uid"], "data-demo-0");
        assert_eq!(world.container("demo")["image"], "node:1");
        let options = world.node_options();
        assert_eq!(options["listen-client-urls"], "http://0.0.0.0:2379");
        assert_eq!(options.get("quota-backend-bytes"), None);
        let service = world.object(&format!("{CORE}/services/demo-client"));
        assert_eq!(service["spec"]["clusterIP"], "10.96.0.7");
        let pod_labels = world.object(SET)["spec"]["template"]["metadata"]["labels"].take();
        for selector in [&labels("node"), &service["spec"]["selector"]] {
            for (key, value) in selector.as_object().unwrap() {
                assert_eq!(pod_labels[key], *value, "{key}");
            }
        }
        let mongodb = world.container("demo-mongodb");
        assert_eq!(mongodb["image"], "mongo:7");
        assert!(mongodb["args"].to_string().contains("preferTLS"));
        let secret = world.object(&format!("{CORE}/secrets/demo-mongodb"));
        let secret = data_of(&serde_json::from_value(secret).unwrap());
        assert_eq!(secret["uri"], OLD_URI);
        assert!(
            secret["member-uri"].contains("c0ffee@demo-mongodb:27017/raftery?authSource=admin")
        );
    }
}

/// If this test fails, upgrading the operator restarts the pods or locks their clients out.
#[tokio::test]
async fn a_cluster_that_was_taken_over_keeps_pods_and_clients() {
    let mut world = taken_over().await;
    let inputs = json!({
        "version": "0.12.0", "image": "node:0.12.0", "options": {},
        "podTemplate": {"metadata": {}, "spec": {}},
        "clientAccess": "Plaintext", "plainMetrics": true, "takenOver": true,
        "mongodbUri": {"name": "demo-mongodb", "key": "member-uri"},
        "mongodbCa": {"name": "demo-mongodb-tls", "key": "ca.crt"},
        "mongodbClientSecret": "demo-mongodb-tls",
    });
    let stored = world.object(&world.config_map_path())["data"]["inputs.json"].take();
    assert_eq!(
        serde_json::from_str::<Value>(stored.as_str().unwrap()).unwrap(),
        inputs
    );
    let metrics = json!({"name": "metrics", "containerPort": 2381, "protocol": "TCP"});
    assert!(
        world.container("demo")["ports"]
            .as_array()
            .unwrap()
            .contains(&metrics)
    );
    assert!(
        world.container("demo-mongodb")["args"]
            .to_string()
            .contains("preferTLS")
    );

    world.bind_claims();
    let sets = [SET.to_owned(), format!("{APPS}/statefulsets/demo-mongodb")];
    let before = sets.each_ref().map(|it| world.object(it));
    for (patch, reason) in [
        (
            json!({"spec": {"image": OLD_IMAGE, "version": "0.12.0"}}),
            "InvalidSpec",
        ),
        (
            json!({"spec": {"image": null, "version": null}}),
            "NotStalled",
        ),
        (json!({"status": null}), "NotStalled"),
    ] {
        world.edit(DEMO, patch).await;
        assert_eq!(world.stalled("demo").0, reason);
        assert_eq!(sets.each_ref().map(|it| world.object(it)), before);
        assert!(world.api.get(POD).is_some());
        assert!(!world.api.paths().iter().any(|it| it.contains(NETWORKING)));
    }
}

#[tokio::test]
async fn inherited_access_must_be_written_before_the_next_upgrade() {
    let mut world = taken_over().await;
    let hash = world.hash();
    let external = json!({"managed": null, "uriSecretRef": {"name": "s"}});
    let upgrade = json!({"version": OPERATOR_VERSION, "ledger": {"mongodb": external}});
    world.edit(DEMO, json!({"spec": upgrade})).await;
    let (reason, message) = world.stalled("demo");
    assert_eq!((&*reason, world.hash()), ("InvalidSpec", hash));
    for field in [
        "clientAccess",
        "plainMetrics",
        "network.clients",
        "network.monitoring",
        "requireTLS",
    ] {
        assert!(message.contains(field), "{message}");
    }
    world.edit(DEMO, chosen_access()).await;
    assert!(
        world
            .stalled("demo")
            .1
            .contains("set spec.ledger.mongodb.requireTLS")
    );
    let ledger = json!({"mongodb": {"requireTLS": false}});
    world.edit(DEMO, json!({"spec": {"ledger": ledger}})).await;
    assert_eq!(world.stalled("demo").0, "NotStalled");
}

#[tokio::test]
async fn the_owner_can_choose_each_way_of_access_alone() {
    let mut world = taken_over().await;
    let network = json!({"clients": [{"podSelector": {}}]});
    let chosen = json!({"clientAccess": "MutualTLS", "network": network});
    world.edit(DEMO, json!({"spec": chosen})).await;
    assert_eq!(world.stalled("demo").0, "NotStalled");
    assert!(
        world.container("demo-mongodb")["args"]
            .to_string()
            .contains("requireTLS")
    );
    let policy = world.object(&format!("{NETWORKING}/networkpolicies/demo"));
    let is_limited = |port: u16| {
        let mut rules = policy["spec"]["ingress"].as_array().unwrap().iter();
        rules.find(|rule| rule["ports"][0]["port"] == port).unwrap()["from"].is_array()
    };
    assert!(is_limited(2379) && !is_limited(2381));
}

#[tokio::test]
async fn only_a_migrated_cluster_needs_no_tls_for_mongodb() {
    for (takeover, require_tls, is_required) in [
        (None, None, true),
        (None, Some(false), false),
        (Some("Done"), None, false),
        (Some("Done"), Some(true), true),
    ] {
        let mongodb = json!({"uriSecretRef": {"name": "s"}, "requireTLS": require_tls});
        let spec = json!({"ledger": {"mongodb": mongodb}});
        let world = World::with_notes(&spec, &json!({"takeover": takeover})).await;
        let options = world.node_options();
        assert!(options.get("ledger-mongodb-uri-file").is_some());
        assert_eq!(options.get("ledger-mongodb-tls").is_some(), is_required);
    }
}
