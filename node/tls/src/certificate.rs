//! The fields of a certificate that decisions and messages need.

use std::fmt;
use std::net::IpAddr;
use std::time::{Duration, SystemTime};

use humantime::format_rfc3339_seconds;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use x509_parser::prelude::{ASN1Time, GeneralName, X509Name};

use crate::error::Error;

/// The end of the year 9999. Later times can't be printed.
const UNIX_SECONDS_MAX: i64 = 253_402_300_799;
/// How much of a name is printed. Strangers choose the names in their certificates.
const PRINTED_NAME_BYTES_MAX: usize = 128;

/// The description of a certificate. It does not say whether the certificate is trusted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    /// Empty if the subject has none.
    pub common_name: String,
    /// The common name of the CA.
    pub issuer: String,
    /// In hexadecimal, without leading zeros.
    pub serial: String,
    /// From the subject alternative names.
    pub dns_names: Vec<String>,
    /// From the subject alternative names.
    pub ip_addresses: Vec<IpAddr>,
    /// The start of the validity.
    pub not_before: SystemTime,
    /// The end of the validity.
    pub not_after: SystemTime,
}

impl Certificate {
    /// Describes the first certificate of a PEM text.
    ///
    /// # Errors
    /// If the text has no certificate or a malformed one.
    pub fn parse(pem: &str) -> Result<Self, Error> {
        Self::parse_all(pem).map(|mut all| all.swap_remove(0))
    }

    /// Describes all certificates of a PEM text.
    ///
    /// # Errors
    /// If the text has no certificate or a malformed one.
    pub fn parse_all(pem: &str) -> Result<Vec<Self>, Error> {
        let chain = Chain::from_pem(pem.as_bytes()).map_err(|reason| Error::Unusable {
            what: "the certificate".to_owned(),
            reason,
        })?;
        Ok(chain.described)
    }

    /// Returns whether the certificate is valid for this DNS name or IP address.
    #[must_use]
    pub fn names_host(&self, host: &str) -> bool {
        if let Ok(address) = without_brackets(host).parse::<IpAddr>() {
            return self.ip_addresses.contains(&address.to_canonical());
        }
        let host = host.strip_suffix('.').unwrap_or(host);
        self.dns_names
            .iter()
            .any(|name| match name.strip_prefix("*.") {
                Some(domain) => host
                    .split_once('.')
                    .is_some_and(|(_, rest)| rest.eq_ignore_ascii_case(domain)),
                None => name.eq_ignore_ascii_case(host),
            })
    }

    /// Returns the DNS names and the IP addresses.
    #[must_use]
    pub fn hosts(&self) -> Vec<String> {
        let addresses = self.ip_addresses.iter().map(ToString::to_string);
        self.dns_names.iter().cloned().chain(addresses).collect()
    }

    /// Returns the end of a sentence about this certificate, if it is not valid at this time.
    #[must_use]
    pub fn invalidity(&self, time: SystemTime) -> Option<String> {
        if time > self.not_after {
            return Some(format!(
                "expired at {}",
                format_rfc3339_seconds(self.not_after)
            ));
        }
        let start = format_rfc3339_seconds(self.not_before);
        (time < self.not_before).then(|| format!("is not valid before {start}; check the clocks"))
    }

    fn from_der(der: &[u8]) -> Result<Self, String> {
        let (_, parsed) = x509_parser::parse_x509_certificate(der).map_err(malformed)?;
        let names = parsed.subject_alternative_name().map_err(malformed)?;
        let (mut dns_names, mut ip_addresses) = (Vec::new(), Vec::new());
        for name in names.iter().flat_map(|names| &names.value.general_names) {
            match name {
                GeneralName::DNSName(name) => dns_names.push((*name).to_owned()),
                GeneralName::IPAddress(bytes) => ip_addresses.extend(ip_address(bytes)),
                _ => {}
            }
        }
        Ok(Self {
            common_name: common_name(parsed.subject()),
            issuer: common_name(parsed.issuer()),
            serial: format!("{:x}", parsed.serial),
            dns_names,
            ip_addresses,
            not_before: system_time(parsed.validity.not_before),
            not_after: system_time(parsed.validity.not_after),
        })
    }
}

impl fmt::Display for Certificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [name, serial, issuer] = [&self.common_name, &self.serial, &self.issuer]
            .map(|text| text[..text.floor_char_boundary(PRINTED_NAME_BYTES_MAX)].escape_debug());
        write!(
            f,
            "certificate '{name}' (serial {serial}, issued by '{issuer}')"
        )
    }
}

/// One or more certificates, each with its description.
#[derive(Debug)]
pub(crate) struct Chain {
    pub(crate) encoded: Vec<CertificateDer<'static>>,
    pub(crate) described: Vec<Certificate>,
}

impl Chain {
    pub(crate) fn from_pem(pem: &[u8]) -> Result<Self, String> {
        let pem = raftery_fs::Text::decode(pem).text;
        let encoded: Result<_, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
        // The parser's message may quote a line of a key.
        Self::new(encoded.map_err(|_| "the PEM text is malformed or incomplete")?)
    }

    pub(crate) fn new(encoded: Vec<CertificateDer<'static>>) -> Result<Self, String> {
        if encoded.is_empty() {
            return Err("no certificate in PEM format found".to_owned());
        }
        let described = encoded.iter().map(|der| Certificate::from_der(der));
        Ok(Self {
            described: described.collect::<Result<_, _>>()?,
            encoded,
        })
    }

    /// Returns whether one of the certificates claims to be issued by `ca`.
    pub(crate) fn names_issuer(&self, ca: &Certificate) -> bool {
        let mut links = self.described.iter();
        links.any(|link| link.issuer == ca.common_name)
    }
}

/// URLs put IPv6 addresses in brackets.
pub(crate) fn without_brackets(host: &str) -> &str {
    host.trim_matches(['[', ']'])
}

fn malformed(error: impl fmt::Display) -> String {
    format!("malformed certificate: {error}")
}

/// Returns the last common name, as Go's library does.
fn common_name(name: &X509Name<'_>) -> String {
    let last = name.iter_common_name().last();
    last.and_then(|name| name.as_str().ok())
        .unwrap_or_default()
        .to_owned()
}

fn ip_address(bytes: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    let address = v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from));
    Some(address.ok()?.to_canonical())
}

fn system_time(time: ASN1Time) -> SystemTime {
    let seconds = time.timestamp().clamp(0, UNIX_SECONDS_MAX);
    SystemTime::UNIX_EPOCH + Duration::from_secs(seconds.unsigned_abs())
}
