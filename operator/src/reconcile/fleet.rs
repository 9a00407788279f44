//! The state that the controllers of all namespaces share while this replica leads.

use std::collections::{HashMap, HashSet};
use std::sync::{Mutex, PoisonError};

use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt;
use kube::runtime::reflector::Store;

use super::slots::Slots;
use crate::kubernetes::{Pace, WatchedCluster};
use crate::observe::{Platform, SupplyReader};

/// One cluster among this many may move a member at a time.
const CLUSTERS_PER_MOVE: usize = 20;
/// The cache shows a move in the status of its cluster within this time.
const CACHE_DELAY: SignedDuration = SignedDuration::from_secs(30);
/// A cluster that is paused or broken during a move must not hold up the others for ever.
const MOVE_TIME_MAX: SignedDuration = SignedDuration::from_hours(1);

/// Each term as the leader begins with a new one, because another replica may have given out slots.
#[derive(Default)]
pub(crate) struct Fleet {
    pub(super) slots: Slots,
    pub(super) platform: Platform,
    pub(super) supply: SupplyReader,
    clusters: Vec<Store<WatchedCluster>>,
    /// When clusters were last allowed to begin a move, by UID.
    admitted_moves: Mutex<HashMap<String, Timestamp>>,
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
            admitted_moves: Mutex::default(),
        }
    }

    /// Returns whether this cluster may begin a move that restores its spread, and if so counts it.
    pub(super) fn admit_move(&self, uid: &str, now: Timestamp) -> bool {
        let mut admitted = (self.admitted_moves.lock()).unwrap_or_else(PoisonError::into_inner);
        admitted.retain(|_, at| now.duration_since(*at) < CACHE_DELAY);
        let clusters = Vec::from_iter(self.clusters.iter().flat_map(Store::state));
        let stored = clusters.iter().filter_map(|cluster| {
            let status = cluster.0.as_ref().ok()?.status.as_ref()?;
            let since = status.operator.planner().spread.moving.as_ref()?.since;
            cluster
                .uid()
                .filter(|_| now.duration_since(since) < MOVE_TIME_MAX)
        });
        let mut moving: HashSet<String> = stored.chain(admitted.keys().cloned()).collect();
        moving.remove(uid);
        let is_free = moving.len() < clusters.len().div_ceil(CLUSTERS_PER_MOVE).max(1);
        if is_free {
            admitted.insert(uid.to_owned(), now);
        }
        is_free
    }

    pub(super) fn pace(&self) -> Pace {
        Pace::of(self.clusters.iter().map(Store::len).sum())
    }
}
