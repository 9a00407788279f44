//! Decides from which addresses the holder of a certificate may connect.

use std::net::IpAddr;

use futures::stream::{FuturesUnordered, StreamExt};
use tokio::sync::watch;

use crate::certificate::Certificate;
use crate::resolver::Resolver;

/// Compares the addresses of callers with their certificates.
pub(crate) struct Callers {
    /// The hosts of the members of this port's cluster.
    pub(crate) member_hosts: watch::Sender<Vec<String>>,
    addresses: Resolver<IpAddr>,
    names: Resolver<String>,
}

impl Callers {
    pub(crate) fn new() -> Self {
        Self {
            member_hosts: watch::Sender::default(),
            addresses: Resolver::system(),
            names: Resolver::reverse(),
        }
    }

    /// Returns whether the holder of the certificate may connect from this address.
    pub(crate) async fn allows(&self, certificate: &Certificate, address: IpAddr) -> bool {
        let (wildcards, names): (Vec<_>, Vec<_>) =
            (certificate.dns_names.iter()).partition(|name| name.starts_with("*."));
        let has_wildcard = !wildcards.is_empty();
        let is_named = |host: &String| certificate.names_host(host);
        // Members share a wildcard certificate, and a pod has no reverse name until its Service lists it.
        if certificate.hosts().is_empty()
            || certificate.ip_addresses.contains(&address)
            || (has_wildcard && self.member_hosts.borrow().iter().any(is_named))
        {
            return true;
        }
        let mut lookups = FuturesUnordered::new();
        for name in names {
            lookups.push(self.addresses.has_address(name, address));
        }
        while let Some(found) = lookups.next().await {
            if found {
                return true;
            }
        }
        // The caller may be a member in another domain, of which this member has not learned yet.
        has_wildcard && self.names.finds(&address.to_string(), is_named).await
    }
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;

    #[tokio::test]
    async fn a_wildcard_must_cover_a_member_or_the_caller() {
        let callers = Callers {
            member_hosts: watch::Sender::new(vec![
                "etcd-0.etcd-headless.shop.svc.cluster.local".to_owned(),
            ]),
            addresses: Resolver::new(|_| Ok(Vec::new())),
            names: Resolver::new(|_| Ok(vec!["etcd-3.zone-b.example.".to_owned()])),
        };
        for (name, expected) in [
            ("*.etcd-headless.shop.svc.cluster.local", true),
            ("*.zone-b.example", true),
            ("*.etcd-headless.other.svc.cluster.local", false),
            ("*.shop.svc.cluster.local", false),
            ("etcd-0.etcd-headless.shop.svc.cluster.local", false),
            ("etcd-3.zone-b.example", false),
        ] {
            let certificate = Certificate {
                common_name: String::new(),
                issuer: String::new(),
                serial: String::new(),
                dns_names: vec![name.to_owned()],
                ip_addresses: Vec::new(),
                not_before: SystemTime::UNIX_EPOCH,
                not_after: SystemTime::UNIX_EPOCH,
            };
            let is_allowed = callers.allows(&certificate, [127, 0, 0, 2].into()).await;
            assert_eq!(is_allowed, expected, "{name}");
        }
    }

    #[tokio::test]
    async fn the_system_names_the_loopback_address() {
        let is_local = |name: &String| name.starts_with("localhost");
        assert!(Resolver::reverse().finds("127.0.0.1", is_local).await);
    }
}
