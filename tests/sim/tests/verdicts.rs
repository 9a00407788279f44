//! Whether the ledger names the member and the cause of ordinary incidents, and blames nobody else.

use std::collections::BTreeSet;
use std::time::Duration;

use raftery_sim::hours::{Cluster, Machine, Noise, Rhythm, Seen};
use raftery_state::ClusterVersion;

/// Runs a story on settled clusters of three and of five. The leader is the first of the members.
fn in_each_cluster(story: impl Fn(&mut Cluster, &[usize])) {
    for seed in 0..8 {
        let size = [3, 5][seed as usize % 2];
        let mut cluster = Cluster::new(seed, vec![Machine::default(); size], Noise::Steady);
        cluster.call_every = Some(Duration::from_millis(200));
        cluster.run(Duration::from_millis(10_000 + seed * 130));
        cluster.watch(0);
        let mut members = cluster.running();
        members.rotate_left(cluster.leader());
        println!("seed {seed}: {members:?}");
        story(&mut cluster, &members);
    }
}

fn named(seen: &Seen, reason: &str) -> BTreeSet<usize> {
    let verdicts = seen.verdicts.keys().filter(|(_, it, _)| *it == reason);
    verdicts.map(|(member, ..)| *member).collect()
}

#[track_caller]
fn assert_verdicts(seen: &Seen, reason: &str, members: &[usize], paying: &[usize]) {
    let penalties = seen.verdicts.keys().filter(|(.., points)| *points < 0);
    let payers = BTreeSet::from_iter(penalties.map(|(member, ..)| *member));
    let set = |members: &[usize]| BTreeSet::from_iter(members.iter().copied());
    let verdicts = &seen.verdicts;
    assert_eq!(
        (named(seen, reason), payers),
        (set(members), set(paying)),
        "{verdicts:?}"
    );
}

#[test]
fn the_member_that_loses_packets_pays_and_does_not_lead() {
    for place in 0..2 {
        in_each_cluster(|cluster, members| {
            let bad = members[place];
            cluster.machines[bad].loss_percent = 20;
            assert_verdicts(&cluster.watch(15), "packet_loss", &[bad], &[bad]);
            assert_verdicts(&cluster.watch(30), "packet_loss", &[bad], &[bad]);
            assert_ne!(cluster.leader(), bad);
        });
    }
}

#[test]
fn nobody_is_named_for_loss_that_all_links_share() {
    for percent in [3, 5] {
        in_each_cluster(|cluster, _| {
            cluster
                .machines
                .iter_mut()
                .for_each(|it| it.loss_percent = percent);
            let seen = cluster.watch(120);
            assert!(
                named(&seen, "packet_loss").is_empty() && seen.hand_overs == 0,
                "{:?}",
                seen.verdicts
            );
        });
    }
}

#[test]
fn a_bad_link_is_recorded_and_costs_neither_end() {
    for place in 0..2 {
        in_each_cluster(|cluster, members| {
            let ends = [members[place], members[2]];
            let machine = &mut cluster.machines[ends[0]];
            (machine.loss_percent, machine.lossy_to) = (20, Some(ends[1]));
            assert_verdicts(&cluster.watch(15), "link_lossy", &ends, &[]);
            cluster.machines[ends[0]].cut_from = Some(ends[1]);
            assert_verdicts(&cluster.watch(10), "link_down", &ends, &[]);
        });
    }
}

#[test]
fn dead_members_are_not_taken_for_bad_links() {
    in_each_cluster(|cluster, members| {
        let dead = &members[1..=members.len() / 2];
        dead.iter().for_each(|it| cluster.kill(*it));
        let seen = cluster.watch(10);
        assert_verdicts(&seen, "unreachable", dead, dead);
        assert_verdicts(&seen, "link_down", &[], dead);
    });
}

#[test]
fn a_rollout_costs_nothing() {
    in_each_cluster(|cluster, members| {
        for member in members.iter().rev() {
            cluster.stop(*member);
            cluster.run(Duration::from_secs(20));
            cluster.start(*member);
            cluster.run(Duration::from_secs(3));
        }
        assert_verdicts(&cluster.watch(10), "planned_restart", members, &[]);
    });
}

#[test]
fn a_long_planned_absence_is_penalised() {
    in_each_cluster(|cluster, members| {
        cluster.stop(members[0]);
        assert_verdicts(&cluster.watch(55), "planned_stop", &members[..1], &[]);
        assert_verdicts(
            &cluster.watch(10),
            "unreachable",
            &members[..1],
            &members[..1],
        );
    });
}

#[test]
fn the_third_quick_restart_is_a_crash_loop() {
    for stop in [Cluster::kill, Cluster::stop] {
        in_each_cluster(|cluster, members| {
            let loops = [(); 3].map(|()| {
                stop(cluster, members[1]);
                cluster.start(members[1]);
                named(&cluster.watch(5), "crash_loop")
            });
            assert_eq!(loops, [[].into(), [].into(), [members[1]].into()]);
        });
    }
}

#[test]
fn a_paused_leader_pays_once() {
    in_each_cluster(|cluster, members| {
        cluster.machines[members[0]].stops = Some(Rhythm(700, 20_000));
        let seen = cluster.watch(20);
        assert_verdicts(&seen, "paused", &members[..1], &members[..1]);
        assert_eq!(
            (seen.elections, seen.penalties(|_| true)),
            (1, 1),
            "{:?}",
            seen.verdicts
        );
    });
}

#[test]
fn a_leader_whose_disk_hangs_pays_for_that() {
    in_each_cluster(|cluster, members| {
        let machine = &mut cluster.machines[members[0]];
        machine.sync = Duration::from_millis(1_200);
        machine.slow_syncs = Some(Rhythm(300, 20_000));
        assert_verdicts(
            &cluster.watch(20),
            "disk_stalled",
            &members[..1],
            &members[..1],
        );
    });
}

#[test]
fn a_starved_member_is_named() {
    for (place, calls) in [(0, None), (1, None), (0, Some(200)), (1, Some(200))] {
        in_each_cluster(|cluster, members| {
            cluster.call_every = calls.map(Duration::from_millis);
            cluster.machines[members[place]].stops = Some(Rhythm(90, 100));
            let seen = cluster.watch(15);
            let starved = members[place];
            let found = (
                named(&seen, "cpu_starved"),
                seen.penalties(|it| it != starved),
            );
            assert_eq!(found, ([starved].into(), 0), "{:?}", seen.verdicts);
        });
    }
}

#[test]
fn a_wrong_clock_is_recorded_rarely_and_costs_nothing() {
    for place in 0..2 {
        in_each_cluster(|cluster, members| {
            cluster.machines[members[place]].clock_ms = -3_600_000;
            let seen = cluster.watch(50);
            assert_verdicts(&seen, "wrong_clock", &members[place..=place], &[]);
            assert_eq!(seen.verdicts[&(members[place], "wrong_clock", 0)], 1);
        });
    }
}

#[test]
fn the_new_reasons_wait_for_their_cluster_version() {
    in_each_cluster(|cluster, members| {
        cluster.version = ClusterVersion::OLDEST_PEER;
        members.iter().for_each(|it| cluster.kill(*it));
        members.iter().for_each(|it| cluster.start(*it));
        cluster.watch(10);
        cluster.machines[members[0]].clock_ms = 9_000;
        cluster.stop(members[1]);
        cluster.start(members[1]);
        cluster.machines[members[2]].loss_percent = 20;
        let seen = cluster.watch(30);
        assert!(
            seen.verdicts.contains_key(&(members[1], "restarted", 0)),
            "{:?}",
            seen.verdicts
        );
        for reason in [
            "wrong_clock",
            "planned_stop",
            "planned_restart",
            "packet_loss",
            "link_lossy",
        ] {
            assert!(named(&seen, reason).is_empty(), "{:?}", seen.verdicts);
        }
    });
}

#[test]
fn followers_on_a_noisy_machine_stay_fit_to_lead() {
    let mut cluster = Cluster::new(1, vec![Machine::default(); 3], Noise::Syncs(10));
    cluster.call_every = None;
    for _ in 0..1_200 {
        cluster.run(Duration::from_secs(1));
        assert!(
            (0..3).all(|it| cluster.score(it).can_take_over()),
            "{:?}",
            cluster.seen.verdicts
        );
    }
}
