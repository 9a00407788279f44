use raftery_proto::insight::{Progress, Standing, Verdict};

use super::*;

/// Three healthy members, of which the first leads. `change` edits the view of each, or makes it silent.
fn overview(since_commit_s: u64, change: impl Fn(&mut MemberResponse) -> bool) -> Overview {
    sightings(&Status::unavailable("refused"), since_commit_s, change).overview()
}

pub(super) fn sightings(
    failure: &Status,
    since_commit_s: u64,
    change: impl Fn(&mut MemberResponse) -> bool,
) -> Sightings {
    let contact = |id: u64| {
        let peer = |peer: u64| Peer {
            id: peer,
            name: format!("m{peer}"),
            progress: (id == 1 && peer != 1).then_some(Progress {
                lag_entries: 0,
                is_active: true,
            }),
            ..Peer::default()
        };
        let mut view = MemberResponse {
            id,
            leader: 1,
            has_quorum: true,
            is_open: true,
            is_serving: true,
            quota_bytes: 100,
            members: [1, 2, 3].map(peer).into(),
            ..MemberResponse::default()
        };
        let answers = change(&mut view);
        let view = Rc::new(view);
        let result = answers
            .then(|| Rc::clone(&view))
            .ok_or(Some(failure.clone()));
        (
            view,
            Contact {
                address: format!("m{id}"),
                id: None,
                view: result,
                earlier: Vec::new(),
                is_asked_again: false,
            },
        )
    };
    Sightings {
        contacts: [1, 2, 3].map(|id| contact(id).1).into(),
        newest: Some(contact(1).0),
        since_commit: Duration::from_secs(since_commit_s),
        ..Sightings::default()
    }
}

#[track_caller]
fn assert_says(overview: &Overview, writes: &str, states: [&str; 3]) {
    let said = format!("{}: {}", overview.writes.title, overview.writes.text);
    assert!(said.starts_with(writes), "{said}");
    assert_eq!(
        Vec::from_iter(overview.members.iter().map(|row| &row.state.title)),
        states
    );
}

#[test]
fn a_healthy_cluster_has_no_findings() {
    let overview = overview(1, |_| true);
    assert_says(&overview, "Clients can write: m1 leads", ["Healthy"; 3]);
    assert_eq!(overview.findings, []);
}

#[test]
fn a_member_that_only_the_console_misses_is_not_blamed() {
    let states = ["Healthy", "Healthy", "No access"];
    assert_says(
        &overview(1, |view| view.id != 3),
        "Clients can write",
        states,
    );
    let states = ["No access", "Healthy", "Healthy"];
    assert_says(
        &overview(1, |view| view.id != 1),
        "Clients can write",
        states,
    );
    let dead = overview(1, |view| {
        view.members[2].progress = Some(Progress::default());
        view.id != 3
    });
    assert_says(
        &dead,
        "Clients can write",
        ["Healthy", "Healthy", "Unreachable"],
    );
    assert!(dead.findings[0].text.starts_with("refused."));
}

#[test]
fn a_refused_connection_is_excused_only_by_pings_and_a_quorum() {
    let refused = Status::unavailable("m3: Connection refused (os error 111)");
    for (has_quorum, round_trip_micros, state) in [
        (true, Some(500), "No access"),
        (true, None, "Unreachable"),
        (false, Some(500), "Unreachable"),
    ] {
        let seen = sightings(&refused, 1, |view| {
            (view.has_quorum, view.members[2].round_trip_micros) = (has_quorum, round_trip_micros);
            view.id != 3
        });
        assert_eq!(seen.overview().members[2].state.title, state);
    }
}

#[test]
fn a_view_without_a_leader_confirms_nothing() {
    let handing_over = overview(1, |view| {
        if view.id == 2 {
            (view.term, view.leader) = (1, 0);
        }
        true
    });
    assert_says(&handing_over, "Clients can write: m1 leads", ["Healthy"; 3]);
}

#[test]
fn each_consequence_is_named_with_its_evidence() {
    for (at, slow, reason, delay_micros, title, evidence) in [
        (0, 9, "slow_links", None, "Slow leader", "40.0 ms"),
        (1, 9, "slow_links", None, "Slow links", "not defective"),
        (1, -99, "slow_disk", None, "Penalised", "slow disk"),
        (1, 9, "slow_links", Some(90_000), "Sheds clients", "90 ms"),
        (2, 0, "not_measured", None, "Joining", "0 entries behind"),
    ] {
        let seen = overview(1, |view| {
            (
                view.members[2].is_learner,
                view.members[1].round_trip_micros,
            ) = (true, Some(40_000));
            let last_verdict = Some(Verdict {
                reason: reason.to_owned(),
                ..Verdict::default()
            });
            let peer = &mut view.members[at];
            peer.standing = Some(Standing {
                slow,
                fast: 100,
                last_verdict,
            });
            peer.shedding =
                (delay_micros.filter(|_| peer.id == view.id)).map(|delay_micros| Shedding {
                    delay_micros,
                    ..Shedding::default()
                });
            true
        });
        assert_eq!(seen.members[at].state.title, title);
        assert!(seen.findings[0].text.contains(evidence), "{seen:?}");
    }
}

#[test]
fn a_restart_is_not_diagnosed_as_slowness() {
    let seen = overview(1, |view| {
        view.members[0].standing = Some(Standing {
            slow: -6,
            fast: 1,
            last_verdict: Some(Verdict {
                member: 1,
                points: -10,
                reason: "restarted".to_owned(),
            }),
        });
        true
    });
    assert_says(
        &seen,
        "Clients can write",
        ["Restarted", "Healthy", "Healthy"],
    );
    assert!(!seen.has_problem());
}

#[test]
fn a_member_is_distant_only_if_the_leader_is_not() {
    for (near, state) in [(500, "Distant"), (30_000, "Healthy")] {
        let seen = overview(1, |view| {
            for peer in &mut view.members {
                let is_far = view.id == 3 || peer.id == 3;
                peer.round_trip_micros = Some(if is_far { 40_000 } else { near });
            }
            true
        });
        assert_says(&seen, "Clients can write", ["Healthy", "Healthy", state]);
    }
}

#[test]
fn each_reason_against_writes_is_named() {
    assert_says(
        &overview(1, |_| false),
        "The cluster is unreachable",
        ["Unreachable"; 3],
    );
    let alone = overview(1, |view| {
        view.has_quorum = false;
        view.id == 1
    });
    assert_says(
        &alone,
        "Clients cannot write: No leader",
        ["No quorum", "Unreachable", "Unreachable"],
    );
    assert_says(
        &overview(20, |_| true),
        "Clients cannot write: Nothing was committed for 20 s",
        ["Healthy"; 3],
    );
    let full = overview(1, |view| {
        (view.alarms, view.total_bytes, view.live_bytes) = (vec!["NOSPACE".to_owned()], 100, 10);
        true
    });
    assert_says(
        &full,
        "Clients cannot write: The alarm NOSPACE",
        ["Healthy"; 3],
    );
    assert!(full.findings[0].text.contains("A compaction frees"));
}

#[test]
fn a_refused_login_and_a_new_member_are_not_taken_for_dead() {
    let refused = sightings(&Status::unauthenticated("cannot log in"), 1, |_| false).overview();
    assert_says(
        &refused,
        "The cluster refuses the login",
        ["Refuses the login"; 3],
    );
    assert_eq!(refused.findings, []);
    let added = overview(1, |view| {
        view.members[2] = Peer {
            id: 3,
            ..Peer::default()
        };
        view.id != 3
    });
    assert_says(
        &added,
        "Clients can write",
        ["Not started", "Healthy", "Healthy"],
    );
}

#[test]
fn an_operators_learner_is_joining_and_its_advice_needs_the_quorum_that_it_assumes() {
    let operated = |has_quorum| {
        let mut seen = sightings(&Status::unavailable("refused"), 1, |view| {
            view.has_quorum = has_quorum;
            (view.members[2].is_learner, view.members[2].progress) = (true, None);
            view.id != 3
        });
        (seen.supervision.has_operator, seen.supervision.is_writable) = (true, true);
        seen.supervision.findings = vec![Finding::new(Level::Warning, "Replace m2", "")];
        seen.overview()
    };
    let titles =
        |overview: Overview| Vec::from_iter(overview.findings.into_iter().map(|it| it.title));
    assert_says(
        &operated(true),
        "Clients can write",
        ["Healthy", "Healthy", "Joining"],
    );
    assert_eq!(titles(operated(true)), ["Replace m2"]);
    assert_eq!(
        titles(operated(false)),
        ["The operator has not noticed yet"]
    );
}
