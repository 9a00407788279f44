//! Errors of every file system operation, and a disk that fills up.

use std::io;
use std::path::Path;

use crate::common::{
    Model, OPTIONS, Run, Step, batch, create, data, dir, hard_state, long_story, open, reopen, run,
    segment, staged,
};
use raftery_fs::{Fs, MemFs};
use raftery_raft::{LogIndex, PersistSeq};
use raftery_wal::{HousekeepingResult, Wal, WalError};

/// Errors of the operating system: EIO, ENOSPC, EROFS.
const KINDS: [io::ErrorKind; 3] = [
    io::ErrorKind::Other,
    io::ErrorKind::StorageFull,
    io::ErrorKind::ReadOnlyFilesystem,
];

/// Opens the log on a working disk again. It must match one of the written states and include
/// everything that was acknowledged.
fn check(fs: &MemFs, run: &Run, what: &str) {
    let opened = open(fs).unwrap_or_else(|error| panic!("{what}: cannot open the log: {error}"));
    let Some((mut wal, recovered)) = opened else {
        assert_eq!(run.acknowledged, 0, "{what}: the log is missing");
        return;
    };
    let model = Model::from(&recovered);
    let found = run
        .find(&model)
        .unwrap_or_else(|| panic!("{what}: recovered a log that was never written"));
    assert!(
        found + 1 >= run.acknowledged,
        "{what}: acknowledged data is lost"
    );
    let last = model.last().index.0;
    let next = batch(1, hard_state(99, last), vec![data(99, last + 1, 40)]);
    wal.append(&next).unwrap();
    assert_eq!(wal.sync().unwrap(), Some(PersistSeq(1)));
    fs.crash_losing_all();
    assert_eq!(Model::from(&reopen(fs).1), model.with(&next), "{what}");
}

#[test]
fn no_failed_operation_loses_acknowledged_data() {
    check_every_refusal(&long_story());
}

#[test]
fn no_failed_operation_loses_acknowledged_data_with_combined_writes() {
    check_every_refusal(&staged(&long_story()));
}

fn check_every_refusal(steps: &[Step]) {
    let whole = MemFs::new(1);
    run(&whole, steps);
    let mut rng = fastrand::Rng::with_seed(1);
    let (mut reported, mut survived) = (Vec::new(), 0);
    for at in 0..whole.operations() {
        for kind in KINDS {
            for lasts in [false, true] {
                let what = format!("{kind:?} at {at}, lasting: {lasts}");
                let fs = MemFs::new(1);
                if lasts {
                    fs.fail_from(at, kind);
                } else {
                    fs.fail_at(at, kind);
                }
                let run = run(&fs, steps);
                fs.stop_failing();
                match &run.error {
                    // The only error that doesn't stop the WAL: a full disk while preparing a
                    // segment.
                    None => {
                        assert_eq!(kind, io::ErrorKind::StorageFull, "{what}");
                        survived += 1;
                    }
                    Some(
                        error @ (WalError::Io { path, cause, .. } | WalError::Sync { path, cause }),
                    ) => {
                        assert_eq!(cause.kind(), kind, "{what}");
                        assert!(path.is_absolute(), "{what}: {error}");
                        let action = error.to_string();
                        let action = action.split(' ').nth(1).unwrap().to_owned();
                        if !reported.contains(&action) {
                            reported.push(action);
                        }
                    }
                    Some(error) => panic!("{what}: {error}"),
                }
                // First only the process restarts, then the machine crashes.
                check(&fs.fork(), &run, &what);
                fs.crash_at_random(&mut rng);
                check(&fs, &run, &what);
            }
        }
    }
    assert!(survived > 3, "the WAL survived only {survived} errors");
    reported.sort();
    assert_eq!(
        reported,
        ["allocate", "create", "remove", "rename", "sync", "write"],
        "not every kind of operation failed once"
    );
}

#[test]
fn a_full_disk_is_reported_early_and_survived() {
    let fs = MemFs::new(2);
    let mut wal = create(&fs).unwrap();
    while let HousekeepingResult::More = wal.housekeep().unwrap() {}
    assert!(
        fs.list(dir())
            .unwrap()
            .iter()
            .any(|name| name == segment(2).file_name().unwrap())
    );
    // From here on, the disk has no free space beyond the existing files.
    fs.set_capacity(Some(fs.used()));
    let mut expected = Model::founded();
    let mut reported_at = None;
    let mut seq = 0;
    while reported_at.is_none_or(|reported_at| seq < reported_at + 5) {
        seq += 1;
        let batch = batch(seq, hard_state(1, 1), vec![data(1, seq + 1, 1_000)]);
        wal.append(&batch).unwrap();
        assert_eq!(wal.sync().unwrap(), Some(PersistSeq(seq)));
        expected = expected.with(&batch);
        if let HousekeepingResult::OutOfSpace(error) = wal.housekeep().unwrap() {
            assert!(
                error
                    .to_string()
                    .starts_with("cannot allocate /data/wal/next.tmp"),
                "{error}"
            );
            reported_at.get_or_insert(seq);
        }
        assert!(
            fs.used() <= 2 * OPTIONS.segment_bytes,
            "a failed attempt left a file"
        );
    }
    // Reported as soon as the prepared segment is in use.
    assert!(reported_at.unwrap() < 20);
    fs.set_capacity(None);
    while let HousekeepingResult::More = wal.housekeep().unwrap() {}
    assert!(!wal.wants_housekeeping());
    drop(wal);
    assert_eq!(Model::from(&reopen(&fs).1), expected);
}

#[test]
fn a_cut_frees_space_on_a_full_disk() {
    let fs = MemFs::new(3);
    let mut wal = create(&fs).unwrap();
    while let HousekeepingResult::More = wal.housekeep().unwrap() {}
    fs.set_capacity(Some(fs.used()));
    // Ten times as much as fits the disk.
    for seq in 1..=300 {
        let batch = batch(seq, hard_state(1, seq), vec![data(1, seq + 1, 1_000)]);
        wal.append(&batch).unwrap();
        wal.sync().unwrap();
        wal.compact(LogIndex(seq)).unwrap();
        wal.housekeep().unwrap();
    }
    let opened = reopen(&fs).1;
    assert_eq!(opened.entries.last().unwrap().id.index, LogIndex(301));
    assert!(opened.base.index > LogIndex(270));
}

#[test]
fn a_full_disk_ends_the_log_when_the_reserve_is_full() {
    let fs = MemFs::new(4);
    let mut wal = create(&fs).unwrap();
    while let HousekeepingResult::More = wal.housekeep().unwrap() {}
    fs.set_capacity(Some(fs.used()));
    let mut expected = Model::founded();
    let error = (1..)
        .find_map(|seq| {
            let batch = batch(seq, hard_state(1, 1), vec![data(1, seq + 1, 1_000)]);
            let failed = wal.append(&batch).and_then(|()| wal.sync()).err();
            if failed.is_none() {
                expected = expected.with(&batch);
            }
            failed
        })
        .unwrap();
    assert!(
        matches!(&error, WalError::Io { action: "allocate", cause, .. } if cause.kind() == io::ErrorKind::StorageFull),
        "{error}"
    );
    assert!(
        expected.entries.len() > 15,
        "the prepared segment was not used"
    );
    drop(wal);
    fs.set_capacity(None);
    assert_eq!(Model::from(&reopen(&fs).1), expected);
}

#[test]
fn a_directory_contains_a_complete_log_or_none() {
    let fs = MemFs::new(5);
    assert!(open(&fs).unwrap().is_none());
    fs.create_dir_all(dir()).unwrap();
    assert!(open(&fs).unwrap().is_none());
    create(&fs).unwrap();
    // An empty file follows the newest segment.
    drop(fs.create(&segment(2)).unwrap());
    let error = open(&fs).unwrap_err();
    assert!(
        matches!(&error, WalError::SegmentHeader { file, .. } if *file == segment(2)),
        "{error}"
    );
    fs.remove_file(&segment(2)).unwrap();
    reopen(&fs);
    // Only a released segment is left.
    fs.rename(&segment(1), Path::new("/data/wal/0000000000000001.old"))
        .unwrap();
    for error in [
        open(&fs).unwrap_err(),
        create(&fs).unwrap_err(),
        Wal::begin_repair(fs.clone(), dir(), OPTIONS).unwrap_err(),
    ] {
        assert!(matches!(error, WalError::SegmentMissing { .. }), "{error}");
    }
}
