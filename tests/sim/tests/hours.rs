//! How members are judged, who leads, and what clients feel, in simulated minutes and hours.

use std::time::Duration;

use raftery_sim::hours::{Cluster, Machine, Noise, Rhythm, sound_hour};

const USUAL: Noise = Noise::Syncs(1);
const THROTTLED: Option<Rhythm> = Some(Rhythm(80, 100));

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// Returns a cluster that has run for a while, and its members with the leader first.
fn settled(seed: u64, size: usize, noise: Noise) -> (Cluster, Vec<usize>) {
    let mut cluster = Cluster::new(seed, vec![Machine::default(); size], noise);
    cluster.watch(10);
    let mut members = cluster.running();
    members.rotate_left(cluster.leader());
    (cluster, members)
}

/// Returns a cluster whose member 2 has always been far away.
fn with_distant_member(seed: u64, delay: Duration) -> Cluster {
    let mut machines = vec![Machine::default(); 3];
    machines[2].delay = delay;
    let mut cluster = Cluster::new(seed, machines, USUAL);
    cluster.watch(40);
    cluster
}

#[test]
fn an_hour_without_faults_rewards_all_and_keeps_the_leader() {
    let (mut cluster, members) = settled(1, 3, USUAL);
    cluster.run(Duration::from_secs(600));
    let early = [0, 1, 2].map(|member| cluster.score(member).slow());
    let seen = cluster.watch(3_000);
    assert_eq!((seen.elections, seen.hand_overs), (0, 0));
    assert!(seen.windows > 3_500 && seen.shedding.is_empty());
    assert!(
        seen.penalties(|_| true) * 100 <= seen.windows * 3,
        "{:?}",
        seen.verdicts
    );
    for (member, early) in early.into_iter().enumerate() {
        let late = cluster.score(member).slow();
        assert!(early < late && late > 700, "{early}, then {late}");
        // The last batch may not have reached the followers yet.
        assert!((0..3).all(|at| (cluster.score_at(at, member).slow() - late).abs() <= 1));
    }
    assert!(
        members[1..]
            .iter()
            .all(|it| cluster.election_timeout(*it).unwrap() < ms(250))
    );
}

#[test]
fn hours_of_jitter_or_stalling_links_cost_no_election() {
    for noise in [Noise::Jitter, Noise::Stalls] {
        for seed in 1..=3 {
            let seen = settled(seed, 3, noise).0.watch(3_600);
            let changes = (seen.elections, seen.hand_overs, seen.shedding);
            assert_eq!(
                changes,
                (0, 0, vec![]),
                "{noise:?}, {seed}: {:?}",
                seen.verdicts
            );
        }
    }
}

#[test]
fn packet_loss_that_begins_on_all_links_keeps_the_leader() {
    let transfers = [1, 2, 3, 4].map(|seed| {
        let (mut cluster, _) = settled(seed, 3, USUAL);
        (cluster.call_every, cluster.value_bytes) = (Some(ms(5)), 256);
        cluster.watch(10);
        cluster.noise = Noise::Stalls;
        cluster.watch(40).hand_overs
    });
    assert_eq!(transfers, [0; 4]);
}

#[test]
fn sound_clusters_blame_nobody() {
    // Seed 6 has a leader that is far away. Each other one has found a fault.
    let seeds = [1, 5, 6, 19, 37, 1068, 2000].into_iter();
    let hand_overs: u32 = seeds.map(|seed| sound_hour(seed).unwrap()).sum();
    assert!(hand_overs > 0, "no leader was ever far away");
}

#[test]
fn equally_slow_disks_cost_no_points_and_keep_the_leader() {
    let (mut cluster, _) = settled(4, 3, USUAL);
    cluster.machines.iter_mut().for_each(|it| it.sync = ms(50));
    let seen = cluster.watch(1_800);
    assert_eq!((seen.elections, seen.hand_overs), (0, 0));
    assert!(
        seen.penalties(|_| true) * 100 <= seen.windows * 3,
        "{:?}",
        seen.verdicts
    );
}

#[test]
fn a_leader_whose_disk_alone_is_slow_transfers_leadership_once() {
    for extra in [50, 200, 1_000] {
        let (mut cluster, members) = settled(5, 3, USUAL);
        cluster.machines[members[0]].sync = ms(extra);
        let seen = cluster.watch(15);
        assert_eq!((seen.elections, seen.hand_overs), (1, 1), "{extra} ms");
        assert_eq!(cluster.watch(1_800).elections, 0, "{extra} ms");
        assert_ne!(cluster.leader(), members[0]);
    }
}

#[test]
fn a_slow_leader_transfers_leadership_to_no_damaged_member() {
    for repaired in [1, 2] {
        let (mut cluster, members) = settled(5, 3, USUAL);
        cluster.damaged = members[1..].to_vec();
        cluster.machines[members[0]].sync = ms(50);
        assert_eq!(cluster.watch(60).hand_overs, 0);
        cluster.damaged.retain(|it| *it != members[repaired]);
        assert_eq!(cluster.watch(15).hand_overs, 1);
        assert_eq!(cluster.leader(), members[repaired]);
    }
}

#[test]
fn a_follower_whose_disk_is_slow_loses_points_but_no_clients() {
    let (mut cluster, members) = settled(6, 3, USUAL);
    cluster.machines[members[1]].sync = ms(80);
    let seen = cluster.watch(1_800);
    assert_eq!((seen.elections, seen.shedding), (0, vec![]));
    assert!((0..3).all(|it| (cluster.score(it).slow() < 0) == (it == members[1])));
}

#[test]
fn an_idle_hour_records_every_window_with_few_syncs() {
    let (mut cluster, _) = settled(7, 3, Noise::Steady);
    cluster.call_every = None;
    let seen = cluster.watch(3_600);
    assert!(
        seen.windows > 3_500 && seen.skipped_windows == 0,
        "{seen:?}"
    );
    assert!(seen.syncs < 3 * 400, "{} syncs", seen.syncs);
}

#[test]
fn an_idle_cluster_finds_a_slow_disk() {
    for seed in 0..20 {
        let (mut cluster, members) = settled(seed, 3, Noise::Steady);
        cluster.call_every = None;
        cluster.run(ms(60_000 + seed * 530));
        let slow = seed as usize % 3;
        cluster.machines[slow].sync = ms(50);
        let seen = cluster.watch(25);
        let is_known = (0..3).all(|it| cluster.score(it).is_slow_now() == (it == slow));
        assert!(is_known, "seed {seed}: {:?}", seen.verdicts);
        assert_eq!(
            cluster.leader() == members[0],
            members[0] != slow,
            "seed {seed}"
        );
    }
}

#[test]
fn clients_stop_feeling_any_bad_member_and_come_back() {
    type Fault = fn(&mut Machine);
    let faults: [(&str, Fault); 6] = [
        ("disk", |it| it.sync = ms(200)),
        ("delay", |it| it.delay = ms(80)),
        ("bandwidth", |it| it.bytes_per_second = Some(130e3)),
        ("throttled", |it| it.stops = THROTTLED),
        ("stutter", |it| it.stops = Some(Rhythm(600, 800))),
        ("flapping", |it| it.cuts = Some(Rhythm(2_500, 4_000))),
    ];
    let mut failures = Vec::new();
    for (name, fault) in faults {
        for seed in 0..8 {
            let (size, place) = ([3, 5][seed as usize % 2], seed as usize / 2 % 2);
            let (mut cluster, members) = settled(seed, size, Noise::Steady);
            cluster.value_bytes = 4_000;
            let (before, bad) = (cluster.watch(10 + seed).p99(), members[place]);
            fault(&mut cluster.machines[bad]);
            let first = cluster.watch(30);
            let mut then = cluster.watch(30);
            let p99 = then.p99();
            cluster.machines[bad] = Machine::default();
            let last = cluster.watch(70);
            let mut shedding = [&first, &then, &last]
                .into_iter()
                .flat_map(|it| &it.shedding);
            if p99 > before * 2
                || then.elections + last.elections > 0
                || shedding.any(|it| *it != bad)
                || cluster.sheds(bad)
            {
                failures.push(format!(
                    "{name} at {bad}, place {place} of {size}, seed {seed}: {before:?}, then {p99:?}; {:?} shed, {:?}",
                    first.shedding, first.verdicts
                ));
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn a_distant_member_is_rewarded_and_keeps_its_clients() {
    for delay in [20, 300] {
        let mut cluster = with_distant_member(1, ms(delay));
        let seen = cluster.watch(600);
        assert!(
            cluster.score(2).slow() > 300 && cluster.score(2).can_take_over(),
            "{:?}",
            seen.verdicts
        );
        assert!(seen.shedding.is_empty() && cluster.leader() != 2);
    }
}

#[test]
fn a_joining_member_is_judged_once_it_has_caught_up() {
    let (mut cluster, _) = settled(1, 3, USUAL);
    let sync = ms(200);
    let new = cluster.add_learner(Machine {
        sync,
        ..Machine::default()
    });
    cluster.run(Duration::from_secs(60));
    cluster.start(new);
    let seen = cluster.watch(30);
    assert_eq!(seen.penalties(|it| it == new), 0, "{:?}", seen.verdicts);
    cluster.watch(30);
    assert!(cluster.score(new).is_defective());
}

#[test]
fn a_busy_client_costs_its_member_nothing() {
    for (load, is_blamed) in [(5_000, false), (50, true)] {
        let (mut cluster, members) = settled(1, 3, Noise::Steady);
        let machine = &mut cluster.machines[members[1]];
        (machine.load, machine.stops) = (load, THROTTLED);
        let seen = cluster.watch(120);
        assert_eq!(
            cluster.score(members[1]).is_defective(),
            is_blamed,
            "{:?}",
            seen.verdicts
        );
        assert_eq!(seen.shedding.len(), usize::from(is_blamed));
    }
}

#[test]
fn slowness_that_comes_and_goes_adds_up() {
    for seed in 0..6 {
        let (mut cluster, members) = settled(seed, 3, USUAL);
        let bad = members[seed as usize % 2];
        let machine = &mut cluster.machines[bad];
        (machine.sync, machine.slow_syncs) = (ms(300), Some(Rhythm(600, 5_000)));
        let seen = cluster.watch(240);
        assert!(
            cluster.score(bad).is_defective(),
            "{seed}: {:?}",
            seen.verdicts
        );
        assert_ne!(cluster.leader(), bad);
    }
}

#[test]
fn two_slow_disks_are_both_found_and_neither_leads() {
    for size in [3, 5] {
        let (mut cluster, members) = settled(1, size, USUAL);
        let slow = &members[..2];
        slow.iter()
            .for_each(|it| cluster.machines[*it].sync = ms(200));
        let seen = cluster.watch(60);
        let are_found = (0..size).all(|it| cluster.score(it).is_defective() == slow.contains(&it));
        assert!(are_found, "{:?}", seen.verdicts);
        assert!(!slow.contains(&cluster.leader()) && seen.hand_overs == 1);
    }
}

#[test]
fn each_restart_counts_once_whoever_leads_afterwards() {
    for places in [1..2, 0..1, 0..2, 0..3] {
        let (mut cluster, members) = settled(1, 3, Noise::Steady);
        let killed = &members[places];
        killed.iter().for_each(|it| cluster.kill(*it));
        cluster.watch(20);
        killed.iter().for_each(|it| cluster.start(*it));
        let verdicts = cluster.watch(20).verdicts;
        for member in 0..3 {
            let counted = verdicts.get(&(member, "restarted", -10));
            assert_eq!(
                counted,
                killed.contains(&member).then_some(&1),
                "{verdicts:?}"
            );
        }
    }
}

#[test]
fn a_distant_member_does_not_keep_a_slow_leader() {
    let mut cluster = with_distant_member(1, ms(30));
    let slow = cluster.leader();
    cluster.machines[slow].sync = ms(200);
    assert_eq!(cluster.watch(300).hand_overs, 1);
    assert_eq!(cluster.leader(), 1 - slow);
}

#[test]
fn leadership_goes_to_the_site_with_the_majority() {
    let (mut cluster, members) = settled(1, 5, USUAL);
    for (place, member) in members.iter().enumerate() {
        let machine = &mut cluster.machines[*member];
        (machine.zone, machine.delay) = (Some(u8::from(place < 2)), ms(10));
    }
    assert_eq!(cluster.watch(600).hand_overs, 1);
    assert!(members[2..].contains(&cluster.leader()));
}

#[test]
fn leadership_does_not_circle_if_every_leader_is_slow() {
    for size in [3, 5] {
        let (mut cluster, _) = settled(1, size, USUAL);
        cluster.call_every = Some(ms(500));
        cluster
            .machines
            .iter_mut()
            .for_each(|it| it.stops_as_leader = THROTTLED);
        assert_eq!(cluster.watch(3_500).hand_overs, 1);
    }
}

#[test]
fn a_chosen_leader_stays_until_its_links_get_worse() {
    let mut cluster = with_distant_member(1, ms(20));
    cluster.move_leader(2);
    assert_eq!((cluster.watch(600).hand_overs, cluster.leader()), (0, 2));
    cluster.machines[2].delay = ms(60);
    assert_eq!(cluster.watch(30).hand_overs, 1);
}

#[test]
fn without_placement_a_distant_leader_stays() {
    let (mut cluster, members) = settled(1, 3, USUAL);
    cluster.places_leader = false;
    members.iter().for_each(|it| cluster.kill(*it));
    members.iter().for_each(|it| cluster.start(*it));
    cluster.watch(10);
    let leader = cluster.leader();
    cluster.machines[leader].delay = ms(50);
    assert_eq!(cluster.watch(120).elections, 0);
}

#[test]
fn nobody_sheds_without_a_fit_majority_or_after_one_outage() {
    let (mut cluster, members) = settled(1, 3, USUAL);
    cluster.machines[members[1]].stops = Some(Rhythm(40_000, 1_000_000));
    assert!(cluster.watch(60).shedding.is_empty());
    cluster.kill(members[2]);
    cluster.machines[members[1]].stops = Some(Rhythm(600, 800));
    let seen = cluster.watch(60);
    assert_eq!((seen.shedding, seen.elections), (vec![], 0));
}

/// The election timeout is 200 ms or more.
#[test]
fn a_killed_or_deaf_leader_is_replaced_without_the_timers() {
    let mut split_votes = 0;
    for seed in 0..200 {
        let (mut cluster, members) = settled(seed, [3, 5][seed as usize % 2], Noise::Steady);
        cluster.call_every = Some(ms(2));
        cluster.run(ms(100 + seed));
        let is_deaf = seed >= 150;
        match is_deaf {
            true => cluster.machines[members[0]].is_deaf = true,
            false => cluster.kill(members[0]),
        }
        cluster.run(ms(2));
        cluster.watch(0);
        cluster.run(ms(if is_deaf { 330 } else { 50 }));
        if cluster.seen.puts == 0 {
            assert_eq!(members.len(), 5, "seed {seed}: {:?}", cluster.seen);
            split_votes += 1;
        }
        let seen = cluster.watch(1);
        assert!(seen.elections == 1 && seen.puts > 0, "seed {seed}");
    }
    assert!(split_votes <= 5, "{split_votes}");
}

#[test]
fn false_alarms_of_a_minority_depose_nobody() {
    for size in [3, 5] {
        let (mut cluster, members) = settled(1, size, Noise::Steady);
        for _ in 0..100 {
            for member in &members[1..=size / 2] {
                cluster.raise_false_alarm(*member);
            }
            cluster.run(ms(107));
        }
        assert_eq!(cluster.watch(1).elections, 0);
    }
}
