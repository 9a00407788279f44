//! Tests the PodMonitor, its condition, and the NetworkPolicies of a monitored cluster.

use std::time::Duration;

use axum::http::Method;
use k8s_openapi::ByteString;
use raftery_tls::{Profile, Usage, valid_for};
use serde_json::{Value, json};

use super::monitoring::CHECK_INTERVAL;
use super::users_test::declare;
use super::world_test::{CORE, DEMO, NETWORKING, POD, SET, World};
use crate::api::MonitoringDefaults;
use crate::authorities::Authorities;

const MONITOR: &str = "/apis/monitoring.coreos.com/v1/namespaces/default/podmonitors/demo";

fn with_switch() -> World {
    let mut world = World::new();
    let labels = [
        ("release", "all"),
        ("tier", "all"),
        ("raftery.dev/cluster", "x"),
    ];
    world.operator.context.monitoring = MonitoringDefaults {
        pod_monitors: true,
        pod_monitor_labels: Some(labels.map(|(key, value)| (key.into(), value.into())).into()),
        prometheus_namespace: Some("watchers".to_owned()),
    };
    world
}

async fn create(world: &mut World, spec: &Value) {
    world.create("demo", "u1", spec);
    world.reconcile("demo").await;
}

async fn wait_a_minute(world: &mut World) {
    world.change_memory("demo", |memory| {
        memory.monitor_check.as_mut().unwrap().at -= CHECK_INTERVAL;
    });
    world.reconcile("demo").await;
}

fn reason(world: &World) -> String {
    world.condition("demo", "MonitoringReady").0
}

fn has_condition(world: &World) -> bool {
    world.object(DEMO).to_string().contains("MonitoringReady")
}

fn endpoint(world: &World, index: usize) -> Value {
    world.object(MONITOR)["spec"]["podMetricsEndpoints"][index].clone()
}

/// Stores a Secret of a user, with a certificate for this host.
fn put_certificate(world: &World, name: &str, host: &str, has_ca: bool) {
    let ca = Authorities::generate("own", ["", ""], None).unwrap().client;
    let profile = Profile {
        common_name: name.to_owned(),
        hosts: vec![host.to_owned()],
        usage: Usage::Both,
        validity: valid_for(Duration::from_secs(86_400)),
    };
    let issued = ca.signing.issue(&profile).unwrap();
    let bytes = |text: String| json!(ByteString(text.into()));
    let mut data = json!({"tls.crt": bytes(issued.certificate), "tls.key": bytes(issued.key)});
    if has_ca {
        data["ca.crt"] = bytes(ca.bundle());
    }
    let secret = json!({"metadata": {"name": name}, "data": data});
    world.api.put(&format!("{CORE}/secrets/{name}"), secret);
}

fn tls(server_name: &str, ca: Option<(&str, &str)>, identity: Option<&str>) -> Value {
    let mut tls = json!({"serverName": server_name});
    if let Some((name, key)) = ca {
        tls["ca"] = json!({"secret": {"name": name, "key": key}});
    }
    if let Some(name) = identity {
        tls["cert"] = json!({"secret": {"name": name, "key": "tls.crt"}});
        tls["keySecret"] = json!({"name": name, "key": "tls.key"});
    }
    tls
}

#[tokio::test]
async fn the_field_turns_monitoring_on_and_off_without_restarts() {
    let mut world = World::with_demo(&json!({"plainMetrics": true})).await;
    world.create_pods();
    world.reconcile("demo").await;
    assert!(!world.api.take_requests().concat().contains("podmonitors"));
    let before = [SET, POD].map(|path| world.object(path));

    let switch = |is_on: bool| json!({"spec": {"monitoring": {"enabled": is_on}}});
    world.edit(DEMO, switch(true)).await;
    assert_eq!(reason(&world), "PodMonitorWritten");
    assert_eq!(endpoint(&world, 0)["port"], "probes");
    assert_eq!(
        world.object(MONITOR)["metadata"]["ownerReferences"][0]["uid"],
        "u1"
    );

    // An operator that has restarted remembers nothing.
    let mut world = World::install(world.api, "default/first");
    world.edit(DEMO, switch(false)).await;
    assert_eq!(
        (world.api.get(MONITOR), has_condition(&world)),
        (None, false)
    );
    assert_eq!([SET, POD].map(|path| world.object(path)), before);
    world.api.take_requests();
    wait_a_minute(&mut world).await;
    assert!(!world.api.take_requests().concat().contains("podmonitors"));
}

#[tokio::test]
async fn members_are_scraped_once_their_secret_exists() {
    for access in ["MutualTLS", "Plaintext"] {
        let mut world = with_switch();
        create(&mut world, &json!({"clientAccess": access})).await;
        assert_eq!(reason(&world), "CertificateMissing");
        assert_eq!(world.api.get(MONITOR), None);
        declare(&mut world).await;
        let (ca, secret) = (("demo-monitoring", "ca.crt"), "demo-monitoring");
        let endpoint = endpoint(&world, 0);
        assert_eq!(
            [&endpoint["port"], &endpoint["scheme"]],
            ["metrics", "https"]
        );
        let expected = tls("demo-client.default.svc", Some(ca), Some(secret));
        assert_eq!(endpoint["tlsConfig"], expected);
    }
}

#[tokio::test]
async fn certificates_of_users_reach_the_pod_monitor() {
    let (name, admin) = ("demo-client.default.svc", ("demo-admin", "client-ca.crt"));
    let (mine, own_ca) = (json!({"name": "mine"}), Some(("mine", "ca.crt")));
    let monitoring = json!({"clientSecretRef": mine});
    let public = json!({"serverSecretRef": {"name": "public"}});
    let both = json!({"serverSecretRef": mine, "clientCASecretRef": mine});
    for (spec, expected) in [
        (json!({"clientAccess": "TLS"}), tls(name, Some(admin), None)),
        (
            json!({"clientAccess": "TLS", "tls": public}),
            tls("demo-client.example.com", None, None),
        ),
        (
            json!({"tls": {"clientCASecretRef": mine}, "monitoring": monitoring}),
            tls(name, Some(admin), Some("mine")),
        ),
        (
            json!({"tls": both, "monitoring": monitoring}),
            tls("kv.example", own_ca, Some("mine")),
        ),
    ] {
        let mut world = with_switch();
        put_certificate(&world, "mine", "kv.example", true);
        put_certificate(&world, "public", "*.example.com", false);
        create(&mut world, &spec).await;
        assert_eq!(endpoint(&world, 0)["tlsConfig"], expected, "{spec}");
    }
}

#[tokio::test]
async fn a_missing_certificate_is_named_and_never_referenced() {
    let mut world = with_switch();
    put_certificate(&world, "mine", "kv.example", true);
    let tls = json!({"clientCASecretRef": {"name": "mine"}});
    create(&mut world, &json!({"tls": tls})).await;
    let message = |world: &World| world.condition("demo", "MonitoringReady").1;
    assert!(message(&world).contains("set spec.monitoring.clientSecretRef"));
    let name = |name: &str| json!({"spec": {"monitoring": {"clientSecretRef": {"name": name}}}});
    world.edit(DEMO, name("mine")).await;
    assert_eq!(reason(&world), "PodMonitorWritten");
    world.edit(DEMO, name("other")).await;
    assert!(message(&world).contains("Secret other does not exist"));
    assert_eq!(world.api.get(MONITOR), None);
    let open = json!({"clientAccess": "TLS", "tls": null});
    world.edit(DEMO, name("mine")).await;
    world.edit(DEMO, json!({"spec": open})).await;
    world
        .edit(DEMO, json!({"spec": {"monitoring": null}}))
        .await;
    assert_eq!(endpoint(&world, 0)["tlsConfig"].get("cert"), None);
}

#[tokio::test]
async fn plain_metrics_wait_until_all_pods_serve_them() {
    let mut world = with_switch();
    create(&mut world, &json!({"clientAccess": "TLS"})).await;
    world.create_pods();
    let old = world.object(POD);
    world
        .edit(DEMO, json!({"spec": {"plainMetrics": true}}))
        .await;
    assert_eq!(world.object(POD), old);
    assert_eq!(endpoint(&world, 0)["scheme"], "https");
    for ordinal in 0..3 {
        world.api.delete(&format!("{CORE}/pods/demo-{ordinal}"));
    }
    world.reconcile("demo").await;
    assert_eq!(endpoint(&world, 0)["port"], "probes");
    assert_eq!(endpoint(&world, 0).get("tlsConfig"), None);
}

#[tokio::test]
async fn only_members_get_a_job_of_etcd() {
    let mut world = with_switch();
    let spec = json!({"plainMetrics": true, "backup": {"url": "s3://b/demo"},
        "monitoring": {"labels": {"tier": "own"}}});
    create(&mut world, &spec).await;
    for (index, expected) in [["node", "etcd/default/demo"], ["backup", "raftery-backup"]]
        .into_iter()
        .enumerate()
    {
        let rules = &endpoint(&world, index)["relabelings"];
        assert_eq!([&rules[0]["regex"], &rules[1]["replacement"]], expected);
    }
    let labels = &world.object(MONITOR)["metadata"]["labels"];
    let found = ["release", "tier", "raftery.dev/cluster"].map(|key| &labels[key]);
    assert_eq!(found, ["all", "own", "demo"]);
}

#[tokio::test]
async fn a_missing_crd_or_right_stalls_nothing_and_heals() {
    for (method, code, expected) in [
        (Method::POST, 404, "CRDMissing"),
        (Method::GET, 403, "Refused"),
        (Method::GET, 500, "Error"),
    ] {
        let mut world = with_switch();
        world.api.fail(method, "/podmonitors", code);
        create(&mut world, &json!({"plainMetrics": true})).await;
        assert_eq!(reason(&world), expected);
        world.api.take_requests();
        world.create_pods();
        world.outdate_pod();
        world.reconcile("demo").await;
        assert_eq!(world.api.get(POD), None);
        assert_eq!(world.stalled("demo").0, "NotStalled");
        assert!(!world.api.take_requests().concat().contains("podmonitors"));
        world.api.recover();
        wait_a_minute(&mut world).await;
        assert_eq!(reason(&world), "PodMonitorWritten");
        world.api.delete(MONITOR);
        wait_a_minute(&mut world).await;
        assert_eq!(endpoint(&world, 0)["port"], "probes");
    }
}

#[tokio::test]
async fn monitoring_ends_without_the_right_to_read_it() {
    let mut world = with_switch();
    world.api.fail(Method::GET, "/podmonitors", 403);
    create(&mut world, &json!({"plainMetrics": true})).await;
    let off = json!({"monitoring": {"enabled": false}});
    world.edit(DEMO, json!({"spec": off})).await;
    assert!(!has_condition(&world));
}

#[tokio::test]
async fn a_pod_monitor_of_others_is_neither_changed_nor_deleted() {
    let owner = json!({"apiVersion": "raftery.dev/v1alpha1", "kind": "RaftCluster",
        "name": "demo", "uid": "deleted"});
    for (owners, expected) in [
        (json!([]), "NameTaken"),
        (json!([owner]), "WaitingForDeletion"),
    ] {
        let mut world = with_switch();
        let metadata = json!({"name": "demo", "ownerReferences": owners});
        world
            .api
            .put(MONITOR, json!({"metadata": metadata, "spec": {}}));
        let foreign = world.object(MONITOR);
        create(&mut world, &json!({"plainMetrics": true})).await;
        assert_eq!(reason(&world), expected);
        assert_eq!(world.stalled("demo").0, "NotStalled");
        let off = json!({"monitoring": {"enabled": false}});
        world.edit(DEMO, json!({"spec": off})).await;
        assert_eq!(
            (world.object(MONITOR), has_condition(&world)),
            (foreign, false)
        );
    }
}

#[tokio::test]
async fn a_paused_cluster_gets_no_pod_monitor() {
    let mut world = World::with_demo(&json!({"plainMetrics": true})).await;
    let spec = json!({"paused": true, "monitoring": {"enabled": true}});
    world.edit(DEMO, json!({"spec": spec})).await;
    assert_eq!(
        (world.api.get(MONITOR), &*reason(&world)),
        (None, "Pending")
    );
}

#[tokio::test]
async fn prometheus_is_admitted_unless_the_spec_decides() {
    let own = json!({"podSelector": {}});
    let labels = json!({"kubernetes.io/metadata.name": "watchers"});
    let prometheus = json!({"namespaceSelector": {"matchLabels": labels}});
    let chosen = json!([{"podSelector": {"matchLabels": {"app": "a"}}}]);
    for (spec, expected) in [
        (json!({}), json!([own, prometheus])),
        (json!({"monitoring": {"enabled": false}}), json!([own])),
        (json!({"network": {"monitoring": chosen}}), chosen.clone()),
    ] {
        let mut world = with_switch();
        create(&mut world, &spec).await;
        let policy = world.object(&format!("{NETWORKING}/networkpolicies/demo"));
        let admitted = |port: u16| {
            let mut rules = policy["spec"]["ingress"].as_array().unwrap().iter();
            rules.find(|rule| rule["ports"][0]["port"] == port).unwrap()["from"].clone()
        };
        assert_eq!((admitted(2383), admitted(2379)), (expected, json!([own])));
    }
}
