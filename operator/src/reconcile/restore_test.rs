//! Tests the objects and the status of a restore in place. `tests/walks` has its phases.

use k8s_openapi::jiff::Timestamp;
use raftery_plan::restore::{Proof, Request};
use serde_json::{Value, json};

use super::world_test::{CLAIM, CORE, DEMO, NETWORKING, SET, World};

fn backed_up() -> Value {
    json!({"backup": {"url": "s3://b/demo"}, "storage": {"size": "1Gi"}})
}

async fn founded(spec: &Value) -> World {
    let mut world = World::with_demo(spec).await;
    world.create_pods();
    world
        .edit(DEMO, json!({"status": {"founded": true, "lineage": "1f"}}))
        .await;
    world
}

async fn annotate(world: &mut World, value: &str) -> Value {
    let annotations = json!({"raftery.dev/restore": value});
    world
        .edit(DEMO, json!({"metadata": {"annotations": annotations}}))
        .await;
    world.object(DEMO)["status"]["restore"].take()
}

/// Returns the patch that puts a restore into this phase. The old volumes had grown to 4Gi.
pub(super) fn in_phase(phase: &str) -> Value {
    let proof = Proof {
        history: "0001-a".to_owned(),
        revision: 7,
        ..Proof::default()
    };
    let note = json!({
        "request": "1f".parse::<Request>().unwrap(), "phase": phase, "since": Timestamp::now(),
        "proof": proof, "oldClaims": [], "earlier": [],
        "room": {"grownBytes": 4_i64 << 30, "quotaBytes": 1 << 30, "dataBytesMax": 1 << 30},
    });
    json!({"status": {"operator": {"restore": note}}})
}

#[tokio::test]
async fn a_cluster_that_cannot_restore_says_why() {
    for (spec, value, cause) in [
        (json!({}), "1f", "has no spec.backup"),
        (backed_up(), "2e", "the cluster has lineage 1f"),
    ] {
        let mut world = founded(&spec).await;
        let before = (world.object(SET), world.object(CLAIM));
        let status = annotate(&mut world, value).await;
        assert!(
            status["message"].as_str().unwrap().contains(cause),
            "{status}"
        );
        assert_eq!(world.api.count_events("RestoreRefused"), 1);
        assert_eq!((world.object(SET), world.object(CLAIM)), before);
    }
}

#[tokio::test]
async fn a_mistyped_request_only_warns() {
    let mut world = founded(&backed_up()).await;
    assert_eq!(annotate(&mut world, "1f,dryrun").await, Value::Null);
    assert_eq!(world.api.count_events("InvalidAnnotation"), 1);
}

#[tokio::test]
async fn the_fence_outlasts_the_status_and_leaves_no_trace() {
    let mut world = founded(&backed_up()).await;
    let service = format!("{CORE}/services/demo-client");
    let policy = format!("{NETWORKING}/networkpolicies/demo");
    let specs =
        |world: &World| [SET, &service, &policy].map(|it| world.object(it)["spec"].to_string());
    let (before, hash) = (specs(&world), world.hash());
    for patch in [in_phase("Fencing"), json!({"status": null})] {
        world.edit(DEMO, patch).await;
        assert_eq!(specs(&world).map(|it| it.contains(":2384")), [true; 3]);
        assert_eq!(world.condition("demo", "Writable").0, "Restoring");
        assert_eq!(world.hash(), hash);
    }
    assert_eq!(
        annotate(&mut world, "1f,cancel").await["phase"],
        "Cancelled"
    );
    assert_eq!(specs(&world), before);
    assert!(
        !world
            .object(&service)
            .to_string()
            .contains("raftery.dev/restoring")
    );
}

#[tokio::test]
async fn new_members_get_the_room_of_the_old_ones() {
    let mut world = World::new();
    world.create("demo", "u1", &backed_up());
    world.edit(DEMO, in_phase("Restoring")).await;
    let claim = &world.object(SET)["spec"]["volumeClaimTemplates"][0];
    assert_eq!(claim["spec"]["resources"]["requests"]["storage"], "4Gi");
    let settings = world.object(&world.config_map_path())["data"].to_string();
    assert!(
        settings.contains("quota-backend-bytes: 1073741824"),
        "{settings}"
    );
}

#[tokio::test]
async fn the_order_to_erase_lasts_as_long_as_its_volume() {
    let mut world = founded(&backed_up()).await;
    let (before, hash) = (world.object(SET)["spec"].take(), world.hash());
    let uid = world.object(CLAIM)["metadata"]["uid"].take();
    let reset = json!({"clusterIds": ["c1"], "incarnations": ["a", "b"], "claims": [uid]});
    for patch in [
        json!({"status": {"operator": {"reset": reset}}}),
        json!({"status": null}),
    ] {
        world.edit(DEMO, patch).await;
        let set = world.object(SET).to_string();
        assert_eq!(set.matches(r#""--reset-data-of=c1/a,b""#).count(), 1);
        assert_eq!(world.hash(), hash);
    }
    let mut done = in_phase("Done");
    done["status"]["operator"]["reset"] = json!({"claims": ["deleted"]});
    world.edit(DEMO, done).await;
    assert_eq!(world.object(SET)["spec"], before);
    let service = world.object(&format!("{CORE}/services/demo-client"));
    assert!(!service.to_string().contains("raftery.dev/resetting"));
}

#[tokio::test]
async fn an_abandoned_restore_gets_no_clients_and_is_erased() {
    let mut world = World::running(&backed_up()).await;
    let service = format!("{CORE}/services/demo-client");
    let attempt = json!({"clusterId": "c1", "state": "Abandoned"}).to_string();
    let annotations = json!({"raftery.dev/restore-attempt": attempt});
    let patch = json!({"metadata": {"annotations": annotations}});
    let selector = |world: &World| world.object(&service)["spec"]["selector"].take();
    let before = selector(&world);
    world.edit(&service, patch).await;
    assert_eq!(selector(&world)["raftery.dev/abandoned"], "true");
    let set = world.object(SET).to_string();
    assert!(set.contains(r#""--reset-data-of=c1/""#), "{set}");
    let next_cluster = json!({"status": {"clusterID": "c2"}});
    world.edit(DEMO, next_cluster).await;
    assert_eq!(selector(&world), before);
}
