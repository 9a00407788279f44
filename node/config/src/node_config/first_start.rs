//! Checks the settings that count only while the node has no data. They often go stale later, when
//! members are added, renamed or moved.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, ToSocketAddrs};

use super::NodeConfig;
use crate::cluster_start::ClusterStart;
use crate::error::ConfigError;
use crate::url::{has_tls, socket_of, split_url};

/// Returns the addresses of a host.
type Lookup<'a> = &'a dyn Fn(&str) -> io::Result<Vec<IpAddr>>;

/// Refuses a name that would break the lists and the commands in which it is printed. Names that a cluster has
/// stored already are not checked.
pub fn check_new_name(name: &str) -> Result<(), ConfigError> {
    let is_unsafe = |c: char| c.is_control() || c.is_whitespace() || "=,'\"\\$`".contains(c);
    match name.contains(is_unsafe) {
        true => Err(ConfigError::NewName(name.to_owned())),
        false => Ok(()),
    }
}

impl NodeConfig {
    /// Returns the first reason why a node without data must not start. Blocks while it looks up host
    /// names, which it does only if two spellings of this node's peer URLs differ.
    pub fn check_first_start(&self) -> Result<(), ConfigError> {
        self.check_first_start_with(&system_lookup)
    }

    /// Returns those of `urls` that this node advertises to its peers. If none has the same text, this looks
    /// up their hosts, which blocks.
    #[must_use]
    pub fn own_peer_urls<'a>(&self, urls: &'a [String]) -> Vec<&'a String> {
        let advertised = &self.initial_advertise_peer_urls;
        if urls.iter().any(|url| advertised.contains(url)) {
            return urls.iter().filter(|url| advertised.contains(url)).collect();
        }
        let mut addresses =
            |host: &str| system_lookup(host.trim_matches(['[', ']'])).unwrap_or_default();
        let is_own = |url: &&String| {
            advertised
                .iter()
                .any(|own| is_same(url, own, &mut addresses))
        };
        urls.iter().filter(is_own).collect()
    }

    pub(super) fn check_first_start_with(&self, lookup: Lookup<'_>) -> Result<(), ConfigError> {
        if !self.harmful_overrides.is_empty() {
            return Err(ConfigError::Overrides(self.harmful_overrides.clone()));
        }
        let ClusterStart::Static {
            initial_cluster, ..
        } = &self.start
        else {
            return Ok(());
        };
        check_urls_are_unique(initial_cluster)?;
        let Some(listed) = initial_cluster.get(&self.name) else {
            return Err(ConfigError::NotInInitialCluster {
                name: self.name.clone(),
                known: initial_cluster.keys().cloned().collect(),
            });
        };
        // If the other members had other URLs for this node, they couldn't reach it.
        let advertised = &self.initial_advertise_peer_urls;
        let mut failed_lookup = None;
        let mut addresses = |host: &str| {
            lookup(host.trim_matches(['[', ']'])).unwrap_or_else(|error| {
                failed_lookup = Some(format!("{host}: {error}"));
                Vec::new()
            })
        };
        let mut covers = |all: &[String], wanted: &[String]| {
            let mut missing = wanted.iter().filter(|url| !all.contains(url));
            missing.all(|url| all.iter().any(|other| is_same(url, other, &mut addresses)))
        };
        if covers(listed, advertised) && covers(advertised, listed) {
            return Ok(());
        }
        Err(ConfigError::PeerUrlsDiffer {
            name: self.name.clone(),
            advertised: advertised.clone(),
            listed: listed.clone(),
            failed_lookup,
        })
    }
}

fn system_lookup(host: &str) -> io::Result<Vec<IpAddr>> {
    let addresses = (host, 0).to_socket_addrs()?;
    Ok(addresses.map(|address| address.ip()).collect())
}

fn check_urls_are_unique(members: &BTreeMap<String, Vec<String>>) -> Result<(), ConfigError> {
    let mut owners: BTreeMap<&str, &str> = BTreeMap::new();
    for (name, urls) in members {
        for url in urls {
            if let Some(first) = owners.insert(url, name) {
                return Err(ConfigError::PeerUrlTwice {
                    url: url.clone(),
                    first: first.to_owned(),
                    second: name.clone(),
                });
            }
        }
    }
    Ok(())
}

/// As in etcd, two URLs are the same if their hosts have an address in common.
fn is_same(a: &str, b: &str, addresses: &mut impl FnMut(&str) -> Vec<IpAddr>) -> bool {
    if socket_of(a).is_some() {
        return (socket_of(a), has_tls(a)) == (socket_of(b), has_tls(b));
    }
    let (Ok((scheme_a, a, port_a)), Ok((scheme_b, b, port_b))) = (split_url(a), split_url(b))
    else {
        return false;
    };
    if (scheme_a, port_a) != (scheme_b, port_b) {
        return false;
    }
    a.eq_ignore_ascii_case(b) || {
        let (a, b) = (addresses(a), addresses(b));
        a.iter().any(|address| b.contains(address))
    }
}
