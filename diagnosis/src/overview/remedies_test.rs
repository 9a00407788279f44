//! The remedies for a cluster without an operator. `tests/e2e/tests/processes/administrator.rs` executes them.

use raftery_proto::insight::{Notice, Progress};

use super::overview_test::sightings;
use super::*;

const REPLACE_M2: &str =
    "run `raftery member add m2 --peer-urls=http://10.0.0.2:2380 --endpoint m1`";
const JOIN_M2: &str = "with `--initial-cluster-state=existing \
    --initial-cluster='m1=http://10.0.0.1:2380,m3=http://10.0.0.3:2380,m2=http://10.0.0.2:2380' \
    --initial-advertise-peer-urls=http://10.0.0.2:2380`.";

/// `change` edits the view of each member, and returns whether it responds. No member reaches m2.
fn cluster(change: impl Fn(&mut MemberResponse) -> bool) -> Sightings {
    sightings(&Status::unavailable("refused"), 1, |view| {
        for peer in &mut view.members {
            peer.peer_urls = vec![format!("http://10.0.0.{}:2380", peer.id)];
        }
        view.members[1].progress = Some(Progress::default());
        (view.name, view.data_dir) = (format!("m{}", view.id), "/my data".to_owned());
        view.advertised_peer_urls = vec![format!("http://10.0.0.{}:2380", view.id)];
        (view.revision, view.last_index) = (7, 9);
        change(view)
    })
}

/// Asserts that the finding with this title contains the parts, in their order.
#[track_caller]
fn assert_advises(seen: &Sightings, title: &str, parts: &[&str]) {
    let findings = seen.overview().findings;
    let found = findings.iter().find(|it| it.title == title);
    let text = &found.unwrap_or_else(|| panic!("{findings:#?}")).text;
    let mut rest = text.as_str();
    for part in parts {
        let split = rest.split_once(*part);
        rest = split.unwrap_or_else(|| panic!("no {part:?} in {text}")).1;
    }
}

#[test]
fn stopped_members_are_started_before_a_cluster_is_forced() {
    for is_learner in [false, true] {
        let seen = cluster(|view| {
            (view.has_quorum, view.members[1].is_learner) = (false, is_learner);
            view.id == 2
        });
        let parts = [
            "without losing a write: (1) start m1, m3.",
            "up to revision 7",
            "(1) run `raftery snapshot save 00000000-7.db --member m2`; (2) stop m1, m2, m3; \
             (3) run `rm -f '/my data/forced-lineage'`; (4) start m2 with `--force-new-cluster",
        ];
        assert_advises(&seen, "The quorum is lost", &parts);
    }
}

#[test]
fn a_forced_recovery_first_saves_a_quarantined_member() {
    let seen = cluster(|view| {
        view.has_quorum = false;
        if view.id == 1 {
            view.quarantined = "a proof".to_owned();
        }
        view.id != 3
    });
    let parts = [
        "continue from m2",
        "loses the writes that only m1 has: (1) run",
        "--member m2`; (2) run `raftery snapshot save 00000000-7.db --member m1`; (3) stop",
    ];
    assert_advises(&seen, "The quorum is lost", &parts);
}

#[test]
fn a_member_that_is_down_is_started_or_else_replaced() {
    let parts = [
        "(1) start m2.",
        "(1) run `raftery member remove 0000000000000002 --endpoint m1`",
        REPLACE_M2,
        "start m2 on an empty data directory",
        JOIN_M2,
    ];
    let mut seen = cluster(|view| view.id != 2);
    assert_advises(&seen, "m2: unreachable", &parts);
    seen.supervision.has_operator = true;
    assert!(!format!("{:?}", seen.overview().findings).contains("(1)"));
}

#[test]
fn a_member_that_never_started_is_started_or_else_removed() {
    let seen = cluster(|view| {
        view.members[1].name.clear();
        view.id != 2
    });
    let parts = [
        "start the member at http://10.0.0.2:2380 with `--initial-cluster-state=existing`",
        "`raftery member remove 0000000000000002 --endpoint m1`",
    ];
    assert_advises(&seen, "member 0000000000000002: not started", &parts);
}

#[test]
fn a_quarantined_member_is_saved_before_it_is_replaced() {
    let seen = cluster(|view| {
        if view.id == 2 {
            (view.has_quorum, view.quarantined) = (false, "a proof".to_owned());
        }
        true
    });
    let parts = [
        "(1) run `raftery snapshot save 00000000-7.db --member m2`; (2) stop m2;",
        "member remove",
        "`touch '/my data/set-data-aside'`",
        REPLACE_M2,
        JOIN_M2,
        "--force-new-cluster",
    ];
    assert_advises(&seen, "m2: quarantined", &parts);
}

#[test]
fn a_member_that_the_leader_does_not_list_is_reported() {
    let seen = cluster(|view| {
        match view.id {
            2 => view.has_quorum = false,
            _ => view.members.retain(|peer| peer.id != 2),
        }
        true
    });
    let parts = [
        "only copy",
        "snapshot save",
        "(3) run `touch",
        REPLACE_M2,
        JOIN_M2,
    ];
    assert_advises(&seen, "m2: not a member", &parts);
}

#[test]
fn a_member_with_a_changed_peer_url_is_not_replaced() {
    let parts = ["Check the network", "(1) stop m2;", REPLACE_M2, JOIN_M2];
    assert_advises(&cluster(|_| true), "m2: partitioned", &parts);
    let moved = |has_quorum: bool| {
        cluster(|view| {
            view.has_quorum = has_quorum;
            if view.id == 2 {
                view.advertised_peer_urls = vec!["http://new:2380".to_owned()];
            }
            true
        })
    };
    let parts = ["Its settings name http://new:2380 instead. `raftery ledger why"];
    assert_advises(&moved(true), "m2: partitioned", &parts);
    let parts = ["cannot return to its peer URLs", "--force-new-cluster"];
    assert_advises(&moved(false), "No leader is elected", &parts);
    let parts = ["start m2 with `--listen-peer-urls=http://10.0.0.2:2380"];
    assert_advises(&moved(false), "m2: its peer URL has changed", &parts);
}

#[test]
fn a_majority_that_elects_no_leader_gets_a_last_resort() {
    let seen = cluster(|view| {
        view.has_quorum = false;
        true
    });
    let parts = ["Only if none of these is the cause", "--force-new-cluster"];
    assert_advises(&seen, "No leader is elected", &parts);
}

#[test]
fn a_notice_is_a_warning_with_the_name_of_its_member() {
    let seen = sightings(&Status::unavailable(""), 1, |view| {
        view.notices.extend((view.id == 3).then(|| Notice {
            title: "a fact".to_owned(),
            text: "Its remedy.".to_owned(),
        }));
        true
    });
    let expected = Finding {
        members: vec!["m3".to_owned()],
        ..Finding::new(Level::Warning, "m3: a fact", "Its remedy.")
    };
    assert_eq!(seen.overview().findings, [expected]);
}
