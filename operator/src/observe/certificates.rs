//! Describes certificates for the planner.

use std::time::SystemTime;

use k8s_openapi::jiff::Timestamp;
use raftery_plan::certificates::{self, Certificate, Port, PortReport};
use raftery_proto::admin;
use raftery_tls::{Authority, BACKDATING};

use crate::api::DesiredCluster;
use crate::authorities::Authorities;
use crate::resources::node_profile;

pub(super) fn observed_authorities(authorities: &Authorities) -> certificates::Authorities {
    let (both, rotation) = (
        [&authorities.peer, &authorities.client],
        &authorities.rotation,
    );
    let name = |authority: &Authority| authority.certificate().common_name.clone();
    let retired = both
        .iter()
        .flat_map(|own| raftery_tls::Certificate::parse_all(&own.retired).unwrap_or_default());
    certificates::Authorities {
        signing: both.map(|own| name(&own.signing)).into(),
        next: both
            .iter()
            .filter_map(|own| own.next.as_deref().map(name))
            .collect(),
        retired: retired.map(|certificate| certificate.common_name).collect(),
        certificate: observed_certificate(authorities.peer.signing.certificate()),
        phase: rotation.phase,
        published: rotation.published,
        request: rotation.request.clone(),
    }
}

/// Describes a certificate that the operator has issued.
pub(super) fn observed_certificate(certificate: &raftery_tls::Certificate) -> Certificate {
    let time = |time: SystemTime| time.try_into().unwrap_or(Timestamp::MAX);
    Certificate {
        issuer: certificate.issuer.clone(),
        hosts: certificate.hosts().into_iter().collect(),
        issued: time(certificate.not_before + BACKDATING),
        expires: time(certificate.not_after),
    }
}

pub(super) fn observed_ports(
    desired: &DesiredCluster,
    ordinal: u32,
    status: &admin::TlsStatus,
) -> Vec<PortReport> {
    let ports = [
        (Port::Peer, &status.peer),
        (Port::Client, &status.client),
        (Port::Admin, &status.admin),
    ];
    let reports = ports.into_iter().filter_map(|(port, tls)| {
        let tls = tls.as_ref()?;
        let is_issued = tls.is_issued && port != Port::Admin;
        Some(PortReport {
            port,
            certificate: tls
                .certificate
                .as_ref()
                .map(|wire| from_wire(wire, is_issued)),
            wanted_hosts: is_issued.then(|| {
                node_profile(desired, ordinal, port)
                    .hosts
                    .into_iter()
                    .collect()
            }),
            authorities: tls.authorities.clone(),
            error: Some(tls.error.clone()).filter(|error| !error.is_empty()),
        })
    });
    reports.collect()
}

fn from_wire(certificate: &admin::Certificate, is_backdated: bool) -> Certificate {
    let backdating = if is_backdated {
        BACKDATING.as_secs()
    } else {
        0
    };
    Certificate {
        issuer: certificate.issuer.clone(),
        hosts: certificate.hosts.iter().cloned().collect(),
        issued: time(
            certificate
                .not_before_unix_seconds
                .saturating_add_unsigned(backdating),
        ),
        expires: time(certificate.not_after_unix_seconds),
    }
}

/// Returns when the certificate that a node presents to clients expires.
pub(super) fn server_certificate_expiry(status: &admin::TlsStatus) -> Option<Timestamp> {
    let certificate = status.client.as_ref()?.certificate.as_ref()?;
    Some(time(certificate.not_after_unix_seconds))
}

fn time(unix_seconds: i64) -> Timestamp {
    Timestamp::from_second(unix_seconds).unwrap_or(Timestamp::MAX)
}
