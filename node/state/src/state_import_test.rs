//! Simulates imports: members crash and install snapshots, while importers repeat and race their steps.

use fastrand::Rng;
use raftery_fs::MemFs;
use raftery_store::{
    DeleteRangeOp, HistoryPosition, ImportedPut, ImportedWrite, KeyRange, KvHash, PutOp, TxnOp,
    TxnRequestOp,
};

use super::state_test::{FULL_OPTIONS, entry, write};
use super::*;
use crate::auth::{
    AUTH_BYTES_MAX, Auth, AuthChange, Declaration, DeclaredUser, PasswordHash, TableUser, TokenKey,
    UserTable,
};
use crate::import::ImportSource;
use crate::leases::LEASE_TTL_MAX_S;

const SEEDS: u64 = 150;
pub(super) const LEASES: [(i64, u64); 3] = [(-5, 60), (1, 7), (9, 600)];

pub(super) struct Member {
    pub(super) fs: MemFs,
    pub(super) state: State<MemFs>,
}

impl Member {
    pub(super) fn open(fs: MemFs) -> Self {
        let options = StoreOptions {
            segment_bytes: 6 << 10,
            ..StoreOptions::default()
        };
        let state = State::open(
            fs.clone(),
            Path::new("/data"),
            options,
            ClusterVersion::HIGHEST,
            0,
        );
        Self {
            fs,
            state: state.unwrap(),
        }
    }

    pub(super) fn new() -> Self {
        Self::open(MemFs::new(1))
    }

    pub(super) fn run(&mut self, command: &Command) -> Outcome {
        let next = entry(self.state.applied().index.0 + 1, command);
        self.state.apply(&next, FULL_OPTIONS).unwrap().unwrap()
    }

    pub(super) fn step(&mut self, step: ImportStep) -> Result<(), ImportError> {
        match self.run(&Command::Import(step)) {
            Outcome::Import(result) => result,
            other => panic!("{other:?}"),
        }
    }

    /// Applies the rest of the log, with faults in between.
    pub(super) fn follow(mut self, log: &[Command], rng: &mut Rng) -> Self {
        while let Some(command) = log.get(self.state.applied().index.0 as usize) {
            self.run(command);
            let state = &mut self.state;
            state.store.flush().unwrap();
            match rng.u8(..12) {
                0 | 1 => {
                    let synced = state.store.sync_point().run().unwrap();
                    state.store.on_synced(synced);
                }
                2 => {
                    let done = state.checkpoint().unwrap().run().unwrap();
                    state.store.on_checkpointed(done);
                }
                3 => {
                    let (_, snapshot) = state.snapshot().unwrap();
                    let mut receiver = state.store.receive_snapshot(snapshot.size(), 0).unwrap();
                    while receiver.received() < snapshot.size() {
                        receiver
                            .write(&snapshot.read_chunk(receiver.received(), 1 << 20).unwrap())
                            .unwrap();
                    }
                    state
                        .install(receiver.finish().unwrap())
                        .unwrap()
                        .remove()
                        .unwrap();
                }
                4 => {
                    self.fs.crash_at_random(rng);
                    self = Self::open(self.fs);
                }
                _ => {}
            }
        }
        self
    }

    pub(super) fn hash(&self) -> KvHash {
        let store = &self.state.store;
        let mut hasher = store
            .visit_keys(&mut store.hash_kv(0).unwrap())
            .unwrap()
            .unwrap();
        std::iter::repeat_with(|| hasher.step().unwrap())
            .flatten()
            .next()
            .unwrap()
    }

    pub(super) fn leases(&self) -> Vec<(i64, u64, Vec<Vec<u8>>)> {
        let keys = |id| {
            self.state
                .store
                .lease_keys(id)
                .map(<[u8]>::to_vec)
                .collect()
        };
        let leases = self.state.cluster.leases.iter();
        leases
            .map(|(id, lease)| (id, lease.ttl_s, keys(id)))
            .collect()
    }
}

pub(super) fn random_op(rng: &mut Rng) -> TxnRequestOp {
    let key = Bytes::from(vec![rng.u8(b'a'..b'k')]);
    if rng.u8(..4) == 0 {
        let range = KeyRange::from_etcd(key.clone(), vec![key[0] + 2].into());
        return TxnRequestOp::DeleteRange(DeleteRangeOp {
            range,
            prev_kv: false,
        });
    }
    TxnRequestOp::Put(PutOp {
        key,
        value: vec![rng.u8(..); rng.usize(..400)].into(),
        lease: LEASES.get(rng.usize(..6)).map_or(0, |(id, _)| *id),
        ..PutOp::default()
    })
}

/// Returns a cluster with a random history, and all writes of that history.
pub(super) fn original(rng: &mut Rng) -> (Member, ImportSource, Vec<ImportedWrite>) {
    let mut member = Member::new();
    for (lease, ttl_s) in LEASES {
        member.run(&Command::GrantLease { lease, ttl_s });
    }
    for _ in 0..rng.usize(..60) {
        let success = (0..rng.usize(1..4)).map(|_| random_op(rng)).collect();
        member.run(&write(WriteOp::Txn(TxnOp {
            success,
            ..TxnOp::default()
        })));
    }
    let store = &member.state.store;
    let located = store.locate_events(HistoryPosition::start_of(0), usize::MAX, |_| true);
    let mut writes: Vec<ImportedWrite> = Vec::new();
    for event in located.unwrap().events {
        let raftery_store::Event { is_delete, kv, .. } = event.read(false).unwrap();
        let earlier = writes
            .iter()
            .filter(|write| write.position.0 == kv.mod_revision);
        writes.push(ImportedWrite {
            position: (kv.mod_revision, earlier.count() as u32),
            key: kv.key,
            put: (!is_delete).then_some(ImportedPut {
                create_revision: kv.create_revision,
                version: kv.version,
                lease: kv.lease,
                value: kv.value,
            }),
        });
    }
    let count = writes.len() as u64;
    let source = ImportSource {
        revision: store.revision(),
        compact_revision: rng.i64(-1..=store.revision()),
        writes: count,
        bytes: store.logical_bytes() - raftery_store::logical_bytes_of(count, 0),
        hash: member.hash().hash,
        leases: LEASES.len() as u32,
        leases_hash: 0,
        bump: if rng.u8(..4) == 0 { 1_000 } else { 0 },
    };
    let revision = source.compact_revision;
    member.run(&write(WriteOp::Compact { revision }));
    member.run(&Command::EndLineage {
        lineage: 1,
        bump: source.bump,
    });
    (member, source, writes)
}

/// Returns the steps of one importer. Its batches may end inside a revision.
pub(super) fn steps(
    source: ImportSource,
    mut writes: &[ImportedWrite],
    size: usize,
) -> Vec<ImportStep> {
    let (mut steps, mut after) = (vec![ImportStep::Begin(source)], None);
    while let Some(batch) = writes
        .split_off(..size.min(writes.len()))
        .filter(|batch| !batch.is_empty())
    {
        steps.push(ImportStep::Writes {
            source,
            after,
            writes: batch.to_vec(),
        });
        after = batch.last().map(|write| write.position);
    }
    steps.extend(LEASES.chunks(2).map(|leases| ImportStep::Leases {
        source,
        leases: leases.to_vec(),
    }));
    steps.push(finish(source, &[]));
    steps
}

fn finish(source: ImportSource, missing_leases: &[i64]) -> ImportStep {
    ImportStep::Finish {
        source,
        missing_leases: missing_leases.to_vec(),
    }
}

/// Returns users of whom the only one has a hash of this size.
pub(super) fn users(hash_bytes: usize) -> UserTable {
    let root = TableUser {
        password: Some(PasswordHash(vec![7; hash_bytes])),
        roles: ["root".to_owned()].into(),
    };
    UserTable {
        is_enabled: true,
        revision: 9,
        users: [("root".to_owned(), root)].into(),
        roles: BTreeMap::new(),
    }
}

fn finish_with(source: ImportSource, users: UserTable, key: u8) -> ImportStep {
    ImportStep::FinishWithUsers {
        source,
        missing_leases: Vec::new(),
        users,
        key: TokenKey([key; 32]),
    }
}

#[test]
fn imports_with_crashes_and_repeated_steps_equal_their_source() {
    for seed in 0..SEEDS {
        let rng = &mut Rng::with_seed(seed);
        let (original, source, writes) = original(rng);
        let size = rng.usize(1..9);
        let mut own = steps(source, &writes, size);
        let mut auth = Auth::default();
        if rng.bool() {
            *own.last_mut().unwrap() = finish_with(source, users(60), 1);
            auth = auth.import(users(60), TokenKey([1; 32])).unwrap();
        }
        let foreign = steps(
            ImportSource {
                hash: !source.hash,
                ..source
            },
            &writes,
            size,
        );
        let mut log = vec![Command::Import(ImportStep::Await)];
        for step in &own {
            let noise = match rng.u8(..10) {
                0 => Command::OpenCluster,
                1 => write(WriteOp::Txn(TxnOp {
                    success: vec![random_op(rng)],
                    ..TxnOp::default()
                })),
                2 => write(WriteOp::Compact { revision: 1 }),
                3 => Command::EndLineage {
                    lineage: 1,
                    bump: 5,
                },
                4 if log.len() > 2 => Command::Import(foreign[rng.usize(..foreign.len())].clone()),
                // Only the last step may open the cluster, since clients' writes count from then on.
                _ => Command::Import(own[rng.usize(..own.len() - 1)].clone()),
            };
            log.extend([noise, Command::Import(step.clone())]);
        }
        log.extend(own.into_iter().map(Command::Import));
        // A late importer changes neither users nor the key.
        log.push(Command::Import(finish_with(source, users(1), 2)));
        let member = Member::new().follow(&log, rng);
        member.state.store.check_invariants();
        assert!(member.state.cluster.settings.is_open, "seed {seed}");
        assert_eq!(member.hash(), original.hash(), "seed {seed}");
        assert_eq!(member.leases(), original.leases(), "seed {seed}");
        assert_eq!(*member.state.cluster.auth, auth, "seed {seed}");
        let bytes = [&member, &original].map(|it| it.state.store.logical_bytes());
        assert_eq!(bytes[0], bytes[1], "seed {seed}");
    }
}

#[test]
fn steps_that_do_not_fit_are_refused_with_the_cause() {
    let (_, source, writes) = original(&mut Rng::with_seed(3));
    let all = steps(source, &writes, 1);
    let mut member = Member::new();
    assert_eq!(member.step(all[0].clone()), Err(ImportError::NotAwaited));
    member.step(ImportStep::Await).unwrap();
    assert_eq!(member.step(all[1].clone()), Err(ImportError::OtherPosition));
    member.step(all[0].clone()).unwrap();
    for early in [all[2].clone(), finish(source, &[])] {
        assert_eq!(member.step(early), Err(ImportError::OtherPosition));
    }
    let other = ImportStep::Begin(ImportSource { bump: 1, ..source });
    assert_eq!(member.step(other), Err(ImportError::OtherSource(source)));
    let reversed = writes.into_iter().rev().collect();
    let refused = member.step(ImportStep::Writes {
        source,
        after: None,
        writes: reversed,
    });
    assert!(matches!(refused, Err(ImportError::Invalid(_))));

    let mut open = Member::new();
    open.run(&Command::OpenCluster);
    open.step(ImportStep::Await).unwrap();
    assert_eq!(open.step(all[0].clone()), Err(ImportError::NotAwaited));
}

#[test]
fn the_cluster_opens_only_with_its_users_and_the_operators() {
    let (_, source, writes) = original(&mut Rng::with_seed(3));
    let mut member = Member::new();
    member.step(ImportStep::Await).unwrap();
    let declared = DeclaredUser {
        name: "declared".to_owned(),
        password: Some(PasswordHash(vec![7; 1_000])),
        read: Vec::new(),
        write: Vec::new(),
        is_root: true,
    };
    member.run(&Command::Auth(AuthChange::Declare(Declaration {
        users: vec![declared],
        enable: None,
        digest: String::new(),
    })));
    let all = steps(source, &writes, 9);
    for step in &all[..all.len() - 1] {
        member.step(step.clone()).unwrap();
    }
    let large = users(AUTH_BYTES_MAX - 1_000);
    assert_eq!(Import::check_users(&Auth::default(), &large), Ok(()));
    assert_eq!(
        member.step(finish_with(source, large, 1)),
        Err(ImportError::TooManyUsers)
    );
    assert!(member.state.cluster.is_importing() && !member.state.cluster.auth.is_enabled());

    member.step(finish_with(source, users(60), 1)).unwrap();
    let cluster = &member.state.cluster;
    assert!(cluster.settings.is_open && cluster.auth.is_enabled());
    assert!(cluster.auth.user_names().eq(["declared", "root"]));
}

#[test]
fn a_key_whose_lease_is_missing_gets_the_longest_one() {
    let mut key = ImportedWrite {
        key: "a".into(),
        ..ImportedWrite::bump(2)
    };
    key.put.as_mut().unwrap().lease = 77;
    let (_, source, _) = original(&mut Rng::with_seed(3));
    let source = ImportSource {
        revision: 2,
        compact_revision: -1,
        writes: 1,
        bytes: 1,
        leases: 0,
        ..source
    };
    let mut member = Member::new();
    let writes = ImportStep::Writes {
        source,
        after: None,
        writes: vec![key],
    };
    for step in [ImportStep::Await, ImportStep::Begin(source), writes] {
        member.step(step).unwrap();
    }
    assert_eq!(
        member.step(finish(source, &[])),
        Err(ImportError::OtherPosition)
    );
    member.step(finish(source, &[77])).unwrap();
    assert_eq!(
        member.leases(),
        [(77, LEASE_TTL_MAX_S, vec![b"a".to_vec()])]
    );
}

#[test]
fn the_state_keeps_its_first_layout_until_it_has_an_origin() {
    let mut member = Member::new();
    assert_eq!(member.state.cluster.encode().unwrap()[0], 1);
    member.run(&Command::EndLineage {
        lineage: 5,
        bump: 0,
    });
    let encoded = member.state.cluster.encode().unwrap();
    assert_eq!(encoded[0], 9);
    assert_eq!(
        ClusterState::decode(&encoded)
            .unwrap()
            .origin
            .ended_lineages,
        [5]
    );
    assert_eq!(
        (
            member.state.store.revision(),
            member.state.store.compact_revision()
        ),
        (1, -1)
    );
}
