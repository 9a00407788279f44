//! The certificate of one side of a connection, and its rules for accepting the other side.

use std::path::PathBuf;

use crate::protocol::Protocol;

/// The settings of one port, or of a client.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// The own certificate. Without one, no connection is accepted.
    pub identity: Option<Identity>,
    /// The certificate for outgoing connections, if it is not `identity`.
    pub client_identity: Option<Identity>,
    /// The CAs that sign the other side.
    pub trust: Trust,
    /// Revocation lists, as PEM or DER. As in etcd, only their serial numbers count.
    pub revocation_list: Option<PathBuf>,
    /// Clients must present a trusted certificate. The following fields need this.
    pub requires_client_certificate: bool,
    /// If not empty, a client's certificate must have one of these common names.
    pub allowed_common_names: Vec<String>,
    /// If not empty, a client's certificate must be valid for one of these hosts.
    pub allowed_hostnames: Vec<String>,
    /// A client must connect from a host that its certificate names, so that a stolen key is useless
    /// elsewhere. A certificate is exempt if it has no hosts, or if it has a wildcard and names a member's host.
    pub verifies_client_address: bool,
    /// Clients are not offered HTTP/2.
    pub accepts_only_http1: bool,
    /// Versions and cipher suites.
    pub protocol: Protocol,
}

/// A certificate and its key. Both may be in the same file.
#[derive(Clone, Debug)]
pub struct Identity {
    /// The certificate, followed by its intermediate CAs.
    pub certificate: Source,
    /// An unencrypted RSA, ECDSA or Ed25519 key.
    pub key: Source,
}

/// Whose certificates are accepted.
#[derive(Clone, Debug, Default)]
pub enum Trust {
    /// Those signed by a CA of the operating system.
    #[default]
    System,
    /// Those signed by one of these CAs.
    Authorities(Source),
    /// All. The connection is encrypted, but the other side is unknown.
    Anyone,
}

/// Where PEM text comes from.
#[derive(Clone, derive_more::Debug)]
pub enum Source {
    /// A file, which is read again at each reload.
    #[debug("{_0:?}")]
    File(PathBuf),
    /// The text itself.
    // The text may be a key.
    #[debug("PEM text")]
    Pem(String),
}
