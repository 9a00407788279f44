//! Tests which clusters take the defaults of the installation, and that they keep them.

use serde_json::{Value, json};

use super::world_test::{DEMO, SET, World};

fn offer(world: &mut World, word: &str) {
    let defaults = json!({
        "backup": {"url": format!("s3://{word}/{{namespace}}/{{name}}")},
        "storage": {"storageClassName": word, "maxSize": "16Gi"},
        "resources": {"requests": {"cpu": word.len()}},
        "monitoring": {"enabled": true},
        "bootstrap": {"backup": {"ifMissing": "StartEmpty"}},
        "ledger": {"mongodb": {"uriSecretRef": {"name": word}}, "retention": "30d"},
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
    let volumes = set["template"]["spec"]["volumes"].to_string();
    assert!(volumes.contains(r#""name":"first""#), "{volumes}");
    assert_eq!(applied(&world)["ledger"]["retention"], "30d");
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
        world.api.patch(DEMO, &json!({"status": null}));
        world
            .edit(DEMO, json!({"status": {"observedGeneration": -1}}))
            .await;
        assert_eq!(state(&world), before, "the CRD's default status");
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
        "resources": {}, "monitoring": {"enabled": false},
        "bootstrap": {"manual": {}}, "ledger": {"mongodb": {"managed": {}}},
    });
    let declined =
        json!({"ignoreDefaults": ["backup", "ledger", "storage", "resources", "monitoring"]});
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
    let backup = json!({"url": "s3://b/{namespace}/{name}", "caSecretRef": {"name": "demo-ca"}});
    let ledger = json!({"mongodb": {"uriSecretRef": {"name": "demo-ca"}}});
    for defaults in [json!({"backup": backup}), json!({"ledger": ledger})] {
        let mut world = World::new();
        world.operator.context.defaults = serde_json::from_value(defaults).unwrap();
        world.create("demo", "u1", &json!({}));
        world.reconcile("demo").await;
        assert_eq!(world.stalled("demo").0, "InvalidSpec");
    }
}

#[tokio::test]
async fn the_warning_of_a_disaster_follows_the_present_defaults() {
    let none = json!({});
    let plain = json!({"backup": {"url": "s3://a/{namespace}/{name}"}});
    let mut restoring = plain.clone();
    restoring["bootstrap"] = json!({"backup": {"ifMissing": "StartEmpty"}});
    let mut moved = restoring.clone();
    moved["backup"]["url"] = json!("s3://b/{namespace}/{name}");
    let own = json!({"backup": {"url": "s3://own/x"}});
    let declined = json!({"ignoreDefaults": ["bootstrap"]});
    let manual = json!({"bootstrap": {"manual": {}}});
    let [newest, old, seeded] = [
        json!({}),
        json!({"revision": 5}),
        json!({"url": "s3://c/d"}),
    ]
    .map(|restore| json!({"bootstrap": {"backup": restore}}));
    for (spec, at_creation, present, reason) in [
        (&none, &plain, &plain, "NoBackupYet"),
        (&own, &none, &none, "NoBackupYet"),
        (&none, &restoring, &plain, "NoBackupYet"),
        (&declined, &restoring, &restoring, "NoBackupYet"),
        (&none, &none, &restoring, "NoBackup"),
        (&none, &plain, &moved, "WouldMissBackup"),
        (&none, &restoring, &moved, "WouldMissBackup"),
        (&none, &plain, &none, "WouldMissBackup"),
        (&newest, &plain, &none, "WouldMissBackup"),
        (&old, &restoring, &restoring, "WouldRestoreOldData"),
        (&none, &plain, &restoring, "NoBackupYet"),
        (&own, &none, &moved, "NoBackupYet"),
        (&newest, &plain, &plain, "NoBackupYet"),
        (&seeded, &plain, &plain, "NoBackupYet"),
        (&manual, &restoring, &restoring, "WaitsForImport"),
    ] {
        let mut world = World::new();
        world.create("demo", "u1", spec);
        for defaults in [at_creation, present] {
            world.operator.context.defaults = serde_json::from_value(defaults.clone()).unwrap();
            world.reconcile("demo").await;
        }
        let found = world.condition("demo", "DisasterRecoveryReady").0;
        assert_eq!(found, reason, "{spec} {at_creation} {present}");
        let warnings = usize::from(reason.starts_with("Would"));
        assert_eq!(world.api.count_events(reason), warnings, "{reason}");
        assert_eq!(world.stalled("demo").0, "NotStalled");
    }
}
