//! Compares the peak of the allocated memory with the size before and after each kind of large work.
#![expect(clippy::unwrap_used, reason = "a panic is how a test fails")]

use bytes::Bytes;
use raftery_fs::RealFs;
use raftery_store::{
    AppliedId, DeleteRangeOp, ExportVisit, KeyRange, PutOp, RewriteNeeds, Store, StoreOptions,
    WriteOp,
};
use tempfile::TempDir;

const KEYS: u64 = 100_000;
const TRANSIENT_BYTES_MAX: u64 = 16 * KEYS + (2 << 20);
const LEASE: i64 = 7;
const OPTIONS: StoreOptions = StoreOptions {
    segment_bytes: 64 * KEYS,
    live_percent_min: 100,
    buffered_bytes_max: 1 << 20,
    relocations_max: 1024,
};

fn bounded<T>(what: &str, work: impl FnOnce() -> T) -> T {
    let mut result = None;
    let memory = allocation_counter::measure(|| result = Some(work()));
    let kept = memory.bytes_current;
    let transient = memory.bytes_max - kept.max(0).unsigned_abs();
    println!("{what}: keeps {kept} bytes, and needs {transient} more at its peak");
    assert!(transient <= TRANSIENT_BYTES_MAX, "{what}");
    result.unwrap()
}

fn check_peak(what: &str, bytes_max: u64, work: impl FnOnce()) {
    let peak = allocation_counter::measure(work).bytes_max;
    println!("{what}: needs {peak} bytes in total");
    assert!(peak <= bytes_max, "{what}");
}

fn next(store: &Store<RealFs>) -> AppliedId {
    let index = store.applied().index + 1;
    AppliedId { term: 1, index }
}

fn apply(store: &mut Store<RealFs>, op: &WriteOp) {
    store.apply(next(store), op).unwrap().unwrap();
}

fn filled(keys: u64, lease: i64) -> (TempDir, Store<RealFs>) {
    let dir = tempfile::tempdir().unwrap();
    let mut store = Store::create(RealFs, dir.path(), OPTIONS, Bytes::new()).unwrap();
    store.add_lease(LEASE);
    for number in 0..keys {
        let put = PutOp {
            key: format!("/jobs/{:018}", number * 7_919 % keys).into(),
            lease,
            ..PutOp::default()
        };
        apply(&mut store, &WriteOp::Put(put));
    }
    checkpoint(&mut store);
    (dir, store)
}

fn checkpoint(store: &mut Store<RealFs>) {
    let done = store.checkpoint(Bytes::new()).unwrap().run().unwrap();
    store.on_checkpointed(done);
}

fn hash(store: &Store<RealFs>) -> u32 {
    let mut scope = store.hash_kv(0).unwrap();
    let mut visits = std::iter::repeat_with(|| store.visit_keys(&mut scope).unwrap());
    let mut hasher = visits.find_map(|it| it).unwrap();
    let mut steps = std::iter::repeat_with(|| hasher.step().unwrap());
    steps.find_map(|it| it).unwrap().hash
}

#[test]
fn a_large_delete_and_its_aftermath_need_little_memory() {
    let (dir, mut store) = filled(KEYS, 0);
    let delete = WriteOp::DeleteRange(DeleteRangeOp {
        range: KeyRange::From("/".into()),
        prev_kv: false,
    });
    // One batch of tombstones is encoded at a time.
    let estimate = store.memory_for_deleting(KEYS) + (1 << 20);
    check_peak("delete", estimate, || apply(&mut store, &delete));
    let unflushed = bounded("flush", || {
        let unflushed = hash(&store);
        store.flush().unwrap();
        unflushed
    });
    drop(store);
    let open = || {
        Store::open(RealFs, dir.path(), OPTIONS, 0)
            .unwrap()
            .unwrap()
            .0
    };
    let mut store = bounded("start", open);
    assert_eq!(store.live_keys(), 0);
    assert_eq!(bounded("hash", || hash(&store)), unflushed);
    let mut scan = store.next_scrub(None).unwrap();
    bounded("scrub", || while scan.step().unwrap().is_some() {});
    // This keeps the tombstones, so the rewrites copy them all.
    let revision = store.revision();
    bounded("compaction", || {
        apply(&mut store, &WriteOp::Compact { revision });
        while store.sweep() {}
    });
    checkpoint(&mut store);
    let (disk_bytes, expected) = (store.disk_bytes(), store.hash().unwrap());
    bounded("rewrites", || {
        while let Some(mut rewrite) = store.next_rewrite() {
            while let Some(needs) = rewrite.step().unwrap() {
                match needs {
                    RewriteNeeds::CheckLiveness => store.check_liveness(&mut rewrite),
                    RewriteNeeds::ApplyRewrite => store.apply_rewrite(&mut rewrite).unwrap(),
                }
            }
        }
    });
    assert!(store.disk_bytes() < disk_bytes / 2);
    drop(store);
    assert_eq!(bounded("second start", open).hash().unwrap(), expected);
}

#[test]
fn a_large_expiry_and_its_snapshot_need_little_memory() {
    let (_dir, mut store) = filled(KEYS, LEASE);
    let before = store.index_memory().bytes;
    check_peak("expiry", 1 << 20, || {
        let at = next(&store);
        Store::revoke_leases(&mut store, at, &[LEASE], Some(b"meta")).unwrap();
        store.flush().unwrap();
    });
    assert!(store.index_memory().bytes < before);
    let expected = store.hash().unwrap();
    bounded("snapshot", || {
        let snapshot = store.snapshot(Bytes::new()).unwrap();
        let mut receiver = store.receive_snapshot(snapshot.size(), 0).unwrap();
        while receiver.received() < snapshot.size() {
            let chunk = snapshot.read_chunk(receiver.received(), 256 << 10);
            receiver.write(&chunk.unwrap()).unwrap();
            receiver = receiver.outline_whole_files().unwrap();
        }
        let received = receiver.finish_without_index().unwrap();
        store.install(received).unwrap().1.remove().unwrap();
    });
    assert_eq!((store.live_keys(), store.hash().unwrap()), (0, expected));
}

#[test]
fn a_hash_and_an_export_need_three_bytes_per_key() {
    let (_dir, mut store) = filled(KEYS, 0);
    let revision = store.revision();
    apply(&mut store, &WriteOp::Compact { revision });
    check_peak("hash", 3 * KEYS, || {
        let mut scope = store.hash_kv(0).unwrap();
        while store.visit_keys(&mut scope).unwrap().is_none() {}
    });
    check_peak("export", 3 * KEYS, || {
        let mut scope = store.export();
        while let ExportVisit::More(rest) = store.visit_for_export(scope) {
            scope = rest;
        }
    });
}

#[test]
fn meta_bytes_make_a_checkpoint_due_within_a_segment() {
    let (_dir, mut store) = filled(0, 0);
    let meta = vec![0; 1 << 20];
    for _ in 0..4 {
        assert!(!store.wants_checkpoint());
        (store.record_applied(next(&store), Some(&meta), None)).unwrap();
    }
    assert!(store.wants_checkpoint());
    checkpoint(&mut store);
    assert!(!store.wants_checkpoint());
}
