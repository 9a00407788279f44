//! Tests which objects a reconciliation writes, and which it leaves alone.

use serde_json::{Value, json};

use super::world_test::{APPS, CLAIM, CORE, DEMO, NETWORKING, OURS, POLICY, SET, World};

/// Returns an object that belongs to somebody else.
fn foreign(kind: &str, name: &str) -> Value {
    let version = match kind {
        "StatefulSet" => "apps/v1",
        "PodDisruptionBudget" => "policy/v1",
        "NetworkPolicy" => "networking.k8s.io/v1",
        _ => "v1",
    };
    json!({
        "apiVersion": version, "kind": kind,
        "metadata": {"name": name, "namespace": "default", "labels": {"app": "shop"}},
        "data": {"token": "c2VjcmV0", "uri": "c2VjcmV0"},
        "spec": {"selector": {"app": "shop"}, "template": {}, "serviceName": "x"},
    })
}

async fn run_mongodb(world: &mut World) {
    let path = format!("{APPS}/statefulsets/demo-mongodb");
    let generation = world.object(&path)["metadata"]["generation"].take();
    let status =
        json!({"observedGeneration": generation, "updatedReplicas": 1, "readyReplicas": 1});
    world.edit(&path, json!({"status": status})).await;
}

#[tokio::test]
async fn a_name_conflict_stalls_the_cluster_and_keeps_the_object() {
    let hash = World::with_demo(&json!({})).await.hash();
    let config_map = format!("configmaps/shop-config-{hash}");
    for (folder, kind, name) in [
        (CORE, "ConfigMap", &*config_map),
        (CORE, "Pod", "pods/shop-1"),
        (CORE, "Service", "services/shop-client"),
        (CORE, "Service", "services/shop-peers"),
        (CORE, "Secret", "secrets/shop-admin"),
        (CORE, "Secret", "secrets/shop-ca"),
        (
            CORE,
            "PersistentVolumeClaim",
            "persistentvolumeclaims/data-shop-2",
        ),
        (POLICY, "PodDisruptionBudget", "poddisruptionbudgets/shop"),
        (APPS, "StatefulSet", "statefulsets/shop"),
    ] {
        let mut world = World::new();
        let path = format!("{folder}/{name}");
        let name = name.split_once('/').unwrap().1;
        world.api.put(&path, foreign(kind, name));
        world.create("shop", "u1", &json!({"storage": {"whenDeleted": "Delete"}}));
        let (before, writes) = (world.api.get(&path), world.api.writes());
        world.reconcile("shop").await;
        assert_eq!(world.api.get(&path), before);
        assert_eq!(world.api.writes(), writes, "{:?}", world.api.paths());
        let (reason, message) = world.stalled("shop");
        assert_eq!(reason, "NameTaken");
        assert!(
            message.contains(&format!("{kind} {name} exists")),
            "{message}"
        );

        world.api.delete(&path);
        world.reconcile("shop").await;
        assert_eq!(world.stalled("shop").0, "NotStalled");
        assert!(
            world
                .api
                .get(&format!("{APPS}/statefulsets/shop"))
                .is_some()
        );
    }
}

#[tokio::test]
async fn a_name_conflict_of_mongodb_only_disables_mongodb() {
    for (folder, kind, name) in [
        (CORE, "Service", "services/shop-mongodb"),
        (CORE, "Secret", "secrets/shop-mongodb"),
        (
            CORE,
            "PersistentVolumeClaim",
            "persistentvolumeclaims/shop-mongodb",
        ),
        (APPS, "StatefulSet", "statefulsets/shop-mongodb"),
        (NETWORKING, "NetworkPolicy", "networkpolicies/shop-mongodb"),
        (CORE, "Secret", "secrets/shop-mongodb-tls"),
    ] {
        let mut world = World::new();
        let path = format!("{folder}/{name}");
        world
            .api
            .put(&path, foreign(kind, name.split_once('/').unwrap().1));
        let before = world.api.get(&path);
        let spec =
            json!({"storage": {"whenDeleted": "Delete"}, "ledger": {"mongodb": {"managed": {}}}});
        world.create("shop", "u1", &spec);
        world.reconcile("shop").await;
        assert_eq!(world.api.get(&path), before);
        let paths = world.api.paths();
        let mongodb = paths.iter().filter(|path| path.contains("/shop-mongodb"));
        assert_eq!(mongodb.count(), 1, "{paths:?}");
        let set = world.api.get(&format!("{APPS}/statefulsets/shop")).unwrap();
        assert!(!set.to_string().contains("shop-mongodb"), "{set}");
        assert_eq!(world.stalled("shop").0, "NotStalled");
        assert_eq!(world.condition("shop", "LedgerExported").0, "NameTaken");

        world.api.delete(&format!("{OURS}/shop"));
        world.api.collect_garbage();
        assert_eq!(world.api.paths(), [path]);
    }
}

#[tokio::test]
async fn clusters_with_conflicting_names_leave_each_other_alone() {
    let mut world = World::new();
    let managed = json!({"ledger": {"mongodb": {"managed": {}}}});
    world.create("demo", "u1", &managed);
    world.create("demo-mongodb", "u2", &json!({}));
    world.reconcile("demo").await;
    world.reconcile("demo-mongodb").await;
    let writes = world.api.writes();
    for name in ["demo", "demo-mongodb", "demo"] {
        world.reconcile(name).await;
    }
    assert_eq!(world.api.writes(), writes);
    assert_eq!(world.stalled("demo").0, "NotStalled");
    let (reason, message) = world.stalled("demo-mongodb");
    assert_eq!(reason, "NameTaken");
    assert!(message.contains("StatefulSet demo-mongodb"), "{message}");
}

#[tokio::test]
async fn a_recreated_cluster_waits_for_the_garbage_collector() {
    let mut world = World::new();
    let managed = json!({"ledger": {"mongodb": {"managed": {}}}});
    world.create("demo", "u1", &managed);
    world.reconcile("demo").await;
    let before = world
        .api
        .get(&format!("{CORE}/persistentvolumeclaims/demo-mongodb"));
    assert!(before.is_some());
    let secret = |world: &World| {
        world
            .api
            .get(&format!("{CORE}/secrets/demo-admin"))
            .unwrap()
    };
    let old_secret = secret(&world);

    world.create("demo", "u2", &managed);
    let writes = world.api.writes();
    world.reconcile("demo").await;
    assert_eq!(world.api.writes(), writes);
    assert_eq!(world.stalled("demo").0, "NotStalled");

    world.api.collect_garbage();
    world.reconcile("demo").await;
    assert_ne!(secret(&world)["data"], old_secret["data"]);
    // The new RaftCluster reuses the retained volume claim, together with its Secret.
    let after = world
        .api
        .get(&format!("{CORE}/persistentvolumeclaims/demo-mongodb"));
    assert_eq!(after, before);
    assert_eq!(world.stalled("demo").0, "NotStalled");
}

#[tokio::test]
async fn a_manual_change_is_reverted_in_place() {
    let mut world = World::with_demo(&json!({})).await;
    let created = world.object(SET);
    let template = json!({"spec": {"containers": [{"name": "node", "image": "other"}]}});
    world
        .edit(SET, json!({"spec": {"replicas": 1, "template": template}}))
        .await;
    let restored = world.object(SET);
    assert_eq!(restored["spec"], created["spec"]);
    assert_eq!(restored["metadata"]["uid"], created["metadata"]["uid"]);
}

#[tokio::test]
async fn orphaned_objects_of_the_cluster_are_adopted() {
    let mut world = World::new();
    let managed = json!({"ledger": {"mongodb": {"managed": {}}}});
    world.create("demo", "u1", &managed);
    world.reconcile("demo").await;
    for path in world.api.paths() {
        let mut object = world.api.get(&path).unwrap();
        let metadata = object["metadata"].as_object_mut().unwrap();
        if metadata.remove("ownerReferences").is_some() {
            world.api.put(&path, object);
        }
    }
    // This is the state after `kubectl delete --cascade=orphan`.
    world.create("demo", "u2", &managed);
    world.reconcile("demo").await;
    assert_eq!(world.stalled("demo").0, "NotStalled");
    for path in [
        world.config_map_path(),
        format!("{CORE}/secrets/demo-ca"),
        format!("{CORE}/services/demo-mongodb"),
        format!("{APPS}/statefulsets/demo"),
    ] {
        let object = world.api.get(&path).unwrap();
        assert_eq!(object["metadata"]["ownerReferences"][0]["uid"], "u2");
    }
}

#[tokio::test]
async fn a_claim_without_labels_is_reported_with_the_labels_to_set() {
    let mut world = World::new();
    let path = format!("{CORE}/persistentvolumeclaims/data-demo-1");
    world
        .api
        .put(&path, foreign("PersistentVolumeClaim", "data-demo-1"));
    world.create("demo", "u1", &json!({}));
    world.reconcile("demo").await;
    let (reason, message) = world.stalled("demo");
    assert_eq!(reason, "NameTaken");
    let labels = "raftery.dev/cluster=demo raftery.dev/component=node";
    assert!(message.contains(labels), "{message}");
}

#[tokio::test]
async fn an_existing_mongodb_gets_no_second_password() {
    let mut world = World::new();
    let managed = json!({"ledger": {"mongodb": {"managed": {}}}});
    world.create("demo", "u1", &managed);
    world.reconcile("demo").await;
    let secret = format!("{CORE}/secrets/demo-mongodb");
    // MongoDB has not run on the volume, so a new password is possible.
    world.api.patch(
        &format!("{CORE}/persistentvolumeclaims/demo-mongodb"),
        &json!({"spec": {"volumeName": "pv-1"}}),
    );
    world.api.delete(&secret);
    world.reconcile("demo").await;
    assert!(world.api.get(&secret).is_some());

    run_mongodb(&mut world).await;
    world
        .api
        .delete(&format!("{APPS}/statefulsets/demo-mongodb"));
    world.api.delete(&secret);
    world.reconcile("demo").await;
    assert_eq!(world.api.get(&secret), None);
    let (reason, message) = world.condition("demo", "LedgerExported");
    assert_eq!(reason, "SecretMissing");
    assert!(message.contains("restore Secret demo-mongodb"), "{message}");
}

#[tokio::test]
async fn a_running_cluster_does_not_grow_over_a_foreign_claim() {
    let mut world = World::with_demo(&json!({})).await;
    let path = format!("{CORE}/persistentvolumeclaims/data-demo-4");
    world
        .api
        .put(&path, foreign("PersistentVolumeClaim", "data-demo-4"));
    world
        .edit(
            DEMO,
            json!({"spec": {"replicas": 7}, "status": {"founded": true}}),
        )
        .await;
    assert_eq!(world.object(SET)["spec"]["replicas"], 4);
    assert_eq!(world.stalled("demo").0, "NameTaken");
}

#[tokio::test]
async fn retain_removes_our_owner_reference_and_no_other() {
    let mut world = World::with_demo(&json!({"storage": {"whenDeleted": "Delete"}})).await;
    world.create_pods();
    world.reconcile("demo").await;
    let ours = world.object(CLAIM)["metadata"]["ownerReferences"][0].clone();
    assert_eq!(ours["uid"], "u1");
    let other = json!({"apiVersion": "v1", "kind": "Backup", "name": "b", "uid": "b"});
    world.api.patch(
        CLAIM,
        &json!({"metadata": {"ownerReferences": [ours, other]}}),
    );
    world
        .edit(
            DEMO,
            json!({"spec": {"storage": {"whenDeleted": "Retain"}}}),
        )
        .await;
    assert_eq!(
        world.object(CLAIM)["metadata"]["ownerReferences"],
        json!([other])
    );
}

#[tokio::test]
async fn what_leaves_the_spec_leaves_the_objects() {
    let mut world = World::with_demo(&json!({
        "clientService": {"annotations": {"ours": "1"}},
        "podTemplate": {"spec": {"nodeSelector": {"disk": "fast"}}},
    }))
    .await;
    let (service, budget) = (
        format!("{CORE}/services/demo-client"),
        format!("{POLICY}/poddisruptionbudgets/demo"),
    );
    let present = |world: &World| {
        let annotations = &world.object(&service)["metadata"]["annotations"];
        [
            annotations["theirs"].is_string(),
            annotations["ours"].is_string(),
            world.object(SET)["spec"]
                .to_string()
                .contains("nodeSelector"),
            world.api.get(&budget).is_some(),
        ]
    };
    world.api.patch(
        &service,
        &json!({"metadata": {"annotations": {"theirs": "1"}}}),
    );
    assert_eq!(present(&world), [true; 4]);
    let spec = json!({"clientService": null, "podTemplate": null, "disruptionBudget": false});
    world.edit(DEMO, json!({"spec": spec})).await;
    assert_eq!(present(&world), [true, false, false, false]);
}

#[tokio::test]
async fn retained_claims_keep_the_version_and_the_image_of_mongodb() {
    let ledger = json!({"mongodb": {"managed": {"image": "mongo:7"}}});
    let mut world = World::with_demo(&json!({"version": "0.11.77", "ledger": ledger})).await;
    world.create_pods();
    world.edit(DEMO, json!({"status": {"founded": true}})).await;
    run_mongodb(&mut world).await;
    world.create(
        "demo",
        "u2",
        &json!({"ledger": {"mongodb": {"managed": {}}}}),
    );
    world.api.collect_garbage();
    world.reconcile("demo").await;
    for (name, image) in [("demo", "node:0.11.77"), ("demo-mongodb", "mongo:7")] {
        let set = world.object(&format!("{APPS}/statefulsets/{name}"));
        assert_eq!(
            set["spec"]["template"]["spec"]["containers"][0]["image"],
            image
        );
    }
}

#[tokio::test]
async fn retain_takes_effect_while_paused_or_invalid() {
    for mut spec in [
        json!({"paused": true}),
        json!({"replicas": 10}),
        json!({"replicas": "unreadable"}),
    ] {
        let ledger = json!({"mongodb": {"managed": {}}});
        let mut world =
            World::with_demo(&json!({"storage": {"whenDeleted": "Delete"}, "ledger": ledger}))
                .await;
        world.create_pods();
        world.reconcile("demo").await;
        spec["storage"] = json!({"whenDeleted": "Retain"});
        world.edit(DEMO, json!({"spec": spec})).await;
        world.api.delete(DEMO);
        world.api.collect_garbage();
        for path in [
            CLAIM,
            &format!("{CORE}/persistentvolumeclaims/demo-mongodb"),
        ] {
            assert!(world.api.get(path).is_some(), "{path} {spec}");
        }
    }
}
