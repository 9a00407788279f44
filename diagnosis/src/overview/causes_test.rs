//! The incidents that only peers and the ledger can see, for a leader and a follower, and for three and five members.

use raftery_behaviour::Reason;
use raftery_proto::insight::connection_failure::Obstacle;
use raftery_proto::insight::{
    ConnectionFailure, Process, Progress, RecentVerdicts, Standing, Verdict,
};

use super::*;

const RUNBOOKS: &str = include_str!("../../../docs/guides/runbooks.md");

/// The responses of a cluster in which m1 leads.
struct Cluster(Vec<MemberResponse>);

impl Cluster {
    fn healthy(size: u64) -> Self {
        let view = |id| MemberResponse {
            id,
            leader: 1,
            has_quorum: true,
            is_open: true,
            is_serving: true,
            last_index: 900,
            quota_bytes: 100,
            process: Some(Process {
                uptime_seconds: 1_000,
                ..Process::default()
            }),
            members: Vec::from_iter((1..=size).map(|peer| Peer {
                id: peer,
                name: format!("m{peer}"),
                peer_urls: vec![format!("http://m{peer}:2380")],
                standing: Some(Standing {
                    slow: 5,
                    fast: 1,
                    last_verdict: Some(Verdict::default()),
                }),
                round_trip_micros: (peer != id).then_some(500),
                clock_offset_ms: (peer != id).then_some(40),
                progress: (id == 1 && peer != 1).then_some(Progress {
                    lag_entries: 0,
                    is_active: true,
                }),
                ..Peer::default()
            })),
            ..MemberResponse::default()
        };
        Self((1..=size).map(view).collect())
    }

    fn peer(&mut self, from: u64, to: u64) -> &mut Peer {
        let view = self.0.iter_mut().find(|it| it.id == from).unwrap();
        &mut view.members[to as usize - 1]
    }

    fn others(&self, id: u64) -> Vec<u64> {
        Vec::from_iter(self.0.iter().map(|it| it.id).filter(|it| *it != id))
    }

    /// Without an obstacle, the connection has not failed yet.
    fn cut(&mut self, from: u64, to: u64, obstacle: Option<Obstacle>) {
        let peer = self.peer(from, to);
        (peer.round_trip_micros, peer.clock_offset_ms) = (None, None);
        peer.progress = peer.progress.map(|_| Progress::default());
        peer.connection_failure = obstacle.map(|it| ConnectionFailure {
            obstacle: it.into(),
            error: "the error".to_owned(),
            for_ms: 9_000,
        });
    }

    fn cut_off(&mut self, id: u64, obstacle: Option<Obstacle>) {
        self.others(id)
            .into_iter()
            .for_each(|it| self.cut(it, id, obstacle));
    }

    fn stop(&mut self, id: u64, obstacle: Obstacle) {
        self.cut_off(id, Some(obstacle));
        self.0.retain(|it| it.id != id);
    }

    fn shift_clock(&mut self, id: u64, ms: i64) {
        for other in self.others(id) {
            self.peer(other, id).clock_offset_ms = Some(ms);
            self.peer(id, other).clock_offset_ms = Some(-ms);
        }
    }

    fn judge(&mut self, member: u64, reason: &Reason, count: u32, last_ago_ms: u64) {
        let verdicts = RecentVerdicts {
            member,
            reason_json: serde_json::to_string(reason).unwrap(),
            is_penalty: true,
            count,
            first_ago_ms: last_ago_ms + 9_000,
            last_ago_ms,
            streak: if last_ago_ms < 5_000 { count } else { 0 },
            streak_ms: 9_000,
        };
        (self.0.iter_mut()).for_each(|it| it.recent_verdicts.push(verdicts.clone()));
    }

    fn sightings(self) -> Sightings {
        let contacts = self.0.iter().map(|it| Contact {
            address: format!("m{}", it.id),
            id: Some(it.id),
            view: Ok(Rc::new(it.clone())),
            earlier: Vec::new(),
            is_asked_again: true,
        });
        Sightings {
            contacts: contacts.collect(),
            newest: Some(Rc::new(self.0[0].clone())),
            ..Sightings::default()
        }
    }

    /// Returns the findings that need attention.
    fn warnings(self) -> Vec<Finding> {
        let mut findings = self.sightings().overview().findings;
        findings.retain(|it| it.level >= Level::Warning);
        for finding in &findings {
            assert!(RUNBOOKS.contains(&format!("\n### {}\n", finding.runbook.unwrap())));
            assert!(finding.remedy.is_some(), "{finding:?}");
        }
        findings
    }
}

type Incident = fn(&mut Cluster, u64);

#[test]
#[rustfmt::skip]
fn each_incident_is_the_only_warning_and_names_its_member() {
    let table: [(Incident, &str, &str); 12] = [
        (|it, id| it.judge(id, &Reason::Restarted { times: 1 }, 3, 200_000), "crash_loop", "3 times in 3 min"),
        (|it, id| it.judge(id, &Reason::CrashLoop { restarts: 4, within_ms: 30_000 }, 1, 20_000), "crash_loop", "4 times in 50 s"),
        (|it, id| it.judge(id, &Reason::PacketLoss { lossy: 2, links: 2 }, 1, 0), "packet_loss", "began 9 s ago"),
        (|it, id| it.judge(id, &Reason::CpuStarved { delay_micros: 90_000, median_micros: 1_000 }, 3, 0), "cpu_starved", "90 ms"),
        (|it, id| it.judge(id, &Reason::Paused { paused_ms: 700 }, 1, 9_000), "paused", "700 ms"),
        (|it, id| it.judge(id, &Reason::DiskStalled { stalled_ms: 900 }, 1, 9_000), "disk_stalled", "900 ms"),
        (|it, id| it.judge(id, &Reason::FarBehind { lag_ms: 5_000, limit_ms: 2_000 }, 3, 0), "far_behind", "5 s behind"),
        (|it, id| it.judge(id, &Reason::DiskFull { times: 1 }, 2, 3_000), "disk_full", "2 times in 12 s"),
        (|it, id| it.shift_clock(id, 3_600_000), "wrong_clock", "ahead"),
        (|it, id| it.shift_clock(id, -1_500), "wrong_clock", "1.5 s behind"),
        (|it, id| it.cut_off(id, Some(Obstacle::BlockedPort)), "peer_port_blocked", ":2380: the error"),
        (|it, id| {
            it.cut_off(id, Some(Obstacle::Certificate));
            it.others(id).into_iter().for_each(|other| it.cut(id, other, Some(Obstacle::Certificate)));
            // A member that reaches nobody does not lead.
            it.0[id as usize - 1].has_quorum = false;
        }, "certificate_refused", "for 9 s: the error"),
    ];
    for (inject, cause, evidence) in table {
        for (size, id) in [(3, 1), (3, 2), (5, 1), (5, 2)] {
            let mut cluster = Cluster::healthy(size);
            inject(&mut cluster, id);
            let warnings = cluster.warnings();
            let [only] = &warnings[..] else { panic!("{cause} of m{id}: {warnings:#?}") };
            assert!(only.is_caused_by(cause) && only.members == [format!("m{id}")], "{only:?}");
            assert!(only.text.contains(evidence) && !only.text.contains("replace"), "{only:?}");
        }
    }
}

#[test]
fn a_cut_link_names_both_ends_and_an_indispensable_leader() {
    for (size, one, is_one_way) in [(3, 2, false), (3, 2, true), (3, 1, false), (5, 2, false)] {
        let mut cluster = Cluster::healthy(size);
        cluster.cut(one, 3, is_one_way.then_some(Obstacle::Unspecified));
        if !is_one_way {
            cluster.cut(3, one, None);
        }
        let warnings = cluster.warnings();
        assert_eq!(titles(&warnings), [format!("m{one} and m3: link down")]);
        let depends = warnings[0].text.contains("depends on its leader m1");
        assert_eq!(depends, (size, one) == (3, 2));
    }
}

#[test]
fn two_incidents_at_once_are_both_named() {
    let mut cluster = Cluster::healthy(5);
    cluster.stop(5, Obstacle::Unspecified);
    cluster.shift_clock(1, 60_000);
    cluster.judge(2, &Reason::LinkLossy { peer: MemberId(3) }, 3, 0);
    let expected = [
        "m5: unreachable",
        "m2 and m3: lossy link",
        "m1: wrong clock",
    ];
    assert_eq!(titles(&cluster.warnings()), expected);
}

#[test]
#[rustfmt::skip]
fn passing_and_harmless_events_are_no_warning() {
    let table: [Incident; 9] = [
        |_, _| {},
        |it, id| it.shift_clock(id, 900),
        |it, id| it.judge(id, &Reason::Restarted { times: 1 }, 2, 0),
        |it, id| it.judge(id, &Reason::PlannedRestart, 4, 0),
        |it, id| it.judge(id, &Reason::CpuStarved { delay_micros: 30_000, median_micros: 1_000 }, 2, 0),
        |it, id| it.judge(id, &Reason::PacketLoss { lossy: 2, links: 2 }, 50, 9_000),
        |it, id| it.judge(id, &Reason::Paused { paused_ms: 700 }, 1, 60_000),
        |it, id| it.peer(1, id).standing.as_mut().unwrap().last_verdict.as_mut().unwrap().points = -3,
        // A member that has just started.
        |it, id| {
            it.cut(id, 3, None);
            it.cut(3, id, Some(Obstacle::Unspecified));
            it.0[1].process = Some(Process::default());
        },
    ];
    for (row, inject) in table.into_iter().enumerate() {
        let mut cluster = Cluster::healthy(3);
        inject(&mut cluster, 2);
        assert_eq!(cluster.warnings(), [], "row {row}");
    }
}

#[test]
fn a_crash_ends_the_note_on_a_planned_restart() {
    for (crashed_ago_ms, is_noted) in [(40_000, true), (8_000, false)] {
        let mut cluster = Cluster::healthy(3);
        cluster.judge(2, &Reason::PlannedRestart, 1, 30_000);
        cluster.judge(2, &Reason::Restarted { times: 1 }, 1, crashed_ago_ms);
        let findings = cluster.sightings().overview().findings;
        assert_eq!(
            findings.iter().any(|it| it.title == "m2: planned restart"),
            is_noted
        );
    }
}

#[test]
fn a_planned_stop_is_a_note_until_it_lasts() {
    for (for_ms, state, level) in [
        (9_000, "Stopped on purpose", Level::Plain),
        (60_000, "Unreachable", Level::Bad),
    ] {
        let mut cluster = Cluster::healthy(3);
        cluster.stop(3, Obstacle::PlannedStop);
        cluster
            .peer(1, 3)
            .connection_failure
            .as_mut()
            .unwrap()
            .for_ms = for_ms;
        let overview = cluster.sightings().overview();
        assert_eq!(overview.members[2].state.title, state);
        assert_eq!(
            Vec::from_iter(overview.findings.iter().map(|it| it.level)),
            [level]
        );
        assert!(overview.findings[0].text.contains("announced") && overview.has_problem());
    }
}

#[test]
fn old_scores_and_responses_are_not_shown_as_current() {
    let mut alone = Cluster::healthy(3);
    [3, 1]
        .into_iter()
        .for_each(|it| alone.stop(it, Obstacle::Unspecified));
    alone.0[0].has_quorum = false;
    for row in alone.sightings().overview().members {
        assert_eq!((row.score, row.fast_score, row.verdict), (None, None, None));
    }
    let mut frozen = Cluster::healthy(3);
    frozen.cut_off(3, None);
    frozen.peer(1, 3).progress.as_mut().unwrap().lag_entries = 900;
    let row = &frozen.sightings().without_outdated().overview().members[2];
    assert_eq!((&*row.state.title, row.lag_entries), ("Unreachable", None));
}

fn titles(findings: &[Finding]) -> Vec<&str> {
    Vec::from_iter(findings.iter().map(|it| &*it.title))
}
