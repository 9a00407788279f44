//! Reading old entries from the log's files while the log is being written.

use crate::common::{batch, create, data, dir, hard_state, reopen};
use raftery_fs::{Fs, MemFs};
use raftery_raft::{Entry, LogId, LogIndex, OldEntries, Term};
use raftery_wal::{EvictedEntries, HousekeepingResult, LogContents, LogReader, Wal};

/// Reads the entries of `log` after index `after`, at most `bytes_max` at a time, until none is
/// found.
fn read_behind(
    reader: &mut LogReader<MemFs>,
    log: &[Entry],
    after: u64,
    bytes_max: usize,
) -> Vec<Entry> {
    let mut found = Vec::new();
    loop {
        let first = LogIndex(after + 1 + found.len() as u64);
        let mut run = log.iter().skip_while(|entry| entry.id.index < first);
        let Some(term) = run.clone().next().map(|entry| entry.id.term) else {
            return found;
        };
        let last = run
            .by_ref()
            .take_while(|entry| entry.id.term == term)
            .last();
        let last = last.unwrap().id;
        let entries = reader.read(OldEntries { first, last }, bytes_max).unwrap();
        if entries.is_empty() {
            return found;
        }
        found.extend(entries);
    }
}

/// A log in which other leaders replaced entries, within a segment and across segments. Some had the same term.
fn with_replaced_entries(fs: &MemFs) -> (Wal<MemFs>, Vec<Entry>) {
    let mut wal = create(fs).unwrap();
    let mut log = crate::common::initial_entries();
    let mut rng = fastrand::Rng::with_seed(7);
    let (mut term, mut seq, mut commit) = (1, 0, 1);
    while log.len() < 300 {
        let mut first = log.len() as u64 + 1;
        if rng.u8(0..6) == 0 {
            term += u64::from(rng.u8(0..3) > 0);
            first -= rng.u64(0..first.min(20));
            first = first.max(commit + 1);
        }
        let entries: Vec<_> = (first..first + rng.u64(1..5))
            .map(|index| data(term, index, rng.usize(1..900)))
            .collect();
        log.truncate(usize::try_from(first - 1).unwrap());
        log.extend(entries.iter().cloned());
        seq += 1;
        let lag = if rng.u8(0..10) == 0 { 0 } else { 20 };
        commit = commit.max((log.len() as u64).saturating_sub(lag));
        wal.append(&batch(seq, hard_state(term, commit), entries))
            .unwrap();
        if rng.bool() {
            wal.sync().unwrap();
        }
        if rng.u8(0..20) == 0 {
            wal.seal().unwrap();
        }
    }
    wal.sync().unwrap();
    (wal, log)
}

#[test]
fn replaced_entries_are_never_read() {
    let fs = MemFs::new(1);
    let (_wal, log) = with_replaced_entries(&fs);
    let terms = log.last().unwrap().id.term;
    assert!(terms > Term(10), "{terms}");
    for after in 0..log.len() as u64 {
        let bytes_max = if after % 2 == 0 { 1 } else { 5_000 };
        let mut reader = LogReader::new(fs.clone(), dir());
        let found = read_behind(&mut reader, &log, after, bytes_max);
        assert!(found == log[usize::try_from(after).unwrap()..], "{after}");
    }
}

#[test]
fn released_segments_are_read_until_nobody_needs_them() {
    let fs = MemFs::new(2);
    let (mut wal, log) = with_replaced_entries(&fs);
    let last = log.last().unwrap().id;
    let files = |fs: &MemFs| fs.list(dir()).unwrap().len();
    let before = files(&fs);
    let mut reader = LogReader::new(fs.clone(), dir());
    wal.compact_but_keep(last.index, LogIndex(100)).unwrap();
    while let HousekeepingResult::More = wal.housekeep().unwrap() {}
    let found = read_behind(&mut reader, &log, 100, 5_000);
    assert!(found == log[100..]);
    // The log continues in new files.
    for seq in 1_000..1_040 {
        let entry = data(last.term.0, last.index.0 + seq - 999, 900);
        let hard_state = hard_state(last.term.0, 0);
        wal.append(&batch(seq, hard_state, vec![entry])).unwrap();
    }
    wal.sync().unwrap();
    assert!(read_behind(&mut reader, &log, 100, 5_000) == log[100..]);

    wal.compact_but_keep(last.index, last.index).unwrap();
    while let HousekeepingResult::More = wal.housekeep().unwrap() {}
    assert!(files(&fs) < before, "{} of {before}", files(&fs));
    let found = read_behind(&mut reader, &log, 100, 5_000);
    assert!(
        found.len() < 100,
        "{} entries were not removed",
        found.len()
    );
    // After a restart, only the log's own segments are readable.
    drop(wal);
    let recovered = reopen(&fs).1;
    assert!(recovered.base.index > LogIndex(100));
}

#[test]
fn a_full_disk_removes_old_entries_for_new_ones() {
    let fs = MemFs::new(3);
    let (mut wal, log) = with_replaced_entries(&fs);
    let last = log.last().unwrap().id;
    wal.compact_but_keep(last.index, LogIndex(0)).unwrap();
    while let HousekeepingResult::More = wal.housekeep().unwrap() {}
    fs.set_capacity(Some(fs.used()));
    let mut reader = LogReader::new(fs.clone(), dir());
    assert_eq!(
        read_behind(&mut reader, &log, 1, 5_000).len(),
        log.len() - 1
    );
    for seq in 1_000..1_060 {
        let entry = data(last.term.0, last.index.0 + seq - 999, 900);
        let hard_state = hard_state(last.term.0, 0);
        wal.append(&batch(seq, hard_state, vec![entry])).unwrap();
        wal.sync().unwrap();
        while let HousekeepingResult::More = wal.housekeep().unwrap() {}
    }
    let mut reader = LogReader::new(fs, dir());
    assert_eq!(read_behind(&mut reader, &log, 1, 5_000), []);
    let found = read_behind(&mut reader, &log, last.index.0 - 10, 5_000);
    assert_eq!(found.len(), 10, "the newest entries are readable");
}

#[test]
fn an_entry_that_was_never_written_is_not_found() {
    let fs = MemFs::new(4);
    let (_wal, log) = with_replaced_entries(&fs);
    let mut reader = LogReader::new(fs, dir());
    let last = LogId {
        term: Term(1_000),
        index: LogIndex(20),
    };
    let first = LogIndex(10);
    assert_eq!(reader.read(OldEntries { first, last }, 1).unwrap(), []);
    assert!(log.len() > 20);
}

#[test]
fn evicted_entries_return_exactly_or_not_at_all() {
    let fs = MemFs::new(1);
    let (mut wal, log) = with_replaced_entries(&fs);
    wal.sync().unwrap();
    let recovered = {
        drop(wal);
        LogContents::read(&fs, dir()).unwrap().unwrap().state
    };
    for applied in (0..=log.len() as u64).step_by(7).map(LogIndex) {
        let mut state = recovered.clone();
        let mut evicted = EvictedEntries::take(&mut state, 0);
        assert_eq!(state.base.index, state.hard_state.commit);
        assert!(evicted.restore_after(applied, LogReader::new(fs.clone(), dir()), &mut state));
        assert!(state.base == evicted.last() && state.base.index <= applied);
        assert_eq!(state.entries, log[state.base.index.0 as usize..]);
    }
    let mut other = recovered;
    other.entries[9].payload = raftery_raft::Payload::Blank;
    let mut evicted = EvictedEntries::take(&mut other, 0);
    assert!(!evicted.restore_after(LogIndex(0), LogReader::new(fs, dir()), &mut other));
}
