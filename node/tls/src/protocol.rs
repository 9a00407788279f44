//! TLS versions and cipher suites, by the names that etcd's flags use.

use std::sync::Arc;

use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::version::{TLS12, TLS13};
use rustls::{SupportedCipherSuite, SupportedProtocolVersion};

use crate::error::Error;

static VERSIONS: [&SupportedProtocolVersion; 2] = [&TLS12, &TLS13];

/// The versions and cipher suites that may be negotiated.
#[derive(Clone, Debug)]
pub struct Protocol {
    pub(crate) provider: Arc<CryptoProvider>,
    pub(crate) versions: &'static [&'static SupportedProtocolVersion],
}

impl Default for Protocol {
    fn default() -> Self {
        Self {
            provider: Arc::new(aws_lc_rs::default_provider()),
            versions: &VERSIONS,
        }
    }
}

impl Protocol {
    /// Limits the versions, and the cipher suites of TLS 1.2. As in etcd, those of TLS 1.3 are always
    /// enabled. Weak suites that only etcd has may be listed, but are never used.
    ///
    /// # Errors
    /// If a name is unknown, or nothing is left to negotiate.
    pub fn new(
        min: Option<&str>,
        max: Option<&str>,
        cipher_suites: &[String],
    ) -> Result<Self, Error> {
        let (min, max) = (version_index(min, 0)?, version_index(max, 1)?);
        if min > max {
            let why = "the minimum TLS version is higher than the maximum";
            return Err(Error::Protocol(why.to_owned()));
        }
        let mut provider = aws_lc_rs::default_provider();
        if !cipher_suites.is_empty() {
            retain_listed(&mut provider.cipher_suites, cipher_suites)?;
        }
        let versions = &VERSIONS[min..=max];
        if !provider
            .cipher_suites
            .iter()
            .any(|suite| versions.contains(&suite.version()))
        {
            return Err(suite_error(
                "none of the cipher suites can be used with TLS 1.2",
            ));
        }
        Ok(Self {
            provider: Arc::new(provider),
            versions,
        })
    }
}

fn version_index(name: Option<&str>, default: usize) -> Result<usize, Error> {
    match name {
        None | Some("") => Ok(default),
        Some("TLS1.2") => Ok(0),
        Some("TLS1.3") => Ok(1),
        Some(other) => Err(Error::Protocol(format!(
            "unknown TLS version {other:?}; use TLS1.2 or TLS1.3"
        ))),
    }
}

fn retain_listed(suites: &mut Vec<SupportedCipherSuite>, listed: &[String]) -> Result<(), Error> {
    let is_known = |name: &str| is_weak(name) || suites.iter().any(|suite| has_name(suite, name));
    if let Some(unknown) = listed.iter().find(|name| !is_known(name)) {
        return Err(suite_error(&format!("unknown cipher suite {unknown:?}")));
    }
    if listed.iter().all(|name| is_weak(name)) {
        return Err(suite_error("none of the cipher suites is supported"));
    }
    suites
        .retain(|suite| suite.tls13().is_some() || listed.iter().any(|name| has_name(suite, name)));
    Ok(())
}

/// Returns whether a suite lacks forward secrecy or authenticated encryption.
fn is_weak(name: &str) -> bool {
    name.starts_with("TLS_RSA_WITH_") || name.contains("_CBC_") || name.contains("_RC4_")
}

fn has_name(suite: &SupportedCipherSuite, name: &str) -> bool {
    let own = name_of(suite);
    // Go also knows the ChaCha20 suites by their names from before the standard.
    own == name || own.replace("POLY1305_SHA256", "POLY1305") == name
}

fn name_of(suite: &SupportedCipherSuite) -> String {
    suite
        .suite()
        .as_str()
        .unwrap_or_default()
        .replace("TLS13_", "TLS_")
}

fn suite_error(what: &str) -> Error {
    let names: Vec<_> = aws_lc_rs::ALL_CIPHER_SUITES.iter().map(name_of).collect();
    Error::Protocol(format!("{what}; choose from {}", names.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_for_etcd_keeps_its_strong_suites() {
        let listed = [
            "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305",
            "TLS_RSA_WITH_AES_128_GCM_SHA256",
        ];
        let protocol = Protocol::new(None, None, &listed.map(String::from)).unwrap();
        let suites = protocol.provider.cipher_suites.iter();
        let names: Vec<_> = suites
            .filter(|suite| suite.tls13().is_none())
            .map(name_of)
            .collect();
        assert_eq!(names, ["TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256"]);
    }

    #[test]
    fn settings_that_cannot_work_are_refused() {
        for (min, max, suite, expected) in [
            (
                "TLS1.1",
                "",
                "TLS_AES_128_GCM_SHA256",
                "unknown TLS version",
            ),
            ("TLS1.3", "TLS1.2", "TLS_AES_128_GCM_SHA256", "higher than"),
            ("", "TLS1.2", "TLS_AES_128_GCM_SHA256", "with TLS 1.2"),
            ("", "", "TLS_RSA_WITH_AES_128_CBC_SHA", "is supported"),
            ("", "", "AES", "unknown cipher suite"),
        ] {
            let error = Protocol::new(Some(min), Some(max), &[suite.to_owned()]).unwrap_err();
            assert!(error.to_string().contains(expected), "{error}");
        }
    }
}
