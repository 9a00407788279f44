use std::ops::{Deref, DerefMut};

use bytes::Bytes;
use raftery_fs::MemFs;

use crate::testing::{TestStore, at};
use crate::*;

const KEYS: usize = 20;

/// Reads the store whenever the writer allows it, and expects the state before the write.
struct Reader<'a> {
    store: &'a mut Store<MemFs>,
    before: (RangeResult, Vec<Event>, HistoryPosition),
    turns: &'a mut usize,
}

fn all() -> KeyRange {
    KeyRange::From(Bytes::from_static(b"\0"))
}

fn read(store: &Store<MemFs>) -> (RangeResult, Vec<Event>, HistoryPosition) {
    let located = store.locate_events(HistoryPosition::start_of(1), usize::MAX, |_| true);
    let LocatedEvents { events, next } = located.unwrap();
    let events = events.iter().map(|event| event.read(true).unwrap());
    (
        store.range(&RangeOp::new(all())).unwrap(),
        events.collect(),
        next,
    )
}

impl<'a> Reader<'a> {
    fn new(store: &'a mut TestStore, turns: &'a mut usize) -> Self {
        Self {
            before: read(store),
            store: &mut store.store,
            turns,
        }
    }
}

impl Deref for Reader<'_> {
    type Target = Store<MemFs>;

    fn deref(&self) -> &Store<MemFs> {
        self.store
    }
}

impl DerefMut for Reader<'_> {
    fn deref_mut(&mut self) -> &mut Store<MemFs> {
        self.store
    }
}

impl WriteLock for Reader<'_> {
    fn pause(&mut self) {
        assert!(self.store.is_writing());
        assert_eq!(read(self.store), self.before);
        *self.turns += 1;
    }

    fn report_progress(_: &Self) {}

    fn share_if(&mut self, _: impl FnOnce(&Store<MemFs>) -> bool) {
        self.pause();
    }
}

fn put(number: usize, lease: i64) -> PutOp {
    PutOp {
        key: format!("key-{number}").into(),
        lease,
        ..PutOp::default()
    }
}

fn filled_store() -> TestStore {
    let mut store = TestStore::new();
    store.grant(1);
    store.grant(2);
    for (number, lease) in (0..KEYS).zip([1, 2].into_iter().cycle()) {
        store.apply(&WriteOp::Put(put(number, lease))).unwrap();
    }
    store
}

#[test]
fn readers_see_nothing_of_an_unfinished_transaction() {
    // The second limit makes the last operation fail, so that the others are rolled back.
    for (bytes_max, keys_left) in [(None, 1), (Some(0), KEYS)] {
        let (mut store, mut turns) = (filled_store(), 0);
        let op = WriteOp::Txn(TxnOp {
            success: vec![
                TxnRequestOp::DeleteRange(DeleteRangeOp {
                    range: all(),
                    prev_kv: false,
                }),
                TxnRequestOp::Put(put(KEYS, 0)),
                TxnRequestOp::Range(RangeOp::new(all())),
            ],
            ..TxnOp::default()
        });
        let answering = AnswerOptions {
            is_awaited: true,
            bytes_max,
        };
        let reader = Reader::new(&mut store, &mut turns);
        let result = Store::apply_with_options(reader, at(99), &op, answering).unwrap();
        assert_eq!(result.is_ok(), bytes_max.is_none());
        assert!(turns > KEYS, "{turns}");
        assert_eq!(read(&store).0.kvs.len(), keys_left);
        assert!(!store.is_writing());
        store.check_invariants();
    }
}

#[test]
fn readers_see_nothing_until_the_last_lease_is_revoked() {
    let (mut store, mut turns) = (filled_store(), 0);
    let before = store.revision();
    Store::revoke_leases(Reader::new(&mut store, &mut turns), at(99), &[1, 2], None).unwrap();
    assert!(turns >= KEYS, "{turns}");
    assert_eq!((read(&store).0.count, store.revision()), (0, before + 2));
    store.check_invariants();
}
