//! Damage to acknowledged data is reported with its location, and the files stay unchanged.

use std::ops::Range;
use std::path::PathBuf;

use crate::common::{
    IDENTITY, Model, batch, create, data, dir, files, hard_state, long_story, open, reopen,
    repair::check_repair, run, segment, story, written,
};
use raftery_fs::{Fs, MemFs};
use raftery_raft::{LogId, PersistSeq};
use raftery_wal::{Wal, WalError, WalIdentity, WalOptions};

/// Returns the file and offset of reported damage; `None` for other errors.
fn place(error: &WalError) -> Option<(PathBuf, u64)> {
    match error {
        WalError::Damaged { file, offset, .. } => Some((file.clone(), *offset)),
        WalError::SegmentHeader { file, .. } => Some((file.clone(), 0)),
        WalError::FirstFrame { file } => Some((file.clone(), 4096)),
        WalError::Repairable(damage) => place(&damage.cause),
        _ => None,
    }
}

/// Damages a sealed log at `at` in `file`. Either nothing is lost, or opening fails, reports the
/// location and changes no file. Repairable damage is repaired. Returns whether opening failed.
fn check_damage(
    fs: &MemFs,
    expected: &Model,
    file: &PathBuf,
    at: Range<u64>,
    damage: impl FnOnce(&MemFs),
) -> bool {
    let fs = fs.fork();
    damage(&fs);
    let before = files(&fs);
    match open(&fs) {
        Ok(opened) => {
            let (_, recovered) = opened.expect("the log exists");
            assert_eq!(
                Model::from(&recovered),
                *expected,
                "{file:?} {at:?}: recovery lost entries"
            );
            false
        }
        Err(error) => {
            let (reported, offset) = place(&error).unwrap_or_else(|| panic!("{at:?}: {error}"));
            assert_eq!(reported, *file, "{at:?}: {error}");
            // The reported frame begins at or before the damaged byte; no frame here is longer than
            // this.
            assert!(
                offset < at.end && offset + 21_000 > at.start,
                "{at:?}: {error}"
            );
            let text = error.to_string();
            assert!(text.contains(&file.display().to_string()), "{text}");
            assert!(text.contains(&format!("offset {offset}")), "{text}");
            assert_eq!(files(&fs), before, "{at:?}: files were changed");
            if let WalError::Repairable(damage) = error {
                // Repairing after every damage would take too long.
                if at.start.is_multiple_of(7) {
                    check_repair(&fs, expected, &damage);
                }
            } else {
                // No valid frame follows the header of the last segment in use. A prepared segment
                // may come after it.
                let mut last = segments(&fs).into_iter().rev().take(2);
                assert!(offset == 0 && last.any(|last| last == *file), "{error}");
            }
            true
        }
    }
}

fn segments(fs: &MemFs) -> Vec<PathBuf> {
    files(fs)
        .into_keys()
        .filter(|path| path.extension().is_some_and(|ending| ending == "wal"))
        .collect()
}

fn flip_every(fs: &MemFs, step: usize) -> usize {
    let expected = Model::from(&reopen(&fs.fork()).1);
    let mut refused = 0;
    for file in segments(fs) {
        let contents = fs.contents(&file);
        let used = contents.iter().rposition(|byte| *byte != 0).unwrap() as u64 + 1;
        // Recovery reads only the used part of the header page.
        for offset in (0..68)
            .chain(4096..used + 64)
            .filter(|at| *at < contents.len() as u64)
            .step_by(step)
        {
            let bit = u8::try_from(offset % 8).unwrap();
            let damage = |fs: &MemFs| fs.flip_bit(&file, offset, bit);
            let at = offset..offset + 1;
            refused += usize::from(check_damage(fs, &expected, &file, at, damage));
        }
    }
    refused
}

#[test]
fn no_flipped_bit_in_a_sealed_log_loses_anything() {
    let fs = MemFs::new(1);
    run(&fs, &story());
    let refused = flip_every(&fs, 3);
    assert!(refused > 7_000, "only {refused} flipped bits were detected");
}

#[test]
fn no_flipped_bit_in_a_log_of_recycled_segments_loses_anything() {
    let fs = MemFs::new(1);
    run(&fs, &long_story());
    let refused = flip_every(&fs, 3);
    assert!(refused > 1_000, "only {refused} flipped bits were detected");
}

#[test]
fn no_lost_sector_in_a_sealed_log_loses_anything() {
    let fs = MemFs::new(1);
    let expected = run(&fs, &story()).models.pop().unwrap();
    let mut refused = 0;
    for (file, contents) in files(&fs) {
        for offset in (0..contents.len() as u64).step_by(512) {
            let damage = |fs: &MemFs| fs.overwrite(&file, offset, &[0; 512]);
            refused += u64::from(check_damage(
                &fs,
                &expected,
                &file,
                offset..offset + 512,
                damage,
            ));
        }
    }
    assert!(refused > 40, "only {refused} lost sectors were detected");
}

#[test]
fn no_unreadable_sector_in_a_sealed_log_loses_anything() {
    let fs = MemFs::new(1);
    let expected = run(&fs, &story()).models.pop().unwrap();
    let (mut harmless, mut repaired, mut unknown) = (0, 0, 0);
    for (file, contents) in files(&fs) {
        for offset in (0..contents.len()).step_by(4096) {
            let fs = fs.fork();
            fs.make_unreadable(&file, offset + 512..offset + 1024);
            let before = files(&fs);
            match open(&fs) {
                Ok(opened) => {
                    let (_, recovered) = opened.unwrap();
                    assert_eq!(Model::from(&recovered), expected, "{file:?} {offset}");
                    harmless += 1;
                }
                Err(WalError::Repairable(damage)) => {
                    assert_eq!(files(&fs), before, "{file:?} {offset}");
                    check_repair(&fs, &expected, &damage);
                    repaired += 1;
                }
                // The unreadable sector may contain the newest frame.
                Err(WalError::Io { path, .. }) => {
                    assert_eq!((path, files(&fs)), (file.clone(), before), "{offset}");
                    unknown += 1;
                }
                Err(error) => panic!("{file:?} {offset}: {error}"),
            }
        }
    }
    assert!(
        harmless > 0 && repaired > 10 && (1..=3).contains(&unknown),
        "{harmless} {repaired} {unknown}"
    );
}

#[test]
fn a_failing_disk_is_not_reported_as_damage() {
    let fs = MemFs::new(1);
    run(&fs, &story());
    let before = files(&fs);
    for file in before.keys() {
        fs.make_unreadable(file, 0..usize::MAX);
    }
    let error = open(&fs).unwrap_err();
    assert!(matches!(error, WalError::Io { .. }), "{error}");
    assert_eq!(files(&fs), before);
}

#[test]
fn a_log_with_many_unreadable_pages_is_not_repaired() {
    let options = WalOptions {
        segment_bytes: 1 << 20,
    };
    for (pages, is_repaired) in [(64, true), (65, false)] {
        let fs = MemFs::new(1);
        let mut wal = Wal::create(
            fs.clone(),
            dir(),
            IDENTITY,
            options,
            LogId::default(),
            &[],
            hard_state(1, 0),
        )
        .unwrap();
        for seq in 1..=10 {
            wal.append(&batch(seq, hard_state(1, 0), vec![data(1, seq, 50_000)]))
                .unwrap();
        }
        wal.seal().unwrap();
        drop(wal);
        fs.make_unreadable(&segment(1), 8192..8192 + pages * 4096);
        let error = Wal::open(fs, dir(), options).unwrap_err();
        let can_be_repaired = matches!(error, WalError::Repairable(_));
        assert_eq!(can_be_repaired, is_repaired, "{pages}: {error}");
    }
}

#[test]
fn a_seal_never_shares_a_sector_with_what_it_covers() {
    for len in (0..600).step_by(8) {
        let fs = MemFs::new(11);
        let mut wal = create(&fs).unwrap();
        let last = batch(1, hard_state(1, 1), vec![data(1, 2, len)]);
        wal.append(&last).unwrap();
        wal.seal().unwrap();
        let expected = Model::founded().with(&last);
        for offset in (4096..8192).step_by(512) {
            let damage = |fs: &MemFs| fs.overwrite(&segment(1), offset, &[0; 512]);
            check_damage(&fs, &expected, &segment(1), offset..offset + 512, damage);
        }
    }
}

#[test]
fn recovered_entries_are_sealed_before_the_log_is_used() {
    let fs = MemFs::new(12);
    let mut wal = create(&fs).unwrap();
    let last = batch(1, hard_state(1, 1), vec![data(1, 2, 100)]);
    let place = written(&fs, || wal.append(&last).unwrap());
    wal.sync().unwrap();
    fs.crash_losing_all();
    drop(reopen(&fs));
    fs.crash_losing_all();
    fs.flip_bit(&segment(1), place.end as u64 - 1, 0);
    assert!(matches!(open(&fs), Err(WalError::Repairable(_))));
}

#[test]
fn a_seal_makes_damage_to_the_last_batch_detectable() {
    let fs = MemFs::new(2);
    let mut wal = create(&fs).unwrap();
    let last = batch(1, hard_state(1, 1), vec![data(1, 2, 100), data(1, 3, 700)]);
    let place = written(&fs, || {
        wal.append(&last).unwrap();
        assert_eq!(wal.sync().unwrap(), Some(PersistSeq(1)));
    });
    assert!(wal.needs_seal());
    wal.seal().unwrap();
    assert!(!wal.needs_seal());
    fs.crash_losing_all();
    fs.flip_bit(&segment(1), place.end as u64 - 1, 5);
    let WalError::Repairable(damage) = open(&fs).unwrap_err() else {
        panic!("the damage should be repairable");
    };
    let WalError::Damaged {
        file,
        offset,
        watermark,
        sequence,
    } = damage.cause
    else {
        panic!("{damage}");
    };
    assert_eq!(file, segment(1));
    assert!(
        place.contains(&usize::try_from(offset).unwrap()),
        "{offset} in {place:?}"
    );
    assert!(watermark >= sequence);
}

#[test]
fn a_segment_of_another_member_is_an_error() {
    let fs = MemFs::new(7);
    run(&fs, &story());
    let foreign = MemFs::new(8);
    let other = WalIdentity {
        lineage: 0x12,
        ..IDENTITY
    };
    let mut wal = Wal::create(
        foreign.clone(),
        dir(),
        other,
        crate::common::OPTIONS,
        LogId::default(),
        &[],
        hard_state(1, 0),
    )
    .unwrap();
    for seq in 1..40 {
        wal.append(&batch(seq, hard_state(1, 0), vec![data(1, seq, 500)]))
            .unwrap();
    }
    let before = fs.contents(&segment(2));
    fs.overwrite(&segment(2), 0, &foreign.contents(&segment(2)));
    assert_ne!(fs.contents(&segment(2)), before);
    let error = open(&fs).unwrap_err();
    assert!(
        matches!(&error, WalError::Foreign { file, .. } if *file == segment(2)),
        "{error}"
    );
    assert!(error.to_string().contains("lineage 12"), "{error}");
}

#[test]
fn a_missing_segment_in_the_middle_is_repairable() {
    for missing in [2, 3] {
        let fs = MemFs::new(9);
        run(&fs, &story());
        fs.remove_file(&segment(missing)).unwrap();
        let before = files(&fs);
        let WalError::Repairable(damage) = open(&fs).unwrap_err() else {
            panic!("the missing segment {missing} was not reported");
        };
        let reported =
            matches!(&damage.cause, WalError::SegmentMissing { file } if *file == segment(missing));
        assert!(reported, "{damage}");
        assert_eq!(files(&fs), before);
    }
}

#[test]
fn a_log_with_an_unknown_end_is_an_error() {
    let fs = MemFs::new(9);
    run(&fs, &story());
    let newest = files(&fs).into_keys().next_back().unwrap();
    for damage in [
        |fs: &MemFs, file: &PathBuf| fs.remove_file(file).unwrap(),
        |fs: &MemFs, file: &PathBuf| fs.set_len(file, 0),
        |fs: &MemFs, file: &PathBuf| fs.set_len(file, 8192),
        |fs: &MemFs, file: &PathBuf| fs.flip_bit(file, 3, 0),
    ] {
        let fs = fs.fork();
        damage(&fs, &newest);
        let before = files(&fs);
        for error in [
            open(&fs).unwrap_err(),
            Wal::begin_repair(fs.clone(), dir(), crate::common::OPTIONS).unwrap_err(),
        ] {
            let reported = match &error {
                WalError::SegmentMissing { file }
                | WalError::SegmentHeader { file, .. }
                | WalError::SegmentLength { file, .. } => *file == newest,
                _ => false,
            };
            assert!(reported, "{error}");
        }
        assert_eq!(files(&fs), before);
    }
}
