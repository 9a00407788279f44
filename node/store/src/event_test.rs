//! Tests of reading the history as events.

use bytes::Bytes;

use crate::testing::TestStore;
use crate::*;

fn put(key: &str, value: &str) -> WriteOp {
    WriteOp::Put(PutOp {
        key: Bytes::copy_from_slice(key.as_bytes()),
        value: Bytes::copy_from_slice(value.as_bytes()),
        ..PutOp::default()
    })
}

fn delete_all() -> WriteOp {
    WriteOp::DeleteRange(DeleteRangeOp {
        range: KeyRange::From(Bytes::from_static(b"a")),
        prev_kv: false,
    })
}

fn locate(store: &TestStore, from: i64) -> Vec<LocatedEvent<raftery_fs::MemFs>> {
    let from = HistoryPosition::start_of(from);
    let located = store.locate_events(from, usize::MAX, |_| true).unwrap();
    assert_eq!(located.next.revision(), store.revision() + 1);
    located.events
}

/// Describes events as `revision key=value (previous value)`, with `-` for what is missing.
fn read(events: &[LocatedEvent<raftery_fs::MemFs>]) -> Vec<String> {
    let text = |bytes: &Bytes| String::from_utf8(bytes.to_vec()).unwrap();
    let describe = |event: &LocatedEvent<_>| {
        let Event {
            is_delete,
            kv,
            prev_kv,
        } = event.read(true).unwrap();
        let value = if is_delete {
            "-".to_owned()
        } else {
            text(&kv.value)
        };
        let previous = prev_kv.map_or("-".to_owned(), |kv| text(&kv.value));
        format!("{} {}={value} ({previous})", kv.mod_revision, text(&kv.key))
    };
    events.iter().map(describe).collect()
}

/// A store at revision 5: `a` and `b` were written, `a` was overwritten, and both were deleted.
fn store() -> TestStore {
    let mut store = TestStore::new();
    for op in [put("a", "1"), put("b", "2"), put("a", "3"), delete_all()] {
        store.apply(&op).unwrap();
    }
    store
}

const ALL: [&str; 5] = [
    "2 a=1 (-)",
    "3 b=2 (-)",
    "4 a=3 (1)",
    "5 a=- (3)",
    "5 b=- (2)",
];

#[test]
fn events_are_all_writes_with_their_previous_values() {
    let store = store();
    assert_eq!(read(&locate(&store, 0)), ALL);
    assert_eq!(read(&locate(&store, 5)), ALL[3..]);
    assert!(locate(&store, 6).is_empty());
    let only_b = store.locate_events(HistoryPosition::start_of(2), 9, |key| key == b"b");
    assert_eq!(read(&only_b.unwrap().events), [ALL[1], ALL[4]]);
}

#[test]
fn restarts_and_snapshots_lose_no_event() {
    let mut store = store();
    store.sync();
    store.crash(&mut fastrand::Rng::with_seed(1));
    assert_eq!(read(&locate(&store, 0)), ALL);
    store.reinstall();
    assert_eq!(read(&locate(&store, 0)), ALL);
}

#[test]
fn a_large_revision_can_be_read_in_pieces() {
    let store = store();
    let from = HistoryPosition::start_of(5);
    let first = store.locate_events(from, 1, |_| true).unwrap();
    assert_eq!(read(&first.events), ALL[3..4]);
    assert!(first.next.is_inside_revision());
    let second = store.locate_events(first.next, 1, |_| true).unwrap();
    assert_eq!(read(&second.events), ALL[4..]);
    assert_eq!(second.next, HistoryPosition::start_of(6));
}

#[test]
fn compacted_events_remain_until_the_store_is_swept() {
    let mut store = store();
    store.apply(&WriteOp::Compact { revision: 5 }).unwrap();
    assert_eq!(read(&locate(&store, 2)), ALL[..]);
    while store.store.sweep() {}
    assert_eq!(read(&locate(&store, 5)), ["5 a=- (-)", "5 b=- (-)"]);
    let refused = store.locate_events(HistoryPosition::start_of(4), 9, |_| true);
    let expected = StoreError::Compacted {
        requested: 4,
        compact_revision: 5,
    };
    assert_eq!(refused.err(), Some(expected));
}

#[test]
fn located_events_outlive_compaction_rewrites_and_snapshots() {
    let mut store = TestStore::new();
    for number in 0..200 {
        store.apply(&put("a", &format!("{number:0100}"))).unwrap();
    }
    store.sync();
    let events = locate(&store, 2);
    let expected = read(&events);
    let revision = store.revision();
    store.apply(&WriteOp::Compact { revision }).unwrap();
    while store.store.sweep() {}
    store.sync();
    store.checkpoint();
    let mut rewrite = store.store.next_rewrite().expect("most data is dead");
    while store.step(&mut rewrite) {}
    store.reinstall();
    assert_eq!(read(&events), expected);
}

#[test]
fn flushed_neighbours_are_read_across_gaps_and_segments() {
    let (mut store, mut expected) = (TestStore::new(), Vec::new());
    for number in 0..300 {
        let (key, value) = (
            format!("{}-{number}", number % 3),
            "v".repeat(number * 7 % 1_500),
        );
        store.apply(&put(&key, &value)).unwrap();
        if number % 3 > 0 {
            expected.push(format!("{} {key}={value} (-)", store.revision()));
        }
        // The last ones stay in the buffer.
        if number < 295 {
            store.sync();
        }
    }
    let is_wanted = |key: &[u8]| !key.starts_with(b"0");
    let located = store.locate_events(HistoryPosition::start_of(0), usize::MAX, is_wanted);
    assert_eq!(read(&located.unwrap().events), expected);
}
