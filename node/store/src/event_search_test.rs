//! A search finds what a scan finds, in fewer steps.

use bytes::Bytes;
use fastrand::Rng;
use raftery_fs::MemFs;

use crate::testing::TestStore;
use crate::*;

const STEP_VISITS: usize = 100;

fn put_all(store: &mut TestStore, keys: impl IntoIterator<Item = String>) {
    let put = |key: String| {
        TxnRequestOp::Put(PutOp {
            key: key.into(),
            ..PutOp::default()
        })
    };
    let txn = TxnOp {
        compare: Vec::new(),
        success: keys.into_iter().map(put).collect(),
        failure: Vec::new(),
    };
    store.apply(&WriteOp::Txn(txn)).unwrap();
}

fn prefix(name: &str) -> KeyRange {
    KeyRange::from_etcd(name.to_owned().into(), format!("{name}~").into())
}

struct Reader {
    ranges: Vec<KeyRange>,
    search: EventSearch,
    next: HistoryPosition,
}

impl Reader {
    fn new(ranges: Vec<KeyRange>, from: i64) -> Self {
        Self {
            search: EventSearch::new(ranges.clone()),
            ranges,
            next: HistoryPosition::start_of(from),
        }
    }

    fn step(&mut self, store: &TestStore, visits: usize) -> Result<Vec<Event>, StoreError> {
        let is_wanted = |key: &[u8]| self.ranges.iter().any(|range| range.contains(key));
        let located = store.search_events(&mut self.search, self.next, visits, is_wanted)?;
        assert!(located.next > self.next || self.next.revision() > store.revision());
        assert!(located.next <= HistoryPosition::start_of(store.revision() + 1));
        self.next = located.next;
        Ok(read(&located))
    }

    fn scan_rest(&self, store: &TestStore) -> Result<Vec<Event>, StoreError> {
        let is_wanted = |key: &[u8]| self.ranges.iter().any(|range| range.contains(key));
        Ok(read(&store.locate_events(
            self.next,
            usize::MAX,
            is_wanted,
        )?))
    }

    /// Returns the numbers of steps and of events.
    fn finish(mut self, store: &TestStore) -> (usize, usize) {
        let (mut steps, mut events) = (0, 0);
        while self.next.revision() <= store.revision() {
            steps += 1;
            events += self.step(store, STEP_VISITS).unwrap().len();
        }
        (steps, events)
    }
}

fn read(located: &LocatedEvents<MemFs>) -> Vec<Event> {
    Vec::from_iter(located.events.iter().map(|it| it.read(true).unwrap()))
}

fn random_range(random: &mut Rng) -> KeyRange {
    match random.u8(..8) {
        0 => KeyRange::From(Bytes::from_static(b"85")),
        1..4 => KeyRange::Key(random.u8(10..40).to_string().into()),
        _ => prefix(&random.u8(1..3).to_string()),
    }
}

#[test]
fn interleaved_searches_equal_scans_during_writes_and_compactions() {
    let (mut compacted, mut found) = (0, 0);
    for seed in 0..8 {
        println!("seed {seed}");
        let (mut random, mut store) = (Rng::with_seed(seed), TestStore::new());
        let mut readers: Vec<Reader> = Vec::new();
        for _ in 0..1_500 {
            let revision = random.i64(store.compact_revision().max(1)..=store.revision());
            match random.u8(..200) {
                0..30 => {
                    let first = random.u8(10..95);
                    put_all(
                        &mut store,
                        (first..first + random.u8(1..6)).map(|it| it.to_string()),
                    );
                }
                30..33 => {
                    let (range, prev_kv) = (random_range(&mut random), false);
                    store
                        .apply(&WriteOp::DeleteRange(DeleteRangeOp { range, prev_kv }))
                        .unwrap();
                }
                33 if revision > store.compact_revision() => {
                    store.apply(&WriteOp::Compact { revision }).unwrap();
                }
                34..44 => _ = store.store.sweep(),
                44 => store.reinstall(),
                _ if readers.len() < 5 => {
                    let ranges = (0..random.u8(1..4)).map(|_| random_range(&mut random));
                    readers.push(Reader::new(ranges.collect(), revision));
                }
                _ => {
                    let mut reader = readers.swap_remove(random.usize(..readers.len()));
                    let expected = reader.scan_rest(&store);
                    let events = reader.step(&store, random.usize(1..40));
                    found += events.as_ref().map_or(0, Vec::len);
                    let all = events.map(|it| [it, reader.scan_rest(&store).unwrap()].concat());
                    assert_eq!(all, expected);
                    compacted += usize::from(all.is_err());
                    if all.is_ok() && (reader.next.revision() <= store.revision() || random.bool())
                    {
                        readers.push(reader);
                    }
                }
            }
        }
    }
    assert!(compacted > 10 && found > 5_000, "{compacted}, {found}");
}

/// Revision 2 has 1,000 quiet keys. Then follow 20,000 other writes, which a scan passes in 200 steps, and in
/// revision 103 one write of `quiet/500`.
fn mostly_quiet() -> TestStore {
    let mut store = TestStore::new();
    put_all(&mut store, (0..1_000).map(|it| format!("quiet/{it:03}")));
    for round in 0..200 {
        if round == 100 {
            put_all(&mut store, ["quiet/500".to_owned()]);
        }
        put_all(&mut store, (0..100).map(|it| format!("busy/{it}")));
    }
    store
}

#[test]
fn keys_and_small_prefixes_skip_all_other_writes() {
    let store = mostly_quiet();
    let cost = |ranges| Reader::new(ranges, 3).finish(&store);
    let key = |number: usize| KeyRange::Key(format!("quiet/{number:03}").into());
    assert_eq!(cost(vec![key(7)]), (1, 0));
    assert_eq!(cost(vec![key(500)]), (2, 1));
    assert_eq!(cost(vec![prefix("absent/"), prefix("quiet/50")]), (2, 1));
    assert_eq!(cost((0..500).map(key).collect()), (20, 0));
}

#[test]
fn watchers_of_a_large_prefix_share_one_walk() {
    let store = mostly_quiet();
    let (steps, _) = Reader::new(vec![prefix("quiet/")], 20).finish(&store);
    assert!(steps < 45, "{steps}");
    for from in 3..200 {
        let own = KeyRange::Key(format!("own/{from}").into());
        let (steps, events) = Reader::new(vec![own, prefix("quiet/")], from).finish(&store);
        assert!(steps <= 2, "{steps} from {from}");
        assert_eq!(events, usize::from(from <= 103));
    }
}

#[test]
fn short_or_busy_histories_take_the_steps_of_a_scan() {
    let store = mostly_quiet();
    let cost = |name| Reader::new(vec![prefix(name)], store.revision() - 9).finish(&store);
    assert_eq!(cost("quiet/"), (10, 0));
    assert_eq!(cost("busy/"), (10, 1_000));
}
