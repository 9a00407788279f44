//! Shows the certificates of the ports to the operator, and lets it replace them.

use std::time::{SystemTime, UNIX_EPOCH};

use raftery_proto::admin as pb;
use raftery_replica::handle::Handle;
use tonic::Status;

use crate::server::tls::{InstallError, IssuedCertificate, NodeTls, PortTls};

pub(super) async fn status(tls: &NodeTls, handle: &Handle) -> pb::TlsStatus {
    let peer_certificate = tls
        .peer
        .as_ref()
        .and_then(|port| port.tls.status().certificate);
    pb::TlsStatus {
        peer: tls.peer.as_deref().map(encode_port),
        client: tls.client.as_deref().map(encode_port),
        admin: tls.admin.as_deref().map(encode_port),
        peer_certificate_shared: match peer_certificate {
            Some(certificate) => handle.names_other_members(&certificate).await,
            None => false,
        },
    }
}

pub(super) async fn request(tls: &NodeTls, port: pb::Port) -> Result<String, Status> {
    let requested = with_issued(tls, port, IssuedCertificate::request).await?;
    requested.map_err(|error| Status::internal(error.to_string()))
}

pub(super) async fn install(
    tls: &NodeTls,
    port: pb::Port,
    certificate: String,
) -> Result<(), Status> {
    let installed = with_issued(tls, port, |issued| issued.install(certificate)).await?;
    installed.map_err(|error| match error {
        InstallError::NoRequest => Status::failed_precondition(error.to_string()),
        InstallError::Unusable(_) => Status::invalid_argument(error.to_string()),
    })
}

/// Calls `work` on a thread that may block.
async fn with_issued<T: Send + 'static>(
    tls: &NodeTls,
    port: pb::Port,
    work: impl FnOnce(&IssuedCertificate) -> T + Send + 'static,
) -> Result<T, Status> {
    let port = match port {
        pb::Port::Peer => tls.peer.clone(),
        pb::Port::Client => tls.client.clone(),
        pb::Port::Unspecified => return Err(Status::invalid_argument("port is missing")),
    };
    tokio::task::spawn_blocking(move || port?.issued().map(work))
        .await
        .map_err(|error| Status::internal(error.to_string()))?
        .ok_or_else(|| {
            Status::failed_precondition(
                "the port takes no issued certificate: that requires --managed, an https:// URL and \
                 no configured certificate",
            )
        })
}

fn encode_port(port: &PortTls) -> pb::PortTls {
    let status = port.tls.status();
    pb::PortTls {
        certificate: status.certificate.map(|certificate| pb::Certificate {
            hosts: certificate.hosts(),
            issuer: certificate.issuer,
            not_before_unix_seconds: unix_seconds(certificate.not_before),
            not_after_unix_seconds: unix_seconds(certificate.not_after),
        }),
        is_issued: port.issued().is_some(),
        authorities: status
            .authorities
            .into_iter()
            .map(|ca| ca.common_name)
            .collect(),
        error: status.error.unwrap_or_default(),
    }
}

fn unix_seconds(time: SystemTime) -> i64 {
    let since_epoch = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    since_epoch.as_secs().cast_signed()
}
