//! Staged imports, with a crash or a full disk at every operation.

use fastrand::Rng;
use raftery_store::ImportedWrite;

use super::state_import_test::{Member, original, steps};
use super::state_test::{FULL_OPTIONS, entry};
use super::*;
use crate::import::ImportSource;

const ADOPTION: u64 = 4;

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
