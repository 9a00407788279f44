//! Tests the limit on concurrent rollouts, and the requests of an operator with many clusters.

use std::sync::Arc;
use std::time::Duration;

use axum::http::Method;
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use super::Fleet;
use super::world_test::{CORE, DEMO, OURS, POD, World};
use crate::kubernetes::Pace;

/// Starts a new term of an operator that allows one rollout.
fn restart(world: &mut World) {
    let scope = (
        Some("default".to_owned()),
        world.operator.cache.clusters.clone(),
    );
    world.operator.context.fleet = Arc::new(Fleet::new([scope]));
    world.operator.context.rollouts_max = 1;
}

/// Returns a cluster whose pods don't start, with a change that the cache has just shown.
async fn changed() -> World {
    let mut world = World::running(&json!({})).await;
    world.edit(DEMO, json!({"status": {"founded": true}})).await;
    world
        .api
        .patch(DEMO, &json!({"spec": {"options": {"logLevel": "debug"}}}));
    restart(&mut world);
    world.sync().await;
    world
}

/// Returns to the earlier template, which a member has proven meanwhile.
async fn undo(world: &mut World) {
    let earlier = world.object(DEMO)["status"]["operator"]["rollout"]["from"].take();
    let status = json!({"operator": {"provenTemplate": earlier}});
    let patch = json!({"spec": {"options": null}, "status": status});
    world.edit(DEMO, patch).await;
}

fn add_holder(world: &World, installation: &str) {
    world.create("other", "u9", &json!({}));
    let notes = json!({"installation": installation, "rollout": {"state": "Held", "from": "t"}});
    world.api.patch(
        &format!("{OURS}/other"),
        &json!({"status": {"operator": notes}}),
    );
}

fn rollout(world: &World) -> Value {
    world.object(DEMO)["status"]["rollout"].take()
}

/// Returns the clusters for which a further one would wait.
async fn holders(world: &World) -> Vec<String> {
    let context = &world.operator.context;
    let slots = &context.fleet.slots;
    slots.make_checks_due();
    slots
        .refresh(&context.client, &context.installation)
        .await
        .unwrap();
    let further = serde_json::from_value(json!({"metadata": {"uid": "u8"}, "spec": {}})).unwrap();
    slots.admit(&further, 1, false).err().unwrap_or_default()
}

#[tokio::test]
async fn a_holder_that_the_cache_lacks_counts_until_its_deletion() {
    let mut world = changed().await;
    let hash = world.hash();
    add_holder(&world, "default/first");
    world.reconcile_cached("demo").await;
    assert_eq!(
        rollout(&world),
        json!({"phase": "Waiting", "waitingFor": ["default/other"]})
    );
    assert_eq!(world.hash(), hash);
    world.api.delete(&format!("{OURS}/other"));
    assert!(holders(&world).await.is_empty());
    world.reconcile("demo").await;
    assert_eq!(rollout(&world)["phase"], "Rolling");
    assert_ne!(world.hash(), hash);
}

#[tokio::test]
async fn a_slot_lasts_over_restarts_until_the_change_is_undone() {
    let mut world = changed().await;
    add_holder(&world, "default/second");
    // The API server may have stored a write that it reports as failed.
    world.api.fail(Method::PUT, "/status", 500);
    world.reconcile("demo").await;
    assert_eq!(holders(&world).await, ["default/demo"]);
    world.api.recover();
    world.reconcile("demo").await;
    restart(&mut world);
    assert_eq!(holders(&world).await, ["default/demo"]);
    undo(&mut world).await;
    assert!(holders(&world).await.is_empty());
    assert_eq!(rollout(&world), Value::Null);
}

#[tokio::test]
async fn undoing_a_failed_rollout_frees_no_slot_at_once() {
    let mut world = changed().await;
    world.reconcile("demo").await;
    let mut stalled = world.object(DEMO)["status"]["conditions"][0].take();
    (stalled["type"], stalled["reason"]) = (json!("Stalled"), json!("RolloutFailed"));
    (world.api).patch(DEMO, &json!({"status": {"conditions": [stalled]}}));
    undo(&mut world).await;
    assert_eq!(rollout(&world), Value::Null);
    assert_eq!(holders(&world).await, ["default/demo"]);
}

#[tokio::test]
async fn a_waiting_cluster_heals_and_can_skip_the_queue() {
    let mut world = changed().await;
    add_holder(&world, "default/first");
    world.outdate_pod();
    for (generation, phase) in [("1", "Waiting"), ("2", "Rolling")] {
        let annotations = json!({"raftery.dev/skip-queue": generation});
        world
            .edit(DEMO, json!({"metadata": {"annotations": annotations}}))
            .await;
        assert_eq!(rollout(&world)["phase"], phase);
        assert_eq!(world.api.get(POD), None);
    }
}

#[tokio::test]
async fn one_of_few_clusters_moves_a_member_at_a_time() {
    let (mut world, now) = (World::with_demo(&json!({})).await, Timestamp::now());
    let notes = json!({"spread": {"moving": {"since": now, "summary": ""}}});
    (world.api).patch(DEMO, &json!({"status": {"operator": notes}}));
    world.sync().await;
    restart(&mut world);
    for (uid, seconds, is_admitted) in [
        ("u2", 60, false),
        ("u1", 60, true),
        ("u2", 3600, true),
        ("u3", 3601, false),
        ("u3", 3660, true),
    ] {
        let (fleet, at) = (
            &world.operator.context.fleet,
            now + Duration::from_secs(seconds),
        );
        assert_eq!(fleet.admit_move(uid, at), is_admitted, "{uid} {seconds}");
    }
}

/// Reconciles `demo` as one of many clusters, and returns the requests.
async fn among_many(world: &mut World) -> Vec<String> {
    world.sync().await;
    world.api.take_requests();
    world.change_memory("demo", |memory| memory.secrets.forget_all());
    let cluster = world.operator.cache.clusters.state().remove(0);
    world.operator.reconcile_at(Pace::ENDLESS, cluster).await;
    world.api.take_requests()
}

async fn broken() -> World {
    let spec = json!({
        "backup": {"url": "s3://b/demo"},
        "auth": {"users": [{"name": "a", "passwordSecretRef": {"name": "missing"}}]},
    });
    let mut world = World::running(&spec).await;
    world
        .edit(
            &format!("{CORE}/pods/demo-1"),
            json!({"spec": {"nodeName": "m1"}}),
        )
        .await;
    assert!(among_many(&mut world).await.len() > 5);
    world
}

#[tokio::test]
async fn a_broken_cluster_costs_no_request_until_it_is_edited() {
    let mut world = broken().await;
    assert_eq!(among_many(&mut world).await, [""; 0]);
    world
        .api
        .patch(DEMO, &json!({"metadata": {"annotations": {"a": "b"}}}));
    assert!(
        among_many(&mut world)
            .await
            .contains(&format!("GET {CORE}/secrets/demo-ca"))
    );
}

#[tokio::test]
async fn no_step_rests_on_a_reused_answer() {
    let mut world = broken().await;
    world.outdate_pod();
    assert_eq!(among_many(&mut world).await, [""; 0]);
    let requests = among_many(&mut world).await;
    assert!(
        requests.contains(&"GET /api/v1/nodes/m1".to_owned()),
        "{requests:?}"
    );
    assert_eq!(world.api.get(POD), None);
}
