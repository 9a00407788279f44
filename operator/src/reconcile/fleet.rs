//! The state that the controllers of all namespaces share while this replica leads.

use kube::runtime::reflector::Store;

use super::slots::Slots;
use crate::kubernetes::{Pace, WatchedCluster};
use crate::observe::{Platform, SupplyReader};

/// Each term as the leader begins with a new one, because another replica may have given out slots.
#[derive(Default)]
pub(crate) struct Fleet {
    pub(super) slots: Slots,
    pub(super) platform: Platform,
    pub(super) supply: SupplyReader,
    clusters: Vec<Store<WatchedCluster>>,
}

impl Fleet {
    /// Takes the RaftClusters of each watched namespace. `None` stands for all namespaces.
    pub(crate) fn new(
        scopes: impl IntoIterator<Item = (Option<String>, Store<WatchedCluster>)>,
    ) -> Self {
        let (namespaces, clusters) = scopes.into_iter().unzip();
        Self {
            slots: Slots::new(namespaces),
            platform: Platform::default(),
            supply: SupplyReader::default(),
            clusters,
        }
    }

    pub(super) fn pace(&self) -> Pace {
        Pace::of(self.clusters.iter().map(Store::len).sum())
    }
}
