//! Creates keys and certificates. All keys are ECDSA P-256, which every client supports.

use std::ops::Range;
use std::time::{Duration, SystemTime};

use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, DistinguishedName,
    DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose, PublicKeyData,
    SerialNumber,
};

use crate::certificate::{Certificate, without_brackets};
use crate::error::Error;
use crate::settings::{Identity, Source};

/// New certificates are valid since this long ago, because clocks differ.
pub const BACKDATING: Duration = Duration::from_secs(5 * 60);
/// With its suffix, the name of a CA must fit into the 64 characters of a common name.
const AUTHORITY_NAME_BYTES_MAX: usize = 55;

/// Returns the validity of a certificate that is issued now.
#[must_use]
pub fn valid_for(lifetime: Duration) -> Range<SystemTime> {
    let now = SystemTime::now();
    now - BACKDATING..now + lifetime
}

/// A certificate authority with its key.
#[derive(derive_more::Debug)]
#[debug("{certificate:?}")]
pub struct Authority {
    pem: Issued,
    certificate: Certificate,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    /// Creates a CA. Its common name is `name` and a random suffix, so that it identifies the CA.
    ///
    /// # Errors
    /// If the system provides no random numbers.
    pub fn generate(name: &str, validity: Range<SystemTime>) -> Result<Self, Error> {
        let name = &name[..name.floor_char_boundary(AUTHORITY_NAME_BYTES_MAX)];
        let name = format!("{name} {}", hex::encode(random::<4>()?));
        let mut params = params(&name, Vec::new(), validity)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        Self::load(self_signed(&params)?)
    }

    /// Restores a CA from [`Authority::pem`].
    ///
    /// # Errors
    /// If the certificate or the key is malformed, or they don't belong together.
    pub fn load(pem: Issued) -> Result<Self, Error> {
        let identity = crate::credentials::own_certificate(Identity::from(&pem))?;
        Ok(Self {
            certificate: identity.value.described.clone(),
            issuer: Issuer::from_ca_cert_pem(&pem.certificate, KeyPair::from_pem(&pem.key)?)?,
            pem,
        })
    }

    /// Returns the CA's own certificate and key.
    #[must_use]
    pub fn pem(&self) -> &Issued {
        &self.pem
    }

    /// Describes the CA's own certificate.
    #[must_use]
    pub fn certificate(&self) -> &Certificate {
        &self.certificate
    }

    /// Creates a key and a certificate for it.
    ///
    /// # Errors
    /// If a host is no DNS name or IP address.
    pub fn issue(&self, profile: &Profile) -> Result<Issued, Error> {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        Ok(Issued {
            certificate: self.certify(&key, profile)?,
            key: key.serialize_pem(),
        })
    }

    /// Creates a certificate for the key of a signing request. Names in the request are ignored.
    ///
    /// # Errors
    /// If the request is malformed or was not signed by its key.
    pub fn sign(&self, request_pem: &str, profile: &Profile) -> Result<String, Error> {
        let request = CertificateSigningRequestParams::from_pem(request_pem)?;
        self.certify(&request.public_key, profile)
    }

    fn certify(&self, key: &impl PublicKeyData, profile: &Profile) -> Result<String, Error> {
        Ok(profile.params()?.signed_by(key, &self.issuer)?.pem())
    }
}

/// The names, usage and validity of a new certificate.
#[derive(Clone, Debug)]
pub struct Profile {
    /// The name of the holder.
    pub common_name: String,
    /// DNS names and IP addresses.
    pub hosts: Vec<String>,
    /// The side of a connection that may present the certificate.
    pub usage: Usage,
    /// See [`valid_for`].
    pub validity: Range<SystemTime>,
}

/// The side of a connection that may present a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Usage {
    /// The side that accepts.
    Server,
    /// The side that connects.
    Client,
    /// Either side, as among peers.
    Both,
}

impl Profile {
    fn params(&self) -> Result<CertificateParams, Error> {
        use ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
        let hosts = self
            .hosts
            .iter()
            .map(|host| without_brackets(host).to_owned());
        let mut params = params(&self.common_name, hosts.collect(), self.validity.clone())?;
        params.is_ca = IsCa::ExplicitNoCa;
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = match self.usage {
            Usage::Server => vec![ServerAuth],
            Usage::Client => vec![ClientAuth],
            Usage::Both => vec![ServerAuth, ClientAuth],
        };
        Ok(params)
    }
}

/// A certificate and its key.
#[derive(Clone, PartialEq, Eq, derive_more::Debug)]
#[debug("Issued {{ .. }}")]
pub struct Issued {
    /// As PEM.
    pub certificate: String,
    /// As PEM.
    pub key: String,
}

impl Issued {
    /// Creates a key and a certificate that no CA has signed.
    ///
    /// # Errors
    /// If a host is no DNS name or IP address.
    pub fn self_signed(profile: &Profile) -> Result<Self, Error> {
        self_signed(&profile.params()?)
    }

    /// Returns the certificate and the key as one text.
    #[must_use]
    pub fn combined(&self) -> String {
        format!("{}\n{}", self.certificate.trim_end(), self.key)
    }
}

impl From<&Issued> for Identity {
    fn from(issued: &Issued) -> Self {
        Self {
            certificate: Source::Pem(issued.certificate.clone()),
            key: Source::Pem(issued.key.clone()),
        }
    }
}

/// A new key, and the request to sign it.
#[derive(Clone, derive_more::Debug)]
#[debug("SigningRequest {{ .. }}")]
pub struct SigningRequest {
    /// PKCS #10, as PEM.
    pub request: String,
    /// As PEM.
    pub key: String,
}

impl SigningRequest {
    /// Creates the key and the request.
    ///
    /// # Errors
    /// If the system provides no random numbers.
    pub fn generate() -> Result<Self, Error> {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        let request = CertificateParams::default().serialize_request(&key)?;
        Ok(Self {
            request: request.pem()?,
            key: key.serialize_pem(),
        })
    }
}

fn params(
    common_name: &str,
    hosts: Vec<String>,
    validity: Range<SystemTime>,
) -> Result<CertificateParams, Error> {
    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name = DistinguishedName::new();
    params
        .distinguished_name
        .push(DnType::CommonName, common_name);
    params.serial_number = Some(SerialNumber::from_slice(&random::<16>()?));
    params.not_before = validity.start.into();
    params.not_after = validity.end.into();
    Ok(params)
}

fn self_signed(params: &CertificateParams) -> Result<Issued, Error> {
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    Ok(Issued {
        certificate: params.self_signed(&key)?.pem(),
        key: key.serialize_pem(),
    })
}

fn random<const BYTES: usize>() -> Result<[u8; BYTES], Error> {
    let mut bytes = [0; BYTES];
    getrandom::fill(&mut bytes).map_err(|error| Error::Unusable {
        what: "the system's random numbers".to_owned(),
        reason: error.to_string(),
    })?;
    Ok(bytes)
}
