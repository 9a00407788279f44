//! Random backups of two writers, compared with a search that tries each revision and each second.

use std::collections::BTreeSet;

use fastrand::Rng;

use super::{FIRST, at, expired_before, history, id, listed, objects};
use crate::name::Kind;
use crate::{Catalog, Flaw, History, Moment};

const SEEDS: u64 = 300;
/// Revision `n` is written at second `10 n`.
const REVISIONS: i64 = 30;
const SECONDS: i64 = 10 * REVISIONS + 10;

/// Returns the objects of a sound history.
fn written(rng: &mut Rng) -> String {
    let mut list = vec!["base 1 @10".to_owned()];
    for _ in 0..rng.u8(1..=2) {
        let mut first = 2;
        while first <= REVISIONS {
            let last = rng.i64(first..first + 6).min(REVISIONS);
            let (base, time) = (rng.i64(first..=last), 10 * last);
            let base_time = 10 * base + rng.i64(0..9);
            list.push(format!("changes {first} {last} @{}", time + rng.i64(0..3)));
            list.extend(
                rng.bool()
                    .then(|| format!("point {last} @{}", time + rng.i64(0..9))),
            );
            list.extend(rng.bool().then(|| format!("users {last} @{time}")));
            if rng.u8(..3) == 0 {
                list.push(format!("base {base} @{base_time}"));
                list.extend(
                    (rng.u8(..4) > 0).then(|| format!("verified {base} {last} @{}", time + 9)),
                );
            }
            first = last + 1;
        }
    }
    list.join(",")
}

fn has_changes(history: &History, revision: i64) -> bool {
    history
        .changes()
        .any(|(first, last, _)| (first..=last).contains(&revision))
}

fn is_reachable(history: &History, revision: i64) -> bool {
    let mut bases = history.bases();
    bases.any(|(base, _)| {
        base <= revision && (base + 1..=revision).all(|it| has_changes(history, it))
    })
}

/// Returns the revision up to which the chosen objects lead, after checking that they leave no gap.
fn reached(history: &History, moment: Moment) -> Option<i64> {
    let mut revision = history.base_for(moment)?.name.kind.revision()?;
    for object in history.changes_after(revision, moment) {
        let Kind::Changes { first, last } = object.name.kind else {
            panic!("{object:?}");
        };
        assert!(
            first <= revision + 1 && revision < last,
            "{object:?} after {revision}"
        );
        revision = last;
    }
    Some(revision)
}

#[test]
fn spans_flaws_and_choices_agree_with_a_search() {
    for seed in 0..SEEDS {
        let mut rng = Rng::with_seed(seed);
        let mut history = history(&written(&mut rng));
        assert_eq!(
            (history.flaws(), history.spans().len()),
            (vec![], 1),
            "seed {seed}"
        );
        let lost_percent = rng.u8(..40);
        history.objects.retain(|_| rng.u8(..100) >= lost_percent);
        let (spans, flaws) = (history.spans(), history.flaws());
        let catalog = listed(history.objects.clone());
        let oldest = history.bases().next().map_or(i64::MAX, |(base, _)| base);
        for revision in 0..=REVISIONS + 1 {
            let (moment, case) = (
                Moment::Revision(revision),
                format!("seed {seed}, revision {revision}"),
            );
            let expected = is_reachable(&history, revision);
            let is_listed = spans
                .iter()
                .any(|it| (it.first_revision..=it.last_revision).contains(&revision));
            assert_eq!(is_listed, expected, "{case}");
            assert_eq!(
                reached(&history, moment) >= Some(revision),
                expected,
                "{case}"
            );
            assert_eq!(
                catalog.choose(None, None, moment).is_ok(),
                expected,
                "{case}"
            );
            let is_missing = revision > oldest
                && revision <= history.highest_revision()
                && !has_changes(&history, revision);
            let names_it = |flaw: &Flaw| matches!(*flaw, Flaw::MissingChanges { first, last } if (first..=last).contains(&revision));
            assert_eq!(flaws.iter().any(names_it), is_missing, "{case}");
        }
        for second in 0..SECONDS {
            let is_listed = spans
                .iter()
                .any(|it| (it.from..=it.until).contains(&at(second)));
            let reached = reached(&history, Moment::Time(at(second)));
            assert_eq!(reached.is_some(), is_listed, "seed {seed}, second {second}");
            assert!(
                reached.is_none_or(|it| it >= second / 10),
                "seed {seed}, second {second}"
            );
        }
        let is_whole = is_reachable(&history, history.highest_revision());
        assert_eq!(
            reached(&history, Moment::Latest),
            is_whole.then(|| history.highest_revision()),
            "seed {seed}"
        );
    }
}

#[test]
fn retention_can_stop_after_any_deletion_without_harm() {
    let mut deleted_bases = 0;
    for seed in 0..SEEDS {
        let mut rng = Rng::with_seed(seed);
        let mut all = objects(FIRST, &written(&mut rng));
        all.extend(objects(id(2, 0xb), &written(&mut rng)));
        let mut catalog = listed(all);
        let cutoff = rng.i64(10..SECONDS);
        let expire = |catalog: &Catalog| expired_before(catalog, cutoff.unsigned_abs());
        let before = catalog.histories[0].clone();
        let users_then = |it: &History| it.users().filter(|name| name.time <= at(cutoff)).last();
        let verified =
            |it: &History| BTreeSet::from_iter(it.verifications().map(|(base, ..)| base));
        for name in expire(&catalog) {
            let (history, case) = (&mut catalog.histories[0], format!("seed {seed}, {name}"));
            assert!(history.contains(name), "{case}");
            history.objects.retain(|object| object.name != name);
            deleted_bases += usize::from(matches!(name.kind, Kind::Base { .. }));
            let (spans, until) = (history.spans(), before.spans()[0].until);
            assert_eq!((history.flaws(), spans.len()), (vec![], 1), "{case}");
            assert!(
                spans[0].from <= at(cutoff) && spans[0].until >= until.min(at(10 * REVISIONS)),
                "{case}"
            );
            assert_eq!(spans[0].last_revision, REVISIONS, "{case}");
            assert_eq!(users_then(history), users_then(&before), "{case}");
            assert_eq!(verified(history).last(), verified(&before).last(), "{case}");
            assert_eq!(history.recovery_point(), before.recovery_point(), "{case}");
        }
        assert_eq!(expire(&catalog), [], "seed {seed}");
        let history = &catalog.histories[0];
        let old = history
            .bases()
            .filter(|(base, it)| it.name.time <= at(cutoff) && verified(history).contains(base));
        assert!(old.count() <= 1, "seed {seed}");
    }
    assert!(deleted_bases > 100);
}
