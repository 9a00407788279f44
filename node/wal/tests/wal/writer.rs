//! The writer thread.

use std::io;
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

use crate::common::{Model, batch, create, data, dir, hard_state, open, reopen, segment};
use raftery_fs::{Fs, MemFs};
use raftery_raft::{LogIndex, PersistBatch, PersistSeq};
use raftery_wal::{WalError, WalEvent, WalWriter};

fn spawn(fs: &MemFs) -> (WalWriter, Receiver<WalEvent>) {
    let (events, reported) = channel();
    let writer = WalWriter::spawn(create(fs).unwrap(), Duration::default, move |event| {
        // Some tests drop the receiver first.
        let _ = events.send(event);
    });
    (writer, reported)
}

fn one_entry(seq: u64) -> PersistBatch {
    batch(seq, hard_state(1, 1), vec![data(1, seq + 1, 200)])
}

const PATIENCE: Duration = Duration::from_secs(60);

#[test]
fn every_batch_is_acknowledged_once_it_is_durable() {
    let fs = MemFs::new(1);
    let (writer, reported) = spawn(&fs);
    let mut expected = Model::founded();
    // Enough batches for several segments.
    for seq in 1..=300 {
        let batch = one_entry(seq);
        expected = expected.with(&batch);
        writer.append(batch);
    }
    let (mut highest, mut counted) = (PersistSeq(0), 0);
    while highest < PersistSeq(300) {
        let WalEvent::Durable { seq, batches, .. } = reported.recv_timeout(PATIENCE).unwrap()
        else {
            panic!("the WAL failed");
        };
        assert!(seq > highest);
        highest = seq;
        counted += batches;
    }
    assert_eq!(counted, 300);
    let disk = fs.fork();
    disk.crash_losing_all();
    assert_eq!(Model::from(&reopen(&disk).1), expected);
    drop(writer);
}

#[test]
fn a_panic_of_the_thread_is_reported_as_failed() {
    let fs = MemFs::new(3);
    let (events, reported) = channel();
    let writer = WalWriter::spawn(
        create(&fs).unwrap(),
        Duration::default,
        move |event| match event {
            WalEvent::Durable { .. } => panic!("deliberate panic"),
            WalEvent::Failed(error) => events.send(error).unwrap(),
            WalEvent::SpaceLow { .. } | WalEvent::SpaceRegained => {}
        },
    );
    writer.append(one_entry(1));
    assert!(matches!(
        reported.recv_timeout(PATIENCE),
        Ok(WalError::Failed)
    ));
    drop(writer);
}

#[test]
fn the_last_batch_of_a_burst_is_sealed_when_idle() {
    let fs = MemFs::new(2);
    let (writer, reported) = spawn(&fs);
    writer.append(one_entry(1));
    assert!(matches!(
        reported.recv_timeout(PATIENCE),
        Ok(WalEvent::Durable { .. })
    ));
    let contents = fs.contents(&segment(1));
    let is_data = |bytes: &[u8]| bytes.iter().all(|byte| *byte == bytes[0] && *byte != 0);
    let place = contents[4096..].windows(100).position(is_data);
    let place = 4096 + place.expect("the file contains the entry's data") as u64;
    // The thread writes the seal by itself.
    let begun = Instant::now();
    loop {
        let disk = fs.fork();
        disk.crash_losing_all();
        disk.flip_bit(&segment(1), place, 0);
        if matches!(open(&disk), Err(WalError::Repairable(_))) {
            break;
        }
        assert!(begun.elapsed() < PATIENCE, "no seal was written");
        std::thread::yield_now();
    }
    drop(writer);
}

#[test]
fn a_failed_sync_is_reported_once_and_ends_the_thread() {
    let fs = MemFs::new(3);
    let (writer, reported) = spawn(&fs);
    fs.fail_next_sync();
    writer.append(one_entry(1));
    let failed = reported.recv_timeout(PATIENCE).unwrap();
    assert!(
        matches!(failed, WalEvent::Failed(WalError::Sync { .. })),
        "{failed:?}"
    );
    let operations = fs.operations();
    writer.append(one_entry(2));
    drop(writer);
    assert!(
        reported.recv_timeout(PATIENCE).is_err(),
        "an event followed `Failed`"
    );
    assert_eq!(fs.operations(), operations, "a file was touched");
}

#[test]
fn shutdown_writes_and_seals_all_queued_batches() {
    let fs = MemFs::new(4);
    let (writer, _told) = spawn(&fs);
    let mut expected = Model::founded();
    for seq in 1..=20 {
        expected = expected.with(&one_entry(seq));
        writer.append(one_entry(seq));
    }
    drop(writer);
    fs.crash_losing_all();
    let (wal, recovered) = reopen(&fs);
    assert_eq!(Model::from(&recovered), expected);
    assert!(!wal.needs_seal());
}

fn segments(fs: &MemFs) -> usize {
    let names = fs.list(dir()).unwrap();
    let is_segment = |name: &&std::ffi::OsString| name.to_str().unwrap().ends_with(".wal");
    names.iter().filter(is_segment).count()
}

fn wait_until(what: &str, mut is_so: impl FnMut() -> bool) {
    let begun = Instant::now();
    while !is_so() {
        assert!(begun.elapsed() < PATIENCE, "{what}");
        std::thread::yield_now();
    }
}

#[test]
fn a_cut_waits_for_the_batches_before_it() {
    let fs = MemFs::new(5);
    let (writer, reported) = spawn(&fs);
    for seq in 1..=300 {
        writer.append(one_entry(seq));
    }
    writer.compact(LogIndex(299), LogIndex(299));
    let is_last = |event: &WalEvent| matches!(event, WalEvent::Durable { seq, .. } if seq.0 == 300);
    assert!(reported.iter().any(|event| is_last(&event)));
    // The current segment and the prepared one.
    wait_until("no segment was released", || segments(&fs) == 2);
    let disk = fs.fork();
    disk.crash_losing_all();
    let recovered = reopen(&disk).1;
    assert!(recovered.base.index > LogIndex(200) && recovered.base.index < LogIndex(300));
    assert_eq!(recovered.entries.last().unwrap().id.index, LogIndex(301));
    drop(writer);
}

/// Returns the next event other than `Durable`.
fn next(reported: &Receiver<WalEvent>) -> WalEvent {
    loop {
        match reported.recv_timeout(PATIENCE).unwrap() {
            WalEvent::Durable { .. } => {}
            event => return event,
        }
    }
}

#[test]
fn low_space_and_regained_space_are_reported() {
    for is_cut in [true, false] {
        let fs = MemFs::new(6);
        let (writer, reported) = spawn(&fs);
        wait_until("no segment was prepared", || segments(&fs) == 2);
        fs.set_capacity(Some(fs.used()));
        // Enough batches to begin the reserve segment, but not to fill it.
        let seq = 40;
        (1..=seq).for_each(|seq| writer.append(one_entry(seq)));
        let WalEvent::SpaceLow { error } = next(&reported) else {
            panic!("low space was not reported");
        };
        let is_full = matches!(&error, WalError::Io { action: "allocate", cause, .. }
            if cause.kind() == io::ErrorKind::StorageFull);
        assert!(is_full, "{error}");
        if is_cut {
            writer.compact(LogIndex(seq), LogIndex(seq));
        } else {
            fs.set_capacity(None);
        }
        assert!(matches!(next(&reported), WalEvent::SpaceRegained));
        drop(writer);
        assert_eq!(
            reopen(&fs).1.entries.last().unwrap().id.index,
            LogIndex(seq + 1)
        );
    }
}

#[test]
fn batches_wait_on_a_full_disk_and_restarts_work() {
    const LAST: u64 = 200;
    for is_cut in [true, false] {
        let fs = MemFs::new(7);
        let (writer, reported) = spawn(&fs);
        wait_until("no segment was prepared", || segments(&fs) == 2);
        fs.set_capacity(Some(fs.used()));
        (1..=LAST).for_each(|seq| writer.append(one_entry(seq)));
        let mut durable = 0;
        // Silence means that the disk is full. A stall of this machine can use up only one of these waits.
        let next_event =
            || (0..10).find_map(|_| reported.recv_timeout(Duration::from_millis(40)).ok());
        while let Some(event) = next_event() {
            match event {
                WalEvent::Durable { seq, .. } => durable = seq.0,
                WalEvent::SpaceLow { .. } => {}
                event => panic!("{event:?}"),
            }
        }
        assert!((10..LAST).contains(&durable), "{durable}");
        // The process is killed several times.
        let killed = fs.fork();
        killed.set_capacity(Some(killed.used()));
        killed.crash_losing_all();
        for _ in 0..3 {
            let last = reopen(&killed).1.entries.last().unwrap().id.index;
            assert_eq!(last, LogIndex(durable + 1));
        }
        let expected = if is_cut {
            writer.compact(LogIndex(durable), LogIndex(durable));
            durable + 1
        } else {
            fs.set_capacity(None);
            LAST
        };
        let goes_on = |event| matches!(event, WalEvent::Durable { seq, .. } if seq.0 >= expected);
        assert!(reported.iter().any(goes_on));
        drop(writer);
        let last = reopen(&fs).1.entries.last().unwrap().id.index;
        assert!(last > LogIndex(expected), "{last}");
    }
}
