//! Rewrites: what they may drop, and what they must copy.

use std::path::Path;

use crate::common::{
    Entry, MemStore, Node, OPTIONS, State, create, delete, dir, open, put, reopen,
};
use bytes::Bytes;
use raftery_fs::{Fs, MemFs};
use raftery_store::{KeyRange, RangeOp, Rewrite, RewriteNeeds, StoreIoError, WriteOp};

fn apply(node: &mut Node, op: WriteOp) {
    node.apply(&Entry::Write(op)).unwrap();
}

/// Writes enough irrelevant entries to fill a segment.
fn fill(node: &mut Node, key: &str) {
    for _ in 0..7 {
        apply(node, put(key, vec![b'f'; 1_000]));
    }
}

fn compact(node: &mut Node) {
    let revision = node.store.revision();
    apply(node, WriteOp::Compact { revision });
}

/// Seals the newest segment and writes a manifest that lists it.
fn seal(node: &mut Node) {
    let before = node.store.disk_bytes();
    while !node.store.wants_checkpoint() {
        apply(node, put("seal", vec![b's'; 2_000]));
    }
    assert!(node.store.disk_bytes() >= before);
    node.checkpoint().unwrap();
}

fn get(store: &MemStore, key: &str) -> Option<Bytes> {
    let range = KeyRange::Key(Bytes::copy_from_slice(key.as_bytes()));
    let mut kvs = store.range(&RangeOp::new(range)).unwrap().kvs;
    kvs.pop().map(|kv| kv.value)
}

fn segments(fs: &MemFs) -> Vec<String> {
    let mut epochs = fs.list(dir()).unwrap();
    epochs.retain(|name| name != "manifest");
    let [epoch] = &epochs[..] else {
        panic!("{epochs:?}")
    };
    let mut names: Vec<String> = fs
        .list(&dir().join(epoch))
        .unwrap()
        .into_iter()
        .map(|name| name.into_string().unwrap())
        .collect();
    names.sort();
    names
}

/// Returns a node with two sealed segments. The first is live and contains an old put of `ghost`.
/// The second is mostly dead and contains the tombstone of `ghost`. Both revisions are compacted.
fn ghost(fs: &MemFs) -> Node {
    let mut node = create(fs).unwrap();
    apply(&mut node, put("ghost", "boo"));
    for key in ["a", "b", "c"] {
        apply(&mut node, put(key, vec![b'l'; 2_000]));
    }
    seal(&mut node);
    apply(&mut node, delete("ghost"));
    fill(&mut node, "dead");
    apply(&mut node, delete("dead"));
    seal(&mut node);
    fill(&mut node, "more");
    compact(&mut node);
    compact_again(&mut node);
    node.sync().unwrap();
    node
}

/// A compaction keeps tombstones at the compact revision itself, so compact a later revision.
fn compact_again(node: &mut Node) {
    apply(node, put("x", "1"));
    compact(node);
}

fn reopened(node: Node, fs: &MemFs) -> Node {
    let state = node.state();
    drop(node);
    fs.crash_losing_all();
    let node = reopen(fs);
    assert_eq!(node.state(), state);
    node
}

#[test]
fn a_tombstone_stays_while_an_older_segment_may_hold_what_it_buries() {
    let fs = MemFs::new(1);
    let mut node = ghost(&fs);
    let before = node.store.disk_bytes();
    // The first segment is live, so the second one is rewritten.
    assert!(node.rewrite().unwrap());
    assert!(segments(&fs)[0].ends_with("-0000000000000000.log"));
    assert!(node.store.disk_bytes() < before);
    let mut node = reopened(node, &fs);
    assert_eq!(get(&node.store, "ghost"), None, "the deleted key came back");
    // Now the first segment becomes dead as well. It is the oldest, so its rewrite can drop the
    // tombstone.
    for key in ["a", "b", "c"] {
        apply(&mut node, delete(key));
    }
    compact_again(&mut node);
    compact_again(&mut node);
    seal(&mut node);
    while node.rewrite().unwrap() {}
    let mut node = reopened(node, &fs);
    assert_eq!(get(&node.store, "ghost"), None);
    let all = RangeOp::new(KeyRange::From(Bytes::from_static(b"\0")));
    assert!(node.store.range(&all).unwrap().count > 0);
    // No further rewrite is worthwhile.
    seal(&mut node);
    while node.rewrite().unwrap() {}
    assert!(!node.rewrite().unwrap());
}

#[test]
fn segments_without_anything_alive_vanish() {
    let fs = MemFs::new(2);
    let mut node = create(&fs).unwrap();
    for _ in 0..12 {
        fill(&mut node, "same");
        seal(&mut node);
    }
    compact(&mut node);
    seal(&mut node);
    let before = segments(&fs).len();
    while node.rewrite().unwrap() {}
    assert!(
        before > 12 && segments(&fs).len() <= 3,
        "{:?}",
        segments(&fs)
    );
    node.store.check_invariants();
    reopened(node, &fs);
}

#[test]
fn on_a_full_disk_segments_that_are_mostly_alive_are_rewritten_until_little_is_dead() {
    let fs = MemFs::new(13);
    let mut node = create(&fs).unwrap();
    for segment in 0..6 {
        for at in 0..6 {
            apply(
                &mut node,
                put(&format!("{segment}-{at}"), vec![b'l'; 1_000]),
            );
        }
        for _ in 0..2 {
            apply(&mut node, put("dead", vec![b'd'; 1_000]));
        }
        seal(&mut node);
    }
    compact(&mut node);
    seal(&mut node);
    while node.rewrite().unwrap() {}
    let (state, before) = (node.state(), fs.used());
    fs.set_capacity(Some(before + 1_000));
    assert!(
        node.store.next_rewrite_for_space().is_none(),
        "the copy doesn't fit"
    );
    fs.set_capacity(Some(before + OPTIONS.segment_bytes + 4_000));
    let mut rewrites = 0;
    while let Some(rewrite) = node.store.next_rewrite_for_space() {
        finish(&mut node, rewrite);
        rewrites += 1;
        assert!(rewrites < 20, "rewrites never end");
    }
    assert!(fs.used() + 6 * 1_000 < before, "{} {before}", fs.used());
    assert_eq!(node.state(), state);
    reopened(node, &fs);
}

#[test]
fn small_neighbours_become_one() {
    let fs = MemFs::new(3);
    let mut node = create(&fs).unwrap();
    for segment in 0..8 {
        apply(&mut node, put(&format!("kept{segment}"), "1"));
        fill(&mut node, "dead");
        seal(&mut node);
    }
    compact(&mut node);
    seal(&mut node);
    while node.rewrite().unwrap() {}
    assert!(segments(&fs).len() <= 4, "{:?}", segments(&fs));
    let node = reopened(node, &fs);
    for segment in 0..8 {
        assert!(get(&node.store, &format!("kept{segment}")).is_some());
    }
}

/// Executes a rewrite until it needs `needs` for the `count`-th time.
fn until(node: &mut Node, needs: RewriteNeeds, mut count: u32) -> Rewrite<MemFs> {
    while node.store.sweep() {}
    let mut rewrite = node.store.next_rewrite().expect("a rewrite is worthwhile");
    loop {
        let next = rewrite.step().unwrap().expect("the rewrite isn't finished");
        if next == needs {
            count -= 1;
            if count == 0 {
                return rewrite;
            }
        }
        node.serve(&mut rewrite, next).unwrap();
    }
}

fn finish(node: &mut Node, mut rewrite: Rewrite<MemFs>) {
    while let Some(needs) = rewrite.step().unwrap() {
        node.serve(&mut rewrite, needs).unwrap();
        node.store.check_invariants();
    }
}

#[test]
fn there_is_one_rewrite_at_a_time() {
    let fs = MemFs::new(4);
    let mut node = ghost(&fs);
    assert!(
        node.store.next_rewrite().is_none(),
        "the compacted writes were not swept yet"
    );
    while node.store.sweep() {}
    let rewrite = node.store.next_rewrite().unwrap();
    assert!(node.store.next_rewrite().is_none());
    drop(rewrite);
    assert!(node.store.next_rewrite().is_some());
}

/// Returns a node with some live keys in a sealed segment that is mostly dead.
fn mostly_dead(fs: &MemFs) -> Node {
    let mut node = create(fs).unwrap();
    for at in 0..10 {
        apply(&mut node, put(&format!("key{at}"), "alive"));
    }
    fill(&mut node, "dead");
    seal(&mut node);
    compact(&mut node);
    node.sync().unwrap();
    node
}

/// Executes the first `count` steps of a rewrite, including those of the store, then drops it.
/// Returns true if it was already finished.
fn begin_and_drop(node: &mut Node, count: usize) -> bool {
    while node.store.sweep() {}
    let mut rewrite = node.store.next_rewrite().expect("a rewrite is worthwhile");
    let mut needs = None;
    for _ in 0..count {
        match needs.take() {
            Some(needs) => node.serve(&mut rewrite, needs).unwrap(),
            None => match rewrite.step().unwrap() {
                None => return true,
                some => needs = some,
            },
        }
    }
    false
}

#[test]
fn a_rewrite_that_is_dropped_after_any_step_loses_no_key() {
    for count in 0.. {
        let fs = MemFs::new(11);
        let mut node = mostly_dead(&fs);
        let is_finished = begin_and_drop(&mut node, count);
        node.store.check_invariants();
        let mut rewrites = 0;
        while node.rewrite().unwrap() {
            rewrites += 1;
            assert!(rewrites < 10, "dropped after {count}: rewrites never end");
        }
        node.store.check_invariants();
        let state = node.state();
        drop(node);
        fs.crash_losing_all();
        let found = open(&fs).unwrap_or_else(|error| panic!("dropped after {count}: {error}"));
        assert_eq!(found.unwrap().state(), state, "dropped after {count}");
        if is_finished {
            assert!(count > 10, "{count}");
            return;
        }
    }
}

#[test]
fn a_compaction_between_two_steps_brings_no_deleted_key_back() {
    let fs = MemFs::new(12);
    let mut node = create(&fs).unwrap();
    apply(&mut node, put("ghost", "boo"));
    fill(&mut node, "dead");
    seal(&mut node);
    fill(&mut node, "dead");
    compact(&mut node);
    apply(&mut node, delete("ghost"));
    seal(&mut node);
    // The first segment with the put is already copied. The second segment with the tombstone has
    // been read.
    let mut rewrite = until(&mut node, RewriteNeeds::CheckLiveness, 2);
    compact_again(&mut node);
    compact_again(&mut node);
    while node.store.sweep() {}
    node.serve(&mut rewrite, RewriteNeeds::CheckLiveness)
        .unwrap();
    finish(&mut node, rewrite);
    node.sync().unwrap();
    let node = reopened(node, &fs);
    assert_eq!(get(&node.store, "ghost"), None, "the deleted key came back");
}

#[test]
fn entries_go_on_and_records_die_while_a_rewrite_is_under_way() {
    for (needs, count) in [
        (RewriteNeeds::CheckLiveness, 1),
        (RewriteNeeds::ApplyRewrite, 1),
        (RewriteNeeds::ApplyRewrite, 2),
    ] {
        let fs = MemFs::new(5);
        let mut node = create(&fs).unwrap();
        for at in 0..5 {
            apply(&mut node, put(&format!("key{at}"), vec![b'v'; 200]));
        }
        for _ in 0..3 {
            node.apply(&Entry::Blob).unwrap();
        }
        fill(&mut node, "dead");
        seal(&mut node);
        compact(&mut node);
        let rewrite = until(&mut node, needs, count);
        // This drops the first blob and keeps the others.
        node.apply(&Entry::Blob).unwrap();
        apply(&mut node, put("key1", "new"));
        apply(&mut node, delete("key2"));
        compact_again(&mut node);
        compact_again(&mut node);
        finish(&mut node, rewrite);
        assert_eq!(get(&node.store, "key1"), Some(Bytes::from_static(b"new")));
        assert_eq!(get(&node.store, "key2"), None);
        assert_eq!(get(&node.store, "key3").unwrap().len(), 200);
        let blobs = node.state().blobs.into_iter().map(|(number, _)| number);
        assert_eq!(blobs.collect::<Vec<_>>(), [2, 3, 4]);
        node.sync().unwrap();
        reopened(node, &fs);
    }
}

#[test]
fn no_crash_brings_back_a_state_before_the_compaction_that_a_rewrite_rests_on() {
    let fs = MemFs::new(6);
    let mut node = create(&fs).unwrap();
    fill(&mut node, "dead");
    apply(&mut node, put("alive", "1"));
    seal(&mut node);
    // The compaction is applied, but neither flushed nor synced when the rewrite starts.
    compact(&mut node);
    let state = node.state();
    assert!(node.rewrite().unwrap());
    drop(node);
    fs.crash_losing_all();
    assert_eq!(reopen(&fs).state(), state);
}

#[test]
fn a_snapshot_reads_on_in_files_that_a_rewrite_removed() {
    let fs = MemFs::new(7);
    let mut node = ghost(&fs);
    let state = node.state();
    let snapshot = node.snapshot().unwrap();
    while node.rewrite().unwrap() {}
    fill(&mut node, "later");
    node.install(&snapshot).unwrap();
    assert_eq!(node.state(), state);
    node.store.check_invariants();
}

#[test]
fn a_rewrite_that_meets_damage_says_so_and_changes_nothing() {
    let fs = MemFs::new(8);
    let mut node = ghost(&fs);
    let names = segments(&fs);
    let second = dir().join("0000000000000001").join(&names[1]);
    fs.flip_bit(&second, 4_500, 3);
    let error = node.rewrite().unwrap_err();
    assert!(
        matches!(&error, StoreIoError::Damaged { path, .. } if *path == second),
        "{error}"
    );
    assert_eq!(segments(&fs)[..names.len()], names[..]);
}

#[test]
fn a_full_disk_stops_a_rewrite_and_nothing_else() {
    let fs = MemFs::new(9);
    let mut node = ghost(&fs);
    let state = node.state();
    let mut rewrite = until(&mut node, RewriteNeeds::CheckLiveness, 1);
    node.store.check_liveness(&mut rewrite);
    fs.stop_at(Some(fs.operations()));
    assert!(matches!(rewrite.step(), Err(StoreIoError::Io { .. })));
    fs.stop_at(None);
    drop(rewrite);
    assert_eq!(node.state(), state);
    while node.rewrite().unwrap() {}
    reopened(node, &fs);
}

#[test]
fn every_boundary_of_a_rewrite_leaves_the_old_or_the_new_segments() {
    let begun = MemFs::new(10);
    let mut rng = fastrand::Rng::with_seed(10);
    let state: State = ghost(&begun).state();
    let operations = {
        let fs = begun.fork();
        let mut node = reopen(&fs);
        let before = fs.operations();
        while node.rewrite().unwrap() {}
        fs.operations() - before
    };
    assert!(operations > 8, "{operations}");
    for stop in 0..=operations {
        for round in 0..12 {
            let fs = begun.fork();
            let mut node = reopen(&fs);
            fs.stop_at(Some(fs.operations() + stop));
            while node.rewrite().is_ok_and(|did| did) {}
            drop(node);
            fs.crash_at_random(&mut rng);
            let node = open(&fs)
                .unwrap_or_else(|error| panic!("stop {stop}, round {round}: {error}"))
                .unwrap();
            assert_eq!(node.state(), state, "stop {stop}, round {round}");
            node.store.check_invariants();
            let left = fs.list(Path::new("/data/store")).unwrap();
            assert!(left.len() <= 3, "{left:?}");
        }
    }
}
