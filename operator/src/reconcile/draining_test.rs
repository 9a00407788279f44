//! Tests that a member leaves the client Service before it stops.

use k8s_openapi::jiff::Timestamp;
use raftery_walks::Model;
use serde_json::{Value, json};

use super::pass::Pass;
use super::world_test::{CORE, DEMO, POD, World};
use crate::fake_api_test::TAKEN_NODE_PORT;
use crate::resources::LABEL_SERVES;

fn selected(world: &World) -> Value {
    world.object(&format!("{CORE}/services/demo-client"))["spec"]["selector"][LABEL_SERVES].take()
}

fn label(world: &World) -> Value {
    world.object(POD)["metadata"]["labels"][LABEL_SERVES].take()
}

fn leave(world: &World, seconds_ago: i64) {
    let since = (Timestamp::now().as_second() - seconds_ago).to_string();
    (world.api).patch(POD, &json!({"metadata": {"labels": {LABEL_SERVES: since}}}));
}

/// Carries out a plan that removes `demo-0`. Returns whether the operator has called the leader, which is not there.
async fn remove(world: &mut World, is_alive: bool) -> bool {
    world.sync().await;
    let (context, cache) = (&world.operator.context, &world.operator.cache);
    let memory = world.operator.memories.take("u1");
    let mut pass = Pass::new(
        context,
        cache,
        "default",
        cache.clusters.state().remove(0),
        memory,
    );
    pass.load().await.unwrap();
    let mut it = Box::pin(pass.prepare(pass.parse().unwrap()))
        .await
        .unwrap()
        .unwrap();
    let mut model = Model::founded(3);
    let id = model.member_at(0).unwrap();
    if !is_alive {
        model.freeze(0);
        model.pass(3);
    }
    it.snapshot.observed.ordinals = model.observe().ordinals;
    it.plan.step = Some(raftery_plan::Step::Remove {
        id,
        ordinal: 0,
        config_index: 1,
    });
    Box::pin(pass.execute(&it)).await.unwrap();
    pass.memory.step_failure.is_some()
}

#[tokio::test]
async fn a_serving_member_leaves_the_service_before_its_removal() {
    let mut world = World::running(&json!({})).await;
    assert_eq!(
        world.container("demo")["lifecycle"]["preStop"]["sleep"]["seconds"],
        5
    );
    assert_eq!([selected(&world), label(&world)], ["true", "true"]);
    assert!(remove(&mut world, false).await, "healing does not wait");
    assert!(!remove(&mut world, true).await && label(&world) != "true");
    leave(&world, 6);
    assert!(remove(&mut world, true).await);
    leave(&world, 30);
    world.reconcile("demo").await;
    assert_eq!(label(&world), "true", "the removal is no longer planned");
}

#[tokio::test]
async fn the_service_keeps_the_pods_of_an_earlier_operator() {
    let mut world = World::running(&json!({})).await;
    (world.edit(POD, json!({"metadata": {"labels": {LABEL_SERVES: null}}}))).await;
    assert_eq!(
        [selected(&world), label(&world)],
        [Value::Null, Value::Null]
    );
    assert!(remove(&mut world, true).await);
}

#[tokio::test]
async fn a_taken_node_port_does_not_hold_up_the_selector() {
    let mut world = World::running(&json!({})).await;
    let service = json!({"type": "NodePort", "nodePort": TAKEN_NODE_PORT});
    (world.api).patch(DEMO, &json!({"spec": {"clientService": service}}));
    (world.edit(POD, json!({"metadata": {"labels": {LABEL_SERVES: null}}}))).await;
    let spec = world.object(&format!("{CORE}/services/demo-client"))["spec"].take();
    assert_eq!(
        (selected(&world), &spec["type"]),
        (Value::Null, &json!("ClusterIP"))
    );
    assert!(world.stalled("demo").1.contains("demo-client"));
}
