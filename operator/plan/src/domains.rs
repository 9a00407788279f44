//! Failure domains: the Kubernetes nodes and zones whose loss takes several voters at once.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Where a pod runs, or could run.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Place {
    /// Name of the Kubernetes node.
    pub node: String,
    /// `None` if the node has no zone, or if the cluster is not meant to span zones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
}

/// A kind of failure domain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Domain {
    /// A Kubernetes node.
    Node,
    /// The Kubernetes nodes with the same label `topology.kubernetes.io/zone`.
    Zone,
}

impl Domain {
    /// Both kinds, the smaller one first.
    pub const ALL: [Self; 2] = [Self::Node, Self::Zone];

    /// Returns the name of the domain that contains a place.
    pub fn of(self, place: &Place) -> Option<&str> {
        match self {
            Self::Node => Some(&place.node),
            Self::Zone => place.zone.as_deref(),
        }
    }

    /// Returns how many of the places each domain contains.
    pub fn count<'a>(
        self,
        places: impl IntoIterator<Item = &'a Place>,
    ) -> BTreeMap<&'a str, usize> {
        let mut counts = BTreeMap::new();
        for name in places.into_iter().filter_map(|place| self.of(place)) {
            *counts.entry(name).or_default() += 1;
        }
        counts
    }

    /// Returns how many voters of a cluster of this size may share a domain. That is as many as the
    /// quorum can spare, but at least one.
    pub fn voters_max(size: usize) -> usize {
        (size.saturating_sub(1) / 2).max(1)
    }

    /// Returns how many voters must move so that no domain has too many.
    pub(crate) fn excess<'a>(
        self,
        places: impl IntoIterator<Item = &'a Place>,
        size: usize,
    ) -> usize {
        let counts = self.count(places).into_values();
        counts
            .map(|count| count.saturating_sub(Self::voters_max(size)))
            .sum()
    }
}
