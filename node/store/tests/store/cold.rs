//! Work that needs values from the disk says so beforehand. In `MemFs`, every third KiB counts as not in memory.

use raftery_fs::MemFs;
use raftery_store::{
    Compare, CompareResult, CompareTarget, KeyRange, PutOp, RangeOp, SortOrder, SortTarget, TxnOp,
    TxnRequestOp, WriteOp,
};

use crate::common::{Entry, Node, create, put, put_op};

/// Returns a store, and a key whose value isn't in memory.
fn filled() -> (Node, String) {
    let mut node = create(&MemFs::new(1)).unwrap();
    let keys = Vec::from_iter((0..12).map(|number| format!("key{number}")));
    for key in keys.iter().chain(&keys) {
        node.apply(&Entry::Write(put(key, vec![1; 4_000]))).unwrap();
    }
    node.checkpoint().unwrap();
    let is_cold = |key: &String| {
        let op = PutOp {
            prev_kv: true,
            ..put_op(key, "")
        };
        !node.store.cold_values(&WriteOp::Put(op), true).is_empty()
    };
    let key = keys.into_iter().find(is_cold).unwrap();
    (node, key)
}

#[test]
fn a_write_fetches_only_what_it_will_read() {
    let (node, key) = filled();
    let range = KeyRange::Key(key.clone().into());
    let update_if = |target| {
        WriteOp::Txn(TxnOp {
            compare: vec![Compare {
                range: range.clone(),
                result: CompareResult::Equal,
                target,
            }],
            success: vec![TxnRequestOp::Put(put_op(&key, "new"))],
            failure: vec![TxnRequestOp::Range(RangeOp::new(range.clone()))],
        })
    };
    let keep = PutOp {
        ignore_value: true,
        ..put_op(&key, "")
    };
    for (op, expected) in [
        (put(&key, "new"), [false, false]),
        (update_if(CompareTarget::Version(2)), [false, false]),
        (update_if(CompareTarget::Version(1)), [true, false]),
        (update_if(CompareTarget::Value("old".into())), [true, true]),
        (WriteOp::Put(keep), [true, true]),
    ] {
        let fetches = |is_awaited| !node.store.cold_values(&op, is_awaited).is_empty();
        assert_eq!([true, false].map(fetches), expected, "{op:?}");
    }
}

#[test]
fn sorted_ranges_and_old_metadata_are_fetched_without_the_store() {
    let (node, _) = filled();
    let all = RangeOp::new(KeyRange::From("key".into()));
    let sorted = RangeOp {
        sort_order: SortOrder::Descend,
        sort_target: SortTarget::Key,
        ..all.clone()
    };
    for op in [
        RangeOp {
            limit: 9,
            ..sorted.clone()
        },
        sorted,
        RangeOp {
            revision: 13,
            keys_only: true,
            ..all
        },
    ] {
        let (mut read, mut fetches) = (node.store.begin_range(op.clone()).unwrap(), 0);
        loop {
            let cold = read.begin_step(&node.store, 20).unwrap();
            fetches += usize::from(!cold.is_empty());
            if read.finish_step(cold).unwrap() {
                break;
            }
        }
        assert!(fetches > 0, "{op:?}");
        assert_eq!(read.into_result(), node.store.range(&op).unwrap());
    }
}
