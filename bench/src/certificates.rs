//! Certificates for mutual TLS. Both systems get the same files.

use std::path::{Path, PathBuf};

use anyhow::Result;
use raftery_rig::certificates::{Ca, profile};
use raftery_tls::{Tls, Usage};
use tempfile::TempDir;

/// The certificates of members and clients. Their files are removed when this is dropped.
pub(crate) struct Certificates {
    /// Arguments with which a member requires certificates on its client and peer ports.
    pub(crate) arguments: Vec<String>,
    /// The TLS of clients.
    pub(crate) client: Tls,
    /// The same as arguments of the load generator.
    pub(crate) client_arguments: [String; 3],
    /// The same as environment variables of `raftery`.
    pub(crate) client_environment: [(String, PathBuf); 3],
    _directory: TempDir,
}

impl Certificates {
    pub(crate) fn create(parent: &Path) -> Result<Self> {
        let directory = TempDir::with_prefix_in("bench-tls-", parent)?;
        let clients = Ca::new(directory.path(), "client-ca")?;
        let peers = Ca::new(directory.path(), "peer-ca")?;
        // The HTTP gateway of etcd is a client of its own client port.
        let member = profile("member", &["127.0.0.1"], Usage::Both);
        let mut arguments = Vec::new();
        for (prefix, ca) in [("", &clients), ("peer-", &peers)] {
            let flags = ca.issue(&member)?.flags(prefix);
            arguments.extend(flags.map(|(flag, path)| format!("--{flag}={path}")));
            arguments.push(format!("--{prefix}client-cert-auth"));
        }
        let client = clients.issue(&profile("load", &[], Usage::Client))?;
        Ok(Self {
            arguments,
            client: client.tls()?,
            client_arguments: (client.flags("")).map(|(flag, path)| format!("-{flag}={path}")),
            client_environment: (client.environment())
                .map(|(name, path)| (name.to_owned(), path.to_owned())),
            _directory: directory,
        })
    }
}
