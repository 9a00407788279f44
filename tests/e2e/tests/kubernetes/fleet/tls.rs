//! The TLS of a simulated member. Only its admin port accepts connections.

use std::time::SystemTime;

use anyhow::{Context, Result};
use raftery_config::OPERATOR_COMMON_NAME;
use raftery_e2e::kube::Secrets;
use raftery_proto::admin::{self, Port, PortTls, TlsStatus};
use raftery_tls::{Issued, Settings, SigningRequest, Source, Tls, Trust};

pub(super) struct Ports {
    pub(super) admin: Tls,
    peer: Tls,
    client: Tls,
    /// One key serves both ports.
    pub(super) key: SigningRequest,
}

impl Ports {
    /// Reads the Secret that a real member would mount.
    pub(super) async fn new(secrets: &Secrets) -> Result<Self> {
        let keys = ["peer-ca.crt", "client-ca.crt", "tls.crt", "tls.key"];
        let [peer_ca, client_ca, certificate, key] = secrets.values("admin", keys).await?;
        Ok(Self {
            admin: Tls::new(Settings {
                identity: Some((&Issued { certificate, key }).into()),
                trust: Trust::Authorities(Source::Pem(peer_ca.clone())),
                requires_client_certificate: true,
                allowed_common_names: vec![OPERATOR_COMMON_NAME.to_owned()],
                ..Settings::default()
            })?,
            peer: Tls::client(Source::Pem(peer_ca), None)?,
            client: Tls::client(Source::Pem(client_ca), None)?,
            key: SigningRequest::generate()?,
        })
    }

    pub(super) fn install(&self, port: Port, certificate: String) -> Result<()> {
        let tls = match port {
            Port::Peer => Some(&self.peer),
            Port::Client => Some(&self.client),
            Port::Unspecified => None,
        };
        let issued = Issued {
            certificate,
            key: self.key.key.clone(),
        };
        Ok(tls
            .context("the request names no port")?
            .set_identity((&issued).into())?)
    }

    pub(super) fn status(&self) -> TlsStatus {
        TlsStatus {
            peer: Some(describe(&self.peer, true)),
            client: Some(describe(&self.client, true)),
            admin: Some(describe(&self.admin, false)),
            peer_certificate_shared: false,
        }
    }
}

fn describe(tls: &Tls, is_issued: bool) -> PortTls {
    let status = tls.status();
    let seconds = |time: SystemTime| {
        time.duration_since(SystemTime::UNIX_EPOCH)
            .unwrap_or_default()
            .as_secs()
            .cast_signed()
    };
    PortTls {
        certificate: status.certificate.map(|own| admin::Certificate {
            hosts: own.hosts(),
            issuer: own.issuer,
            not_before_unix_seconds: seconds(own.not_before),
            not_after_unix_seconds: seconds(own.not_after),
        }),
        is_issued,
        authorities: status
            .authorities
            .into_iter()
            .map(|ca| ca.common_name)
            .collect(),
        error: String::new(),
    }
}
