//! A store on an in-memory disk, for tests of answers rather than files.

use std::ops::Deref;
use std::path::Path;

use bytes::Bytes;
use raftery_fs::MemFs;

use crate::*;

/// Small segments, so that a few entries fill one.
pub(crate) const OPTIONS: StoreOptions = StoreOptions {
    segment_bytes: 6 << 10,
    live_percent_min: 50,
    buffered_bytes_max: 32 << 10,
    relocations_max: 3,
};

pub(crate) fn dir() -> &'static Path {
    Path::new("/data/store")
}

pub(crate) fn at(index: u64) -> AppliedId {
    AppliedId {
        term: 1 + index / 100,
        index,
    }
}

/// A store that numbers its entries automatically. Tests fail on any file system error.
#[derive(Debug)]
pub(crate) struct TestStore {
    pub(crate) fs: MemFs,
    pub(crate) store: Store<MemFs>,
}

impl Deref for TestStore {
    type Target = Store<MemFs>;

    fn deref(&self) -> &Store<MemFs> {
        &self.store
    }
}

impl TestStore {
    pub(crate) fn new() -> Self {
        let fs = MemFs::new(1);
        let store = Store::create(fs.clone(), dir(), OPTIONS, Bytes::new()).unwrap();
        Self { fs, store }
    }

    pub(crate) fn sync(&mut self) {
        self.store.flush().unwrap();
        let synced = self.store.sync_point().run().unwrap();
        self.store.on_synced(synced);
    }

    pub(crate) fn checkpoint(&mut self) {
        let done = self.store.checkpoint(Bytes::new()).unwrap().run().unwrap();
        self.store.on_checkpointed(done);
    }

    /// Simulates a power failure, then opens the store again. The caller sets the leases.
    pub(crate) fn crash(&mut self, rng: &mut fastrand::Rng) {
        self.fs.crash_at_random(rng);
        let opened = Store::open(self.fs.clone(), dir(), OPTIONS, 0).unwrap();
        (self.store, _) = opened.expect("the store exists");
    }

    /// Executes one step of a rewrite. Returns true if there are more.
    pub(crate) fn step(&mut self, rewrite: &mut Rewrite<MemFs>) -> bool {
        match rewrite.step().unwrap() {
            Some(RewriteNeeds::CheckLiveness) => self.store.check_liveness(rewrite),
            Some(RewriteNeeds::ApplyRewrite) => self.store.apply_rewrite(rewrite).unwrap(),
            None => return false,
        }
        true
    }

    /// Takes a snapshot and replaces the store's state with it. The caller sets the leases.
    pub(crate) fn reinstall(&mut self) {
        let snapshot = self.store.snapshot(Bytes::new()).unwrap();
        let mut receiver = self.store.receive_snapshot(snapshot.size(), 0).unwrap();
        while receiver.received() < snapshot.size() {
            let chunk = snapshot.read_chunk(receiver.received(), 1_000).unwrap();
            receiver.write(&chunk).unwrap();
        }
        let received = match snapshot.at().index % 2 {
            0 => receiver.finish().unwrap(),
            _ => receiver.finish_without_index().unwrap(),
        };
        let (opened, retired) = self.store.install(received).unwrap();
        assert_eq!(opened.applied, snapshot.at());
        retired.remove().unwrap();
    }

    pub(crate) fn apply(&mut self, op: &WriteOp) -> Result<WriteResult, StoreError> {
        self.apply_with_options(op, AnswerOptions::UNLIMITED)
    }

    /// Applies `op` like a member on which no client waits for the answer.
    pub(crate) fn apply_unawaited(&mut self, op: &WriteOp) -> Result<WriteResult, StoreError> {
        let answering = AnswerOptions {
            is_awaited: false,
            bytes_max: None,
        };
        self.apply_with_options(op, answering)
    }

    pub(crate) fn apply_with_options(
        &mut self,
        op: &WriteOp,
        answering: AnswerOptions,
    ) -> Result<WriteResult, StoreError> {
        let next = at(self.store.applied().index + 1);
        Store::apply_with_options(&mut self.store, next, op, answering).unwrap()
    }

    pub(crate) fn grant(&mut self, lease: i64) {
        let next = at(self.store.applied().index + 1);
        self.store
            .record_applied(next, Some(b"granted"), None)
            .unwrap();
        self.store.add_lease(lease);
    }

    pub(crate) fn revoke(&mut self, leases: &[i64]) {
        let next = at(self.store.applied().index + 1);
        let revoked = Store::revoke_leases(&mut self.store, next, leases, Some(b"revoked"));
        revoked.unwrap();
    }

    pub(crate) fn range(&self, op: &RangeOp) -> Result<RangeResult, StoreError> {
        refusal(self.store.range(op))
    }

    pub(crate) fn range_in_steps(
        &self,
        op: &RangeOp,
        visits_max: usize,
    ) -> Result<RangeResult, StoreError> {
        let mut read = self.store.begin_range(op.clone())?;
        let mut kvs = Vec::new();
        loop {
            let is_complete = refusal(read.step(&self.store, visits_max))?;
            read.sort();
            kvs.append(&mut read.take_pairs());
            if is_complete {
                let result = read.into_result();
                return Ok(RangeResult { kvs, ..result });
            }
        }
    }

    pub(crate) fn read_txn(&self, op: &TxnOp) -> Result<TxnResult, StoreError> {
        refusal(self.store.read_txn(op))
    }

    pub(crate) fn hash(&self) -> u64 {
        self.store.hash().unwrap()
    }

    pub(crate) fn hash_kv(&self, revision: i64) -> Result<KvHash, StoreError> {
        let mut scope = self.store.hash_kv(revision)?;
        let mut hasher = loop {
            if let Some(hasher) = self.store.visit_keys(&mut scope)? {
                break hasher;
            }
        };
        loop {
            if let Some(hash) = hasher.step().unwrap() {
                return Ok(hash);
            }
        }
    }
}

fn refusal<T>(result: Result<T, ReadError>) -> Result<T, StoreError> {
    result.map_err(|error| match error {
        ReadError::Refused(refusal) => refusal,
        ReadError::Io(error) => panic!("{error}"),
    })
}
