//! Services: `<name>-peers` for the members among themselves, and `<name>-client` for clients.

use k8s_openapi::api::core::v1::{Service, ServicePort, ServiceSpec};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use super::names::{
    ADMIN_PORT, CLIENT_PORT, COMPONENT_NODE, METRICS_PORT, PEER_PORT, client_service_name,
    metadata, peers_service_name, selector_labels,
};
use crate::api::DesiredCluster;

/// The headless service that gives each pod a DNS name. It includes pods that are not ready,
/// because a member cannot become ready before the other members find it.
pub(crate) fn peers_service(desired: &DesiredCluster) -> Service {
    Service {
        metadata: metadata(desired, peers_service_name(desired.name()), COMPONENT_NODE),
        spec: Some(ServiceSpec {
            cluster_ip: Some("None".to_owned()),
            publish_not_ready_addresses: Some(true),
            selector: Some(selector_labels(desired.name(), COMPONENT_NODE)),
            ports: Some(vec![
                port("client", CLIENT_PORT),
                port("peer", PEER_PORT),
                port("metrics", METRICS_PORT),
                port("admin", ADMIN_PORT),
            ]),
            ..ServiceSpec::default()
        }),
        ..Service::default()
    }
}

/// The service for clients. Learners are never ready, so it only includes voters.
///
/// Without a quorum no pod is ready, but serializable reads still work. `includes_unready` keeps
/// the pods reachable then.
pub(crate) fn client_service(desired: &DesiredCluster, includes_unready: bool) -> Service {
    let settings = &desired.spec.client_service;
    let mut metadata = metadata(desired, client_service_name(desired.name()), COMPONENT_NODE);
    metadata.annotations.clone_from(&settings.annotations);
    Service {
        metadata,
        spec: Some(ServiceSpec {
            type_: Some(format!("{:?}", settings.type_)),
            publish_not_ready_addresses: includes_unready.then_some(true),
            selector: Some(selector_labels(desired.name(), COMPONENT_NODE)),
            ports: Some(vec![port("client", CLIENT_PORT)]),
            ..ServiceSpec::default()
        }),
        ..Service::default()
    }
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
