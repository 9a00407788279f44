//! The hash that etcd's `Maintenance.HashKV` returns for the same history.
//!
//! It shows whether members hold the same data, and whether a migrated cluster holds the same data
//! as its etcd predecessor. As in etcd 3.7 (`server/storage/mvcc/hash.go`), it is a CRC-32C of the
//! word `key`, followed by all covered writes as [`crate::etcd_writes`] reads them.
//!
//! For revision R and compact revision C, the hash covers:
//! - all writes after C, up to R
//! - of the writes up to C, those that are visible at R. If no key at all is visible at R, those
//!   that are visible at C instead: etcd treats an empty list like a missing one.
//!
//! The hash is calculated in two parts. The first part visits the index, some keys at a time, to determine
//! which writes up to C are covered. The second part reads the log, without locking the store.

use crc32c::crc32c_append;
use raftery_fs::Fs;

use crate::error::{StoreError, StoreIoError};
use crate::etcd_writes::{ChosenWrites, EtcdWrites};
use crate::history::RecordRef;
use crate::index::KEYS_PER_VISIT_MAX;
use crate::key::Key;
use crate::revision_set::RevisionSet;
use crate::store::Store;

/// How often the visit of the index may start again because of a compaction or a snapshot.
const RESTARTS_MAX: u32 = 100;

/// The hash of all keys and their history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KvHash {
    /// The hash.
    pub hash: u32,
    /// The newest revision that the hash covers.
    pub revision: i64,
    /// The compact revision, at which the covered history starts; −1 before the first compaction.
    pub compact_revision: i64,
    /// The newest revision when the calculation started.
    pub current_revision: i64,
}

/// The first part of the calculation: determines which writes the hash covers.
#[derive(Debug)]
pub struct KvHashScope {
    /// The requested revision; 0 for the newest.
    requested: i64,
    restarts_left: u32,
    epoch: u64,
    /// The result of the calculation. Its hash is 0 until the second part.
    answer: KvHash,
    /// The last visited key.
    after: Option<Key>,
    /// Writes up to the compact revision that are visible at the hash's revision.
    visible: RevisionSet,
    /// Writes that are visible at the compact revision, but not at the hash's revision. They are
    /// needed only if no key is visible at the hash's revision, and are discarded once one is
    /// found.
    visible_when_compacted: RevisionSet,
    has_visible_key: bool,
    /// Number of covered writes after the compact revision.
    recent: usize,
}

/// The second part of the calculation: reads the log as it was at the end of the first part.
pub struct KvHasher<F: Fs> {
    writes: EtcdWrites<F>,
    answer: KvHash,
}

impl<F: Fs> Store<F> {
    /// Starts to calculate the hash of all keys and their history up to `revision`; 0 for the
    /// newest.
    ///
    /// ```text
    /// let mut scope = store.read().hash_kv(revision)?;
    /// let mut hasher = loop {
    ///     if let Some(hasher) = store.read().visit_keys(&mut scope)? { break hasher; }
    /// };
    /// let hash = loop {
    ///     if let Some(hash) = hasher.step()? { break hash; }
    /// };
    /// ```
    ///
    /// # Errors
    /// [`StoreError::Compacted`] below the compact revision; [`StoreError::FutureRevision`] above
    /// the newest revision.
    pub fn hash_kv(&self, revision: i64) -> Result<KvHashScope, StoreError> {
        let (current_revision, compact_revision) = (self.revision(), self.compact_revision());
        if revision > 0 {
            self.check_readable(revision, current_revision)?;
        }
        Ok(KvHashScope {
            requested: revision,
            restarts_left: RESTARTS_MAX,
            epoch: self.log.epoch,
            answer: KvHash {
                hash: 0,
                revision: if revision == 0 {
                    current_revision
                } else {
                    revision
                },
                compact_revision,
                current_revision,
            },
            after: None,
            visible: RevisionSet::default(),
            visible_when_compacted: RevisionSet::default(),
            has_visible_key: false,
            recent: 0,
        })
    }

    /// Visits the next keys. Returns the second part of the calculation once all keys were visited.
    /// Starts again if a compaction or a snapshot may have removed covered writes.
    ///
    /// # Errors
    /// [`StoreError::Compacted`] if the revision was compacted in the meantime, or after too many
    /// restarts.
    pub fn visit_keys(&self, scope: &mut KvHashScope) -> Result<Option<KvHasher<F>>, StoreError> {
        let compact_revision = self.compact_revision();
        if (scope.epoch, scope.answer.compact_revision) != (self.log.epoch, compact_revision) {
            let restarts_left = scope.restarts_left.checked_sub(1);
            let restarts_left = restarts_left.ok_or(StoreError::Compacted {
                requested: scope.answer.revision,
                compact_revision,
            })?;
            *scope = KvHashScope {
                restarts_left,
                ..self.hash_kv(scope.requested)?
            };
        }
        for (count, (key, history)) in (1..).zip(self.index.keys_after(scope.after.as_ref())) {
            scope.add_key(history.writes());
            if count == KEYS_PER_VISIT_MAX {
                scope.after = Some(key.clone());
                return Ok(None);
            }
        }
        let compacted = std::mem::take(if scope.has_visible_key {
            &mut scope.visible
        } else {
            &mut scope.visible_when_compacted
        });
        let writes = self.etcd_writes(ChosenWrites {
            compact_revision,
            revision: scope.answer.revision,
            recent: scope.recent,
            compacted,
        });
        let answer = KvHash {
            hash: crc32c_append(0, b"key"),
            ..scope.answer
        };
        Ok(Some(KvHasher { writes, answer }))
    }
}

impl KvHashScope {
    /// Adds the writes of one key, which are given oldest first.
    fn add_key(&mut self, writes: &[RecordRef]) {
        let up_to = |revision| writes.partition_point(|write| write.revision().main <= revision);
        let newest = |count: usize| {
            let write = writes.get(count.checked_sub(1)?)?;
            (!write.is_tombstone()).then(|| write.revision())
        };
        let KvHash {
            revision,
            compact_revision,
            ..
        } = self.answer;
        let all = up_to(revision);
        let compacted = up_to(compact_revision.min(revision));
        self.recent += all - compacted;
        if newest(all).is_some() && !self.has_visible_key {
            self.has_visible_key = true;
            self.visible_when_compacted = RevisionSet::default();
        }
        if let Some(write) = newest(compacted) {
            if all == compacted {
                self.visible.insert(write);
            } else if !self.has_visible_key {
                self.visible_when_compacted.insert(write);
            }
        }
    }
}

impl<F: Fs> KvHasher<F> {
    /// Reads and hashes the next part of the log. Returns the hash once everything was read.
    ///
    /// # Errors
    /// If the log can't be read, or if a write is missing that the index refers to.
    pub fn step(&mut self) -> Result<Option<KvHash>, StoreIoError> {
        let hash = &mut self.answer.hash;
        let add =
            |key: &[u8], value: &[u8]| *hash = crc32c_append(crc32c_append(*hash, key), value);
        Ok((!self.writes.step(add)?).then_some(self.answer))
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::etcd_writes::encode_etcd_write;
    use crate::record::{Namespace, Put, Record, Revision};
    use crate::testing::TestStore;
    use crate::{DeleteRangeOp, KeyRange, PutOp, TxnOp, TxnRequestOp, WriteOp};

    fn put(key: &str, value: &str) -> PutOp {
        PutOp {
            key: Bytes::copy_from_slice(key.as_bytes()),
            value: Bytes::copy_from_slice(value.as_bytes()),
            ..PutOp::default()
        }
    }

    fn delete(key: &str, end: &str) -> DeleteRangeOp {
        let [key, end] = [key, end].map(|bytes| Bytes::copy_from_slice(bytes.as_bytes()));
        DeleteRangeOp {
            range: KeyRange::from_etcd(key, end),
            prev_kv: false,
        }
    }

    fn apply(store: &mut TestStore, op: &WriteOp) {
        store.apply(op).unwrap();
    }

    /// Returns the hash, its compact revision and its revision.
    fn hash(store: &TestStore, revision: i64) -> (u32, i64, i64) {
        let hash = store.hash_kv(revision).unwrap();
        (hash.hash, hash.compact_revision, hash.revision)
    }

    /// The expected hashes are from etcd 3.7.3 after the same requests, without its cache of
    /// hashes.
    #[test]
    fn hashes_equal_those_of_etcd() {
        let mut store = TestStore::new();
        let compact =
            |store: &mut TestStore, revision| apply(store, &WriteOp::Compact { revision });
        assert_eq!(hash(&store, 0), (1_084_519_789, -1, 1));
        apply(&mut store, &WriteOp::Put(put("a", "1")));
        apply(&mut store, &WriteOp::Put(put("b", "")));
        apply(&mut store, &WriteOp::Put(put("a", "2")));
        apply(&mut store, &WriteOp::DeleteRange(delete("b", "")));
        let success = vec![
            TxnRequestOp::Put(put("c", "1")),
            TxnRequestOp::Put(put("b", "2")),
            TxnRequestOp::DeleteRange(delete("a", "")),
            TxnRequestOp::Put(put("d", "1")),
        ];
        let txn = TxnOp {
            success,
            ..TxnOp::default()
        };
        apply(&mut store, &WriteOp::Txn(txn));
        assert_eq!(hash(&store, 0), (2_930_958_341, -1, 6));
        assert_eq!(hash(&store, 1), (1_084_519_789, -1, 1));
        assert_eq!(hash(&store, 4), (1_543_627_925, -1, 4));
        assert_eq!(hash(&store, 5), (1_817_197_504, -1, 5));
        assert_eq!(hash(&store, -3), (1_084_519_789, -1, -3));
        let future = StoreError::FutureRevision {
            requested: 7,
            current_revision: 6,
        };
        assert_eq!(store.hash_kv(7), Err(future));

        // The compact revision is the revision of a tombstone.
        compact(&mut store, 5);
        assert_eq!(hash(&store, 0), (4_181_625_082, 5, 6));
        assert_eq!(hash(&store, 5), (1_336_054_247, 5, 5));
        let compacted = StoreError::Compacted {
            requested: 4,
            compact_revision: 5,
        };
        assert_eq!(store.hash_kv(4), Err(compacted));
        apply(&mut store, &WriteOp::Put(put("b", "3")));
        assert_eq!(hash(&store, 0), (1_387_677_719, 5, 7));
        apply(&mut store, &WriteOp::DeleteRange(delete("b", "d")));
        assert_eq!(hash(&store, 0), (1_455_260_681, 5, 8));
        compact(&mut store, 8);
        assert_eq!(hash(&store, 0), (3_307_688_545, 8, 8));
        apply(&mut store, &WriteOp::Put(put("e", "1")));
        compact(&mut store, 9);
        assert_eq!(hash(&store, 0), (517_583_121, 9, 9));

        // Delete all keys.
        apply(&mut store, &WriteOp::DeleteRange(delete("\0", "\0")));
        assert_eq!(hash(&store, 0), (4_163_653_098, 9, 10));
        assert_eq!(hash(&store, 9), (517_583_121, 9, 9));
        apply(&mut store, &WriteOp::Put(put("e", "2")));
        assert_eq!(hash(&store, 0), (3_395_878_224, 9, 11));
        assert_eq!(hash(&store, 10), (4_163_653_098, 9, 10));
        apply(&mut store, &WriteOp::DeleteRange(delete("e", "")));
        compact(&mut store, 12);
        assert_eq!(hash(&store, 0), (1_084_519_789, 12, 12));
    }

    /// The history and the expected hashes are from etcd's own test `TestHashByRevValue`.
    #[test]
    fn hashes_between_compactions_equal_those_of_etcd() {
        let key = |count: i64| match (count % 142, count % 71) {
            (30, _) => "zenek",
            (_, 30) => "xavery",
            _ => {
                let names = "alice bob celine dominik eve frederica gorge";
                let place = usize::try_from(count % 7).unwrap();
                names.split(' ').nth(place).unwrap()
            }
        };
        let mut store = TestStore::new();
        let put_all = |store: &mut TestStore, from: i64, count: i64| {
            for count in from..=from + count {
                apply(store, &WriteOp::Put(put(key(count), &count.to_string())));
            }
        };
        let expected = [
            (4_082_599_214, -1, 35),
            (2_279_933_401, 35, 106),
            (3_284_231_217, 106, 177),
            (126_286_495, 177, 248),
            (900_108_730, 248, 319),
            (2_475_485_232, 319, 390),
            (1_226_296_507, 390, 461),
            (2_503_661_030, 461, 532),
            (4_155_130_747, 532, 603),
            (106_915_399, 603, 674),
            (406_914_006, 674, 745),
            (1_882_211_381, 745, 816),
            (806_177_088, 816, 887),
            (664_311_366, 887, 958),
            (1_496_914_449, 958, 1_029),
            (2_434_525_091, 1_029, 1_100),
            (3_988_652_253, 1_100, 1_171),
            (1_122_462_288, 1_171, 1_242),
            (724_436_716, 1_242, 1_883),
        ];
        for (round, expected) in (0..).zip(expected) {
            let from = round * 71;
            let (count, revision) = if round < 18 {
                (71, from + 35)
            } else {
                (1_210, from + 605)
            };
            put_all(&mut store, from, count);
            assert_eq!(hash(&store, revision), expected);
            apply(&mut store, &WriteOp::Compact { revision });
        }
    }

    #[test]
    fn a_lease_is_hashed_as_etcd_encodes_it() {
        let lease = |lease| {
            let record = Record {
                namespace: Namespace::Keys,
                key: b"k",
                revision: Revision {
                    main: 70_000,
                    sub: 1,
                },
                put: Some(Put {
                    create_revision: 300,
                    version: 5,
                    lease,
                    value: b"value",
                    plain_bytes: None,
                }),
            };
            let mut encoded = Vec::new();
            encode_etcd_write(&record, &mut encoded);
            encoded.split_off(17)
        };
        let shared = b"\x0a\x01k\x10\xac\x02\x18\xf0\xa2\x04\x20\x05\x2a\x05value";
        assert_eq!(lease(0), shared);
        let positive = [&shared[..], b"\x30\xff\xff\xff\xff\xff\xff\xff\xff\x7f"].concat();
        assert_eq!(lease(i64::MAX), positive);
        let negative = [&shared[..], b"\x30\xfe\xff\xff\xff\xff\xff\xff\xff\xff\x01"].concat();
        assert_eq!(lease(-2), negative);
    }

    /// Returns a store with more keys than are visited at a time.
    fn large() -> TestStore {
        let mut store = TestStore::new();
        for key in 0..KEYS_PER_VISIT_MAX + 10 {
            apply(&mut store, &WriteOp::Put(put(&format!("{key:05}"), "1")));
        }
        store
    }

    #[test]
    fn a_hash_covers_one_revision_while_others_write_and_compact() {
        let mut store = large();
        let expected = store.hash_kv(0).unwrap();
        let mut scope = store.store.hash_kv(0).unwrap();
        assert!(store.visit_keys(&mut scope).unwrap().is_none());
        apply(&mut store, &WriteOp::Put(put("00000", "2")));
        apply(&mut store, &WriteOp::DeleteRange(delete("05000", "\0")));
        let mut hasher = store.visit_keys(&mut scope).unwrap().unwrap();
        let revision = store.revision();
        apply(&mut store, &WriteOp::Compact { revision });
        while store.store.sweep() {}
        store.checkpoint();
        while let Some(mut rewrite) = store.store.next_rewrite() {
            while store.step(&mut rewrite) {}
        }
        let hash = loop {
            if let Some(hash) = hasher.step().unwrap() {
                break hash;
            }
        };
        assert_eq!(hash, expected);
    }

    #[test]
    fn a_hash_whose_keys_are_compacted_meanwhile_starts_again() {
        let mut store = large();
        let revision = store.revision();
        let mut newest = store.store.hash_kv(0).unwrap();
        let mut older = store.store.hash_kv(revision).unwrap();
        assert!(store.visit_keys(&mut newest).unwrap().is_none());
        assert!(store.visit_keys(&mut older).unwrap().is_none());
        apply(&mut store, &WriteOp::Put(put("00000", "2")));
        apply(
            &mut store,
            &WriteOp::Compact {
                revision: revision + 1,
            },
        );
        assert!(store.visit_keys(&mut newest).unwrap().is_none());
        let mut hasher = store.visit_keys(&mut newest).unwrap().unwrap();
        let hash = loop {
            if let Some(hash) = hasher.step().unwrap() {
                break hash;
            }
        };
        assert_eq!(hash, store.hash_kv(0).unwrap());
        let compacted = store.visit_keys(&mut older).err();
        let expected = StoreError::Compacted {
            requested: revision,
            compact_revision: revision + 1,
        };
        assert_eq!(compacted, Some(expected));
    }
}
