//! The cases of `costs`.

use clap::ValueEnum;

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum CostCase {
    /// Every method with 300,000 keys
    Keys,
    /// Every method with 300,000 deleted keys
    Tombstones,
    /// Every method after 100,000 writes to five keys
    Revisions,
    /// Every method with 50,000 idle watchers
    Watchers,
    /// Every method with 50,000 leases
    Leases,
    /// Every method with a user who has 1,500 roles
    Roles,
    /// Every method with 1,500 idle connections
    Connections,
    /// List a million keys in pages during writes; also with etcd
    Pages,
    /// Resume 2,000 quiet watchers after a million other writes; also with etcd
    Resume,
    /// Take a free lock after no and after 100,000 earlier holders; also with etcd
    Lock,
}

impl CostCase {
    pub(crate) fn runs_etcd(self) -> bool {
        matches!(self, Self::Pages | Self::Resume | Self::Lock)
    }

    /// Returns the two sizes that are compared.
    pub(crate) fn sizes(self, larger: Option<u32>) -> [u32; 2] {
        let larger = larger.unwrap_or(match self {
            Self::Roles | Self::Connections => 1_500,
            Self::Watchers | Self::Leases => 50_000,
            Self::Revisions | Self::Lock => 100_000,
            Self::Keys | Self::Tombstones => 300_000,
            Self::Pages | Self::Resume => 1_000_000,
        });
        [if self == Self::Lock { 0 } else { larger / 10 }, larger]
    }
}
