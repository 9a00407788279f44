//! Names, labels, ports and owner references of the objects.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, ObjectMeta, OwnerReference};
use kube::Resource;
use serde_json::json;

use crate::api::{Annotations, DesiredCluster, Labels, Metadata, RaftCluster};

/// Every object of a RaftCluster has this label, with the name of the RaftCluster.
pub(crate) const LABEL_CLUSTER: &str = "raftery.dev/cluster";
/// The client Service selects the value `true`. A member that is about to be removed has the Unix time of that decision.
pub(crate) const LABEL_SERVES: &str = "raftery.dev/serves-clients";
/// Pods whose member has data have this label, with the value `true`.
pub(crate) const LABEL_HAS_DATA: &str = "raftery.dev/has-data";
/// During a recovery, pods of the new lineage have this label, with the lineage that has ended.
pub(crate) const LABEL_REPLACES_LINEAGE: &str = "raftery.dev/replaces-lineage";
const LABEL_OWN_COMPONENT: &str = "raftery.dev/component";
const LABEL_INSTANCE: &str = "app.kubernetes.io/instance";
pub(super) const LABEL_NAME: &str = "app.kubernetes.io/name";
const LABEL_COMPONENT: &str = "app.kubernetes.io/component";
const LABEL_PART_OF: &str = "app.kubernetes.io/part-of";
const LABEL_MANAGED_BY: &str = "app.kubernetes.io/managed-by";
/// The labels of Kubernetes nodes that name their failure domains.
pub(crate) const HOSTNAME_LABEL: &str = "kubernetes.io/hostname";
pub(crate) const ZONE_LABEL: &str = "topology.kubernetes.io/zone";

/// Value of the component label for the nodes.
pub(crate) const COMPONENT_NODE: &str = "node";
/// Value of the component label for a managed MongoDB.
pub(crate) const COMPONENT_MONGODB: &str = "mongodb";
/// Value of the component label for the pod that writes or restores a backup.
pub(crate) const COMPONENT_BACKUP: &str = "backup";

/// Annotation with the hash of the pod template. Pods with another hash are outdated and must be
/// restarted.
pub(crate) const TEMPLATE_HASH_ANNOTATION: &str = "raftery.dev/template-hash";
/// Annotation with the fingerprint of a pod template or of network rules, as the operator wrote them.
pub(super) const RENDERED_ANNOTATION: &str = "raftery.dev/rendered";
/// Annotation of a pod with the URL of the backup that it writes.
pub(crate) const BACKUP_URL_ANNOTATION: &str = "raftery.dev/backup-url";
/// On the Deployment of the backup: the hash of what a restore takes from `spec.backup`.
pub(crate) const OWN_BACKUP_HASH_ANNOTATION: &str = "raftery.dev/own-backup-hash";
/// On the pod of the backup: an order that it takes without a restart.
pub(crate) const ORDER_ANNOTATION: &str = "raftery.dev/backup-order";
/// On the same pod: how often its container had restarted when it got that order.
pub(crate) const ORDER_RESTARTS_ANNOTATION: &str = "raftery.dev/restarts-before-order";
/// Without it, the cluster autoscaler keeps every Kubernetes node that has a pod with an emptyDir.
pub(super) const SAFE_TO_EVICT_ANNOTATION: &str = "cluster-autoscaler.kubernetes.io/safe-to-evict";
/// Argo CD's options for an object, separated by commas.
const SYNC_OPTIONS_ANNOTATION: &str = "argocd.argoproj.io/sync-options";

/// Annotation of a volume claim with the ID of the member whose data is on the volume.
pub(crate) const MEMBER_ID_ANNOTATION: &str = "raftery.dev/member-id";
/// Annotation of a member's claim with the version that was rolled out last.
pub(crate) const VERSION_ANNOTATION: &str = "raftery.dev/version";
/// Annotation of a member's claim with the defaults that its cluster has recorded, as JSON.
pub(crate) const DEFAULTS_ANNOTATION: &str = "raftery.dev/defaults";
/// Annotation of MongoDB's claim with the last image that became ready on the volume.
pub(crate) const MONGODB_IMAGE_ANNOTATION: &str = "raftery.dev/mongodb-image";
/// Annotation of the claims of a cluster that was taken over, with the value [`OLD_RELEASE`].
pub(crate) const TAKEN_OVER_ANNOTATION: &str = "raftery.dev/taken-over-from";
const OLD_RELEASE: &str = "e2a9e84";

pub(super) const CLIENT_PORT: u16 = 2379;
pub(super) const PEER_PORT: u16 = 2380;
pub(crate) const PROBES_PORT: u16 = 2381;
pub(crate) const ADMIN_PORT: u16 = 2382;
pub(crate) const METRICS_PORT: u16 = 2383;
/// During a restore in place, members listen here in place of the client port.
pub(super) const FENCED_PORT: u16 = 2384;
/// The pod of the backup serves its status, its metrics and its probe here, without TLS.
pub(crate) const BACKUP_PORT: u16 = PROBES_PORT;
pub(super) const MONGODB_PORT: u16 = 27017;

// The keys of a Secret of the type `kubernetes.io/tls`.
pub(crate) const CERTIFICATE_KEY: &str = "tls.crt";
pub(crate) const PRIVATE_KEY_KEY: &str = "tls.key";
pub(crate) const CA_KEY: &str = "ca.crt";
// The keys of the CA bundles in the Secret `<name>-admin`.
pub(crate) const PEER_CA_KEY: &str = "peer-ca.crt";
pub(crate) const CLIENT_CA_KEY: &str = "client-ca.crt";
// The keys in the Secrets of a managed MongoDB. It expects a certificate and its key in one file.
pub(super) const MONGODB_URI_KEY: &str = "uri";
pub(super) const MONGODB_SERVER_KEY: &str = "server.pem";
pub(super) const MONGODB_CLIENT_KEY: &str = "client.pem";

/// Returns the labels that select the pods of a component. They must never change, because the
/// selector of a StatefulSet is immutable.
pub(crate) fn selector_labels(name: &str, component: &str) -> BTreeMap<String, String> {
    [(LABEL_CLUSTER, name), (LABEL_OWN_COMPONENT, component)]
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .into()
}

/// Returns Kubernetes' recommended labels. The objects of the build e2a9e84 have no others.
pub(crate) fn app_labels(name: &str, component: &str) -> BTreeMap<String, String> {
    let labels = [
        (LABEL_NAME, "raftery"),
        (LABEL_INSTANCE, name),
        (LABEL_COMPONENT, component),
    ];
    labels
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .into()
}

/// Returns the names of the ports 2381 and 2383. In the release e2a9e84, monitors found port 2381
/// by the name `metrics`.
pub(super) fn monitoring_port_names(
    keeps_old_metrics: bool,
    usual: &'static str,
) -> (&'static str, &'static str) {
    if keeps_old_metrics {
        ("metrics", "https-metrics")
    } else {
        (usual, "metrics")
    }
}

pub(super) fn pod_selector(name: &str, component: &str) -> LabelSelector {
    LabelSelector {
        match_labels: Some(selector_labels(name, component)),
        ..LabelSelector::default()
    }
}

/// Returns the labels of [`selector_labels`] as a selector string.
pub(crate) fn selector_text(name: &str, component: &str) -> String {
    let labels = selector_labels(name, component);
    let parts: Vec<String> = labels
        .iter()
        .map(|(key, value)| format!("{key}={value}"))
        .collect();
    parts.join(",")
}

pub(crate) fn ca_secret_name(cluster: &str) -> String {
    format!("{cluster}-ca")
}

pub(crate) fn client_secret_name(cluster: &str) -> String {
    format!("{cluster}-client")
}

pub(crate) fn mongodb_tls_secret_name(cluster: &str) -> String {
    format!("{cluster}-mongodb-tls")
}

pub(crate) fn admin_secret_name(cluster: &str) -> String {
    format!("{cluster}-admin")
}

/// Returns the name that the objects of a managed MongoDB share.
pub(crate) fn managed_mongodb_name(cluster: &str) -> String {
    format!("{cluster}-mongodb")
}

/// Returns the name of the backup's Deployment and NetworkPolicy.
pub(crate) fn backup_name(cluster: &str) -> String {
    format!("{cluster}-backup")
}

pub(crate) fn config_map_name(cluster: &str, hash: &str) -> String {
    format!("{cluster}-config-{hash}")
}

pub(crate) fn client_service_name(cluster: &str) -> String {
    format!("{cluster}-client")
}

pub(crate) fn peers_service_name(cluster: &str) -> String {
    format!("{cluster}-peers")
}

/// Returns the URL at which the other members reach the member at this ordinal.
pub(crate) fn peer_url(desired: &DesiredCluster, ordinal: u32) -> String {
    let host = pod_host(desired, &desired.goal.pod_name(ordinal));
    format!("https://{host}:{PEER_PORT}")
}

/// Returns the URL at which clients reach the member at this ordinal.
pub(crate) fn client_url(desired: &DesiredCluster, ordinal: u32) -> String {
    let host = pod_host(desired, &desired.goal.pod_name(ordinal));
    format!(
        "{}://{host}:{CLIENT_PORT}",
        desired.client_access().scheme()
    )
}

/// Returns the pod's DNS name in the headless service.
pub(crate) fn pod_host(desired: &DesiredCluster, pod: &str) -> String {
    pod_host_in(desired.name(), desired.namespace(), pod)
}

/// `namespace` and `pod` may be variables such as `$(POD_NAME)`.
pub(super) fn pod_host_in(cluster: &str, namespace: &str, pod: &str) -> String {
    format!("{pod}.{}.{namespace}.svc", peers_service_name(cluster))
}

pub(super) fn mongodb_host(desired: &DesiredCluster) -> String {
    let service = managed_mongodb_name(desired.name());
    format!("{service}.{}.svc", desired.namespace())
}

/// Returns the owner reference from an object to its RaftCluster.
pub(crate) fn owner_reference(desired: &DesiredCluster) -> OwnerReference {
    OwnerReference {
        api_version: RaftCluster::api_version(&()).into_owned(),
        kind: RaftCluster::kind(&()).into_owned(),
        name: desired.name().to_owned(),
        uid: desired.uid.clone(),
        controller: Some(true),
        block_owner_deletion: Some(true),
    }
}

/// Returns the labels of every object that the operator creates.
pub(super) fn object_labels(name: &str, component: &str) -> BTreeMap<String, String> {
    let mut labels = selector_labels(name, component);
    labels.extend(app_labels(name, component));
    let common = [
        (LABEL_PART_OF, "raftery"),
        (LABEL_MANAGED_BY, "raftery-operator"),
    ];
    labels.extend(common.map(|(key, value)| (key.to_owned(), value.to_owned())));
    labels
}

/// Returns the labels and annotations that all objects of a component have.
pub(super) fn pod_metadata(desired: &DesiredCluster, component: &str) -> ObjectMeta {
    inherit(desired, desired.spec.inherited_metadata.as_ref(), component)
}

/// Returns the labels and annotations of a pod that only takes what the members have proven.
pub(super) fn proven_pod_metadata(desired: &DesiredCluster, component: &str) -> ObjectMeta {
    inherit(desired, desired.proven_metadata(), component)
}

fn inherit(desired: &DesiredCluster, inherited: Option<&Metadata>, component: &str) -> ObjectMeta {
    let inherited = inherited.cloned().unwrap_or_default();
    let mut labels = Labels::of(&inherited.labels);
    labels.extend(object_labels(desired.name(), component));
    ObjectMeta {
        labels: Some(labels),
        annotations: Some(Annotations::of(&inherited.annotations)).filter(|map| !map.is_empty()),
        ..ObjectMeta::default()
    }
}

/// Returns the metadata of a volume claim. It has no owner, so Argo CD would prune it if its
/// instance label matched the name of an application.
pub(super) fn claim_metadata(
    desired: &DesiredCluster,
    name: String,
    component: &str,
) -> ObjectMeta {
    let mut metadata = pod_metadata(desired, component);
    metadata.name = Some(name);
    metadata
        .labels
        .get_or_insert_default()
        .remove(LABEL_INSTANCE);
    let annotations = metadata.annotations.get_or_insert_default();
    annotations.extend(Annotations::of(&desired.spec.storage.annotations));
    if desired.is_taken_over {
        annotations.insert(TAKEN_OVER_ANNOTATION.to_owned(), OLD_RELEASE.to_owned());
    }
    if component == COMPONENT_NODE && !desired.recorded_defaults.is_empty() {
        let defaults = json!(desired.recorded_defaults).to_string();
        annotations.insert(DEFAULTS_ANNOTATION.to_owned(), defaults);
    }
    let options = annotations
        .entry(SYNC_OPTIONS_ANNOTATION.to_owned())
        .or_default();
    if options.is_empty() {
        options.push_str("Prune=false");
    } else if !options.contains("Prune=") {
        options.push_str(",Prune=false");
    }
    metadata
}

/// Returns the metadata of an object that the RaftCluster owns.
pub(super) fn metadata(desired: &DesiredCluster, name: String, component: &str) -> ObjectMeta {
    ObjectMeta {
        name: Some(name),
        owner_references: Some(vec![owner_reference(desired)]),
        ..pod_metadata(desired, component)
    }
}
