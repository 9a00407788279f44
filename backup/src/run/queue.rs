//! The revisions that have arrived, but aren't stored yet.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use raftery_etcd_file::Lease;

use crate::client::Cursor;
use crate::format::Revision;

/// A batch of this size is stored without waiting for the interval.
const BATCH_BYTES: usize = 8 << 20;
const BATCHES_MAX: usize = 8;

/// The contents of one `changes`.
#[derive(Clone, Debug)]
pub(super) struct Batch {
    pub(super) first: i64,
    pub(super) last: Cursor,
    pub(super) arrived_unix_ms: i64,
    /// The leases that its puts name, with their times to live once the cluster has answered.
    pub(super) leases: BTreeMap<i64, Option<i64>>,
    /// Empty while the batch takes revisions.
    pub(super) frames: Bytes,
}

#[derive(Debug)]
pub(super) struct Queue {
    batches: VecDeque<Batch>,
    /// The frames of the newest batch, while it takes revisions.
    open: Vec<u8>,
    last: i64,
}

impl Queue {
    pub(super) fn after(last: i64) -> Self {
        Self {
            batches: VecDeque::new(),
            open: Vec::new(),
            last,
        }
    }

    /// Returns the newest revision that has arrived.
    pub(super) fn last(&self) -> i64 {
        self.last
    }

    pub(super) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        let bytes: usize = self.batches.iter().map(|batch| batch.frames.len()).sum();
        self.batches.len() > BATCHES_MAX || bytes > BATCHES_MAX * BATCH_BYTES
    }

    pub(super) fn has_closed_batch(&self) -> bool {
        self.batches
            .front()
            .is_some_and(|batch| !batch.frames.is_empty())
    }

    /// Ignores revisions that have arrived before. `newest` describes the last of `revisions`.
    pub(super) fn push(&mut self, revisions: &[Revision], newest: Cursor) {
        let known = self.last;
        for revision in revisions.iter().filter(|it| it.number > known) {
            // A large revision is a batch of its own, so that it needn't be copied.
            let is_large = revision.frame.len() >= BATCH_BYTES;
            if is_large {
                self.close_batch();
            }
            if self.open.is_empty() {
                let (first, leases) = (revision.number, BTreeMap::new());
                self.batches.push_back(Batch {
                    first,
                    last: newest,
                    arrived_unix_ms: 0,
                    leases,
                    frames: Bytes::new(),
                });
            }
            self.last = revision.number;
            let batch = self.batches.back_mut().expect("open frames have a batch");
            batch.last = Cursor {
                revision: revision.number,
                digest: Some(revision.digest),
            };
            batch.arrived_unix_ms = batch.arrived_unix_ms.max(revision.arrived_unix_ms);
            for &id in &revision.leases {
                batch.leases.entry(id).or_default();
            }
            if is_large {
                batch.frames = revision.frame.clone();
            } else {
                self.open.extend_from_slice(&revision.frame);
            }
            if self.open.len() >= BATCH_BYTES {
                let bytes = self.open.len();
                self.close_batch();
                // The next batch will probably be full, too. Growing step by step would copy it.
                self.open.reserve(bytes + bytes / 64);
            }
        }
    }

    pub(super) fn close_batch(&mut self) {
        if let Some(batch) = self.batches.back_mut().filter(|_| !self.open.is_empty()) {
            batch.frames = std::mem::take(&mut self.open).into();
        }
    }

    /// Returns the oldest batch, if it is closed. It stays until [`Queue::pop`].
    pub(super) fn front(&self) -> Option<Batch> {
        self.batches
            .front()
            .filter(|batch| !batch.frames.is_empty())
            .cloned()
    }

    pub(super) fn pop(&mut self) {
        self.batches.pop_front();
    }

    pub(super) fn unknown_leases(&self) -> BTreeSet<i64> {
        let leases = self.batches.iter().flat_map(|batch| &batch.leases);
        leases
            .filter(|(_, ttl)| ttl.is_none())
            .map(|(id, _)| *id)
            .collect()
    }

    pub(super) fn learn(&mut self, leases: &[Lease]) {
        for batch in &mut self.batches {
            for lease in leases {
                if let Some(ttl) = batch.leases.get_mut(&lease.id) {
                    ttl.get_or_insert(lease.ttl_seconds);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use raftery_proto::mvccpb::{Event, KeyValue};

    use super::*;
    use crate::format::OpenRevision;

    #[test]
    fn batches_follow_each_other_and_end_with_their_own_digest() {
        let revision = |number: i64| {
            let pair = KeyValue {
                mod_revision: number,
                lease: 9,
                value: vec![0; BATCH_BYTES / 2].into(),
                ..KeyValue::default()
            };
            let mut open = OpenRevision::new(number, 0, false);
            open.push(&Event {
                kv: Some(pair),
                ..Event::default()
            });
            open.finish()
        };
        let cursor = |number| Cursor {
            revision: number,
            digest: Some(revision(number).digest),
        };
        let mut queue = Queue::after(4);
        queue.push(&[4, 5, 6, 7].map(revision), cursor(7));
        queue.learn(&[Lease {
            id: 9,
            ttl_seconds: 30,
        }]);
        let first = queue.front().unwrap();
        assert_eq!(
            (first.first, first.last, first.leases[&9]),
            (5, cursor(6), Some(30))
        );
        queue.pop();
        assert!(queue.front().is_none());
        queue.close_batch();
        assert_eq!(
            queue.front().map(|it| (it.first, it.last)),
            Some((7, cursor(7)))
        );
    }
}
