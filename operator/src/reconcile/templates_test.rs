//! Tests which changes lead to another pod template.

use axum::http::Method;
use serde_json::json;

use super::world_test::{APPS, CLAIM, DEMO, SET, World};

/// If this test fails, upgrading the operator restarts the pods of existing clusters.
#[tokio::test]
async fn the_hash_of_a_spec_never_changes() {
    let mut world = World::with_demo(&json!({"version": "0.1.0", "image": "node:1"})).await;
    assert_eq!(world.hash(), "3f7142311a3cc1cd");
    let spec = json!({
        "options": {"logLevel": "warn"},
        "storage": {"quota": "1k"},
        "tls": {"extraNames": ["a.example"], "certificateLifetime": "1h"},
        "network": {"clients": []},
        "resources": {"limits": {"cpu": "1"}},
        "podTemplate": {"metadata": {"labels": {"a": "b"}}},
        "ledger": {"retention": "1h", "mongodb": {"uriSecretRef": {"name": "s"}}},
    });
    world.edit(DEMO, json!({"spec": spec})).await;
    assert_eq!(world.hash(), "cc77474e0b85a62a");
}

#[tokio::test]
async fn an_upgraded_operator_changes_no_template() {
    let mut world = World::with_demo(&json!({})).await;
    world.edit(DEMO, json!({"status": {"founded": true}})).await;
    // The earlier operator rendered the same inputs differently.
    let rendered = json!({
        "metadata": {"annotations": {"raftery.dev/rendered": "earlier"}},
        "spec": {"template": {"spec": {"terminationGracePeriodSeconds": 7}}},
    });
    let map = world.config_map_path();
    world.api.patch(SET, &rendered);
    world
        .api
        .patch(&map, &json!({"data": {"node.yaml": "earlier"}}));
    let before = world.object(SET);
    world.operator.context.images.node_image = "node:2".to_owned();
    world.edit(DEMO, json!({"spec": {"replicas": 5}})).await;
    assert_eq!(world.object(SET)["spec"]["replicas"], 5);
    assert_eq!(
        world.object(SET)["spec"]["template"],
        before["spec"]["template"]
    );
    assert_eq!(world.object(&map)["data"]["node.yaml"], "earlier");
}

#[tokio::test]
async fn the_image_is_latched_from_the_founding_on() {
    let mut world = World::with_demo(&json!({})).await;
    let wrong = world.hash();
    world.operator.context.images.node_image = "node:2".to_owned();
    world.reconcile("demo").await;
    let good = world.hash();
    assert_ne!(good, wrong);
    world.edit(DEMO, json!({"status": {"founded": true}})).await;
    world.operator.context.images.node_image = "node:3".to_owned();
    world
        .edit(DEMO, json!({"spec": {"version": "0.1.0", "image": "bad"}}))
        .await;
    // The StatefulSet only gets a new template while a canary is created.
    assert_eq!(world.hash(), good);
    assert_eq!(
        world.object(DEMO)["status"]["operator"]["release"]["image"],
        "node:2"
    );
    world
        .edit(DEMO, json!({"spec": {"version": null, "image": null}}))
        .await;
    assert_eq!(world.hash(), good);

    world.create_pods();
    world.api.patch(
        CLAIM,
        &json!({"metadata": {"annotations": {"raftery.dev/member-id": "a"}}}),
    );
    world.edit(DEMO, json!({"status": null})).await;
    assert_eq!(world.hash(), good);
}

#[tokio::test]
async fn a_mongodb_that_was_ready_keeps_its_image() {
    let mut world = World::with_demo(&json!({"ledger": {"mongodb": {"managed": {}}}})).await;
    let path = format!("{APPS}/statefulsets/demo-mongodb");
    let ready = json!({"observedGeneration": 1, "readyReplicas": 1, "updatedReplicas": 1});
    world.edit(&path, json!({"status": ready})).await;
    world.operator.context.images.mongodb_image = "mongo:9".to_owned();
    world.api.delete(&path);
    world.reconcile("demo").await;
    assert!(world.object(&path).to_string().contains("mongo:8"));
}

#[tokio::test]
async fn a_restart_counts_once_and_its_removal_does_not() {
    let mut world = World::with_demo(&json!({})).await;
    let lever =
        |value: Option<&str>| json!({"metadata": {"annotations": {"raftery.dev/restart": value}}});
    let first = world.hash();
    world.edit(DEMO, lever(Some("2026-01-01T00:00:00Z"))).await;
    let second = world.hash();
    assert_ne!(second, first);
    for value in [Some("tomorrow"), None] {
        world.edit(DEMO, lever(value)).await;
        assert_eq!(world.hash(), second);
    }
    assert_eq!(world.api.count_events("InvalidAnnotation"), 1);
    let metadata = json!({"annotations": {"kubectl.kubernetes.io/restartedAt": "now"}});
    world
        .edit(SET, json!({"spec": {"template": {"metadata": metadata}}}))
        .await;
    assert_ne!(world.hash(), second);
}

#[tokio::test]
async fn a_refused_template_is_reported_while_healing_continues() {
    let mut world = World::with_demo(&json!({})).await;
    world.create_pods();
    world.outdate_pod();
    let before = world.object(SET);
    world.api.fail(Method::PATCH, "statefulsets", 422);
    world
        .edit(DEMO, json!({"spec": {"options": {"logLevel": "warn"}}}))
        .await;
    assert_eq!(world.stalled("demo").0, "InvalidSpec");
    assert_eq!(world.object(SET), before);
    assert_eq!(world.api.count_events("DeletePod"), 1);
}

#[tokio::test]
async fn a_config_map_stays_until_no_pod_names_it() {
    let mut world = World::with_demo(&json!({})).await;
    world.create_pods();
    let old = world.config_map_path();
    world.api.fail(Method::DELETE, "pods", 409);
    world
        .edit(DEMO, json!({"spec": {"options": {"logLevel": "warn"}}}))
        .await;
    world
        .edit(SET, json!({"status": {"observedGeneration": 2}}))
        .await;
    assert!(world.api.get(&old).is_some());
    world.create_pods();
    world.reconcile("demo").await;
    assert_eq!(world.api.get(&old), None);
    assert_eq!(world.object(&world.config_map_path())["immutable"], true);
}

#[tokio::test]
async fn volumes_grow_without_a_restart_and_never_shrink() {
    let mut world = World::with_demo(&json!({})).await;
    world.create_pods();
    let before = world.object(SET);
    for (size, requested, reason) in [
        ("20Gi", "20Gi", "NotStalled"),
        ("9Gi", "9Gi", "NotStalled"),
        ("7Gi", "9Gi", "InvalidSpec"),
    ] {
        world
            .edit(DEMO, json!({"spec": {"storage": {"size": size}}}))
            .await;
        assert_eq!(
            world.object(CLAIM)["spec"]["resources"]["requests"]["storage"],
            requested
        );
        assert_eq!(world.stalled("demo").0, reason);
        assert_eq!(world.object(SET), before);
    }
}
