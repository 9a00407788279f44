//! The counts of the tree are right at every revision, and keep reads cheap. Costs are steps in the tree.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::key_tree::STEPS;
use crate::testing::TestStore;
use crate::*;

fn key(number: u32) -> Bytes {
    Bytes::copy_from_slice(&number.to_be_bytes())
}

fn span(start: u32, end: u32) -> KeyRange {
    KeyRange::Span {
        start: key(start),
        end: key(end),
    }
}

fn all() -> KeyRange {
    span(0, u32::MAX)
}

fn put(number: u32) -> TxnRequestOp {
    TxnRequestOp::Put(PutOp {
        key: key(number),
        ..PutOp::default()
    })
}

fn delete(range: KeyRange) -> TxnRequestOp {
    TxnRequestOp::DeleteRange(DeleteRangeOp {
        range,
        prev_kv: false,
    })
}

fn txn(success: Vec<TxnRequestOp>) -> TxnOp {
    TxnOp {
        compare: Vec::new(),
        success,
        failure: Vec::new(),
    }
}

fn write(store: &mut TestStore, ops: Vec<TxnRequestOp>) {
    store.apply(&WriteOp::Txn(txn(ops))).unwrap();
}

fn write_and_roll_back(store: &mut TestStore, op: TxnRequestOp) {
    let ops = vec![op, put(1), TxnRequestOp::Range(RangeOp::new(all()))];
    let answering = AnswerOptions {
        is_awaited: true,
        bytes_max: Some(0),
    };
    store
        .apply_with_options(&WriteOp::Txn(txn(ops)), answering)
        .unwrap_err();
}

/// Returns a store whose keys are even numbers.
fn filled(keys: u32) -> TestStore {
    let mut store = TestStore::new();
    write(
        &mut store,
        (0..keys).map(|number| put(2 * number)).collect(),
    );
    store
}

fn page(range: KeyRange, revision: i64, limit: i64) -> RangeOp {
    RangeOp {
        revision,
        limit,
        keys_only: true,
        ..RangeOp::new(range)
    }
}

fn streamed_count(store: &TestStore, op: &RangeOp) -> i64 {
    let mut read = store.begin_chunks(op).unwrap();
    loop {
        if let Some(chunk) = read.step(&store.store, 50, u64::MAX).unwrap() {
            return chunk.end.unwrap().count;
        }
    }
}

fn steps(work: impl FnOnce()) -> usize {
    STEPS.set(0);
    work();
    STEPS.get()
}

#[test]
fn pages_match_a_set_for_each_revision() {
    let mut random = fastrand::Rng::with_seed(1);
    let (mut store, mut live, mut sets) = (TestStore::new(), BTreeSet::new(), BTreeMap::new());
    for step in 0..1_500 {
        let start = random.u32(..400);
        let end = start + random.u32(..[10, 200][step / 300 % 2]);
        match random.u8(..50) {
            0 => store.reinstall(),
            1 | 2 if store.compact_revision() < store.revision() => {
                let revision = random.i64(store.compact_revision() + 1..=store.revision());
                store.apply(&WriteOp::Compact { revision }).unwrap();
                sets = sets.split_off(&revision);
            }
            3..6 => while store.store.sweep() {},
            6..9 => write_and_roll_back(&mut store, delete(span(start, end))),
            9..12 => write_and_roll_back(&mut store, put(start)),
            12..20 => {
                write(&mut store, vec![delete(span(start, end))]);
                live.retain(|number| !(start..end).contains(number));
            }
            _ => {
                write(&mut store, (start..start + 3).map(put).collect());
                live.extend(start..start + 3);
            }
        }
        sets.insert(store.revision(), live.clone());
        if step % 10 == 0 {
            store.check_invariants();
        }
        let (revision, set) = random.choice(&sets).unwrap();
        for _ in 0..4 {
            // The ends repeat, so that counts are derived from earlier ones.
            let (start, end) = (random.u32(..400), [201, 350, u32::MAX][random.usize(..3)]);
            let range = if end == u32::MAX {
                KeyRange::From(key(start))
            } else {
                span(start, end)
            };
            let op = RangeOp {
                count_only: random.bool(),
                ..page(range, *revision, 3)
            };
            let expected = set.range(start..end.max(start));
            let found = store.range_in_steps(&op, random.usize(1..30)).unwrap();
            assert_eq!(
                found.count,
                expected.clone().count() as i64,
                "{step}: {op:?}"
            );
            assert_eq!(found.count, streamed_count(&store, &op), "{step}: {op:?}");
            let descending = RangeOp {
                sort_order: SortOrder::Descend,
                ..page(op.range.clone(), *revision, 3)
            };
            let last = store
                .range_in_steps(&descending, random.usize(1..30))
                .unwrap();
            assert_eq!(
                (last.count, last.more),
                (found.count, found.count > 3),
                "{step}: {op:?}"
            );
            let keys = expected.clone().rev().take(3).copied().map(key);
            assert!(
                last.kvs.into_iter().map(|kv| kv.key).eq(keys),
                "{step}: {op:?}"
            );
            let keys = expected
                .take(if op.count_only { 0 } else { 3 })
                .copied()
                .map(key);
            assert!(
                found.kvs.into_iter().map(|kv| kv.key).eq(keys),
                "{step}: {op:?}"
            );
        }
    }
}

#[test]
fn lists_during_writes_cost_in_proportion_to_their_keys() {
    const PAGE: u32 = 50;
    // With three members, each may get every third page.
    for members in [1, 3] {
        let [few, many] = [1_500, 15_000].map(|keys| {
            let (mut store, mut random) = (filled(keys), fastrand::Rng::with_seed(1));
            write(&mut store, vec![put(0)]);
            let revision = store.revision();
            steps(|| {
                for done in (0..keys).step_by(PAGE as usize * members) {
                    let op = |revision| page(span(2 * done, u32::MAX), revision, PAGE.into());
                    let count = i64::from(keys - done);
                    assert_eq!(
                        store.range_in_steps(&op(revision), 100).unwrap().count,
                        count
                    );
                    assert_eq!(streamed_count(&store, &op(revision - 1)), count);
                    for _ in 0..5 {
                        let [new, old, gone] = [1, 0, 0].map(|odd| 2 * random.u32(..keys) + odd);
                        write(
                            &mut store,
                            vec![put(new), put(old), delete(KeyRange::Key(key(gone)))],
                        );
                    }
                }
            })
        });
        println!("{members} members: {few} and {many} steps");
        assert!(many <= 12 * few);
    }
}

#[test]
fn counts_stay_cheap_after_updates_and_rollbacks() {
    let mut store = filled(5_000);
    let old = store.revision();
    let check = |store: &TestStore, revision| {
        for count_only in [false, true] {
            let op = RangeOp {
                count_only,
                ..page(span(20, 9_000), revision, 1)
            };
            let steps = steps(|| assert_eq!(store.range(&op).unwrap().count, 4_490));
            assert!(steps < 80, "{steps} steps for {op:?}");
        }
    };
    write(
        &mut store,
        (0..5_000).map(|number| put(2 * number)).collect(),
    );
    check(&store, old);
    write_and_roll_back(&mut store, delete(all()));
    check(&store, 0);
    store.reinstall();
    check(&store, 0);
    let first = |revision| txn(vec![put(1), TxnRequestOp::Range(page(all(), revision, 1))]);
    assert_eq!(store.visits_in_one_step(100, &first(0)), Some(2));
    assert_eq!(store.visits_in_one_step(100, &first(old)), None);
}

#[test]
fn a_lock_does_not_visit_its_earlier_holders() {
    let [few, many] = [100, 10_000].map(|holders| {
        let mut store = filled(holders);
        write(&mut store, vec![delete(all())]);
        let owner = RangeOp {
            limit: 1,
            sort_target: SortTarget::CreateRevision,
            sort_order: SortOrder::Ascend,
            ..RangeOp::new(all())
        };
        let predecessor = RangeOp {
            sort_order: SortOrder::Descend,
            max_create_revision: store.revision(),
            ..owner.clone()
        };
        let mut lock = txn(vec![put(holders + 1), TxnRequestOp::Range(owner)]);
        lock.compare.push(Compare {
            range: all(),
            result: CompareResult::Equal,
            target: CompareTarget::Version(0),
        });
        steps(|| {
            assert!(!store.has_long_step(&lock));
            let lock = WriteOp::Txn(lock);
            assert!(!store.visits_more_than(0, &lock));
            assert_eq!(store.answer_bytes(&lock), 0);
            assert!(store.cold_values(&lock, true).is_empty());
            store.apply(&lock).unwrap();
            let found = store.range(&predecessor).unwrap();
            assert_eq!((found.kvs.len(), found.count), (0, 1));
            let listed = KeyPageScan::new(vec![all()], b"", b"", 10).step(&store.store, 10);
            assert_eq!(listed.unwrap().keys.len(), 1);
            write(&mut store, vec![delete(all())]);
        })
    });
    // The tree is twice as deep.
    assert!(many < 3 * few, "{few} and {many} steps");
}

#[test]
fn the_last_keys_of_a_range_cost_the_same_whatever_its_size() {
    let [few, many] = [1_500, 15_000].map(|keys| {
        let store = filled(keys);
        let op = RangeOp {
            sort_order: SortOrder::Descend,
            ..page(all(), 0, 10)
        };
        steps(|| {
            assert!(RangeEstimate::new(&op).step(&store.store, 100).is_some());
            let found = store.range_in_steps(&op, 100).unwrap();
            assert_eq!(
                (found.count, &found.kvs[0].key),
                (keys.into(), &key(2 * keys - 2))
            );
        })
    });
    assert!(many < 2 * few, "{few} and {many} steps");
}
