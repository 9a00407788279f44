//! Tests which changes lead to another pod template.

use axum::http::Method;
use serde_json::{Value, json};

use super::world_test::{APPS, CLAIM, CORE, DEMO, NETWORKING, POLICY, SET, World};

/// Returns the inputs of the template in the StatefulSet.
fn inputs(world: &World) -> Value {
    let map = world.object(&world.config_map_path());
    serde_json::from_str(map["data"]["inputs.json"].as_str().unwrap()).unwrap()
}

/// Returns a cluster of one member that has a volume of 1Gi, but no pod.
async fn with_small_member() -> World {
    let world = World::with_demo(&json!({"replicas": 1, "storage": {"size": "1Gi"}})).await;
    world.create_pods();
    world.api.delete(&format!("{CORE}/pods/demo-0"));
    let annotations = json!({"raftery.dev/member-id": "a"});
    world
        .api
        .patch(CLAIM, &json!({"metadata": {"annotations": annotations}}));
    world
}

/// If this test fails, upgrading the operator restarts the pods of existing clusters.
#[tokio::test]
async fn the_hash_of_a_spec_never_changes() {
    let mut world = World::new();
    world.create("demo", "u1", &json!({}));
    let notes = json!({"release": {"version": "0.1.0", "image": "node:1"}});
    (world.edit(DEMO, json!({"status": {"operator": notes}}))).await;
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
    let defaults = json!({
        "version": "v0.1.0", "storage": {"quota": 1000}, "clientAccess": "MutualTLS",
        "plainMetrics": false, "inheritedMetadata": {"annotations": {}},
        "ledger": {"whenFull": "Stop"},
    });
    world.edit(DEMO, json!({"spec": defaults})).await;
    assert_eq!(world.hash(), "cc77474e0b85a62a");
}

#[tokio::test]
async fn older_members_never_get_the_upgrade_delay() {
    let mut world = World::with_demo(&json!({"version": "0.11.0"})).await;
    let before = world.hash();
    let delay = json!({"spec": {"options": {"upgradeDelay": "never"}}});
    world.edit(DEMO, delay).await;
    assert_eq!(world.hash(), before);
    for (version, has_delay) in [("0.12.0", true), ("0.11.0", false)] {
        world
            .edit(DEMO, json!({"spec": {"version": version}}))
            .await;
        let file = world.object(&world.config_map_path())["data"]["node.yaml"].to_string();
        assert_eq!(file.contains("upgrade-delay: never"), has_delay, "{file}");
    }
    assert_eq!(world.hash(), before);
}

#[tokio::test]
async fn a_downgrade_below_the_cluster_version_changes_no_template() {
    let mut world = World::with_demo(&json!({})).await;
    let status = json!({"clusterVersion": {"current": 10}});
    let patch = json!({"spec": {"version": "0.0.1"}, "status": status});
    world.edit(DEMO, patch).await;
    assert!(world.stalled("demo").1.contains("older than 0.11.0"));

    for (runs, cluster_version, wanted, is_refused) in [
        ("0.12.0", 11, "0.11.0", true),
        ("0.12.0", 10, "0.11.0", false),
        ("0.12.0", 7, "0.11.0", false),
        // Builds between two releases have the number of the earlier one.
        ("0.12.0", 11, "0.12.1", false),
    ] {
        let mut world = World::with_demo(&json!({"version": runs})).await;
        let (before, case) = (
            world.hash(),
            format!("{runs} at {cluster_version} to {wanted}"),
        );
        let status = json!({"clusterVersion": {"current": cluster_version}});
        let patch = json!({"spec": {"version": wanted}, "status": status});
        world.edit(DEMO, patch).await;
        assert_eq!(world.hash() == before, is_refused, "{case}");
        let (reason, message) = world.stalled("demo");
        assert_eq!(reason == "InvalidSpec", is_refused, "{case}");
        assert_eq!(message.contains("save a snapshot"), is_refused, "{message}");
    }
}

#[tokio::test]
async fn a_fitted_quota_follows_the_volume_and_never_falls() {
    let mut world = with_small_member().await;
    for patch in [
        json!({"status": null}),
        json!({"spec": {"storage": {"size": "512Mi"}}}),
        json!({"spec": {"storage": {"size": "2Gi"}}}),
    ] {
        world.edit(DEMO, patch).await;
        assert_eq!(inputs(&world)["quotaBytes"], 320 << 20);
    }
    world
        .edit(CLAIM, json!({"status": {"capacity": {"storage": "2Gi"}}}))
        .await;
    assert_eq!(inputs(&world)["quotaBytes"], 640 << 20);
}

#[tokio::test]
async fn retained_data_keeps_the_quota_of_the_nodes() {
    let mut world = with_small_member().await;
    world.api.delete(&world.config_map_path());
    world.api.delete(SET);
    for _ in 0..2 {
        world.edit(DEMO, json!({"status": null})).await;
        assert_eq!(inputs(&world)["quotaBytes"], Value::Null);
    }
}

#[tokio::test]
async fn only_a_new_restart_takes_the_present_image() {
    let lever = |time: &str| json!({"metadata": {"annotations": {"raftery.dev/restart": time}}});
    let latched =
        |world: &World| world.object(DEMO)["status"]["operator"]["release"]["image"].take();
    let mut world = World::with_demo(&json!({})).await;
    world.edit(DEMO, lever("2026-01-01T00:00:00Z")).await;
    world.edit(DEMO, json!({"status": {"founded": true}})).await;
    world.operator.context.images.node_image = "mirror/node:1".to_owned();
    world.reconcile("demo").await;
    assert_eq!(latched(&world), "node:1");
    world.edit(DEMO, lever("2026-01-02T00:00:00Z")).await;
    assert_eq!(latched(&world), "mirror/node:1");
}

#[tokio::test]
async fn the_way_for_clients_reaches_urls_and_secret() {
    let mut world = World::with_demo(&json!({})).await;
    world
        .edit(DEMO, json!({"spec": {"clientAccess": "Plaintext"}}))
        .await;
    assert!(
        world
            .object(SET)
            .to_string()
            .contains("--advertise-client-urls=http://")
    );
    // An invalid spec must not take the scheme back.
    world.edit(DEMO, json!({"spec": {"replicas": 10}})).await;
    let secret = world.object(&format!("{CORE}/secrets/demo-client"));
    let data = crate::observe::data_of(&serde_json::from_value(secret).unwrap());
    assert_eq!(data["endpoints"], "http://demo-client.default.svc:2379");
}

#[tokio::test]
async fn inherited_metadata_comes_and_goes_on_all_objects() {
    let mut world = World::with_demo(&json!({"ledger": {"mongodb": {"managed": {}}}})).await;
    let client = format!("{CORE}/secrets/demo-client");
    world.api.patch(
        &client,
        &json!({"metadata": {"annotations": {"foreign": "stays"}}}),
    );
    for team in [json!("shop"), Value::Null] {
        let metadata = json!({"labels": {"team": team}, "annotations": {"team": team}});
        let own = json!({"annotations": {"copy": team}});
        world
            .edit(
                DEMO,
                json!({"spec": {"inheritedMetadata": metadata, "clientSecret": own}}),
            )
            .await;
        let secrets = ["ca", "admin", "client", "mongodb", "mongodb-tls"];
        let mut paths = secrets
            .map(|name| format!("{CORE}/secrets/demo-{name}"))
            .to_vec();
        paths.extend([
            format!("{CORE}/services/demo-client"),
            format!("{CORE}/services/demo-peers"),
            format!("{NETWORKING}/networkpolicies/demo"),
            format!("{POLICY}/poddisruptionbudgets/demo"),
            format!("{APPS}/statefulsets/demo-mongodb"),
            world.config_map_path(),
        ]);
        let mut objects: Vec<Value> = paths.iter().map(|path| world.object(path)).collect();
        objects.extend([
            world.object(SET),
            world.object(SET)["spec"]["template"].take(),
        ]);
        for object in objects {
            let metadata = &object["metadata"];
            assert_eq!(metadata["labels"]["team"], team, "{metadata}");
            assert_eq!(metadata["annotations"]["team"], team, "{metadata}");
        }
        let annotations = world.object(&client)["metadata"]["annotations"].take();
        assert_eq!(annotations["copy"], team);
        assert_eq!(annotations["foreign"], "stays");
    }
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
        .edit(DEMO, json!({"spec": {"version": "0.12.0", "image": "bad"}}))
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
    let mut world = World::with_demo(&json!({"replicas": 1})).await;
    world.create_pods();
    // The fake API server does not orphan the pods of a StatefulSet that is recreated.
    world.api.delete(&format!("{CORE}/pods/demo-0"));
    let before = world.hash();
    for (size, requested) in [("20Gi", "20Gi"), ("9Gi", "9Gi"), ("7Gi", "9Gi")] {
        world
            .edit(DEMO, json!({"spec": {"storage": {"size": size}}}))
            .await;
        assert_eq!(
            world.object(CLAIM)["spec"]["resources"]["requests"]["storage"],
            requested
        );
        assert_eq!(world.stalled("demo").0, "NotStalled");
        assert_eq!(world.hash(), before);
    }
}
