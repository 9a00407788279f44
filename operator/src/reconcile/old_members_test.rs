//! Tests clusters whose members, or whose noted versions, are older than 0.11.0.

use serde_json::{Value, json};

use super::growth_test::prepare;
use super::pass::Pass;
use super::world_test::{CLAIM, CORE, DEMO, POD, SET, World};
use crate::api::OPERATOR_VERSION;

fn noted(version: &str) -> Value {
    json!({"release": {"version": version, "image": "node:old"}})
}

#[tokio::test]
async fn old_members_only_get_their_certificates() {
    let spec = json!({"ledger": {"mongodb": {"managed": {}}}});
    let mut world = World::with_notes(&spec, &noted("0.12.0")).await;
    let secrets = ["client", "mongodb-tls"].map(|name| format!("{CORE}/secrets/demo-{name}"));
    secrets.iter().for_each(|path| world.api.delete(path));
    world.outdate_pod();
    world.api.patch(DEMO, &json!({"spec": {"replicas": 5}}));
    let before = world.object(SET);

    let mut it = prepare(&mut world).await;
    assert!(it.plan.step.is_some());
    let seen = it.snapshot.observed.ordinals.get_mut(&1).unwrap();
    seen.is_too_old = true;
    it.plan = it.snapshot.plan(&it.desired, it.plan.notes.clone(), it.now);
    let (context, cache) = (&world.operator.context, &world.operator.cache);
    let cluster = cache.clusters.state().remove(0);
    let mut pass = Pass::new(context, cache, "default", cluster, Default::default());
    pass.load().await.unwrap();
    Box::pin(pass.execute(&it)).await.unwrap();

    let (reason, message) = world.stalled("demo");
    assert_eq!(reason, "OldMembers");
    let stop = format!(r#""replicas":0,"version":"{OPERATOR_VERSION}""#);
    for words in ["demo-1", "operator 0.12.0", &stop, "--replicas=5"] {
        assert!(message.contains(words), "{message}");
    }
    assert!(secrets.iter().all(|path| world.api.get(path).is_some()));
    assert!(world.api.get(POD).is_some());
    assert_eq!(world.object(SET), before);
}

#[tokio::test]
async fn old_members_all_start_on_this_release_after_a_stop() {
    for (version, were_too_old, image) in [
        ("0.10.0", false, "node:1"),
        ("0.12.0", true, "node:1"),
        // Supported members start as they were, and a canary tries the new version.
        ("0.12.0", false, "node:old"),
    ] {
        let mut notes = noted(version);
        notes["hasOldMembers"] = json!(were_too_old);
        let mut world = World::with_notes(&json!({}), &notes).await;
        // Pods of the fake API server never start, which would discredit their template.
        (0..3).for_each(|at| world.api.delete(&format!("{CORE}/pods/demo-{at}")));
        let stop = json!({"replicas": 0, "version": OPERATOR_VERSION, "image": null});
        world.edit(DEMO, json!({"spec": stop})).await;
        assert_eq!(world.object(SET)["spec"]["replicas"], 0);
        world.edit(DEMO, json!({"spec": {"replicas": 3}})).await;
        assert_eq!(world.object(SET)["spec"]["replicas"], 3);
        assert_eq!(world.container("demo")["image"], image, "{notes}");
    }
}

#[tokio::test]
async fn retained_volumes_of_old_members_start_on_this_release() {
    let mut world = World::with_notes(&json!({}), &noted("0.10.0")).await;
    let annotations = world.object(CLAIM)["metadata"]["annotations"].take();
    assert_eq!(annotations["raftery.dev/version"], "0.10.0");
    world.recreate(&json!({"version": "0.10.0"})).await;
    assert!(world.stalled("demo").1.contains("older than 0.11.0"));
    assert_eq!(world.api.get(SET), None);
    world.edit(DEMO, json!({"spec": {"version": null}})).await;
    assert_eq!(world.container("demo")["image"], "node:1");
}

/// Earlier operators noted 0.1.0 for an image without a version, whatever it contained.
#[tokio::test]
async fn an_old_number_alone_changes_no_pod_and_discards_no_history() {
    let notes = json!({"release": {"version": "0.1.0", "image": "mine", "isCustom": true}});
    let spec = json!({"ledger": {"mongodb": {"managed": {}}}});
    let mut world = World::with_notes(&spec, &notes).await;
    let map = world.object(&world.config_map_path());
    let inputs: Value = serde_json::from_str(map["data"]["inputs.json"].as_str().unwrap()).unwrap();
    assert_eq!(inputs["version"], "0.1.0");
    assert_eq!(inputs["mongodbUri"]["key"], "uri");
    assert_eq!(world.node_options().get("auto-compaction-mode"), None);
    let before = world.object(SET);
    for (spec, reason) in [
        (json!({}), "NotStalled"),
        (json!({"image": "mine"}), "InvalidSpec"),
        (json!({"version": "0.1.0"}), "NotStalled"),
    ] {
        world.edit(DEMO, json!({"spec": spec})).await;
        assert_eq!(world.stalled("demo").0, reason, "{spec}");
        assert_eq!(world.object(SET), before);
        assert!(world.api.get(POD).is_some());
    }
}
