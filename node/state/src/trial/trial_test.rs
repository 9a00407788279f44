use super::*;

const HOUR: Duration = Duration::from_hours(1);
const NEVER: Option<Duration> = Some(Duration::MAX);

fn upgraded(highest: u32, hours: u32, period: Option<Duration>) -> Option<VersionConsent> {
    let clock = TrialClock::resume(None, ClusterVersion(highest), 5);
    Some(clock.after(HOUR * hours).consent(period))
}

fn new(period: Option<Duration>) -> Option<VersionConsent> {
    Some(TrialClock::resume(None, ClusterVersion(11), 0).consent(period))
}

fn plan(current: u32, members: [Option<VersionConsent>; 3]) -> VersionPlan {
    let membership = Membership {
        voters: [1, 2].map(MemberId).into(),
        learners: [MemberId(3)].into(),
        ..Membership::default()
    };
    let consent_of = |id: MemberId| members[id.0 as usize - 1];
    let (current, records) = (ClusterVersion(current), Members::new());
    VersionPlan::new(current, MemberId(1), &membership, &records, consent_of)
}

#[test]
fn the_version_rises_when_every_member_has_run_its_period() {
    let old = Some(VersionConsent::at_once(ClusterVersion(10)));
    let (fresh, tried) = (upgraded(11, 0, None), upgraded(11, 24, None));
    for (case, current, members, expected) in [
        ("default", 10, [tried, tried, upgraded(11, 23, None)], None),
        ("default, over", 10, [tried; 3], Some(11)),
        ("default, up to 10", 7, [fresh; 3], Some(10)),
        ("set", 10, [upgraded(11, 1, Some(2 * HOUR)); 3], None),
        ("set, up to 10", 7, [upgraded(11, 1, NEVER); 3], Some(10)),
        (
            "set, over",
            7,
            [upgraded(11, 2, Some(2 * HOUR)); 3],
            Some(11),
        ),
        (
            "zero",
            10,
            [upgraded(11, 0, Some(Duration::ZERO)); 3],
            Some(11),
        ),
        (
            "one never",
            10,
            [tried, upgraded(11, 9_999, NEVER), tried],
            None,
        ),
        ("an old member", 10, [tried, tried, old], None),
        ("an absent member", 10, [tried, tried, None], None),
        ("a replaced member", 10, [tried, tried, new(None)], None),
        ("all were replaced", 10, [new(None); 3], None),
        ("bootstrap", 1, [new(NEVER); 3], Some(11)),
        ("bootstrap with users", 4, [new(NEVER); 3], Some(11)),
        (
            "from 0.1.0",
            1,
            [upgraded(11, 0, NEVER), new(NEVER), new(NEVER)],
            Some(10),
        ),
    ] {
        let raise_to = plan(current, members).raise_to;
        assert_eq!(raise_to, expected.map(ClusterVersion), "{case}");
    }
}

#[test]
fn a_trial_tells_the_time_of_its_slowest_member() {
    let trial = |members| {
        plan(10, members)
            .trial
            .map(|it| (it.remaining, it.awaits_member))
    };
    let after = |hours| upgraded(11, hours, None);
    let old = Some(VersionConsent::at_once(ClusterVersion(10)));
    assert_eq!(
        trial([after(30), after(4), after(20)]),
        Some((Some(20 * HOUR), false))
    );
    assert_eq!(
        trial([after(4), upgraded(11, 0, NEVER), after(4)]),
        Some((None, false))
    );
    assert_eq!(
        trial([after(30), None, after(30)]),
        Some((Some(Duration::ZERO), true))
    );
    assert_eq!(trial([after(30); 3]), None);
    assert_eq!(trial([after(4), old, after(4)]), None);
    assert_eq!(plan(11, [after(0), None, after(0)]).trial, None);
}

#[test]
fn the_clock_restarts_after_another_build_has_run() {
    let version = ClusterVersion(11);
    let stored = TrialClock::resume(None, version, 5).after(HOUR).encode();
    let has_run = |text, highest, boots| TrialClock::resume(Some(text), highest, boots).has_run();
    assert_eq!(has_run(&stored, version, 6), HOUR, "a restart");
    assert_eq!(
        has_run(&stored, version, 5),
        HOUR,
        "a crash during the start"
    );
    assert_eq!(has_run(&stored, version, 7), Duration::ZERO, "a rollback");
    assert_eq!(
        has_run(&stored, ClusterVersion(12), 6),
        Duration::ZERO,
        "another upgrade"
    );
    assert_eq!(
        has_run("11 6 \u{fffd}", version, 6),
        Duration::ZERO,
        "damage"
    );
}

#[test]
fn a_founder_stays_new_through_restarts() {
    let version = ClusterVersion(11);
    let first = TrialClock::resume(None, version, 0).encode();
    let is_new = |boots| TrialClock::resume(Some(&first), version, boots).is_new;
    assert_eq!([0, 1, 2].map(is_new), [true, true, false]);
}
