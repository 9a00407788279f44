//! Pod template of the nodes.

use k8s_openapi::DeepMerge;
use k8s_openapi::api::core::v1::{
    Container, ContainerPort, EnvVar, EnvVarSource, HTTPGetAction, Lifecycle, LifecycleHandler,
    ObjectFieldSelector, PodAffinityTerm, PodAntiAffinity, PodSpec, PodTemplateSpec, Probe,
    SecurityContext, SleepAction, TopologySpreadConstraint, WeightedPodAffinityTerm,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use super::container::{container_security, mount, pod_security, with_default_requests};
use super::etc_volume::{ETC_MOUNT_PATH, ETC_VOLUME, NODE_YAML, etc_volume};
use super::names::{
    ADMIN_PORT, CLIENT_PORT, COMPONENT_NODE, HOSTNAME_LABEL, LABEL_SERVES, METRICS_PORT, PEER_PORT,
    PROBES_PORT, ZONE_LABEL, monitoring_port_names, object_labels, pod_host_in, pod_selector,
};
use crate::api::DesiredCluster;
use crate::template::{Inputs, Template};

pub(crate) const NODE_CONTAINER: &str = "node";
pub(crate) const DATA_VOLUME: &str = "data";
pub(super) const DATA_MOUNT_PATH: &str = "/var/lib/raftery";

/// The user in the node's image.
pub(super) const NODE_USER_ID: i64 = 65532;
/// Enough time to hand over leadership and to finish the last fsync on a slow disk.
const TERMINATION_GRACE_SECONDS: i64 = 30;
/// A member keeps serving for this long after it has left the client Service, because each Kubernetes node learns of
/// that later. A connection that reaches the address of a deleted pod hangs until its client gives up.
pub(crate) const DRAIN_SECONDS: i64 = 5;

/// Returns the pod template of the nodes, without the annotation that contains its hash.
pub(super) fn pod_template(desired: &DesiredCluster, template: &Template) -> PodTemplateSpec {
    let inputs = &template.inputs;
    let (metadata, pod) = (&inputs.pod_template.metadata, &inputs.pod_template.spec);
    let mut affinity = pod.affinity.clone().unwrap_or_default();
    affinity
        .pod_anti_affinity
        .get_or_insert_with(|| default_anti_affinity(desired));
    let mut labels = metadata.labels.clone().unwrap_or_default();
    labels.extend(object_labels(desired.name(), COMPONENT_NODE));
    labels.insert(LABEL_SERVES.to_owned(), "true".to_owned());
    let security = pod_security(NODE_USER_ID, pod.security_context.clone());
    let etc = etc_volume(desired.name(), template, security.fs_group.is_some());
    PodTemplateSpec {
        metadata: Some(ObjectMeta {
            labels: Some(labels),
            annotations: metadata.annotations.clone(),
            ..ObjectMeta::default()
        }),
        spec: Some(PodSpec {
            containers: vec![node_container(desired, inputs)],
            volumes: Some(vec![etc]),
            security_context: Some(security),
            service_account_name: pod.service_account_name.clone(),
            scheduler_name: pod.scheduler_name.clone(),
            runtime_class_name: pod.runtime_class_name.clone(),
            // Nodes do not use the Kubernetes API.
            automount_service_account_token: Some(false),
            enable_service_links: Some(false),
            termination_grace_period_seconds: Some(TERMINATION_GRACE_SECONDS),
            affinity: Some(affinity),
            topology_spread_constraints: Some(
                pod.topology_spread_constraints
                    .clone()
                    .unwrap_or_else(|| default_topology_spread(desired)),
            ),
            tolerations: pod.tolerations.clone(),
            node_selector: pod.node_selector.clone(),
            priority_class_name: pod.priority_class_name.clone(),
            image_pull_secrets: desired.pull_secrets(pod.image_pull_secrets.as_ref()),
            ..PodSpec::default()
        }),
    }
}

fn node_container(desired: &DesiredCluster, inputs: &Inputs) -> Container {
    // Kubernetes fills in the variables. So a StatefulSet that is restored into another namespace
    // gives its nodes their new addresses.
    let name = "$(POD_NAME)";
    let host = pod_host_in(desired.name(), "$(POD_NAMESPACE)", name);
    let scheme = inputs.client_access.unwrap_or_default().scheme();
    let client_urls = match &inputs.advertised_urls {
        Some(urls) => Vec::from_iter(urls.iter().map(|url| url.of_pod(name))).join(","),
        None => format!("{scheme}://{host}:{CLIENT_PORT}"),
    };
    let pod = &inputs.pod_template.spec;
    let pull_policy = pod.image_pull_policy.as_deref().unwrap_or("IfNotPresent");
    let keeps_old_metrics = inputs.taken_over.and(inputs.plain_metrics).is_some();
    let (probes, metrics) = monitoring_port_names(keeps_old_metrics, "probes");
    Container {
        name: NODE_CONTAINER.to_owned(),
        image: Some(inputs.image.clone()),
        image_pull_policy: Some(pull_policy.to_owned()),
        args: Some(vec![
            format!("--config-file={ETC_MOUNT_PATH}/{NODE_YAML}"),
            format!("--name={name}"),
            format!("--advertise-client-urls={client_urls}"),
            format!("--initial-advertise-peer-urls=https://{host}:{PEER_PORT}"),
        ]),
        env: Some(node_variables(inputs)),
        ports: Some(vec![
            port("client", CLIENT_PORT),
            port("peer", PEER_PORT),
            port(probes, PROBES_PORT),
            port("admin", ADMIN_PORT),
            port(metrics, METRICS_PORT),
        ]),
        resources: Some(with_default_requests(
            inputs.resources.clone(),
            "128Mi",
            &desired.limit_ranges,
        )),
        // If a node fails, Kubernetes stores the last lines of its log here. The status of the
        // RaftCluster shows them.
        termination_message_policy: Some("FallbackToLogsOnError".to_owned()),
        security_context: Some(node_security(pod.container_security_context.clone())),
        volume_mounts: Some(vec![
            mount(DATA_VOLUME, DATA_MOUNT_PATH, false),
            mount(ETC_VOLUME, ETC_MOUNT_PATH, true),
        ]),
        lifecycle: Some(Lifecycle {
            pre_stop: Some(LifecycleHandler {
                sleep: Some(SleepAction {
                    seconds: DRAIN_SECONDS,
                }),
                ..LifecycleHandler::default()
            }),
            ..Lifecycle::default()
        }),
        // Reading a large log may take some time, so allow a quarter of an hour.
        startup_probe: Some(http_probe("/livez", 1, 3, 900)),
        // Checks that the node's main loop makes progress, which needs no quorum. Kubernetes
        // restarts the container after a minute without an answer.
        liveness_probe: Some(http_probe("/livez", 10, 5, 6)),
        // Checks that the node serves clients, which needs a quorum. The disruption budget relies
        // on that.
        readiness_probe: Some(http_probe("/readyz", 2, 3, 2)),
        ..Container::default()
    }
}

fn node_variables(inputs: &Inputs) -> Vec<EnvVar> {
    let mut variables = vec![
        field_variable("POD_NAME", "metadata.name"),
        field_variable("POD_NAMESPACE", "metadata.namespace"),
    ];
    // It cannot move to the file, because the ConfigMaps of existing templates never change.
    variables.extend(inputs.options.auto_compaction_at_quota.map(|is_on| EnvVar {
        name: "ETCD_AUTO_COMPACTION_AT_QUOTA".to_owned(),
        value: Some(is_on.to_string()),
        ..EnvVar::default()
    }));
    variables
}

fn field_variable(name: &str, path: &str) -> EnvVar {
    EnvVar {
        name: name.to_owned(),
        value_from: Some(EnvVarSource {
            field_ref: Some(ObjectFieldSelector {
                api_version: Some("v1".to_owned()),
                field_path: path.to_owned(),
            }),
            ..EnvVarSource::default()
        }),
        ..EnvVar::default()
    }
}

/// The defaults fill what `custom` leaves out. A shorter list of dropped capabilities would add
/// privileges, so that list is never taken.
pub(super) fn node_security(custom: Option<SecurityContext>) -> SecurityContext {
    let mut context = SecurityContext {
        read_only_root_filesystem: Some(true),
        ..container_security()
    };
    context.merge_from(SecurityContext {
        capabilities: None,
        ..custom.unwrap_or_default()
    });
    context
}

fn default_topology_spread(desired: &DesiredCluster) -> Vec<TopologySpreadConstraint> {
    vec![TopologySpreadConstraint {
        max_skew: 1,
        topology_key: ZONE_LABEL.to_owned(),
        when_unsatisfiable: "ScheduleAnyway".to_owned(),
        label_selector: Some(pod_selector(desired.name(), COMPONENT_NODE)),
        ..TopologySpreadConstraint::default()
    }]
}

/// Not a second spread constraint: the scheduler ignores both on Kubernetes nodes without a zone.
fn default_anti_affinity(desired: &DesiredCluster) -> PodAntiAffinity {
    let term = WeightedPodAffinityTerm {
        weight: 100,
        pod_affinity_term: PodAffinityTerm {
            topology_key: HOSTNAME_LABEL.to_owned(),
            label_selector: Some(pod_selector(desired.name(), COMPONENT_NODE)),
            ..PodAffinityTerm::default()
        },
    };
    PodAntiAffinity {
        preferred_during_scheduling_ignored_during_execution: Some(vec![term]),
        ..PodAntiAffinity::default()
    }
}

pub(super) fn http_probe(path: &str, period: i32, timeout: i32, failures: i32) -> Probe {
    Probe {
        http_get: Some(HTTPGetAction {
            path: Some(path.to_owned()),
            port: IntOrString::Int(i32::from(PROBES_PORT)),
            scheme: Some("HTTP".to_owned()),
            ..HTTPGetAction::default()
        }),
        period_seconds: Some(period),
        timeout_seconds: Some(timeout),
        failure_threshold: Some(failures),
        ..Probe::default()
    }
}

pub(super) fn port(name: &str, number: u16) -> ContainerPort {
    ContainerPort {
        name: Some(name.to_owned()),
        container_port: i32::from(number),
        protocol: Some("TCP".to_owned()),
        ..ContainerPort::default()
    }
}
