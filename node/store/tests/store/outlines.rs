//! Starts that read outlines instead of segments, and the scrub that finds what they don't.

use std::io;
use std::path::PathBuf;

use raftery_fs::{Fs, FsFile, MemFs};
use raftery_store::{
    ExportVisit, ImportedPut, ImportedWrite, SnapshotError, Store, StoreIoError, WriteOp,
};

use crate::common::{Entry, Generator, Node, OPTIONS, at, create, dir, open, put, reopen};

/// Applies entries of all kinds, among values that are large enough for outlines.
fn write(node: &mut Node, draw: &mut Generator, rounds: usize) {
    for _ in 0..rounds {
        for _ in 0..4 {
            node.apply(&draw.entry(node.store.revision())).unwrap();
        }
        let key = format!("large{}", draw.rng.u8(..6));
        node.apply(&Entry::Write(put(&key, vec![b'L'; 3_000])))
            .unwrap();
    }
    node.checkpoint().unwrap();
}

fn filled() -> (MemFs, Node) {
    let fs = MemFs::new(1);
    let mut node = create(&fs).unwrap();
    write(&mut node, &mut Generator::new(1), 6);
    (fs, node)
}

fn outline(node: &mut Node) -> Result<(), StoreIoError> {
    while let Some(mut scan) = node.store.next_outline() {
        while scan.step()?.is_some() {}
    }
    Ok(())
}

fn scrub(node: &Node) -> Result<(), StoreIoError> {
    let mut previous = None;
    while let Some(mut scan) = node.store.next_scrub(previous.as_ref()) {
        while scan.step()?.is_some() {}
        previous = Some(scan);
    }
    Ok(())
}

fn outlines(fs: &MemFs) -> Vec<PathBuf> {
    let within = |dir: PathBuf| {
        let names = fs.list(&dir).unwrap_or_default();
        names.into_iter().map(move |name| dir.join(name))
    };
    let mut files = Vec::from_iter(within(dir().to_owned()).flat_map(within));
    files.retain(|path| path.extension().is_some_and(|it| it == "outline"));
    files.sort();
    files
}

#[test]
fn outlines_give_the_same_state_through_rewrites_and_snapshots() {
    for seed in 0..40 {
        let (fs, mut draw) = (MemFs::new(seed), Generator::new(seed));
        let mut node = create(&fs).unwrap();
        for round in 0..12 {
            write(&mut node, &mut draw, 5);
            outline(&mut node).unwrap();
            assert!(!outlines(&fs).is_empty());
            while draw.rng.bool() && node.rewrite().unwrap() {}
            scrub(&node).unwrap();
            if round == 6 {
                let snapshot = node.snapshot().unwrap();
                node.install(&snapshot).unwrap();
            }
            outline(&mut node).unwrap();
            for path in outlines(&fs) {
                fs.open_read_only(&path.with_extension("log")).unwrap();
            }
            let state = node.state();
            drop(node);
            node = reopen(&fs);
            node.store.check_invariants();
            assert_eq!(node.state(), state, "seed {seed}, round {round}");
            scrub(&node).unwrap();
        }
    }
}

#[test]
fn a_crash_or_an_error_at_each_write_of_an_outline_loses_nothing() {
    let (fs, mut node) = filled();
    let (first, state) = (fs.operations(), node.state());
    outline(&mut node).unwrap();
    let all = outlines(&fs);
    assert!(all.len() > 1);
    for at in first..=fs.operations() {
        for stops in [true, false] {
            let (fs, mut node) = filled();
            if stops {
                fs.stop_at(Some(at));
            } else {
                fs.fail_at(at, io::ErrorKind::StorageFull);
            }
            assert!(outline(&mut node).is_ok() || stops);
            drop(node);
            for (how, fs) in fs.crashes(6) {
                let mut node = reopen(&fs);
                assert_eq!(node.state(), state, "operation {at}: {how}");
                outline(&mut node).unwrap();
                assert_eq!(outlines(&fs), all);
            }
        }
    }
}

#[test]
fn a_damaged_or_foreign_outline_is_made_again() {
    let (fs, mut node) = filled();
    outline(&mut node).unwrap();
    let (state, all) = (node.state(), outlines(&fs));
    drop(node);
    let (path, intact) = (&all[0], fs.contents(&all[0]));
    let check = || {
        let mut node = reopen(&fs);
        assert_eq!(node.state(), state);
        outline(&mut node).unwrap();
        assert_eq!(fs.contents(path), intact);
        fs.open(path).unwrap().sync_data().unwrap();
    };
    check();
    for at in 0..intact.len() {
        fs.flip_bit(path, at as u64, 0);
        check();
        fs.set_len(path, at);
        check();
    }
    fs.rename(&all[1], path).unwrap();
    check();
}

#[test]
fn rot_in_a_value_is_never_served_and_the_scrub_finds_it() {
    for is_dead in [false, true] {
        let fs = MemFs::new(1);
        let mut node = create(&fs).unwrap();
        for _ in 0..3 {
            node.apply(&Entry::Write(put("key", vec![1; 8_000])))
                .unwrap();
        }
        if is_dead {
            node.apply(&Entry::Write(WriteOp::Compact { revision: 4 }))
                .unwrap();
        }
        node.checkpoint().unwrap();
        outline(&mut node).unwrap();
        drop(node);
        fs.flip_bit(&outlines(&fs)[0].with_extension("log"), 6_000, 0);
        let node = reopen(&fs);
        let error = scrub(&node).unwrap_err();
        assert!(error.is_damage(), "{error}");
        assert_eq!(node.store.hash().is_ok(), is_dead);
        drop(node);
        fs.flip_bit(&outlines(&fs)[0].with_extension("log"), 6_000, 1);
        fs.remove_file(&outlines(&fs)[0]).unwrap();
        assert!(open(&fs).err().unwrap().is_damage());
    }
}

#[test]
fn rot_in_the_open_segment_is_found_and_not_cut_off() {
    let fs = MemFs::new(1);
    let mut node = create(&fs).unwrap();
    node.apply(&Entry::Write(put("key", vec![1; 3_000])))
        .unwrap();
    node.sync().unwrap();
    scrub(&node).unwrap();
    let state = node.state();
    let path = dir().join("0000000000000001/0000000000000001-0000000000000000.log");
    fs.flip_bit(&path, 6_000, 0);
    assert!(scrub(&node).unwrap_err().is_damage());
    drop(node);
    let start = || Store::open(fs.clone(), dir(), OPTIONS, state.applied.index);
    assert_eq!(start().unwrap().unwrap().0.damage().segments, 1);
    fs.flip_bit(&path, 6_000, 1);
    assert!(matches!(
        start(),
        Err(StoreIoError::Damaged { offset: 4096, .. })
    ));
    fs.flip_bit(&path, 6_000, 1);
    fs.flip_bit(&path, 6_000, 0);
    assert_eq!(reopen(&fs).state(), state);
}

#[test]
fn a_start_refuses_a_segment_that_is_shorter_than_its_outline_says() {
    let (fs, mut node) = filled();
    outline(&mut node).unwrap();
    drop(node);
    fs.set_len(&outlines(&fs)[0].with_extension("log"), 5_000);
    assert!(open(&fs).err().unwrap().is_damage());
}

fn receive(from: &mut Node, to: &mut Node) -> Result<(), SnapshotError> {
    let snapshot = from.snapshot()?;
    let mut receiver = to.store.receive_snapshot(snapshot.size(), 0)?;
    while receiver.received() < snapshot.size() {
        receiver.write(&snapshot.read_chunk(receiver.received(), 3_000)?)?;
        receiver = receiver.outline_whole_files()?;
    }
    Ok(to.store.install(receiver.finish()?)?.1.remove()?)
}

#[test]
fn a_snapshot_is_outlined_as_it_arrives_and_its_rot_is_refused() {
    let ((fs, mut sender), other) = (filled(), MemFs::new(2));
    receive(&mut sender, &mut create(&other).unwrap()).unwrap();
    assert!(!outlines(&other).is_empty());
    for (how, crashed) in other.crashes(6) {
        assert_eq!(reopen(&crashed).state(), sender.state(), "{how}");
    }
    outline(&mut sender).unwrap();
    fs.flip_bit(&outlines(&fs)[0].with_extension("log"), 6_000, 0);
    let refusal = receive(&mut sender, &mut create(&MemFs::new(3)).unwrap());
    assert!(matches!(refusal, Err(SnapshotError::Damaged(_))));
}

#[test]
fn an_export_is_measured_without_its_values() {
    let (fs, mut node) = filled();
    outline(&mut node).unwrap();
    let ExportVisit::Done(mut writes) = node.store.visit_for_export(node.store.export()) else {
        panic!("one visit is enough for these keys");
    };
    let (mut read, mut measured) = (Vec::new(), Vec::new());
    while writes
        .step(|key, value| read.push((key.to_vec(), value.len())))
        .unwrap()
    {}
    fs.set_len(&outlines(&fs)[0].with_extension("log"), 0);
    while writes
        .step_for_lengths(|key, value| measured.push((key.to_vec(), value.len())))
        .unwrap()
    {}
    assert!(read.iter().any(|(_, bytes)| *bytes > 3_000));
    assert_eq!(measured, read);
}

fn exported(node: &Node) -> Vec<Vec<u8>> {
    let ExportVisit::Done(mut writes) = node.store.visit_for_export(node.store.export()) else {
        panic!("one visit is enough for these keys");
    };
    let (mut read, mut lengths) = (Vec::new(), Vec::new());
    while writes.step(|_, value| read.push(value.to_vec())).unwrap() {}
    while writes
        .step_for_lengths(|_, value| lengths.push(value.len()))
        .unwrap()
    {}
    assert!(read.iter().map(Vec::len).eq(lengths));
    read
}

#[test]
fn packed_values_change_nothing_but_the_size_of_the_files() {
    for seed in 0..10 {
        let [plain, packed] = [false, true].map(|packs| {
            let (fs, mut draw) = (MemFs::new(seed), Generator::new(seed));
            let (mut node, mut seen, mut written) = (create(&fs).unwrap(), Vec::new(), 0);
            for round in 0..12 {
                node.store.set_packs_values(packs && round > 0);
                for key in ["a", "b", "c"] {
                    let mut value = vec![0; draw.rng.usize(1_500..20_000)];
                    let random = value.len() / draw.rng.usize(1..8);
                    draw.rng.fill(&mut value[..random]);
                    node.apply(&Entry::Write(put(key, value))).unwrap();
                }
                write(&mut node, &mut draw, 2);
                written += node.store.written_bytes();
                while node.rewrite().unwrap() {}
                if round == 6 {
                    let snapshot = node.snapshot().unwrap();
                    node.install(&snapshot).unwrap();
                }
                outline(&mut node).unwrap();
                drop(node);
                node = reopen(&fs);
                node.store.check_invariants();
                scrub(&node).unwrap();
                seen.push((node.state(), node.store.logical_bytes(), exported(&node)));
            }
            (seen, written)
        });
        assert!(plain.0 == packed.0, "seed {seed}");
        assert!(packed.1 < plain.1 * 2 / 3, "seed {seed}");
    }
}

#[test]
fn imported_values_are_packed_too() {
    let mut node = create(&MemFs::new(1)).unwrap();
    node.store.set_packs_values(true);
    let put = Some(ImportedPut {
        create_revision: 2,
        version: 1,
        lease: 0,
        value: vec![7; 8_000].into(),
    });
    let write = ImportedWrite {
        position: (2, 0),
        key: "key".into(),
        put,
    };
    Store::import(&mut node.store, at(1), &[write], None, None).unwrap();
    node.checkpoint().unwrap();
    assert!(node.store.written_bytes() < 1_000);
    assert!(exported(&node)[0].ends_with(&[7; 8_000]));
}
