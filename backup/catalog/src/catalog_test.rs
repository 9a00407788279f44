//! Tests the decisions that follow from names: by examples, and against a search of all revisions.

mod labelled;
mod random;
mod settings;

use std::time::Duration;

use jiff::Timestamp;

use crate::name::{AuthStamp, HistoryId, Kind, Name};
use crate::{BUMP, Care, Catalog, Flaw, History, Moment, Object, Retention, Span};

const CLUSTER: u64 = 0xa;
const FIRST: HistoryId = id(1, CLUSTER);

const fn id(number: u32, cluster_id: u64) -> HistoryId {
    HistoryId { number, cluster_id }
}

fn at(second: i64) -> Timestamp {
    Timestamp::from_second(second).unwrap()
}

/// Reads objects such as `changes 6 9 @20`, whose last number is the time in seconds.
fn objects(history: HistoryId, list: &str) -> Vec<Object> {
    let object = |text: &str| {
        let (word, numbers) = text.trim().split_once(' ').unwrap();
        let numbers = numbers
            .split(' ')
            .map(|it| it.trim_start_matches('@').parse().unwrap());
        let numbers: Vec<i64> = numbers.collect();
        let kind = match (word, &numbers[..]) {
            ("base", &[revision, _]) => Kind::Base { revision },
            ("changes", &[first, last, _]) => Kind::Changes { first, last },
            ("point", &[revision, _]) => Kind::Point { revision },
            ("users", &[revision, _]) => Kind::Users(AuthStamp {
                revision: revision.unsigned_abs(),
                is_enabled: false,
            }),
            ("verified", &[base, revision, _]) => Kind::Verified { base, revision },
            ("mismatch", &[base, revision, _]) => Kind::Mismatch { base, revision },
            _ => panic!("{text} is no object"),
        };
        let time = at(numbers[numbers.len() - 1]);
        Object {
            name: Name {
                history,
                kind,
                time,
                is_encrypted: false,
            },
            bytes: 1,
            stored_at: time,
        }
    };
    list.split_terminator(',').map(object).collect()
}

fn catalog(histories: &[(HistoryId, &str)]) -> Catalog {
    let all = histories.iter().flat_map(|(id, list)| objects(*id, list));
    listed(all.collect())
}

fn listed(objects: Vec<Object>) -> Catalog {
    Catalog::new(objects, Vec::new(), Vec::new(), at(10_000))
}

fn history(list: &str) -> History {
    catalog(&[(FIRST, list)]).histories.remove(0)
}

fn span([first_revision, last_revision]: [i64; 2], [from, until]: [i64; 2]) -> Span {
    Span {
        first_revision,
        last_revision,
        from: at(from),
        until: at(until),
    }
}

fn names(history: HistoryId, list: &str) -> Vec<Name> {
    objects(history, list)
        .iter()
        .map(|object| object.name)
        .collect()
}

/// Returns what has expired at second 10,000 with a retention that reaches back to `cutoff`.
fn expired_before(catalog: &Catalog, cutoff: u64) -> Vec<Name> {
    let retention = Retention {
        period: Duration::from_secs(10_000 - cutoff),
        base_interval: Duration::ZERO,
        unchanged_for: Duration::from_secs(10_000),
    };
    let tended = catalog
        .histories
        .iter()
        .rfind(|it| it.id.cluster_id == CLUSTER);
    catalog.expired(tended.unwrap().id, &Care::default(), retention)
}

fn refusal(catalog: &Catalog, moment: Moment) -> String {
    catalog.choose(None, None, moment).unwrap_err().to_string()
}

#[test]
fn overlapping_changes_of_two_writers_form_one_span() {
    let history =
        history("base 5 @10, changes 6 9 @20, changes 6 7 @15, changes 8 12 @30, point 12 @40");
    assert_eq!(history.spans(), [span([5, 12], [10, 40])]);
    assert_eq!(history.flaws(), []);
    assert_eq!(history.recovery_point(), Some(at(40)));
    assert_eq!(
        history.changes_after(5, Moment::Latest),
        objects(FIRST, "changes 6 9 @20, changes 8 12 @30")
    );
}

#[test]
fn a_gap_ends_the_span_until_the_next_base() {
    let history =
        history("base 5 @10, changes 6 9 @20, changes 12 15 @40, base 14 @38, point 15 @50");
    assert_eq!(
        history.spans(),
        [span([5, 9], [10, 20]), span([14, 15], [38, 50])]
    );
    assert_eq!(
        history.flaws(),
        [Flaw::MissingChanges {
            first: 10,
            last: 11
        }]
    );
    for moment in [
        Moment::Revision(12),
        Moment::Time(at(30)),
        Moment::Time(at(51)),
    ] {
        assert_eq!(history.base_for(moment), None, "{moment}");
    }
}

#[test]
fn a_point_exposes_missing_changes_at_the_end() {
    let history = history("base 5 @10, changes 6 9 @20, point 9 @21, point 12 @40");
    assert_eq!(
        history.flaws(),
        [Flaw::MissingChanges {
            first: 10,
            last: 12
        }]
    );
    assert_eq!(history.recovery_point(), Some(at(21)));
    assert_eq!(history.base_for(Moment::Latest), None);
}

#[test]
fn missing_bases_are_flaws() {
    assert_eq!(history("changes 6 9 @20").flaws(), [Flaw::NoBase]);
    let history = history("verified 5 5 @11, verified 5 9 @21, changes 6 9 @20, base 9 @22");
    assert_eq!(history.flaws(), [Flaw::MissingBase(5)]);
}

#[test]
fn a_mismatch_ends_the_span_at_the_last_verification() {
    let history = history("base 5 @10, changes 6 20 @40, verified 5 8 @20, mismatch 5 20 @41");
    assert_eq!(history.spans(), [span([5, 8], [10, 10])]);
    assert_eq!(
        history.flaws(),
        [Flaw::Mismatch {
            base: 5,
            revision: 20
        }]
    );
}

#[test]
fn the_time_between_two_bases_of_one_revision_can_be_restored() {
    let history = history("base 5 @10, base 5 @90");
    assert_eq!(history.spans(), [span([5, 5], [10, 90])]);
    assert_eq!(
        history.base_for(Moment::Time(at(50))),
        Some(history.objects[0])
    );
}

#[test]
fn a_second_listing_adds_only_what_the_first_has_missed() {
    let first = catalog(&[(FIRST, "base 1 @1, base 5 @10, point 9 @21")]);
    let later = catalog(&[(
        FIRST,
        "base 5 @10, changes 6 9 @20, point 9 @21, point 12 @31",
    )]);
    assert_eq!(
        first.completed_by(later).histories[0].objects,
        objects(FIRST, "base 5 @10, changes 6 9 @20, point 9 @21")
    );
}

#[test]
fn a_moment_selects_the_history_that_has_it() {
    let second = id(2, CLUSTER);
    let catalog = catalog(&[
        (FIRST, "base 5 @10, changes 6 9 @20"),
        (second, "base 30 @50, point 30 @60"),
    ]);
    for (moment, expected) in [
        (Moment::Latest, second),
        (Moment::Revision(9), FIRST),
        (Moment::Revision(30), second),
        (Moment::Time(at(10)), FIRST),
        (Moment::Time(at(60)), second),
    ] {
        assert_eq!(
            catalog.choose(None, None, moment).unwrap().id,
            expected,
            "{moment}"
        );
    }
    for moment in [
        Moment::Revision(10),
        Moment::Time(at(9)),
        Moment::Time(at(30)),
    ] {
        assert!(
            refusal(&catalog, moment).contains("revisions 5 to 9"),
            "{moment}"
        );
    }
}

/// A restore then fails and names the flaw, instead of going back to older data.
#[test]
fn the_newest_history_is_chosen_even_if_it_is_broken() {
    for broken in [
        "changes 31 40 @60, point 40 @61",
        "base 30 @50, point 40 @60",
    ] {
        let catalog = catalog(&[(FIRST, "base 5 @10, point 5 @20"), (id(2, CLUSTER), broken)]);
        assert_eq!(
            catalog
                .choose(None, None, Moment::Latest)
                .unwrap()
                .id
                .number,
            2,
            "{broken}"
        );
    }
}

#[test]
fn only_a_restored_cluster_continues_another_one() {
    let (old, other) = ((FIRST, "base 5 @10, point 5 @20"), id(2, 0xb));
    let restored = catalog(&[old, (other, &format!("base {} @30", 5 + BUMP))]);
    assert_eq!(
        restored.choose(None, None, Moment::Latest).unwrap().id,
        other
    );
    for unrelated in ["base 7 @30".to_owned(), format!("base {} @15", 5 + BUMP)] {
        let catalog = catalog(&[old, (other, &unrelated)]);
        assert!(refusal(&catalog, Moment::Latest).contains("different clusters"));
        assert_eq!(
            catalog
                .choose(None, Some(FIRST), Moment::Latest)
                .unwrap()
                .id,
            FIRST
        );
    }
}

#[test]
fn a_revision_that_was_used_twice_needs_a_history() {
    let catalog = catalog(&[
        (FIRST, "base 5 @10, changes 6 9 @20"),
        (id(2, CLUSTER), "base 7 @50"),
    ]);
    assert!(refusal(&catalog, Moment::Revision(7)).contains("several histories"));
    assert!(refusal(&catalog, Moment::Latest).contains("rolled back"));
}

#[test]
fn a_history_that_never_had_a_base_hides_no_other() {
    let catalog = catalog(&[(FIRST, "base 5 @10"), (id(2, CLUSTER), "changes 31 40 @60")]);
    assert_eq!(
        catalog.choose(None, None, Moment::Latest).unwrap().id,
        FIRST
    );
}

#[test]
fn times_in_the_future_count_for_nothing() {
    let wrong = "base 5 @10, verified 5 5 @11, point 5 @20, base 5 @90000, verified 5 5 @90001, point 5 @90002";
    let history = history(wrong);
    assert_eq!(
        (history.recovery_point(), history.verified_at()),
        (Some(at(20)), Some(at(11)))
    );
    assert_eq!(history.spans(), [span([5, 5], [10, 20])]);
    let catalog = catalog(&[(FIRST, wrong), (id(2, CLUSTER), "base 9 @50")]);
    assert_eq!(
        catalog
            .choose(None, None, Moment::Latest)
            .unwrap()
            .id
            .number,
        2
    );
}

#[test]
fn a_base_from_a_slow_clock_restores_no_earlier_time() {
    let mut history = history("base 5 @1000, base 9 @10, changes 6 9 @2000");
    history.objects[1].stored_at = at(2_010);
    assert_eq!(
        history.base_for(Moment::Time(at(1_500))),
        Some(history.objects[0])
    );
}

#[test]
fn retention_keeps_the_last_verified_base_before_its_start() {
    let old = "verified 5 5 @11, base 5 @10, changes 6 9 @20, users 1 @12, point 9 @21";
    let kept = "changes 10 14 @40, users 2 @25, base 12 @35, verified 12 14 @41, base 14 @50, point 14 @60";
    let catalog = catalog(&[(FIRST, old), (FIRST, kept)]);
    assert_eq!(expired_before(&catalog, 34), names(FIRST, "point 9 @21"));
    for cutoff in [35, 9_000] {
        let mut expected = names(FIRST, old);
        expected.swap(3, 4);
        assert_eq!(expired_before(&catalog, cutoff), expected);
    }
}

#[test]
fn the_last_point_before_an_outage_stays_with_its_revision() {
    let before = "verified 5 5 @11, base 5 @10, changes 6 9 @20";
    let points = "point 5 @15, point 9 @21, point 9 @25";
    let after = "changes 10 14 @5000, base 14 @5010, verified 14 14 @5011, point 14 @5020";
    let catalog = catalog(&[(FIRST, before), (FIRST, points), (FIRST, after)]);
    let needless = names(FIRST, "point 5 @15, point 9 @21");
    assert_eq!(expired_before(&catalog, 15), needless);
    let last = names(FIRST, "point 9 @25")[0];
    assert!(expired_before(&catalog, 6_000).contains(&last));
}

#[test]
fn the_last_point_of_an_idle_time_survives_a_restart() {
    let list = "base 5 @10, point 5 @4000, point 5 @4990, changes 6 9 @5000, point 9 @5001";
    let expired = expired_before(&catalog(&[(FIRST, list)]), 5);
    assert_eq!(expired, names(FIRST, "point 5 @4000"));
}

#[test]
fn a_later_restore_of_the_same_backup_is_above_the_writes_after_an_earlier_one() {
    let catalog = catalog(&[(FIRST, "base 5 @20, point 5 @90")]);
    let raised = |second| catalog.raised_revision(at(second));
    assert_eq!((raised(0), raised(20)), (5 + BUMP, 5 + BUMP));
    assert_eq!(raised(90) - raised(60), 30 * 1_000_000);
    assert!(catalog.raised_revision(Timestamp::MAX) < 1 << 50);
}

#[test]
fn users_that_never_change_expire_too() {
    let list = "users 1 @12, base 5 @700, verified 5 5 @701";
    let catalog = catalog(&[(FIRST, list)]);
    assert_eq!(expired_before(&catalog, 699), []);
    assert_eq!(expired_before(&catalog, 700), names(FIRST, "users 1 @12"));
}

#[test]
fn a_base_is_not_verified_by_an_older_one_of_its_revision() {
    let idle = "base 5 @10, verified 5 5 @11, base 5 @50";
    assert_eq!(expired_before(&catalog(&[(FIRST, idle)]), 100), []);
    let verified = catalog(&[(FIRST, idle), (FIRST, "verified 5 5 @51")]);
    assert_eq!(
        expired_before(&verified, 100),
        names(FIRST, "verified 5 5 @11, base 5 @10")
    );
}

#[test]
fn a_history_expires_only_behind_a_verified_one_of_its_cluster() {
    let (old, verified) = (
        "base 5 @10, changes 6 9 @20",
        "base 30 @50, verified 30 30 @51",
    );
    let before = |cutoff, newer| expired_before(&catalog(&[(FIRST, old), newer]), cutoff);
    assert_eq!(before(21, (id(2, CLUSTER), verified)), names(FIRST, old));
    assert_eq!(before(20, (id(2, CLUSTER), verified)), []);
    assert_eq!(before(99, (id(2, CLUSTER), "base 30 @50")), []);
    assert_eq!(before(99, (id(2, 0xb), verified)), []);
    let foreign = catalog(&[(id(1, 0xb), old), (id(2, CLUSTER), verified)]);
    assert_eq!(expired_before(&foreign, 99), []);
}

#[test]
fn a_clock_that_was_behind_expires_no_history_early() {
    const DAY: i64 = 86_400;
    let (copy, tended) = (FIRST, id(2, CLUSTER));
    let (wrong, right, later) = (DAY, 366 * DAY, 368 * DAY);
    let mut all = objects(copy, &format!("base 1 @{wrong}"));
    let list = format!(
        "base 5 @{right}, verified 5 5 @{right}, changes 6 6 @{wrong}, changes 7 7 @{later}"
    );
    all.extend(objects(tended, &list));
    let expired_at = |day: i64| {
        let retention = Retention {
            period: Duration::from_hours(7 * 24),
            base_interval: Duration::from_hours(24),
            unchanged_for: Duration::from_hours(30 * 24),
        };
        Catalog::new(all.clone(), Vec::new(), Vec::new(), at(day * DAY)).expired(
            tended,
            &Care::default(),
            retention,
        )
    };
    assert_eq!(expired_at(374), []);
    assert_eq!(expired_at(376), names(copy, &format!("base 1 @{wrong}")));
}
