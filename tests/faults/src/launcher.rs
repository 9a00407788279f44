//! Runs Raftery or etcd as processes on this machine, and bootstraps them into a cluster with etcd's flags.
//!
//! Tests and benchmarks wrap a [`Server`] in a type that adds their own clients. The functions of this module
//! take slices of such wrappers.

mod server;

use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use anyhow::Result;

use crate::proxy::NodeAddress;
pub use server::{FlagStyle, LOOPBACK, Server, TlsPorts};

/// The maximum number of attempts to start a cluster.
const START_ATTEMPTS_MAX: u32 = 3;

/// Returns the value of `--initial-cluster` for these members.
#[must_use]
pub fn initial_cluster(members: &[impl Deref<Target = Server>]) -> String {
    let entries = (members.iter()).map(|member| format!("{}={}", member.name, member.peer_url()));
    Vec::from_iter(entries).join(",")
}

/// Sets the flags with which the members bootstrap a new cluster.
pub fn bootstrap(members: &mut [impl DerefMut<Target = Server>], token: &str) {
    let list = initial_cluster(members);
    for member in members {
        member.set("initial-cluster", &list);
        member.set("initial-cluster-state", "new");
        member.set("initial-cluster-token", token);
    }
}

/// Returns what [`Network::between`](crate::proxy::Network::between) needs to put proxies between the members.
#[must_use]
pub fn node_addresses(members: &[impl Deref<Target = Server>]) -> Vec<Arc<NodeAddress>> {
    members.iter().map(|member| member.node_address()).collect()
}

/// Makes the members advertise these peer ports, which belong to proxies in front of them.
pub fn advertise(members: &mut [impl DerefMut<Target = Server>], ports: &[u16]) {
    for (member, port) in members.iter_mut().zip(ports) {
        member.advertise(*port);
    }
    let list = initial_cluster(members);
    for member in members {
        member.set("initial-cluster", &list);
    }
}

/// Repeats the first start of a cluster if another process has taken one of the chosen ports.
#[derive(Default)]
pub struct PortRetry {
    failures: u32,
}

impl PortRetry {
    /// Call this after a failed start. Returns true if the caller should start the members again. They then have
    /// no data and other ports.
    pub fn prepare(&mut self, members: &mut [impl DerefMut<Target = Server>]) -> Result<bool> {
        self.failures += 1;
        let had_conflict = members.iter().any(|member| member.had_port_conflict());
        if !had_conflict || self.failures >= START_ATTEMPTS_MAX {
            return Ok(false);
        }
        let mut changes = Vec::new();
        for member in &mut *members {
            member.wipe()?;
            changes.extend(member.choose_ports());
        }
        for member in members {
            for (_, value) in &mut member.settings {
                for (old, new) in &changes {
                    *value = value.replace(&format!(":{old}"), &format!(":{new}"));
                }
            }
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_conflict_changes_the_ports_in_all_flags() -> Result<()> {
        let directory = tempfile::tempdir()?;
        let mut members = ["m1", "m2"].map(|name| Box::new(Server::new(directory.path(), name)));
        bootstrap(&mut members, "token");
        let (mut retry, old) = (PortRetry::default(), members[1].peer_url());
        assert!(!retry.prepare(&mut members)?, "no log names a conflict");

        let log = directory.path().join("m1.log");
        std::fs::write(&log, "bind: address already in use")?;
        assert!(retry.prepare(&mut members)?);
        assert_ne!(members[1].peer_url(), old);
        let list = initial_cluster(&members);
        for member in &members {
            assert_eq!(member.flag("initial-cluster"), Some(&*list));
            assert_eq!(member.flag("listen-peer-urls"), Some(&*member.peer_url()));
            assert_eq!(
                member.flag("listen-client-urls"),
                Some(&*member.client_url())
            );
        }

        std::fs::write(&log, "bind: address already in use")?;
        assert!(!retry.prepare(&mut members)?, "this was the third attempt");
        Ok(())
    }
}
