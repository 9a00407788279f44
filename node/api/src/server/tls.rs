//! The certificates of a node's ports: loads them, and keeps them up to date.

mod expiry;
mod issued;
mod port;
mod private_file;
mod self_signed;

use std::sync::Arc;
use std::time::Duration;

use raftery_config::{ClusterStart, NodeConfig, PortTlsConfig, host_of};
use raftery_replica::handle::Handle;
use raftery_tls::Protocol;

pub(crate) use self::issued::{InstallError, IssuedCertificate};
pub use self::port::PortTls;

/// How often the files are read. Connections never cause a read, so clients can't load the disk.
const RELOAD_PERIOD: Duration = Duration::from_secs(1);
const UNTRUSTED: &str = "untrusted peer certificate";

/// The TLS of all ports. Ports without TLS are `None`.
#[derive(Clone, Default)]
pub struct NodeTls {
    /// Also for the ports for HTTP clients and metrics.
    pub client: Option<Arc<PortTls>>,
    /// Also for connections to other members.
    pub peer: Option<Arc<PortTls>>,
    /// Accepts only the operator.
    pub admin: Option<Arc<PortTls>>,
}

impl NodeTls {
    /// Reads the configured files, and the certificates in the data directory.
    ///
    /// # Errors
    /// If a configured file, version or cipher suite can't be used. The data directory causes no errors.
    pub fn load(config: &NodeConfig) -> Result<Self, raftery_tls::Error> {
        let tls = &config.tls;
        let (min, max) = (tls.min_version.as_deref(), tls.max_version.as_deref());
        let protocol = Protocol::new(min, max, &tls.cipher_suites)?;
        let load = |name, port: &Option<PortTlsConfig>| {
            let load = |port| PortTls::load(name, port, protocol.clone(), config).map(Arc::new);
            port.as_ref().map(load).transpose()
        };
        let peer = load("peer", &tls.peer)?;
        if let Some(port) = &peer {
            port.tls.set_member_hosts(member_hosts(config, Vec::new()));
        }
        Ok(Self {
            client: load("client", &tls.client)?,
            peer,
            admin: load("admin", &tls.admin)?,
        })
    }

    /// Follows the changes of the files until the future is dropped. Files are read on another thread.
    pub async fn reload_regularly(self) {
        if self.ports().next().is_none() {
            return;
        }
        loop {
            let node = self.clone();
            // This fails only if the runtime shuts down, or after a panic, which has been printed.
            let _ =
                tokio::task::spawn_blocking(move || node.ports().for_each(PortTls::reload)).await;
            tokio::time::sleep(RELOAD_PERIOD).await;
        }
    }

    /// Tells the other members how long the certificate for clients is valid, until the future is dropped.
    pub async fn announce_regularly(self, handle: Handle) {
        let Some(port) = self.client else {
            return;
        };
        loop {
            handle.announce_client_certificate(port.valid_until_unix_ms());
            tokio::time::sleep(RELOAD_PERIOD).await;
        }
    }

    /// Tells the peer port the hosts of the members, and warns if they would refuse its certificate, until the future is
    /// dropped.
    pub async fn follow_members(self, handle: Handle) {
        let Some(port) = self.peer else {
            return;
        };
        let (mut checked, mut was_trusted) = (None, false);
        loop {
            let (status, outgoing) = (port.tls.status(), port.tls.outgoing_certificate());
            let has_certificate = status.certificate.is_some();
            let files = Some((status.certificate, outgoing, status.authorities));
            if has_certificate && checked != files {
                checked = files;
                match port.tls.distrust_of_own() {
                    None => {
                        was_trusted = true;
                        handle.view().withdraw_notice(UNTRUSTED);
                    }
                    Some(why) if was_trusted => handle
                        .view()
                        .raise_notice(UNTRUSTED, describe_distrust(&why)),
                    // Each member may have a CA of its own, and trust only those of the others.
                    Some(_) => {}
                }
            }
            let members = handle.members().await.into_values();
            let urls = members.flat_map(|it| it.peer_urls).collect();
            port.tls
                .set_member_hosts(member_hosts(handle.config(), urls));
            tokio::time::sleep(RELOAD_PERIOD).await;
        }
    }

    pub(crate) fn ports(&self) -> impl Iterator<Item = &PortTls> {
        [&self.client, &self.peer, &self.admin]
            .into_iter()
            .filter_map(Option::as_deref)
    }

    /// Checks that the client and peer ports have certificates, and that no other member would serve clients better.
    ///
    /// Open connections outlive a certificate, and those of all members often expire together. So an invalid one counts
    /// only on the client port, and only if `is_valid_elsewhere`. If peers can't connect, other checks fail.
    pub(crate) fn check_ready(&self, is_valid_elsewhere: bool) -> Result<(), String> {
        for (port, must_be_valid) in [(&self.client, is_valid_elsewhere), (&self.peer, false)] {
            if let Some(port) = port
                && (must_be_valid || port.tls.status().certificate.is_none())
            {
                port.check_certificate()?;
            }
        }
        Ok(())
    }
}

fn describe_distrust(why: &str) -> String {
    format!(
        "Its own {why}. Open connections still work, but members with the same CAs refuse new ones. Restart no member. \
         Install a peer certificate from the cluster's CA, or add the new CA on all members."
    )
}

/// Returns the hosts of the recorded peer URLs, and of those in the settings.
fn member_hosts(config: &NodeConfig, mut urls: Vec<String>) -> Vec<String> {
    urls.extend_from_slice(&config.initial_advertise_peer_urls);
    if let ClusterStart::Static {
        initial_cluster, ..
    } = &config.start
    {
        urls.extend(initial_cluster.values().flatten().cloned());
    }
    Vec::from_iter(urls.iter().filter_map(|url| Some(host_of(url)?.to_owned())))
}

#[cfg(test)]
mod tls_test;
