//! PodMonitor `<name>`: tells the Prometheus Operator how to scrape the members and the backup.

use kube::CustomResource;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::names::{
    CERTIFICATE_KEY, COMPONENT_BACKUP, COMPONENT_NODE, LABEL_CLUSTER, PRIVATE_KEY_KEY,
    RENDERED_ANNOTATION, metadata, monitoring_port_names,
};
use crate::api::{DesiredCluster, Labels};
use crate::template::fingerprint;

/// etcd's rules select every job with "etcd" in its name, so this one has no name of a user in it.
const BACKUP_JOB: &str = "raftery-backup";

/// The fields of a PodMonitor that the operator sets.
#[derive(CustomResource, Clone, Debug, Default, Serialize, Deserialize)]
#[kube(
    group = "monitoring.coreos.com",
    version = "v1",
    kind = "PodMonitor",
    namespaced,
    schema = "disabled"
)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct PodMonitorSpec {
    selector: Value,
    pod_metrics_endpoints: Value,
}

/// How Prometheus connects to the members.
pub(crate) enum Scrape {
    Plain,
    Tls {
        /// Prometheus connects to the addresses of the pods, which no certificate names.
        server_name: String,
        /// A Secret and its key. `None` stands for the public CAs.
        ca: Option<(String, &'static str)>,
        /// The Secret with the client certificate.
        identity: Option<String>,
    },
}

/// Returns the job of the members. Neither name can contain a slash, so each cluster has its own.
pub(crate) fn members_job(desired: &DesiredCluster) -> String {
    format!("etcd/{}/{}", desired.namespace(), desired.name())
}

/// Returns `None` if there is nothing to scrape.
pub(crate) fn pod_monitor(
    desired: &DesiredCluster,
    members: Option<&Scrape>,
) -> Option<PodMonitor> {
    let backup = (desired.spec.backup.as_ref()).map(|_| {
        let relabelings = relabelings(desired, COMPONENT_BACKUP, BACKUP_JOB);
        json!({"port": "metrics", "relabelings": relabelings})
    });
    let members = members.map(|scrape| members_endpoint(desired, scrape));
    let endpoints = Vec::from_iter(members.into_iter().chain(backup));
    if endpoints.is_empty() {
        return None;
    }
    let mut metadata = metadata(desired, desired.name().to_owned(), COMPONENT_NODE);
    let own = desired.spec.monitoring.clone().unwrap_or_default();
    let defaults = desired.monitoring_defaults.pod_monitor_labels.clone();
    let labels = metadata.labels.get_or_insert_default();
    for (key, value) in defaults.into_iter().flatten() {
        // The labels under raftery.dev/ tell whose object this is.
        if !key.starts_with("raftery.dev/") {
            labels.insert(key, value);
        }
    }
    labels.extend(Labels::of(&own.labels));
    // Additional fields in a live object are no drift, so a removed certificate would stay.
    let annotations = metadata.annotations.get_or_insert_default();
    annotations.insert(RENDERED_ANNOTATION.to_owned(), fingerprint(&endpoints));
    Some(PodMonitor {
        metadata,
        spec: PodMonitorSpec {
            selector: json!({"matchLabels": {LABEL_CLUSTER: desired.name()}}),
            pod_metrics_endpoints: endpoints.into(),
        },
    })
}

fn members_endpoint(desired: &DesiredCluster, scrape: &Scrape) -> Value {
    let keeps_old_metrics = desired.is_taken_over && desired.has_plain_metrics();
    let (plain_port, tls_port) = monitoring_port_names(keeps_old_metrics, "probes");
    let relabelings = relabelings(desired, COMPONENT_NODE, &members_job(desired));
    match scrape {
        Scrape::Plain => json!({"port": plain_port, "relabelings": relabelings}),
        Scrape::Tls {
            server_name,
            ca,
            identity,
        } => {
            let mut tls = json!({"serverName": server_name});
            if let Some((name, key)) = ca {
                tls["ca"] = json!({"secret": {"name": name, "key": key}});
            }
            if let Some(name) = identity {
                tls["cert"] = json!({"secret": {"name": name, "key": CERTIFICATE_KEY}});
                tls["keySecret"] = json!({"name": name, "key": PRIVATE_KEY_KEY});
            }
            json!({"port": tls_port, "scheme": "https", "tlsConfig": tls, "relabelings": relabelings})
        }
    }
}

/// The selector covers all pods of the cluster, so each endpoint keeps those of one component. The
/// instance is the name of the pod, because a member's address changes with each restart.
fn relabelings(desired: &DesiredCluster, component: &str, job: &str) -> Value {
    let label = "__meta_kubernetes_pod_label_raftery_dev_component";
    json!([
        {"action": "keep", "sourceLabels": [label], "regex": component},
        {"action": "replace", "targetLabel": "job", "replacement": job},
        {"action": "replace", "targetLabel": "raftcluster", "replacement": desired.name()},
        {"action": "replace", "targetLabel": "instance", "sourceLabels": ["__meta_kubernetes_pod_name"]},
    ])
}
