//! Draws requests. There are few keys and leases, so that requests meet what others have left.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use bytes::Bytes;
use fastrand::Rng;
use raftery_proto::etcdserverpb::compare::{CompareTarget, TargetUnion};
use raftery_proto::etcdserverpb::request_op::Request;
use raftery_proto::etcdserverpb::watch_request::RequestUnion;
use raftery_proto::etcdserverpb::{
    CompactionRequest, Compare, DeleteRangeRequest, HashKvRequest, LeaseGrantRequest,
    LeaseLeasesRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest, PutRequest, RangeRequest,
    ResponseHeader, TxnRequest, WatchCreateRequest,
};

use crate::compat::ops;

/// With more than twelve keys, Go's sorting wouldn't keep the order of equal elements.
const KEYS: [&str; 8] = ["a", "b", "ba", "c", "d", "e", "ee", "f"];
const LEASES: i64 = 4;
/// Leases outlive the test.
const TTL_SECONDS: i64 = 100_000;
const WATCHERS: usize = 6;
/// Transactions that contain each other.
const DEPTH_MAX: usize = 2;

#[derive(Debug)]
pub(super) enum Step {
    Range(RangeRequest),
    Put(PutRequest),
    Delete(DeleteRangeRequest),
    Txn(TxnRequest),
    Compact(CompactionRequest),
    Hash(HashKvRequest),
    Grant(LeaseGrantRequest),
    Revoke(LeaseRevokeRequest),
    TimeToLive(LeaseTimeToLiveRequest),
    Leases(LeaseLeasesRequest),
}

pub(super) struct Generator {
    rng: Rng,
    /// The current revision.
    pub(super) revision: i64,
    compacted: i64,
    /// Whether the present transaction may delete all keys from one on. etcd doesn't see that such a delete and a
    /// put have keys in common, and panics if the put needs the old value of a deleted key.
    deletes_to_end: bool,
    /// The revisions of such transactions, which may have deleted a key and created it again. At such a revision, etcd
    /// takes the key for deleted: it calculates another hash, and a compaction removes the value.
    recreating: BTreeSet<i64>,
}

impl Generator {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            rng: Rng::with_seed(seed),
            revision: 1,
            compacted: 0,
            deletes_to_end: false,
            recreating: BTreeSet::new(),
        }
    }

    /// Learns the revisions from an answer. `header` is `None` if the request was refused.
    pub(super) fn learn(&mut self, step: &Step, header: Option<ResponseHeader>) {
        let Some(header) = header else { return };
        if matches!(step, Step::Txn(_)) && self.deletes_to_end && header.revision > self.revision {
            self.recreating.insert(header.revision);
        }
        self.revision = self.revision.max(header.revision);
        if let Step::Compact(request) = step {
            self.compacted = request.revision;
        }
    }

    pub(super) fn step(&mut self) -> Step {
        match self.rng.u8(..100) {
            0..35 => Step::Put(self.put()),
            35..55 => Step::Range(self.range()),
            55..63 => Step::Delete(self.delete()),
            63..83 => {
                self.deletes_to_end = self.rng.bool();
                Step::Txn(self.txn(DEPTH_MAX))
            }
            83..85 => Step::Compact(CompactionRequest {
                revision: self.revision_that_etcd_handles(self.compacted - 1..=self.revision + 1),
                // The hash would depend on how far the compaction is.
                physical: true,
            }),
            85..87 => Step::Hash(HashKvRequest {
                // etcd remembers hashes of revisions to which it was compacted.
                revision: self.revision_that_etcd_handles(self.compacted + 1..=self.revision + 1),
            }),
            87..91 => Step::Grant(LeaseGrantRequest {
                id: self.lease(),
                ttl: TTL_SECONDS,
            }),
            91..93 => Step::Revoke(LeaseRevokeRequest { id: self.lease() }),
            93..97 => Step::TimeToLive(LeaseTimeToLiveRequest {
                id: self.lease(),
                keys: true,
            }),
            _ => Step::Leases(LeaseLeasesRequest {}),
        }
    }

    /// A watcher of all keys and some of random ranges, from now on or from a revision that is still there.
    pub(super) fn watchers(&mut self) -> Vec<RequestUnion> {
        let mut watcher = || {
            let (key, range_end) = self.key_range();
            let start = self.rng.i64(self.compacted.max(1)..=self.revision);
            RequestUnion::CreateRequest(WatchCreateRequest {
                key,
                range_end,
                start_revision: if self.rng.bool() { start } else { 0 },
                prev_kv: self.rng.bool(),
                filters: if self.one_in(4) {
                    vec![self.rng.i32(0..=1)]
                } else {
                    Vec::new()
                },
                fragment: self.rng.bool(),
                ..Default::default()
            })
        };
        let mut watchers: Vec<RequestUnion> = (0..WATCHERS).map(|_| watcher()).collect();
        watchers.insert(
            0,
            RequestUnion::CreateRequest(WatchCreateRequest {
                range_end: Bytes::from_static(b"\0"),
                prev_kv: true,
                ..Default::default()
            }),
        );
        watchers
    }

    /// The range must end in the future, so that it has such a revision.
    fn revision_that_etcd_handles(&mut self, range: RangeInclusive<i64>) -> i64 {
        loop {
            let revision = self.rng.i64(range.clone());
            if !self.recreating.contains(&revision) {
                return revision;
            }
        }
    }

    fn one_in(&mut self, count: u8) -> bool {
        self.rng.u8(..count) == 0
    }

    fn key(&mut self) -> Bytes {
        if self.one_in(100) {
            return Bytes::new();
        }
        Bytes::from_static(KEYS[self.rng.usize(..KEYS.len())].as_bytes())
    }

    fn lease(&mut self) -> i64 {
        self.rng.i64(1..=LEASES)
    }

    /// One key, the keys between two, or all from one on.
    fn key_range(&mut self) -> (Bytes, Bytes) {
        let end = match self.rng.u8(..10) {
            0..5 => Bytes::new(),
            5..8 => self.key(),
            _ => Bytes::from_static(b"\0"),
        };
        (self.key(), end)
    }

    /// A revision, or mostly 0, which means none.
    fn some_revision(&mut self, one_in: u8) -> i64 {
        let revision = self.rng.i64(self.compacted - 1..=self.revision + 1);
        if self.one_in(one_in) { revision } else { 0 }
    }

    fn range(&mut self) -> RangeRequest {
        let (key, range_end) = self.key_range();
        RangeRequest {
            key,
            range_end,
            limit: if self.one_in(3) {
                self.rng.i64(0..6)
            } else {
                0
            },
            revision: self.some_revision(4),
            sort_order: self.rng.i32(0..=2),
            sort_target: self.rng.i32(0..=4),
            serializable: self.rng.bool(),
            keys_only: self.one_in(8),
            count_only: self.one_in(8),
            min_mod_revision: self.some_revision(10),
            max_mod_revision: self.some_revision(10),
            min_create_revision: self.some_revision(10),
            max_create_revision: self.some_revision(10),
        }
    }

    fn put(&mut self) -> PutRequest {
        let (ignore_value, ignore_lease) = (self.one_in(15), self.one_in(15));
        let value = self.rng.u8(..20).to_string();
        PutRequest {
            key: self.key(),
            value: if ignore_value {
                Bytes::new()
            } else {
                value.into()
            },
            lease: if !ignore_lease && self.one_in(4) {
                self.lease()
            } else {
                0
            },
            prev_kv: self.rng.bool(),
            ignore_value,
            ignore_lease,
        }
    }

    fn delete(&mut self) -> DeleteRangeRequest {
        let (key, range_end) = self.key_range();
        DeleteRangeRequest {
            key,
            range_end,
            prev_kv: self.rng.bool(),
        }
    }

    /// `depth` limits the transactions inside.
    fn txn(&mut self, depth: usize) -> TxnRequest {
        let conditions = self.rng.usize(0..3);
        let [success, failure] = [self.rng.usize(0..4), self.rng.usize(0..3)];
        TxnRequest {
            compare: (0..conditions).map(|_| self.condition()).collect(),
            success: ops((0..success).map(|_| self.operation(depth)).collect()),
            failure: ops((0..failure).map(|_| self.operation(depth)).collect()),
        }
    }

    fn condition(&mut self) -> Compare {
        let number = self.rng.i64(0..4);
        let revision = self.some_revision(2);
        let (target, value) = match self.rng.u8(..5) {
            0 => (CompareTarget::Version, TargetUnion::Version(number)),
            1 => (CompareTarget::Create, TargetUnion::CreateRevision(revision)),
            2 => (CompareTarget::Mod, TargetUnion::ModRevision(revision)),
            3 => (
                CompareTarget::Value,
                TargetUnion::Value(number.to_string().into()),
            ),
            _ => (CompareTarget::Lease, TargetUnion::Lease(number)),
        };
        let (key, range_end) = self.key_range();
        Compare {
            result: self.rng.i32(0..=3),
            target: target.into(),
            key,
            range_end,
            target_union: Some(value),
        }
    }

    fn operation(&mut self, depth: usize) -> Request {
        match self.rng.u8(..10) {
            0..3 => Request::RequestRange(self.range()),
            3..7 => {
                let mut put = self.put();
                if self.deletes_to_end {
                    (put.ignore_value, put.ignore_lease) = (false, false);
                }
                Request::RequestPut(put)
            }
            7..9 => {
                let mut delete = self.delete();
                if !self.deletes_to_end && delete.range_end == "\0" {
                    delete.range_end = Bytes::from_static(b"z");
                }
                Request::RequestDeleteRange(delete)
            }
            _ if depth > 0 => Request::RequestTxn(self.txn(depth - 1)),
            _ => Request::RequestRange(self.range()),
        }
    }
}
