//! The cluster version: a replicated number that says which kinds of log entries, peer messages and
//! scoring rules are in use. The leader raises it when every member supports a higher one.
//!
//! | version | enables |
//! |---|---|
//! | 1 | everything that has no higher version |
//! | 2 | [`crate::command::Command::RestartLeases`] |
//! | 3 | [`crate::command::Command::Import`], [`crate::command::Command::EndLineage`] |
//! | 4 | [`crate::command::Command::Auth`], commands with a login, users in imports |
//! | 5 | [`crate::ImportStep::Move`] |
//! | 6 | an idle leader writes the lease clock and the ledger less often |
//! | 7 | the store packs large values, and followers read and write in one round trip |
//! | 8 | [`crate::command::Command::MarkLeadership`], [`crate::command::Command::GrantExit`] |
//! | 9 | [`crate::command::Command::ChangeQuotas`] |
//! | 10 | [`crate::ImportStep::Adopt`] |
//! | 11 | members fetch damaged values from their peers, and the ledger records that; simple tokens depend on the password; a move stores the URLs of its source |
//!
//! Each member reports the highest version that it supports in its handshakes. The leader proposes a
//! higher cluster version once all members that have ever started are connected, support it, and have
//! finished their [trial period](crate::VersionPlan). The version never goes down.
//!
//! A node exits when it applies a version that it doesn't support. Peers refuse the connection of a node
//! that doesn't support the present version: the first entry of an unknown kind would make that node
//! exit anyway.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A cluster version: says which log entries, peer messages and scoring rules are in use.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ClusterVersion(pub u32);

impl ClusterVersion {
    /// The version of a new cluster.
    pub const FIRST: Self = Self(1);
    /// From this version on, leases have their whole time again after an outage.
    pub const RESTARTS_LEASES: Self = Self(2);
    /// From this version on, data can be imported, a revision raised, and a lineage ended.
    pub const IMPORTS: Self = Self(3);
    /// From this version on, there can be users and roles.
    pub const USERS: Self = Self(4);
    /// From this version on, a running cluster can be moved into a new one.
    pub const MOVES: Self = Self(5);
    /// From this version on, an idle leader may write nothing for ten seconds. Earlier builds would take that for
    /// an outage, and would tell the remaining time of a lease from an old value of the lease clock.
    pub const IDLES: Self = Self(6);
    /// From this version on, the store packs large values.
    pub const PACKS: Self = Self(7);
    /// From this version on, a follower's question confirms its leader, and a follower may commit first.
    pub const TRUSTS_FOLLOWERS: Self = Self(7);
    /// From this version on, each leader marks its term with a random number.
    pub const MARKS_LEADERSHIPS: Self = Self(8);
    /// From this version on, the log decides whether a member with a damaged store may exit.
    pub const GRANTS_EXITS: Self = Self(8);
    /// From this version on, there can be quotas by prefix.
    pub const PREFIX_QUOTAS: Self = Self(9);
    /// From this version on, imported data can bypass the log.
    pub const STAGES: Self = Self(10);
    /// From this version on, a member fetches damaged values from its peers.
    pub const REPAIRS_VALUES: Self = Self(11);
    /// From this version on, the target of a move stores the URLs of its source.
    pub const STORES_SOURCE_URLS: Self = Self(11);
    /// From this version on, the signature of a simple token depends on its user's password hash.
    pub const BINDS_TOKENS: Self = Self(11);
    /// The highest version that this build supports.
    pub const HIGHEST: Self = Self(11);
}

impl Default for ClusterVersion {
    fn default() -> Self {
        Self::FIRST
    }
}

impl fmt::Display for ClusterVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
