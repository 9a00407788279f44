//! Draws requests. There are few keys, leases, users and roles, so that requests meet what others have left.

use bytes::Bytes;
use fastrand::Rng;
use raftery_proto::authpb::permission::Type;
use raftery_proto::etcdserverpb as pb;
use raftery_proto::etcdserverpb::compare::TargetUnion;
use raftery_proto::etcdserverpb::request_op::Request;

use crate::users::{PASSWORD, put, range};

/// `a\0` is the key right after `a`. The keys of the lock `b` lie between `b` and `b0`.
const KEYS: [&[u8]; 8] = [b"\0", b"a", b"a\0", b"b", b"b0", b"c", b"\xff", b"\xff\xff"];
pub(super) const USERS: [&str; 3] = ["alice", "bob", "Ünï c:o/d.e\0\n"];
const ROLES: [&str; 3] = ["left", "right", " röle\0/"];
const LEASES: i64 = 3;
/// Transactions that contain each other.
const DEPTH_MAX: usize = 3;

pub(super) struct Generator(pub(super) Rng);

impl Generator {
    pub(super) fn one_in(&mut self, count: u8) -> bool {
        self.0.u8(..count) == 0
    }

    fn name(&mut self, usual: [&str; 3]) -> String {
        match self.0.u8(..30) {
            0 => "",
            1..4 => "root",
            _ => usual[self.0.usize(..usual.len())],
        }
        .to_owned()
    }

    pub(super) fn user(&mut self) -> String {
        self.name(USERS)
    }

    pub(super) fn role(&mut self) -> String {
        self.name(ROLES)
    }

    /// Root always keeps its password.
    pub(super) fn password(&mut self, user: &str) -> String {
        match self.0.u8(..12) {
            0 if user != "root" => "",
            1 if user != "root" => "pässword\0 2",
            _ => PASSWORD,
        }
        .to_owned()
    }

    pub(super) fn access(&mut self) -> Type {
        [Type::Read, Type::Write, Type::Readwrite, Type::Readwrite][self.0.usize(..4)]
    }

    pub(super) fn lease(&mut self) -> i64 {
        self.0.i64(1..=LEASES)
    }

    pub(super) fn key(&mut self) -> Bytes {
        match self.one_in(100) {
            true => Bytes::new(),
            false => Bytes::from_static(KEYS[self.0.usize(..KEYS.len())]),
        }
    }

    /// One key, the keys between two, or all from one on. The end may lie before the start.
    pub(super) fn any_range(&mut self) -> (Bytes, Bytes) {
        let end = match self.0.u8(..10) {
            0..5 => Bytes::new(),
            5..9 => self.key(),
            _ => Bytes::from_static(b"\0"),
        };
        (self.key(), end)
    }

    /// Like `any_range`, but the end never lies before the start.
    pub(super) fn key_range(&mut self) -> (Bytes, Bytes) {
        match self.any_range() {
            (key, end) if is_inverted(&key, &end) => (end, key),
            ordered => ordered,
        }
    }

    pub(super) fn range(&mut self) -> pb::RangeRequest {
        let (key, range_end) = self.key_range();
        pb::RangeRequest {
            serializable: self.0.bool(),
            count_only: self.one_in(8),
            // A revision that is compacted, or in the future.
            revision: match self.one_in(30) {
                true => [1, i64::MAX][self.0.usize(..2)],
                false => 0,
            },
            ..range(key, range_end)
        }
    }

    pub(super) fn put(&mut self) -> pb::PutRequest {
        let lease = if self.one_in(3) { self.lease() } else { 0 };
        pb::PutRequest {
            value: self.0.u8(..).to_string().into(),
            prev_kv: self.one_in(3),
            ..put(self.key(), lease)
        }
    }

    pub(super) fn delete(&mut self) -> pb::DeleteRangeRequest {
        let (key, range_end) = self.key_range();
        pb::DeleteRangeRequest {
            key,
            range_end,
            prev_kv: self.one_in(3),
        }
    }

    /// Transactions are short, so that a single operation often decides whether they are allowed.
    pub(super) fn txn(&mut self, depth: usize) -> pb::TxnRequest {
        let [compare, success, failure] = [2, 3, 2].map(|limit| 0..self.0.usize(..limit));
        pb::TxnRequest {
            compare: compare.map(|_| self.condition()).collect(),
            success: success.map(|_| self.operation(depth)).collect(),
            failure: failure.map(|_| self.operation(depth)).collect(),
        }
    }

    fn condition(&mut self) -> pb::Compare {
        let (key, range_end) = self.key_range();
        pb::Compare {
            result: self.0.i32(0..=3),
            key,
            range_end,
            target_union: Some(TargetUnion::Version(self.0.i64(0..3))),
            ..Default::default()
        }
    }

    fn operation(&mut self, depth: usize) -> pb::RequestOp {
        let request = match self.0.u8(..10) {
            0..3 if depth < DEPTH_MAX => Request::RequestTxn(self.txn(depth + 1)),
            0..5 => Request::RequestRange(self.range()),
            5..9 => Request::RequestPut(self.put()),
            _ => Request::RequestDeleteRange(self.delete()),
        };
        let request = Some(request);
        pb::RequestOp { request }
    }
}

pub(super) fn is_inverted(key: &Bytes, end: &Bytes) -> bool {
    !matches!(end[..], [] | [0]) && end < key
}
