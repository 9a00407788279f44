//! Objects of others with names that a RaftCluster needs.

use anyhow::{Context, Result};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use raftery_e2e::kube::Kube;
use raftery_e2e::outcome::Outcome;
use serde_json::{Value, json};

use crate::READY_LIMIT;
use crate::clusters::{self, config_maps, wait_for_count};

/// The name of a RaftCluster, and the kind and name of the object in its way. Each object has its
/// own RaftCluster, because the operator stops at the first conflict.
type Conflict<'a> = (&'a str, &'a str, &'a str);

#[tokio::test(flavor = "multi_thread")]
async fn objects_of_others_stall_the_cluster_and_stay_unchanged() -> Outcome {
    let sandbox = crate::sandbox("e2e-ownership").await?;
    let kube = &sandbox.kube;
    let spec = owning_spec();
    // The name of the ConfigMap contains a hash. Learn it from a cluster with the same spec.
    let first = clusters::create(kube, "config", &spec).await?;
    let config_map = config_maps(&first).await?.pop().context("no ConfigMap")?;
    delete_clusters(kube).await?;
    wait_for_count::<PersistentVolumeClaim>(kube, 0).await?;

    let conflicts = [
        ("config", "ConfigMap", config_map.as_str()),
        ("port", "Secret", "port-admin"),
        ("root", "Secret", "root-ca"),
        ("user", "Secret", "user-client"),
        ("policy", "NetworkPolicy", "policy"),
        ("inner", "Service", "inner-peers"),
        ("outer", "Service", "outer-client"),
        ("set", "StatefulSet", "set"),
        ("budget", "PodDisruptionBudget", "budget"),
        ("disk", "PersistentVolumeClaim", "data-disk-0"),
    ];
    let before = provoke(kube, &conflicts, &spec, "Stalled").await?;
    delete_clusters(kube).await?;
    assert_eq!(read_foreign(kube).await?, before);

    provoke(kube, &conflicts[1..2], &spec, "Stalled").await?;
    kube.kubectl(&["delete", "secret", "port-admin"]).await?;
    kube.cluster("port").settled(READY_LIMIT).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mongodb_of_others_only_stops_the_export() -> Outcome {
    let sandbox = crate::sandbox("e2e-their-mongodb").await?;
    let kube = &sandbox.kube;
    let mut spec = owning_spec();
    spec["ledger"] = json!({ "mongodb": { "managed": {} } });
    let conflicts = [
        ("password", "Secret", "password-mongodb"),
        ("keys", "Secret", "keys-mongodb-tls"),
        ("policy", "NetworkPolicy", "policy-mongodb"),
        ("address", "Service", "address-mongodb"),
        ("set", "StatefulSet", "set-mongodb"),
        ("disk", "PersistentVolumeClaim", "disk-mongodb"),
    ];
    let before = provoke(kube, &conflicts, &spec, "LedgerExported").await?;
    for (cluster, ..) in conflicts {
        kube.cluster(cluster).settled(READY_LIMIT).await?;
    }
    delete_clusters(kube).await?;
    assert_eq!(read_foreign(kube).await?, before);
    Ok(())
}

/// Returns the spec of a cluster that takes even its volume claims along when it is deleted.
fn owning_spec() -> Value {
    json!({ "replicas": 1, "storage": { "size": "1Gi", "whenDeleted": "Delete" } })
}

/// Creates the objects, then the RaftClusters, and waits until `condition` reports each conflict.
/// Returns the objects as they were before the RaftClusters came.
async fn provoke(
    kube: &Kube,
    conflicts: &[Conflict<'_>],
    spec: &Value,
    condition: &str,
) -> Result<Vec<Value>> {
    let items: Vec<_> = conflicts
        .iter()
        .map(|(_, kind, name)| foreign(kind, name))
        .collect();
    kube.apply(&json!({ "apiVersion": "v1", "kind": "List", "items": items }).to_string())
        .await?;
    let before = read_foreign(kube).await?;
    assert!(before.len() >= conflicts.len(), "{before:?}");
    for (cluster, kind, name) in conflicts {
        let cluster = clusters::apply(kube, cluster, spec).await?;
        cluster
            .wait_until("the conflict is reported", READY_LIMIT, |status| {
                status.reports(condition, "NameTaken", &[kind, name])
            })
            .await?;
    }
    Ok(before)
}

fn foreign(kind: &str, name: &str) -> Value {
    let labels = json!({ "app": "shop" });
    let selector = json!({ "matchLabels": labels });
    let (version, field, content) = match kind {
        "ConfigMap" => ("v1", "data", json!({ "color": "blue" })),
        "Secret" => ("v1", "stringData", json!({ "password": "precious" })),
        "Service" => (
            "v1",
            "spec",
            json!({ "selector": labels, "ports": [{ "port": 80 }] }),
        ),
        "PodDisruptionBudget" => (
            "policy/v1",
            "spec",
            json!({ "selector": selector, "minAvailable": 7 }),
        ),
        "NetworkPolicy" => (
            "networking.k8s.io/v1",
            "spec",
            json!({ "podSelector": selector }),
        ),
        "PersistentVolumeClaim" => {
            let resources = json!({ "requests": { "storage": "100Mi" } });
            let spec = json!({ "accessModes": ["ReadWriteOnce"], "resources": resources });
            ("v1", "spec", spec)
        }
        "StatefulSet" => {
            let pod = json!({ "containers": [{ "name": "shop", "image": "shop" }] });
            let template = json!({ "metadata": { "labels": labels }, "spec": pod });
            let spec = json!({ "replicas": 0, "selector": selector, "template": template });
            ("apps/v1", "spec", spec)
        }
        _ => panic!("no example of kind {kind}"),
    };
    let metadata = json!({ "name": name, "labels": labels });
    json!({ "apiVersion": version, "kind": kind, "metadata": metadata, field: content })
}

/// Reads the objects of others, without the fields that Kubernetes' own controllers change.
async fn read_foreign(kube: &Kube) -> Result<Vec<Value>> {
    let kinds = "configmaps,secrets,services,statefulsets,pdb,pvc,networkpolicies";
    let list = kube
        .kubectl(&["get", kinds, "--selector=app=shop", "--output=json"])
        .await?;
    let mut list: Value = serde_json::from_str(&list)?;
    let mut objects: Vec<Value> = serde_json::from_value(list["items"].take())?;
    for object in &mut objects {
        object["status"] = Value::Null;
        object["metadata"]["resourceVersion"] = Value::Null;
    }
    Ok(objects)
}

/// Deletes all RaftClusters, and waits until the garbage collector has deleted what they own.
async fn delete_clusters(kube: &Kube) -> Result<()> {
    kube.kubectl(&[
        "delete",
        "raftclusters",
        "--all",
        "--cascade=foreground",
        "--timeout=150s",
    ])
    .await?;
    wait_for_count::<Pod>(kube, 0).await
}
