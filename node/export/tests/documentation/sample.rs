//! The sample data of the docs: two clusters that share a database.
//!
//! `shop/demo` has sixteen windows of three members. In term 2, `a` is the leader. The disk of `b` is
//! slow in windows 3 to 6, and `c` misses two heartbeats in window 5. Then `a` transfers leadership
//! to `c`, and `b` restarts.
//!
//! `staging/cache` has six windows of the same term, and the same member IDs, as a copy would. Its
//! leader is `c`. `a` is unreachable in windows 1 and 2, and `d` replaces it under the same name.

use raftery_behaviour::{
    Events, MemberId, Observation, Percentiles, Reason, Report, Rules, Scoring, Verdict, Window,
};
use raftery_export::Roster;
use raftery_ledger::{Ledger, LedgerBatch, LedgerRow};

use crate::LINEAGE;
use crate::members::roster;

/// 2026-01-01.
const BEGIN_UNIX_MS: u64 = 1_767_225_600_000;
const A: MemberId = MemberId(0xa);
const B: MemberId = MemberId(0xb);
const C: MemberId = MemberId(0xc);
const D: MemberId = MemberId(0xd);
/// The first windows belong to term 2, the others to term 3.
const WINDOWS_OF_TERM_2: u64 = 10;
const WINDOWS: u64 = 16;

pub(super) struct Cluster {
    pub(super) lineage: &'static str,
    pub(super) roster: Roster,
    pub(super) rows: Vec<LedgerRow>,
}

pub(super) fn clusters() -> [Cluster; 2] {
    let demo = [(A, "demo-0"), (B, "demo-1"), (C, "demo-2")];
    let cache = [
        (A, "cache-0"),
        (B, "cache-1"),
        (C, "cache-2"),
        (D, "cache-0"),
    ];
    [
        Cluster {
            lineage: LINEAGE,
            roster: roster("shop/demo", &demo, &[]),
            rows: rows(100, (0..WINDOWS).map(batch)),
        },
        Cluster {
            lineage: "00000000000000cc",
            roster: roster("staging/cache", &cache, &[A]),
            rows: rows(501, (0..6).map(batch_of_cache)),
        },
    ]
}

fn rows(first_index: u64, batches: impl Iterator<Item = LedgerBatch>) -> Vec<LedgerRow> {
    let mut ledger = Ledger::new();
    for (index, batch) in (first_index..).step_by(2).zip(batches) {
        ledger.apply_batch(index, batch.term, &batch, &Scoring::default());
    }
    let in_memory = ledger.rows(0, usize::MAX).load(Err).unwrap();
    in_memory.decode().unwrap().rows
}

fn batch(at: u64) -> LedgerBatch {
    let (term, window, leader) = if at < WINDOWS_OF_TERM_2 {
        (2, at, A)
    } else {
        (3, at - WINDOWS_OF_TERM_2, C)
    };
    let members = [A, B, C];
    let mut verdicts: Vec<Verdict> = members
        .iter()
        .map(|member| verdict(*member, leader, at))
        .collect();
    if at == WINDOWS_OF_TERM_2 {
        verdicts.push(Verdict {
            member: C,
            points: 5,
            reason: Reason::TookOver,
        });
    }
    LedgerBatch {
        rules: Rules::FIRST,
        term,
        window: Window(window),
        at_unix_ms: BEGIN_UNIX_MS + 1_000 * (at + 1),
        window_ms: 1_000,
        scoring: (window == 0).then(Scoring::default),
        verdicts,
        intervals: members
            .iter()
            .map(|member| observation(*member, leader, at))
            .collect(),
    }
}

fn batch_of_cache(at: u64) -> LedgerBatch {
    let members = [if at < 3 { A } else { D }, B, C];
    let mut batch = LedgerBatch {
        verdicts: members.map(|member| verdict(member, C, 0)).into(),
        intervals: members.map(|member| observation(member, C, 0)).into(),
        ..batch(at)
    };
    if let 1..=2 = at {
        let last_heard_ms = Some(1_000 * at);
        batch.verdicts[0].points = -20;
        batch.verdicts[0].reason = Reason::Unreachable { last_heard_ms };
        batch.intervals[0] = Observation {
            heartbeats_sent: 10,
            heartbeats_missed: 10,
            last_heard_ms,
            ..Observation::blank(A)
        };
    }
    batch
}

fn sync_p95_micros(member: MemberId, at: u64) -> u64 {
    match (member, at) {
        (B, 3..=6) => 20_000 + 5_000 * (at - 3),
        _ => 2_000 + member.0 + 10 * at,
    }
}

fn verdict(member: MemberId, leader: MemberId, at: u64) -> Verdict {
    let sync = sync_p95_micros(member, at);
    let (points, reason) = match (member, at) {
        (B, 3..=6) => {
            let points = if at < 5 { -3 } else { -8 };
            (
                points,
                Reason::SlowDisk {
                    sync_micros: sync,
                    median_micros: sync_p95_micros(C, at),
                },
            )
        }
        (B, 12) => (-10, Reason::Restarted { times: 1 }),
        (C, 5) => (
            -4,
            Reason::HeartbeatsMissed {
                missed: 2,
                acknowledged: 8,
            },
        ),
        _ if member == leader => (1, Reason::Led),
        _ => (1, Reason::AcknowledgedInTime { acknowledged: 10 }),
    };
    Verdict {
        member,
        points,
        reason,
    }
}

fn observation(member: MemberId, leader: MemberId, at: u64) -> Observation {
    let times = |p95_micros: u64| Percentiles {
        p50_micros: p95_micros / 2,
        p95_micros,
        max_micros: p95_micros + 500,
    };
    let report = Report {
        syncs: Some(times(sync_p95_micros(member, at))),
        commits: Some(times(3_000)),
        heartbeat_interval_ms: 30,
        election_timeout_ms: 150,
        ..Report::default()
    };
    if member == leader {
        return Observation::of_leader(member, Events::default(), report);
    }
    let missed = if (member, at) == (C, 5) { 2 } else { 0 };
    Observation {
        heartbeats_sent: 10,
        heartbeats_acknowledged: 10 - missed,
        heartbeats_missed: missed,
        round_trips: Some(times(400)),
        appends: Some(times(sync_p95_micros(member, at) + 400)),
        last_heard_ms: Some(3),
        report: Some(report),
        ..Observation::blank(member)
    }
}
