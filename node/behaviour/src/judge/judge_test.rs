use super::*;
use crate::observation::{Events, Link, Percentiles, Report};

const L: MemberId = MemberId(1);
const A: MemberId = MemberId(2);
const B: MemberId = MemberId(3);

fn times(micros: u64) -> Option<Percentiles> {
    Some(Percentiles {
        p50_micros: micros,
        p95_micros: micros,
        max_micros: micros,
    })
}

fn report(sync_micros: u64) -> Report {
    Report {
        syncs: times(sync_micros),
        ..Report::default()
    }
}

fn leader(sync_micros: u64) -> Observation {
    Observation::of_leader(L, Events::default(), report(sync_micros))
}

fn follower(member: MemberId, sync_micros: u64) -> Observation {
    Observation {
        heartbeats_sent: 10,
        heartbeats_acknowledged: 10,
        round_trips: times(300),
        round_trip_min_micros: Some(300),
        appends: times(sync_micros + 300),
        last_heard_ms: Some(40),
        report: Some(report(sync_micros)),
        ..Observation::blank(member)
    }
}

fn limits() -> TimingLimits {
    TimingLimits {
        election_timeout: Duration::from_secs(1),
    }
}

fn judged(seen: &[Observation]) -> Vec<(MemberId, i32, &'static str)> {
    let verdicts = judge_with(seen, &Allowances::default(), &limits(), &Scoring::default());
    let summary = verdicts
        .iter()
        .map(|one| (one.member, one.points, one.reason.name()));
    summary.collect()
}

#[test]
fn a_healthy_cluster_is_rewarded_including_its_leader() {
    let seen = [leader(1_000), follower(A, 900), follower(B, 2_000)];
    assert_eq!(
        judged(&seen),
        [
            (L, 1, "led"),
            (A, 1, "acknowledged_in_time"),
            (B, 1, "acknowledged_in_time")
        ]
    );
}

#[test]
fn a_slow_disk_is_found_on_leaders_and_followers() {
    for (micros, points) in [(15_001, 0), (20_000, -3), (39_999, -3), (40_000, -8)] {
        let seen = [leader(1_000), follower(A, micros), follower(B, 2_000)];
        assert_eq!(judged(&seen)[1], (A, points, "slow_disk"), "{micros}");
        let seen = [leader(micros), follower(A, 1_000), follower(B, 2_000)];
        assert_eq!(judged(&seen)[0], (L, points, "slow_disk"), "{micros}");
    }
    // Slower than the others, but below the limit.
    let seen = [leader(300), follower(A, 5_000), follower(B, 200)];
    assert_eq!(judged(&seen)[1].1, 1);
}

#[test]
fn a_hanging_write_counts_as_a_slow_disk() {
    let mut hangs = leader(1_000);
    hangs.report = Some(Report {
        oldest_write_micros: 900_000,
        ..Report::default()
    });
    let seen = [hangs, follower(A, 1_000), follower(B, 1_000)];
    assert_eq!(judged(&seen)[0], (L, -8, "slow_disk"));
}

#[test]
fn shared_slowness_penalises_nobody() {
    for micros in [50_000, 1_000_000] {
        let mut seen = [leader(micros), follower(A, micros), follower(B, micros)];
        for one in &mut seen[1..] {
            one.round_trips = times(micros);
            one.round_trip_min_micros = Some(micros);
        }
        assert!(
            judged(&seen).iter().all(|verdict| verdict.1 == 1),
            "{seen:?}"
        );
    }
    // The same holds for what most members share.
    let seen = [leader(1_000), follower(A, 90_000), follower(B, 90_000)];
    let blamed: Vec<_> = judged(&seen).into_iter().filter(|one| one.1 < 0).collect();
    assert_eq!(blamed, []);
}

#[test]
fn a_false_report_is_detected_by_late_acknowledgements() {
    let mut liar = follower(A, 60_000);
    liar.report = Some(report(1));
    let seen = [leader(1_000), liar, follower(B, 1_000)];
    assert_eq!(judged(&seen)[1], (A, -8, "slow_acknowledgements"));
    let mut silent = follower(A, 60_000);
    silent.report = None;
    let seen = [leader(1_000), silent, follower(B, 1_000)];
    assert_eq!(judged(&seen)[1], (A, -8, "slow_acknowledgements"));
    // Unacknowledged entries count as well.
    let mut owing = follower(A, 1_000);
    owing.appends = None;
    owing.lag_ms = 700;
    let seen = [leader(1_000), owing, follower(B, 1_000)];
    assert_eq!(judged(&seen)[1], (A, -8, "slow_acknowledgements"));
}

#[test]
fn no_report_improves_a_members_verdicts() {
    let honest = follower(A, 60_000);
    let cluster = |one| [leader(1_000), one, follower(B, 1_000)];
    let points = |one| -> i32 {
        let verdicts = judged(&cluster(one));
        verdicts
            .iter()
            .filter(|one| one.0 == A)
            .map(|one| one.1)
            .sum()
    };
    let worth = points(honest.clone());
    for sync_micros in [0, 1, 1_000, 16_000, 59_000, u64::MAX] {
        for oldest_write_micros in [0, 5, u64::MAX] {
            let links = [u64::MAX, 0, 9].map(|min_micros| Link {
                peer: B,
                min_micros,
                p95_micros: 0,
            });
            let mut liar = honest.clone();
            liar.report = Some(Report {
                oldest_write_micros,
                links: links.to_vec(),
                lateness: times(0),
                commits: times(0),
                heartbeat_interval_ms: u64::MAX,
                ..report(sync_micros)
            });
            assert!(points(liar.clone()) <= worth, "{liar:?}");
        }
    }
}

#[test]
fn the_member_with_several_slow_links_is_their_cause() {
    let link = |peer, min_micros| Link {
        peer,
        min_micros,
        p95_micros: min_micros,
    };
    let mut seen = [leader(1_000), follower(A, 1_000), follower(B, 1_000)];
    seen[1].round_trip_min_micros = Some(90_000);
    let links = |seen: &mut [Observation; 3], a_to_b| {
        if let Some(report) = &mut seen[2].report {
            report.links = vec![link(A, a_to_b)];
        }
    };
    links(&mut seen, 400);
    assert!(judged(&seen).iter().all(|one| one.2 != "slow_links"));
    links(&mut seen, 80_000);
    let summary = judged(&seen);
    let blamed: Vec<_> = summary.iter().filter(|one| one.2 == "slow_links").collect();
    assert_eq!(blamed, [&(A, 0, "slow_links")]);
    // Both of the leader's links are slow, but they carry more traffic than the third one.
    seen[2].round_trip_min_micros = Some(90_000);
    links(&mut seen, 400);
    assert!(judged(&seen).iter().all(|one| one.2 != "slow_links"));
}

#[test]
fn a_distant_member_loses_no_points() {
    let mut seen = [leader(1_000), follower(A, 1_000), follower(B, 1_000)];
    seen[1].round_trips = times(60_000);
    seen[1].round_trip_min_micros = Some(60_000);
    seen[1].appends = times(62_000);
    if let Some(report) = &mut seen[1].report {
        report.links = vec![Link {
            peer: B,
            min_micros: 60_000,
            p95_micros: 60_000,
        }];
    }
    assert_eq!(judged(&seen)[1], (A, 0, "slow_links"));
}

#[test]
fn missed_heartbeats_cost_their_share_rounded_up() {
    for (missed, acknowledged, points) in [(1, 9, -2), (1, 99, -1), (5, 5, -10), (9, 1, -18)] {
        let mut seen = [leader(1_000), follower(A, 1_000), follower(B, 1_000)];
        seen[1].heartbeats_missed = missed;
        seen[1].heartbeats_acknowledged = acknowledged;
        assert_eq!(judged(&seen)[1], (A, points, "heartbeats_missed"));
    }
}

#[test]
fn heartbeats_missed_by_all_followers_cost_nothing() {
    let mut seen = [leader(1_000), follower(A, 1_000), follower(B, 1_000)];
    for one in &mut seen[1..] {
        one.heartbeats_missed = 3;
    }
    let summary = judged(&seen);
    assert_eq!(
        summary[1..],
        [(A, 0, "heartbeats_missed"), (B, 0, "heartbeats_missed")]
    );
}

#[test]
fn heartbeats_missed_by_all_followers_make_none_slow() {
    let mut seen = [leader(1_000), follower(A, 1_000), follower(B, 1_000)];
    seen[1].heartbeats_missed = 3;
    let slow = |seen: &[Observation]| -> Vec<MemberId> {
        let verdicts = judge_with(seen, &Allowances::default(), &limits(), &Scoring::default());
        let slow = verdicts.iter().filter(|one| one.is_slow());
        slow.map(|one| one.member).collect()
    };
    assert_eq!(slow(&seen), [A]);
    seen[2].heartbeats_missed = 3;
    assert_eq!(slow(&seen), []);
}

#[test]
fn a_leader_that_most_followers_find_slow_earns_nothing() {
    let found = |by_a: Option<u64>, by_b: Option<u64>| {
        let mut seen = [leader(1), follower(A, 1_000), follower(B, 1_000)];
        for (follower, micros) in seen[1..].iter_mut().zip([by_a, by_b]) {
            let report = follower.report.as_mut().expect("a follower has a report");
            report.commits = micros.and_then(times);
        }
        judged(&seen)[0]
    };
    assert_eq!(found(None, None), (L, 1, "led"));
    assert_eq!(found(Some(2_000), Some(3_000)), (L, 1, "led"));
    assert_eq!(found(Some(900_000), Some(3_000)), (L, 1, "led"));
    assert_eq!(found(Some(900_000), Some(700_000)), (L, 0, "led"));
    assert_eq!(found(Some(900_000), None), (L, 0, "led"));
}

#[test]
fn a_recently_heard_member_is_not_unreachable_yet() {
    let mut seen = [leader(1_000), follower(A, 1_000), follower(B, 1_000)];
    seen[1].heartbeats_missed = 5;
    seen[1].heartbeats_acknowledged = 0;
    assert_eq!(judged(&seen)[1], (A, -20, "heartbeats_missed"));
    for last_heard_ms in [Some(1_000), Some(60_000), None] {
        seen[1].last_heard_ms = last_heard_ms;
        let summary = judged(&seen);
        assert_eq!(summary[1], (A, -20, "unreachable"));
        assert_eq!(summary[2].0, B, "an unreachable member got another verdict");
    }
    seen[1].heartbeats_missed = 0;
    assert_eq!(judged(&seen)[1], (A, 0, "not_measured"));
}

#[test]
fn events_count_in_addition_to_slowness() {
    let mut seen = [leader(1_000), follower(A, 1_000), follower(B, 1_000)];
    seen[1].events = Events {
        restarts: 2,
        snapshots: 1,
        campaigns: 1,
        disk_fills: 1,
        has_caught_up: true,
        ..Events::default()
    };
    seen[1]
        .report
        .as_mut()
        .expect("a follower has a report")
        .repairs = 1;
    seen[0].events.has_taken_over = true;
    let summary = judged(&seen);
    assert_eq!(summary[..2], [(L, 5, "took_over"), (L, 1, "led")]);
    assert_eq!(
        summary[2..8],
        [
            (A, -20, "restarted"),
            (A, -15, "snapshot_needed"),
            (A, -20, "campaigned"),
            (A, -50, "disk_full"),
            (A, -100, "repaired"),
            (A, 5, "caught_up"),
        ]
    );
    assert_eq!(summary[8], (B, 1, "acknowledged_in_time"));
}

#[test]
fn a_member_lagging_two_election_timeouts_is_far_behind() {
    let mut seen = [leader(1_000), follower(A, 1_000), follower(B, 1_000)];
    seen[1].lag_ms = 2_001;
    let summary = judged(&seen);
    assert!(summary.contains(&(A, -4, "far_behind")), "{summary:?}");
    seen[1].lag_ms = 2_000;
    assert!(judged(&seen).iter().all(|one| one.2 != "far_behind"));
}
