//! Steady load, steady size: keys that last, beside keys that come and go under new names.

use std::collections::BTreeMap;

use bytes::Bytes;
use raftery_fs::{Fs, MemFs};

use crate::testing::{OPTIONS, TestStore, dir};
use crate::*;

const LASTING_KEYS: usize = 40;

/// A store under the load, and the keys that it must have.
struct Churn {
    store: TestStore,
    keys: BTreeMap<Bytes, Bytes>,
    rounds: usize,
}

impl Churn {
    fn new() -> Self {
        let (store, keys) = (TestStore::new(), BTreeMap::new());
        let mut churn = Self {
            store,
            keys,
            rounds: 0,
        };
        for number in 0..LASTING_KEYS {
            churn.put(format!("lasting/{number:02}"), 300);
        }
        churn
    }

    fn put(&mut self, key: String, value_bytes: usize) {
        let (key, value) = (Bytes::from(key), Bytes::from(vec![b'v'; value_bytes]));
        self.keys.insert(key.clone(), value.clone());
        let op = PutOp {
            key,
            value,
            ..PutOp::default()
        };
        self.store.apply(&WriteOp::Put(op)).unwrap();
    }

    fn delete(&mut self, key: String) {
        let key = Bytes::from(key);
        self.keys.remove(&key);
        let (range, prev_kv) = (KeyRange::Key(key), false);
        let op = WriteOp::DeleteRange(DeleteRangeOp { range, prev_kv });
        self.store.apply(&op).unwrap();
    }

    /// Creates keys and deletes those of the last round. Then compacts everything.
    fn round(&mut self) {
        self.rounds += 1;
        for number in 0..8 {
            self.put(format!("passing/{:060}/{number}", self.rounds), 5);
            self.delete(format!("passing/{:060}/{number}", self.rounds - 1));
        }
        let revision = self.store.revision();
        self.store.apply(&WriteOp::Compact { revision }).unwrap();
        self.store.checkpoint();
    }

    /// Runs at most `count` rewrites. Returns true if nothing is left to do.
    fn rewrite(&mut self, count: usize, next: NextRewrite) -> bool {
        while self.store.store.sweep() {}
        for _ in 0..count {
            let Some(mut rewrite) = next(&mut self.store.store) else {
                return true;
            };
            while self.store.step(&mut rewrite) {}
        }
        false
    }

    /// Cuts the power, and checks that no key is lost or has come back.
    fn crash(&mut self, random: &mut fastrand::Rng) {
        self.store.crash(random);
        self.store.check_invariants();
        let all = RangeOp::new(KeyRange::From(Bytes::from_static(b"\0")));
        let found = self.store.range(&all).unwrap().kvs.into_iter();
        let found: BTreeMap<_, _> = found.map(|kv| (kv.key, kv.value)).collect();
        assert!(found == self.keys, "other keys after round {}", self.rounds);
    }

    /// Returns a store in which a dead put of the oldest segment pins the tombstones of many rounds.
    fn bloated() -> Self {
        let mut churn = Self::new();
        churn.delete("lasting/00".to_owned());
        for _ in 0..200 {
            churn.round();
        }
        // Rewrite all segments but the oldest.
        let others: NextRewrite = |store| {
            let run = store.choose_worthwhile_segments()?;
            (run.start > 0).then(|| store.next_rewrite()).flatten()
        };
        assert!(churn.rewrite(usize::MAX, others));
        assert!(churn.store.check_space_bound().is_err());
        churn
    }
}

type NextRewrite = fn(&mut Store<MemFs>) -> Option<Rewrite<MemFs>>;

#[test]
fn files_stay_bounded_and_no_deleted_key_comes_back() {
    for seed in 0..8 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut churn = Churn::new();
        for _ in 0..150 {
            let lasting = format!("lasting/{:02}", random.usize(..LASTING_KEYS));
            match random.u8(..20) {
                0 => churn.delete(lasting),
                1..3 => churn.put(lasting, 300),
                _ => {}
            }
            churn.round();
            if churn.rewrite(random.usize(..8), Store::next_rewrite) {
                churn.store.check_space_bound().unwrap();
            }
            if random.u8(..4) == 0 {
                churn.crash(&mut random);
            }
        }
        assert!(churn.rewrite(100, Store::next_rewrite), "seed {seed}");
        churn.store.check_space_bound().unwrap();
    }
}

#[test]
fn a_hot_key_in_the_oldest_segment_holds_nothing_up() {
    let mut churn = Churn::bloated();
    let before = churn.store.disk_bytes();
    // Each round leaves a new dead put among the lasting keys, and allows only a few rewrites.
    for number in 1..LASTING_KEYS {
        churn.put(format!("lasting/{number:02}"), 300);
        churn.round();
        churn.rewrite(4, Store::next_rewrite);
    }
    assert!(churn.store.disk_bytes() < before / 3);
}

#[test]
fn a_bloated_store_shrinks_on_a_full_disk() {
    let mut churn = Churn::bloated();
    let mut random = fastrand::Rng::with_seed(1);
    churn.crash(&mut random);
    let fs = churn.store.fs.clone();
    fs.set_capacity(Some(fs.used() + 2 * OPTIONS.segment_bytes));
    assert!(churn.rewrite(1_000, Store::next_rewrite_for_space));
    churn.store.check_space_bound().unwrap();
    assert!(fs.free_bytes(dir()).unwrap() > 20 * OPTIONS.segment_bytes);
    churn.crash(&mut random);
}
