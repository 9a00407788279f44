//! Tests how a reconciliation deals with errors, other operators and nodes that refuse it.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use axum::Router;
use axum::http::Method;
use axum::serve::ListenerExt;
use k8s_openapi::jiff::Timestamp;
use serde_json::json;
use tokio::net::TcpListener;

use super::installation::CONFIRM_AFTER;
use super::world_test::{CORE, DEMO, POD, SET, World};
use crate::resources::ADMIN_PORT;

const LEASE: &str = "/apis/coordination.k8s.io/v1/namespaces/default/leases/first";

/// Lets a ready `demo-0` serve without TLS. Returns the number of its connections.
async fn start_refusing_node(world: &World) -> Arc<AtomicU32> {
    let ip = Ipv4Addr::new(127, fastrand::u8(1..), fastrand::u8(..), 1);
    let listener = TcpListener::bind((ip, ADMIN_PORT)).await.unwrap();
    let requests = Arc::new(AtomicU32::new(0));
    let counter = Arc::clone(&requests);
    let listener = listener.tap_io(move |_| {
        counter.fetch_add(1, Ordering::Relaxed);
    });
    tokio::spawn(axum::serve(listener, Router::new()).into_future());
    let status = json!({"podIP": ip, "conditions": [{"type": "Ready", "status": "True"}]});
    world.api.patch(POD, &json!({"status": status}));
    requests
}

#[tokio::test]
async fn a_deleted_admin_secret_is_no_lost_quorum() {
    let mut world = World::with_demo(&json!({})).await;
    world.create_pods();
    start_refusing_node(&world).await;
    let secret = format!("{CORE}/secrets/demo-admin");
    world.api.delete(&secret);
    world.edit(DEMO, json!({"status": {"founded": true}})).await;
    assert!(world.object(&secret)["data"]["tls.key"].is_string());
    assert_eq!(world.condition("demo", "QuorumHealthy").0, "NoContact");
    assert!(
        world
            .condition("demo", "Reconciling")
            .1
            .contains("TLS with the operator")
    );
    assert_eq!(world.api.count_events("NoLeader"), 0);
}

#[tokio::test]
async fn only_pods_of_our_statefulset_are_contacted() {
    let mut world = World::with_demo(&json!({})).await;
    world.create_pods();
    let requests = start_refusing_node(&world).await;
    let ours = world.object(POD)["metadata"]["ownerReferences"].clone();
    let mut namesake = ours.clone();
    namesake[0]["uid"] = json!("other");
    for (owners, is_asked) in [(json!([]), false), (namesake, false), (ours, true)] {
        world
            .edit(POD, json!({"metadata": {"ownerReferences": owners}}))
            .await;
        assert_eq!(requests.load(Ordering::Relaxed) > 0, is_asked);
    }
}

#[tokio::test]
async fn an_error_before_the_plan_reaches_the_status() {
    let mut world = World::with_demo(&json!({})).await;
    world.api.fail(Method::GET, "secrets", 500);
    world.reconcile("demo").await;
    assert_eq!(world.condition("demo", "Reconciling").0, "Error");
    assert_eq!(world.stalled("demo").0, "NotStalled");
    world.change_memory("demo", |memory| {
        memory.pass_failure.as_mut().unwrap().since -= Duration::from_secs(120);
    });
    world.reconcile("demo").await;
    assert_eq!(world.stalled("demo").0, "Error");
    world.api.recover();
    world.reconcile("demo").await;
    assert_eq!(world.stalled("demo").0, "NotStalled");
}

#[tokio::test]
async fn refusals_are_reported_once_and_do_not_stop_healing() {
    for (method, part, condition) in [
        (Method::POST, "persistentvolumeclaims", "LedgerExported"),
        (Method::GET, "secrets/demo-mongodb", "LedgerExported"),
        (Method::POST, "services", "Stalled"),
        (Method::POST, "secrets", "Stalled"),
        (Method::POST, "poddisruptionbudgets", "Stalled"),
        (Method::POST, "networkpolicies", "Stalled"),
    ] {
        let mut world = World::new();
        let mongodb = (condition == "LedgerExported").then(|| json!({"managed": {}}));
        world.api.fail(method, part, 403);
        world.create("demo", "u1", &json!({"ledger": {"mongodb": mongodb}}));
        world.reconcile("demo").await;
        world.create_pods();
        world.outdate_pod();
        world.reconcile("demo").await;
        assert_eq!(world.api.get(POD), None, "{part}");
        assert_eq!(world.condition("demo", condition).0, "Refused", "{part}");
        assert_eq!(world.api.count_events("Refused"), 1, "{part}");
    }
}

#[tokio::test]
async fn a_second_installation_waits_until_the_first_is_gone() {
    let mut first = World::with_demo(&json!({})).await;
    let mut second = World::install(first.api.clone(), "default/second");
    // The Lease has no holder, as during a restart of the first installation.
    first
        .api
        .put(LEASE, json!({"spec": {"renewTime": Timestamp::now()}}));
    first.api.delete(SET);
    second.reconcile("demo").await;
    assert_eq!(first.api.get(SET), None);
    first.reconcile("demo").await;
    assert_eq!(first.stalled("demo").0, "OtherOperator");

    let agreed = first.object(DEMO);
    second
        .edit(LEASE, json!({"spec": {"renewTime": Timestamp::UNIX_EPOCH}}))
        .await;
    first.reconcile("demo").await;
    assert_eq!(first.object(DEMO), agreed);
    second.change_memory("demo", |memory| {
        *memory.owner_absent_since.as_mut().unwrap() -= CONFIRM_AFTER;
    });
    second.reconcile("demo").await;
    assert_eq!(
        second.object(DEMO)["status"]["operator"]["installation"],
        "default/second"
    );
    assert_eq!(second.stalled("demo").0, "NotStalled");
}

#[tokio::test]
async fn an_unreadable_cluster_is_reported_and_stops_no_other() {
    let mut world = World::with_demo(&json!({})).await;
    let spec = json!({"healing": {"failSlow": "Newer"}});
    world
        .edit(DEMO, json!({"spec": spec, "status": {"founded": true}}))
        .await;
    assert_eq!(world.stalled("demo").0, "InvalidSpec");
    assert_eq!(world.object(DEMO)["status"]["founded"], true);
    world.create("shop", "u2", &json!({}));
    world.reconcile("shop").await;
    assert_eq!(world.stalled("shop").0, "NotStalled");
}

#[tokio::test]
async fn the_status_of_a_newer_operator_is_read_and_kept() {
    let mut world = World::with_demo(&json!({})).await;
    let operator = json!({"next": true, "replacements": "another format"});
    world
        .edit(
            DEMO,
            json!({"spec": {"replicas": 5},
        "status": {"members": [{"phase": "Newer"}], "operator": operator}}),
        )
        .await;
    assert_eq!(world.object(SET)["spec"]["replicas"], 5);
    assert_eq!(world.object(DEMO)["status"]["operator"]["next"], true);
}

#[tokio::test]
async fn an_unreadable_object_only_stops_its_own_cluster() {
    let mut world = World::with_demo(&json!({})).await;
    let odd = json!({"metadata": {"managedFields": [{"time": "9999-12-31T23:59:59Z"}]}});
    world.api.patch(DEMO, &odd);
    let writes = world.api.writes();
    world.edit(SET, json!({"spec": {"template": odd}})).await;
    let message = world.condition("demo", "Reconciling").1;
    assert!(message.contains("cannot parse StatefulSet"), "{message}");
    assert_eq!(world.api.writes(), writes);
    world.create("shop", "u2", &json!({}));
    world.reconcile("shop").await;
    assert_eq!(world.condition("shop", "Reconciling").0, "Bootstrapping");
}

#[tokio::test]
async fn a_refused_statefulset_only_stops_healing_if_its_pods_differ() {
    for (drift, heals) in [
        (json!({"metadata": {"annotations": null}}), true),
        (json!({"spec": {"replicas": 2}}), false),
    ] {
        let mut world = World::with_demo(&json!({})).await;
        world.api.patch(SET, &drift);
        world.create_pods();
        world.outdate_pod();
        world.api.fail(Method::PATCH, "statefulsets", 403);
        world.reconcile("demo").await;
        assert_eq!(world.stalled("demo").0, "Refused");
        assert_eq!(world.api.get(POD).is_none(), heals);
    }
}

#[tokio::test]
async fn an_installation_gives_up_a_namespace_that_it_no_longer_watches() {
    let mut second = World::install(World::with_demo(&json!({})).await.api, "default/second");
    second
        .api
        .put(LEASE, json!({"spec": {"renewTime": Timestamp::now()}}));
    for (list, owner) in [("", "default/first"), ("shop", "default/second")] {
        let annotations = json!({"raftery.dev/watched-namespaces": list});
        second
            .edit(LEASE, json!({"metadata": {"annotations": annotations}}))
            .await;
        assert_eq!(
            second.object(DEMO)["status"]["operator"]["installation"],
            owner
        );
    }
}
