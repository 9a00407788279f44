//! Random writes, leases and rules, on so few keys that they often meet.

use bytes::Bytes;
use fastrand::Rng;
use raftery_state::command::Command;
use raftery_state::{QuotaChange, QuotaRule};
use raftery_store::{
    Compare, CompareResult, CompareTarget, DeleteRangeOp, KeyRange, PutOp, RangeOp, TxnOp,
    TxnRequestOp, WriteOp,
};

const PREFIXES: [&str; 7] = ["/", "/a", "/a/", "/a/x/", "/ab/", "/b/", "/b//"];
/// No key has this prefix.
pub(super) const UNUSED_PREFIX: &str = "/unused/";

pub(super) fn write(rng: &mut Rng) -> WriteOp {
    loop {
        let op = match rng.u8(..10) {
            0..6 => WriteOp::Put(put(rng)),
            6 => WriteOp::DeleteRange(delete(rng)),
            _ => WriteOp::Txn(txn(rng)),
        };
        if op.validate(usize::MAX).is_ok() {
            return op;
        }
    }
}

pub(super) fn lease_command(rng: &mut Rng, to_ms: u64) -> Command {
    match rng.u8(..4) {
        0 => Command::AdvanceLeaseClock { to_ms },
        1 => Command::ExpireLeases { leases: vec![1, 2] },
        _ => Command::GrantLease {
            lease: rng.i64(1..=2),
            ttl_s: 2,
        },
    }
}

pub(super) fn rule_change(rng: &mut Rng, event: u64) -> Command {
    Command::ChangeQuotas(match rng.u8(..8) {
        0 => QuotaChange::Delete(rule(rng).name),
        1 => {
            // New rules share the first step of counting. Beside so many, it ends after a few keys.
            let unused = |number| QuotaRule {
                name: format!("unused-{number}"),
                prefix: format!("{UNUSED_PREFIX}{event}/{number}").into(),
                keys_max: Some(1),
                ..QuotaRule::default()
            };
            QuotaChange::Replace((0..200).map(unused).chain([rule(rng), rule(rng)]).collect())
        }
        2 => QuotaChange::Replace(vec![rule(rng), rule(rng)]),
        _ => QuotaChange::Set(rule(rng)),
    })
}

fn rule(rng: &mut Rng) -> QuotaRule {
    QuotaRule {
        name: format!("rule-{}", rng.u8(..6)),
        prefix: prefix(rng).into(),
        each: rng.bool(),
        bytes_max: (rng.u8(..4) > 0).then(|| rng.u64(..1_500)),
        keys_max: rng.bool().then(|| rng.u64(..10)),
    }
}

fn prefix(rng: &mut Rng) -> &'static str {
    PREFIXES[rng.usize(..PREFIXES.len())]
}

fn key(rng: &mut Rng) -> Bytes {
    [prefix(rng), ["", "1", "2", "3", "z"][rng.usize(..5)]]
        .concat()
        .into()
}

fn put(rng: &mut Rng) -> PutOp {
    let ignore_value = rng.u8(..10) == 0;
    // Only the last length can enlarge a key by more than 1 KiB.
    let lengths = [0, 30, 60, 90, 120, 1_100];
    let length = if ignore_value {
        0
    } else {
        lengths[rng.usize(..6)]
    };
    PutOp {
        key: key(rng),
        value: vec![b'v'; length].into(),
        lease: rng.i64(-8..=2).max(0),
        ignore_value,
        ..PutOp::default()
    }
}

fn delete(rng: &mut Rng) -> DeleteRangeOp {
    let range = match rng.u8(..8) {
        0 => KeyRange::from_etcd(key(rng), key(rng)),
        _ => KeyRange::Key(key(rng)),
    };
    DeleteRangeOp {
        range,
        prev_kv: false,
    }
}

fn txn(rng: &mut Rng) -> TxnOp {
    let op = |rng: &mut Rng| match rng.u8(..10) {
        0 => TxnRequestOp::Txn(txn(rng)),
        // No memory is reserved for answers, so this rolls back the operations before it.
        1 => TxnRequestOp::Range(RangeOp::new(KeyRange::From("/".into()))),
        2 | 3 => TxnRequestOp::DeleteRange(delete(rng)),
        _ => TxnRequestOp::Put(put(rng)),
    };
    let [success, failure] = [(); 2].map(|()| (0..rng.u8(..4)).map(|_| op(rng)).collect());
    let compare = vec![Compare {
        range: KeyRange::Key(key(rng)),
        result: CompareResult::Equal,
        target: CompareTarget::Version(0),
    }];
    TxnOp {
        compare,
        success,
        failure,
    }
}
