//! The certificates of `--auto-tls` and `--peer-auto-tls`. They are stored where etcd stores them, since
//! clients may use the file as their CA.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use raftery_config::{NodeConfig, host_of};
use raftery_tls::{Error, Identity, Issued, Profile, Tls, Usage, valid_for};
use tracing::{info, warn};

use super::private_file;

const CERTIFICATE_FILE: &str = "cert.pem";
const KEY_FILE: &str = "key.pem";

pub(super) struct SelfSigned {
    tls: Tls,
    dir: PathBuf,
    common_name: String,
    hosts: Vec<String>,
    lifetime: Duration,
}

impl SelfSigned {
    /// Lets `tls` use the stored certificate of the port, if there is one.
    pub(super) fn load(port: &str, tls: Tls, lifetime: Duration, node: &NodeConfig) -> Self {
        let dir = node.data_dir.join("fixtures").join(port);
        private_file::restore(&tls, &dir.join(CERTIFICATE_FILE), &dir.join(KEY_FILE));
        Self {
            tls,
            dir,
            common_name: node.name.clone(),
            hosts: hosts(node),
            lifetime,
        }
    }

    /// Creates a key and a certificate, and uses them even if they can't be stored.
    pub(super) fn renew(&self) -> Result<(), Error> {
        let issued = Issued::self_signed(&Profile {
            common_name: self.common_name.clone(),
            hosts: self.hosts.clone(),
            usage: Usage::Both,
            validity: valid_for(self.lifetime),
        })?;
        self.tls.set_identity(Identity::from(&issued))?;
        let stored = private_file::replace(&self.dir.join(KEY_FILE), &issued.key).and_then(|()| {
            private_file::replace(&self.dir.join(CERTIFICATE_FILE), &issued.certificate)
        });
        let dir = self.dir.display();
        match stored {
            Ok(()) => info!(%dir, "created a self-signed certificate"),
            Err(error) => {
                warn!(%dir, %error, "cannot store the self-signed certificate; the next start creates another");
            }
        }
        Ok(())
    }
}

/// Returns the hosts under which clients and peers reach the node.
fn hosts(node: &NodeConfig) -> Vec<String> {
    let listened = [
        &node.listen_client_urls,
        &node.listen_client_http_urls,
        &node.listen_metrics_urls,
        &node.listen_peer_urls,
    ];
    let listened = listened.into_iter().flatten().map(ToString::to_string);
    let advertised = node
        .advertise_client_urls
        .iter()
        .chain(&node.initial_advertise_peer_urls);
    let urls = listened.chain(advertised.cloned());
    let hosts: BTreeSet<_> = urls
        .filter_map(|url| host_of(&url).map(str::to_owned))
        // The name of a socket's file may have characters that a certificate can't hold.
        .filter(|host| host.is_ascii())
        .collect();
    hosts.into_iter().collect()
}
