//! Decides whether the certificate of the other side is accepted, and says why not.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, OtherError, RootCertStore,
    SignatureScheme,
};
use webpki::KeyUsage;

use crate::certificate::{Certificate, Chain};
use crate::credentials::Credentials;
use crate::error::HandshakeError;
use crate::path;
use crate::settings::{Settings, Trust};
use crate::unsupported;

/// The most certificates that may follow the own one in a handshake. The search for a path to a CA takes time
/// that grows exponentially with their number, and strangers can send any.
const INTERMEDIATES_MAX: usize = 4;
/// The most bytes of these certificates. They stay in memory before the other side has proved anything.
const INTERMEDIATES_BYTES_MAX: usize = 16 << 10;

/// The other side of a connection, which has proved that it has the key of an accepted certificate.
#[derive(Clone, Debug)]
pub struct Remote(Arc<Presented>);

#[derive(Debug)]
struct Presented {
    chain: Chain,
    /// The name that the server must have. `None`: the other side is a client.
    server_name: Option<String>,
    time: SystemTime,
    credentials: Credentials,
}

/// The error that selects the alert for the other side, and the end of a sentence about its certificate.
type Refusal = (rustls::Error, String);

impl Remote {
    /// Describes the certificate of the other side.
    #[must_use]
    pub fn certificate(&self) -> &Certificate {
        &self.0.chain.described[0]
    }

    /// Returns why these credentials would have refused the handshake. The time is still that of the
    /// handshake, so a connection outlives the expiry of its certificate, as in etcd.
    pub(crate) fn objection(
        &self,
        settings: &Settings,
        credentials: &Credentials,
    ) -> Option<String> {
        let mut checked = self.check_revocation(credentials);
        if !credentials.keeps_authorities_of(&self.0.credentials) {
            // A CA that was renewed with the same key may be newer than the handshake.
            let roots = credentials.roots();
            checked = checked.and_then(|()| self.check_chain(settings, credentials, roots));
        }
        checked
            .err()
            .map(|(_, why)| format!("{} {why}", self.certificate()))
    }

    fn check(&self, settings: &Settings) -> Result<(), Refusal> {
        let credentials = &self.0.credentials;
        if let Some(why) = unsupported::key(&self.0.chain.encoded[0]) {
            return Err((CertificateError::BadSignature.into(), why));
        }
        if let Trust::Anyone = settings.trust {
            return self.check_revocation(credentials);
        }
        if let Some(why) = self.certificate().invalidity(self.0.time) {
            return Err((CertificateError::Expired.into(), why));
        }
        let roots = credentials.roots_valid_at(self.0.time);
        self.check_chain(settings, credentials, &roots)?;
        self.check_revocation(credentials)?;
        self.check_names(settings)
            .map_err(|why| (CertificateError::NotValidForName.into(), why))
    }

    fn check_chain(
        &self,
        settings: &Settings,
        credentials: &Credentials,
        roots: &Arc<RootCertStore>,
    ) -> Result<(), Refusal> {
        use webpki::Error::{
            CertExpired, CertNotValidYet, InvalidSignatureForPublicKey, RequiredEkuNotFoundContext,
            UnknownIssuer,
        };
        let Err(error) = self.verify_signatures(settings, credentials, roots, self.0.time) else {
            return Ok(());
        };
        let untrusted = || {
            self.invalid_issuer(credentials)
                .unwrap_or_else(|| "is not signed by a trusted CA".to_owned())
        };
        let (alert, why) = match error {
            UnknownIssuer => (CertificateError::UnknownIssuer, untrusted()),
            InvalidSignatureForPublicKey => {
                let why = self.unsupported_link(credentials);
                (
                    CertificateError::BadSignature,
                    why.unwrap_or_else(untrusted),
                )
            }
            RequiredEkuNotFoundContext(_) => {
                let role = self.0.server_name.as_ref().map_or("client", |_| "server");
                let why = format!("does not have the extended key usage for {role} authentication");
                (CertificateError::InvalidPurpose, why)
            }
            CertExpired { .. } | CertNotValidYet { .. } => {
                let mut links = self.0.chain.described[1..].iter();
                let why = links.find_map(|ca| {
                    Some(format!(
                        "depends on {ca}, which {}",
                        ca.invalidity(self.0.time)?
                    ))
                });
                let why = why.unwrap_or_else(|| format!("is not accepted: {error}"));
                (CertificateError::Expired, why)
            }
            other => {
                let why = self.unsupported_link(credentials);
                let why = why.unwrap_or_else(|| format!("is not accepted: {other}"));
                (CertificateError::Other(OtherError(Arc::new(other))), why)
            }
        };
        Err((alert.into(), why))
    }

    /// Returns the end of a sentence, if the chain or a configured CA that it names needs something that
    /// isn't supported.
    fn unsupported_link(&self, credentials: &Credentials) -> Option<String> {
        let chain = &self.0.chain;
        let configured = credentials.authorities.iter().map(|all| &all.bundle);
        let configured = configured.flat_map(|all| all.encoded.iter().zip(&all.described));
        let mut named = configured.filter(|(_, ca)| chain.names_issuer(ca));
        let of_root = named.find_map(|(der, ca)| {
            let why = unsupported::key(der)?;
            Some(format!("depends on {ca}, which {why}"))
        });
        // A CA's key decides about the algorithm of its signatures, so the search begins at the top.
        let mut links = chain.encoded.iter().zip(&chain.described).enumerate().rev();
        of_root.or_else(|| {
            links.find_map(|(index, (der, link))| {
                // Nobody verifies the signature of a root.
                let is_root = index > 0 && link.issuer == link.common_name;
                let why = unsupported::key(der)
                    .or_else(|| unsupported::extension(der))
                    .or_else(|| unsupported::signature(der).filter(|_| !is_root))?;
                Some(match index {
                    0 => why,
                    _ => format!("depends on {link}, which {why}"),
                })
            })
        })
    }

    /// Returns the end of a sentence, if the chain names a configured CA that is not valid now.
    fn invalid_issuer(&self, credentials: &Credentials) -> Option<String> {
        let Presented { chain, time, .. } = &*self.0;
        let configured = &credentials.authorities.as_ref()?.bundle.described;
        let mut named = configured.iter().filter(|ca| chain.names_issuer(ca));
        named.find_map(|ca| Some(format!("depends on {ca}, which {}", ca.invalidity(*time)?)))
    }

    /// Returns whether a configured CA has signed the certificate, even if one of them has expired.
    fn is_from_configured_ca(&self, settings: &Settings) -> bool {
        let (own, credentials) = (self.certificate(), &self.0.credentials);
        let time = self.0.time.min(own.not_after).max(own.not_before);
        self.verify_signatures(settings, credentials, credentials.roots(), time)
            .is_ok()
    }

    fn verify_signatures(
        &self,
        settings: &Settings,
        credentials: &Credentials,
        roots: &Arc<RootCertStore>,
        time: SystemTime,
    ) -> Result<(), webpki::Error> {
        let Presented {
            chain, server_name, ..
        } = &*self.0;
        let since_epoch = time.duration_since(SystemTime::UNIX_EPOCH);
        let time = UnixTime::since_unix_epoch(since_epoch.unwrap_or_default());
        let own = &chain.encoded[0];
        // As in etcd, a self-signed certificate may be its own CA.
        if credentials
            .authorities
            .as_ref()
            .is_some_and(|trusted| trusted.bundle.encoded.contains(own))
        {
            return Ok(());
        }
        let provider = &settings.protocol.provider;
        let usage = match server_name {
            Some(_) => KeyUsage::server_auth(),
            None => KeyUsage::client_auth(),
        };
        let algorithms = provider.signature_verification_algorithms.all;
        path::verify(&chain.encoded, roots, usage, time, algorithms)
    }

    fn check_revocation(&self, credentials: &Credentials) -> Result<(), Refusal> {
        let chain = &self.0.chain.described;
        let why = match chain.iter().position(|link| credentials.is_revoked(link)) {
            None => return Ok(()),
            Some(0) => "is revoked".to_owned(),
            Some(index) => format!("depends on the revoked {}", chain[index]),
        };
        Err((CertificateError::Revoked.into(), why))
    }

    fn check_names(&self, settings: &Settings) -> Result<(), String> {
        let certificate = self.certificate();
        let (common_names, hosts) = match &self.0.server_name {
            Some(name) => (&[][..], std::slice::from_ref(name)),
            None => (
                &settings.allowed_common_names[..],
                &settings.allowed_hostnames[..],
            ),
        };
        if !common_names.is_empty() && !common_names.contains(&certificate.common_name) {
            return Err(format!(
                "does not have an allowed common name: {}",
                common_names.join(", ")
            ));
        }
        if !hosts.is_empty() && !hosts.iter().any(|host| certificate.names_host(host)) {
            let (wanted, named) = (hosts.join(" or "), certificate.hosts().join(", "));
            return Err(format!("is not valid for {wanted}; it names [{named}]"));
        }
        Ok(())
    }
}

/// Returns why a peer that trusts the same CAs would refuse one of the own certificates. Expiry does not count.
pub(crate) fn distrust_of_own(settings: &Settings, credentials: &Credentials) -> Option<String> {
    let outgoing =
        (credentials.client_identity.as_ref()).filter(|_| settings.requires_client_certificate);
    let mut uses = [
        (credentials.identity.as_ref(), Some(String::new())),
        (outgoing, None),
    ]
    .into_iter();
    uses.find_map(|(own, server_name)| {
        let own = own.filter(|_| !matches!(settings.trust, Trust::Anyone))?;
        let described = &own.described;
        let remote = Remote(Arc::new(Presented {
            chain: Chain::new(own.key.cert.clone()).ok()?,
            server_name,
            time: (SystemTime::now().min(described.not_after)).max(described.not_before),
            credentials: credentials.clone(),
        }));
        let (_, why) = remote
            .check_chain(settings, credentials, credentials.roots())
            .err()?;
        Some(format!("{described} {why}"))
    })
}

/// Verifies the other side of one handshake, and remembers the outcome.
#[derive(Debug)]
pub(crate) struct Verifier {
    settings: Arc<Settings>,
    pub(crate) credentials: Credentials,
    outcome: OnceLock<Outcome>,
}

/// The last two variants become those of [`HandshakeError`].
#[derive(Debug)]
enum Outcome {
    Accepted(Remote),
    Refused(String),
    Distrusted(String),
}

impl Verifier {
    pub(crate) fn new(settings: Arc<Settings>, credentials: Credentials) -> Arc<Self> {
        Arc::new(Self {
            settings,
            credentials,
            outcome: OnceLock::new(),
        })
    }

    /// Adds the other side to the result of the handshake, or the reason why it was refused.
    pub(crate) fn finish<S>(
        &self,
        handshake: std::io::Result<S>,
    ) -> Result<(S, Option<Remote>), HandshakeError> {
        match self.outcome.get() {
            None => Ok((handshake?, None)),
            Some(Outcome::Accepted(remote)) => Ok((handshake?, Some(remote.clone()))),
            Some(Outcome::Refused(why)) => Err(HandshakeError::Refused(why.clone())),
            Some(Outcome::Distrusted(why)) => Err(HandshakeError::Distrusted(why.clone())),
        }
    }

    fn verify(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: Option<String>,
        time: UnixTime,
    ) -> Result<(), rustls::Error> {
        let (count, bytes) = (
            intermediates.len(),
            intermediates.iter().map(|der| der.len()),
        );
        if count > INTERMEDIATES_MAX || bytes.sum::<usize>() > INTERMEDIATES_BYTES_MAX {
            self.outcome.get_or_init(|| {
                Outcome::Refused(format!(
                    "the certificate chain is too long; send at most {INTERMEDIATES_MAX} CA \
                     certificates with {} KiB in total",
                    INTERMEDIATES_BYTES_MAX >> 10
                ))
            });
            return Err(CertificateError::ApplicationVerificationFailure.into());
        }
        let encoded = std::iter::once(own)
            .chain(intermediates)
            .map(|der| der.clone().into_owned());
        let mut chain = Chain::new(encoded.collect()).map_err(|_| CertificateError::BadEncoding)?;
        for intermediate in &mut chain.described[1..] {
            // Nothing reads them, and short names take many times their bytes.
            intermediate.dns_names = Vec::new();
        }
        let credentials = self.credentials.clone();
        let remote = Remote(Arc::new(Presented {
            chain,
            server_name,
            time: SystemTime::UNIX_EPOCH + Duration::from_secs(time.as_secs()),
            credentials,
        }));
        let (result, outcome) = match remote.check(&self.settings) {
            Ok(()) => (Ok(()), Outcome::Accepted(remote)),
            Err((error, why)) => {
                let why = format!("{} {why}", remote.certificate());
                match remote.is_from_configured_ca(&self.settings) {
                    true => (Err(error), Outcome::Distrusted(why)),
                    false => (Err(error), Outcome::Refused(why)),
                }
            }
        };
        self.outcome.get_or_init(|| outcome);
        result
    }

    fn algorithms(&self) -> &WebPkiSupportedAlgorithms {
        &self
            .settings
            .protocol
            .provider
            .signature_verification_algorithms
    }
}

/// The methods that check that the other side has the key. Both traits of rustls have them.
macro_rules! proof_of_key {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, rustls::Error> {
            verify_tls12_signature(
                message,
                &path::readable(certificate),
                signature,
                self.algorithms(),
            )
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, rustls::Error> {
            verify_tls13_signature(
                message,
                &path::readable(certificate),
                signature,
                self.algorithms(),
            )
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.algorithms().supported_schemes()
        }
    };
}

impl ClientCertVerifier for Verifier {
    /// A certificate that is asked for is also required.
    fn offer_client_auth(&self) -> bool {
        self.settings.requires_client_certificate
    }

    /// Strangers don't learn which CAs are trusted.
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        self.verify(own, intermediates, None, now)?;
        Ok(ClientCertVerified::assertion())
    }

    proof_of_key!();
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        self.verify(own, intermediates, Some(name.to_str().into_owned()), now)?;
        Ok(ServerCertVerified::assertion())
    }

    proof_of_key!();
}
