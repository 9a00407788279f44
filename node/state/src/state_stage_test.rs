//! Staged imports, with a crash or a full disk at every operation.

use fastrand::Rng;
use raftery_fs::MemFs;
use raftery_store::{ImportedPut, ImportedWrite, RewriteNeeds, logical_bytes_of};

use super::state_import_test::{Member, original, steps};
use super::state_test::{FULL_OPTIONS, entry};
use super::*;
use crate::import::ImportSource;
use crate::maintenance::SpaceWork;

const ADOPTION: u64 = 4;
const STAGE_DIR: &str = "/data/store/0001000000000000";

/// Returns a member that has begun the import, and has a block of the ledger.
fn begun(source: ImportSource) -> Member {
    let mut member = Member::new();
    member.step(ImportStep::Await).unwrap();
    member.step(ImportStep::Begin(source)).unwrap();
    let store = &mut member.state.store;
    let at = AppliedId {
        index: 3,
        ..store.applied()
    };
    let blob = Blob {
        number: 7,
        bytes: b"block",
    };
    store.record_applied(at, None, Some(blob)).unwrap();
    let _ = member.state.checkpoint().unwrap().run().unwrap();
    member
}

/// Continues the stage, and sends all writes again.
fn seal(member: &mut Member, writes: &[ImportedWrite]) -> Result<(), StateError> {
    let dir = || member.state.store.stage_dir().unwrap();
    let mut stage = dir().open()?.map_or_else(|| dir().create(1), Ok)?;
    for batch in writes.chunks(7) {
        stage.append(batch)?;
        stage.next_sync().run()?;
    }
    stage.seal()?;
    member.state.replace_stage(Some(stage));
    Ok(())
}

fn adopt(member: &mut Member, source: ImportSource) -> Result<(), StateError> {
    let adoption = entry(ADOPTION, &Command::Import(ImportStep::Adopt(source)));
    member.state.apply(&adoption, FULL_OPTIONS).map(drop)
}

/// Ends the import after a repeated adoption, with further crashes and snapshots.
fn finish(member: Member, original: &Member, source: ImportSource, rng: &mut Rng) {
    let mut log = vec![ImportStep::Adopt(source); ADOPTION as usize + 1];
    log.extend(steps(source, &[], 1));
    let member = member.follow(&Vec::from_iter(log.into_iter().map(Command::Import)), rng);
    let State { store, cluster, .. } = &member.state;
    store.check_invariants();
    assert!(cluster.settings.is_open);
    assert_eq!(cluster.adopted_at(), Some(LogIndex(ADOPTION)));
    assert_eq!(store.blob(7).unwrap().read().unwrap(), "block");
    assert_eq!(member.hash(), original.hash());
    assert_eq!(member.leases(), original.leases());
}

#[test]
fn a_crash_at_any_operation_leaves_all_or_nothing() {
    for seed in 0..4 {
        let rng = &mut Rng::with_seed(seed);
        let (original, source, writes) = original(rng);
        for operations in 0.. {
            let mut member = begun(source);
            member.fs.stop_at(Some(member.fs.operations() + operations));
            let is_sealed = seal(&mut member, &writes).is_ok();
            let is_adopted = is_sealed && adopt(&mut member, source).is_ok();
            member.fs.crash_at_random(rng);
            member = Member::open(member.fs);
            let has_data = member.state.cluster.adopted_at().is_some();
            assert!(has_data || !is_adopted);
            assert_eq!(
                member.state.store.logical_bytes(),
                source.logical_bytes() * u64::from(has_data)
            );
            if !is_sealed {
                seal(&mut member, &writes).unwrap();
            }
            finish(member, &original, source, rng);
            if is_adopted {
                break;
            }
        }
    }
}

#[test]
fn a_full_disk_only_delays_a_stage() {
    let rng = &mut Rng::with_seed(3);
    let (original, source, writes) = original(rng);
    let (mut member, mut refusals) = (begun(source), [0, 0]);
    for (step, refusals) in refusals.iter_mut().enumerate() {
        for capacity in (member.fs.used()..).step_by(150) {
            member.fs.set_capacity(Some(capacity));
            let result = if step == 0 {
                seal(&mut member, &writes)
            } else {
                adopt(&mut member, source)
            };
            let Err(error) = result else { break };
            assert!(error.is_out_of_space(), "{error}");
            assert_eq!(member.state.store.logical_bytes(), 0);
            *refusals += 1;
        }
    }
    assert!(refusals.iter().all(|it| *it > 10), "{refusals:?}");
    member.fs.set_capacity(None);
    finish(member, &original, source, rng);
}

#[test]
fn a_missing_or_different_stage_is_never_adopted() {
    let (_, source, writes) = original(&mut Rng::with_seed(3));
    let mut member = begun(source);
    assert!(matches!(
        adopt(&mut member, source),
        Err(StateError::NoStage(_))
    ));
    seal(&mut member, &writes[1..]).unwrap();
    assert!(matches!(
        adopt(&mut member, source),
        Err(StateError::NoStage(_))
    ));
    assert_eq!(member.state.applied().index.0, ADOPTION - 1);
}

/// Returns a member that has imported large values through its log. The store packs every other one, and the source
/// is compacted at its last revision.
fn original_with_large_values() -> (Member, ImportSource, Vec<ImportedWrite>) {
    let mut rng = Rng::with_seed(1);
    let writes = Vec::from_iter((0..60).map(|number: i64| {
        let mut value = vec![b'v'; if number % 2 == 0 { 8_000 } else { 500 }];
        rng.fill(&mut value[..500]);
        // Some of the early writes stay visible, so a rewrite has to copy them.
        let first = if number % 7 == 0 { number } else { 1 };
        ImportedWrite {
            position: (number + 2, 0),
            key: format!("key {first}").into(),
            put: Some(ImportedPut {
                create_revision: first + 2,
                version: if first == 1 { number - number / 7 } else { 1 },
                lease: 0,
                value: value.into(),
            }),
        }
    }));
    let mut plain = Member::new();
    let at = AppliedId { term: 1, index: 1 };
    Store::import(&mut plain.state.store, at, &writes, None, None).unwrap();
    let source = ImportSource {
        revision: 61,
        compact_revision: 61,
        writes: 60,
        bytes: plain.state.store.logical_bytes() - logical_bytes_of(60, 0),
        hash: plain.hash().hash,
        leases: 3,
        leases_hash: 0,
        bump: 0,
    };
    let mut original = begun(source);
    for step in steps(source, &writes, 60) {
        original.step(step).unwrap();
    }
    (original, source, writes)
}

fn adopted(source: ImportSource, writes: &[ImportedWrite]) -> Member {
    let mut member = begun(source);
    seal(&mut member, writes).unwrap();
    adopt(&mut member, source).unwrap();
    member
}

fn receive_from(sender: &mut Member, member: &Member) -> ReceivedSnapshot<MemFs> {
    let (_, snapshot) = sender.state.snapshot().unwrap();
    let mut receiver = member
        .state
        .store
        .receive_snapshot(snapshot.size(), 0)
        .unwrap();
    while receiver.received() < snapshot.size() {
        let chunk = snapshot.read_chunk(receiver.received(), 1 << 20);
        receiver.write(&chunk.unwrap()).unwrap();
    }
    receiver.finish().unwrap()
}

#[test]
fn staged_values_are_packed_and_rewritten_after_the_compaction() {
    let (original, source, writes) = original_with_large_values();
    let mut member = adopted(source, &writes);
    let staged_bytes = member.fs.used();
    assert!(staged_bytes < source.bytes / 2, "{staged_bytes}");
    assert_eq!(member.hash().hash, source.hash);
    for step in steps(source, &[], 1) {
        member.step(step).unwrap();
    }
    let state = &mut member.state;
    let done = state.checkpoint().unwrap().run().unwrap();
    state.store.on_checkpointed(done);
    loop {
        let mut rewrite = match state.next_space_work(false) {
            SpaceWork::Swept => continue,
            SpaceWork::Rewrite(rewrite) => rewrite,
            SpaceWork::Done => break,
        };
        while let Some(needs) = rewrite.step().unwrap() {
            match needs {
                RewriteNeeds::CheckLiveness => state.store.check_liveness(&mut rewrite),
                RewriteNeeds::ApplyRewrite => state.store.apply_rewrite(&mut rewrite).unwrap(),
            }
        }
    }
    assert!(member.fs.used() < staged_bytes / 2, "{}", member.fs.used());
    assert_eq!(member.hash(), original.hash());
    member.fs.crash_losing_all();
    let mut member = Member::open(member.fs);
    member.state.scrub().unwrap();
    finish(member, &original, source, &mut Rng::with_seed(1));
}

#[test]
fn a_start_uses_staged_outlines_and_a_scrub_repairs() {
    let (original, source, writes) = original_with_large_values();
    let fs = adopted(source, &writes).fs;
    let mut member = Member::open(fs);
    assert_eq!(member.hash().hash, source.hash);
    for step in steps(source, &[], 1) {
        member.step(step).unwrap();
    }
    let _ = member.state.checkpoint().unwrap().run().unwrap();
    let Member { fs, state } = member;
    drop(state);
    // The compaction has dropped this value. A start that read its segment would fail.
    let path = Path::new(STAGE_DIR).join(format!("{0:016x}-{0:016x}.log", 1));
    let value = &writes[1].put.as_ref().unwrap().value[..];
    let at = fs
        .contents(&path)
        .windows(value.len())
        .position(|it| it == value);
    fs.overwrite(&path, at.unwrap() as u64, b"damage");
    let mut member = Member::open(fs);
    member.state.scrub().unwrap();
    assert!(member.fs.open_read_only(&path).is_err(), "it is rewritten");
    finish(member, &original, source, &mut Rng::with_seed(1));
}

#[test]
fn work_that_began_before_the_adoption_ends_safely() {
    let (original, source, writes) = original_with_large_values();
    let mut leader = adopted(source, &writes);
    leader.step(ImportStep::Adopt(source)).unwrap();
    for installs in [false, true] {
        let mut member = begun(source);
        seal(&mut member, &writes).unwrap();
        let checkpoint = member.state.checkpoint().unwrap();
        let received = receive_from(&mut leader, &member);
        adopt(&mut member, source).unwrap();
        member
            .state
            .store
            .on_checkpointed(checkpoint.run().unwrap());
        if installs {
            // The crash comes before the adopted files are removed.
            let _ = member.state.install(received).unwrap();
        }
        member.fs.crash_losing_all();
        let member = Member::open(member.fs);
        assert_eq!(
            member.state.applied().index.0,
            ADOPTION + u64::from(installs)
        );
        if let Some(dir) = member.state.store.stage_dir() {
            dir.discard().unwrap();
        }
        assert_eq!(member.fs.list(Path::new(STAGE_DIR)).is_err(), installs);
        finish(member, &original, source, &mut Rng::with_seed(1));
    }
}

#[test]
fn a_sealed_stage_outlasts_an_earlier_snapshot() {
    let (original, source, writes) = original_with_large_values();
    let mut member = begun(source);
    seal(&mut member, &writes).unwrap();
    let received = receive_from(&mut begun(source), &member);
    member.state.install(received).unwrap().remove().unwrap();
    member.fs.crash_losing_all();
    finish(
        Member::open(member.fs),
        &original,
        source,
        &mut Rng::with_seed(1),
    );
}
