//! The log on the operating system's file system.

use std::fs;
use std::path::Path;

use crate::common::{
    IDENTITY, Model, OPTIONS, Step, batch, data, hard_state, initial_entries, story,
};
use raftery_fs::RealFs;
use raftery_raft::{HardState, LogId, LogIndex};
use raftery_wal::{HousekeepingResult, RecoveredState, Wal, WalError, WalOptions};

fn create(dir: &Path) -> Result<Wal<RealFs>, WalError> {
    Wal::create(
        RealFs,
        dir,
        IDENTITY,
        OPTIONS,
        LogId::default(),
        &initial_entries(),
        HardState::default(),
    )
}

fn reopen(dir: &Path) -> (Wal<RealFs>, RecoveredState) {
    Wal::open(RealFs, dir, OPTIONS)
        .expect("the log is intact")
        .expect("the log exists")
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir(to).unwrap();
    for file in fs::read_dir(from).unwrap() {
        let file = file.unwrap();
        fs::copy(file.path(), to.join(file.file_name())).unwrap();
    }
}

#[test]
fn a_node_killed_at_any_step_resumes() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("wal");
    assert!(Wal::open(RealFs, &dir, OPTIONS).unwrap().is_none());
    let mut wal = create(&dir).unwrap();
    let mut expected = Model::founded();
    for (at, step) in story().iter().enumerate() {
        match step {
            Step::Append(batch) => {
                wal.append(batch).unwrap();
                expected = expected.with(batch);
            }
            Step::Sync => drop(wal.sync().unwrap()),
            Step::Seal => wal.seal().unwrap(),
            Step::Stage(_)
            | Step::Compact(_)
            | Step::Housekeep
            | Step::Rebase(..)
            | Step::Restart => {
                unreachable!("the short story contains no such step")
            }
        }
        // A killed process leaves exactly these files to the next one.
        let killed = root.path().join(format!("killed-{at}"));
        copy(&dir, &killed);
        let (_, recovered) = reopen(&killed);
        assert_eq!(Model::from(&recovered), expected);
        assert_eq!(recovered.identity, IDENTITY);
        assert_eq!(recovered.torn_tail, None);
        fs::remove_dir_all(&killed).unwrap();
    }
    drop(wal);
    assert_eq!(Model::from(&reopen(&dir).1), expected);
}

#[test]
fn a_second_process_cannot_open_the_log() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("wal");
    let first = create(&dir).unwrap();
    let error = Wal::open(RealFs, &dir, OPTIONS).unwrap_err();
    assert!(
        matches!(error, WalError::Io { action: "open", .. }),
        "{error}"
    );
    assert!(matches!(create(&dir), Err(WalError::Exists { .. })));
    drop(first);
    reopen(&dir);
}

#[test]
fn an_unfinished_log_is_ignored_and_created_again() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("member").join("wal");
    fs::create_dir_all(root.path().join("member").join("wal.tmp")).unwrap();
    fs::write(
        root.path().join("member/wal.tmp/0000000000000001.wal"),
        b"half",
    )
    .unwrap();
    assert!(Wal::open(RealFs, &dir, OPTIONS).unwrap().is_none());
    create(&dir).unwrap();
    assert_eq!(Model::from(&reopen(&dir).1), Model::founded());
    assert!(!root.path().join("member/wal.tmp").exists());
}

#[test]
fn a_log_is_replaced_by_one_with_another_identity() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("wal");
    drop(create(&dir).unwrap());
    let (old, mut contents) = reopen(&dir);
    contents.identity.lineage += 1;
    contents.entries.push(data(2, 2, 900));
    contents.hard_state = hard_state(2, 2);
    drop(old.replace(&contents).unwrap());
    assert_eq!(reopen(&dir).1, contents);
    let kept = reopen(&root.path().join("wal.replaced-1")).1;
    assert_eq!(kept.identity, IDENTITY);
}

#[test]
fn an_unfinished_segment_is_ignored() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("wal");
    let mut wal = create(&dir).unwrap();
    fs::write(dir.join("next.tmp"), b"half").unwrap();
    let mut expected = Model::founded();
    for seq in 1..=40 {
        let batch = batch(seq, hard_state(1, 1), vec![data(1, seq + 1, 900)]);
        wal.append(&batch).unwrap();
        expected = expected.with(&batch);
    }
    wal.seal().unwrap();
    drop(wal);
    assert_eq!(Model::from(&reopen(&dir).1), expected);
    assert!(!dir.join("next.tmp").exists());
}

#[test]
fn a_truncated_file_is_an_error() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("wal");
    drop(create(&dir).unwrap());
    let file = dir.join("0000000000000001.wal");
    let options = fs::OpenOptions::new().write(true).open(&file).unwrap();
    options.set_len(8192).unwrap();
    let error = Wal::open(RealFs, &dir, OPTIONS).unwrap_err();
    assert!(
        matches!(error, WalError::SegmentLength { found: 8192, .. }),
        "{error}"
    );
    options.set_len(20).unwrap();
    let error = Wal::open(RealFs, &dir, OPTIONS).unwrap_err();
    assert!(matches!(error, WalError::SegmentHeader { .. }), "{error}");
}

#[test]
fn segments_have_the_configured_size_and_allocated_blocks() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("wal");
    drop(create(&dir).unwrap());
    let length = fs::metadata(dir.join("0000000000000001.wal"))
        .unwrap()
        .len();
    assert_eq!(length, OPTIONS.segment_bytes);
    for segment_bytes in [0, 8192, 16385] {
        let options = WalOptions { segment_bytes };
        let error = Wal::open(RealFs, &dir, options).unwrap_err();
        assert!(matches!(error, WalError::SegmentBytes { .. }), "{error}");
    }
}

#[test]
fn segments_are_recycled_and_a_damaged_log_is_kept_aside() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("wal");
    let mut wal = create(&dir).unwrap();
    let mut expected = Model::founded();
    for seq in 1..=100 {
        let batch = batch(seq, hard_state(1, seq), vec![data(1, seq + 1, 900)]);
        wal.append(&batch).unwrap();
        wal.sync().unwrap();
        wal.compact(LogIndex(seq)).unwrap();
        while let HousekeepingResult::More = wal.housekeep().unwrap() {}
        expected = expected.with(&batch);
    }
    wal.seal().unwrap();
    let files = fs::read_dir(&dir).unwrap().count();
    assert!(files <= 5, "{files} files");
    drop(wal);
    let (wal, recovered) = reopen(&dir);
    assert_eq!(
        Some(Model::from(&recovered)),
        expected.behind(recovered.base)
    );
    drop(wal);

    let mut names: Vec<_> = fs::read_dir(&dir)
        .unwrap()
        .map(|file| file.unwrap().path())
        .filter(|path| path.extension().is_some_and(|ending| ending == "wal"))
        .collect();
    names.sort();
    let mut bytes = fs::read(&names[0]).unwrap();
    bytes[4096 + 500] ^= 1;
    fs::write(&names[0], bytes).unwrap();
    let error = Wal::open(RealFs, &dir, OPTIONS).unwrap_err();
    assert!(matches!(error, WalError::Repairable(_)), "{error}");
    let (wal, repairing) = Wal::begin_repair(RealFs, &dir, OPTIONS).unwrap();
    drop(wal);
    assert_eq!(repairing.repair_until, Some(expected.last()));
    assert_eq!(reopen(&dir).1, repairing);
    assert!(
        root.path()
            .join("wal.damaged-1")
            .join(names[0].file_name().unwrap())
            .exists()
    );
}
