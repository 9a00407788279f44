//! Decides whether the certificate of an object store is accepted.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
};
use rustls_native_certs::{load_certs_from_paths, load_native_certs};

use super::variables::Variables;

#[derive(Debug)]
struct Verifier {
    trusted: Vec<CertificateDer<'static>>,
    roots: RootCertStore,
    accepts_all: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

/// Works without any CA, since the endpoint may need no TLS.
pub(super) fn config(
    variables: &Variables,
    all: &BTreeMap<String, String>,
    warnings: &mut Vec<String>,
) -> Result<ClientConfig, Error> {
    let mut trusted = match variables.is_on("DISABLE_SYSTEM_CERTIFICATES") {
        true => Vec::new(),
        false => authorities(all, warnings),
    };
    let of_proxy = variables.get("PROXY_CA_CERTIFICATE").unwrap_or_default();
    trusted.extend(CertificateDer::pem_slice_iter(of_proxy.as_bytes()).flatten());
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(trusted.iter().cloned());
    let provider = rustls::crypto::aws_lc_rs::default_provider();
    let verifier = Verifier {
        trusted,
        roots,
        accepts_all: variables.is_on("ALLOW_INVALID_CERTIFICATES"),
        algorithms: provider.signature_verification_algorithms,
    };
    Ok(ClientConfig::builder_with_provider(Arc::new(provider))
        .with_safe_default_protocol_versions()?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_no_client_auth())
}

fn authorities(
    all: &BTreeMap<String, String>,
    warnings: &mut Vec<String>,
) -> Vec<CertificateDer<'static>> {
    let paths = |name| {
        all.get(name)
            .map(|it| it.trim())
            .filter(|it| !it.is_empty())
    };
    let mut sources = Vec::from_iter(paths("SSL_CERT_FILE").map(|file| {
        let loaded = load_certs_from_paths(Some(Path::new(file)), None);
        ("SSL_CERT_FILE", loaded)
    }));
    for directory in paths("SSL_CERT_DIR").iter().flat_map(std::env::split_paths) {
        sources.push((
            "SSL_CERT_DIR",
            load_certs_from_paths(None, Some(&directory)),
        ));
    }
    if sources.is_empty() {
        return load_native_certs().certs;
    }
    for (name, loaded) in sources.iter().filter(|(_, it)| it.certs.is_empty()) {
        let cause = String::from_iter(loaded.errors.first().map(|it| format!(": {it}")));
        warnings.push(format!(
            "{name} names a path without a certificate in PEM{cause}"
        ));
    }
    sources.into_iter().flat_map(|(_, it)| it.certs).collect()
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.accepts_all {
            return Ok(ServerCertVerified::assertion());
        }
        let parsed = ParsedCertificate::try_from(own)?;
        // As for members, a self-signed certificate may be its own CA.
        if self.trusted.contains(own) {
            check_dates(own, now)?;
        } else {
            let (roots, all) = (&self.roots, self.algorithms.all);
            verify_server_cert_signed_by_trust_anchor(&parsed, roots, intermediates, now, all)?;
        }
        verify_server_name(&parsed, name).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

fn check_dates(der: &[u8], now: UnixTime) -> Result<(), CertificateError> {
    let parsed = x509_parser::parse_x509_certificate(der);
    let (_, certificate) = parsed.map_err(|_| CertificateError::BadEncoding)?;
    let validity = certificate.validity();
    match now.as_secs().cast_signed() {
        now if now < validity.not_before.timestamp() => Err(CertificateError::NotValidYet),
        now if now > validity.not_after.timestamp() => Err(CertificateError::Expired),
        _ => Ok(()),
    }
}
