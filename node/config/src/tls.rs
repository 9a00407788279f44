//! The TLS settings of the ports. The scheme of each listen URL decides whether it uses them.

use std::path::PathBuf;
use std::time::Duration;

use crate::error::ConfigError;
use crate::listen_url::{ListenUrl, ListenUrls};
use crate::names::Names;
use crate::options::Options;

/// The admin port accepts only certificates with this common name. No pod can have it as its name.
pub const OPERATOR_COMMON_NAME: &str = "raftery:operator";

const YEAR: Duration = Duration::from_secs(365 * 24 * 3_600);
/// Certificates can't express dates after the year 9999.
const SELF_SIGNED_YEARS_MAX: u32 = 1_000;

/// The TLS settings of a node. Files, versions and cipher suites are checked when they are loaded.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TlsConfig {
    /// For the client port, and for the ports for HTTP clients and metrics.
    pub client: Option<PortTlsConfig>,
    /// For the peer port, and for connections to other members.
    pub peer: Option<PortTlsConfig>,
    /// For the admin port.
    pub admin: Option<PortTlsConfig>,
    /// The lowest version, such as `TLS1.2`.
    pub min_version: Option<String>,
    /// The highest version.
    pub max_version: Option<String>,
    /// Go's names of the cipher suites for TLS 1.2. Empty: all that are supported.
    pub cipher_suites: Vec<String>,
    /// Messages about settings that protect less than they seem to. etcd accepts them, too.
    pub warnings: Vec<String>,
}

/// The TLS settings of one port.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PortTlsConfig {
    /// `None` only if the port has no https URL, and TLS is for outgoing connections.
    pub certificate: Option<CertificateSource>,
    /// The certificate for outgoing connections, if it is another one.
    pub outgoing_certificate: Option<CertificateFiles>,
    /// The CAs that sign the other side. `None`: those of the operating system.
    pub trusted_ca_file: Option<PathBuf>,
    /// The revocation list.
    pub crl_file: Option<PathBuf>,
    /// Whether clients must present a trusted certificate.
    pub requires_client_certificate: bool,
    /// If not empty, a client's certificate must have one of these common names.
    pub allowed_common_names: Vec<String>,
    /// If not empty, a client's certificate must be valid for one of these hosts.
    pub allowed_hostnames: Vec<String>,
    /// Whether a client must connect from a host that its certificate names.
    pub verifies_client_address: bool,
}

/// Where the certificate of a port comes from.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CertificateSource {
    /// The user provides it.
    Files(CertificateFiles),
    /// The node creates it, with this lifetime.
    SelfSigned(Duration),
    /// The operator installs it through the admin service.
    Issued,
}

/// The files of a certificate and its key, as PEM.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CertificateFiles {
    /// The certificate, followed by its intermediate CAs.
    pub certificate: PathBuf,
    /// The unencrypted key.
    pub key: PathBuf,
}

impl TlsConfig {
    pub(crate) fn from_options(options: &Options) -> Result<Self, ConfigError> {
        let mut warnings = Vec::new();
        Ok(Self {
            client: client_port(options, &mut warnings)?,
            peer: peer_port(options, &mut warnings)?,
            admin: admin_port(options)?,
            min_version: options.tls_min_version.clone(),
            max_version: options.tls_max_version.clone(),
            cipher_suites: names(&options.cipher_suites),
            warnings,
        })
    }
}

fn client_port(
    options: &Options,
    warnings: &mut Vec<String>,
) -> Result<Option<PortTlsConfig>, ConfigError> {
    let urls = [
        &options.listen_client_urls,
        &options.listen_client_http_urls,
    ];
    let https_url = urls
        .into_iter()
        .chain([&options.listen_metrics_urls])
        .find_map(https_url);
    let files = files("", &options.cert_file, &options.key_file)?;
    let trusted_ca_file = given_path(&options.trusted_ca_file);
    let port = PortTlsConfig {
        certificate: source(options, files, options.auto_tls, https_url)?,
        requires_client_certificate: trusted_ca_file.is_some()
            || options.client_cert_auth == Some(true),
        trusted_ca_file,
        crl_file: given_path(&options.client_crl_file),
        allowed_common_names: names(&options.client_cert_allowed_cn),
        allowed_hostnames: names(&options.client_cert_allowed_hostname),
        ..PortTlsConfig::default()
    };
    let has_http = options.listen_client_urls.is_none() || urls.into_iter().any(has_http_url);
    port.check(("client", ""), https_url, has_http, warnings)?;
    Ok(https_url.map(|_| port))
}

fn peer_port(
    options: &Options,
    warnings: &mut Vec<String>,
) -> Result<Option<PortTlsConfig>, ConfigError> {
    let urls = &options.listen_peer_urls;
    let own_files = files("peer-", &options.peer_cert_file, &options.peer_key_file)?;
    let trusted_ca_file = given_path(&options.peer_trusted_ca_file);
    let authenticates = trusted_ca_file.is_some() || options.peer_client_cert_auth == Some(true);
    let port = PortTlsConfig {
        certificate: source(options, own_files, options.peer_auto_tls, https_url(urls))?,
        outgoing_certificate: files(
            "peer-client-",
            &options.peer_client_cert_file,
            &options.peer_client_key_file,
        )?,
        trusted_ca_file,
        crl_file: given_path(&options.peer_crl_file),
        requires_client_certificate: authenticates,
        allowed_common_names: names(&options.peer_cert_allowed_cn),
        allowed_hostnames: names(&options.peer_cert_allowed_hostname),
        verifies_client_address: authenticates
            && options.peer_skip_client_san_verification != Some(true),
    };
    if authenticates && port.is_self_signed() {
        return Err(ConfigError::SelfSignedPeersVerified);
    }
    let has_http = urls.is_none() || has_http_url(urls);
    port.check(("peer", "peer-"), https_url(urls), has_http, warnings)?;
    // Other members may have https URLs even if this one has none.
    Ok((port != PortTlsConfig::default()).then_some(port))
}

fn admin_port(options: &Options) -> Result<Option<PortTlsConfig>, ConfigError> {
    let files = files("admin-", &options.admin_cert_file, &options.admin_key_file)?;
    let trusted_ca_file = given_path(&options.admin_trusted_ca_file);
    match (
        https_url(&options.listen_admin_urls),
        files,
        trusted_ca_file,
    ) {
        (None, None, None) => Ok(None),
        (Some(_), Some(files), Some(trusted_ca_file)) => Ok(Some(PortTlsConfig {
            certificate: Some(CertificateSource::Files(files)),
            trusted_ca_file: Some(trusted_ca_file),
            requires_client_certificate: true,
            allowed_common_names: vec![OPERATOR_COMMON_NAME.to_owned()],
            ..PortTlsConfig::default()
        })),
        _ => Err(ConfigError::AdminTlsIncomplete),
    }
}

impl PortTlsConfig {
    /// Returns true if the node creates the certificate by itself.
    #[must_use]
    pub fn is_self_signed(&self) -> bool {
        matches!(self.certificate, Some(CertificateSource::SelfSigned(_)))
    }

    /// Checks that the settings fit the URLs of the port. Most of its flags begin with `prefix`.
    fn check(
        &self,
        (port, prefix): (&'static str, &'static str),
        https_url: Option<&ListenUrl>,
        has_http_url: bool,
        warnings: &mut Vec<String>,
    ) -> Result<(), ConfigError> {
        if has_http_url && *self != Self::default() {
            warnings.push(format!(
                "the {port} port has an http:// URL, where its TLS settings and \
                 --{prefix}client-cert-auth are ignored: anyone who reaches that URL is served \
                 without a certificate and without encryption. Use https:// to protect it"
            ));
        }
        let Some(url) = https_url.map(ToString::to_string) else {
            return Ok(());
        };
        if self.certificate.is_none() {
            return Err(ConfigError::CertificateMissing { url, prefix });
        }
        for (flag, is_given) in [
            ("cert-allowed-cn", !self.allowed_common_names.is_empty()),
            ("cert-allowed-hostname", !self.allowed_hostnames.is_empty()),
            ("crl-file", self.crl_file.is_some()),
        ] {
            if is_given && !self.requires_client_certificate {
                let flag = format!("{port}-{flag}");
                return Err(ConfigError::NoClientCertificates { flag, prefix });
            }
        }
        if self.requires_client_certificate && self.trusted_ca_file.is_none() {
            warnings.push(format!(
                "--{prefix}client-cert-auth accepts the certificates of all CAs that the operating \
                 system trusts. Set --{prefix}trusted-ca-file to accept only yours"
            ));
        }
        Ok(())
    }
}

/// Chooses the certificate of a port. As in etcd, files take precedence over `--auto-tls`.
fn source(
    options: &Options,
    files: Option<CertificateFiles>,
    auto_tls: Option<bool>,
    https_url: Option<&ListenUrl>,
) -> Result<Option<CertificateSource>, ConfigError> {
    if let Some(files) = files {
        return Ok(Some(CertificateSource::Files(files)));
    }
    if auto_tls == Some(true) {
        return match options.self_signed_cert_validity.unwrap_or(1) {
            years @ 1..=SELF_SIGNED_YEARS_MAX => {
                Ok(Some(CertificateSource::SelfSigned(YEAR * years)))
            }
            years => Err(ConfigError::SelfSignedValidity(years)),
        };
    }
    let is_issued = options.managed == Some(true) && https_url.is_some();
    Ok(is_issued.then_some(CertificateSource::Issued))
}

fn files(
    prefix: &'static str,
    certificate: &Option<PathBuf>,
    key: &Option<PathBuf>,
) -> Result<Option<CertificateFiles>, ConfigError> {
    match (given_path(certificate), given_path(key)) {
        (Some(certificate), Some(key)) => Ok(Some(CertificateFiles { certificate, key })),
        (None, None) => Ok(None),
        _ => Err(ConfigError::CertificateOrKeyMissing { prefix }),
    }
}

/// As in etcd, an empty path is the same as none.
pub(crate) fn given_path(given: &Option<PathBuf>) -> Option<PathBuf> {
    given.clone().filter(|path| !path.as_os_str().is_empty())
}

fn names(given: &Option<Names>) -> Vec<String> {
    given.clone().unwrap_or_default().0
}

fn https_url(urls: &Option<ListenUrls>) -> Option<&ListenUrl> {
    urls.as_ref()?.0.iter().find(|url| url.is_https())
}

/// A Unix socket doesn't count: the permissions of its file protect it.
fn has_http_url(urls: &Option<ListenUrls>) -> bool {
    urls.iter()
        .flat_map(|urls| &urls.0)
        .any(|url| !url.is_https() && url.tcp_address().is_some())
}

#[cfg(test)]
mod tls_test;
