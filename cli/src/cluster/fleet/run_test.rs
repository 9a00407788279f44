use std::time::Duration;

use clap::Parser;
use jiff::Timestamp;
use serde_json::{Value, json};

use super::change::{Change, Stamp};
use super::run::Run;
use super::run::State::{self, Busy, Done, Due, Excused, Failed, Scheduled, UnderWay, Unfit};
use crate::args::{Cli, Command, UpgradeArgs};
use crate::cluster::cluster_test::agreeing;
use crate::cluster::resource::RaftCluster;

const NOW: &str = "1970-01-01T00:00:00Z";
const EARLIER: &str = "1969-01-01T00:00:00Z";

fn upgrade(options: &str) -> UpgradeArgs {
    match Cli::parse_from(format!("raftery upgrade -A {options}").split(' ')).command {
        Command::Upgrade(args) => args,
        other => panic!("{other:?}"),
    }
}

fn stamp() -> Stamp {
    Stamp::new(None, Timestamp::UNIX_EPOCH)
}

/// Returns a ready cluster of 0.9.0 after edits such as `spec/paused=true` and `Ready=False/NoLeader`.
fn cluster(name: usize, edits: &str) -> RaftCluster {
    let mut all = json!({
        "metadata": {"name": name.to_string(), "namespace": "shop", "generation": 1},
        "status": {"observedGeneration": 1, "version": "0.9.0", "image": "old", "conditions": []},
    });
    for edit in ["Ready=True/"].into_iter().chain(edits.split_whitespace()) {
        let (path, value) = edit.split_once('=').unwrap();
        if path.starts_with(char::is_uppercase) {
            let parts = Vec::from_iter(value.split('/').chain([""]));
            let conditions = all["status"]["conditions"].as_array_mut().unwrap();
            conditions.retain(|it| it["type"] != path);
            conditions.push(
                json!({"type": path, "status": parts[0], "reason": parts[1], "message": parts[2]}),
            );
        } else if path.starts_with("raftery.dev") {
            all["metadata"]["annotations"][path] = json!(value);
        } else {
            *path.split('/').fold(&mut all, |at, key| &mut at[key]) =
                value.parse::<Value>().unwrap_or_else(|_| json!(value));
        }
    }
    serde_json::from_value(all).unwrap()
}

/// Looks every ten minutes. Returns the last states, and the clusters that are asked next.
fn after(change: Change<'_>, looks: &[&[&str]]) -> (Vec<State>, String) {
    let clusters = |look: &[&str]| Vec::from_iter((0..).zip(look).map(|(at, it)| cluster(at, it)));
    let (args, mut last) = (upgrade("--to 0.0.0"), clusters(looks[0]));
    let mut run = Run::new(change, &args.fleet, &Vec::from_iter(&last));
    for (at, look) in (0..).zip(looks) {
        last = clusters(look);
        run.observe(&last, &agreeing(), Duration::from_secs(600 * at));
    }
    let next = run
        .next(&last)
        .iter()
        .map(|it| &*it.metadata.name)
        .collect();
    (run.entries.values().map(|it| it.state).collect(), next)
}

#[test]
fn only_a_rollback_during_the_trial_needs_no_flag() {
    let upgraded = "status/version=0.12.0 status/clusterVersion/oldestRelease=0.11.0";
    let on_trial = format!("{upgraded} status/clusterVersion/trial/next=11");
    for (options, edits, expected) in [
        ("--to 0.11.0", &*on_trial, Due),
        ("--to 0.11.0", upgraded, Unfit),
        ("--to 0.11.0 --allow-downgrade", upgraded, Due),
        ("--to 0.10.0 --allow-downgrade", &on_trial, Unfit),
    ] {
        let (states, _) = after(Change::Upgrade(&upgrade(options)), &[&[edits]]);
        assert_eq!(states, [expected], "{options}, {edits}");
    }
}

#[test]
fn an_upgrade_takes_only_clusters_that_suit_it() {
    let args = upgrade("--to v0.10.0");
    for (edits, expected) in [
        ("", Due),
        ("status/version=0.10.0", Done),
        ("status/version=0.10.0 spec/version=v0.10.0", Done),
        ("status/version=0.10.0 Stalled=True/QuorumLost", Unfit),
        ("status/version=0.11.0", Unfit),
        ("spec/image=old", Unfit),
        ("status/restore/phase=Proving", Unfit),
        ("spec/paused=true", Excused),
        ("spec/replicas=0", Excused),
        ("Ready=False/NoLeader", Unfit),
        ("Stalled=True/RolloutFailed", Unfit),
        ("status/operator/installation=gone/operator", Unfit),
        ("Ready=False/RolloutQueued", Busy),
        ("metadata/generation=2", Busy),
        ("spec/version=0.10.0", UnderWay),
        ("spec/version=0.10.0 Stalled=True/RolloutFailed", Failed),
        (
            "spec/version=0.10.0 Stalled=True/RolloutFailed metadata/generation=2",
            UnderWay,
        ),
        ("spec/version=0.9.7 Stalled=True/RolloutFailed", Due),
    ] {
        assert_eq!(
            after(Change::Upgrade(&args), &[&[edits]]).0,
            [expected],
            "{edits}"
        );
    }
}

#[test]
fn troubles_after_the_request_stop_the_run() {
    let (args, asked) = (upgrade("--to 0.10.0"), "spec/version=0.10.0");
    let done = "status/version=0.10.0";
    let broken = "status/version=0.10.0 Stalled=True/QuorumLost";
    for later in [
        &[&["", "spec/version=0.9.0"][..]][..],
        &[&["", "spec/version=0.10.0 spec/paused=true"]],
        &[&[""]],
        &[&["", done], &["", broken]],
        &[&["", asked], &["", asked]],
    ] {
        let first: &[&[&str]] = &[&["", asked]];
        let outcome = after(Change::Upgrade(&args), &[first, later].concat());
        assert_eq!(outcome, (vec![Due, Failed], String::new()), "{later:?}");
    }
}

#[test]
fn a_queued_cluster_waits_while_another_one_advances() {
    let args = upgrade("--to 0.10.0");
    let queued = "spec/version=0.10.0 status/rollout/phase=Waiting";
    for (plans, expected) in [
        (["a", "b", "c", "d"], UnderWay),
        (["a", "b", "a", "b"], Failed),
    ] {
        let rolling =
            plans.map(|it| format!("spec/version=0.10.0 Ready=False/RollingOut status/plan={it}"));
        let looks = rolling.each_ref().map(|it| [&**it, queued]);
        let looks = looks.each_ref().map(|it| &it[..]);
        assert_eq!(after(Change::Upgrade(&args), &looks).0, [expected; 2]);
    }
}

#[test]
fn a_cluster_that_awaits_its_window_neither_fails_nor_delays_the_others() {
    let args = upgrade("--to 0.10.0");
    let waiting = "Ready=False/WaitingForWindow";
    let scheduled = format!("spec/version=0.10.0 {waiting}");
    let look: &[&str] = &[&scheduled, waiting, "", "", ""];
    let outcome = after(Change::Upgrade(&args), &[look; 4]);
    assert_eq!(
        outcome,
        (vec![Scheduled, Due, Due, Due, Due], "123".to_owned())
    );
    let unseen = format!("{scheduled} metadata/generation=2");
    assert_eq!(after(Change::Upgrade(&args), &[&[&unseen]]).0, [UnderWay]);
}

#[test]
fn other_rollouts_take_places_but_delay_no_correction() {
    let (args, busy) = (upgrade("--to 0.10.0"), "Ready=False/RolloutQueued");
    let next = |look| after(Change::Upgrade(&args), &[look]).1;
    let failed = "spec/version=0.9.7 Stalled=True/RolloutFailed";
    let (one, full) = (
        [busy, "", "", ""],
        [busy, busy, busy, "", "spec/version=0.9.7", failed],
    );
    assert_eq!([next(&one), next(&full)], ["12", "54"]);
}

#[test]
fn the_way_back_gets_time_to_end_an_outage() {
    let args = upgrade("--to 0.9.0");
    let [before, after] = ["0.9.7", "0.9.0"].map(|version| {
        cluster(
            0,
            &format!("spec/version={version} Ready=False/NoLeader Stalled=True/QuorumLost"),
        )
    });
    let mut run = Run::new(Change::Upgrade(&args), &args.fleet, &[&before]);
    run.note_request(&before);
    let look = [after];
    for (seconds, state) in [(0, UnderWay), (7200, Failed)] {
        run.observe(&look, &agreeing(), Duration::from_secs(seconds));
        assert_eq!(run.count(&[state]), 1);
    }
}

#[test]
fn only_a_restart_of_this_run_counts() {
    for (asked, handled, more, expected) in [
        (EARLIER, EARLIER, "", Due),
        ("2099-01-01T00:00:00Z", "2099-01-01T00:00:00Z", "", Due),
        (NOW, EARLIER, "", UnderWay),
        (NOW, NOW, "", Done),
        (EARLIER, "null", "Stalled=True/RolloutFailed", Failed),
    ] {
        let edits = format!("raftery.dev/restart={asked} status/handled/restart={handled} {more}");
        assert_eq!(
            after(Change::Restart(stamp()), &[&[&edits]]).0,
            [expected],
            "{edits}"
        );
    }
}

#[test]
fn a_rotation_waits_for_members_and_optionally_for_clients() {
    let overlap = "RotatingCA/(spec.tls.caOverlap)";
    for (handled, certificates, to_the_end, expected) in [
        (NOW, "RotatingCA/demo-1", false, Failed),
        (NOW, "RotatingCA/spec.tls.caOverlap", false, Failed),
        (NOW, overlap, false, Done),
        (NOW, overlap, true, UnderWay),
        (NOW, "Valid", true, Done),
        (EARLIER, overlap, false, Unfit),
    ] {
        let edits =
            format!("status/handled/rotateCA={handled} CertificatesReady=True/{certificates}");
        let change = Change::RotateCa {
            stamp: stamp(),
            to_the_end,
        };
        assert_eq!(after(change, &[&[&*edits][..]; 3]).0, [expected], "{edits}");
    }
}

#[test]
fn a_doubtful_command_line_is_refused() {
    for line in [
        "restart demo --dry-run",
        "restart --dry-run",
        "restart demo -A",
        "restart -A -n shop",
        "restart --selector=",
        "restart -A --max-concurrent 0",
        "rotate-ca demo --to-the-end",
        "upgrade -A",
        "upgrade -A --to latest",
        "upgrade -A --to 0.10.0 --image=",
    ] {
        assert!(
            Cli::try_parse_from(format!("raftery {line}").split(' ')).is_err(),
            "{line}"
        );
    }
}
