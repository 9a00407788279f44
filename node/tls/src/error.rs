//! Errors of this crate.

use std::io;

/// Settings, certificates or keys can't be used.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file or a text has the wrong content, or can't be read.
    #[error("cannot use {what}: {reason}")]
    Unusable {
        /// The kind of content, and the file if there is one.
        what: String,
        /// The reason why the content is unusable.
        reason: String,
    },
    /// Versions or cipher suites are unknown or contradict each other.
    #[error("{0}")]
    Protocol(String),
    /// A key or a certificate can't be created.
    #[error("cannot create a certificate")]
    Issue(#[from] rcgen::Error),
}

/// A connection was not established.
#[derive(Debug, thiserror::Error)]
pub enum HandshakeError {
    /// One side does not accept the other.
    #[error("{0}")]
    Refused(String),
    /// This side does not accept a certificate of one of its own CAs. Strangers can't make these up.
    #[error("{0}")]
    Distrusted(String),
    /// The connection broke.
    #[error(transparent)]
    Broken(io::Error),
}

impl HandshakeError {
    /// Returns false if the other side has only left, as health checks of load balancers do.
    #[must_use]
    pub fn is_refusal(&self) -> bool {
        matches!(self, Self::Refused(_) | Self::Distrusted(_))
    }

    /// Returns whether TLS caused this error or one of its sources. With TLS 1.3, a client learns only
    /// from its first read that its certificate was refused.
    #[must_use]
    pub fn caused(error: &(dyn std::error::Error + 'static)) -> bool {
        std::iter::successors(Some(error), |error| error.source()).any(|error| {
            error.downcast_ref().is_some_and(Self::is_refusal)
                || error.downcast_ref().and_then(tls_cause).is_some()
        })
    }
}

impl From<io::Error> for HandshakeError {
    fn from(error: io::Error) -> Self {
        let cause = tls_cause(&error).cloned();
        cause.map_or(Self::Broken(error), Self::from)
    }
}

impl From<rustls::Error> for HandshakeError {
    fn from(error: rustls::Error) -> Self {
        Self::Refused(match error {
            rustls::Error::NoCertificatesPresented => "the client sent no certificate".to_owned(),
            rustls::Error::InvalidMessage(_) => {
                "the other side does not speak TLS; check that its URL begins with https://"
                    .to_owned()
            }
            rustls::Error::AlertReceived(alert) => {
                format!("the other side refused the handshake with the alert {alert:?}")
            }
            rustls::Error::PeerIncompatible(why) => {
                format!("no common TLS version, cipher suite or algorithm: {why:?}")
            }
            other => other.to_string(),
        })
    }
}

fn tls_cause(error: &io::Error) -> Option<&rustls::Error> {
    error.get_ref()?.downcast_ref()
}
