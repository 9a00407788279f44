//! Transactions: conditions, operations, nesting, and every error.

use bytes::Bytes;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::side_by_side::SideBySide;
use raftery_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use raftery_proto::etcdserverpb::request_op::Request;
use raftery_proto::etcdserverpb::{
    CompactionRequest, Compare, PutRequest, RangeRequest, RequestOp, TxnRequest,
};

use super::{delete, everything, grant, known, ops, put, range, txn};

const LEASE: i64 = 7;

#[tokio::test(flavor = "multi_thread")]
pub(super) async fn transactions_are_answered_as_by_etcd() -> Outcome {
    let mut both = SideBySide::start(1).await?;
    both.same(grant(LEASE, 1000)).await;
    both.same(txn(vec![])).await;
    for (key, value) in [("a", "1"), ("b", "2"), ("b", "3"), ("c", "")] {
        both.same(put(key, value)).await;
    }
    both.same(PutRequest {
        lease: LEASE,
        ..put("l", "1")
    })
    .await;
    conditions(&mut both).await;
    operations(&mut both).await;
    refused(&mut both).await;
    limits(&mut both).await;
    both.same(everything()).await;
    Ok(())
}

fn compare(key: impl Into<Bytes>, target: TargetUnion, result: CompareResult) -> Compare {
    let kind = match target {
        TargetUnion::Version(_) => CompareTarget::Version,
        TargetUnion::CreateRevision(_) => CompareTarget::Create,
        TargetUnion::ModRevision(_) => CompareTarget::Mod,
        TargetUnion::Value(_) => CompareTarget::Value,
        TargetUnion::Lease(_) => CompareTarget::Lease,
    };
    Compare {
        result: result.into(),
        target: kind.into(),
        key: key.into(),
        range_end: Bytes::new(),
        target_union: Some(target),
    }
}

fn when(compare: Vec<Compare>) -> TxnRequest {
    TxnRequest {
        compare,
        ..Default::default()
    }
}

/// Every target and comparison, for keys and ranges that exist or not.
async fn conditions(both: &mut SideBySide) {
    use CompareResult::{Equal, Greater, Less, NotEqual};
    let targets = [
        TargetUnion::Version(1),
        TargetUnion::CreateRevision(3),
        TargetUnion::ModRevision(0),
        TargetUnion::Value("2".into()),
        TargetUnion::Value("".into()),
        TargetUnion::Lease(LEASE),
    ];
    let ranges = [
        ("a", ""),
        ("b", ""),
        ("l", ""),
        ("missing", ""),
        ("a", "c"),
        ("x", "\0"),
        ("c", "b"),
    ];
    for target in targets {
        for result in [Equal, Greater, Less, NotEqual] {
            for (key, range_end) in ranges {
                both.same(when(vec![Compare {
                    range_end: range_end.into(),
                    ..compare(key, target.clone(), result)
                }]))
                .await;
            }
        }
    }
    let of_a = compare("a", TargetUnion::Version(1), Equal);
    // The value belongs to another target, or is missing.
    for target_union in [Some(TargetUnion::ModRevision(1)), None] {
        both.same(when(vec![Compare {
            target_union,
            ..of_a.clone()
        }]))
        .await;
    }
    // All conditions must hold.
    let of_b = compare("b", TargetUnion::Version(1), Equal);
    both.same(when(vec![of_a.clone(), of_b])).await;
    for (unknown, message) in [
        (
            Compare {
                target: 9,
                ..of_a.clone()
            },
            "invalid compare target",
        ),
        (Compare { result: 9, ..of_a }, "invalid compare result"),
    ] {
        let expected = ["succeeded: true", message];
        both.differ(known::UNKNOWN_CONDITION, when(vec![unknown]), expected)
            .await;
    }
}

async fn operations(both: &mut SideBySide) {
    let read = || Request::RequestRange(everything());
    let write = |key, value| {
        Request::RequestPut(PutRequest {
            prev_kv: true,
            ..put(key, value)
        })
    };
    let remove = |key, end| Request::RequestDeleteRange(delete(key, end));
    // Reads see the writes before them.
    both.same(txn(vec![
        read(),
        write("a", "4"),
        read(),
        remove("b", ""),
        read(),
    ]))
    .await;
    both.same(txn(vec![read()])).await;
    both.same(txn(vec![remove("missing", "")])).await;
    both.same(txn(vec![
        write("new", "1"),
        remove("c", "d"),
        write("newer", "1"),
    ]))
    .await;
    let old = RangeRequest {
        revision: 3,
        ..everything()
    };
    both.same(txn(vec![Request::RequestRange(old), write("a", "5")]))
        .await;
    // Nested conditions are evaluated before any write.
    let nested = |version| TxnRequest {
        compare: vec![compare(
            "a",
            TargetUnion::Version(version),
            CompareResult::Equal,
        )],
        success: ops(vec![write("then", "1"), read()]),
        failure: ops(vec![write("else", "1"), read()]),
    };
    for version in [4, 5, 6] {
        let inner = Request::RequestTxn(nested(version));
        both.same(txn(vec![write("a", "6"), inner])).await;
    }
    let both_branches = TxnRequest {
        failure: ops(vec![read()]),
        ..txn(vec![
            Request::RequestTxn(nested(1)),
            Request::RequestTxn(txn(vec![])),
        ])
    };
    both.same(both_branches).await;
}

async fn refused(both: &mut SideBySide) {
    let write = |key: &'static str| Request::RequestPut(put(key, "1"));
    let remove = |key, end| Request::RequestDeleteRange(delete(key, end));
    let nested = |operations| Request::RequestTxn(txn(operations));
    let read_at = |revision| {
        Request::RequestRange(RangeRequest {
            revision,
            ..everything()
        })
    };
    let unknown_lease = || {
        Request::RequestPut(PutRequest {
            lease: 99,
            ..put("a", "1")
        })
    };
    let without_value = |key| {
        Request::RequestPut(PutRequest {
            ignore_value: true,
            ..put(key, "")
        })
    };
    let empty = TxnRequest {
        success: vec![RequestOp { request: None }],
        ..Default::default()
    };
    both.same(empty).await;
    both.same(when(vec![Compare::default()])).await;
    for operations in [
        vec![write("")],
        vec![remove("", "")],
        vec![Request::RequestRange(range("", ""))],
        vec![write("a"), write("a")],
        vec![write("b"), remove("a", "c")],
        vec![remove("a", "c"), write("b")],
        vec![remove("a", "c"), remove("b", "d")],
        vec![write("a"), nested(vec![write("a")])],
        vec![nested(vec![write("a")]), nested(vec![write("a")])],
        vec![nested(vec![remove("a", "c")]), write("b")],
        vec![write("x"), read_at(1_000_000)],
        vec![read_at(1_000_000)],
        vec![write("x"), unknown_lease()],
        vec![write("x"), without_value("missing")],
        vec![without_value("a"), write("x")],
    ] {
        both.same(txn(operations.clone())).await;
        // The same in the branch that isn't taken.
        both.same(TxnRequest {
            failure: ops(operations),
            ..Default::default()
        })
        .await;
    }
    // Only one of the branches is taken, so both may write the same key.
    let branches = TxnRequest {
        failure: ops(vec![write("a")]),
        ..txn(vec![write("a")])
    };
    both.same(txn(vec![Request::RequestTxn(branches)])).await;
    both.same(CompactionRequest {
        revision: 8,
        physical: false,
    })
    .await;
    both.same(txn(vec![write("x"), read_at(5)])).await;
    both.same(txn(vec![read_at(5)])).await;
}

async fn limits(both: &mut SideBySide) {
    let writes = |count: usize, prefix: &str| {
        let write = |number| Request::RequestPut(put(format!("{prefix}{number}"), ""));
        (0..count).map(write).collect::<Vec<_>>()
    };
    let condition = compare("a", TargetUnion::Version(0), CompareResult::Greater);
    for count in [128, 129] {
        both.same(txn(writes(count, "many-"))).await;
        both.same(when(vec![condition.clone(); count])).await;
    }
    // What is nested may have as many operations as are left by the transaction around it.
    for count in [127, 128] {
        let nested = Request::RequestTxn(txn(writes(count, "nested-")));
        both.same(txn(vec![nested])).await;
    }
    // These have no effect, so that both clusters stay alike.
    let deletions = |_| {
        let missing = |number| Request::RequestDeleteRange(delete(format!("missing-{number}"), ""));
        Request::RequestTxn(txn((0..100).map(missing).collect()))
    };
    let nested = txn((0..3).map(deletions).collect());
    let expected = ["succeeded: true", "too many operations in txn request"];
    both.differ(known::NESTED_OPERATIONS, nested, expected)
        .await;
}

/// The tests' client cannot parse such deep JSON, so this runs only with gRPC.
#[tokio::test(flavor = "multi_thread")]
async fn transactions_of_too_many_levels_name_the_limit() -> Outcome {
    let mut both = SideBySide::start(1).await?;
    // The long key makes a request that takes several frames.
    for key in ["missing".to_owned(), "missing".repeat(20_000)] {
        let deep = |levels| {
            let innermost = txn(vec![Request::RequestDeleteRange(delete(key.clone(), ""))]);
            (0..levels).fold(innermost, |inner, _| txn(vec![Request::RequestTxn(inner)]))
        };
        // The client cannot decode so deep a response, so the nested transactions are in the other branch.
        let unused = |levels| TxnRequest {
            failure: deep(levels).success,
            ..TxnRequest::default()
        };
        both.same(deep(48)).await;
        both.same(unused(49)).await;
        for levels in [50, 127] {
            let expected = ["succeeded: true", "more than 49 levels"];
            both.differ(known::NESTED_LEVELS, unused(levels), expected)
                .await;
        }
    }
    Ok(())
}
