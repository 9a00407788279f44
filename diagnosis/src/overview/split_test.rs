use raftery_proto::insight::Membership;

use super::*;

/// The ID, the term, the leader that a quorum confirms or else 0, the members, and the removed members.
type Row = (u64, u64, u64, &'static [u64], &'static [u64]);

const GROWN: [Row; 2] = [(2, 3, 2, &[1, 2, 3], &[]), (3, 3, 2, &[1, 2, 3], &[])];
const RESTORED_SOLE: Row = (1, 3, 1, &[1], &[]);

fn view(&(id, term, leader, members, removed): &Row) -> MemberResponse {
    let peer = |id: &u64| Peer {
        id: *id,
        name: format!("m{id}"),
        peer_urls: vec![format!("http://m{id}:2380")],
        ..Peer::default()
    };
    MemberResponse {
        id,
        term,
        leader,
        has_quorum: leader != 0,
        is_open: true,
        is_serving: true,
        name: format!("m{id}"),
        data_dir: "/data".to_owned(),
        members: members.iter().map(peer).collect(),
        membership: Some(Membership {
            members: members.to_vec(),
            removed: removed.to_vec(),
        }),
        ..MemberResponse::default()
    }
}

/// Returns the responses of a second round of requests, or of the first one if `earlier` is empty.
fn seen(earlier: &[Row], now: &[Row], change: impl Fn(&mut MemberResponse)) -> Sightings {
    let respond = |row| {
        let mut view = view(row);
        change(&mut view);
        Rc::new(view)
    };
    let contacts = now.iter().map(|row| Contact {
        address: format!("m{}", row.0),
        id: Some(row.0),
        view: Ok(respond(row)),
        earlier: earlier.iter().map(respond).collect(),
        is_asked_again: false,
    });
    Sightings {
        contacts: contacts.collect(),
        newest: now.first().map(respond),
        ..Sightings::default()
    }
}

#[test]
fn a_split_is_the_only_finding_and_costs_no_data() {
    let splits: [(&str, &[Row]); 6] = [
        ("one term", &[RESTORED_SOLE, GROWN[0], GROWN[1]]),
        ("a lower term", &[(1, 2, 1, &[1], &[]), GROWN[0], GROWN[1]]),
        ("a higher term", &[(1, 9, 1, &[1], &[]), GROWN[0], GROWN[1]]),
        (
            "an unknown addition",
            &[(1, 3, 1, &[1, 2, 3], &[]), (4, 3, 0, &[1, 2, 4], &[3])],
        ),
        (
            "an unknown removal",
            &[(2, 3, 2, &[1, 2, 3], &[]), (1, 3, 0, &[1, 2], &[3])],
        ),
        (
            "no leader",
            &[(1, 3, 0, &[1, 2, 4], &[3]), (2, 3, 0, &[1, 2, 5], &[3])],
        ),
    ];
    for (case, rows) in splits {
        for has_operator in [false, true] {
            let mut seen = seen(rows, rows, |_| {});
            seen.supervision.has_operator = has_operator;
            seen.supervision.findings = vec![Finding::new(Level::Bad, "Replace m2", "")];
            let overview = seen.overview();
            let [finding] = &overview.findings[..] else {
                panic!("{case}: {:#?}", overview.findings);
            };
            for it in [&overview.writes, finding] {
                assert_eq!(
                    (it.level, &*it.title),
                    (Level::Bad, "The cluster has split"),
                    "{case}"
                );
            }
            let commands = Vec::from_iter(finding.text.split('`').skip(1).step_by(2));
            assert_eq!(commands.len(), 2, "{case}: {commands:?}");
            assert!(
                commands.iter().all(|it| it.contains("snapshot save")),
                "{commands:?}"
            );
            assert!(
                overview.is_split && overview.best_survivor.is_none(),
                "{case}"
            );
        }
    }
}

#[test]
fn both_leaders_and_both_sides_are_named_also_for_old_members() {
    for term in [2, 3, 9] {
        let rows = [(1, term, 1, &[1][..], &[][..]), GROWN[0], GROWN[1]];
        let overview = seen(&rows, &rows, |view| view.membership = None).overview();
        let roles = Vec::from_iter(overview.members.iter().map(|it| it.role));
        assert_eq!(roles, ["Leader", "Leader", "Follower"]);
        let text = &overview.findings[0].text;
        for part in [
            "m1 leads in term",
            "m2 leads in term 3",
            "stop m1.",
            "stop m2, m3.",
        ] {
            assert!(text.contains(part), "no {part:?} in {text}");
        }
    }
}

#[test]
fn responses_from_different_moments_are_no_split() {
    let leader: Row = (2, 4, 2, &[1, 2, 3], &[]);
    let (added, swapped): (Row, Row) = ((2, 4, 2, &[1, 2, 3, 4], &[]), (2, 4, 2, &[1, 2, 4], &[3]));
    // The first member responds before the second one, and once more afterwards.
    let cases: [(&str, Row, Row, Row); 7] = [
        (
            "deposed",
            (1, 3, 1, &[1, 2, 3], &[]),
            leader,
            (1, 3, 0, &[1, 2, 3], &[]),
        ),
        (
            "follows now",
            (1, 3, 1, &[1, 2, 3], &[]),
            leader,
            (1, 4, 2, &[1, 2, 3], &[]),
        ),
        (
            "lagging",
            (1, 1, 0, &[1], &[]),
            swapped,
            (1, 1, 0, &[1], &[]),
        ),
        (
            "joining",
            (4, 0, 0, &[], &[]),
            added,
            (4, 4, 0, &[1, 2, 3], &[]),
        ),
        (
            "addition",
            (1, 4, 2, &[1, 2, 3], &[]),
            added,
            (1, 4, 2, &[1, 2, 3, 4], &[]),
        ),
        (
            "removed",
            (3, 3, 3, &[1, 2, 3], &[]),
            swapped,
            (3, 3, 0, &[1, 2, 3], &[]),
        ),
        (
            "candidate",
            (1, 9, 0, &[1, 2, 3], &[]),
            leader,
            (1, 9, 0, &[1, 2, 3], &[]),
        ),
    ];
    for (case, before, other, after) in cases {
        let first = seen(&[], &[before, other], |_| {});
        assert_eq!(first.may_be_split(), before.2 != 0, "{case}");
        let second = seen(&[before, other], &[after, other], |_| {});
        assert!(
            !first.overview().is_split && !second.overview().is_split,
            "{case}"
        );
    }
}

#[test]
fn a_quarantine_or_a_new_lineage_ends_the_split() {
    let rows = [RESTORED_SOLE, GROWN[0], GROWN[1]];
    let changes: [fn(&mut MemberResponse); 2] = [
        |view| view.quarantined = "a proof".repeat(usize::from(view.id == 1)),
        |view| view.lineage = u64::from(view.id == 1),
    ];
    for change in changes {
        assert!(!seen(&rows, &rows, change).overview().is_split);
    }
}
