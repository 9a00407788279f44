//! What the operator's certificates say, and the Secrets that hold them.

use std::net::IpAddr;
use std::time::Duration;

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Secret};
use kube::ResourceExt;
use raftery_config::OPERATOR_COMMON_NAME;
use raftery_plan::certificates::{CA_LIFETIME, Holder, Port};
use raftery_tls::{Certificate, Profile, Usage, valid_for};

use super::mongodb::claim_owner_reference;
use super::names::{
    CLIENT_PORT, COMPONENT_NODE, admin_secret_name, ca_secret_name, client_secret_name,
    client_service_name, metadata, owner_reference, pod_host,
};
use super::secret_metadata::with_spec_metadata;
use crate::api::{ClientAccess, DesiredCluster, WhenDeleted};
use crate::authorities::SecretData;

/// The Secret with the CAs only outlives its RaftCluster if this annotation is `true`. Secrets of
/// operators before 0.10.0 lack it, and their owners may count on a deletion to end all access.
const STAYS_ANNOTATION: &str = "raftery.dev/stays-with-volumes";
/// Names in another domain belong in `spec.tls.extraNames`.
const CLUSTER_DOMAIN: &str = "cluster.local";
/// Members give this name no access to data, even while authentication is off.
const MONITORING_COMMON_NAME: &str = "raftery:monitoring";
/// Members let this name read all data and import, but write nothing.
const BACKUP_COMMON_NAME: &str = "raftery:backup";

/// Returns a Secret with this content, without its empty values. An existing one keeps its metadata.
pub(crate) fn certificate_secret(
    desired: &DesiredCluster,
    name: String,
    live: Option<&Secret>,
    data: SecretData,
) -> Secret {
    let is_ca = name == ca_secret_name(desired.name());
    let mut secret = live.cloned().unwrap_or_else(|| {
        let is_for_clients = !is_ca && name != admin_secret_name(desired.name());
        let new = Secret {
            type_: is_for_clients.then(|| "kubernetes.io/tls".to_owned()),
            metadata: metadata(desired, name, COMPONENT_NODE),
            ..Secret::default()
        };
        with_spec_metadata(desired, new)
    });
    if is_ca && (live.is_none() || desired.spec.deletion_protection == Some(true)) {
        let stays = secret.annotations_mut().entry(STAYS_ANNOTATION.to_owned());
        stays.or_insert_with(|| "true".to_owned());
    }
    if secret
        .owner_references()
        .iter()
        .all(|it| it.uid != desired.uid)
    {
        // The garbage collector may not have removed a deleted RaftCluster from the owners yet.
        secret
            .owner_references_mut()
            .retain(|it| it.kind != "RaftCluster");
        secret.owner_references_mut().push(owner_reference(desired));
    }
    let data = data.into_iter().filter(|(_, text)| !text.is_empty());
    secret.data = Some(
        data.map(|(key, text)| (key, ByteString(text.into())))
            .collect(),
    );
    secret
}

/// Makes retained claims further owners of the Secret with the CAs. Kubernetes then deletes it with
/// the last of them.
pub(crate) fn with_claims_as_owners<'a>(
    desired: &DesiredCluster,
    mut secret: Secret,
    claims: impl Iterator<Item = &'a PersistentVolumeClaim>,
) -> Secret {
    let stays = desired.spec.storage.when_deleted == WhenDeleted::Retain
        && secret
            .annotations()
            .get(STAYS_ANNOTATION)
            .is_some_and(|it| it == "true");
    let owners = secret.owner_references_mut();
    owners.retain(|owner| owner.kind != "PersistentVolumeClaim");
    for claim in claims.filter(|claim| stays && claim.metadata.deletion_timestamp.is_none()) {
        owners.push(claim_owner_reference(
            &claim.name_any(),
            &claim.uid().unwrap_or_default(),
        ));
    }
    secret
}

/// Returns the URL of the Service for clients.
pub(crate) fn client_endpoint(desired: &DesiredCluster) -> String {
    endpoint_for(desired, desired.client_access())
}

/// Returns the URL of the Service for clients of members with this way of access.
pub(crate) fn endpoint_for(desired: &DesiredCluster, access: ClientAccess) -> String {
    let service = client_service_name(desired.name());
    format!(
        "{}://{service}.{}.svc:{CLIENT_PORT}",
        access.scheme(),
        desired.namespace()
    )
}

/// Returns the name that all admin ports of a cluster present. It is not in DNS.
pub(crate) fn admin_host(desired: &DesiredCluster) -> String {
    format!(
        "{}.{}.svc",
        admin_secret_name(desired.name()),
        desired.namespace()
    )
}

/// Only the peer certificate can open connections, so a member cannot act as a client.
pub(crate) fn node_profile(desired: &DesiredCluster, ordinal: u32, port: Port) -> Profile {
    let pod = desired.goal.pod_name(ordinal);
    let host = pod_host(desired, &pod);
    let (hosts, usage) = match port {
        Port::Peer => (vec![host], Usage::Both),
        Port::Client => (server_hosts(desired, &pod, host), Usage::Server),
        Port::Admin => return admin_profile(desired),
    };
    Profile {
        common_name: pod,
        hosts,
        usage,
        validity: valid_for(desired.tls.certificate_lifetime),
    }
}

/// It lasts as long as its CA, so that the operator can always renew the other certificates.
pub(crate) fn admin_profile(desired: &DesiredCluster) -> Profile {
    Profile {
        common_name: admin_secret_name(desired.name()),
        hosts: vec![admin_host(desired)],
        usage: Usage::Server,
        validity: valid_for(CA_LIFETIME),
    }
}

pub(crate) fn client_profile(desired: &DesiredCluster) -> Profile {
    user_profile(
        client_secret_name(desired.name()),
        desired.tls.certificate_lifetime,
    )
}

pub(crate) fn limited_profile(desired: &DesiredCluster, holder: &Holder) -> Profile {
    let name = match holder {
        Holder::Monitoring => MONITORING_COMMON_NAME,
        Holder::Backup => BACKUP_COMMON_NAME,
        Holder::User(name) => name,
    };
    user_profile(name.to_owned(), desired.tls.certificate_lifetime)
}

pub(crate) fn user_profile(common_name: String, lifetime: Duration) -> Profile {
    Profile {
        common_name,
        hosts: Vec::new(),
        usage: Usage::Client,
        validity: valid_for(lifetime),
    }
}

/// Its key exists only in the operator's memory.
/// It is valid since its CA is, so that it still works after a clock that was ahead is corrected.
pub(crate) fn operator_profile(ca: &Certificate) -> Profile {
    let validity = valid_for(CA_LIFETIME);
    Profile {
        common_name: OPERATOR_COMMON_NAME.to_owned(),
        hosts: Vec::new(),
        usage: Usage::Client,
        validity: validity.start.min(ca.not_before)..validity.end,
    }
}

fn server_hosts(desired: &DesiredCluster, pod: &str, pod_host: String) -> Vec<String> {
    let (service, namespace) = (client_service_name(desired.name()), desired.namespace());
    let mut hosts = vec![
        format!("{pod_host}.{CLUSTER_DOMAIN}"),
        pod_host,
        format!("{service}.{namespace}.svc.{CLUSTER_DOMAIN}"),
        format!("{service}.{namespace}.svc"),
        format!("{service}.{namespace}"),
        service,
        "localhost".to_owned(),
        "127.0.0.1".to_owned(),
    ];
    // An address must be spelled as nodes report it, or it would be issued again and again.
    let canonical = |name: &String| {
        name.parse::<IpAddr>()
            .map_or_else(|_| name.clone(), |ip| ip.to_canonical().to_string())
    };
    hosts.extend(desired.tls.extra_names.iter().map(canonical));
    for url in &desired.spec.client_service.advertised_urls {
        let host = url.host_of_pod(pod).as_ref().map(canonical);
        hosts.extend(host.filter(|host| !hosts.contains(host)));
    }
    hosts
}
