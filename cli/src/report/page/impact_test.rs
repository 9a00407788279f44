//! Tests of what the page says about clients, alarms and single requests.

use raftery_behaviour::MemberId;
use raftery_proto::insight::{
    Action, Alarm, AlarmEpisode, ClientName, Failures, RequestsResponse, Sample, ServedResponse,
    SlowRequest,
};

use super::*;

const NO_SPACE: &str = "etcdserver: mvcc: database space exceeded";

/// Changes a sample of a member.
type Fault = fn(u64, &mut Sample);

/// Returns five minutes of the members m1 to m3. The fault lasts from 00:01:00 to 00:01:20.
fn cluster(fault: Fault) -> Dossier {
    let mut dossier = Dossier::default();
    dossier.now_ms = 300_000;
    for member in 1..=3 {
        let sample = |number: u64| {
            let mut sample = Sample {
                at_unix_ms: number * 2_000,
                span_ms: 2_000,
                requests: 10,
                p99_micros: 5_000,
                syncs: 10,
                sync_mean_micros: 1_000,
                ..Sample::default()
            };
            if (31..=40).contains(&number) {
                fault(member, &mut sample);
            }
            sample
        };
        let served = ServedResponse {
            member,
            samples: (1..=150).map(sample).collect(),
            ..ServedResponse::default()
        };
        let name = format!("m{member}");
        dossier.add_served(&name, served);
        dossier.names.insert(MemberId(member), name);
    }
    dossier
}

/// Checks that the page has these texts in this order, whatever its line breaks are. Returns the page in one line.
#[track_caller]
fn assert_says(dossier: &Dossier, texts: &[&str]) -> String {
    let page = first_page(dossier, &Redactor::default());
    let words = Vec::from_iter(page.split_whitespace()).join(" ");
    let mut rest = &*words;
    for text in texts {
        let found = rest.split_once(text);
        rest = found.unwrap_or_else(|| panic!("{text} is not in {page}")).1;
    }
    words
}

fn client(user: &str) -> Option<ClientName> {
    let (user, address) = (user.to_owned(), "10.0.0.7".to_owned());
    Some(ClientName { user, address })
}

#[test]
fn each_symptom_has_its_period_and_its_likely_cause() {
    let healthy =
        "4500 requests and no failures. They recorded no outage, and no p99 latency above 250 ms.";
    let period = "1970-01-01 00:01:00 to 00:01:20 (20s)";
    let table: [(Fault, &[&str]); 10] = [
        (|_, _| {}, &[healthy]),
        // The p99 is rounded up, so this one was at most 250 ms.
        (|_, it| it.p99_micros = 250_000, &[healthy]),
        // One slow disk does not delay commits, and one slow sample is chance.
        (
            |member, it| it.sync_mean_micros *= if member == 1 { 150 } else { 1 },
            &[healthy],
        ),
        (
            |_, it| it.sync_mean_micros *= if it.at_unix_ms == 70_000 { 150 } else { 1 },
            &[healthy],
        ),
        (
            |_, it| (it.sync_mean_micros, it.p99_micros) = (150_000, 250_000),
            &[
                period,
                "Errors: None were recorded.",
                "The worst p99 was up to 250 ms, on m1 at 00:01:02.",
                "Likely cause: Slow disk: the mean fsync was high on m1 (150 ms), m2 (150 ms) and m3 (150 ms) from 00:01:00 to 00:01:20. UNHEALTHY",
            ],
        ),
        (
            |member, it| {
                if member == 2 {
                    (it.throttled_ms, it.p99_micros) = (1_200, 2_500_000);
                }
            },
            &[
                period,
                "up to 2.5 s, on m2",
                "Likely cause: The CPU was throttled on m2 (60% of the time) from 00:01:00 to 00:01:20. UNHEALTHY",
            ],
        ),
        (
            |_, it| (it.timer_delay_micros, it.p99_micros) = (60_000, 500_000),
            &[
                period,
                "CPU starvation: the process waited for the CPU on m1 (60 ms), m2",
            ],
        ),
        (
            |_, it| it.p99_micros = u32::MAX,
            &[period, "above 10 s", "The members' records show none."],
        ),
        (
            |member, it| (it.failed_requests, it.memory_refusals) = (1, u32::from(member == 3)),
            &[
                "and 30 failures.",
                period,
                "30 requests failed with errors that are not listed.",
                "for lack of memory on m3.",
            ],
        ),
        (
            |member, it| it.connection_refusals = u32::from(member == 1),
            &[
                period,
                "refused or closed 10 connections.",
                "m1 reached the limit on open files.",
            ],
        ),
    ];
    for (fault, texts) in table {
        assert_says(&cluster(fault), texts);
    }
}

#[test]
fn a_long_period_keeps_the_cause_of_its_part() {
    let mut dossier = cluster(|_, it| it.sync_mean_micros = 150_000);
    for sample in &mut dossier.served[0].samples {
        sample.p99_micros = 1_000_000;
    }
    assert_says(
        &dossier,
        &[
            "00:00:00 to 00:05:00",
            "m3 (150 ms) from 00:01:00 to 00:01:20.",
        ],
    );
}

#[test]
fn failures_and_alarms_of_all_members_are_told_once() {
    let mut dossier = cluster(|_, _| {});
    for served in &mut dossier.served {
        let shift_ms = served.member * 300;
        served.failures.push(Failures {
            from_unix_ms: 60_000 + shift_ms,
            until_unix_ms: 80_000,
            count: 4,
            error: NO_SPACE.to_owned(),
        });
        let alarm = |kind: &str, member, from_ms: u64, until_unix_ms| AlarmEpisode {
            alarm: Some(Alarm {
                kind: kind.to_owned(),
                member,
            }),
            from_unix_ms: from_ms + shift_ms,
            until_unix_ms,
        };
        served.alarms = vec![
            alarm("NOSPACE", 0, 60_000, Some(90_000)),
            alarm("CORRUPT", 2, 200_000, None),
        ];
    }
    let page = assert_says(
        &dossier,
        &[
            "and 12 failures. Service was degraded in 2 periods.",
            &format!("\"{NO_SPACE}\" for 12 requests to m1, m2 and m3 from 00:01:00 to 00:01:20."),
            "Likely cause: The NOSPACE alarm was active from 00:01:00 to 00:01:30. 1970-01-01 00:03:20 to 00:05:00 (1m 40s, possibly ongoing)",
            "Likely cause: The CORRUPT alarm of m2 has been active since 00:03:20.",
            "TIMELINE",
            "00:01:00 The NOSPACE alarm was raised.",
            "00:01:30 The NOSPACE alarm was cleared after 30s.",
            "00:03:20 The CORRUPT alarm of m2 was raised, and is still active.",
        ],
    );
    assert_eq!(page.matches("was raised").count(), 2, "{page}");
}

#[test]
fn the_timeline_names_actions_and_summarises_routine_ones() {
    let mut dossier = cluster(|_, _| {});
    dossier.from_ms = 5_000;
    let action = |second: u64, method: &str, user, subject: &str, code: &str| Action {
        at_unix_ms: second * 1_000,
        method: format!("/etcdserverpb.Service/{method}"),
        client: client(user),
        subject: subject.to_owned(),
        code: code.to_owned(),
        count: 1,
    };
    let compact = |at: u64| action(at, "Compact", "apiserver", &format!("revision {at}"), "OK");
    let m1 = vec![
        action(1, "UserAdd", "root", "user earlier", "OK"),
        compact(10),
        action(
            14,
            "Compact",
            "certificate",
            "revision 15",
            "PermissionDenied",
        ),
        action(15, "Compact", "root", "revision 15", "OK"),
        compact(30),
        action(40, "Swap", "", "member 2 replaces member 3", "Unavailable"),
    ];
    for (name, actions) in [
        ("m1", m1),
        (
            "m2",
            vec![Action {
                count: 5,
                ..compact(20)
            }],
        ),
    ] {
        dossier.add_requests(
            name,
            RequestsResponse {
                actions,
                threshold_micros: 300_000,
                slowest: vec![],
            },
        );
    }
    let expected = "TIMELINE \
        1970-01-01 00:00:15 Compact (revision 15) succeeded, sent by root at 10.0.0.7 to m1. \
        1970-01-01 00:00:30 Compact (revision 30) succeeded, sent by apiserver at 10.0.0.7 to m1, the last of 7 such requests. \
        1970-01-01 00:00:40 Swap (m2 replaces m3) failed with Unavailable, sent by 10.0.0.7 to m1. \
        SLOWEST REQUESTS No recorded request took longer than 300 ms.";
    assert_says(&dossier, &[expected]);
}

#[test]
fn slow_requests_appear_without_their_keys() {
    let mut dossier = cluster(|_, _| {});
    for (name, took_micros) in [("m1", 400_000), ("m2", 1_500_000)] {
        let slowest = vec![SlowRequest {
            at_unix_ms: 60_000,
            method: "/etcdserverpb.KV/Range".to_owned(),
            client: client("shop\x1b[2J"),
            took_micros,
            code: "OK".to_owned(),
            keys: Some(9_000),
            request_bytes: 30,
            response_bytes: 5 << 20,
            key: "PLANTED".into(),
            range_end: "PLANTEE".into(),
            key_lengths: vec![7, 7],
        }];
        dossier.add_requests(
            name,
            RequestsResponse {
                slowest,
                ..RequestsResponse::default()
            },
        );
    }
    let rows = [
        "00:01:00 m2 Range 1.5 s OK 9000 30B/5Mi shop",
        "m1 Range 400 ms",
    ];
    let (page, redactor) = (assert_says(&dossier, &rows), Redactor::default());
    let all = String::from_iter(dossier.files(&page, &redactor).map(|(_, text)| text));
    assert!(all.contains(r#""keyCount": 9000"#), "{all}");
    // A key could also leak as numbers, as hex or as base64.
    let dense = all.replace([' ', '\n'], "");
    for text in ["PLANTE", "80,76,65", "504c41", "UExBTlRF", "\x1b"] {
        assert!(!dense.contains(text), "{text} is in {all}");
    }
}

#[test]
fn the_page_says_what_it_cannot_know() {
    let mut dossier = cluster(|_, _| {});
    (dossier.lacks_root, dossier.now_ms) = (true, 13 * HOUR_MS);
    assert_says(
        &dossier,
        &[
            "This record is incomplete",
            "Outages and elections are unknown",
            "only twelve hours",
            "only a user with the role root",
        ],
    );
    let csv = crate::report::figures::samples(&dossier.served[0]);
    assert!(csv.contains("\n2000,2000,10,5000,0,10,1000,0,0,0,0,0,0,0\n"));
    assert_says(
        &Dossier::default(),
        &["Failed requests and latency are unknown"],
    );
}
