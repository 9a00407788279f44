//! Crashes at every write and every sync, with every subset of the unsynced writes on disk.

use crate::common::{
    Model, Run, Step, batch, create, data, hard_state, long_story, open, reopen, run, staged, story,
};
use raftery_fs::MemFs;

/// Opens the log after a crash. It must match one of the written states and include everything that
/// was acknowledged.
fn check_recovered(fs: &MemFs, run: &Run, what: &str) -> Option<Model> {
    let opened = open(fs).unwrap_or_else(|error| panic!("{what}: cannot open the log: {error}"));
    let Some((_, recovered)) = opened else {
        assert_eq!(run.acknowledged, 0, "{what}: the log is missing");
        return None;
    };
    let model = Model::from(&recovered);
    // A batch may leave the log unchanged. Then both numbers are correct.
    let found = run
        .find(&model)
        .unwrap_or_else(|| panic!("{what}: recovered a log that was never written"));
    assert!(
        found + 1 >= run.acknowledged,
        "{what}: {found} of {}",
        run.acknowledged
    );
    Some(model)
}

/// Checks that what recovery returned survives the next crash, and that no older frames reappear
/// after the next batch.
fn check_life_after(fs: &MemFs, model: &Model, what: &str) {
    fs.crash_losing_all();
    let (mut wal, recovered) = reopen(fs);
    assert_eq!(
        Model::from(&recovered),
        *model,
        "{what}: the next recovery returned another log"
    );
    assert_eq!(
        recovered.torn_tail, None,
        "{what}: interrupted writes were not discarded"
    );
    let last = model.last().index.0;
    let next = batch(1, hard_state(99, last), vec![data(99, last + 1, 40)]);
    wal.append(&next).unwrap();
    wal.sync().unwrap();
    fs.crash_losing_all();
    let (_, recovered) = reopen(fs);
    assert_eq!(
        Model::from(&recovered),
        model.with(&next),
        "{what}: the next batch is wrong"
    );
}

#[test]
fn no_crash_loses_acknowledged_data_or_splits_a_batch() {
    check_every_crash(&story(), 24);
}

#[test]
fn no_crash_loses_acknowledged_data_with_combined_writes() {
    check_every_crash(&staged(&story()), 24);
    check_every_crash(&staged(&long_story()), 6);
}

#[test]
fn no_crash_loses_acknowledged_data_while_segments_are_recycled() {
    check_every_crash(&long_story(), 6);
}

/// Crashes at every operation. Each pattern of lost writes has at most about `pieces_max` pieces.
fn check_every_crash(steps: &[Step], pieces_max: usize) {
    let whole = MemFs::new(1);
    let all = run(&whole, steps);
    assert!(all.error.is_none(), "{:?}", all.error);
    assert_eq!(
        all.acknowledged,
        all.models.len(),
        "without faults, every step succeeds"
    );
    let mut crashes = 0;
    for stop in 0..=whole.operations() {
        let fs = MemFs::new(1);
        fs.stop_at(Some(stop));
        let run = run(&fs, steps);
        // Zeroing a segment creates many pieces that don't matter here.
        for (crash, fs) in fs.crashes(pieces_max) {
            let what = format!("stop {stop}, {crash}");
            if let Some(model) = check_recovered(&fs, &run, &what) {
                check_life_after(&fs, &model, &what);
            }
            crashes += 1;
        }
    }
    assert!(crashes > 2_000, "only {crashes} crashes were tried");
}

#[test]
fn a_crash_during_recovery_loses_nothing() {
    check_interrupted_recoveries(&story());
    check_interrupted_recoveries(&long_story());
    check_interrupted_recoveries(&staged(&long_story()));
}

fn check_interrupted_recoveries(steps: &[Step]) {
    let whole = MemFs::new(2);
    run(&whole, steps);
    let mut rng = fastrand::Rng::with_seed(2);
    let mut interrupted = 0;
    for stop in 0..=whole.operations() {
        let fs = MemFs::new(2);
        fs.stop_at(Some(stop));
        let run = run(&fs, steps);
        for _ in 0..4 {
            let fs = fs.fork();
            fs.crash_at_random(&mut rng);
            let begun = fs.operations();
            let recovery = fs.fork();
            let _ = open(&recovery);
            for stop in begun..recovery.operations() {
                let what = format!("recovery stopped at {stop}");
                let fs = fs.fork();
                fs.stop_at(Some(stop));
                assert!(
                    open(&fs).is_err(),
                    "{what}: recovery ignored the disk's error"
                );
                fs.crash_at_random(&mut rng);
                if let Some(model) = check_recovered(&fs, &run, &what) {
                    check_life_after(&fs, &model, &what);
                }
                interrupted += 1;
            }
        }
    }
    assert!(
        interrupted > 1_000,
        "only {interrupted} recoveries were interrupted"
    );
}

#[test]
fn a_process_that_is_killed_loses_nothing_that_it_wrote() {
    // Only the process is killed: the operating system still writes what it was given.
    let fs = MemFs::new(3);
    let steps = story();
    let appended: Vec<Step> = steps
        .into_iter()
        .filter(|step| matches!(step, Step::Append(_)))
        .collect();
    let run = run(&fs, &appended);
    let (_, recovered) = reopen(&fs);
    assert_eq!(Model::from(&recovered), *run.models.last().unwrap());
    assert_eq!(recovered.torn_tail, None);
}

#[test]
fn these_checks_detect_a_disk_that_ignores_syncs() {
    let fs = MemFs::new(4);
    let mut wal = create(&fs).unwrap();
    fs.ignore_syncs(true);
    let lost = batch(1, hard_state(1, 1), vec![data(1, 2, 100)]);
    wal.append(&lost).unwrap();
    wal.sync().unwrap();
    fs.crash_losing_all();
    fs.ignore_syncs(false);
    let (_, recovered) = reopen(&fs);
    assert_eq!(Model::from(&recovered), Model::founded());
}
