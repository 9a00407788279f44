//! Examples with labels. `tests/backup-walks` has the random ones.

use std::collections::BTreeMap;

use super::{FIRST, at, catalog, objects};
use crate::name::HistoryId;
use crate::{BUMP, Catalog, Cluster, Kinship, Moment, Owner, Preference, Raise, Start};

fn owner(name: &str) -> Option<Owner> {
    name.parse().ok()
}

fn cluster(id: u64, name: &str, revision: i64) -> Cluster {
    Cluster {
        id,
        lineage: Some(id),
        revision,
        raise: None,
        owner: owner(name),
    }
}

fn restored(id: u64, name: &str, catalog: &Catalog) -> Cluster {
    let history = catalog
        .choose(owner(name).as_ref(), None, Moment::Latest)
        .unwrap();
    let to = catalog.marked_revision(history.id, history.highest_revision(), false);
    Cluster {
        raise: Some(Raise { from: None, to }),
        ..cluster(id, name, to)
    }
}

/// Adds the labels and a base of a cluster that has this kinship with all histories.
fn backed_up(catalog: &Catalog, cluster: &Cluster, kinship: Kinship) -> Catalog {
    let known = BTreeMap::from_iter(catalog.histories.iter().map(|it| (it.id, kinship)));
    let Start::Write(plan) = catalog.start(cluster, &known) else {
        panic!("it is refused");
    };
    let mut all = objects(plan.id, &format!("base {} @9000", cluster.revision));
    let mut labels = Vec::from_iter(plan.labels.into_iter().map(|it| (plan.id, it)));
    for history in &catalog.histories {
        all.extend(&history.objects);
        labels.extend(history.labels.iter().map(|it| (history.id, it.clone())));
    }
    Catalog::new(all, labels, Vec::new(), at(10_000))
}

fn first_backup(cluster: &Cluster) -> Catalog {
    backed_up(&catalog(&[]), cluster, Kinship::Differs)
}

fn chosen(catalog: &Catalog, name: &str, moment: Moment) -> Option<HistoryId> {
    Some(catalog.choose(owner(name).as_ref(), None, moment).ok()?.id)
}

/// Restored clusters carry their marks for life.
#[test]
fn the_marks_of_restores_never_change() {
    let catalog = catalog(&[(FIRST, "base 5 @10000")]);
    let marked = [false, true].map(|is_named| catalog.marked_revision(FIRST, 5, is_named));
    assert_eq!(marked, [1_001_202_456, 1_001_185_120]);
}

#[test]
fn whoever_restores_an_ownerless_history_does_not_get_it() {
    let old = catalog(&[(FIRST, "base 5 @10")]);
    let shared = backed_up(&old, &restored(0xb, "staging", &old), Kinship::Differs);
    assert_eq!(
        chosen(&shared, "staging", Moment::Latest).unwrap().number,
        2
    );
    assert_eq!(chosen(&shared, "production", Moment::Latest), None);
    let adopted = backed_up(&shared, &cluster(0xa, "production", 5), Kinship::Continues);
    assert_eq!(chosen(&adopted, "production", Moment::Latest), Some(FIRST));
    assert!(adopted.conflict().is_none());
}

#[test]
fn another_owners_past_ends_at_the_restored_revision() {
    let original = first_backup(&cluster(0xa, "production", 5));
    let shared = backed_up(
        &original,
        &restored(0xb, "staging", &original),
        Kinship::Differs,
    );
    let grown = backed_up(&shared, &cluster(0xa, "production", 9), Kinship::Continues);
    assert_eq!(chosen(&grown, "staging", Moment::Revision(5)), Some(FIRST));
    assert_eq!(chosen(&grown, "staging", Moment::Revision(9)), None);
}

#[test]
fn without_proof_only_raftery_continues_and_nothing_expires() {
    for (lineage, expected) in [(Some(1), Some(2)), (None, None)] {
        let at = |revision| Cluster {
            lineage,
            ..cluster(0xa, "kv", revision)
        };
        let catalog = backed_up(&first_backup(&at(5)), &at(9), Kinship::Unknown);
        assert_eq!(
            chosen(&catalog, "kv", Moment::Latest).map(|id| id.number),
            expected
        );
        assert!(catalog.before_gaps(&catalog.histories[1]).is_empty());
    }
}

#[test]
fn an_own_backup_beats_only_a_source_that_it_descends_from() {
    let (none, seed) = (catalog(&[]), first_backup(&cluster(0xa, "seed", 5)));
    let unrelated = first_backup(&cluster(0xd, "kv", 7));
    let clone = first_backup(&restored(0xb, "kv", &seed));
    let after_disaster = backed_up(&clone, &restored(0xc, "kv", &clone), Kinship::Differs);
    let grown_seed = backed_up(&seed, &cluster(0xa, "seed", 9), Kinship::Continues);
    let format_1 = catalog(&[(FIRST, "base 1000000009 @10")]);
    for (case, (own, source, expected)) in [
        (&none, &seed, Preference::Source),
        (&unrelated, &seed, Preference::Source),
        (&seed, &clone, Preference::Source),
        (&clone, &seed, Preference::Own),
        (&after_disaster, &seed, Preference::Own),
        (&clone, &none, Preference::Own),
        (&format_1, &seed, Preference::Own),
        (&clone, &unrelated, Preference::Unclear),
        // Through a file, the restored revision is lost.
        (&clone, &grown_seed, Preference::Unclear),
    ]
    .into_iter()
    .enumerate()
    {
        assert_eq!(
            own.prefer_to(source, owner("kv").as_ref()),
            expected,
            "case {case}"
        );
    }
}

#[test]
fn an_owner_that_is_forgotten_or_mistyped_is_named() {
    let catalog = first_backup(&cluster(0xa, "prod", 5));
    let etcd = Cluster {
        lineage: None,
        ..cluster(0xa, "", 5)
    };
    for cluster in [cluster(0xa, "prdo", 5), restored(0xb, "", &catalog), etcd] {
        assert_eq!(
            catalog.start(&cluster, &BTreeMap::new()),
            Start::WrongOwner(FIRST),
            "{cluster:?}"
        );
    }
}

#[test]
fn a_new_owner_takes_a_history_only_with_its_lineage() {
    for (lineage, count, first_owner) in [(Some(1), 1, "kv"), (None, 2, "")] {
        let named = |name| Cluster {
            lineage,
            ..cluster(0xa, name, 5)
        };
        let catalog = backed_up(&first_backup(&named("")), &named("kv"), Kinship::Continues);
        assert_eq!(catalog.histories[0].owner(), owner(first_owner).as_ref());
        assert_eq!(
            chosen(&catalog, "kv", Moment::Latest).unwrap().number,
            count
        );
        assert!(
            catalog
                .before_gaps(catalog.histories.last().unwrap())
                .is_empty()
        );
    }
}

#[test]
fn a_restore_without_a_mark_continues_by_its_revision() {
    let (catalog, to) = (first_backup(&cluster(0xa, "kv", 5)), 5 + BUMP + 300_000);
    for (from, expected) in [(5, Some(2)), (4, None)] {
        let restored = Cluster {
            raise: Some(Raise {
                from: Some(from),
                to,
            }),
            ..cluster(0xb, "kv", to)
        };
        let catalog = backed_up(&catalog, &restored, Kinship::Differs);
        assert_eq!(
            chosen(&catalog, "kv", Moment::Latest).map(|id| id.number),
            expected
        );
    }
}

#[test]
fn two_processes_make_the_same_claim_after_a_gap() {
    let claim = |head, kinship| {
        let catalog = first_backup(&cluster(0xa, "kv", head));
        match catalog.start(&cluster(0xa, "kv", 9), &BTreeMap::from([(FIRST, kinship)])) {
            Start::Write(plan) => (plan.id, plan.labels[0].clone()),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(claim(5, Kinship::Skips), claim(6, Kinship::Likely));
    assert_ne!(claim(5, Kinship::Skips), claim(5, Kinship::Differs));
}
