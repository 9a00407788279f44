//! Takes over a cluster of the release e2a9e84.

mod old_cluster;

use axum::http::Method;
use k8s_openapi::api::core::v1::Secret;
use serde_json::{Value, json};

use super::world_test::{APPS, CLAIM, CORE, DEMO, NETWORKING, POD, SET, World};
use crate::authorities::SecretData;
use crate::observe::data_of;
use old_cluster::{OLD_IMAGE, OLD_URI, labels, old_cluster, old_spec};

const PASSES_MAX: usize = 30;

impl World {
    fn request_takeover(&self) {
        let uid = self.object(DEMO)["metadata"]["uid"].take();
        let annotations = json!({"raftery.dev/take-over": uid});
        let patch = json!({"metadata": {"annotations": annotations}});
        self.api.patch(DEMO, &patch);
    }

    /// Lets a new process of the operator reconcile once.
    async fn restart_and_reconcile(&mut self) {
        *self = Self::install(self.api.clone(), "default/first");
        self.sync().await;
        self.reconcile_cached("demo").await;
    }

    /// Kills the operator after each reconciliation. No garbage collector helps it.
    async fn finish_takeover(&mut self) {
        self.request_takeover();
        for _ in 0..PASSES_MAX {
            self.restart_and_reconcile().await;
            if self.has_new_statefulset() {
                assert!(self.api.get(POD).is_none(), "an old pod is left");
                return self.reconcile("demo").await;
            }
        }
        panic!("{}", self.object(DEMO)["status"]);
    }

    fn has_new_statefulset(&self) -> bool {
        let set = self.api.get(SET);
        set.is_some_and(|set| set["metadata"]["uid"] != "old-demo")
    }

    fn node_options(&self) -> Value {
        let map = self.object(&self.config_map_path());
        serde_yaml::from_str(map["data"]["node.yaml"].as_str().unwrap()).unwrap()
    }

    fn secret(&self, name: &str) -> SecretData {
        let secret = self.object(&format!("{CORE}/secrets/{name}"));
        data_of(&serde_json::from_value::<Secret>(secret).unwrap())
    }

    fn mongodb_container(&self) -> Value {
        let mut set = self.object(&format!("{APPS}/statefulsets/demo-mongodb"));
        set["spec"]["template"]["spec"]["containers"][0].take()
    }

    /// Deletes the RaftCluster, keeps its claims, and applies the old manifest again.
    fn recreate_on_retained_claims(&self) {
        for path in self.api.paths() {
            if path.contains("/persistentvolumeclaims/") {
                let patch = json!({"metadata": {"ownerReferences": null}});
                self.api.patch(&path, &patch);
            }
        }
        self.api.delete(DEMO);
        self.api.collect_garbage();
        let uid = format!("u-{}", self.api.writes());
        self.create("demo", &uid, &old_spec());
    }
}

#[tokio::test]
async fn nothing_but_the_status_changes_before_the_request() {
    let mut world = old_cluster(3);
    let foreign = json!({"annotations": {"raftery.dev/take-over": "another UID"}});
    world.edit(DEMO, json!({"metadata": foreign})).await;
    let (reason, message) = world.stalled("demo");
    assert_eq!(reason, "TakeoverRequired");
    let command =
        "`kubectl annotate --overwrite raftcluster demo raftery.dev/take-over=u1 -n default`";
    assert!(message.contains(command), "{message}");
    assert_eq!(world.api.count_events("InvalidAnnotation"), 1);
    assert_eq!(world.object(DEMO)["status"]["readyReplicas"], 3);
    let invalid = json!({"spec": {"replicas": 10}});
    world.edit(DEMO, invalid).await;
    assert_eq!(world.stalled("demo").0, "InvalidSpec");
    assert_eq!(world.api.writes(), 0);
}

#[tokio::test]
async fn a_takeover_keeps_volumes_addresses_and_the_ledger() {
    // The fourth pod is in the middle of a swap.
    let mut world = old_cluster(4);
    world.finish_takeover().await;
    let requests = world.api.take_requests();
    let deleted = requests.iter().filter_map(|it| it.strip_prefix("DELETE "));
    for path in deleted {
        assert!(
            path.contains("/pods/") || path.contains("/statefulsets/"),
            "{path}"
        );
    }
    let position = |request: String| requests.iter().position(|it| *it == request).unwrap();
    assert!(position(format!("POST {CORE}/secrets")) < position(format!("DELETE {SET}")));

    let set = world.object(SET)["spec"].take();
    assert_eq!(set["replicas"], 4);
    let container = &set["template"]["spec"]["containers"][0];
    assert_eq!(container["image"], "node:1");
    let metrics = json!({"name": "metrics", "containerPort": 2381, "protocol": "TCP"});
    assert!(container["ports"].as_array().unwrap().contains(&metrics));
    let service = world.object(&format!("{CORE}/services/demo-client"));
    assert_eq!(service["spec"]["clusterIP"], "10.96.0.7");
    for selector in [&labels("node"), &service["spec"]["selector"]] {
        for (key, value) in selector.as_object().unwrap() {
            assert_eq!(set["template"]["metadata"]["labels"][key], *value, "{key}");
        }
    }
    let options = world.node_options();
    for (option, value) in [
        ("listen-client-urls", json!("http://0.0.0.0:2379")),
        ("listen-peer-urls", json!("https://0.0.0.0:2380")),
        ("probe-metrics", json!(true)),
        ("quota-backend-bytes", Value::Null),
    ] {
        assert_eq!(options[option], value, "{option}");
    }
    assert!(!world.api.paths().iter().any(|it| it.contains(NETWORKING)));
    let status = world.object(DEMO)["status"].take();
    assert_eq!(
        (&status["founded"], &status["clusterID"]),
        (&json!(true), &json!("c1"))
    );

    let mongodb = world.mongodb_container();
    assert_eq!(mongodb["image"], "mongo:7");
    assert!(mongodb["args"].to_string().contains("preferTLS"));
    let secret = world.secret("demo-mongodb");
    assert_eq!(
        (&*secret["uri"], &*secret["root-password"]),
        (OLD_URI, "c0ffee")
    );
    assert!(secret["member-uri"].contains("c0ffee@demo-mongodb:27017/raftery?authSource=admin"));
    assert!(secret["create-user.js"].contains(r#""pwd":"c0ffee""#));
}

#[tokio::test]
async fn the_old_access_stays_until_the_owner_chooses() {
    let mut world = old_cluster(3);
    let mut manifest = json!({"spec": old_spec()});
    manifest["spec"]["image"] = json!(OLD_IMAGE);
    world.api.patch(DEMO, &manifest);
    world.finish_takeover().await;
    let hash = world.hash();
    manifest["metadata"] = json!({"annotations": null});
    world.edit(DEMO, manifest).await;
    assert_eq!(world.hash(), hash);
    world
        .api
        .patch(DEMO, &json!({"spec": {"image": null}, "status": null}));
    world.restart_and_reconcile().await;
    world.reconcile("demo").await;
    assert_eq!(world.hash(), hash);

    let network = json!({"clients": [{"podSelector": {}}]});
    let chosen = json!({"clientAccess": "MutualTLS", "network": network});
    world.edit(DEMO, json!({"spec": chosen})).await;
    assert_eq!(
        world.node_options()["listen-client-urls"],
        "https://0.0.0.0:2379"
    );
    assert!(
        world.mongodb_container()["args"]
            .to_string()
            .contains("requireTLS")
    );
    let policy = world.object(&format!("{NETWORKING}/networkpolicies/demo"));
    let is_limited = |port: u16| {
        let mut rules = policy["spec"]["ingress"].as_array().unwrap().iter();
        rules.find(|rule| rule["ports"][0]["port"] == port).unwrap()["from"].is_array()
    };
    assert!(is_limited(2379) && !is_limited(2381));
}

#[tokio::test]
async fn no_member_stops_while_new_ones_could_not_start() {
    let peers = format!("{CORE}/services/demo-peers");
    let foreign = json!({"metadata": {"ownerReferences": null, "labels": null}});
    let server = json!({"serverSecretRef": {"name": "missing"}});
    for (path, patch, cause) in [
        (DEMO, json!({"spec": {"version": "0.3.0"}}), "0.4 or later"),
        (DEMO, json!({"spec": {"image": "mine"}}), "0.4 or later"),
        (DEMO, json!({"spec": {"tls": server}}), "Secret missing"),
        (DEMO, json!({"spec": {"paused": true}}), "paused"),
        (&peers, foreign, "Service demo-peers"),
        (
            POD,
            json!({"spec": {"nodeName": "gone"}}),
            "node gone of pod demo-0",
        ),
    ] {
        let mut world = old_cluster(3);
        world.request_takeover();
        world.edit(path, patch).await;
        let (reason, message) = world.stalled("demo");
        assert_eq!(
            (&*reason, world.api.writes()),
            ("TakeoverBlocked", 0),
            "{message}"
        );
        assert!(message.contains(cause), "{message}");
    }
}

#[tokio::test]
async fn no_old_pod_stops_while_its_successor_is_refused() {
    for (members, pod) in [(3, "pod demo-0 "), (0, "pod demo-mongodb-0 ")] {
        let mut world = old_cluster(members);
        world.request_takeover();
        world.api.refuse_pods(403, "a policy forbids it");
        world.reconcile("demo").await;
        let (reason, message) = world.stalled("demo");
        assert_eq!((&*reason, world.api.writes()), ("TakeoverBlocked", 0));
        for words in [pod, "a policy forbids it", "skip-admission-check=true"] {
            assert!(message.contains(words), "{message}");
        }
        let annotations = json!({"raftery.dev/skip-admission-check": "true"});
        let skip = json!({"metadata": {"annotations": annotations}});
        world.edit(DEMO, skip).await;
        assert_ne!(world.api.writes(), 0);
    }
}

#[tokio::test]
async fn no_member_stops_before_the_certificates_exist() {
    let mut world = old_cluster(1);
    world.request_takeover();
    world.api.fail(Method::POST, "/secrets", 403);
    for _ in 0..5 {
        world.reconcile("demo").await;
    }
    assert_eq!(world.stalled("demo").0, "Refused");
    assert!(world.api.get(POD).is_some() && !world.has_new_statefulset());
    world.api.recover();
    world.finish_takeover().await;
}

#[tokio::test]
async fn the_secrets_of_an_operator_in_between_are_kept() {
    let earlier = World::with_demo(&json!({})).await;
    let mut world = old_cluster(3);
    for name in ["demo-ca", "demo-client"] {
        let path = format!("{CORE}/secrets/{name}");
        world.api.put(&path, earlier.object(&path));
    }
    let admin = format!("{CORE}/secrets/demo-admin");
    let keys = json!({"data": earlier.object(&admin)["data"]});
    world.api.patch(&admin, &keys);
    // That operator has dropped the fields of the status that it did not know.
    let status = json!({"image": null, "swap": null, "members": []});
    world.api.patch(DEMO, &json!({"status": status}));
    world.finish_takeover().await;
    assert_eq!(world.secret("demo-ca"), earlier.secret("demo-ca"));
    let endpoints = &world.secret("demo-client")["endpoints"];
    assert_eq!(endpoints, "http://demo-client.default.svc:2379");
}

#[tokio::test]
async fn retained_volumes_wait_for_the_request_each_time() {
    let mut world = old_cluster(5);
    for _ in 0..2 {
        world.recreate_on_retained_claims();
        let writes = world.api.writes();
        world.reconcile("demo").await;
        assert_eq!(world.stalled("demo").0, "TakeoverRequired");
        assert_eq!(world.api.writes(), writes);
        world.finish_takeover().await;
        assert_eq!(world.object(SET)["spec"]["replicas"], 5);
        assert_eq!(world.object(CLAIM)["metadata"]["uid"], "data-demo-0");
        assert_eq!(
            world.node_options()["listen-client-urls"],
            "http://0.0.0.0:2379"
        );
    }
}

#[tokio::test]
async fn converted_volumes_need_no_request_if_the_spec_chooses_all_access() {
    let namespace = json!([{"podSelector": {}}]);
    let chosen = json!({"spec": {
        "clientAccess": "MutualTLS",
        "plainMetrics": false,
        "network": {"clients": namespace, "monitoring": namespace},
        "ledger": {"mongodb": {"requireTLS": true}},
    }});
    let mut world = old_cluster(3);
    world.edit(DEMO, chosen.clone()).await;
    assert_eq!(world.stalled("demo").0, "TakeoverRequired");
    world.finish_takeover().await;
    let noted = json!({"annotations": {"raftery.dev/version": "0.4.0"}});
    world.api.patch(CLAIM, &json!({"metadata": noted}));
    world.recreate_on_retained_claims();
    world.reconcile("demo").await;
    let (_, message) = world.stalled("demo");
    assert!(
        message.contains("no member runs") && message.contains("spec.clientAccess"),
        "{message}"
    );
    world.api.patch(DEMO, &chosen);
    for _ in 0..PASSES_MAX {
        world.restart_and_reconcile().await;
    }
    assert!(
        world.has_new_statefulset(),
        "{}",
        world.object(DEMO)["status"]
    );
    assert_eq!(
        world.node_options()["listen-client-urls"],
        "https://0.0.0.0:2379"
    );
}

#[tokio::test]
async fn retain_protects_old_claims_without_a_takeover() {
    let mut world = old_cluster(3);
    let storage = json!({"storage": {"whenDeleted": "Retain"}});
    world.edit(DEMO, json!({"spec": storage})).await;
    world.api.delete(DEMO);
    world.api.collect_garbage();
    assert!(world.api.get(CLAIM).is_some());
}
