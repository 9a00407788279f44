//! TLS for nodes, the operator and clients. [`Tls`] accepts and opens connections, and its
//! certificates, CAs and revocation list can be replaced while it is in use. [`Authority`] issues
//! certificates.
//!
//! rustls does the cryptography, and webpki verifies chains. This crate adds etcd's checks: allowed names,
//! revocation by serial number, and the address of the client.

mod authority;
mod callers;
mod certificate;
mod channel;
mod credentials;
mod der;
mod error;
mod key;
mod path;
mod protocol;
mod reloadable;
mod resolver;
mod settings;
mod tls;
mod unsupported;
mod verifier;

#[cfg(test)]
mod forms_test;
#[cfg(test)]
mod tls_test;

pub use self::authority::{
    Authority, BACKDATING, Issued, Profile, SigningRequest, Usage, valid_for,
};
pub use self::certificate::Certificate;
pub use self::error::{Error, HandshakeError};
pub use self::protocol::Protocol;
pub use self::settings::{Identity, Settings, Source, Trust};
pub use self::tls::{Http, Status, Tls, TlsStream};
pub use self::verifier::Remote;
