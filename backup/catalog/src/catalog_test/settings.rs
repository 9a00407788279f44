//! The settings that a process takes over, and the histories that a cluster restores on its own initiative.

use std::time::Duration;

use super::{CLUSTER, FIRST, at, history, id, objects};
use crate::name::HistoryId;
use crate::{Catalog, Downgrade, Label, Moment, Owner};

const DAY: i64 = 86_400;
const TEN: Duration = Duration::from_secs(10);
const SECOND: HistoryId = id(2, 0xb);

/// Takes the objects and the labels of each history, and lists them on day 100. The label `key` encrypts the objects.
fn catalog(histories: &[(HistoryId, &str, &str)]) -> Catalog {
    let (mut all, mut labels) = (Vec::new(), Vec::new());
    for (id, list, names) in histories {
        for mut object in objects(*id, list) {
            object.name.is_encrypted = names.contains("key");
            all.push(object);
        }
        let names = names.split(' ').chain(["writer-0000000000000001-0"]);
        labels.extend(names.filter_map(|it| Label::parse(&format!("{id}/{it}"))));
    }
    Catalog::new(all, labels, Vec::new(), at(100 * DAY))
}

fn days(first: i64, last: i64) -> String {
    format!("base 1 @{}, point 1 @{}", first * DAY, last * DAY)
}

fn settings(round: u32, days: i64) -> String {
    format!("settings-{round}-{}-10000", days * DAY * 1_000)
}

#[test]
fn a_process_without_a_retention_never_shortens_it() {
    let (young, old, replaced) = (days(99, 100), days(70, 99), days(10, 30));
    let (month, day) = (settings(1, 30), settings(2, 1));
    let (both, foreign) = (format!("{month} {day}"), format!("{month} owner-other"));
    let gap = format!("gap-0-{FIRST}-1");
    for (histories, expected) in [
        (vec![(FIRST, "", "")], 7),
        (vec![(FIRST, &*young, "")], 7),
        (vec![(FIRST, &old, "")], 30),
        (vec![(FIRST, &young, &*month)], 30),
        (vec![(FIRST, &old, &both)], 1),
        (vec![(FIRST, &old, ""), (id(2, CLUSTER), &young, &gap)], 30),
        (vec![(FIRST, &replaced, ""), (SECOND, "", "")], 20),
        (vec![(FIRST, &young, &month), (SECOND, "", "")], 30),
        (vec![(FIRST, &young, &month), (SECOND, &young, &day)], 1),
        (vec![(FIRST, &young, &foreign), (SECOND, "", "")], 7),
    ] {
        let catalog = catalog(&histories);
        let last = catalog.directory(histories[histories.len() - 1].0).unwrap();
        let seconds = catalog.retention_of(last).as_secs().cast_signed();
        assert_eq!(seconds, expected * DAY, "{histories:?}");
    }
}

#[test]
fn only_changed_settings_are_stored_again() {
    let catalog = catalog(&[(FIRST, "", &settings(1, 1))]);
    let label = |hours| {
        let label = catalog.vacant[0].settings_label(Duration::from_hours(hours), TEN);
        label.map(|it| (it.to_string(), it.text()))
    };
    assert_eq!(label(24), None);
    assert_eq!(label(48), Some((settings(2, 2), "")));
}

#[test]
fn the_interval_is_stored_or_shows_in_the_points() {
    assert_eq!(
        catalog(&[(FIRST, "", &settings(1, 1))]).vacant[0].interval(),
        TEN
    );
    let with_outage = "point 1 @0, point 1 @10, point 2 @900, point 2 @910, point 2 @911";
    assert_eq!(history(with_outage).interval(), TEN);
}

#[test]
fn only_a_cluster_that_writes_plaintext_already_may_continue() {
    let data = &*days(1, 2);
    let downgrade = |has_begun| {
        Some(Downgrade {
            encrypted: FIRST,
            has_begun,
        })
    };
    assert_eq!(catalog(&[(FIRST, data, "")]).downgrade_by(SECOND), None);
    let encrypted = catalog(&[(FIRST, data, "key"), (SECOND, "", "")]);
    assert_eq!(encrypted.downgrade_by(SECOND), downgrade(false));
    let both = catalog(&[(FIRST, data, "key"), (SECOND, data, "")]);
    assert_eq!(both.downgrade_by(SECOND), downgrade(true));
    // The same cluster after a gap, and another cluster.
    assert_eq!(both.downgrade_by(id(3, 0xb)), downgrade(true));
    assert_eq!(both.downgrade_by(id(3, 0xc)), downgrade(false));
}

#[test]
fn a_cluster_takes_only_the_one_history_of_its_owner() {
    let (owner, data): (Owner, _) = ("me".parse().unwrap(), &*days(1, 2));
    let (own, other) = ((FIRST, data, "owner-me"), (SECOND, data, "owner-other"));
    for (histories, has_nothing, chosen) in [
        (vec![], true, None),
        (vec![other], true, None),
        (vec![own, other], false, Some(FIRST)),
        (vec![own, (SECOND, data, "owner-me")], false, None),
        (vec![(FIRST, data, "")], false, None),
        (vec![(FIRST, "", "owner-me"), other], false, None),
        (
            vec![(FIRST, "changes 2 3 @5", "owner-me"), other],
            false,
            None,
        ),
    ] {
        let catalog = catalog(&histories);
        let found = catalog.choose_own(&owner, None, Moment::Latest).ok();
        assert_eq!(
            (catalog.has_nothing_of(&owner), found.map(|it| it.id)),
            (has_nothing, chosen),
            "{histories:?}"
        );
    }
}
