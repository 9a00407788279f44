//! Tests the NetworkPolicies, the Secrets that users provide, and the certificates of MongoDB.

use serde_json::{Value, json};

use super::world_test::{APPS, CORE, DEMO, NETWORKING, POD, SET, World};

/// Returns the peers that the policy of `demo` admits to a port, or `None` if it has no rule.
fn admitted(world: &World, port: u16) -> Option<Value> {
    let policy = world.object(&format!("{NETWORKING}/networkpolicies/demo"));
    let mut rules = policy["spec"]["ingress"].as_array().unwrap().iter();
    let rule = rules.find(|rule| rule["ports"][0]["port"] == port)?;
    Some(rule["from"].clone())
}

#[tokio::test]
async fn the_policy_follows_every_change_of_the_clients() {
    let mut world = World::with_demo(&json!({})).await;
    let namespace = json!([{"podSelector": {}}]);
    let everywhere = json!([{"podSelector": {}, "namespaceSelector": {}}]);
    for (clients, expected) in [
        (&everywhere, Some(&everywhere)),
        (&Value::Null, Some(&namespace)),
        (&json!([]), None),
    ] {
        let spec = json!({"network": {"clients": clients}});
        world.edit(DEMO, json!({"spec": spec})).await;
        assert_eq!(admitted(&world, 2379).as_ref(), expected);
        assert_eq!(admitted(&world, 2383).as_ref(), Some(&namespace));
    }
}

#[tokio::test]
async fn an_operator_that_has_moved_admits_itself() {
    let mut world = World::with_demo(&json!({})).await;
    let path = format!("{NETWORKING}/networkpolicies/demo");
    let earlier = world.object(&path).to_string().replace("default", "old");
    world
        .api
        .put(&path, serde_json::from_str(&earlier).unwrap());
    world.edit(DEMO, json!({"status": {"founded": true}})).await;
    let operator = json!([{
        "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "default"}},
        "podSelector": {"matchLabels": {"app.kubernetes.io/name": "raftery-operator"}},
    }]);
    assert_eq!(admitted(&world, 2382), Some(operator));
}

#[tokio::test]
async fn a_bad_secret_is_reported_and_reaches_no_pod() {
    let mut world = World::with_demo(&json!({})).await;
    let (before, path) = (world.hash(), format!("{CORE}/secrets/mine"));
    let expect_report = |world: &World, text: &str| {
        let (reason, message) = world.stalled("demo");
        assert_eq!(reason, "SecretMissing");
        assert!(message.contains(text), "{message}");
    };
    let tls = json!({"clientCASecretRef": {"name": "mine"}});
    world.edit(DEMO, json!({"spec": {"tls": tls}})).await;
    expect_report(&world, "clientCASecretRef: Secret mine does not exist");
    world.api.put(&path, json!({"metadata": {"name": "mine"}}));
    world.reconcile("demo").await;
    expect_report(&world, "has no key ca.crt");
    assert_eq!(world.hash(), before);

    world.edit(&path, json!({"data": {"ca.crt": "cGVt"}})).await;
    assert_eq!(world.stalled("demo").0, "BadFile");
    assert_eq!(world.hash(), before);

    let valid = world.object(&format!("{CORE}/secrets/demo-client"));
    world.edit(&path, json!({"data": valid["data"]})).await;
    assert_ne!(world.hash(), before);
    world.api.delete(&path);
    world.reconcile("demo").await;
    expect_report(&world, "does not exist");
}

#[tokio::test]
async fn a_missing_ca_of_mongodb_only_stops_the_export() {
    let mongodb = json!({"uriSecretRef": {"name": "s"}, "caSecretRef": {"name": "mine"}});
    let world = World::with_demo(&json!({"ledger": {"mongodb": mongodb}})).await;
    let message = world.condition("demo", "LedgerExported").1;
    assert!(message.contains("Secret mine does not exist"), "{message}");
    assert_eq!(world.stalled("demo").0, "NotStalled");
}

#[tokio::test]
async fn a_request_for_new_cas_restarts_only_mongodb_once() {
    let mut world = World::with_demo(&json!({"ledger": {"mongodb": {"managed": {}}}})).await;
    let (members, path) = (
        world.object(SET),
        format!("{APPS}/statefulsets/demo-mongodb"),
    );
    for time in [Some("2026-01-01T00:00:00Z"), None] {
        let metadata = json!({"annotations": {"raftery.dev/rotate-ca": time}});
        world.edit(DEMO, json!({"metadata": metadata})).await;
        assert_eq!(world.object(&path)["metadata"]["generation"], 2);
    }
    assert_eq!(world.object(SET), members);
    assert!(!members.to_string().contains("server.pem"));
}

#[tokio::test]
async fn a_foreign_policy_is_reported_while_healing_continues() {
    let mut world = World::with_demo(&json!({})).await;
    let path = format!("{NETWORKING}/networkpolicies/demo");
    world.api.put(&path, json!({"metadata": {"name": "demo"}}));
    let foreign = world.object(&path);
    world.create_pods();
    world.outdate_pod();
    world.reconcile("demo").await;
    assert_eq!(world.api.get(POD), None);
    assert_eq!(world.object(&path), foreign);
    assert_eq!(world.stalled("demo").0, "NameTaken");
}
