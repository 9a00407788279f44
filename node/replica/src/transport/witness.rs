//! Lets peers prove that this member has lost committed entries.
//!
//! Each answer to a ping names the last committed entry that the member has stored, and is signed with a key in its
//! data directory. Peers return the highest one in their handshakes, and in their answers to handshakes. Nobody can forge
//! such a statement, so it counts even from a caller that a restored member has never heard of.
//!
//! Peers keep the statements in memory. They store only one after each change of the membership: a copy from before that
//! change could otherwise form a quorum of its own once they have been restarted. A new member stores the statements
//! of its first callers before it takes any entry, so it can prove the restore of a member that it has never met.

use std::collections::{BTreeMap, HashMap};

use parking_lot::Mutex;
use raftery_driver::{OwnStatement, Stamp};
use raftery_proto::peer::{self as proto, Held};
use raftery_raft::{LogIndex, MemberId};
use tokio::sync::watch;

use super::codec::{decode_stamp, encode_stamp};
use crate::data::identity::LocalMember;
use crate::data::volume_record::VolumeRecord;
use crate::shared_status::SharedStatus;

/// The most stored statements. Those of removed members stay, because their volumes can be restored too.
const STORED_MAX: usize = 32;
/// The statement in memory, and the stored one.
const RETURNED_MAX: usize = 2;

/// The highest entry that each peer has claimed to hold.
#[derive(Debug)]
pub(crate) struct Witness {
    latest: Mutex<BTreeMap<MemberId, Held>>,
    record: watch::Sender<VolumeRecord>,
    /// The contents of the record's file.
    durable: watch::Receiver<VolumeRecord>,
    /// The peer URLs of the callers that have proven a restore of this member.
    urls: Mutex<BTreeMap<MemberId, String>>,
}

impl Witness {
    pub(crate) fn new(
        record: watch::Sender<VolumeRecord>,
        durable: watch::Receiver<VolumeRecord>,
    ) -> Self {
        Self {
            latest: Mutex::default(),
            record,
            durable,
            urls: Mutex::default(),
        }
    }

    /// `membership` is the index of this member's committed membership.
    pub(super) fn remember(&self, peer: MemberId, held: Held, membership: LogIndex) {
        let mut peers = self.latest.lock();
        let known = peers.entry(peer).or_insert(held);
        if held.index >= known.index {
            *known = held;
        }
        let worth = |it: &Held| (it.index >= membership.0).then_some(it.stamp.is_some());
        self.store_if(peer.0, held, |stored| worth(&held) > stored.and_then(worth));
    }

    /// Returns the statements for a handshake.
    pub(super) fn introductions(
        &self,
        me: &LocalMember,
        shared: &SharedStatus,
    ) -> HashMap<u64, Held> {
        if shared.divergence().is_some() {
            return HashMap::new();
        }
        let stored = self.record.borrow().statements.clone();
        HashMap::from_iter(
            stored
                .into_iter()
                .chain([(me.id.0, sign(me, shared.held()))]),
        )
    }

    /// Stores a caller's result of [`Witness::introductions`], and waits until it is durable.
    pub(super) async fn adopt(&self, introductions: &HashMap<u64, Held>) {
        for (id, held) in introductions.iter().take(STORED_MAX + 1) {
            self.store_if(*id, *held, |stored| {
                stored.is_none_or(|it| it.index < held.index)
            });
        }
        let mut durable = self.durable.clone();
        // An error means that the member is stopping.
        let _ = durable.wait_for(|it| *it == *self.record.borrow()).await;
    }

    fn store_if(&self, id: u64, held: Held, replaces: impl FnOnce(Option<&Held>) -> bool) {
        self.record.send_if_modified(|record| {
            let stored = &mut record.statements;
            let is_better = replaces(stored.get(&id));
            if is_better {
                stored.insert(id, held);
            }
            if stored.len() > STORED_MAX {
                let oldest = stored.iter().min_by_key(|(_, it)| it.index);
                let oldest = oldest.map(|(id, _)| *id);
                stored.retain(|id, _| Some(*id) != oldest);
            }
            is_better
        });
    }

    /// Returns the highest statement that this process has received.
    pub(super) fn latest(&self, peer: MemberId) -> Option<Held> {
        self.latest.lock().get(&peer).copied()
    }

    /// Returns that one and the stored one. A quarantined member has none, because they are from an abandoned history.
    pub(super) fn statements(&self, peer: MemberId, shared: &SharedStatus) -> Vec<Held> {
        if shared.divergence().is_some() {
            return Vec::new();
        }
        let stored = self.record.borrow().statements.get(&peer.0).copied();
        Vec::from_iter(self.latest(peer).into_iter().chain(stored))
    }

    pub(crate) fn add_url(&self, id: MemberId, url: String) {
        self.urls.lock().insert(id, url);
    }

    pub(crate) fn url(&self, id: MemberId) -> Option<String> {
        self.urls.lock().get(&id).cloned()
    }
}

/// Returns the signed statement that this process holds an entry.
pub(super) fn sign(me: &LocalMember, held: Stamp) -> Held {
    let (start, index, stamp) = (me.boot.id, held.at.index.0, encode_stamp(held));
    Held {
        start,
        index,
        signature: me.boot_id_key.sign_held(&[me.lineage, start, index]),
        stamp: Some(stamp),
        stamp_signature: sign_stamp(me, start, stamp),
    }
}

/// Returns the contents of a statement if an earlier process of this member has signed it.
pub(super) fn verify(me: &LocalMember, held: Held, is_latest: bool) -> Option<OwnStatement> {
    let signature = (me.boot_id_key).sign_held(&[me.lineage, held.start, held.index]);
    let stamp = (held.stamp).filter(|it| sign_stamp(me, held.start, *it) == held.stamp_signature);
    (held.start != me.boot.id && held.signature == signature).then(|| OwnStatement {
        index: LogIndex(held.index),
        stamp: stamp.and_then(decode_stamp),
        is_latest,
    })
}

/// Verifies a peer's result of [`Witness::statements`].
pub(super) fn verify_all(me: &LocalMember, statements: &[Held]) -> Vec<OwnStatement> {
    let statements = statements.iter().take(RETURNED_MAX);
    Vec::from_iter(statements.filter_map(|held| verify(me, *held, false)))
}

fn sign_stamp(me: &LocalMember, start: u64, stamp: proto::Stamp) -> u64 {
    let proto::Stamp {
        term,
        index,
        mark_term,
        mark_index,
        mark_id,
    } = stamp;
    let words = [
        me.lineage, start, index, term, mark_term, mark_index, mark_id,
    ];
    me.boot_id_key.sign_held(&words)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_statement_is_stored_for_each_membership() {
        let (record, mut changes) = watch::channel(VolumeRecord::default());
        let (witness, peer) = (Witness::new(record, changes.clone()), MemberId(1));
        for (index, membership, is_stored) in [
            (5, 1, true),
            (9, 1, false),
            (9, 10, false),
            (12, 10, true),
            (20, 10, false),
        ] {
            let held = Held {
                index,
                ..Held::default()
            };
            witness.remember(peer, held, LogIndex(membership));
            assert_eq!(changes.borrow_and_update().has_changed(), is_stored);
        }
        let statements = witness.statements(peer, &SharedStatus::default());
        let indexes = Vec::from_iter(statements.iter().map(|it| it.index));
        assert_eq!(indexes, [20, 12]);
    }

    #[tokio::test]
    async fn adopted_statements_are_durable_before_a_stream_begins() {
        let (record, changes) = watch::channel(VolumeRecord::default());
        let (written, durable) = watch::channel(VolumeRecord::default());
        let witness = Witness::new(record, durable);
        let held = |index| Held {
            index,
            ..Held::default()
        };
        let first = HashMap::from([(1, held(7)), (2, held(3))]);
        let mut adoption = std::pin::pin!(witness.adopt(&first));
        assert!(futures::poll!(&mut adoption).is_pending());
        written.send_replace(changes.borrow().clone());
        adoption.await;
        witness.adopt(&HashMap::from([(1, held(5))])).await;
        let statements = witness.statements(MemberId(1), &SharedStatus::default());
        assert_eq!(statements, [held(7)]);
    }
}
