//! Tests the steps of a move: their order, their attempts, and what a restart leaves of them.

use fastrand::Rng;
use raftery_store::{ImportedWrite, TxnOp, WritePosition};

use super::state_import_test::{LEASES, Member, original, random_op, users};
use super::state_test::write;
use super::*;
use crate::auth::{AUTH_BYTES_MAX, Auth, TokenKey, UserTable};
use crate::leases::LEASE_TTL_MAX_S;
use crate::live_move::position;

const SEEDS: u64 = 150;
const SOURCE_ID: u64 = 0xe7cd;
const KEY: TokenKey = TokenKey([1; 32]);
/// The position of an empty store.
const START: WritePosition = (1, u32::MAX);
const REFUSED: Result<(), ImportError> = Err(ImportError::OtherPosition);

impl Member {
    fn copying() -> Self {
        let mut member = Self::new();
        member.step(ImportStep::Await).unwrap();
        member.take(MoveStep::Begin).unwrap();
        member
    }

    fn take(&mut self, step: MoveStep) -> Result<(), ImportError> {
        self.step(import_step(step))
    }

    /// Returns the member after a power failure. The state comes from a checkpoint, or from the recorded entries.
    fn restart(mut self, has_checkpoint: bool) -> Self {
        let state = &mut self.state;
        state.store.flush().unwrap();
        let synced = state.store.sync_point().run().unwrap();
        state.store.on_synced(synced);
        if has_checkpoint {
            let done = state.checkpoint().unwrap().run().unwrap();
            state.store.on_checkpointed(done);
        }
        self.fs.crash_at_random(&mut Rng::with_seed(1));
        Self::open(self.fs)
    }
}

fn import_step(step: MoveStep) -> ImportStep {
    ImportStep::Move {
        source_id: SOURCE_ID,
        step,
    }
}

/// Returns a step that creates the key "a" with a lease.
fn put(after: WritePosition, revision: i64, lease: i64) -> MoveStep {
    let mut key = ImportedWrite {
        key: "a".into(),
        ..ImportedWrite::bump(revision)
    };
    key.put.as_mut().unwrap().lease = lease;
    MoveStep::Writes {
        after,
        writes: vec![key],
        compact: None,
    }
}

fn compact(after: WritePosition, revision: i64) -> MoveStep {
    MoveStep::Writes {
        after,
        writes: Vec::new(),
        compact: Some(revision),
    }
}

fn leases(attempt: u64, leases: &[(i64, u64)]) -> MoveStep {
    let leases = leases.to_vec();
    MoveStep::Leases { attempt, leases }
}

fn seal(attempt: u64, after: WritePosition, leases: u32) -> MoveStep {
    seal_with(attempt, after, leases, &[], Auth::default().export())
}

fn seal_with(
    attempt: u64,
    after: WritePosition,
    leases: u32,
    missing_leases: &[i64],
    users: UserTable,
) -> MoveStep {
    MoveStep::Seal {
        attempt,
        after,
        leases,
        missing_leases: missing_leases.to_vec(),
        users,
    }
}

fn finish(attempt: u64) -> MoveStep {
    MoveStep::Finish { attempt, key: KEY }
}

#[test]
fn moves_with_crashes_compactions_and_cancellations_equal_their_source() {
    for seed in 0..SEEDS {
        let rng = &mut Rng::with_seed(seed);
        let (original, source, mut writes) = original(rng);
        writes.extend(bump_write(source.revision, source.bump));
        let compact_revision = original.state.store.compact_revision();

        // One member without faults says where each step continues.
        let (mut calm, mut attempt) = (Member::new(), 0);
        let mut log = Vec::new();
        let mut add = |calm: &mut Member, step: ImportStep, rng: &mut Rng| {
            assert_eq!(calm.step(step.clone()), Ok(()), "seed {seed}");
            let is_repeatable = !matches!(
                step,
                ImportStep::Move {
                    step: MoveStep::Hold | MoveStep::Cancel,
                    ..
                }
            );
            let noise = match rng.u8(..6) {
                0 if is_repeatable => Some(Command::Import(step.clone())),
                1 if calm.state.cluster.is_importing() => Some(write(WriteOp::Txn(TxnOp {
                    success: vec![random_op(rng)],
                    ..TxnOp::default()
                }))),
                2 => Some(Command::OpenCluster),
                _ => None,
            };
            log.extend([Command::Import(step)].into_iter().chain(noise));
        };
        add(&mut calm, ImportStep::Await, rng);
        add(&mut calm, import_step(MoveStep::Begin), rng);
        let at = |member: &Member| position(&member.state.store);
        for batch in writes.chunks(rng.usize(1..9)) {
            // Only whole revisions may be compacted.
            let whole = batch[batch.len() - 1].position.0 - 1;
            let step = MoveStep::Writes {
                after: at(&calm),
                writes: batch.to_vec(),
                compact: Some(whole.min(compact_revision)).filter(|at| *at > 0 && rng.bool()),
            };
            add(&mut calm, import_step(step), rng);
            if rng.u8(..8) == 0 {
                let stale = leases(attempt + 1, &[(4_711, 5)]);
                for step in [MoveStep::Hold, stale, MoveStep::Cancel] {
                    add(&mut calm, import_step(step), rng);
                }
                attempt += 2;
            }
        }
        if compact_revision > 0 {
            let step = compact(at(&calm), compact_revision);
            add(&mut calm, import_step(step), rng);
        }
        attempt += 1;
        let last = seal_with(attempt, at(&calm), 3, &[], users(60));
        let (hold, all) = (MoveStep::Hold, leases(attempt, &LEASES));
        for step in [hold, all, last, finish(attempt)] {
            add(&mut calm, import_step(step), rng);
        }

        let member = Member::new().follow(&log, rng);
        member.state.store.check_invariants();
        assert!(member.state.cluster.settings.is_open, "seed {seed}");
        // A compaction at revision 0 removes nothing, and a move doesn't copy it.
        let hashes = [&member, &original].map(Member::hash);
        let hashes = hashes.map(|it| (it.hash, it.revision, it.compact_revision.max(0)));
        assert_eq!(hashes[0], hashes[1], "seed {seed}");
        assert_eq!(member.leases(), original.leases(), "seed {seed}");
        let auth = Auth::default().import(users(60), KEY).unwrap();
        assert_eq!(*member.state.cluster.auth, auth, "seed {seed}");
        let bytes = [&member, &original].map(|it| it.state.store.logical_bytes());
        assert_eq!(bytes[0], bytes[1], "seed {seed}");
    }
}

#[test]
fn each_phase_takes_only_its_own_steps() {
    let mut member = Member::new();
    assert_eq!(member.take(MoveStep::Begin), Err(ImportError::NotAwaited));
    member.step(ImportStep::Await).unwrap();
    let at = (2, 0);
    let (all, sealed) = (leases(1, &[(7, 60)]), seal(1, at, 1));
    let (hold, cancel) = (MoveStep::Hold, MoveStep::Cancel);
    for (refused, next, holds_clients) in [
        (vec![put(START, 2, 7), hold, cancel], MoveStep::Begin, false),
        (vec![put(at, 3, 7), leases(0, &[])], put(START, 2, 7), false),
        (vec![put(START, 2, 7), seal(0, at, 0)], MoveStep::Hold, true),
        (vec![sealed.clone(), finish(1)], all.clone(), true),
        (vec![seal(1, START, 1), seal(1, at, 2)], sealed, true),
        (vec![put(at, 3, 7), compact(at, 2), all], finish(1), false),
    ] {
        for step in refused {
            assert_eq!(member.take(step.clone()), REFUSED, "{step:?}");
        }
        assert!(member.state.cluster.is_importing());
        member.take(next).unwrap();
        assert_eq!(member.state.cluster.holds_clients(), holds_clients);
    }
    assert!(member.state.cluster.settings.is_open);
    assert_eq!(member.leases(), [(7, 60, vec![b"a".to_vec()])]);
}

#[test]
fn the_urls_of_the_source_last_as_long_as_their_attempt() {
    let urls = vec!["http://etcd-1:2379".to_owned()];
    let name = |urls: &[String]| MoveStep::SourceUrls {
        attempt: 1,
        urls: urls.to_vec(),
    };
    let stored = |member: &Member| {
        let bytes = member.state.cluster.encode().unwrap();
        let decoded = crate::ClusterState::decode(&bytes).unwrap();
        decoded.source_urls().to_vec()
    };
    for end in [MoveStep::Cancel, MoveStep::Hold, finish(1)] {
        let mut member = Member::copying();
        for step in [MoveStep::Hold, name(&urls), seal(1, START, 0)] {
            member.take(step).unwrap();
        }
        assert_eq!(member.take(name(&[])), REFUSED);
        assert_eq!(stored(&member), urls);
        // No sample of a release has a checkpoint from this short phase.
        let checkpoint = member.state.cluster.encode().unwrap();
        assert!(checkpoint.starts_with(b"\x0f\x01\x12http://etcd-1:2379\x0b"));
        member.take(end).unwrap();
        assert!(stored(&member).is_empty());
    }
}

#[test]
fn no_step_of_an_ended_attempt_is_taken() {
    for (end, attempt) in [(MoveStep::Cancel, 3), (MoveStep::Hold, 2)] {
        let mut member = Member::copying();
        let old = [leases(1, &[(7, 60)]), seal(1, START, 1), finish(1)];
        for step in [MoveStep::Hold, old[0].clone(), old[1].clone(), end] {
            member.take(step).unwrap();
        }
        // The late steps arrive in each phase of the next attempt.
        let new = [MoveStep::Hold, seal(attempt, START, 0), finish(attempt)];
        for next in new.into_iter().skip(usize::from(attempt == 2)) {
            for late in old.iter().cloned().chain([seal(1, START, 0)]) {
                assert_eq!(member.take(late), REFUSED);
            }
            member.take(next).unwrap();
        }
        assert!(member.state.cluster.settings.is_open);
        assert_eq!(member.leases(), []);
    }
}

#[test]
fn no_step_changes_a_cluster_that_is_open() {
    let mut member = Member::copying();
    for step in [MoveStep::Hold, seal(1, START, 0), finish(1)] {
        member.take(step).unwrap();
    }
    let before = (member.state.cluster.encode().unwrap(), member.hash());
    let with_users = seal_with(2, START, 0, &[], users(60));
    let (hold, cancel) = (MoveStep::Hold, MoveStep::Cancel);
    for late in [hold, put(START, 2, 0), with_users, finish(2), cancel] {
        member.take(late).unwrap();
        let after = (member.state.cluster.encode().unwrap(), member.hash());
        assert_eq!(after, before);
    }
}

#[test]
fn a_cluster_takes_one_source() {
    let (_, source, _) = original(&mut Rng::with_seed(3));
    let other = ImportStep::Move {
        source_id: 1,
        step: MoveStep::Cancel,
    };
    let mut moving = Member::copying();
    for step in [other, ImportStep::Begin(source)] {
        assert_eq!(moving.step(step), Err(ImportError::OtherMove(SOURCE_ID)));
    }
    let mut importing = Member::new();
    for step in [ImportStep::Await, ImportStep::Begin(source)] {
        importing.step(step).unwrap();
    }
    let refused = importing.take(MoveStep::Begin);
    assert_eq!(refused, Err(ImportError::OtherSource(source)));
}

#[test]
fn a_restart_keeps_each_phase() {
    for has_checkpoint in [false, true] {
        let mut member = Member::copying();
        for step in [
            put(START, 2, 7),
            MoveStep::Hold,
            leases(1, &[(9, 60)]),
            MoveStep::Cancel,
            compact((2, 0), 5),
            MoveStep::Hold,
            leases(3, &[(8, 60)]),
            seal_with(3, (5, u32::MAX), 1, &[7], users(60)),
            finish(3),
        ] {
            member.take(step.clone()).unwrap();
            let see = |it: &Member| (format!("{:?}", it.state.cluster), position(&it.state.store));
            let before = see(&member);
            member = member.restart(has_checkpoint);
            assert_eq!(see(&member), before, "{step:?}");
        }
        assert!(member.state.cluster.auth.is_enabled());
        let missing = (7, LEASE_TTL_MAX_S, vec![b"a".to_vec()]);
        assert_eq!(member.leases(), [missing, (8, 60, Vec::new())]);
    }
}

/// Members that disagreed on the position would take different steps.
#[test]
fn a_restart_keeps_the_position_after_any_compaction() {
    for seed in 0..SEEDS {
        let rng = &mut Rng::with_seed(seed);
        let (_, _, writes) = original(rng);
        let mut member = Member::copying();
        for batch in writes.chunks(rng.usize(1..9)) {
            let step = MoveStep::Writes {
                after: position(&member.state.store),
                writes: batch.to_vec(),
                compact: Some(batch[batch.len() - 1].position.0),
            };
            member.take(step).unwrap();
            let before = position(&member.state.store);
            member = member.restart(rng.bool());
            assert_eq!(position(&member.state.store), before, "seed {seed}");
        }
    }
}

#[test]
fn users_take_effect_only_when_the_cluster_opens() {
    let mut member = Member::copying();
    member.take(MoveStep::Hold).unwrap();
    let large = seal_with(1, START, 0, &[], users(AUTH_BYTES_MAX));
    assert_eq!(member.take(large), Err(ImportError::TooManyUsers));
    member.take(seal_with(1, START, 0, &[], users(60))).unwrap();
    assert_eq!(*member.state.cluster.auth, Auth::default());

    member.take(MoveStep::Cancel).unwrap();
    assert!(member.state.cluster.is_move_taken_back());
    for step in [MoveStep::Hold, seal(3, START, 0), finish(3)] {
        member.take(step).unwrap();
    }
    assert!(!member.state.cluster.is_move_taken_back());
    assert_eq!(member.state.cluster.auth.user_names().count(), 0);
}

#[test]
fn leases_get_their_whole_time_when_the_cluster_opens() {
    let mut member = Member::copying();
    for step in [MoveStep::Hold, leases(1, &[(7, 5)]), seal(1, START, 1)] {
        member.take(step).unwrap();
    }
    member.run(&Command::AdvanceLeaseClock { to_ms: 60_000 });
    member.take(finish(1)).unwrap();
    let leases = &member.state.cluster.leases;
    assert_eq!(leases.remaining_s(leases.get(7).unwrap(), 0), 4);
}

#[test]
fn impossible_steps_are_refused() {
    let mut member = Member::copying();
    member.take(MoveStep::Hold).unwrap();
    for step in [
        put(START, 1, 0),
        put(START, i64::MAX, 0),
        compact(START, 0),
        compact(START, i64::MAX),
        leases(1, &[(0, 5)]),
        leases(1, &[(7, 0)]),
        seal_with(1, START, 0, &[0], Auth::default().export()),
    ] {
        let refused = member.take(step.clone());
        assert!(matches!(refused, Err(ImportError::Invalid(_))), "{step:?}");
    }
}
