use bytes::Bytes;

use crate::testing::{OPTIONS, TestStore, dir};
use crate::*;

fn put_op(key: &str, lease: i64) -> PutOp {
    PutOp {
        key: Bytes::copy_from_slice(key.as_bytes()),
        lease,
        ..PutOp::default()
    }
}

fn put(store: &mut TestStore, key: &str, lease: i64) {
    store.apply(&WriteOp::Put(put_op(key, lease))).unwrap();
}

fn keys(store: &TestStore, lease: i64) -> Vec<String> {
    let text = |key: &[u8]| String::from_utf8_lossy(key).into_owned();
    let keys: Vec<_> = store.lease_keys(lease).map(text).collect();
    assert_eq!(keys.len(), store.lease_key_count(lease));
    keys
}

fn store_with_leases() -> TestStore {
    let mut store = TestStore::new();
    for lease in [1, 2, -3] {
        store.grant(lease);
    }
    store
}

#[test]
fn a_key_belongs_to_the_lease_of_its_newest_write() {
    let mut store = store_with_leases();
    put(&mut store, "b", 1);
    put(&mut store, "a", 1);
    assert_eq!(keys(&store, 1), ["a", "b"]);
    put(&mut store, "a", 2);
    assert_eq!(
        (keys(&store, 1), keys(&store, 2)),
        (vec!["b".into()], vec!["a".into()])
    );
    let same_lease = PutOp {
        ignore_lease: true,
        ..put_op("a", 0)
    };
    store.apply(&WriteOp::Put(same_lease)).unwrap();
    assert_eq!(keys(&store, 2), ["a"]);
    put(&mut store, "a", 0);
    assert!(keys(&store, 2).is_empty());
    let delete = DeleteRangeOp {
        range: KeyRange::Key(Bytes::from_static(b"b")),
        prev_kv: false,
    };
    store.apply(&WriteOp::DeleteRange(delete)).unwrap();
    assert!(keys(&store, 1).is_empty());
    store.check_invariants();
}

#[test]
fn a_txn_with_an_unknown_lease_changes_no_lease() {
    let mut store = store_with_leases();
    put(&mut store, "a", 1);
    let put = |key, lease| TxnRequestOp::Put(put_op(key, lease));
    let txn = |success| {
        WriteOp::Txn(TxnOp {
            success,
            ..TxnOp::default()
        })
    };
    let refused = store.apply(&txn(vec![put("a", 2), put("b", 2), put("c", 7)]));
    assert_eq!(refused, Err(StoreError::LeaseNotFound { lease: 7 }));
    assert_eq!(
        (keys(&store, 1), keys(&store, 2)),
        (vec!["a".into()], vec![])
    );
    // This one fails after its first operations were executed.
    let read = TxnRequestOp::Range(RangeOp::new(KeyRange::Key(Bytes::from_static(b"a"))));
    let no_answer = AnswerOptions {
        is_awaited: true,
        bytes_max: Some(0),
    };
    let op = txn(vec![put("a", 2), put("b", 2), read]);
    let refused = store.apply_with_options(&op, no_answer);
    assert_eq!(refused, Err(StoreError::AnswerTooLarge { bytes_max: 0 }));
    assert_eq!(
        (keys(&store, 1), keys(&store, 2)),
        (vec!["a".into()], vec![])
    );
    store.check_invariants();
}

#[test]
fn a_revocation_deletes_the_keys_of_each_lease_in_one_revision() {
    let mut store = store_with_leases();
    for (key, lease) in [("b", 1), ("a", 1), ("c", -3), ("d", 0)] {
        put(&mut store, key, lease);
    }
    let revision = store.revision();
    store.revoke(&[1, 2, -3]);
    assert_eq!(store.revision(), revision + 2, "lease 2 has no keys");
    let all = RangeOp::new(KeyRange::From(Bytes::from_static(b"\0")));
    let left = store.range(&all).unwrap().kvs;
    assert_eq!(left.len(), 1);
    let before = RangeOp {
        revision: revision + 1,
        ..all
    };
    let names = |kvs: Vec<KeyValue>| kvs.into_iter().map(|kv| kv.key).collect::<Vec<_>>();
    assert_eq!(names(store.range(&before).unwrap().kvs), ["c", "d"]);
    assert_eq!(store.leases().count(), 0);
    let refused = store.apply(&WriteOp::Put(put_op("a", 1)));
    assert_eq!(refused, Err(StoreError::LeaseNotFound { lease: 1 }));
    store.check_invariants();
}

#[test]
fn a_revocation_survives_a_restart_with_what_else_its_entry_changed() {
    let mut store = store_with_leases();
    put(&mut store, "a", 1);
    put(&mut store, "b", 2);
    store.revoke(&[1]);
    store.sync();
    let TestStore { fs, store } = store;
    drop(store);
    let (reopened, opened) = Store::open(fs.clone(), dir(), OPTIONS, 0).unwrap().unwrap();
    assert_eq!(opened.later.last().unwrap().1, "revoked");
    let mut store = TestStore {
        fs,
        store: reopened,
    };
    store.store.set_leases([2, -3].into_iter());
    assert_eq!(
        (keys(&store, 1), keys(&store, 2)),
        (vec![], vec!["b".into()])
    );
    assert!(store.leases().eq([-3, 2]));
    assert_eq!(store.revision(), 4);
    store.check_invariants();
}
