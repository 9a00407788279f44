use std::ops::Range;

use crate::change::Change;
use crate::change::ChangeKind::{self, Created, Deleted, Leased, Terminating, Updated};
use crate::summary::Summary;

#[derive(Default)]
struct Story {
    changes: Vec<Change>,
    revision: i64,
    unix_ms: Option<i64>,
}

impl Story {
    fn at_once(&mut self, kind: ChangeKind, keys: Range<u64>) -> &mut Self {
        self.revision += 1;
        let (revision, unix_ms) = (self.revision, self.unix_ms);
        self.changes.extend(keys.map(|key| Change {
            revision,
            key: format!("/a/{key}").into(),
            kind,
            unix_ms,
        }));
        self
    }

    fn each(&mut self, kind: ChangeKind, keys: Range<u64>) -> &mut Self {
        keys.fold(self, |story, key| story.at_once(kind, key..key + 1))
    }

    fn namespace(&mut self, kind: ChangeKind) -> &mut Self {
        self.key(kind, "/registry/namespaces/shop")
    }

    fn key(&mut self, kind: ChangeKind, key: &'static str) -> &mut Self {
        self.at_once(kind, 0..1);
        self.changes.last_mut().unwrap().key = key.into();
        self
    }

    /// Returns the revision to rewind to, the number of keys and `has_lost_puts`.
    fn mass_deletes(&self) -> Vec<(i64, u64, bool)> {
        let mut summary = Summary::new(9);
        self.changes.iter().for_each(|it| summary.add(it));
        let periods = summary.finish();
        assert!(periods.len() <= 9);
        assert!(periods.is_sorted_by(|a, b| a.last_revision < b.first_revision));
        let counts = periods
            .iter()
            .map(|it| it.created + it.updated + it.deleted);
        assert_eq!(counts.sum::<u64>(), self.changes.len() as u64);
        let marked = periods.iter().filter(|it| it.is_mass_delete);
        marked
            .map(|it| (it.rewind_revision(), it.deleted, it.has_lost_puts))
            .collect()
    }
}

#[test]
fn a_range_delete_is_separate_from_its_neighbours() {
    let mut story = Story::default();
    story
        .each(Created, 0..50)
        .each(Deleted, 0..1)
        .each(Updated, 1..2);
    story.at_once(Deleted, 1..49).each(Deleted, 49..50);
    assert_eq!(story.mass_deletes(), [(52, 48, false)]);
}

#[test]
fn single_deletes_among_other_writes_are_one_mass_delete() {
    let mut story = Story::default();
    story.each(Created, 0..50);
    for key in 0..30 {
        story.each(Deleted, key..key + 1).each(Updated, 40..45);
    }
    assert_eq!(story.mass_deletes(), [(50, 30, false)]);
    assert_eq!(story.each(Deleted, 40..41).mass_deletes(), [(50, 31, true)]);
}

#[test]
fn the_deletion_of_a_namespace_begins_with_its_update() {
    let mut story = Story::default();
    story
        .each(Created, 0..50)
        .each(Terminating, 0..1)
        .each(Updated, 100..200);
    story
        .each(Terminating, 1..20)
        .each(Leased, 50..70)
        .each(Deleted, 1..70)
        .each(Deleted, 0..1);
    assert_eq!(story.mass_deletes(), [(50, 70, false)]);
}

#[test]
fn a_small_namespace_is_one_mass_delete_however_long_it_takes() {
    let mut story = Story {
        unix_ms: Some(0),
        ..Story::default()
    };
    story
        .each(Created, 0..3)
        .namespace(Terminating)
        .each(Updated, 0..1)
        .each(Deleted, 0..2);
    story.unix_ms = Some(600_000);
    story
        .each(Deleted, 2..3)
        .namespace(Terminating)
        .namespace(Deleted);
    assert_eq!(story.mass_deletes(), [(3, 4, false)]);
}

#[test]
fn earlier_deletes_belong_to_a_namespace_unless_objects_were_created_since() {
    for (end, expected) in [(20, (20, 21, false)), (21, (23, 20, false))] {
        let mut story = Story::default();
        story
            .each(Created, 0..20)
            .each(Deleted, 0..2)
            .each(Created, 20..end);
        story
            .namespace(Terminating)
            .each(Deleted, 2..end)
            .namespace(Deleted);
        assert_eq!(story.mass_deletes(), [expected]);
    }
}

#[test]
fn queues_locks_and_rare_deletes_are_no_mass_deletes() {
    let [mut queue, mut locks, mut rare] = [(); 3].map(|()| Story::default());
    for key in 0..500 {
        queue
            .each(Created, key..key + 1)
            .each(Deleted, key..key + 1);
        locks.each(Leased, key..key + 1).each(Deleted, key..key + 1);
        rare.unix_ms = Some(key.cast_signed() * 100_000);
        rare.each(Deleted, key..key + 1);
    }
    for story in [&queue, &locks, &rare] {
        assert_eq!(story.mass_deletes(), []);
    }
    locks.each(Leased, 0..1).each(Deleted, 600..630);
    assert_eq!(locks.mass_deletes(), [(1_001, 30, false)]);
}

#[test]
fn the_largest_mass_deletes_and_the_newest_stay_marked() {
    let mut story = Story::default();
    for keys in [500].into_iter().chain(10..60) {
        story.at_once(Created, 0..keys).at_once(Deleted, 0..keys);
    }
    assert_eq!(
        story.mass_deletes(),
        [(1, 500, false), (99, 58, false), (101, 59, false)]
    );
    story.at_once(Created, 0..10).at_once(Deleted, 0..10);
    assert_eq!(
        story.mass_deletes(),
        [(1, 500, false), (101, 59, false), (103, 10, false)]
    );
}

#[test]
fn a_crd_is_deleted_like_a_namespace() {
    let crd = "/registry/apiextensions.k8s.io/customresourcedefinitions/a.example.com";
    // An encrypted value shows only an update.
    for kind in [Terminating, Updated] {
        let mut story = Story::default();
        story
            .key(Created, crd)
            .key(Updated, crd)
            .each(Created, 0..3);
        story.key(kind, crd).key(kind, crd).each(Deleted, 0..3);
        story.key(kind, crd).key(Deleted, crd);
        assert_eq!(story.mass_deletes(), [(5, 4, false)], "{kind:?}");
    }
}

#[test]
fn an_encrypted_deletion_begins_with_the_right_update() {
    // An earlier update of the namespace is followed by a new object, an updated object, or a pause.
    for (kind, pause_ms) in [(Created, 0), (Updated, 0), (Leased, 600_000)] {
        let mut story = Story {
            unix_ms: Some(0),
            ..Story::default()
        };
        story
            .each(Created, 0..30)
            .namespace(Updated)
            .each(kind, 30..31);
        story.unix_ms = Some(pause_ms);
        story
            .namespace(Updated)
            .each(Updated, 0..30)
            .each(Deleted, 0..30);
        story.namespace(Updated).namespace(Deleted);
        assert_eq!(story.mass_deletes(), [(32, 31, false)], "{kind:?}");
    }
}

#[test]
fn other_updates_of_namespaces_begin_no_deletion() {
    let [mut kept, mut foreign] = [(); 2].map(|()| Story::default());
    kept.namespace(Updated)
        .each(Updated, 0..5)
        .each(Deleted, 0..12);
    assert_eq!(kept.mass_deletes(), [(6, 12, false)]);
    let key = "/app/namespaces/a";
    assert_eq!(
        foreign.key(Updated, key).key(Deleted, key).mass_deletes(),
        []
    );
}

#[test]
fn a_small_range_delete_has_its_own_period() {
    let mut story = Story::default();
    for key in 0..100 {
        story.each(Leased, key..key + 1).each(Deleted, key..key + 1);
        if key == 49 {
            story.at_once(Deleted, 200..202).each(Deleted, 204..205);
        }
    }
    assert_eq!(story.mass_deletes(), []);
    let mut summary = Summary::new(3);
    story.changes.iter().for_each(|it| summary.add(it));
    let period = &summary.finish()[1];
    assert_eq!(
        (period.first_revision, period.last_revision, period.deleted),
        (101, 101, 2)
    );
}
