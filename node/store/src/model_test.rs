//! Compares the store with a naive model: a list of all writes, which is searched from the start
//! for each read. The seeds are fixed. A failure prints its seed and step.

use std::collections::BTreeSet;

use bytes::Bytes;
use raftery_fs::MemFs;

use crate::record::{Namespace, Put, Record, Revision};
use crate::testing::TestStore;
use crate::validate::MAX_TXN_OPS_DEFAULT;
use crate::*;

/// Number of leases, from 1 on.
const LEASES: i64 = 4;

/// One write of one key. `kv` is `None` if the key was deleted.
#[derive(Debug, Clone)]
struct Event {
    revision: i64,
    key: Bytes,
    kv: Option<KeyValue>,
}

#[derive(Debug, Clone)]
struct Model {
    events: Vec<Event>,
    revision: i64,
    compact_revision: i64,
    leases: BTreeSet<i64>,
}

/// What an entry does.
#[derive(Debug, Clone)]
enum Step {
    Write(WriteOp),
    Grant(i64),
    Revoke(i64),
}

impl Model {
    fn new() -> Self {
        Self {
            events: Vec::new(),
            revision: 1,
            compact_revision: -1,
            leases: BTreeSet::new(),
        }
    }

    fn revoke(&mut self, lease: i64) {
        self.leases.remove(&lease);
        let everything = KeyRange::From(Bytes::from_static(b"\0"));
        let mut gone = self.scan(&everything, self.revision);
        gone.retain(|kv| kv.lease == lease);
        self.revision += i64::from(!gone.is_empty());
        for kv in gone {
            self.events.push(Event {
                revision: self.revision,
                key: kv.key,
                kv: None,
            });
        }
    }

    fn lease_keys(&self, lease: i64) -> Vec<Bytes> {
        let everything = KeyRange::From(Bytes::from_static(b"\0"));
        let attached = self.scan(&everything, self.revision).into_iter();
        attached
            .filter(|kv| kv.lease == lease)
            .map(|kv| kv.key)
            .collect()
    }

    fn get(&self, key: &[u8], revision: i64) -> Option<KeyValue> {
        let event = self
            .events
            .iter()
            .rfind(|event| event.key == key && event.revision <= revision);
        event.and_then(|event| event.kv.clone())
    }

    fn scan(&self, range: &KeyRange, revision: i64) -> Vec<KeyValue> {
        let mut keys: Vec<&Bytes> = self.events.iter().map(|event| &event.key).collect();
        keys.sort();
        keys.dedup();
        let inside = keys.into_iter().filter(|key| range.contains(key));
        inside.filter_map(|key| self.get(key, revision)).collect()
    }

    fn range(&self, op: &RangeOp, now: i64) -> Result<RangeResult, StoreError> {
        if op.revision > now {
            let (requested, current_revision) = (op.revision, now);
            return Err(StoreError::FutureRevision {
                requested,
                current_revision,
            });
        }
        let revision = if op.revision > 0 { op.revision } else { now };
        if revision < self.compact_revision {
            let compact_revision = self.compact_revision;
            return Err(StoreError::Compacted {
                requested: revision,
                compact_revision,
            });
        }
        let mut kvs = self.scan(&op.range, revision);
        let count = kvs.len() as i64;
        let limit = if op.limit > 0 {
            op.limit as usize
        } else {
            usize::MAX
        };
        let is_unordered = op.sort_order == SortOrder::None
            || (op.sort_order == SortOrder::Ascend && op.sort_target == SortTarget::Key);
        let bounds = [
            (op.min_mod_revision, op.max_mod_revision),
            (op.min_create_revision, op.max_create_revision),
        ];
        if is_unordered && bounds == [(0, 0); 2] {
            kvs.truncate(limit.saturating_add(1));
        }
        kvs.retain(|kv| {
            [kv.mod_revision, kv.create_revision]
                .iter()
                .zip(bounds)
                .all(|(at, (min, max))| (min == 0 || *at >= min) && (max == 0 || *at <= max))
        });
        let rank = |kv: &KeyValue| match op.sort_target {
            SortTarget::Key => (0, kv.key.clone()),
            SortTarget::Version => (kv.version, Bytes::new()),
            SortTarget::CreateRevision => (kv.create_revision, Bytes::new()),
            SortTarget::ModRevision => (kv.mod_revision, Bytes::new()),
            SortTarget::Value => (0, kv.value.clone()),
        };
        if op.sort_order == SortOrder::Descend {
            kvs.sort_by_key(|kv| std::cmp::Reverse(rank(kv)));
        } else {
            kvs.sort_by_key(rank);
        }
        let more = kvs.len() > limit && !op.count_only;
        kvs.truncate(if op.count_only { 0 } else { limit });
        if op.keys_only {
            for kv in &mut kvs {
                kv.value = Bytes::new();
            }
        }
        Ok(RangeResult {
            kvs,
            more,
            count,
            revision: now,
        })
    }

    /// Calculates the hash of etcd's HashKV from all writes, in order. Of the compacted writes, it
    /// only covers those that are visible at `revision`. If no key is visible there, it covers
    /// those that are visible at the compact revision.
    fn hash_kv(&self, revision: i64) -> u32 {
        let is_seen = |place: usize, at: i64| {
            let event = &self.events[place];
            let is_newest = |other: &Event| other.key == event.key && other.revision <= at;
            event.kv.is_some() && self.events.iter().rposition(is_newest) == Some(place)
        };
        let has_visible_key = (0..self.events.len()).any(|place| is_seen(place, revision));
        let compacted_as_of = if has_visible_key {
            revision
        } else {
            self.compact_revision
        };
        let mut hash = crc32c::crc32c(b"key");
        let (mut main, mut sub) = (0, 0);
        for (place, event) in self.events.iter().enumerate() {
            sub = if event.revision == main { sub + 1 } else { 0 };
            main = event.revision;
            let is_compacted = main <= self.compact_revision;
            if main > revision || (is_compacted && !is_seen(place, compacted_as_of)) {
                continue;
            }
            let put = event.kv.as_ref().map(|kv| Put {
                plain_bytes: None,
                create_revision: kv.create_revision,
                version: kv.version,
                lease: kv.lease,
                value: &kv.value,
            });
            let record = Record {
                namespace: Namespace::Keys,
                key: &event.key,
                revision: Revision { main, sub },
                put,
            };
            let mut encoded = Vec::new();
            etcd_writes::encode_etcd_write(&record, &mut encoded);
            hash = crc32c::crc32c_append(hash, &encoded);
        }
        hash
    }

    fn put(&mut self, op: &PutOp, at: i64) -> Result<PutResult, StoreError> {
        if op.lease != 0 && !self.leases.contains(&op.lease) {
            return Err(StoreError::LeaseNotFound { lease: op.lease });
        }
        let before = self.get(&op.key, i64::MAX);
        if before.is_none() && (op.ignore_value || op.ignore_lease) {
            return Err(StoreError::KeyNotFound);
        }
        let kv = KeyValue {
            key: op.key.clone(),
            create_revision: before.as_ref().map_or(at, |kv| kv.create_revision),
            mod_revision: at,
            version: before.as_ref().map_or(0, |kv| kv.version) + 1,
            value: match &before {
                Some(before) if op.ignore_value => before.value.clone(),
                _ => op.value.clone(),
            },
            lease: match &before {
                Some(before) if op.ignore_lease => before.lease,
                _ => op.lease,
            },
        };
        self.events.push(Event {
            revision: at,
            key: op.key.clone(),
            kv: Some(kv),
        });
        Ok(PutResult {
            prev_kv: if op.prev_kv { before } else { None },
            revision: at,
        })
    }

    /// `now` is the revision that reads see. `at` is the revision of the delete.
    fn delete(&mut self, op: &DeleteRangeOp, now: i64, at: i64) -> DeleteRangeResult {
        let gone = self.scan(&op.range, now);
        for kv in &gone {
            self.events.push(Event {
                revision: at,
                key: kv.key.clone(),
                kv: None,
            });
        }
        DeleteRangeResult {
            deleted: gone.len() as i64,
            revision: if gone.is_empty() { now } else { at },
            prev_kvs: if op.prev_kv { gone } else { Vec::new() },
        }
    }

    fn holds(&self, compare: &Compare) -> bool {
        let mut kvs = self.scan(&compare.range, self.revision);
        if kvs.is_empty() {
            if matches!(compare.target, CompareTarget::Value(_)) {
                return false;
            }
            kvs.push(KeyValue::default());
        }
        kvs.iter().all(|kv| {
            let order = match &compare.target {
                CompareTarget::Version(given) => kv.version.cmp(given),
                CompareTarget::CreateRevision(given) => kv.create_revision.cmp(given),
                CompareTarget::ModRevision(given) => kv.mod_revision.cmp(given),
                CompareTarget::Value(given) => kv.value.cmp(given),
                CompareTarget::Lease(given) => kv.lease.cmp(given),
            };
            match compare.result {
                CompareResult::Equal => order.is_eq(),
                CompareResult::NotEqual => order.is_ne(),
                CompareResult::Greater => order.is_gt(),
                CompareResult::Less => order.is_lt(),
            }
        })
    }

    fn txn(&mut self, op: &TxnOp) -> Result<TxnResult, StoreError> {
        let before = self.clone();
        let at = self.revision + 1;
        before.check(op)?;
        let mut result = self.run(op, &before, at)?;
        if self.events.len() > before.events.len() {
            self.revision = at;
        }
        result.revision = self.revision;
        Ok(result)
    }

    fn branch<'a>(&self, op: &'a TxnOp) -> (bool, &'a [TxnRequestOp]) {
        let holds = op.compare.iter().all(|compare| self.holds(compare));
        (holds, if holds { &op.success } else { &op.failure })
    }

    fn check(&self, op: &TxnOp) -> Result<(), StoreError> {
        for op in self.branch(op).1 {
            match op {
                TxnRequestOp::Range(op) if op.revision > self.revision => {
                    let (requested, current_revision) = (op.revision, self.revision);
                    return Err(StoreError::FutureRevision {
                        requested,
                        current_revision,
                    });
                }
                TxnRequestOp::Range(op)
                    if op.revision != 0 && op.revision < self.compact_revision =>
                {
                    let (requested, compact_revision) = (op.revision, self.compact_revision);
                    return Err(StoreError::Compacted {
                        requested,
                        compact_revision,
                    });
                }
                TxnRequestOp::Range(_) | TxnRequestOp::DeleteRange(_) => {}
                TxnRequestOp::Put(op) => {
                    self.clone().put(op, self.revision + 1)?;
                }
                TxnRequestOp::Txn(op) => self.check(op)?,
            }
        }
        Ok(())
    }

    fn run(&mut self, op: &TxnOp, before: &Self, at: i64) -> Result<TxnResult, StoreError> {
        let (succeeded, ops) = before.branch(op);
        let mut responses = Vec::new();
        for op in ops {
            let has_written = self.events.len() > before.events.len();
            let now = if has_written { at } else { before.revision };
            responses.push(match op {
                TxnRequestOp::Range(op) => TxnResponseOp::Range(self.range(op, now)?),
                TxnRequestOp::Put(op) => TxnResponseOp::Put(self.put(op, at)?),
                TxnRequestOp::DeleteRange(op) => {
                    TxnResponseOp::DeleteRange(self.delete(op, now, at))
                }
                TxnRequestOp::Txn(op) => TxnResponseOp::Txn(self.run(op, before, at)?),
            });
        }
        Ok(TxnResult {
            succeeded,
            responses,
            revision: 0,
        })
    }

    fn apply(&mut self, op: &WriteOp) -> Result<WriteResult, StoreError> {
        let mut next = self.clone();
        let at = self.revision + 1;
        let result = match op {
            WriteOp::Put(op) => WriteResult::Put(next.put(op, at)?),
            WriteOp::DeleteRange(op) => {
                WriteResult::DeleteRange(next.delete(op, self.revision, at))
            }
            WriteOp::Txn(op) => WriteResult::Txn(next.txn(op)?),
            WriteOp::Compact { revision } => {
                let (requested, current_revision) = (*revision, self.revision);
                let compact_revision = self.compact_revision;
                if requested <= compact_revision {
                    return Err(StoreError::Compacted {
                        requested,
                        compact_revision,
                    });
                }
                if requested > current_revision {
                    return Err(StoreError::FutureRevision {
                        requested,
                        current_revision,
                    });
                }
                next.compact_revision = requested;
                WriteResult::Compact {
                    revision: current_revision,
                }
            }
        };
        next.revision = result.revision();
        *self = next;
        Ok(result)
    }
}

/// Generates random operations on a few keys and recent revisions, so that they affect each other.
struct Generator {
    random: fastrand::Rng,
    revision: i64,
}

impl Generator {
    fn one_in(&mut self, n: u32) -> bool {
        self.random.u32(0..n) == 0
    }

    fn key(&mut self) -> Bytes {
        let keys = ["a", "aa", "ab", "b", "c", "d", "\0"];
        Bytes::from_static(self.random.choice(keys).unwrap().as_bytes())
    }

    fn value(&mut self) -> Bytes {
        Bytes::copy_from_slice(&[b'0' + self.random.u8(0..4)])
    }

    fn revision(&mut self) -> i64 {
        if self.one_in(2) {
            0
        } else {
            self.random.i64(-2..=self.revision + 1)
        }
    }

    fn bound(&mut self) -> i64 {
        if self.one_in(6) {
            self.random.i64(1..=self.revision + 1)
        } else {
            0
        }
    }

    fn range(&mut self) -> KeyRange {
        let end = match self.random.u32(0..4) {
            0 | 1 => Bytes::new(),
            2 => Bytes::from_static(b"\0"),
            _ => self.key(),
        };
        KeyRange::from_etcd(self.key(), end)
    }

    fn range_op(&mut self) -> RangeOp {
        RangeOp {
            range: self.range(),
            limit: self.random.i64(-1..4),
            revision: self.revision(),
            sort_order: SortOrder::try_from(self.random.i32(0..3)).unwrap(),
            sort_target: SortTarget::try_from(self.random.i32(0..5)).unwrap(),
            keys_only: self.one_in(4),
            count_only: self.one_in(6),
            min_mod_revision: self.bound(),
            max_mod_revision: self.bound(),
            min_create_revision: self.bound(),
            max_create_revision: self.bound(),
        }
    }

    fn put_op(&mut self) -> PutOp {
        let ignore_value = self.one_in(6);
        let ignore_lease = self.one_in(12);
        PutOp {
            key: self.key(),
            value: if ignore_value {
                Bytes::new()
            } else {
                self.value()
            },
            lease: if ignore_lease || self.one_in(2) {
                0
            } else {
                self.lease()
            },
            prev_kv: self.one_in(2),
            ignore_value,
            ignore_lease,
        }
    }

    fn delete_op(&mut self) -> DeleteRangeOp {
        DeleteRangeOp {
            range: self.range(),
            prev_kv: self.one_in(2),
        }
    }

    fn compare(&mut self) -> Compare {
        let number = self.random.i64(0..=self.revision.min(6));
        let target = match self.random.u32(0..5) {
            0 => CompareTarget::Version(number),
            1 => CompareTarget::CreateRevision(number),
            2 => CompareTarget::ModRevision(number),
            3 => CompareTarget::Value(self.value()),
            _ => CompareTarget::Lease(self.random.i64(0..=LEASES)),
        };
        let results = [
            CompareResult::Equal,
            CompareResult::NotEqual,
            CompareResult::Greater,
            CompareResult::Less,
        ];
        let result = *self.random.choice(&results).unwrap();
        Compare {
            range: self.range(),
            result,
            target,
        }
    }

    fn txn_op(&mut self, depth: u32) -> TxnOp {
        let compare = (0..self.random.u32(0..3)).map(|_| self.compare()).collect();
        let success = self.request_ops(depth);
        let failure = self.request_ops(depth);
        TxnOp {
            compare,
            success,
            failure,
        }
    }

    fn request_ops(&mut self, depth: u32) -> Vec<TxnRequestOp> {
        let count = self.random.u32(0..4);
        (0..count)
            .map(
                |_| match self.random.u32(0..if depth == 0 { 3 } else { 4 }) {
                    0 => TxnRequestOp::Range(self.range_op()),
                    1 => TxnRequestOp::Put(self.put_op()),
                    2 => TxnRequestOp::DeleteRange(self.delete_op()),
                    _ => TxnRequestOp::Txn(self.txn_op(depth - 1)),
                },
            )
            .collect()
    }

    fn lease(&mut self) -> i64 {
        self.random.i64(1..=LEASES)
    }

    fn step(&mut self) -> Step {
        match self.random.u32(0..16) {
            0 | 1 => Step::Grant(self.lease()),
            2 => Step::Revoke(self.lease()),
            _ => Step::Write(self.write_op()),
        }
    }

    /// Returns an operation that passes validation.
    fn write_op(&mut self) -> WriteOp {
        loop {
            let op = match self.random.u32(0..20) {
                0..8 => WriteOp::Put(self.put_op()),
                8..11 => WriteOp::DeleteRange(self.delete_op()),
                11..19 => WriteOp::Txn(self.txn_op(2)),
                _ => WriteOp::Compact {
                    revision: self.random.i64(-1..=self.revision + 1),
                },
            };
            match &op {
                WriteOp::Txn(txn) if txn.validate(MAX_TXN_OPS_DEFAULT).is_err() => {}
                _ => return op,
            }
        }
    }
}

/// Counts what happened in a run. A run in which something never happens proves little.
#[derive(Default)]
struct RunStats {
    accepted: u32,
    refused: u32,
    unchanged: u32,
    compacted: u32,
    crashed: u32,
    lost: u32,
    rewritten: u32,
    installed: u32,
    /// Revocations of leases that had keys.
    revoked: u32,
}

/// Randomly flushes, syncs, crashes, rewrites or replaces the store.
fn disturb(
    store: &mut TestStore,
    rewrite: &mut Option<Rewrite<MemFs>>,
    random: &mut fastrand::Rng,
    met: &mut RunStats,
) {
    match random.u32(0..40) {
        0..4 => drop(store.store.flush().unwrap()),
        4..6 => store.sync(),
        9..12 => {
            store.store.sweep();
            if !store.store.is_defragmenting() {
                store.store.begin_defragmenting();
            }
            store.store.index.defragment(8);
        }
        6 => store.checkpoint(),
        7 if random.bool() => {
            let before = store.applied();
            let durable = store.durable();
            store.crash(random);
            *rewrite = None;
            assert!(durable <= store.applied() && store.applied() <= before);
            met.crashed += 1;
            met.lost += u32::from(store.applied() < before);
        }
        8 if random.u32(0..3) == 0 => {
            // A rewrite in progress must notice that a snapshot has replaced its state.
            store.reinstall();
            met.installed += 1;
        }
        _ => {}
    }
    if store.wants_checkpoint() && random.bool() {
        store.checkpoint();
    }
    *rewrite = rewrite.take().or_else(|| store.store.next_rewrite());
    if rewrite.is_none() && !store.index.is_sweep_pending() {
        store.check_space_bound().unwrap();
    }
    for _ in 0..random.u32(0..4) {
        let Some(running) = rewrite else { break };
        if !store.step(running) {
            *rewrite = None;
            met.rewritten += 1;
        }
    }
}

/// Executes a step on a member on which no client waits for the answer.
fn apply_to_twin(twin: &mut TestStore, step: &Step) {
    match step {
        Step::Write(op) => drop(twin.apply_unawaited(op)),
        Step::Grant(lease) => twin.grant(*lease),
        Step::Revoke(lease) => twin.revoke(&[*lease]),
    }
}

fn change_lease(store: &mut TestStore, model: &mut Model, step: &Step, met: &mut RunStats) {
    match step {
        Step::Write(_) => {}
        Step::Grant(lease) => {
            store.grant(*lease);
            model.leases.insert(*lease);
        }
        Step::Revoke(lease) => {
            let keys = model.lease_keys(*lease);
            assert!(store.lease_keys(*lease).eq(keys.iter()), "{step:?}");
            met.revoked += u32::from(!keys.is_empty());
            store.revoke(&[*lease]);
            model.revoke(*lease);
        }
    }
    assert_eq!(store.revision(), model.revision, "{step:?}");
}

/// Compares the events since the last compaction with the model, for the keys of a random range.
/// Reads them in random steps.
fn check_events(store: &TestStore, model: &Model, draw: &mut Generator) {
    let range = draw.range();
    let compacted = model.compact_revision;
    // Two writes of the same key in one revision count as one, once that revision is compacted.
    let is_replaced = |place: usize| {
        let (event, later) = (&model.events[place], &model.events[place + 1..]);
        let is_same = |other: &Event| other.revision == event.revision && other.key == event.key;
        event.revision == compacted && later.iter().any(is_same)
    };
    let expected = (0..model.events.len()).filter(|place| {
        let event = &model.events[*place];
        event.revision >= compacted && range.contains(&event.key) && !is_replaced(*place)
    });
    let mut expected = expected.map(|place| &model.events[place]).peekable();
    let mut next = HistoryPosition::start_of(compacted);
    let mut search = EventSearch::new(vec![range.clone()]);
    while next.revision() <= store.revision() {
        let visits_max = draw.random.usize(1..20);
        let located = store.search_events(&mut search, next, visits_max, |key| range.contains(key));
        let located = located.unwrap();
        assert!(located.next > next);
        next = located.next;
        for event in located.events {
            let found = event.read(true).unwrap();
            let is_expected = |event: &&Event| {
                event.revision == found.kv.mod_revision
                    && event.key == found.kv.key
                    && event.kv.is_none() == found.is_delete
            };
            let Some(event) = expected.next_if(is_expected) else {
                assert_eq!(found.kv.mod_revision, compacted, "{found:?}");
                continue;
            };
            if let Some(kv) = &event.kv {
                assert_eq!(*kv, found.kv);
            }
            // A key that the same transaction has deleted before counts as new.
            let is_created = found.kv.create_revision == event.revision;
            let before = model.get(&event.key, event.revision - 1);
            let before = before.filter(|_| !is_created);
            assert!(
                found.prev_kv == before || (event.revision <= compacted && found.prev_kv.is_none()),
                "{found:?} after {before:?}"
            );
        }
    }
    assert!(expected.next().is_none());
}

fn run(seed: u64, steps: u32, met: &mut RunStats) {
    let mut draw = Generator {
        random: fastrand::Rng::with_seed(seed),
        revision: 1,
    };
    let mut random = fastrand::Rng::with_seed(seed);
    let mut watcher = Generator {
        random: fastrand::Rng::with_seed(seed),
        revision: 1,
    };
    let (mut store, mut twin, mut model) = (TestStore::new(), TestStore::new(), Model::new());
    // The model and the twin's hash and size after each entry.
    let mut past = vec![(model.clone(), twin.hash(), twin.logical_bytes())];
    let mut ops = Vec::new();
    let mut rewrite = None;
    for step in 0..steps {
        let reopened = met.crashed + met.installed;
        disturb(&mut store, &mut rewrite, &mut random, met);
        let applied = store.applied().index as usize;
        if applied < ops.len() {
            past.truncate(applied + 1);
            ops.truncate(applied);
            model = past[applied].0.clone();
            twin = TestStore::new();
            for op in &ops {
                apply_to_twin(&mut twin, op);
            }
        }
        if met.crashed + met.installed > reopened {
            store.store.set_leases(model.leases.iter().copied());
        }
        assert_eq!(
            (store.hash(), store.logical_bytes()),
            (past[applied].1, past[applied].2),
            "seed {seed}, step {step}"
        );
        draw.revision = store.revision();
        let drawn = draw.step();
        ops.push(drawn.clone());
        let Step::Write(op) = drawn else {
            change_lease(&mut store, &mut model, &drawn, met);
            apply_to_twin(&mut twin, &drawn);
            store.check_invariants();
            past.push((model.clone(), twin.hash(), twin.logical_bytes()));
            continue;
        };
        let (hash, revision) = (store.hash(), store.revision());
        let result = store.apply(&op);
        assert_eq!(result, model.apply(&op), "seed {seed}, step {step}: {op:?}");
        // A member on which no client waits for the answer must reach the same state.
        let revision_of = |result: &Result<WriteResult, StoreError>| {
            let result = result.as_ref();
            result.map(WriteResult::revision).map_err(StoreError::clone)
        };
        assert_eq!(
            revision_of(&twin.apply_unawaited(&op)),
            revision_of(&result)
        );
        assert_eq!(
            store.revision(),
            model.revision,
            "seed {seed}, step {step}: {op:?}"
        );
        assert_eq!(store.compact_revision(), model.compact_revision);
        store.check_invariants();
        match &result {
            Ok(WriteResult::Compact { .. }) => met.compacted += 1,
            Ok(_) if store.revision() > revision => met.accepted += 1,
            Ok(_) | Err(_) => {
                assert_eq!(store.hash(), hash, "seed {seed}, step {step}: {op:?}");
                let counter = if result.is_ok() {
                    &mut met.unchanged
                } else {
                    &mut met.refused
                };
                *counter += 1;
            }
        }
        past.push((model.clone(), twin.hash(), twin.logical_bytes()));
        draw.revision = store.revision();
        check_events(&store, &model, &mut watcher);
        // Not after each step, because the model's hash is slow.
        if step % 8 == 0 {
            let revision = (model.revision - i64::from(step % 3)).max(model.compact_revision);
            let hashed = if revision == 0 {
                model.revision
            } else {
                revision
            };
            assert_eq!(
                store.hash_kv(revision).map(|hash| hash.hash),
                Ok(model.hash_kv(hashed)),
                "seed {seed}, step {step}: revision {revision}"
            );
        }
        for _ in 0..3 {
            let op = draw.range_op();
            let expected = model.range(&op, model.revision);
            let kvs = expected.iter().flat_map(|result| &result.kvs);
            let bytes: usize = kvs.map(|kv| kv.key.len() + kv.value.len()).sum();
            assert!(
                bytes as u64 <= store.range_answer_bytes(&op),
                "seed {seed}, step {step}: {op:?}"
            );
            let mut estimate = RangeEstimate::new(&op);
            let in_steps = std::iter::repeat_with(|| estimate.step(&store.store, 2));
            assert_eq!(
                in_steps.flatten().next(),
                Some(store.range_answer_bytes(&op)),
                "seed {seed}, step {step}, in steps: {op:?}"
            );
            assert_eq!(
                store.range(&op),
                expected,
                "seed {seed}, step {step}: {op:?}"
            );
            assert_eq!(
                store.range_in_steps(&op, draw.random.usize(1..4)),
                expected,
                "seed {seed}, step {step}, in steps: {op:?}"
            );
        }
        let op = draw.txn_op(0);
        if op.is_read_only() {
            let expected = model.clone().txn(&op);
            assert_eq!(
                store.read_txn(&op),
                expected,
                "seed {seed}, step {step}: {op:?}"
            );
        }
    }
    assert_eq!(store.hash(), twin.hash());
}

#[test]
fn the_store_answers_like_the_naive_model() {
    let mut met = RunStats::default();
    for seed in 0..60 {
        run(seed, 150, &mut met);
    }
    for (what, count) in [
        ("accepted", met.accepted),
        ("refused", met.refused),
        ("unchanged", met.unchanged),
        ("compacted", met.compacted),
        ("crashes", met.crashed),
        ("lost", met.lost),
        ("rewritten", met.rewritten),
        ("installed", met.installed),
        ("revoked", met.revoked),
    ] {
        assert!(count > 50, "only {count} operations were {what}");
    }
}
