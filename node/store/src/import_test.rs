use bytes::Bytes;
use raftery_fs::MemFs;

use crate::index::KEYS_PER_VISIT_MAX;
use crate::testing::{TestStore, at};
use crate::*;

fn put(revision: i64, key: &str) -> ImportedWrite {
    ImportedWrite {
        position: (revision, 0),
        key: Bytes::copy_from_slice(key.as_bytes()),
        put: Some(ImportedPut {
            create_revision: 2,
            version: 7,
            lease: 0,
            value: vec![7; 500].into(),
        }),
    }
}

fn delete(revision: i64, key: &str) -> ImportedWrite {
    ImportedWrite {
        put: None,
        ..put(revision, key)
    }
}

impl TestStore {
    fn import(&mut self, writes: &[ImportedWrite], compact: Option<i64>) {
        let next = at(self.applied().index + 1);
        Store::import(&mut self.store, next, writes, compact, None).unwrap();
        self.check_invariants();
    }

    fn reclaim(&mut self) {
        while self.store.sweep() {}
        self.checkpoint();
        while let Some(mut rewrite) = self.store.next_rewrite() {
            while self.step(&mut rewrite) {}
        }
    }

    fn exported(&self) -> EtcdWrites<MemFs> {
        let mut scope = self.export();
        loop {
            match self.visit_for_export(scope) {
                ExportVisit::More(rest) => scope = rest,
                ExportVisit::Outdated => panic!("nothing was compacted"),
                ExportVisit::Done(writes) => return writes,
            }
        }
    }
}

/// Returns the revision of each write, and the size of its value in etcd's database.
fn read(writes: &mut EtcdWrites<MemFs>) -> Vec<(i64, usize)> {
    let mut found = Vec::new();
    let mut add = |key: &[u8], value: &[u8]| {
        found.push((i64::from_be_bytes(*key.first_chunk().unwrap()), value.len()));
    };
    while writes.step(&mut add).unwrap() {}
    found
}

fn revisions(writes: &mut EtcdWrites<MemFs>) -> Vec<i64> {
    read(writes)
        .into_iter()
        .map(|(revision, _)| revision)
        .collect()
}

#[test]
fn an_export_has_what_reads_and_watches_can_still_see() {
    let mut store = TestStore::new();
    let history = [
        put(2, "a"),
        put(3, "b"),
        put(4, "c"),
        put(5, "a"),
        delete(6, "b"),
        delete(7, "c"),
        put(8, "a"),
    ];
    store.import(&history, None);
    assert_eq!(revisions(&mut store.exported()), [2, 3, 4, 5, 6, 7, 8]);
    store.import(&[], Some(7));
    assert_eq!(revisions(&mut store.exported()), [5, 7, 8]);
    store.reclaim();
    assert_eq!(revisions(&mut store.exported()), [5, 7, 8]);
}

#[test]
fn an_export_is_read_twice_while_its_files_are_rewritten() {
    let mut store = TestStore::new();
    for revision in 2..100 {
        store.import(&[put(revision, "a")], None);
    }
    let mut writes = store.exported();
    let before = store.disk_bytes();
    for revision in [100, 101] {
        store.import(&[put(revision, "a")], Some(revision));
        store.reclaim();
        assert_eq!(revisions(&mut writes), (2..100).collect::<Vec<_>>());
    }
    assert!(store.disk_bytes() < before / 2);
}

#[test]
fn only_a_compaction_outdates_the_visit_of_an_export() {
    let mut store = TestStore::new();
    let last = KEYS_PER_VISIT_MAX as i64 + 10;
    let writes: Vec<_> = (2..=last).map(|at| put(at, &format!("{at:05}"))).collect();
    store.import(&writes, Some(5));
    let [first, second] = [(); 2].map(|()| match store.visit_for_export(store.export()) {
        ExportVisit::More(scope) => scope,
        _ => panic!("one visit doesn't reach all keys"),
    });
    store.import(&[delete(last + 1, &format!("{last:05}"))], None);
    let ExportVisit::Done(mut found) = store.visit_for_export(first) else {
        panic!("two visits reach all keys");
    };
    assert_eq!(revisions(&mut found), (2..=last).collect::<Vec<_>>());
    store.import(&[], Some(6));
    assert!(matches!(
        store.visit_for_export(second),
        ExportVisit::Outdated
    ));
}

#[test]
fn a_compaction_beyond_the_newest_write_raises_the_revision_durably() {
    let mut store = TestStore::new();
    store.import(&[put(2, "a")], Some(40));
    store.sync();
    store.crash(&mut fastrand::Rng::with_seed(1));
    assert_eq!((store.revision(), store.compact_revision()), (40, 40));
    store.reinstall();
    assert_eq!((store.revision(), store.compact_revision()), (40, 40));
}

#[test]
fn bumps_stay_hidden_from_clients_and_are_exported_without_a_value() {
    let mut store = TestStore::new();
    store.import(&[put(2, "a")], None);
    for revision in [1_000, 2_000] {
        store.import(&[ImportedWrite::bump(revision)], Some(revision));
        store.reclaim();
        store.crash(&mut fastrand::Rng::with_seed(1));
        store.check_invariants();
        let all = RangeOp::new(KeyRange::From(Bytes::from_static(b"\0")));
        let found = store.range(&all).unwrap();
        assert_eq!((found.count, found.revision), (1, revision));
        assert_eq!(read(&mut store.exported())[1..], [(revision, 0)]);
    }
}
