use raftery_behaviour::{self as behaviour, Reason, Rules};
use raftery_ledger::{Ledger, LedgerBatch};

use super::*;

fn window(second: u64, term: u64, leader: u64, verdicts: &[(u64, i32, &str)]) -> Window {
    let verdict = |&(member, points, reason): &(u64, i32, &str)| Verdict {
        member,
        points,
        reason: reason.to_owned(),
    };
    Window {
        index: 100 + second,
        at_unix_ms: second * 1_000,
        window_ms: 1_000,
        term,
        leader,
        scoring_json: String::new(),
        verdicts: verdicts.iter().map(verdict).collect(),
    }
}

#[test]
fn scores_equal_those_of_the_ledger() {
    let reasons = [
        (1, Reason::Led),
        (
            0,
            Reason::HeartbeatsMissed {
                missed: 1,
                acknowledged: 1,
            },
        ),
        (
            -9,
            Reason::HeartbeatsMissed {
                missed: 1,
                acknowledged: 1,
            },
        ),
        (
            -20,
            Reason::Unreachable {
                last_heard_ms: None,
            },
        ),
        (
            0,
            Reason::SlowDisk {
                sync_micros: 9,
                median_micros: 1,
            },
        ),
        (
            -3,
            Reason::SlowAcknowledgements {
                append_micros: 9,
                median_micros: 1,
            },
        ),
        (
            0,
            Reason::SlowLinks {
                slow: 2,
                links: 2,
                fast_micros: 1,
            },
        ),
        (
            -5,
            Reason::FarBehind {
                lag_ms: 9,
                limit_ms: 1,
            },
        ),
        (-7, Reason::Restarted { times: 1 }),
        (5, Reason::CaughtUp),
        (-3, Reason::PacketLoss { lossy: 2, links: 2 }),
        (
            -3,
            Reason::CpuStarved {
                delay_micros: 9,
                median_micros: 1,
            },
        ),
        (
            -20,
            Reason::CertificateRefused {
                last_heard_ms: None,
            },
        ),
        (-20, Reason::PeerPortBlocked),
        (-20, Reason::Paused { paused_ms: 9 }),
        (0, Reason::PlannedStop { absent_ms: 9 }),
        (0, Reason::LinkDown { peer: MemberId(2) }),
    ];
    for (points, reason) in reasons {
        let (mut ledger, mut timeline) =
            (Ledger::default(), Timeline::new(Scoring::default(), false));
        for second in 1..=4 {
            let member = MemberId(1);
            let batch = LedgerBatch {
                rules: Rules::HIGHEST,
                term: 1,
                window: behaviour::Window(second),
                at_unix_ms: second * 1_000,
                window_ms: 1_000,
                scoring: Some(Scoring::default()),
                verdicts: vec![behaviour::Verdict {
                    member,
                    points,
                    reason: reason.clone(),
                }],
                intervals: Vec::new(),
            };
            ledger.apply_batch(100 + second, 1, &batch, &Scoring::default());
            timeline.push(window(second, 1, 1, &[(1, points, reason.name())]));
        }
        assert_eq!(
            ledger.scores().next().unwrap().1,
            timeline.scores[&1],
            "{reason:?}"
        );
    }
}

#[test]
fn outages_and_verdicts_without_points_become_events() {
    let mut timeline = Timeline::new(Scoring::default(), true);
    timeline.push(window(1, 1, 1, &[(1, 0, "link_down"), (1, 0, "link_down")]));
    timeline.push(window(100, 2, 1, &[(1, 0, "planned_restart")]));
    let events = |range| {
        let events = timeline.chart(range, |_| String::new()).events;
        Vec::from_iter(events.into_iter().filter_map(|it| match it.kind {
            Kind::Verdict(it) => Some(format!("{} {}", it.reason, it.windows)),
            Kind::Outage { until_ms } => Some(format!("{}..{until_ms}", it.at_ms)),
            _ => None,
        }))
    };
    assert_eq!(
        events(0..101_000),
        ["planned_restart 1", "1000..99000", "link_down 1"]
    );
    assert_eq!(events(20_000..80_000), ["1000..99000"]);
    assert_eq!(
        timeline.lines(&(20_000..80_000), &|_| String::new()).len(),
        1
    );
    let silent = [105_000, 106_000].map(|now| timeline.silent_since(now));
    assert_eq!(silent, [None, Some(100_000)]);
}

#[test]
fn a_slow_leader_and_a_replacement_become_events() {
    let mut timeline = Timeline::new(Scoring::default(), true);
    for (second, (term, leader, verdicts)) in (1..).zip([
        (1, 1, &[(1, 1, ""), (2, 0, "slow_disk")][..]),
        (1, 1, &[(1, 0, "slow_disk"), (2, 1, "")]),
        (1, 1, &[(1, -10, "slow_disk"), (2, 1, "")]),
        (1, 1, &[(1, -10, "slow_disk"), (2, 1, "")]),
        (2, 2, &[(1, 1, ""), (2, 5, "took_over"), (2, 1, "")]),
        (
            2,
            2,
            &[(2, 1, ""), (3, 1, ""), (1, -4, "judged_by_followers")],
        ),
    ]) {
        timeline.push(window(second, term, leader, verdicts));
    }
    let chart = timeline.chart(0..8_000, |id| format!("m{id}"));
    let events = chart.events.iter().map(|event| match &event.kind {
        Kind::Verdict(it) => format!(
            "{} {} {} {} {}",
            event.member.0, it.reason, it.windows, it.points, it.evidence_index
        ),
        other => format!("{} {other:?}", event.member.0),
    });
    let expected = [
        "1 judged_by_followers 1 -4 106",
        "3 Joined",
        "1 Left",
        r#"2 Leader { previous: "m1", term: 2, is_handed_over: true, cause: None }"#,
        "1 slow_disk 3 -20 103",
    ];
    assert_eq!(Vec::from_iter(events), expected);
    let [first, second, third] = &chart.lines[..] else {
        panic!("{chart:?}")
    };
    assert_eq!(
        (&first.led[..], &second.led[..]),
        (&[(0, 4_000)][..], &[(4_000, 6_000)][..])
    );
    assert_eq!(first.fast, [Some(1), Some(4), Some(8), None]);
    assert!(
        (860..870).contains(&first.slow[0].unwrap()),
        "it counts as healthy before the first window"
    );
    assert_eq!(third.slow, [None, None, None, Some(1)]);
}
