//! Bits rot in a running store. An intact store with the same entries is the model.
//!
//! `SEED=n` repeats one run, and `RAFTERY_SOAK=1` makes many more.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use raftery_fs::{Fs, FsFile, MemFs};
use raftery_store::{
    Blob, ExportVisit, KeyRange, LostValue, NoCopy, RangeOp, ReadError, RewriteNeeds, Salvage,
    Store, StoreIoError, ValueId, WriteOp,
};

use crate::common::{Entry, Generator, Node, OPTIONS, create, delete, dir, open, put, reopen};

/// A key and a value of etcd's database.
type Write = (Vec<u8>, Vec<u8>);

fn files(fs: &MemFs, extension: &str) -> Vec<PathBuf> {
    let epoch = dir().join("0000000000000001");
    let mut files = Vec::from_iter(fs.list(&epoch).unwrap().iter().map(|it| epoch.join(it)));
    files.retain(|path| path.extension().is_some_and(|it| it == extension));
    files.sort();
    files
}

/// Returns the place of the first run of 32 such bytes in the segments.
fn find(fs: &MemFs, byte: u8) -> (PathBuf, u64) {
    let search = |path: PathBuf| {
        let at = (fs.contents(&path).windows(32)).position(|run| run == [byte; 32]);
        Some((path, at? as u64))
    };
    files(fs, "log").into_iter().find_map(search).unwrap()
}

fn ignore_damage<T: Default>(result: Result<T, StoreIoError>) -> Result<T, StoreIoError> {
    result.or_else(|error| error.is_damage().then(T::default).ok_or(error))
}

fn scrub(node: &Node) {
    let mut previous = None;
    while let Some(mut scan) = node.store.next_scrub(previous.as_ref()) {
        while ignore_damage(scan.step()).unwrap().is_some() {}
        previous = Some(scan);
    }
}

/// Runs the store's maintenance until nothing is left to do.
fn maintain(node: &mut Node) -> Result<(), StoreIoError> {
    for _ in 0..1_000 {
        node.store.record_damage()?;
        if node.store.wants_checkpoint() {
            node.checkpoint()?;
        }
        if ignore_damage(node.rewrite().map(Some))? == Some(false) {
            return Ok(());
        }
    }
    panic!("the maintenance never ends");
}

fn write_outlines(node: &mut Node, fs: &MemFs) {
    while let Some(mut scan) = node.store.next_outline() {
        while ignore_damage(scan.step()).unwrap().is_some() {}
    }
    for path in files(fs, "outline") {
        fs.open(&path).unwrap().sync_data().unwrap();
        fs.sync_dir(path.parent().unwrap()).unwrap();
    }
}

fn export(node: &Node) -> Vec<Write> {
    let ExportVisit::Done(mut writes) = node.store.visit_for_export(node.store.export()) else {
        panic!("one visit is enough for these keys");
    };
    let mut all = Vec::new();
    while (writes.step(|key, value| all.push((key.to_vec(), value.to_vec())))).unwrap() {}
    all
}

fn all_keys() -> RangeOp {
    RangeOp {
        keys_only: true,
        ..RangeOp::new(KeyRange::From(Bytes::from_static(b"\0")))
    }
}

/// Compares every read with the model. Returns true if some fail because of damage.
fn compare_reads(node: &Node, model: &Node) -> bool {
    let keys = model.store.range(&all_keys()).unwrap();
    assert_eq!(node.store.range(&all_keys()).unwrap(), keys);
    assert_eq!(node.store.logical_bytes(), model.store.logical_bytes());
    let names = (0..14).map(|number| format!("key{number}"));
    let mut is_damaged = false;
    for key in names.chain(["txn", "large0", "large1"].map(String::from)) {
        for revision in model.store.compact_revision().max(1)..=model.store.revision() {
            let op = RangeOp {
                revision,
                ..RangeOp::new(KeyRange::Key(key.clone().into()))
            };
            match node.store.range(&op) {
                Err(ReadError::Io(error)) if error.is_damage() => is_damaged = true,
                read => assert_eq!(read.unwrap(), model.store.range(&op).unwrap()),
            }
        }
    }
    for (number, bytes) in model.state().blobs {
        match ignore_damage(node.store.blob(number).unwrap().read().map(Some)).unwrap() {
            Some(read) => assert_eq!(read, bytes),
            None => is_damaged = true,
        }
    }
    // This also reads the values that a transaction has overwritten itself.
    match ignore_damage(node.store.hash().map(Some)).unwrap() {
        Some(hash) => assert_eq!(hash, model.store.hash().unwrap()),
        None => is_damaged = true,
    }
    is_damaged
}

fn salvage(fs: &MemFs) -> (Salvage<MemFs>, BTreeSet<Write>) {
    let operations = fs.operations();
    let salvage = Salvage::read(fs, dir()).unwrap().unwrap();
    let writes = salvage.etcd_writes().map(Result::unwrap).collect();
    assert_eq!(fs.operations(), operations, "a salvage writes nothing");
    (salvage, writes)
}

struct Run {
    fs: MemFs,
    node: Node,
    model_fs: MemFs,
    model: Node,
    draw: Generator,
    /// All writes so far, also compacted ones.
    written: BTreeSet<Write>,
    flipped: BTreeSet<(PathBuf, u64)>,
}

impl Run {
    fn new(seed: u64) -> Self {
        let (fs, model_fs) = (MemFs::new(seed), MemFs::new(seed));
        Self {
            node: create(&fs).unwrap(),
            model: create(&model_fs).unwrap(),
            fs,
            model_fs,
            draw: Generator::new(seed),
            written: BTreeSet::new(),
            flipped: BTreeSet::new(),
        }
    }

    fn apply(&mut self, entry: &Entry) {
        if matches!(entry, Entry::Write(WriteOp::Compact { .. })) {
            self.written.extend(export(&self.model));
        }
        self.node.apply(entry).unwrap();
        self.model.apply(entry).unwrap();
    }

    fn write(&mut self) {
        self.node.store.set_packs_values(self.draw.rng.bool());
        for _ in 0..self.draw.rng.usize(5..40) {
            let entry = self.draw.entry(self.model.store.revision());
            self.apply(&entry);
        }
        let mut value = vec![0; self.draw.rng.usize(2_000..6_000)];
        self.draw.rng.fill(&mut value[..1_000]);
        let key = format!("large{}", self.draw.rng.u8(..2));
        self.apply(&Entry::Write(put(&key, value)));
        if self.draw.rng.bool() {
            maintain(&mut self.node).unwrap();
            write_outlines(&mut self.node, &self.fs);
        }
        self.node.sync().unwrap();
        self.model.sync().unwrap();
        self.written.extend(export(&self.model));
    }

    fn rot(&mut self) {
        let rng = &mut self.draw.rng;
        let path = rng.choice(files(&self.fs, "log")).unwrap();
        let length = self.fs.contents(&path).len() as u64;
        if length <= 4_096 {
            return;
        }
        // Only a repair replaces a header, and lost values prevent that.
        let is_marked = files(&self.fs, "damaged").contains(&path.with_extension("damaged"));
        let at = match rng.u8(..12) {
            0 if !is_marked => rng.u64(..52),
            _ => rng.u64(4_096..length),
        };
        if !self.flipped.insert((path.clone(), at)) {
            return;
        }
        match rng.u8(..6) {
            0 if at >= 4_096 && !is_marked => {
                (self.fs).make_unreadable(&path, at as usize..at as usize + 200);
            }
            1 | 2 if !is_marked => self.fs.flip_bit_below_cache(&path, at, rng.u8(..8)),
            _ => self.fs.flip_bit(&path, at, rng.u8(..8)),
        }
    }

    fn check_salvage(&self) {
        let ((found, saved), (_, newest)) = (salvage(&self.fs), salvage(&self.model_fs));
        assert_eq!(newest.len() as u64, self.model.store.live_keys());
        assert!(saved.is_subset(&self.written), "a damaged value was saved");
        if found.gaps.is_empty() {
            assert!(saved.is_subset(&newest), "an old value was saved");
            assert_eq!(saved.len() + found.lost.len(), newest.len());
            assert_eq!(found.revision, self.model.store.revision());
        }
    }

    /// Returns true if values are lost.
    fn check_repair(&mut self) -> bool {
        scrub(&self.node);
        maintain(&mut self.node).unwrap();
        self.node.store.check_invariants();
        let damage = self.node.store.damage();
        let is_damaged = compare_reads(&self.node, &self.model);
        assert!(!damage.is_repairing, "{damage:?}");
        assert_eq!(damage.lost_values > 0, is_damaged, "{damage:?}");
        assert_eq!(damage.segments > 0, is_damaged, "{damage:?}");
        assert_eq!(self.node.snapshot().is_err(), is_damaged);
        if !is_damaged {
            assert_eq!(export(&self.node), export(&self.model));
            let mut peer = create(&MemFs::new(0)).unwrap();
            peer.install(&self.node.snapshot().unwrap()).unwrap();
            assert_eq!(peer.state(), self.model.state());
        }
        is_damaged
    }

    fn restart(&mut self) {
        let segments = self.node.store.damage().segments;
        self.node.sync().unwrap();
        self.fs.crash_at_random(&mut self.draw.rng);
        self.node = reopen(&self.fs);
        assert_eq!(self.node.store.damage().segments, segments);
        self.node.store.check_invariants();
        compare_reads(&self.node, &self.model);
    }

    /// Makes all records so far dead.
    fn overwrite_everything(&mut self) {
        for pair in self.model.store.range(&all_keys()).unwrap().kvs {
            let key = str::from_utf8(&pair.key).unwrap();
            self.apply(&Entry::Write(put(key, "new")));
        }
        for _ in 0..3 {
            self.apply(&Entry::Blob);
        }
        let revision = self.model.store.revision();
        self.apply(&Entry::Write(WriteOp::Compact { revision }));
    }
}

#[test]
fn damaged_values_are_never_served_and_dead_rot_costs_nothing() {
    let is_soak = std::env::var_os("RAFTERY_SOAK").is_some();
    let seeds = match std::env::var("SEED").map(|seed| seed.parse().unwrap()) {
        Ok(seed) => seed..seed + 1,
        Err(_) => 0..if is_soak { 20_000 } else { 60 },
    };
    let mut rounds = [0, 0];
    for seed in seeds.clone() {
        println!("SEED={seed}");
        let mut run = Run::new(seed);
        for _ in 0..8 {
            run.write();
            run.rot();
            run.check_salvage();
            rounds[usize::from(run.check_repair())] += 1;
            run.check_salvage();
            if run.draw.rng.bool() {
                run.restart();
            }
        }
        run.overwrite_everything();
        assert!(!run.check_repair());
        assert_eq!(files(&run.fs, "damaged"), Vec::<&Path>::new());
        for path in files(&run.fs, "outline") {
            run.fs.remove_file(&path).unwrap();
        }
        run.restart();
        assert_eq!(run.node.state(), run.model.state());
    }
    assert!(seeds.count() == 1 || !rounds.contains(&0), "{rounds:?}");
}

/// Returns a store whose first segment is mostly live, but has the put of `deleted`. The second has its compacted
/// tombstone, a dead value of the byte 0xd0, and a live one of 0x11.
fn with_orphan(has_outlines: bool) -> (MemFs, Node) {
    let fs = MemFs::new(1);
    let mut node = create(&fs).unwrap();
    for op in [
        put("deleted", "old"),
        put("first", vec![1; 7_000]),
        delete("deleted"),
        put("live", vec![0xd0; 100]),
        put("live", vec![0x11; 7_000]),
        put("last", "value"),
        WriteOp::Compact { revision: 7 },
    ] {
        node.apply(&Entry::Write(op)).unwrap();
    }
    maintain(&mut node).unwrap();
    if has_outlines {
        write_outlines(&mut node, &fs);
    }
    node.sync().unwrap();
    (fs, node)
}

fn rot(fs: &MemFs, byte: u8) {
    let (path, at) = find(fs, byte);
    fs.flip_bit(&path, at, 0);
}

#[test]
fn a_repair_brings_back_no_deleted_key() {
    let (_, model) = with_orphan(false);
    for (byte, lost_values) in [(0xd0, 0), (0x11, 1)] {
        let (fs, mut node) = with_orphan(false);
        rot(&fs, byte);
        scrub(&node);
        maintain(&mut node).unwrap();
        assert_eq!(node.store.damage().lost_values, lost_values);
        fs.crash_losing_all();
        assert_eq!(compare_reads(&reopen(&fs), &model), lost_values > 0);
    }
}

#[test]
fn a_lost_blob_that_is_given_up_blocks_no_snapshot() {
    let (fs, mut node) = with_orphan(false);
    let blob = Blob {
        number: 1,
        bytes: &[0x22; 100],
    };
    let next = node.next();
    node.store.record_applied(next, None, Some(blob)).unwrap();
    for op in [put("large", vec![3; 12_000]), put("later", "value")] {
        node.apply(&Entry::Write(op)).unwrap();
    }
    maintain(&mut node).unwrap();
    node.sync().unwrap();
    let writes = export(&node);
    rot(&fs, 0x22);
    scrub(&node);
    maintain(&mut node).unwrap();
    assert_eq!(node.store.damage().lost_values, 1);
    assert!(node.store.snapshot(Bytes::new()).is_err());

    node.store.drop_lost_blobs();
    maintain(&mut node).unwrap();
    assert!(node.store.snapshot(Bytes::new()).is_ok());
    fs.crash_losing_all();
    let node = reopen(&fs);
    assert!(node.store.blob(1).is_none());
    assert_eq!(export(&node), writes);
}

#[test]
fn a_live_value_that_rots_below_the_page_cache_is_copied_from_there() {
    let ((fs, mut node), (_, model)) = (with_orphan(false), with_orphan(false));
    let (path, at) = find(&fs, 0x11);
    fs.flip_bit_below_cache(&path, at, 0);
    scrub(&node);
    node.store.record_damage().unwrap();
    // The next process need not scrub, although its start reads nothing that is damaged.
    drop(node);
    maintain(&mut reopen(&fs)).unwrap();
    fs.crash_losing_all();
    assert_eq!(reopen(&fs).state(), model.state());
}

#[test]
fn a_start_survives_a_flipped_bit_in_any_frame() {
    let mut outcomes = [0, 0];
    for seed in 0..100 {
        println!("seed {seed}");
        let mut run = Run::new(seed);
        for _ in 0..3 {
            run.write();
        }
        run.node.checkpoint().unwrap();
        run.fs.crash_losing_all();
        for path in files(&run.fs, "outline") {
            run.fs.remove_file(&path).unwrap();
        }
        let mut segments = files(&run.fs, "log");
        segments.retain(|path| run.fs.contents(path).len() > 4_096);
        let rng = &mut run.draw.rng;
        let path = rng.choice(segments).unwrap();
        let at = rng.u64(4_096..run.fs.contents(&path).len() as u64);
        run.fs.flip_bit(&path, at, rng.u8(..8));
        run.node = reopen(&run.fs);
        assert_eq!(run.node.store.damage().segments, 1);
        compare_reads(&run.node, &run.model);
        outcomes[usize::from(run.check_repair())] += 1;
        run.restart();
    }
    assert!(!outcomes.contains(&0), "{outcomes:?}");
}

#[test]
fn without_an_index_a_start_cannot_tell_that_damage_is_dead() {
    let (fs, _) = with_orphan(false);
    rot(&fs, 0xd0);
    // A second bit, which no checksum can locate.
    rot(&fs, 0xd0);
    assert!(open(&fs).err().unwrap().is_damage());
    let (found, _) = salvage(&fs);
    assert_eq!((found.key_count(), found.lost.len()), (3, 0));
    assert_eq!(found.gaps[0].revisions, 4..=6);
}

#[test]
fn a_crash_at_any_step_of_a_repair_loses_nothing() {
    let (_, model) = with_orphan(false);
    let cases = [0xd0, 0x11].map(|byte| [(byte, 2, true), (byte, 2, false), (byte, 1, false)]);
    for (byte, bits, has_outlines) in cases.concat() {
        for step in 0.. {
            let (fs, mut node) = with_orphan(has_outlines);
            for _ in 0..bits {
                rot(&fs, byte);
            }
            scrub(&node);
            fs.stop_at(Some(fs.operations() + step));
            let is_done = maintain(&mut node).is_ok();
            drop(node);
            for (how, fs) in fs.crashes(6) {
                let mut node = match open(&fs) {
                    Err(error) if error.is_damage() && bits > 1 && !has_outlines && !is_done => {
                        continue;
                    }
                    opened => opened.expect(&how).unwrap(),
                };
                scrub(&node);
                maintain(&mut node).unwrap();
                assert_eq!(compare_reads(&node, &model), byte == 0x11, "{step}: {how}");
            }
            if is_done {
                break;
            }
        }
    }
}

#[test]
fn a_lost_value_is_left_to_the_raft_log_if_a_start_can_cut_it_off() {
    for (log_base, is_checkpointed, needs_replay) in
        [(1, false, true), (2, false, false), (0, true, false)]
    {
        let fs = MemFs::new(1);
        let mut node = create(&fs).unwrap();
        for op in [put("first", "value"), put("lost", vec![0x11; 100])] {
            node.apply(&Entry::Write(op)).unwrap();
        }
        node.sync().unwrap();
        if is_checkpointed {
            node.checkpoint().unwrap();
        }
        rot(&fs, 0x11);
        node.store.set_log_base(log_base);
        scrub(&node);
        maintain(&mut node).unwrap();
        assert_eq!(node.store.damage().needs_replay, needs_replay);
        drop(node);
        let opened = Store::open(fs, dir(), OPTIONS, log_base);
        let applied = opened.unwrap().unwrap().0.applied();
        assert_eq!(applied.index, if needs_replay { 1 } else { 2 });
    }
}

/// Patches the lost values of which `peer` has a copy, and returns their number.
fn fetch(node: &mut Node, peer: &Node) -> Result<usize, StoreIoError> {
    let lost = node.store.lost_values();
    let copy = |it: &LostValue<MemFs>| peer.store.find_copy(&it.id())?.read();
    let copies = Vec::from_iter(lost.iter().filter_map(|it| Some((it, copy(it).ok()?))));
    let patched = LostValue::patch_all(&copies)?;
    node.store.on_patched(&patched);
    Ok(patched.len())
}

#[test]
fn a_peer_with_other_files_and_other_packing_repairs_any_damage() {
    let mut repaired = 0;
    for seed in 0..20 {
        println!("seed {seed}");
        let mut run = Run::new(seed);
        for _ in 0..6 {
            run.model.store.set_packs_values(run.draw.rng.bool());
            run.write();
            maintain(&mut run.model).unwrap();
            run.rot();
            if run.check_repair() {
                repaired += fetch(&mut run.node, &run.model).unwrap();
                assert!(!compare_reads(&run.node, &run.model));
                assert!(!run.check_repair());
            }
            assert_eq!(files(&run.fs, "patch"), Vec::<&Path>::new());
            run.restart();
        }
    }
    assert!(repaired > 20, "{repaired}");
}

/// Returns a store whose first segment has the key `a` with 3,000 bytes `first`, and `b` with bytes 0x22.
fn with_two_values(first: u8, packs: bool) -> (MemFs, Node) {
    let fs = MemFs::new(1);
    let mut node = create(&fs).unwrap();
    node.store.set_packs_values(packs);
    for op in [
        put("a", vec![first; 3_000]),
        put("b", vec![0x22; 100]),
        put(
            "filler",
            Vec::from_iter((0..7_000_u32).map(|it| ((it * it) >> 7) as u8)),
        ),
        put("last", "value"),
    ] {
        node.apply(&Entry::Write(op)).unwrap();
    }
    maintain(&mut node).unwrap();
    node.sync().unwrap();
    (fs, node)
}

fn examine(node: &mut Node) -> usize {
    scrub(node);
    maintain(node).unwrap();
    node.store.damage().lost_values
}

#[test]
fn any_byte_of_a_record_is_repaired() {
    let (_, peer) = with_two_values(0x11, true);
    // The header and the key have 57 bytes.
    for before_value in 0..=57 {
        let (fs, mut node) = with_two_values(0x11, false);
        let (path, value_at) = find(&fs, 0x11);
        fs.flip_bit(&path, value_at - before_value, 3);
        assert_eq!(examine(&mut node), 1);
        assert_eq!(fetch(&mut node, &peer).unwrap(), 1, "{before_value}");
        assert_eq!(examine(&mut node), 0);
        assert_eq!(node.state(), peer.state());
    }
}

#[test]
fn a_value_that_is_patched_during_an_examination_is_not_lost_again() {
    let ((fs, mut node), (_, peer)) = (with_two_values(0x11, false), with_two_values(0x11, false));
    rot(&fs, 0x11);
    assert_eq!(examine(&mut node), 1);
    rot(&fs, 0x22);
    let b = node.store.find_copy(&ValueId {
        key: "b".into(),
        revision: 3,
        ..node.store.lost_values()[0].id()
    });
    b.unwrap().read().unwrap_err();
    while node.store.sweep() {}
    let mut examination = node.store.next_rewrite().unwrap();
    while let Some(needs) = examination.step().unwrap() {
        if matches!(needs, RewriteNeeds::ApplyRewrite) {
            assert_eq!(fetch(&mut node, &peer).unwrap(), 1);
        }
        node.serve(&mut examination, needs).unwrap();
    }
    let lost = Vec::from_iter(node.store.lost_values().iter().map(|it| it.id().key));
    assert_eq!(lost, ["b"]);
}

#[test]
fn the_damaged_checksum_refutes_another_value_of_the_same_revision() {
    let ((fs, mut node), (_, other)) = (with_two_values(0x11, false), with_two_values(0x12, false));
    rot(&fs, 0x11);
    assert_eq!(examine(&mut node), 1);
    assert_eq!(fetch(&mut node, &other).unwrap(), 0);

    let (lost, (_, peer)) = (node.store.lost_values(), with_two_values(0x11, false));
    let copy = peer.store.find_copy(&lost[0].id()).unwrap().read().unwrap();
    let mut flipped = copy.to_vec();
    flipped[100] ^= 1;
    for wrong in [Bytes::new(), copy.slice(..100), flipped.into()] {
        assert!(
            LostValue::patch_all(&[(&lost[0], wrong)])
                .unwrap()
                .is_empty()
        );
    }
}

#[test]
fn patches_last_and_serve_peers_while_another_value_stays_lost() {
    let [(fs, mut node), (peer_fs, peer), (_, model)] =
        [(); 3].map(|()| with_two_values(0x11, false));
    rot(&fs, 0x11);
    rot(&peer_fs, 0x11);
    assert_eq!(examine(&mut node), 1);
    // Damage that comes later, in a segment that is already examined.
    rot(&fs, 0x22);
    assert_eq!(examine(&mut node), 2);
    let ids = Vec::from_iter(node.store.lost_values().iter().map(LostValue::id));
    assert_eq!(fetch(&mut node, &peer).unwrap(), 1);

    fs.crash_losing_all();
    assert_eq!(salvage(&fs).0.lost.len(), 1);
    let mut node = reopen(&fs);
    assert_eq!(examine(&mut node), 1);
    let copy = |node: &Node, at: usize| node.store.find_copy(&ids[at])?.read();
    assert_eq!(copy(&node, 0), Err(NoCopy::Damaged));
    assert_eq!(copy(&node, 1), copy(&model, 1));
}

#[test]
fn a_crash_at_any_step_of_a_repair_from_a_peer_loses_nothing() {
    let (_, model) = with_orphan(false);
    for step in 0.. {
        let (fs, mut node) = with_orphan(false);
        let (path, at) = find(&fs, 0x11);
        fs.make_unreadable(&path, at as usize..at as usize + 512);
        assert_eq!(examine(&mut node), 1);
        fs.stop_at(Some(fs.operations() + step));
        let is_patched = fetch(&mut node, &model).is_ok();
        let is_done = is_patched && maintain(&mut node).is_ok();
        drop(node);
        for (how, fs) in fs.crashes(6) {
            let mut node = open(&fs).expect(&how).unwrap();
            let is_lost = compare_reads(&node, &model);
            assert!(!(is_patched && is_lost), "{step}: {how}");
            examine(&mut node);
            fetch(&mut node, &model).unwrap();
            examine(&mut node);
            assert_eq!(node.state(), model.state(), "{step}: {how}");
            assert!(node.store.check().is_ok() && files(&fs, "patch").is_empty());
        }
        if is_done {
            break;
        }
    }
}
