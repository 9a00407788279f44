//! Tests the preconditions of writes, and which requests a reconciliation does not make.

use std::time::Instant;

use axum::http::Method;
use k8s_openapi::api::core::v1::Pod;
use raftery_plan::Step;
use serde_json::json;

use super::memory::{Memory, STEP_INTERVAL};
use super::pass::Pass;
use super::world_test::{DEMO, POD, POLICY, SET, World};
use crate::kubernetes::Objects;

/// Returns a world whose cache and status are current.
async fn settled() -> World {
    let mut world = World::with_demo(&json!({})).await;
    world.create_pods();
    world.reconcile("demo").await;
    world.sync().await;
    world
}

/// Carries out a plan that evicts `demo-0`. Returns whether the operator goes on at once.
async fn evict(world: &mut World, uid: &str) -> bool {
    world.sync().await;
    let (context, cache) = (&world.operator.context, &world.operator.cache);
    let mut pass = Pass::new(
        context,
        cache,
        "default",
        cache.clusters.state().remove(0),
        Memory::default(),
    );
    pass.load().await.unwrap();
    let mut prepared = Box::pin(pass.prepare(pass.parse().unwrap()))
        .await
        .unwrap()
        .unwrap();
    prepared.plan.step = Some(Step::EvictPod {
        ordinal: 0,
        uid: uid.to_owned(),
    });
    let delay = Box::pin(pass.execute(&prepared)).await.unwrap();
    pass.publish_events().await;
    delay == STEP_INTERVAL
}

#[tokio::test]
async fn an_eviction_needs_the_uid_and_the_budget() {
    let mut world = settled().await;
    let pod = world.object(POD);
    let uid = pod["metadata"]["uid"].as_str().unwrap();
    assert!(!evict(&mut world, "earlier").await);
    world.api.fail(Method::POST, "eviction", 429);
    assert!(!evict(&mut world, uid).await);
    assert_eq!(world.condition("demo", "Reconciling").0, "Bootstrapping");
    world.api.recover();
    world
        .api
        .delete(&format!("{POLICY}/poddisruptionbudgets/demo"));
    world.api.fail(Method::POST, "poddisruptionbudgets", 403);
    assert!(!evict(&mut world, uid).await);
    assert_eq!(world.object(POD), pod);
    world.api.recover();
    assert!(evict(&mut world, uid).await);
    assert_eq!(world.api.get(POD), None);
    assert_eq!(world.api.count_events("EvictPod"), 1);
}

#[tokio::test]
async fn a_plan_from_an_outdated_cache_deletes_nothing() {
    for changed in [DEMO, POD] {
        let mut world = settled().await;
        world.outdate_pod();
        world.sync().await;
        world
            .api
            .patch(changed, &json!({"metadata": {"labels": {"a": "b"}}}));
        world.reconcile_cached("demo").await;
        assert!(world.api.get(POD).is_some(), "{changed}");
        assert_eq!(world.api.count_events("DeletePod"), 0);
        world.reconcile("demo").await;
        assert_eq!(world.api.get(POD), None);
    }
}

#[tokio::test]
async fn a_late_write_does_not_shrink_the_statefulset() {
    let mut world = settled().await;
    world.api.patch(DEMO, &json!({"spec": {"replicas": 1}}));
    world.sync().await;
    world.api.patch(SET, &json!({"spec": {"replicas": 5}}));
    world.reconcile_cached("demo").await;
    assert!(world.api.take_requests().contains(&format!("PATCH {SET}")));
    assert_eq!(world.object(SET)["spec"]["replicas"], 5);
}

#[tokio::test]
async fn nothing_is_written_after_the_deadline_of_the_lease() {
    let world = World::new();
    let context = &world.operator.context;
    let create = |name: &str| {
        Objects::new(&context.client, "default").create::<Pod>(json!({"metadata": {"name": name}}))
    };
    create("early").await.unwrap();
    context.lease.set(Some(Instant::now()));
    create("late").await.unwrap_err();
    assert_eq!(world.api.writes(), 1);
}

#[tokio::test]
async fn an_unchanged_cluster_is_read_from_the_cache() {
    let world = settled().await;
    world.change_memory("demo", |memory| {
        memory.rest();
    });
    world.api.take_requests();
    world.reconcile_cached("demo").await;
    assert_eq!(world.api.take_requests(), Vec::<String>::new());
}
