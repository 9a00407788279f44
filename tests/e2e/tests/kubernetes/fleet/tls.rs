//! The TLS of a member's stand-in. Only its admin port accepts connections.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::SystemTime;

use anyhow::{Context, Result};
use k8s_openapi::api::core::v1::Secret;
use raftery_config::OPERATOR_COMMON_NAME;
use raftery_proto::admin::{self, Port, PortTls, TlsStatus};
use raftery_tls::{Issued, Settings, SigningRequest, Source, Tls, Trust};

pub(super) struct Ports {
    pub(super) admin: Tls,
    peer: Tls,
    client: Tls,
    /// One key serves both ports.
    pub(super) key: SigningRequest,
    is_certified: AtomicBool,
}

impl Ports {
    /// Takes the Secret `<name>-admin`, which a real member mounts.
    pub(super) fn new(secret: &Secret) -> Result<Self> {
        let data = secret.data.as_ref().context("the Secret is empty")?;
        let keys = ["peer-ca.crt", "client-ca.crt", "tls.crt", "tls.key"];
        let [peer_ca, client_ca, certificate, key] =
            keys.map(|key| String::from_utf8_lossy(&data[key].0).into_owned());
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
            is_certified: AtomicBool::new(false),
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
        tls.context("the request names no port")?
            .set_identity((&issued).into())?;
        self.is_certified
            .fetch_or(port == Port::Peer, Ordering::Relaxed);
        Ok(())
    }

    /// Returns whether the other members would accept this one.
    pub(super) fn is_certified(&self) -> bool {
        self.is_certified.load(Ordering::Relaxed)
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
