use raftery_behaviour::{
    MemberId, Observation, Percentiles, Reason, Rules, Scoring, Verdict, Window,
};
use raftery_ledger::LedgerBatch;
use raftery_proto::insight::{ServedResponse, Shedding, SheddingEpisode};

use super::*;

const SLOW_LINKS: Reason = Reason::SlowLinks {
    slow: 2,
    links: 2,
    fast_micros: 1_000,
};
const SLOW_DISK: Reason = Reason::SlowDisk {
    sync_micros: 90_000,
    median_micros: 400,
};

/// Adds windows of a second. `round_trips_ms` has the members, the leader first.
fn add(
    dossier: &mut Dossier,
    windows: u64,
    round_trips_ms: [(u64, u64); 3],
    verdicts: &[(u64, i32, Reason)],
) {
    let leader = round_trips_ms[0].0;
    let seen = round_trips_ms.map(|(id, ms)| Observation {
        is_leader: id == leader,
        round_trips: (id != leader).then_some(Percentiles {
            p50_micros: 0,
            p95_micros: ms * 1_000,
            max_micros: 0,
        }),
        ..Observation::blank(MemberId(id))
    });
    dossier
        .names
        .extend(round_trips_ms.map(|(id, _)| (MemberId(id), format!("m{id}"))));
    for _ in 0..windows {
        dossier.now_ms += 1_000;
        let verdict = |(id, points, reason)| Verdict {
            member: MemberId(id),
            points,
            reason,
        };
        let batch = LedgerBatch {
            rules: Rules::HIGHEST,
            term: leader,
            window: Window(0),
            at_unix_ms: dossier.now_ms,
            window_ms: 1_000,
            scoring: Some(Scoring::default()),
            verdicts: verdicts.iter().cloned().map(verdict).collect(),
            intervals: seen.to_vec(),
        };
        dossier.story.push(batch.into());
    }
}

fn page(dossier: &Dossier) -> String {
    first_page(dossier, &Redactor::default())
}

#[test]
fn the_page_says_who_when_why_and_what_followed() {
    let dossier = &mut Dossier::default();
    add(dossier, 10, [(1, 0), (2, 1), (3, 1)], &[]);
    add(
        dossier,
        10,
        [(1, 0), (2, 200), (3, 200)],
        &[(1, 0, SLOW_LINKS)],
    );
    dossier.now_ms += 2_000;
    add(
        dossier,
        1,
        [(2, 0), (1, 200), (3, 1)],
        &[(2, 5, Reason::TookOver)],
    );
    let reward = (1, 1, Reason::AcknowledgedInTime { acknowledged: 9 });
    add(
        dossier,
        17,
        [(2, 0), (1, 200), (3, 100)],
        &[(1, 0, SLOW_LINKS), reward],
    );
    add(dossier, 20, [(2, 0), (1, 1), (3, 1)], &[(3, -8, SLOW_DISK)]);
    add(
        dossier,
        10,
        [(2, 0), (1, 1), (4, 1)],
        &[(4, 0, Reason::NotMeasured)],
    );
    dossier.now_ms += 90_000;
    add(dossier, 1, [(4, 0), (1, 1), (2, 1)], &[]);
    let cause = Some(Shedding {
        is_behind: false,
        delay_micros: 199_000,
        usual_micros: 500,
    });
    dossier.served.push(ServedResponse {
        member: 1,
        episodes: vec![SheddingEpisode {
            from_unix_ms: 30_000,
            until_unix_ms: 60_000,
            cause,
        }],
        ..ServedResponse::default()
    });
    let expected = "\
m1 (member 0000000000000001), score change 0
  Period:  1970-01-01 00:00:10 to 00:00:40 (30s)
  Reason:  slow_links in 27 scoring windows. A round trip took 200 ms, compared with 1 ms before.
  Outcome: 00:00:22 m1 transferred leadership to m2.
           00:00:30 m1 shed its clients for 30s, because their latency was 199 ms, compared with 0.5
           ms on the other members.
           It recovered at 00:00:40.

m3 (member 0000000000000003), score change -160
  Period:  1970-01-01 00:00:40 to 00:01:00 (20s)
  Reason:  slow_disk in 20 scoring windows. An fsync takes 90 ms; the median of all members is 0.4
           ms.
  Outcome: 00:01:00 m3 left the cluster.
           It was replaced: m4 joined at 00:01:00.

The scores cover";
    let shown = page(dossier);
    assert!(shown.contains(expected), "{shown}");
    assert!(
        shown.contains("00:01:10  Outage: The cluster had no working leader for up to 1m 30s"),
        "{shown}"
    );
    // The impact and the timeline each show it, and the leader transfer is no outage.
    assert_eq!(shown.matches("Outage").count(), 2, "{shown}");
    assert!(
        shown.contains("No record of requests is available from m3."),
        "{shown}"
    );
    dossier.now_ms += 60_000;
    assert!(page(dossier).contains("00:02:41  Outage: No leader has committed since"));
}

#[test]
fn distance_a_shared_delay_and_chance_blame_nobody() {
    let (dossier, far) = (&mut Dossier::default(), (1, 0, SLOW_LINKS));
    add(
        dossier,
        10,
        [(1, 0), (2, 80), (3, 80)],
        std::slice::from_ref(&far),
    );
    add(
        dossier,
        1,
        [(2, 0), (1, 85), (3, 1)],
        &[(2, 5, Reason::TookOver), (3, 0, SLOW_DISK)],
    );
    add(
        dossier,
        10,
        [(2, 0), (1, 300), (3, 220)],
        std::slice::from_ref(&far),
    );
    add(dossier, 10, [(2, 0), (1, 110), (3, 1)], &[far]);
    let shown = page(dossier);
    let expected = "all members share.\nNote: m1 had higher network latency than the other members in 30 scoring windows";
    assert!(shown.contains(expected), "{shown}");
}

#[test]
fn a_starved_leader_is_bad_and_chance_delays_no_recovery() {
    let (dossier, near) = (&mut Dossier::default(), [(1, 0), (2, 1), (3, 80)]);
    add(dossier, 9, near, &[(1, 0, SLOW_LINKS)]);
    for _ in 0..3 {
        add(dossier, 2, near, &[]);
        add(dossier, 2, near, &[(1, 0, SLOW_DISK)]);
    }
    let shown = page(dossier);
    assert!(
        shown.contains("slow_links in 9 scoring windows. Both peer links are slow"),
        "{shown}"
    );
    assert!(shown.contains("It recovered at 00:00:09."), "{shown}");
}
