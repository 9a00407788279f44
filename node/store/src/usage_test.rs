//! Tests of the descriptions of keys: sizes, versions and locks.

use bytes::Bytes;

use crate::testing::TestStore;
use crate::*;

fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

fn put(store: &mut TestStore, key: &str, value_bytes: usize, lease: i64) {
    let op = PutOp {
        key: bytes(key),
        value: vec![0; value_bytes].into(),
        lease,
        ..PutOp::default()
    };
    store.apply(&WriteOp::Put(op)).unwrap();
}

fn delete(store: &mut TestStore, key: &str) {
    let op = DeleteRangeOp {
        range: KeyRange::Key(bytes(key)),
        prev_kv: false,
    };
    store.apply(&WriteOp::DeleteRange(op)).unwrap();
}

fn everything() -> Vec<KeyRange> {
    vec![KeyRange::From(bytes("\0"))]
}

/// Takes as many steps as there are keys.
fn children(store: &TestStore, prefix: &str, ranges: Vec<KeyRange>, limit: usize) -> Children {
    let mut scan = UsageScan::new(prefix.as_bytes(), ranges, limit);
    std::iter::repeat_with(|| scan.step(store, 1))
        .flatten()
        .next()
        .unwrap()
}

fn describe(children: &Children) -> Vec<String> {
    let describe = |child: &Child| {
        let kind = if child.is_prefix { "prefix" } else { "key" };
        let Usage { keys, versions, .. } = child.usage;
        format!("{kind} {} {keys} {versions}", child.name().escape_ascii())
    };
    children.largest.iter().map(describe).collect()
}

#[test]
fn children_are_ordered_by_size_and_add_up_to_the_store() {
    let mut store = TestStore::new();
    for (key, size) in [
        ("a", 400),
        ("a/", 1),
        ("a/b/c", 900),
        ("a/b/c", 1),
        ("a0", 200),
        ("gone/x", 1),
    ] {
        put(&mut store, key, size, 0);
    }
    delete(&mut store, "gone/x");
    let top = children(&store, "", everything(), 9);
    assert_eq!(
        describe(&top),
        [
            "prefix a/ 2 3",
            "key a 1 1",
            "key a0 1 1",
            "prefix gone/ 0 2"
        ]
    );
    let sums = (top.total.total_bytes, top.total.live_bytes, top.total.keys);
    assert_eq!(
        sums,
        (store.logical_bytes(), store.live_bytes(), store.live_keys())
    );
    let below = vec![KeyRange::from_etcd(bytes("a/"), bytes("a0"))];
    assert_eq!(
        describe(&children(&store, "a/", below, 9)),
        ["prefix a/b/ 1 2", "key a/ 1 1"]
    );

    put(&mut store, "a0", 1, 0);
    let revision = store.revision();
    store.apply(&WriteOp::Compact { revision }).unwrap();
    let top = children(&store, "", everything(), 2);
    assert_eq!(describe(&top), ["key a 1 1", "prefix a/ 2 2"]);
    assert_eq!(
        (top.count, top.total.total_bytes),
        (3, store.logical_bytes())
    );
}

#[test]
fn versions_come_newest_first_and_operations_are_counted() {
    let mut store = TestStore::new();
    store.grant(7);
    put(&mut store, "a", 1, 0);
    delete(&mut store, "a");
    put(&mut store, "a", 3, 7);
    let found = store.key_versions(b"a", 2);
    let newest = Vec::from_iter(found.newest.iter().map(|it| (it.revision, it.value_bytes)));
    assert_eq!(newest, [(4, Some(3)), (3, None)]);
    assert_eq!((found.count, found.create_revision, found.lease), (3, 4, 7));
    let OperationCounts {
        puts,
        deletes,
        txns,
        ..
    } = store.operations();
    assert_eq!((puts, deletes, txns), (2, 1, 0));
}

#[test]
fn the_oldest_claim_holds_a_lock() {
    let mut store = TestStore::new();
    for lease in [0xa, 0xb, -0xc] {
        store.grant(lease);
    }
    for (key, lease) in [
        ("x/b", 0xb),
        ("x/a", 0xa),
        ("x/b", 0xb),
        ("w/-c", -0xc),
        ("z/b", 0xa),
    ] {
        put(&mut store, key, 0, lease);
    }
    let locks = |ranges| {
        let mut scan = LockScan::new(ranges);
        let (found, is_complete) = std::iter::repeat_with(|| scan.step(&store, 1))
            .flatten()
            .next()
            .unwrap();
        assert!(is_complete);
        Vec::from_iter(
            found
                .iter()
                .map(|it| format!("{} {}", it.holder.key().escape_ascii(), it.waiting)),
        )
    };
    assert_eq!(locks(everything()), ["x/b 1", "w/-c 0"]);
    assert_eq!(
        locks(vec![KeyRange::from_etcd(bytes("w"), bytes("x"))]),
        ["w/-c 0"]
    );
}

#[test]
fn the_first_waiters_are_listed_in_their_order() {
    let mut store = TestStore::new();
    for lease in (1..=20).rev() {
        store.grant(lease);
        put(&mut store, &format!("x/{lease:x}"), 0, lease);
    }
    let (found, _) = LockScan::new(everything()).step(&store, 99).unwrap();
    let waiters = Vec::from_iter(found[0].waiters.iter().map(|it| it.lease));
    assert_eq!((found[0].holder.lease, found[0].waiting), (20, 19));
    assert_eq!(waiters, Vec::from_iter((10..20).rev()));
}

/// Returns the first bytes of the names on each page. Takes as many steps as there are keys.
fn pages(store: &TestStore, ranges: &[KeyRange], filter: &str, keys_max: usize) -> Vec<String> {
    let (mut pages, mut next) = (Vec::new(), Some(Bytes::new()));
    while let Some(after) = next {
        let mut scan = KeyPageScan::new(ranges.to_vec(), &after, filter.as_bytes(), keys_max);
        let mut steps = std::iter::repeat_with(|| scan.step(store, 1)).flatten();
        let page = steps.next().unwrap();
        let start = |key: &[u8]| key[..key.len().min(3)].escape_ascii().to_string();
        pages.push(Vec::from_iter(page.keys.iter().map(|(key, _)| start(key))).join(" "));
        next = page.next;
    }
    pages
}

#[test]
fn pages_list_each_existing_key_of_the_ranges_once() {
    let mut store = TestStore::new();
    for key in ["a", "a/1", "a/2", "b/1", "c", "c/1", "d/1"] {
        put(&mut store, key, 1, 0);
    }
    delete(&mut store, "a/2");
    let all = everything();
    assert_eq!(pages(&store, &all, "", 3), ["a a/1 b/1", "c c/1 d/1"]);
    assert_eq!(pages(&store, &all, "/1", 3), ["a/1 b/1 c/1", "d/1"]);
    assert_eq!(pages(&store, &all, "/2", 3), [""]);
    let some = [
        KeyRange::from_etcd(bytes("a"), bytes("b")),
        KeyRange::Key(bytes("c")),
        KeyRange::From(bytes("d")),
    ];
    assert_eq!(pages(&store, &some, "", 1), ["a", "a/1", "c", "d/1"]);
}

#[test]
fn long_names_end_a_page_whether_or_not_they_match() {
    let mut store = TestStore::new();
    for number in 100..200 {
        put(
            &mut store,
            &format!("{number}{}", "x".repeat(300_000)),
            1,
            0,
        );
    }
    put(&mut store, "yes", 1, 0);
    assert_eq!(pages(&store, &everything(), "x", 9)[0], "100 101");
    assert_eq!(pages(&store, &everything(), "y", 9), ["", "yes"]);
}
