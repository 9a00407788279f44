//! Converts a sample of e2a9e84 on a disk that fails. The tests with processes compare the result with
//! that release's own answers.
#![allow(clippy::unwrap_used)]

mod sample;

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use raftery_fs::le::u32_at;
use raftery_fs::{Fs, MemFs};
use raftery_migrate::{Conversion, ConvertError};
use raftery_raft::{ConfChange, Payload};
use raftery_state::{ClusterVersion, MemberRecord, State};
use raftery_store::StoreOptions;
use raftery_wal::{RecoveredState, Wal, WalOptions};

use crate::sample::{Files, disk, files_under, frame_checksum, log_frames};

const SEGMENT_BYTES: u64 = 256 << 10;

fn conversion() -> Conversion<'static> {
    Conversion {
        data_dir: Path::new("/data"),
        wal_dir: Path::new("/data/wal"),
        can_replace_wal_dir: true,
        segment_bytes: SEGMENT_BYTES,
        peers_use_tls: false,
        promise_time: Duration::ZERO,
    }
}

fn files(fs: &MemFs) -> Files {
    files_under(fs, Path::new("/data"))
}

fn open(fs: &MemFs) -> (RecoveredState, State<MemFs>) {
    let segment_bytes = SEGMENT_BYTES;
    let log = Wal::open(
        fs.clone(),
        conversion().wal_dir,
        WalOptions { segment_bytes },
    );
    let (dir, options) = (conversion().data_dir, StoreOptions::default());
    let state = State::open(fs.clone(), dir, options, ClusterVersion::HIGHEST, 0);
    (log.unwrap().unwrap().1, state.unwrap())
}

/// Starts as a node does, loses power, and returns all that the node then finds.
fn start(fs: &MemFs) -> impl PartialEq + use<> {
    conversion().run(fs).unwrap();
    open(fs);
    fs.crash_losing_all();
    conversion().run(fs).unwrap();
    let (log, state) = open(fs);
    let mut names = fs.list(Path::new("/data")).unwrap();
    names.sort();
    let cluster = state.cluster.encode().unwrap();
    (
        log,
        state.applied(),
        state.store.hash().unwrap(),
        cluster,
        names,
    )
}

/// Returns the numbers of the operations by which a conversion changes the disk.
fn operations(fs: &MemFs) -> std::ops::Range<u64> {
    let converted = fs.fork();
    assert!(conversion().run(&converted).unwrap());
    assert!(converted.operations() > fs.operations() + 30);
    fs.operations()..converted.operations()
}

/// Returns the path and contents of the fullest file whose name ends like this.
fn fullest(fs: &MemFs, ending: &str) -> (PathBuf, Vec<u8>) {
    let files = files(fs).into_iter();
    let matching = files.filter(|(path, _)| path.to_str().unwrap().ends_with(ending));
    matching.max_by_key(|(_, bytes)| bytes.len()).unwrap()
}

#[test]
fn a_crash_at_any_write_loses_nothing() {
    let old = disk();
    let expected = start(&old.fork());
    let mut rng = fastrand::Rng::with_seed(1);
    for at in operations(&old) {
        for crash in ["process", "all", "random"] {
            let fs = old.fork();
            fs.stop_at(Some(at));
            assert!(conversion().run(&fs).is_err(), "operation {at}");
            match crash {
                "process" => fs.stop_at(None),
                "all" => fs.crash_losing_all(),
                _ => fs.crash_at_random(&mut rng),
            }
            assert!(start(&fs) == expected, "operation {at}, {crash}");
        }
    }
}

#[test]
fn a_full_disk_at_any_write_loses_nothing() {
    let old = disk();
    let expected = start(&old.fork());
    for at in operations(&old) {
        let fs = old.fork();
        fs.fail_from(at, ErrorKind::StorageFull);
        assert!(conversion().run(&fs).is_err(), "operation {at}");
        fs.stop_failing();
        assert!(start(&fs) == expected, "operation {at}");
    }
}

#[test]
fn too_little_room_is_found_before_any_change() {
    let fs = disk();
    let (before, used) = (files(&fs), fs.used());
    let mut room = 1_000;
    // The store and the log each ask for their room.
    while let Err(error) = {
        fs.set_capacity(Some(used + room));
        conversion().run(&fs)
    } {
        let ConvertError::NoRoom { needed_bytes, .. } = error else {
            panic!("{error}");
        };
        assert!(needed_bytes > room && files(&fs) == before);
        room = needed_bytes;
    }
    assert!(room > 1_000);
    fs.set_capacity(None);
    assert!(start(&fs) == start(&disk()));
}

#[test]
fn a_damaged_store_is_left_unchanged() {
    let fs = disk();
    let (rewritten, _) = fullest(&fs, "1.log");
    fs.flip_bit(&rewritten, 5_000, 0);
    let before = files(&fs);
    let error = conversion().run(&fs).unwrap_err();
    assert!(matches!(error, ConvertError::Damaged { .. }), "{error}");
    assert!(files(&fs) == before);
}

#[test]
fn an_unknown_command_leaves_everything_unchanged() {
    let fs = disk();
    let (path, mut segment) = fullest(&fs, ".wal");
    let is_command = |at: &usize| segment[at + 20] == 2 && segment[at + 25] == 1;
    let at = log_frames(&segment).into_iter().rfind(is_command).unwrap();
    // After the headers of the frame, the entry and the command.
    segment[at + 24 + 24 + 17] = 99;
    let payload = crc32c::crc32c(&segment[at + 24..][..u32_at(&segment, at + 16) as usize]);
    segment[at + 4..at + 8].copy_from_slice(&payload.to_le_bytes());
    let header = frame_checksum(&segment, at);
    segment[at..at + 4].copy_from_slice(&header.to_le_bytes());
    fs.overwrite(&path, 0, &segment);

    let before = files(&fs);
    let error = conversion().run(&fs).unwrap_err();
    assert!(matches!(error, ConvertError::Unknown { .. }), "{error}");
    assert!(files(&fs) == before);
}

#[test]
fn a_damaged_log_keeps_its_vote_and_asks_for_repair() {
    let whole = disk();
    let fs = whole.fork();
    conversion().run(&whole).unwrap();
    let (whole, _) = open(&whole);
    let (path, segment) = fullest(&fs, ".wal");
    let frames = log_frames(&segment);
    fs.flip_bit(&path, frames[frames.len() / 2] as u64, 0);

    conversion().run(&fs).unwrap();
    let (log, _) = open(&fs);
    assert_eq!(log.repair_until, whole.entries.last().map(|it| it.id));
    assert!(whole.entries.starts_with(&log.entries));
    let vote = |log: &RecoveredState| (log.hard_state.term, log.hard_state.vote);
    assert_eq!(vote(&log), vote(&whole));
    assert!(fs.list(Path::new("/data/wal.damaged-1")).is_ok());
}

#[test]
fn an_interrupted_repair_of_the_old_release_is_completed() {
    let fs = disk();
    let renamed = fs.rename(Path::new("/data/wal"), Path::new("/data/wal.repair"));
    renamed.unwrap();
    assert!(start(&fs) == start(&disk()));
}

#[test]
fn peer_urls_change_to_tls_in_the_state_and_the_log() {
    for (peers_use_tls, scheme) in [(false, "http://"), (true, "https://")] {
        let fs = disk();
        let conversion = Conversion {
            peers_use_tls,
            ..conversion()
        };
        conversion.run(&fs).unwrap();
        let (log, state) = open(&fs);
        let added = log.entries.iter().filter_map(|entry| match &entry.payload {
            Payload::ConfChange(ConfChange::AddLearner { context, .. }) => {
                MemberRecord::decode(context).ok()
            }
            _ => None,
        });
        let records: Vec<_> = state.cluster.members.into_values().chain(added).collect();
        assert!(records.len() > 3);
        let has_scheme = |record: &MemberRecord| record.peer_urls[0].starts_with(scheme);
        assert!(records.iter().all(has_scheme), "{records:?}");
    }
}

#[test]
fn old_promises_expire_and_nothing_is_converted_twice() {
    let fs = disk();
    let promise_time = Duration::from_millis(500);
    let conversion = Conversion {
        promise_time,
        ..conversion()
    };
    let began = Instant::now();
    assert!(conversion.run(&fs).unwrap());
    assert!(began.elapsed() >= promise_time);
    let operations = fs.operations();
    assert!(!conversion.run(&fs).unwrap());
    assert_eq!(fs.operations(), operations);
}

#[test]
fn a_log_that_cannot_be_replaced_is_refused_before_any_change() {
    let fs = disk();
    let conversion = Conversion {
        can_replace_wal_dir: false,
        ..conversion()
    };
    let operations = fs.operations();
    let refused = conversion.run(&fs);
    assert!(matches!(refused, Err(ConvertError::FixedLog { .. })));
    assert_eq!(fs.operations(), operations);
}
