//! Own certificates, trusted CAs and revoked serial numbers, and the files that they come from.

use std::collections::HashSet;
use std::fmt;
use std::sync::{Arc, LazyLock};
use std::time::SystemTime;

use rustls::RootCertStore;
use rustls::pki_types::CertificateRevocationListDer;
use rustls::pki_types::pem::PemObject;
use rustls::sign::CertifiedKey;

use crate::certificate::{Certificate, Chain};
use crate::error::Error;
use crate::key;
use crate::reloadable::{Content, Reloadable};
use crate::settings::{Identity, Settings, Source, Trust};

/// Everything that can be reloaded. A bad file does not keep the others from being reloaded.
pub(crate) struct Files {
    identity: Option<Reloadable<OwnCertificate>>,
    client_identity: Option<Reloadable<OwnCertificate>>,
    authorities: Option<Reloadable<Authorities>>,
    revoked: Option<Reloadable<RevokedSerials>>,
}

/// The content of [`Files`] at one moment.
#[derive(Clone, Debug)]
pub(crate) struct Credentials {
    pub(crate) identity: Option<Arc<OwnCertificate>>,
    pub(crate) client_identity: Option<Arc<OwnCertificate>>,
    pub(crate) authorities: Option<Arc<Authorities>>,
    revoked: Option<Arc<RevokedSerials>>,
    pub(crate) error: Option<String>,
}

impl Files {
    pub(crate) fn load(settings: Settings) -> Result<Self, Error> {
        let list = settings
            .revocation_list
            .map(|path| vec![Source::File(path)]);
        Ok(Self {
            identity: settings.identity.map(own_certificate).transpose()?,
            client_identity: settings.client_identity.map(own_certificate).transpose()?,
            authorities: match settings.trust {
                Trust::Authorities(source) => Some(Reloadable::load(vec![source])?),
                Trust::System | Trust::Anyone => None,
            },
            revoked: list.map(Reloadable::load).transpose()?,
        })
    }

    pub(crate) fn reload(&mut self) -> Vec<Result<String, Error>> {
        let outcomes = [
            self.identity.as_mut().and_then(Reloadable::reload),
            self.client_identity.as_mut().and_then(Reloadable::reload),
            self.authorities.as_mut().and_then(Reloadable::reload),
            self.revoked.as_mut().and_then(Reloadable::reload),
        ];
        outcomes.into_iter().flatten().collect()
    }

    pub(crate) fn set_identity(&mut self, identity: Identity) -> Result<(), Error> {
        let mut loaded = own_certificate(identity)?;
        if self.identity.is_some() {
            loaded = loaded.into_replacement()?;
        }
        self.identity = Some(loaded);
        Ok(())
    }

    pub(crate) fn credentials(&self) -> Credentials {
        fn value<T>(part: Option<&Reloadable<T>>, error: &mut Option<String>) -> Option<Arc<T>> {
            let part = part?;
            *error = error.take().or_else(|| part.error.clone());
            Some(Arc::clone(&part.value))
        }
        let mut error = None;
        let for_clients = self.client_identity.as_ref().or(self.identity.as_ref());
        Credentials {
            identity: value(self.identity.as_ref(), &mut error),
            client_identity: value(for_clients, &mut error),
            authorities: value(self.authorities.as_ref(), &mut error),
            revoked: value(self.revoked.as_ref(), &mut error),
            error,
        }
    }
}

impl Credentials {
    /// Returns the configured CAs, or else those of the operating system.
    pub(crate) fn roots(&self) -> &Arc<RootCertStore> {
        static SYSTEM: LazyLock<Arc<RootCertStore>> = LazyLock::new(|| {
            let mut roots = RootCertStore::empty();
            roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
            Arc::new(roots)
        });
        self.authorities
            .as_ref()
            .map_or_else(|| &*SYSTEM, |authorities| &authorities.roots)
    }

    /// Like [`Credentials::roots`], without configured CAs that are not valid at this time. rustls would
    /// trust a CA for ever.
    pub(crate) fn roots_valid_at(&self, time: SystemTime) -> Arc<RootCertStore> {
        let Some(authorities) = &self.authorities else {
            return Arc::clone(self.roots());
        };
        let all = authorities
            .roots
            .roots
            .iter()
            .zip(&authorities.bundle.described);
        let valid = all.filter(|(_, described)| described.invalidity(time).is_none());
        Arc::new(valid.map(|(root, _)| root.clone()).collect())
    }

    pub(crate) fn is_revoked(&self, certificate: &Certificate) -> bool {
        self.revoked
            .as_ref()
            .is_some_and(|revoked| revoked.0.contains(&certificate.serial))
    }

    /// Returns whether every CA of `earlier` is still trusted.
    pub(crate) fn keeps_authorities_of(&self, earlier: &Self) -> bool {
        let (Some(now), Some(earlier)) = (&self.authorities, &earlier.authorities) else {
            return true;
        };
        earlier
            .bundle
            .encoded
            .iter()
            .all(|old| now.bundle.encoded.contains(old))
    }
}

/// A certificate whose key this side has.
#[derive(Debug)]
pub(crate) struct OwnCertificate {
    pub(crate) key: Arc<CertifiedKey>,
    pub(crate) described: Certificate,
}

pub(crate) fn own_certificate(identity: Identity) -> Result<Reloadable<OwnCertificate>, Error> {
    Reloadable::load(vec![identity.certificate, identity.key])
}

impl Content for OwnCertificate {
    const KIND: &str = "certificate and key";

    fn parse(contents: &[Vec<u8>]) -> Result<Self, String> {
        let mut chain = Chain::from_pem(&contents[0])?;
        Ok(Self {
            key: Arc::new(key::load(&contents[1], &chain)?),
            described: chain.described.swap_remove(0),
        })
    }

    fn objection(&self) -> Option<String> {
        let why = self.described.invalidity(SystemTime::now())?;
        Some(format!("{} {why}", self.described))
    }
}

impl fmt::Display for OwnCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let end = humantime::format_rfc3339_seconds(self.described.not_after);
        write!(f, "{}, valid until {end}", self.described)
    }
}

#[derive(Debug)]
pub(crate) struct Authorities {
    pub(crate) bundle: Chain,
    /// One for each certificate of `bundle`, in the same order.
    pub(crate) roots: Arc<RootCertStore>,
}

impl Content for Authorities {
    const KIND: &str = "trusted CAs";

    fn parse(contents: &[Vec<u8>]) -> Result<Self, String> {
        let bundle = Chain::from_pem(&contents[0])?;
        let mut roots = RootCertStore::empty();
        for (der, described) in bundle.encoded.iter().zip(&bundle.described) {
            roots
                .add(der.clone())
                .map_err(|error| format!("{described}: {error}"))?;
        }
        Ok(Self {
            bundle,
            roots: Arc::new(roots),
        })
    }

    fn objection(&self) -> Option<String> {
        let now = SystemTime::now();
        let invalidity = |ca: &Certificate| Some(format!("{ca} {}", ca.invalidity(now)?));
        let all: Option<Vec<_>> = self.bundle.described.iter().map(invalidity).collect();
        all?.pop()
    }
}

impl fmt::Display for Authorities {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<_> = self
            .bundle
            .described
            .iter()
            .map(|ca| ca.common_name.as_str())
            .collect();
        f.write_str(&names.join(", "))
    }
}

#[derive(Debug, derive_more::Display)]
#[display("{} revoked", _0.len())]
struct RevokedSerials(HashSet<String>);

impl Content for RevokedSerials {
    const KIND: &str = "revocation list";

    fn parse(contents: &[Vec<u8>]) -> Result<Self, String> {
        const MALFORMED: &str = "no complete revocation list in PEM or DER format found";
        let pem = raftery_fs::Text::decode(&contents[0]).text;
        let lists = CertificateRevocationListDer::pem_slice_iter(pem.as_bytes());
        let mut lists: Vec<_> = lists.collect::<Result<_, _>>().map_err(|_| MALFORMED)?;
        if lists.is_empty() {
            lists.push(contents[0].clone().into());
        }
        let mut serials = HashSet::new();
        for der in &lists {
            let (_, list) = x509_parser::parse_x509_crl(der).map_err(|_| MALFORMED)?;
            serials.extend(
                list.iter_revoked_certificates()
                    .map(|revoked| format!("{:x}", revoked.serial())),
            );
        }
        Ok(Self(serials))
    }
}
