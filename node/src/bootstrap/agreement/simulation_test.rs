//! Runs the agreement and its codec under crashes, lost, late and repeated answers, partitions and
//! wiped disks. A model of the replicated log binds latecomers.
//!
//! `SEED=n` repeats one run, and `RAFTERY_SOAK=1` makes many more.

use std::collections::BTreeMap;

use fastrand::Rng;
use raftery_proto::peer::GetBootstrapInfoResponse as Response;

use super::*;
use crate::bootstrap::beginning::Beginning;
use crate::bootstrap::codec;

const SIZE_MAX: usize = 5;
const FAULT_STEPS_MAX: usize = 600;
/// Rounds of faultless answers, half a second apart, after which the nodes count as stuck.
const CALM_ROUNDS: usize = 60;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Scenario {
    IntactDisks,
    WipedDisks,
    /// Once all nodes are members, a minority loses its disks.
    WipedMinority,
    /// The first node awaits an import, until it is restarted without that flag.
    AwaitedImport,
}

#[derive(Debug)]
struct Node {
    incarnation: u64,
    stance: Stance,
    /// The cluster of the log on the disk.
    log: Option<u64>,
    /// It only answers, because no other node has its plan.
    awaits_import: bool,
    process: Option<Process>,
    /// Nodes talk only if they are on the same side.
    side: bool,
}

#[derive(Debug)]
struct Process {
    agreement: Agreement,
    /// Answers on their way to this process, each with the place of its sender.
    in_flight: Vec<(usize, Option<Response>)>,
    /// The last answer of the first node was that it awaits an import.
    knows_of_import: bool,
}

struct World {
    rng: Rng,
    now: Duration,
    plan: Plan,
    fingerprint: u64,
    nodes: Vec<Node>,
    has_faults: bool,
    /// For each cluster, its founders, and the disks that its log has bound to places.
    clusters: BTreeMap<u64, (Founders, Founders)>,
    /// The disk that has written a log, for each cluster and member ID.
    disks: BTreeMap<(u64, u64), u64>,
    proposals: BTreeMap<Ballot, Founders>,
}

impl World {
    fn new(seed: u64, size: usize) -> Self {
        let plan = Plan::of_size("t", size);
        let mut world = Self {
            rng: Rng::with_seed(seed),
            now: Duration::ZERO,
            fingerprint: plan.fingerprint(),
            plan,
            nodes: Vec::new(),
            has_faults: true,
            clusters: BTreeMap::new(),
            disks: BTreeMap::new(),
            proposals: BTreeMap::new(),
        };
        for _ in 0..size {
            let node = world.blank_node();
            world.nodes.push(node);
        }
        world
    }

    fn blank_node(&mut self) -> Node {
        Node {
            incarnation: self.rng.u64(1..),
            stance: Stance::Voting(Vote::default()),
            log: None,
            awaits_import: false,
            process: None,
            side: false,
        }
    }

    fn places(&self) -> std::ops::Range<usize> {
        0..self.plan.size()
    }

    fn run_with_faults(&mut self, wipeable: &[usize]) {
        self.has_faults = true;
        // Runs differ in how well messages get through, so that ballots end at every stage.
        let messages = self.rng.u32(10..80);
        for _ in 0..self.rng.usize(..FAULT_STEPS_MAX) {
            let (at, peer) = (self.rng.usize(self.places()), self.rng.usize(self.places()));
            match self.rng.u32(..12 + messages) {
                0 => self.nodes[at].process = None,
                1..=4 => self.start(at),
                5 => self.nodes[at].side = self.rng.u8(..3) == 0,
                6..=9 => self.now += Duration::from_millis(self.rng.u64(..3_000)),
                10 if wipeable.contains(&at) => self.nodes[at] = self.blank_node(),
                _ => {
                    self.ask(at, peer);
                    self.deliver_any(at);
                }
            }
        }
    }

    /// Lets these nodes talk without faults. The others are down.
    fn run_calmly(&mut self, up: &[usize]) {
        self.has_faults = false;
        for at in self.places() {
            self.nodes[at].side = false;
            if !up.contains(&at) {
                self.nodes[at].process = None;
            }
        }
        for _ in 0..CALM_ROUNDS {
            self.now += Duration::from_millis(500);
            for &at in up {
                self.start(at);
            }
            let mut pairs: Vec<_> = (up.iter())
                .flat_map(|at| self.places().map(|peer| (*at, peer)))
                .collect();
            self.rng.shuffle(&mut pairs);
            for (at, peer) in pairs {
                self.ask(at, peer);
                while self.deliver_any(at) {}
            }
            if up.iter().all(|at| self.nodes[*at].log.is_some()) {
                return;
            }
        }
    }

    fn start(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        if node.process.is_none() {
            let (plan, stance) = (self.plan.clone(), node.stance.clone());
            node.process = Some(Process {
                agreement: Agreement::new(self.now, plan, at, node.incarnation, stance),
                in_flight: Vec::new(),
                knows_of_import: false,
            });
            self.save_and_found(at);
        }
    }

    fn reaches(&self, at: usize, peer: usize) -> bool {
        self.nodes[peer].process.is_some() && self.nodes[at].side == self.nodes[peer].side
    }

    fn is_blank_and_up(&self, at: usize) -> bool {
        let node = &self.nodes[at];
        node.process.is_some() && node.log.is_none() && !node.awaits_import
    }

    fn happens(&mut self, one_in: u8) -> bool {
        self.has_faults && self.rng.u8(..one_in) == 0
    }

    /// Crashes the node by chance. Returns true if it is still up.
    fn survives(&mut self, at: usize) -> bool {
        if self.happens(12) {
            self.nodes[at].process = None;
        }
        self.nodes[at].process.is_some()
    }

    fn ask(&mut self, at: usize, peer: usize) {
        if at != peer && self.is_blank_and_up(at) {
            let is_answered = self.reaches(at, peer) && !self.happens(15);
            let response = is_answered.then(|| self.response(at, peer));
            let process = self.nodes[at].process.as_mut().unwrap();
            process.in_flight.push((peer, response));
        }
    }

    /// The rules of `BootstrapInfo::answer`.
    fn response(&mut self, at: usize, peer: usize) -> Response {
        let is_behind = self.happens(4);
        let node = &self.nodes[peer];
        let bound = node.log.and_then(|cluster| self.clusters[&cluster].1.0[at]);
        let founding = codec::encode(self.fingerprint, peer, &node.stance);
        Response {
            token: match node.awaits_import {
                true => Beginning::AwaitsImport.token(&self.plan.token),
                false => self.plan.token.clone(),
            },
            incarnation: node.incarnation,
            cluster_id: node.log.unwrap_or(0),
            caller_incarnation: bound.filter(|_| !is_behind).unwrap_or(0),
            founding: Some(founding),
            members: Vec::new(),
        }
    }

    /// Delivers one of the answers in flight. Returns false if there is none.
    fn deliver_any(&mut self, at: usize) -> bool {
        let (is_late, is_repeated) = (self.happens(8), self.happens(20));
        if is_late || !self.is_blank_and_up(at) {
            return false;
        }
        let node = &mut self.nodes[at];
        let process = node.process.as_mut().unwrap();
        let Some(newest) = process.in_flight.len().checked_sub(1) else {
            return false;
        };
        let index = if self.rng.u8(..8) == 0 {
            self.rng.usize(..=newest)
        } else {
            newest
        };
        let (peer, response) = process.in_flight[index].clone();
        if !is_repeated {
            process.in_flight.remove(index);
        }
        if let Some(response) = response.as_ref().filter(|_| peer == 0) {
            process.knows_of_import = response.token != self.plan.token;
        }
        let answer = response.map_or(Answer::None, |r| {
            codec::decode(&self.plan, peer, r).unwrap_or_else(|mismatch| {
                assert!(process.knows_of_import, "{mismatch}");
                mismatch.answer()
            })
        });
        let before = process.agreement.stance().clone();
        let next = process.agreement.on_answer(self.now, peer, answer);
        // It may still follow a cluster that others have founded.
        if let (true, after @ Stance::Voting(_)) =
            (process.knows_of_import, process.agreement.stance())
        {
            assert_eq!(*after, before, "a vote for an empty cluster");
        }
        self.save_and_found(at);
        match next {
            Next::AskAgain => {}
            Next::Join => self.join(at, peer),
            Next::GiveUp { .. } => self.nodes[at].process = None,
        }
        true
    }

    fn save_and_found(&mut self, at: usize) {
        if !self.is_blank_and_up(at) {
            return;
        }
        let process = self.nodes[at].process.as_ref().unwrap();
        let stance = process.agreement.stance().clone();
        if stance != self.nodes[at].stance {
            if !self.survives(at) {
                return;
            }
            self.check_stance(at, &stance);
            self.nodes[at].stance = stance.clone();
            self.survives(at);
        }
        if let Stance::Founds(founders) = stance {
            let cluster = self.add_cluster(&founders);
            self.write_log(at, cluster);
        }
    }

    fn check_stance(&mut self, at: usize, new: &Stance) {
        match (&self.nodes[at].stance, new) {
            (Stance::Voting(old), Stance::Voting(new)) => {
                assert!(new.promised >= old.promised);
                if let Some(Proposal { ballot, founders }) = new.accepted.clone() {
                    assert!(new.accepted == old.accepted || ballot >= old.promised);
                    let first = self.proposals.entry(ballot).or_insert(founders.clone());
                    assert_eq!(*first, founders, "two proposals in one ballot");
                }
            }
            (Stance::Voting(_), Stance::Founds(_) | Stance::Reached(_)) => {}
            (Stance::Reached(reached), Stance::Founds(founders)) => {
                assert_eq!(*reached, self.plan.cluster_id(founders));
            }
            (old, new) => panic!("{old:?} became {new:?}"),
        }
    }

    fn add_cluster(&mut self, founders: &Founders) -> u64 {
        assert!(self.plan.allows(founders));
        let cluster = self.plan.cluster_id(founders);
        let entry = self.clusters.entry(cluster);
        entry.or_insert_with(|| (founders.clone(), founders.clone()));
        cluster
    }

    /// Binds a disk as the log does: with a quorum, and once.
    fn join(&mut self, at: usize, peer: usize) {
        let Some(cluster) = self.nodes[peer].log.filter(|_| self.reaches(at, peer)) else {
            return;
        };
        let takes_part = |m: &usize| self.nodes[*m].log == Some(cluster) && self.reaches(peer, *m);
        if self.is_blank_and_up(at)
            && self.places().filter(takes_part).count() >= self.plan.majority()
        {
            let own = self.nodes[at].incarnation;
            let (_, bound) = self.clusters.get_mut(&cluster).unwrap();
            if *bound.0[at].get_or_insert(own) == own && !self.happens(4) {
                self.write_log(at, cluster);
            }
        }
    }

    fn write_log(&mut self, at: usize, cluster: u64) {
        if self.survives(at) {
            let member = self.plan.identity(&self.clusters[&cluster].0, at).member_id;
            let own = self.nodes[at].incarnation;
            let first = *self.disks.entry((cluster, member.0)).or_insert(own);
            assert_eq!(first, own, "two disks for member {member}");
            self.nodes[at].log = Some(cluster);
        }
    }

    /// A majority that can talk becomes members, unless the cluster may have been founded with a node that
    /// is down. Then a quorum needs that node.
    fn check_majority(&mut self) {
        let mut up: Vec<_> = self.places().collect();
        self.rng.shuffle(&mut up);
        up.truncate(self.plan.majority());
        self.run_calmly(&up);
        let needs_others = |founders: &Founders| up.iter().any(|at| founders.0[*at].is_none());
        let is_excused = self.clusters.values().any(|(first, _)| needs_others(first));
        let are_members = up.iter().all(|at| self.nodes[*at].log.is_some());
        assert!(are_members || is_excused, "{up:?}: {:#?}", self.nodes);
    }

    fn check_all_become_members(&mut self) {
        self.run_calmly(&Vec::from_iter(self.places()));
        assert_eq!(self.clusters.len(), 1);
        let (cluster, _) = self.clusters.first_key_value().unwrap();
        let is_member = |node: &Node| node.log == Some(*cluster);
        assert!(self.nodes.iter().all(is_member), "{:#?}", self.nodes);
    }
}

/// Returns the number of clusters, and whether the first has latecomers.
fn simulate(seed: u64, size: usize, scenario: Scenario) -> (usize, bool) {
    let mut world = World::new(seed, size);
    let all: Vec<_> = world.places().collect();
    match scenario {
        Scenario::IntactDisks => {
            world.run_with_faults(&[]);
            world.check_majority();
            world.check_all_become_members();
        }
        Scenario::WipedDisks => {
            world.run_with_faults(&all);
            world.run_calmly(&all);
            // Disks that have reached a cluster wait for it, even if all its members were wiped since.
            let is_voting = |node: &&Node| matches!(node.stance, Stance::Voting(_));
            let could_found = world.nodes.iter().filter(is_voting).count() >= world.plan.majority();
            let has_member = world.nodes.iter().any(|node| node.log.is_some());
            assert!(has_member || !could_found, "{:#?}", world.nodes);
        }
        Scenario::WipedMinority => {
            world.check_all_become_members();
            world.run_with_faults(&all[world.plan.majority()..]);
            world.run_calmly(&all);
            assert_eq!(world.clusters.len(), 1);
        }
        Scenario::AwaitedImport => {
            world.nodes[0].awaits_import = true;
            world.run_calmly(&all);
            world.run_calmly(&all[1..]);
            assert!(world.clusters.is_empty(), "{:#?}", world.nodes);
            // Nodes that restart and can't reach the first one may found the cluster.
            world.run_with_faults(&[]);
            (world.nodes[0].awaits_import, world.nodes[0].process) = (false, None);
            world.check_all_become_members();
        }
    }
    let first = world.clusters.values().next();
    let has_latecomers = first.is_some_and(|(founders, _)| founders.0.contains(&None));
    (world.clusters.len(), has_latecomers)
}

/// Runs all sizes with many seeds. Checks that enough runs were `interesting`.
fn simulate_many(scenario: Scenario, runs: u64, interesting: fn((usize, bool)) -> bool) {
    let is_soak = std::env::var_os("RAFTERY_SOAK").is_some_and(|value| value == "1");
    let seeds = match std::env::var("SEED").map(|seed| seed.parse().unwrap()) {
        Ok(seed) => seed..seed + 1,
        Err(_) => 0..if is_soak { 20 * runs } else { runs },
    };
    let mut count = 0;
    for seed in seeds.clone() {
        for size in 1..=SIZE_MAX {
            let result = std::panic::catch_unwind(|| simulate(seed, size, scenario));
            let result = result.unwrap_or_else(|_| panic!("SEED={seed}, {size} nodes"));
            count += u64::from(interesting(result));
        }
    }
    assert!(count >= (seeds.end - seeds.start) / 50, "{count} runs");
}

#[test]
fn intact_disks_found_exactly_one_cluster() {
    simulate_many(Scenario::IntactDisks, 2_000, |(_, latecomers)| latecomers);
}

#[test]
fn wiped_disks_never_share_a_member_id() {
    simulate_many(Scenario::WipedDisks, 400, |(clusters, _)| clusters > 1);
}

#[test]
fn nodes_that_know_of_an_import_found_no_empty_cluster() {
    simulate_many(Scenario::AwaitedImport, 100, |(_, latecomers)| latecomers);
}

#[test]
fn a_wiped_minority_founds_nothing() {
    simulate_many(Scenario::WipedMinority, 100, |_| true);
}
