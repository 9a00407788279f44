//! The cluster `demo` with a managed MongoDB, as the operator of the release e2a9e84 left it.

use k8s_openapi::ByteString;
use serde_json::{Value, json};

use crate::reconcile::world_test::{APPS, CORE, DEMO, POLICY, World};

pub(super) const OLD_IMAGE: &str = "node:0.1.0";
pub(super) const OLD_URI: &str = "mongodb://raftery:c0ffee@demo-mongodb.default.svc:27017/raftery\
    ?authSource=admin&directConnection=true";

/// Returns the old example `demo.yaml`, with the defaults that the old CRD added.
pub(super) fn old_spec() -> Value {
    json!({
        "replicas": 3,
        "paused": false,
        "storage": {"size": "1Gi", "whenDeleted": "Delete"},
        "raft": {"heartbeatInterval": "100ms", "electionTimeout": "1s", "adaptive": true},
        "behaviour": {"window": "1s"},
        "healing": {"unresponsiveAfter": "10s", "maxReplacementsPerHour": 100},
        "ledger": {"mongodb": {"managed": {"storage": {"size": "1Gi"}}}},
    })
}

/// Returns a world in which the old StatefulSet runs this many pods.
pub(super) fn old_cluster(pods: u32) -> World {
    let world = World::new();
    world.create("demo", "u1", &old_spec());
    let status = json!({
        "observedGeneration": 1, "founded": true, "clusterID": "c1", "leader": "demo-0", "term": 2,
        "replicas": 3, "readyReplicas": 3, "image": OLD_IMAGE, "replacements": [],
        "members": [{"id": "a", "ordinal": 0, "incarnation": "1", "claimUID": "data-demo-0",
            "role": "Leader", "phase": "Removing"}],
        "swap": {"id": "a", "ordinal": 0, "extra": 3, "since": "2026-01-01T00:00:00Z"},
        "conditions": [{"type": "LedgerExported", "status": "True", "reason": "Exported",
            "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z"}],
    });
    world.api.patch(DEMO, &json!({"status": status}));
    let cluster = &owner("raftery.dev/v1alpha1", "RaftCluster", "demo", "u1");
    let put = |kind: &str, name: &str, owner: &Value, mut object: Value| {
        let is_mongodb = name.starts_with("demo-mongodb");
        object["metadata"]["name"] = json!(name);
        object["metadata"]["labels"] = labels(if is_mongodb { "mongodb" } else { "node" });
        object["metadata"]["ownerReferences"] = json!([owner]);
        let group = match kind {
            "statefulsets" => APPS,
            "poddisruptionbudgets" => POLICY,
            _ => CORE,
        };
        world.api.put(&format!("{group}/{kind}/{name}"), object);
    };
    for (name, component, ip, ports) in [
        ("demo-client", "node", "10.96.0.7", &[("client", 2379)][..]),
        (
            "demo-peers",
            "node",
            "None",
            &[("peer", 2380), ("metrics", 2381)],
        ),
        (
            "demo-mongodb",
            "mongodb",
            "10.96.0.8",
            &[("mongodb", 27017)],
        ),
    ] {
        let ports = ports.iter();
        let ports: Vec<_> = ports
            .map(|(name, port)| json!({"name": name, "port": port}))
            .collect();
        let spec = json!({"clusterIP": ip, "selector": labels(component), "ports": ports});
        put("services", name, cluster, json!({"spec": spec}));
    }
    let budget = json!({"minAvailable": 2, "selector": {"matchLabels": labels("node")}});
    put(
        "poddisruptionbudgets",
        "demo",
        cluster,
        json!({"spec": budget}),
    );
    put(
        "configmaps",
        "demo-config",
        cluster,
        json!({"data": {"node.yaml": ""}}),
    );
    put(
        "secrets",
        "demo-admin",
        cluster,
        secret(&[("token", "70ce")]),
    );
    let claim = &owner(
        "v1",
        "PersistentVolumeClaim",
        "demo-mongodb",
        "demo-mongodb",
    );
    let keys = [
        ("username", "raftery"),
        ("password", "c0ffee"),
        ("uri", OLD_URI),
    ];
    put("secrets", "demo-mongodb", claim, secret(&keys));
    for (name, component, image, pods) in [
        ("demo", "node", OLD_IMAGE, pods),
        ("demo-mongodb", "mongodb", "mongo:7", 1),
    ] {
        let uid = format!("old-{name}");
        let pod = json!({"containers": [{"name": component, "image": image}]});
        let spec = json!({"replicas": pods, "selector": {"matchLabels": labels(component)},
            "template": {"metadata": {"labels": labels(component)}, "spec": pod}});
        put(
            "statefulsets",
            name,
            cluster,
            json!({"metadata": {"uid": uid}, "spec": spec}),
        );
        let set = &owner("apps/v1", "StatefulSet", name, &uid);
        for ordinal in 0..pods {
            let status = json!({"conditions": [{"type": "Ready", "status": "True"}]});
            let pod = json!({"spec": pod, "status": status});
            put("pods", &format!("{name}-{ordinal}"), set, pod);
        }
    }
    let claims = (0..pods).map(|ordinal| format!("data-demo-{ordinal}"));
    for name in claims.chain(["demo-mongodb".to_owned()]) {
        let size = json!({"storage": "1Gi"});
        let claim = json!({"metadata": {"uid": name}, "status": {"capacity": size},
            "spec": {"resources": {"requests": size}, "volumeName": name}});
        put("persistentvolumeclaims", &name, cluster, claim);
    }
    world
}

pub(super) fn labels(component: &str) -> Value {
    json!({
        "app.kubernetes.io/name": "raftery",
        "app.kubernetes.io/instance": "demo",
        "app.kubernetes.io/component": component,
    })
}

fn owner(api_version: &str, kind: &str, name: &str, uid: &str) -> Value {
    json!({"apiVersion": api_version, "kind": kind, "name": name, "uid": uid, "controller": true})
}

fn secret(texts: &[(&str, &str)]) -> Value {
    let entry = |(key, text): &(&str, &str)| (key.to_string(), json!(ByteString((*text).into())));
    json!({"data": texts.iter().map(entry).collect::<Value>()})
}
