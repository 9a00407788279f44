//! Services: `<name>-peers` for the members among themselves, and `<name>-client` for clients.

use k8s_openapi::api::core::v1::{Service, ServicePort, ServiceSpec};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::ResourceExt;
use raftery_plan::Fence;
use serde_json::json;

use super::names::{
    ADMIN_PORT, CLIENT_PORT, COMPONENT_NODE, LABEL_HAS_DATA, LABEL_REPLACES_LINEAGE, METRICS_PORT,
    PEER_PORT, PROBES_PORT, client_service_name, metadata, monitoring_port_names,
    peers_service_name, selector_labels,
};
use crate::api::{DesiredCluster, Labels};

/// The client Service has a copy of the fence here, which outlasts the loss of the status.
const FENCE_ANNOTATION: &str = "raftery.dev/fence";

/// The headless service that gives each pod a DNS name. It includes pods that are not ready,
/// because a member cannot become ready before the other members find it.
pub(crate) fn peers_service(desired: &DesiredCluster) -> Service {
    let keeps_old_metrics = desired.is_taken_over && desired.has_plain_metrics();
    let (plain, metrics) = monitoring_port_names(keeps_old_metrics, "http-metrics");
    let mut ports = vec![
        port("client", CLIENT_PORT),
        port("peer", PEER_PORT),
        port(metrics, METRICS_PORT),
        port("admin", ADMIN_PORT),
    ];
    ports.extend(
        desired
            .has_plain_metrics()
            .then(|| port(plain, PROBES_PORT)),
    );
    Service {
        metadata: metadata(desired, peers_service_name(desired.name()), COMPONENT_NODE),
        spec: Some(ServiceSpec {
            cluster_ip: Some("None".to_owned()),
            // Clients also use these names, because the members advertise them.
            ip_family_policy: desired.spec.client_service.ip_family_policy.clone(),
            publish_not_ready_addresses: Some(true),
            selector: Some(selector_labels(desired.name(), COMPONENT_NODE)),
            ports: Some(ports),
            ..ServiceSpec::default()
        }),
        ..Service::default()
    }
}

/// The service for clients. Learners are never ready, so it only includes voters.
///
/// Without a quorum no pod is ready, but serializable reads still work. With `only_with_data`, it
/// leads to the pods whose member has data, whether they are ready or not.
///
/// With a `fence`, it only leads to pods that the operator has labelled, and so to one lineage.
pub(crate) fn client_service(
    desired: &DesiredCluster,
    only_with_data: bool,
    fence: Option<&Fence>,
) -> Service {
    let settings = &desired.spec.client_service;
    let mut selector = selector_labels(desired.name(), COMPONENT_NODE);
    selector.extend(only_with_data.then(|| (LABEL_HAS_DATA.to_owned(), "true".to_owned())));
    let ended = fence.and_then(Fence::label);
    selector.extend(ended.map(|ended| (LABEL_REPLACES_LINEAGE.to_owned(), ended.to_string())));
    // The release e2a9e84 left the type to whoever patched the Service.
    let type_ = Some(format!("{:?}", settings.type_))
        .filter(|type_| !desired.is_taken_over || type_ != "ClusterIP");
    let mut service = Service {
        metadata: metadata(desired, client_service_name(desired.name()), COMPONENT_NODE),
        spec: Some(ServiceSpec {
            type_,
            publish_not_ready_addresses: only_with_data.then_some(true),
            selector: Some(selector),
            ports: Some(vec![ServicePort {
                node_port: settings.node_port,
                ..port("client", CLIENT_PORT)
            }]),
            external_traffic_policy: settings.external_traffic_policy.clone(),
            load_balancer_source_ranges: settings.load_balancer_source_ranges.clone(),
            load_balancer_class: settings.load_balancer_class.clone(),
            ip_family_policy: settings.ip_family_policy.clone(),
            ..ServiceSpec::default()
        }),
        ..Service::default()
    };
    service.labels_mut().extend(Labels::of(&settings.labels));
    if let Some(annotations) = &settings.annotations {
        service.annotations_mut().extend(annotations.clone());
    }
    if let Some(fence) = fence {
        (service.annotations_mut()).insert(FENCE_ANNOTATION.to_owned(), json!(fence).to_string());
    }
    service
}

/// Returns the wanted client Service with the settings of `spec.clientService` that the live one has.
pub(crate) fn exposed_like(live: &Service, mut wanted: Service) -> Service {
    let (live, spec) = (
        live.spec.clone().unwrap_or_default(),
        wanted.spec.get_or_insert_default(),
    );
    for port in spec.ports.iter_mut().flatten() {
        let same = live.ports.iter().flatten().find(|it| it.name == port.name);
        port.node_port = same.and_then(|it| it.node_port);
    }
    spec.type_ = live.type_;
    spec.external_traffic_policy = live.external_traffic_policy;
    spec.load_balancer_source_ranges = live.load_balancer_source_ranges;
    spec.load_balancer_class = live.load_balancer_class;
    spec.ip_family_policy = live.ip_family_policy;
    wanted
}

/// Returns the fence of a client Service, if its selector enforces it.
pub(crate) fn fence_of(service: &Service) -> Option<Fence> {
    let fence: Fence = serde_json::from_str(service.annotations().get(FENCE_ANNOTATION)?).ok()?;
    let selector = service.spec.as_ref()?.selector.as_ref()?;
    (*selector.get(LABEL_REPLACES_LINEAGE)? == fence.label()?.to_string()).then_some(fence)
}

pub(super) fn port(name: &str, number: u16) -> ServicePort {
    ServicePort {
        name: Some(name.to_owned()),
        port: i32::from(number),
        target_port: Some(IntOrString::Int(i32::from(number))),
        protocol: Some("TCP".to_owned()),
        ..ServicePort::default()
    }
}
