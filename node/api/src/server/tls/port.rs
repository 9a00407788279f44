//! The TLS of one port.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::SystemTime;

use parking_lot::Mutex;
use raftery_config::{CertificateFiles, CertificateSource, NodeConfig, PortTlsConfig};
use raftery_replica::metrics::{FloatGauge, Gauge, Metrics};
use raftery_replica::transport::names_url;
use raftery_tls::{Certificate, Error, Identity, Protocol, Settings, Source, Tls, Trust};
use tracing::{info, warn};

use super::expiry::ExpiryWarnings;
use super::issued::IssuedCertificate;
use super::self_signed::SelfSigned;

const SECONDS_PER_DAY: f64 = 86_400.0;

/// The TLS of a port, and the origin of its certificate.
pub struct PortTls {
    pub(crate) name: &'static str,
    /// Accepts and opens connections with the present certificates.
    pub tls: Tls,
    /// `None`: the port needs no certificate, since it has no https URL.
    origin: Option<Origin>,
    /// Whether the last reload has found no valid certificate.
    was_invalid: AtomicBool,
    expiry_warnings: Mutex<ExpiryWarnings>,
    /// The URLs by which peers identify this member. Empty on other ports, and without client certificates.
    peer_urls: Vec<String>,
}

enum Origin {
    Files,
    SelfSigned(SelfSigned),
    Issued(IssuedCertificate),
}

impl PortTls {
    pub(super) fn load(
        name: &'static str,
        config: &PortTlsConfig,
        protocol: Protocol,
        node: &NodeConfig,
    ) -> Result<Self, Error> {
        let tls = Tls::new(settings(config, protocol))?;
        let origin = config.certificate.as_ref().map(|source| match source {
            CertificateSource::Files(_) => Origin::Files,
            CertificateSource::SelfSigned(lifetime) => {
                Origin::SelfSigned(SelfSigned::load(name, tls.clone(), *lifetime, node))
            }
            CertificateSource::Issued => {
                Origin::Issued(IssuedCertificate::load(name, tls.clone(), &node.data_dir))
            }
        });
        let port = Self {
            name,
            tls,
            origin,
            was_invalid: AtomicBool::new(false),
            expiry_warnings: Mutex::default(),
            peer_urls: if name == "peer" && config.requires_client_certificate {
                node.initial_advertise_peer_urls.clone()
            } else {
                Vec::new()
            },
        };
        port.maintain_certificate()?;
        port.warn_if_unidentifiable();
        Ok(port)
    }

    /// Reads the files again, which blocks, and logs what has changed.
    pub(super) fn reload(&self) {
        let port = self.name;
        let outgoing = self.tls.outgoing_certificate();
        for change in self.tls.reload() {
            match change {
                Ok(loaded) => info!(port, loaded, "TLS files reloaded"),
                Err(error) => warn!(port, %error, "cannot reload TLS files; keeping the old ones"),
            }
        }
        if self.tls.outgoing_certificate() != outgoing {
            self.warn_if_unidentifiable();
        }
        let maintained = self
            .maintain_certificate()
            .map_err(|error| error.to_string());
        let checked = maintained.and_then(|()| self.check_certificate());
        let was_invalid = self.was_invalid.swap(checked.is_err(), Ordering::Relaxed);
        match checked {
            Err(_) if was_invalid => {}
            // This is the normal start of a blank node.
            Err(reason) if self.tls.status().certificate.is_none() => info!(port, "{reason}"),
            Err(reason) => warn!(
                port,
                reason, "new connections fail until the port has a valid certificate"
            ),
            Ok(()) => {}
        }
        self.warn_of_expiry();
    }

    fn warn_of_expiry(&self) {
        let incoming = self.tls.status().certificate.into_iter();
        let in_use = Vec::from_iter(incoming.chain(self.tls.outgoing_certificate()));
        self.expiry_warnings.lock().log(self.name, &in_use);
    }

    fn warn_if_unidentifiable(&self) {
        if let Some(certificate) = self.tls.outgoing_certificate()
            && !self.peer_urls.is_empty()
            && !self
                .peer_urls
                .iter()
                .any(|url| names_url(&certificate, url))
        {
            warn!(
                %certificate,
                urls = ?self.peer_urls,
                "the outgoing peer certificate names no advertised peer host, so peers may answer \
                 'not authorised'; reissue --peer-client-cert-file, or else --peer-cert-file, with the \
                 hosts of --initial-advertise-peer-urls as subject alternative names"
            );
        }
    }

    fn maintain_certificate(&self) -> Result<(), Error> {
        match &self.origin {
            Some(Origin::SelfSigned(own)) if self.check_certificate().is_err() => own.renew()?,
            Some(Origin::Issued(issued)) => issued.retry_saving(),
            Some(Origin::SelfSigned(_) | Origin::Files) | None => {}
        }
        Ok(())
    }

    /// Returns the reason if the port needs a certificate and has none that is valid now.
    pub(super) fn check_certificate(&self) -> Result<(), String> {
        let name = self.name;
        match self.tls.status().certificate {
            Some(certificate) => match certificate.invalidity(SystemTime::now()) {
                Some(why) => Err(format!("the {name} port's {certificate} {why}")),
                None => Ok(()),
            },
            None if self.origin.is_none() => Ok(()),
            None => Err(format!(
                "the {name} port waits for a certificate from the operator"
            )),
        }
    }

    /// Returns when the certificate expires; 0 if the port has none that is valid now.
    pub(super) fn valid_until_unix_ms(&self) -> u64 {
        let certificate = self.tls.status().certificate;
        let valid = certificate.filter(|it| it.invalidity(SystemTime::now()).is_none());
        let end = valid.and_then(|it| it.not_after.duration_since(SystemTime::UNIX_EPOCH).ok());
        end.map_or(0, |end| end.as_secs() * 1000)
    }

    /// Returns the certificate for incoming connections, or that for outgoing ones if it expires earlier.
    pub(crate) fn first_to_expire(&self) -> Option<Certificate> {
        let incoming = self.tls.status().certificate.into_iter();
        (incoming.chain(self.tls.outgoing_certificate())).min_by_key(|it| it.not_after)
    }

    /// Returns the certificate if the operator provides it.
    pub(crate) fn issued(&self) -> Option<&IssuedCertificate> {
        match self.origin.as_ref()? {
            Origin::Issued(issued) => Some(issued),
            Origin::Files | Origin::SelfSigned(_) => None,
        }
    }

    pub(crate) fn update_metrics(&self, metrics: &Metrics) {
        let status = self.tls.status();
        let labels = &[("port", self.name)];
        if let Some(own) = self.first_to_expire() {
            let left: FloatGauge = metrics.labelled(
                "raftery_tls_certificate_days_left",
                "Days until the certificate in use expires, by port; negative after that",
                labels,
            );
            left.set(days_until(own.not_after));
            let lifetime: FloatGauge = metrics.labelled(
                "raftery_tls_certificate_lifetime_days",
                "Days for which the certificate in use was issued, by port",
                labels,
            );
            let issued_for = own.not_after.duration_since(own.not_before);
            lifetime.set(issued_for.unwrap_or_default().as_secs_f64() / SECONDS_PER_DAY);
        }
        let is_failing: Gauge = metrics.labelled(
            "raftery_tls_reload_failing",
            "1 while a TLS file can't be used and its previous content stays in use, by port",
            labels,
        );
        is_failing.set(status.error.is_some().into());
    }
}

fn days_until(time: SystemTime) -> f64 {
    let seconds = match time.duration_since(SystemTime::now()) {
        Ok(left) => left.as_secs_f64(),
        Err(past) => -past.duration().as_secs_f64(),
    };
    seconds / SECONDS_PER_DAY
}

fn settings(config: &PortTlsConfig, protocol: Protocol) -> Settings {
    let identity = |files: &CertificateFiles| Identity {
        certificate: Source::File(files.certificate.clone()),
        key: Source::File(files.key.clone()),
    };
    Settings {
        identity: match &config.certificate {
            Some(CertificateSource::Files(files)) => Some(identity(files)),
            Some(CertificateSource::SelfSigned(_) | CertificateSource::Issued) | None => None,
        },
        client_identity: config.outgoing_certificate.as_ref().map(identity),
        trust: match &config.trusted_ca_file {
            Some(path) => Trust::Authorities(Source::File(path.clone())),
            None if config.is_self_signed() && !config.requires_client_certificate => Trust::Anyone,
            None => Trust::System,
        },
        revocation_list: config.crl_file.clone(),
        requires_client_certificate: config.requires_client_certificate,
        allowed_common_names: config.allowed_common_names.clone(),
        allowed_hostnames: config.allowed_hostnames.clone(),
        verifies_client_address: config.verifies_client_address,
        accepts_only_http1: false,
        protocol,
    }
}
