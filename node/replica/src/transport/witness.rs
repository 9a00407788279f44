//! Lets peers prove that this member has lost committed entries.
//!
//! Each answer to a ping names the last committed entry that the member has stored, and is signed with a key in its
//! data directory. Peers keep the highest one in memory, and return it in their answers to handshakes. Nothing is written to a
//! disk for this, and a peer can't forge a claim.

use std::collections::BTreeMap;
use std::sync::Mutex;

use raftery_proto::peer::Held;
use raftery_raft::{LogIndex, MemberId};

use crate::data::identity::LocalMember;

const NOT_POISONED: &str = "no holder of the lock panics";

/// The highest entry that each peer has claimed to hold.
#[derive(Debug, Default)]
pub(crate) struct Witness(Mutex<BTreeMap<MemberId, Held>>);

impl Witness {
    pub(super) fn remember(&self, peer: MemberId, held: Held) {
        let mut peers = self.0.lock().expect(NOT_POISONED);
        let known = peers.entry(peer).or_insert(held);
        if held.index >= known.index {
            *known = held;
        }
    }

    pub(super) fn recall(&self, peer: MemberId) -> Option<Held> {
        self.0.lock().expect(NOT_POISONED).get(&peer).copied()
    }
}

/// Returns the signed statement that this process holds the entry at `index`.
pub(super) fn sign(me: &LocalMember, LogIndex(index): LogIndex) -> Held {
    let start = me.boot.id;
    Held {
        start,
        index,
        signature: me.boot_id_key.sign_held(me.lineage, start, index),
    }
}

/// Returns the index in a statement if an earlier process of this member has signed it.
pub(super) fn verify(me: &LocalMember, held: Held) -> Option<LogIndex> {
    let signature = (me.boot_id_key).sign_held(me.lineage, held.start, held.index);
    (held.start != me.boot.id && held.signature == signature).then_some(LogIndex(held.index))
}
