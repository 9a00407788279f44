//! The CAs of a cluster of processes, and the certificates of those who call it.

use std::path::Path;

use anyhow::Result;
use raftery_config::OPERATOR_COMMON_NAME;
pub use raftery_rig::certificates::{Ca, Credentials, LIFETIME, profile, replace_file};
use raftery_tls::Usage;

const USER_COMMON_NAME: &str = "user";

/// Two CAs, as the operator creates them. A member's peer and server certificates have the member's
/// name as their common name: `pki.peer.credentials("m1")` returns the files of m1's peer port.
pub struct Pki {
    /// Signs peers, admin ports and the operator.
    pub peer: Ca,
    /// Signs client ports and clients.
    pub client: Ca,
}

impl Pki {
    pub fn new(directory: &Path) -> Result<Self> {
        let pki = Self {
            peer: Ca::new(directory, "peer-ca")?,
            client: Ca::new(directory, "client-ca")?,
        };
        pki.issue_to_callers()?;
        Ok(pki)
    }

    /// Writes new certificates for the user and the operator.
    pub fn issue_to_callers(&self) -> Result<()> {
        self.client
            .issue(&profile(USER_COMMON_NAME, &[], Usage::Client))?;
        self.peer
            .issue(&profile(OPERATOR_COMMON_NAME, &[], Usage::Client))?;
        Ok(())
    }

    /// The files that open the client and metrics ports.
    #[must_use]
    pub fn user(&self) -> Credentials {
        self.client.credentials(USER_COMMON_NAME)
    }

    /// The files that open the admin port.
    #[must_use]
    pub fn operator(&self) -> Credentials {
        self.peer.credentials(OPERATOR_COMMON_NAME)
    }
}
