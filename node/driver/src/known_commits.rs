//! The committed entries that this member has heard of, but has not stored yet.
//!
//! Each answer to a ping names the last committed entry that the peer has stored. After a restart, peers also return
//! this member's own statements. Every correct leader has these entries, so the member supports no candidate without
//! them. That never delays an election, unless the volumes that had them were restored.
//!
//! If the member commits other entries in their place, acknowledged writes are lost.

use std::collections::BTreeMap;

use raftery_raft::{LogIndex, MemberId};

use crate::divergence::Stamp;

/// The highest such entry of each member that has held one.
#[derive(Debug, Default)]
pub(crate) struct KnownCommits(BTreeMap<MemberId, KnownCommit>);

#[derive(Clone, Copy, Debug)]
struct KnownCommit {
    stamp: Stamp,
    /// Whether it is evidence of a restore, which must outlast this process.
    is_evidence: bool,
    /// Whether this member has committed entries that contradict it.
    is_lost: bool,
}

impl KnownCommits {
    /// Notes that `holder` has stored this committed entry. Returns true if no higher one was known.
    pub(crate) fn insert(&mut self, holder: MemberId, stamp: Stamp) -> bool {
        let known = self.0.get(&holder);
        if known.is_some_and(|it| it.is_lost || it.stamp.at >= stamp.at) {
            return false;
        }
        let commit = KnownCommit {
            stamp,
            is_evidence: false,
            is_lost: false,
        };
        self.0.insert(holder, commit);
        true
    }

    pub(crate) fn keep_as_evidence(&mut self, holder: MemberId) {
        self.0.entry(holder).and_modify(|it| it.is_evidence = true);
    }

    pub(crate) fn forget(&mut self, holder: MemberId) {
        self.0.remove(&holder);
    }

    pub(crate) fn forget_lost(&mut self) {
        self.0.retain(|_, it| !it.is_lost);
    }

    /// Drops the entries up to `held`, which this member has stored by now, and those of removed members. Lost ones stay.
    pub(crate) fn update(
        &mut self,
        held: LogIndex,
        is_contradicted: impl Fn(&Stamp) -> bool,
        is_removed: impl Fn(MemberId) -> bool,
    ) {
        self.0.retain(|holder, it| {
            it.is_lost = it.is_lost || is_contradicted(&it.stamp);
            it.is_lost || (it.stamp.at.index > held && !is_removed(*holder))
        });
    }

    /// Returns the highest entry that is not lost, and its holder.
    pub(crate) fn highest(&self) -> Option<(MemberId, Stamp)> {
        self.select(|it| !it.is_lost).max_by_key(|(_, it)| it.at)
    }

    pub(crate) fn lost(&self) -> impl Iterator<Item = (MemberId, Stamp)> {
        self.select(|it| it.is_lost)
    }

    pub(crate) fn evidence(&self) -> impl Iterator<Item = (MemberId, Stamp)> {
        self.select(|it| it.is_evidence || it.is_lost)
    }

    fn select(&self, has: fn(&KnownCommit) -> bool) -> impl Iterator<Item = (MemberId, Stamp)> {
        let selected = self.0.iter().filter(move |(_, it)| has(it));
        selected.map(|(holder, it)| (*holder, it.stamp))
    }
}
