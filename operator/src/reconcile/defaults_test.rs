//! Tests which clusters take the defaults of the installation, and that they keep them.

use serde_json::{Value, json};

use super::world_test::{DEMO, SET, World};

fn offer(world: &mut World, word: &str) {
    let defaults = json!({
        "backup": {"url": format!("s3://{word}/{{namespace}}/{{name}}")},
        "storage": {"storageClassName": word, "maxSize": "16Gi"},
        "resources": {"requests": {"cpu": word.len()}},
        "monitoring": {"enabled": true},
    });
    world.operator.context.defaults = serde_json::from_value(defaults).unwrap();
}

async fn created(spec: &Value) -> World {
    let mut world = World::new();
    offer(&mut world, "first");
    world.create("demo", "u1", spec);
    world.reconcile("demo").await;
    world
}

fn applied(world: &World) -> Value {
    world.object(DEMO)["status"]["defaults"].take()
}

#[tokio::test]
async fn a_new_cluster_takes_the_defaults() {
    let world = created(&json!({})).await;
    assert_eq!(applied(&world)["backup"]["url"], "s3://first/default/demo");
    let set = world.object(SET)["spec"].take();
    assert_eq!(
        set["volumeClaimTemplates"][0]["spec"]["storageClassName"],
        "first"
    );
    assert_eq!(
        set["template"]["spec"]["containers"][0]["resources"]["requests"]["cpu"],
        "5"
    );
    assert_eq!(world.api.count_events("DefaultsTaken"), 1);
}

#[tokio::test]
async fn later_defaults_reach_no_cluster_that_has_volumes() {
    for mut world in [
        created(&json!({})).await,
        World::with_demo(&json!({})).await,
    ] {
        world.create_pods();
        world.bind_claims();
        let state = |world: &World| (applied(world), world.object(SET)["spec"].take());
        let before = state(&world);
        offer(&mut world, "second");
        world.reconcile("demo").await;
        assert_eq!(state(&world), before);
        world.edit(DEMO, json!({"status": null})).await;
        assert_eq!(state(&world), before, "lost status");
        world.recreate(&json!({})).await;
        assert_eq!(state(&world), before, "retained volumes");
    }
}

#[tokio::test]
async fn claims_that_never_had_a_volume_keep_no_defaults() {
    let mut world = created(&json!({})).await;
    world.create_pods();
    offer(&mut world, "second");
    world.recreate(&json!({})).await;
    assert_eq!(applied(&world)["storage"]["storageClassName"], "second");
}

#[tokio::test]
async fn a_manifest_overrides_or_declines_each_default() {
    let own = json!({
        "backup": {"url": "s3://own/x"}, "storage": {"size": "32Gi", "storageClassName": "own"},
        "pod": {"resources": {}}, "monitoring": {"enabled": false},
    });
    let declined = json!({"ignoreDefaults": ["backup", "storage", "resources", "monitoring"]});
    for spec in [own, declined] {
        let mut world = created(&spec).await;
        assert_eq!(applied(&world), Value::Null);
        offer(&mut world, "second");
        world
            .edit(
                DEMO,
                json!({"spec": {"backup": null, "ignoreDefaults": null}}),
            )
            .await;
        assert_eq!(applied(&world)["backup"]["url"], "s3://first/default/demo");
    }
}

#[tokio::test]
async fn a_restore_without_a_url_needs_a_default_backup() {
    let spec = json!({"bootstrap": {"backup": {}}});
    assert_eq!(created(&spec).await.stalled("demo").0, "NotStalled");
    let world = World::with_demo(&spec).await;
    assert!(
        world
            .stalled("demo")
            .1
            .contains("spec.bootstrap.backup must have a url")
    );
    assert_eq!(world.api.get(SET), None);
}

#[tokio::test]
async fn no_default_gives_a_pod_the_keys_of_the_cas() {
    let mut world = World::new();
    let backup = json!({"url": "s3://b/{namespace}/{name}", "caSecretRef": {"name": "demo-ca"}});
    world.operator.context.defaults = serde_json::from_value(json!({"backup": backup})).unwrap();
    world.create("demo", "u1", &json!({}));
    world.reconcile("demo").await;
    assert_eq!(world.stalled("demo").0, "InvalidSpec");
}
