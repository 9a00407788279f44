//! Compares the index's account of its memory with the allocator's. This is a binary of its own, because counting
//! slows down every allocation.
#![expect(clippy::unwrap_used, reason = "a panic is how a test fails")]

use std::path::Path;

use bytes::Bytes;
use raftery_fs::MemFs;
use raftery_store::{
    AppliedId, DeleteRangeOp, KeyRange, PutOp, RangeOp, Store, StoreOptions, WriteOp,
};

const KEYS: u32 = 10_000;
/// The store's buffers, and chunks of the index that are partly used.
const FIXED_BYTES: u64 = 48 << 10;
const OPTIONS: StoreOptions = StoreOptions {
    segment_bytes: 1 << 20,
    live_percent_min: 50,
    buffered_bytes_max: 4 << 10,
    relocations_max: 100,
};

struct Fixture {
    fs: MemFs,
    store: Store<MemFs>,
    key_bytes: usize,
    is_ascending: bool,
}

impl Fixture {
    fn new(key_bytes: usize) -> Self {
        let fs = MemFs::new(1);
        let store = Store::create(fs.clone(), Path::new("/store"), OPTIONS, Bytes::new()).unwrap();
        Self {
            fs,
            store,
            key_bytes,
            is_ascending: false,
        }
    }

    fn key(&self, number: u32) -> Bytes {
        let factor = if self.is_ascending { 1 } else { 2_654_435_761 };
        let mut key = vec![0; self.key_bytes];
        key[..4].copy_from_slice(&number.wrapping_mul(factor).to_be_bytes());
        key.into()
    }

    fn apply(&mut self, op: &WriteOp) {
        let index = self.store.applied().index + 1;
        self.store
            .apply(AppliedId { term: 1, index }, op)
            .unwrap()
            .unwrap();
        // This keeps the buffer of the log small.
        self.store.flush().unwrap();
    }

    fn put(&mut self, number: u32, lease: i64) {
        let key = self.key(number);
        self.apply(&WriteOp::Put(PutOp {
            key,
            lease,
            ..PutOp::default()
        }));
    }

    fn delete(&mut self, range: KeyRange) {
        self.apply(&WriteOp::DeleteRange(DeleteRangeOp {
            range,
            prev_kv: false,
        }));
    }

    fn with_puts(mut self, keys: u32, revisions: u32) -> Self {
        (0..keys * revisions).for_each(|number| self.put(number % keys, 0));
        self
    }

    /// Leaves every fifth key, so that no chunk of the index loses all its keys.
    fn with_tombstones(self) -> Self {
        let mut this = self.with_puts(KEYS, 1);
        for number in (0..KEYS).filter(|number| number % 5 != 0) {
            this.delete(KeyRange::Key(this.key(number)));
        }
        this
    }

    fn with_leases(mut self, leases: u32) -> Self {
        for number in 0..KEYS {
            let lease = i64::from(1 + number % leases);
            self.store.add_lease(lease);
            self.put(number, lease);
        }
        self
    }

    fn compact(&mut self, revision: i64) {
        self.apply(&WriteOp::Compact { revision });
        assert!(self.store.is_sweep_pending());
        while self.store.sweep() {}
        assert!(!self.store.is_sweep_pending());
    }

    /// Compares the store, and then the same store after a restart.
    fn compare(mut self, shape: &str) {
        self.store.on_synced(self.store.sync_point().run().unwrap());
        compare(self.store, shape);
        let opened = Store::open(self.fs.clone(), Path::new("/store"), OPTIONS, 0);
        compare(opened.unwrap().unwrap().0, &format!("{shape}, reopened"));
    }
}

/// The counter sees the requested sizes, to which the size classes add up to a quarter.
fn compare(store: Store<MemFs>, shape: &str) {
    let counted = store.index_memory().bytes;
    let freed = allocation_counter::measure(|| drop(store))
        .bytes_current
        .unsigned_abs();
    println!("{shape}: counted {counted} bytes, allocated {freed}");
    assert!(freed <= counted + FIXED_BYTES, "{shape}");
    assert!(counted <= freed + freed / 8 + FIXED_BYTES, "{shape}");
}

#[test]
fn the_account_matches_the_allocator() {
    let ascending = Fixture {
        is_ascending: true,
        ..Fixture::new(16)
    };
    ascending.with_puts(KEYS, 1).compare("ascending keys");
    Fixture::new(16).with_puts(KEYS, 1).compare("short keys");
    Fixture::new(1_000).with_puts(1_000, 1).compare("long keys");
    Fixture::new(16)
        .with_puts(3_000, 3)
        .compare("three revisions");
    Fixture::new(16)
        .with_puts(20, 700)
        .compare("many revisions");
    Fixture::new(16).with_tombstones().compare("tombstones");
    let mut emptied = Fixture::new(16).with_puts(KEYS, 1);
    emptied.delete(KeyRange::From(Bytes::from_static(&[0])));
    emptied.compare("groups of tombstones");
    Fixture::new(16).with_leases(KEYS).compare("many leases");
    Fixture::new(16).with_leases(3).compare("large leases");
}

#[test]
fn compactions_free_the_predicted_memory() {
    for (shape, mut fixture) in [
        ("swept tombstones", Fixture::new(48).with_tombstones()),
        ("swept revisions", Fixture::new(48).with_puts(1_000, 20)),
    ] {
        let before = fixture.store.index_memory();
        assert!(before.live_bytes < before.bytes / 5, "{shape}: {before:?}");
        let half = (before.bytes - before.live_bytes) / 2;
        fixture.compact(fixture.store.revision_that_frees_memory(half));
        let freed = before.bytes - fixture.store.index_memory().bytes;
        assert!(
            freed.abs_diff(half) < half / 5,
            "{shape}: {freed} of {half}"
        );
        fixture.compact(fixture.store.revision_that_frees_memory(u64::MAX));
        let left = fixture.store.index_memory().bytes;
        assert!(
            left.abs_diff(before.live_bytes) < FIXED_BYTES,
            "{shape}: {left} of {before:?}"
        );
        fixture.compare(shape);
    }
}

#[test]
fn a_delete_is_freed_by_compacting_a_later_revision() {
    let mut fixture = Fixture::new(16).with_puts(KEYS, 1);
    let full = fixture.store.index_memory().bytes;
    fixture.delete(KeyRange::From(Bytes::from_static(&[0])));
    assert!(fixture.store.index_memory().bytes <= full + 12 * u64::from(KEYS));
    fixture.compact(fixture.store.revision());
    let kept = fixture.store.index_memory();
    // A grouped tombstone takes 16 bytes less than the change of the put that was compacted.
    let least = full - 16 * u64::from(KEYS);
    assert!(kept.bytes >= least && kept.live_bytes == 0, "{kept:?}");
    fixture.put(0, 0);
    fixture.compact(fixture.store.revision_that_frees_memory(1));
    assert!(fixture.store.index_memory().bytes < full / 10);
}

/// The unit tests use tiny nodes.
#[test]
fn a_tree_with_full_size_nodes_counts_correctly() {
    let mut fixture = Fixture::new(16).with_tombstones();
    let halfway = fixture.store.revision() - i64::from(KEYS / 2 * 4 / 5);
    fixture.compact(halfway);
    fixture.store.check_invariants();
    for (revision, deleted_below) in [(halfway, KEYS / 2), (0, KEYS)] {
        let live = (0..KEYS).filter(|number| number % 5 == 0 || *number >= deleted_below);
        let keys: Vec<_> = live.map(|number| fixture.key(number)).collect();
        for number in 0..40 {
            let (start, end) = (fixture.key(number), fixture.key(KEYS - number));
            let op = RangeOp {
                revision,
                limit: 2,
                ..RangeOp::new(KeyRange::Span { start, end })
            };
            let expected = keys.iter().filter(|key| op.range.contains(key)).count();
            assert_eq!(fixture.store.range(&op).unwrap().count, expected as i64);
        }
    }
}
