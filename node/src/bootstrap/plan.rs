//! The cluster that `--initial-cluster` and `--initial-cluster-token` describe, and the IDs that follow
//! from a set of founders.

use std::collections::{BTreeMap, BTreeSet};

use raftery_raft::MemberId;
use raftery_state::MemberRecord;
use raftery_wal::WalIdentity;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// The members that a new cluster will have. Each has a *place*: its index in the order of peer URLs.
#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub(super) token: String,
    pub(super) members: Vec<ListedMember>,
}

#[derive(Clone, Debug)]
pub(super) struct ListedMember {
    pub(super) name: String,
    pub(super) urls: Vec<String>,
}

/// For each place, the incarnation of the disk that founds the cluster there. `None` leaves the place to
/// a latecomer.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Founders(pub(super) Vec<Option<u64>>);

impl Plan {
    pub(super) fn new(token: &str, initial_cluster: &BTreeMap<String, Vec<String>>) -> Self {
        let listed = |(name, urls): (&String, &Vec<String>)| ListedMember {
            name: name.clone(),
            urls: urls.clone(),
        };
        let mut members: Vec<_> = initial_cluster.iter().map(listed).collect();
        members.sort_by_key(|member| member.urls.join(","));
        Self {
            token: token.to_owned(),
            members,
        }
    }

    pub(super) fn size(&self) -> usize {
        self.members.len()
    }

    pub(super) fn majority(&self) -> usize {
        self.size() / 2 + 1
    }

    pub(super) fn place_of(&self, name: &str) -> Option<usize> {
        self.members.iter().position(|member| member.name == name)
    }

    /// Returns a number that is equal for plans with the same token and the same URLs.
    pub(super) fn fingerprint(&self) -> u64 {
        self.derive("plan", &Founders(vec![None; self.size()]))
    }

    /// Returns true if the founders are different disks, on a majority of this plan's places.
    pub(super) fn allows(&self, founders: &Founders) -> bool {
        let disks: Vec<_> = founders.0.iter().flatten().collect();
        founders.0.len() == self.size()
            && disks.len() >= self.majority()
            && disks.len() == BTreeSet::from_iter(&disks).len()
    }

    pub(super) fn cluster_id(&self, founders: &Founders) -> u64 {
        self.derive("cluster", founders)
    }

    pub(super) fn identity(&self, founders: &Founders, place: usize) -> WalIdentity {
        let cluster_id = self.cluster_id(founders);
        let (purpose, number) = match founders.0[place] {
            Some(incarnation) => ("member", incarnation),
            None => ("latecomer", place as u64),
        };
        let member = Sha256::new()
            .chain_update(purpose)
            .chain_update(cluster_id.to_le_bytes())
            .chain_update(number.to_le_bytes());
        WalIdentity {
            cluster_id,
            lineage: self.derive("lineage", founders),
            member_id: MemberId(first_u64(&member.finalize())),
        }
    }

    /// Returns the members of the first log entry, in the order of their names.
    pub(super) fn initial_members(&self, founders: &Founders) -> Vec<(MemberId, MemberRecord)> {
        let member = |(place, listed): (usize, &ListedMember)| {
            let record = MemberRecord {
                name: listed.name.clone(),
                peer_urls: listed.urls.clone(),
                incarnation: founders.0[place],
                ..MemberRecord::default()
            };
            (self.identity(founders, place).member_id, record)
        };
        let mut members: Vec<_> = self.members.iter().enumerate().map(member).collect();
        members.sort_by(|(_, a), (_, b)| a.name.cmp(&b.name));
        members
    }

    /// Hashes the token, the URLs and the founders. If all places have a founder, earlier releases derive
    /// the same number. They can found a cluster with this release only as long as that holds.
    fn derive(&self, purpose: &str, founders: &Founders) -> u64 {
        let mut hash = Sha256::new();
        for part in [purpose, &self.token] {
            hash.update((part.len() as u64).to_le_bytes());
            hash.update(part);
        }
        for (member, incarnation) in self.members.iter().zip(&founders.0) {
            let urls = member.urls.join(",");
            hash.update((urls.len() as u64).to_le_bytes());
            hash.update(urls);
            hash.update(incarnation.unwrap_or(0).to_le_bytes());
        }
        first_u64(&hash.finalize())
    }
}

/// Returns the first eight bytes of a hash as a number that isn't 0.
fn first_u64(hash: &[u8]) -> u64 {
    let bytes = hash.iter().take(8);
    bytes
        .fold(0_u64, |n, byte| n << 8 | u64::from(*byte))
        .max(1)
}

#[cfg(test)]
impl Plan {
    /// Returns a plan with the members `m0`, `m1` and so on.
    pub(super) fn of_size(token: &str, size: usize) -> Self {
        let member = |n| (format!("m{n}"), vec![format!("http://m{n}:2380")]);
        Self::new(token, &(0..size).map(member).collect())
    }
}

#[cfg(test)]
impl Founders {
    /// Incarnation 0 leaves a place to a latecomer.
    pub(super) fn of(disks: &[u64]) -> Self {
        Self(disks.iter().map(|d| Some(*d).filter(|d| *d != 0)).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_complete_set_gives_the_ids_of_release_c1f489c() {
        let listed = [("a", "http://z:2380"), ("b", "http://y:2380")];
        let listed = listed.map(|(name, url)| (name.to_owned(), vec![url.to_owned()]));
        let plan = Plan::new("t", &listed.into());
        let founders = Founders::of(&[2, 1]);
        let identity = plan.identity(&founders, plan.place_of("a").unwrap());
        assert_eq!(identity.cluster_id, 0x1620_879e_1c05_2603);
        assert_eq!(identity.lineage, 0x0ebf_da07_c4e3_f5f5);
        assert_eq!(identity.member_id.0, 0x98f2_9a82_e2f7_c4cd);
        let (first, record) = &plan.initial_members(&founders)[0];
        assert_eq!((*first, record.incarnation), (identity.member_id, Some(1)));
    }

    #[test]
    fn another_disk_or_token_makes_another_cluster() {
        let id = |token, disks: [u64; 3]| Plan::of_size(token, 3).cluster_id(&Founders::of(&disks));
        let ids = [
            id("t", [1, 2, 3]),
            id("t", [1, 2, 4]),
            id("t", [1, 2, 0]),
            id("u", [1, 2, 3]),
        ];
        assert_eq!(BTreeSet::from(ids).len(), ids.len());
    }

    #[test]
    fn each_latecomer_has_an_id_and_no_disk() {
        let members = Plan::of_size("t", 5).initial_members(&Founders::of(&[0, 0, 1, 2, 3]));
        let ids: BTreeSet<_> = members.iter().map(|(id, _)| id).collect();
        assert_eq!(ids.len(), 5);
        let disks: Vec<_> = members.iter().map(|(_, m)| m.incarnation).collect();
        assert_eq!(disks, [None, None, Some(1), Some(2), Some(3)]);
    }

    #[test]
    fn founders_are_a_majority_of_different_disks() {
        let allows = |disks: &[u64]| Plan::of_size("t", 3).allows(&Founders::of(disks));
        assert!(allows(&[1, 0, 3]) && allows(&[1, 2, 3]));
        assert!(!allows(&[1, 0, 0]) && !allows(&[1, 1, 0]) && !allows(&[1, 2]));
    }
}
