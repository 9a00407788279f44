use raftery_behaviour::{Rules, Scoring, Window};
use raftery_fs::RealFs;
use raftery_ledger::{LedgerBatch, LedgerRow};
use raftery_raft::MemberId;
use raftery_store::{
    Compare, CompareResult, CompareTarget, DeleteRangeOp, KeyRange, PutOp, RangeOp, SortOrder,
    SortTarget, TxnOp, TxnRequestOp, WriteOp,
};

use super::*;
use crate::alarms::{Alarm, AlarmKind};
use crate::command::{ClientRequestId, ForwardError};
use crate::leases::LeaseRenewal;

pub(super) const FULL_OPTIONS: ApplyOptions = ApplyOptions {
    is_awaited: true,
    may_take_long: true,
};

pub(super) fn entry(index: u64, command: &Command) -> Entry {
    let waiter = ClientRequestId {
        origin: MemberId(1),
        request: 0,
    };
    Entry {
        id: LogId {
            term: Term(1),
            index: LogIndex(index),
        },
        payload: Payload::Data(command::encode(waiter, command).unwrap()),
    }
}

fn open(data_dir: &Path) -> State<RealFs> {
    let options = StoreOptions::default();
    State::open(RealFs, data_dir, options, ClusterVersion::HIGHEST, 0).unwrap()
}

/// A state in a temporary directory.
pub(super) struct StoredState {
    dir: tempfile::TempDir,
    pub(super) state: State<RealFs>,
}

impl StoredState {
    pub(super) fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let state = open(dir.path());
        Self { dir, state }
    }

    /// Applies a batch for each of these windows; the entry of window `n` has index `n + 1`.
    fn judge(&mut self, windows: std::ops::Range<u64>) {
        for window in windows {
            let batch = LedgerBatch {
                rules: Rules::HIGHEST,
                term: 1,
                window: Window(window),
                at_unix_ms: 1_000 * window,
                window_ms: 1_000,
                scoring: None,
                verdicts: Vec::new(),
                intervals: Vec::new(),
            };
            let entry = entry(window + 1, &Command::Ledger(batch));
            self.state.apply(&entry, FULL_OPTIONS).unwrap();
        }
    }

    fn rows(&self) -> Vec<LedgerRow> {
        let rows = self.state.cluster.ledger.rows(0, usize::MAX);
        self.state.locate(rows).read().unwrap().rows
    }

    fn assert_has(&self, windows: u64) {
        let rows = self.rows();
        assert_eq!(rows.len() as u64, windows);
        for (row, window) in rows.iter().zip(0..) {
            assert_eq!(row.batch.window, Window(window));
        }
        for (row, next) in rows.iter().zip(rows.iter().skip(1)) {
            assert_eq!(next.chain, row.chain.after(next.index, &next.batch));
        }
    }

    /// Makes all applied entries durable, closes the state and opens it again.
    pub(super) fn restart(self) -> Self {
        let Self { dir, mut state } = self;
        state.store.flush().unwrap();
        state.store.sync_point().run().map(drop).unwrap();
        drop(state);
        let state = open(dir.path());
        Self { dir, state }
    }

    pub(super) fn checkpoint(&mut self) {
        let done = self.state.checkpoint().unwrap().run().unwrap();
        self.state.store.on_checkpointed(done);
    }

    /// Replaces the state by a snapshot of another one.
    pub(super) fn install_from(&mut self, other: &mut Self) {
        let (_, snapshot) = other.state.snapshot().unwrap();
        let store = &self.state.store;
        let mut receiver = store.receive_snapshot(snapshot.size(), 0).unwrap();
        while receiver.received() < snapshot.size() {
            let chunk = snapshot.read_chunk(receiver.received(), 1 << 20).unwrap();
            receiver.write(&chunk).unwrap();
        }
        let received = receiver.finish().unwrap();
        self.state.install(received).unwrap().remove().unwrap();
    }
}

#[test]
fn old_ledger_batches_are_read_from_disk_after_a_restart() {
    let mut stored = StoredState::new();
    stored.judge(0..600);
    stored.assert_has(600);
    let mut stored = stored.restart();
    stored.assert_has(600);
    stored.checkpoint();
    stored.judge(600..1_000);
    let stored = stored.restart();
    stored.assert_has(1_000);
}

#[test]
fn a_snapshot_contains_the_ledger_batches_on_disk() {
    let mut leader = StoredState::new();
    leader.judge(0..600);
    let mut member = StoredState::new();
    member.judge(0..300);
    member.install_from(&mut leader);
    leader.judge(600..900);
    member.assert_has(600);
    member.judge(600..900);
    assert_eq!(member.rows(), leader.rows());
    member.restart().assert_has(900);
}

#[test]
fn a_missing_ledger_block_is_named_in_the_error() {
    let mut stored = StoredState::new();
    stored.judge(0..600);
    stored.state.store.drop_blobs_before(1);
    let rows = stored.state.cluster.ledger.rows(0, 10);
    let error = stored.state.locate(rows).read().unwrap_err();
    assert_eq!(
        error.to_string(),
        "ledger block 0 is missing from the store"
    );
}

#[test]
fn a_node_refuses_a_cluster_version_that_it_does_not_support() {
    fn assert_refused<T: std::fmt::Debug>(result: Result<T, StateError>) {
        let error = result.unwrap_err();
        let is_version = matches!(
            error,
            StateError::Command(CommandError::ClusterVersion { .. })
        );
        assert!(is_version, "{error}");
    }
    let next = ClusterVersion(ClusterVersion::HIGHEST.0 + 1);
    let raise = entry(1, &Command::SetClusterVersion { version: next });
    let StoredState { dir, mut state } = StoredState::new();
    assert_refused(state.apply(&raise, FULL_OPTIONS));
    state.store.flush().unwrap();
    state.store.sync_point().run().map(drop).unwrap();
    drop(state);
    let options = StoreOptions::default();
    let open = |supported| State::open(RealFs, dir.path(), options, supported, 0);
    assert_refused(open(ClusterVersion::HIGHEST));

    let mut newer = open(next).unwrap();
    let done = newer.checkpoint().unwrap().run().unwrap();
    newer.store.on_checkpointed(done);
    drop(newer);
    assert_refused(open(ClusterVersion::HIGHEST));
}

#[test]
fn values_are_packed_from_their_cluster_version_on_also_after_a_start() {
    let StoredState { dir, mut state } = StoredState::new();
    let is_packed = |state: &mut State<RealFs>, index| {
        let (key, value, before) = (
            "key".into(),
            vec![7; 8_000].into(),
            state.store.written_bytes(),
        );
        let put = write(WriteOp::Put(PutOp {
            key,
            value,
            ..PutOp::default()
        }));
        state.apply(&entry(index, &put), FULL_OPTIONS).unwrap();
        state.store.flush().unwrap();
        state.store.written_bytes() - before < 8_000
    };
    for (index, version) in [(1, ClusterVersion(6)), (3, ClusterVersion::PACKS)] {
        let raise = entry(index, &Command::SetClusterVersion { version });
        state.apply(&raise, FULL_OPTIONS).unwrap();
        assert_eq!(
            is_packed(&mut state, index + 1),
            version == ClusterVersion::PACKS
        );
    }
    drop(state);
    assert!(is_packed(&mut open(dir.path()), 5));
}

pub(super) fn write(op: WriteOp) -> Command {
    Command::Write {
        op,
        answer_bytes_max: None,
    }
}

/// Generates commands that a faulty peer might send: valid, invalid and damaged ones.
struct CommandGenerator(fastrand::Rng);

impl CommandGenerator {
    fn number(&mut self) -> i64 {
        let numbers = [i64::MIN, -1, 0, 0, 0, 1, 2, 5, 40, i64::MAX];
        numbers[self.0.usize(..numbers.len())]
    }

    fn bytes(&mut self) -> Bytes {
        let length = self.0.usize(0..3);
        (0..length).map(|_| self.0.u8(b'a'..b'e')).collect()
    }

    fn range(&mut self) -> KeyRange {
        KeyRange::from_etcd(
            self.bytes(),
            [self.bytes(), Bytes::from_static(&[0])][self.0.usize(..2)].clone(),
        )
    }

    fn urls(&mut self) -> Vec<String> {
        let urls = ["http://a:1", "http://b:2", "", "ftp://\u{0}"];
        (0..self.0.usize(0..3))
            .map(|_| urls[self.0.usize(..urls.len())].to_owned())
            .collect()
    }

    fn put(&mut self) -> PutOp {
        PutOp {
            key: self.bytes(),
            value: self.bytes(),
            lease: if self.0.u8(..8) == 0 {
                self.number()
            } else {
                0
            },
            prev_kv: self.0.bool(),
            ignore_value: self.0.u8(..4) == 0,
            ignore_lease: self.0.u8(..4) == 0,
        }
    }

    fn delete(&mut self) -> DeleteRangeOp {
        DeleteRangeOp {
            range: self.range(),
            prev_kv: self.0.bool(),
        }
    }

    fn read(&mut self) -> RangeOp {
        RangeOp {
            limit: self.number(),
            revision: self.number(),
            sort_order: SortOrder::try_from(self.0.i32(0..3)).unwrap(),
            sort_target: SortTarget::try_from(self.0.i32(0..5)).unwrap(),
            keys_only: self.0.bool(),
            count_only: self.0.bool(),
            min_mod_revision: self.number(),
            max_create_revision: self.number(),
            ..RangeOp::new(self.range())
        }
    }

    fn compare(&mut self) -> Compare {
        Compare {
            range: self.range(),
            result: [CompareResult::Equal, CompareResult::Greater][self.0.usize(..2)],
            target: match self.0.u8(0..3) {
                0 => CompareTarget::Value(self.bytes()),
                1 => CompareTarget::Lease(self.number()),
                _ => CompareTarget::Version(self.number()),
            },
        }
    }

    fn txn(&mut self, depth: u32) -> TxnOp {
        let mut branch = || -> Vec<_> {
            let op = |_| match self.0.u32(0..if depth == 0 { 3 } else { 4 }) {
                0 => TxnRequestOp::Range(self.read()),
                1 => TxnRequestOp::Put(self.put()),
                2 => TxnRequestOp::DeleteRange(self.delete()),
                _ => TxnRequestOp::Txn(self.txn(depth - 1)),
            };
            (0..3).map(op).collect()
        };
        let (success, failure) = (branch(), branch());
        TxnOp {
            compare: (0..self.0.usize(0..3)).map(|_| self.compare()).collect(),
            success,
            failure,
        }
    }

    fn renewal(&mut self) -> LeaseRenewal {
        LeaseRenewal {
            lease: self.number(),
            waited_ms: self.0.u32(..),
        }
    }

    fn command(&mut self) -> Command {
        match self.0.u32(0..23) {
            0..3 => write(WriteOp::Put(self.put())),
            3..5 => write(WriteOp::DeleteRange(self.delete())),
            5..7 => write(WriteOp::Txn(self.txn(2))),
            7..9 => Command::Write {
                op: WriteOp::Txn(self.txn(2)),
                answer_bytes_max: Some(self.0.u64(0..2_000)),
            },
            9 => write(WriteOp::Compact {
                revision: self.number(),
            }),
            10 => Command::BindDisk {
                incarnation: self.0.u64(..),
                peer_urls: self.urls(),
            },
            11 => Command::Publish {
                id: self.0.u64(0..3),
                name: "name".to_owned(),
                client_urls: self.urls(),
            },
            12 => Command::UpdateMember {
                id: self.0.u64(0..3),
                peer_urls: self.urls(),
            },
            13 => Command::SetScoring(Scoring {
                half_life_ms: u64::MAX,
                ..Scoring::default()
            }),
            14 => Command::SetClusterVersion {
                version: ClusterVersion(99),
            },
            15 => Command::SetAlarm {
                alarm: Alarm {
                    kind: AlarmKind::NoSpace,
                    member: MemberId(self.0.u64(0..2)),
                },
                is_raised: self.0.u8(..8) == 0,
            },
            16 => Command::ReportSpace {
                id: self.0.u64(0..3),
                has_space: self.0.bool(),
            },
            17 => Command::GrantLease {
                lease: self.number(),
                ttl_s: self.number().unsigned_abs(),
            },
            18 => Command::RenewLeases {
                renewals: (0..2).map(|_| self.renewal()).collect(),
            },
            19 => Command::RevokeLease {
                lease: self.number(),
            },
            20 if self.0.bool() => Command::RestartLeases { to_ms: u64::MAX },
            20 => Command::AdvanceLeaseClock { to_ms: u64::MAX },
            21 => Command::ExpireLeases { leases: vec![1, 1] },
            _ => Command::Ledger(LedgerBatch {
                rules: Rules(99),
                term: 1,
                window: Window(0),
                at_unix_ms: 0,
                window_ms: 1_000,
                scoring: None,
                verdicts: Vec::new(),
                intervals: Vec::new(),
            }),
        }
    }

    fn data(&mut self, from: MemberId) -> Bytes {
        let waiter = ClientRequestId {
            origin: from,
            request: 7,
        };
        let mut data = command::encode(waiter, &self.command()).unwrap().to_vec();
        if self.0.u8(..3) == 0 {
            for _ in 0..self.0.usize(1..4) {
                let at = self.0.usize(17..data.len());
                data[at] = self.0.u8(..);
            }
        }
        data.into()
    }
}

#[test]
fn an_accepted_peer_command_never_fails_when_applied() {
    let from = MemberId(2);
    let mut generator = CommandGenerator(fastrand::Rng::with_seed(12));
    let mut stored = StoredState::new();
    let mut accepted = 0;
    for _ in 0..20_000 {
        let data = generator.data(from);
        if command::check_forwarded(from, &data).is_err() {
            continue;
        }
        accepted += 1;
        let entry = Entry {
            id: LogId {
                term: Term(1),
                index: LogIndex(accepted),
            },
            payload: Payload::Data(data),
        };
        stored.state.apply(&entry, FULL_OPTIONS).unwrap();
    }
    assert!(accepted > 2_000, "only {accepted} were accepted");
    assert_eq!(stored.restart().state.applied().index, LogIndex(accepted));
}

#[test]
fn writes_are_refused_from_the_entry_that_raises_an_alarm_until_it_ends() {
    let mut stored = StoredState::new();
    let mut index = 0;
    let mut apply = |command: &Command| {
        index += 1;
        let outcome = stored.state.apply(&entry(index, command), FULL_OPTIONS);
        outcome.unwrap().unwrap()
    };
    let put = write(WriteOp::Put(PutOp {
        key: "k".into(),
        ..PutOp::default()
    }));
    let compact = write(WriteOp::Compact { revision: 0 });
    for (kind, refuses_compaction) in [(AlarmKind::NoSpace, false), (AlarmKind::Corrupt, true)] {
        let member = MemberId(7);
        let alarm = Alarm { kind, member };
        let set = |is_raised| Command::SetAlarm { alarm, is_raised };
        assert!(matches!(apply(&put), Outcome::Write(Ok(_))));
        assert!(matches!(apply(&set(true)), Outcome::Alarm(true)));
        assert!(matches!(apply(&put), Outcome::Refused(refusing) if refusing == kind));
        let compacted = apply(&compact);
        assert_eq!(
            matches!(compacted, Outcome::Refused(_)),
            refuses_compaction,
            "{compacted:?}"
        );
        assert!(matches!(apply(&set(false)), Outcome::Alarm(true)));
        assert!(matches!(apply(&set(false)), Outcome::Alarm(false)));
    }
    assert_eq!(stored.state.store.revision(), 3, "two puts were executed");
    assert_eq!(stored.restart().state.applied().index, LogIndex(index));
}

#[test]
fn oversized_and_deeply_nested_peer_commands_are_refused() {
    let from = MemberId(2);
    let refused = |data: &[u8]| command::check_forwarded(from, data).unwrap_err();
    let waiter = ClientRequestId {
        origin: from,
        request: 7,
    };
    let txn = write(WriteOp::Txn(TxnOp::default()));
    let empty = command::encode(waiter, &txn).unwrap();
    // The encoding is: Write, Txn, no compares; then for each level one operation: Txn, no compares.
    // After the levels, zeros end the operations and stand for no limit of the response.
    let (head, _) = empty.split_at(empty.len() - 3);
    let nested = |levels: usize| [head, &[1, 3, 0].repeat(levels), &[0; 500]].concat();
    assert!(command::check_forwarded(from, &nested(49)).is_ok());
    let ForwardError::Write(error) = refused(&nested(50)) else {
        panic!("the command can be decoded");
    };
    let limit = format!("more than {} levels", raftery_store::NESTED_TXNS_MAX);
    assert!(error.to_string().contains(&limit), "{error}");
    for levels in [64, 100_000] {
        let error = refused(&nested(levels));
        assert!(matches!(error, ForwardError::Command(_)), "{error}");
    }
    let error = refused(&nested(4 << 20));
    assert!(matches!(error, ForwardError::TooLarge(_)), "{error}");
    let error = command::check_forwarded(MemberId(3), &empty).unwrap_err();
    assert!(
        matches!(error, ForwardError::Origin(MemberId(2))),
        "{error}"
    );
}

#[test]
fn only_a_few_entries_of_an_idle_cluster_may_wait_for_a_sync() {
    let mut stored = StoredState::new();
    let sync = |state: &mut State<RealFs>| {
        let synced = state.next_sync().unwrap().unwrap().run().unwrap();
        state.store.on_synced(synced);
    };
    stored.judge(0..128);
    assert!(stored.state.sync_may_wait());
    stored.judge(128..129);
    assert!(!stored.state.sync_may_wait());
    sync(&mut stored.state);
    stored.judge(129..130);
    assert!(stored.state.sync_may_wait());

    let grant = entry(131, &Command::GrantLease { lease: 1, ttl_s: 5 });
    stored.state.apply(&grant, FULL_OPTIONS).unwrap();
    assert!(!stored.state.sync_may_wait());
    stored.judge(131..132);
    assert!(!stored.state.sync_may_wait());
    sync(&mut stored.state);
    stored.judge(132..133);
    assert!(stored.state.sync_may_wait());
}
