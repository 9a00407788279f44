//! The cluster version: a replicated number that says which kinds of log entries, peer messages and
//! scoring rules are in use. The leader raises it when every member supports a higher one.
//!
//! | version | enables |
//! |---|---|
//! | 1 to 6 | nothing that depends on the version: every peer supports version 10 |
//! | 7 | the store compresses large values |
//! | 9 | [`crate::command::Command::ChangeQuotas`] |
//! | 10 | [`crate::ImportStep::Adopt`] |
//! | 11 | members fetch damaged values from their peers, and the ledger records that; simple tokens depend on the password; a move stores the URLs of its source |
//!
//! Each member reports the highest version that it supports in its handshakes. The leader proposes a
//! higher cluster version once all members that have ever started are connected, support it, and have
//! finished their [trial period](crate::VersionPlan). The version never goes down.
//!
//! A node exits when it applies a version that it doesn't support. Peers refuse the connection of a node
//! that doesn't support the present version, or [`ClusterVersion::OLDEST_PEER`]: the first entry of an unknown kind
//! would make that node exit anyway.

use serde::{Deserialize, Serialize};

/// A cluster version: says which log entries, peer messages and scoring rules are in use.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize, derive_more::Display,
)]
#[serde(transparent)]
pub struct ClusterVersion(pub u32);

impl ClusterVersion {
    /// The version of a new cluster.
    pub const FIRST: Self = Self(1);
    /// The version in the first log of a cluster that imports. All founders must write the same one.
    pub const IMPORTS: Self = Self(3);
    /// The same if the import has users.
    pub const USERS: Self = Self(4);
    /// From this version on, the store packs large values.
    pub const PACKS: Self = Self(7);
    /// From this version on, there can be quotas by prefix.
    pub const PREFIX_QUOTAS: Self = Self(9);
    /// From this version on, imported data can bypass the log.
    pub const STAGES: Self = Self(10);
    /// Every peer must support this version, even while the cluster has a lower one.
    pub const OLDEST_PEER: Self = Self(10);
    /// From this version on, a member fetches damaged values from its peers.
    pub const REPAIRS_VALUES: Self = Self(11);
    /// From this version on, the target of a move stores the URLs of its source.
    pub const STORES_SOURCE_URLS: Self = Self(11);
    /// From this version on, the signature of a simple token depends on its user's password hash.
    pub const BINDS_TOKENS: Self = Self(11);
    /// From this version on, the ledger has the reasons of scoring rules 3.
    pub const NAMES_CAUSES: Self = Self(11);
    /// The highest version that this build supports.
    pub const HIGHEST: Self = Self(11);
}

impl Default for ClusterVersion {
    fn default() -> Self {
        Self::FIRST
    }
}
