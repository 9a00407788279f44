//! A scheduler for machines that have zones and room for several pods.
//!
//! It scores like kube-scheduler with its default weights. The load of the machines, which decides
//! close calls, always favours the worst choice for the cluster.

use std::collections::BTreeSet;

use raftery_plan::{Domain, MemberId, Place, Steering};

use super::pools::selects;
use super::{Model, Power};

/// What each plugin for affinity or spread can give.
const PLUGIN_POINTS: usize = 200;
/// The advantage of an empty machine over a nearly full one.
const LOAD_POINTS: usize = 90;

/// Without it, each machine takes one volume, and the first free machine is chosen.
#[derive(Clone, Debug, Default)]
pub struct Topology {
    /// Machine `n` is in zone `n % zones`. With 0, machines have no zone.
    pub zones: usize,
    /// These machines have room for only one pod. The others take any number.
    pub small: BTreeSet<usize>,
    /// The spec has a required anti-affinity between the pods.
    pub keeps_apart: bool,
    /// Volumes are bound to a zone instead of a machine.
    pub has_zonal_volumes: bool,
}

impl Model {
    /// Returns whether the quorum survives the loss of any one domain of this kind.
    pub fn survives(&self, domain: Domain) -> bool {
        let machines = self.machines_of_voters(None);
        machines.len() >= 3
            && domain.of(&self.place(0)).is_some()
            && self.crowding(domain, &machines) == 0
    }

    /// Returns whether one voter could move to a machine with room, and improve the spread.
    pub(crate) fn could_improve(&self, domain: Domain) -> bool {
        let now = self.crowding(domain, &self.machines_of_voters(None));
        let mut free = self.offered_machines().filter(|it| self.has_room(*it));
        free.any(|machine| {
            self.voters().any(|id| {
                let moved = [self.machines_of_voters(Some(id)), vec![machine]].concat();
                self.crowding(domain, &moved) < now
            })
        })
    }

    /// Returns whether the others survive the loss of any one domain once this voter has left.
    pub(crate) fn survives_without(&self, domain: Domain, id: MemberId) -> bool {
        self.crowding(domain, &self.machines_of_voters(Some(id))) == 0
    }

    /// Returns whether the voters survive the loss of any one domain together with this learner, and
    /// with some of the blank nodes that run.
    pub(crate) fn can_survive_with(&self, domain: Domain, learner: MemberId) -> bool {
        let own = self.claims[&self.raft.members[&learner].ordinal].machine;
        let blank = (self.claims.iter())
            .filter(|(at, claim)| self.is_serving(**at) && claim.identity.is_none());
        let blank = Vec::from_iter(blank.filter_map(|(_, claim)| claim.machine));
        (0..1_usize << blank.len()).any(|bits| {
            let mut machines = self.machines_of_voters(None);
            let chosen = (0..blank.len()).filter(|at| (bits >> at) & 1 == 1);
            machines.extend(own.into_iter().chain(chosen.map(|at| blank[at])));
            self.crowding(domain, &machines) == 0
        })
    }

    pub(super) fn place(&self, machine: usize) -> Place {
        Place {
            node: format!("n{machine}"),
            zone: self.zone(machine).map(|zone| format!("z{zone}")),
        }
    }

    /// Returns whether a machine would take a new pod with the template of the spec.
    pub(super) fn is_schedulable(&self, machine: usize) -> bool {
        let it = &self.machines[machine];
        let tolerates = || self.policies.mutate(&self.spec.template).tolerates_taints;
        it.power == Power::Up && !it.cordoned && (!it.is_tainted || tolerates())
    }

    /// A pod keeps the tolerations with which it was admitted.
    pub(super) fn takes_pod(&self, machine: usize, ordinal: u32) -> bool {
        self.is_schedulable(machine)
            && (!self.machines[machine].is_tainted || self.pods[&ordinal].admitted.tolerates_taints)
    }

    /// Returns whether a volume that was last used on `home` can be attached to `machine`.
    pub(super) fn can_attach(&self, home: usize, machine: usize) -> bool {
        let is_zonal = (self.topology.as_ref()).is_some_and(|it| it.has_zonal_volumes);
        home == machine || (is_zonal && self.zone(home) == self.zone(machine))
    }

    pub(super) fn choose_machine(&self, ordinal: u32) -> Option<usize> {
        let home = self.claims[&ordinal].machine;
        let fits = |it: &usize| {
            self.has_room(*it)
                && self.takes_pod(*it, ordinal)
                && selects(&self.pods[&ordinal].object.template, *it)
                && home.is_none_or(|home| self.can_attach(home, *it))
        };
        let feasible = (0..self.machines.len()).filter(fits);
        let steering = self.pods[&ordinal].steering.clone().unwrap_or_default();
        let repulsions = feasible
            .clone()
            .map(|it| self.repulsion(ordinal, &steering, it));
        let (least, most) = (repulsions.clone().min()?, repulsions.max()?);
        let in_zone = |machine| self.pods_near(machine, Domain::Zone).count();
        let fullest = feasible.clone().map(in_zone).max()?;
        let harm = |machine| {
            Domain::ALL.map(|domain| {
                let near = self.pods_near(machine, domain);
                near.filter(|it| *it < self.spec.replicas).count()
            })
        };
        let mildest = feasible.clone().map(harm).min()?;
        feasible.max_by_key(|&it| {
            let apart = most - self.repulsion(ordinal, &steering, it);
            let is_full =
                (self.place(it).zone).is_some_and(|it| steering.avoided_zones.contains(&it));
            let points = PLUGIN_POINTS * apart / (most - least).max(1)
                + PLUGIN_POINTS * (fullest - in_zone(it)) / fullest.max(1)
                + PLUGIN_POINTS * usize::from(!is_full)
                + LOAD_POINTS * usize::from(harm(it) > mildest);
            (points, harm(it), std::cmp::Reverse(it))
        })
    }

    /// Counts the terms of preferred anti-affinity against a machine. Those of other pods count too,
    /// but their steering exempts a steered pod.
    fn repulsion(&self, ordinal: u32, steering: &Steering, machine: usize) -> usize {
        let terms = |domain, it: &Steering, pod: u32| match domain {
            Domain::Node => {
                1 + usize::from(it.staying.contains(&pod))
                    + 2 * usize::from(it.on_full_nodes.contains(&pod))
            }
            Domain::Zone => usize::from(!it.avoided_zones.is_empty() && it.staying.contains(&pod)),
        };
        let mut sum = 0;
        for domain in Domain::ALL {
            for other in self.pods_near(machine, domain) {
                let theirs = self.pods[&other].steering.clone();
                let theirs = theirs
                    .filter(|_| self.pods[&ordinal].steering.is_none())
                    .unwrap_or_default();
                sum += terms(domain, steering, other) + terms(domain, &theirs, ordinal);
            }
        }
        sum
    }

    pub(super) fn takes_one_pod(&self, machine: usize) -> bool {
        (self.topology.iter()).all(|it| it.keeps_apart || it.small.contains(&machine))
    }

    fn has_room(&self, machine: usize) -> bool {
        let is_used = || self.pods_near(machine, Domain::Node).next().is_some();
        self.is_schedulable(machine) && !(self.takes_one_pod(machine) && is_used())
    }

    fn pods_near(&self, machine: usize, domain: Domain) -> impl Iterator<Item = u32> {
        let pods = self.pods.iter();
        pods.filter_map(move |(at, pod)| self.shares(domain, machine, pod.machine?).then_some(*at))
    }

    /// Counts the voters beyond those that the quorum can lose with their domain.
    fn crowding(&self, domain: Domain, machines: &[usize]) -> usize {
        let spare = (machines.len() - (machines.len() / 2 + 1)).max(1);
        let is_beyond = |at: &usize| {
            let earlier = machines[..*at].iter();
            earlier
                .filter(|it| self.shares(domain, **it, machines[*at]))
                .count()
                >= spare
        };
        (0..machines.len()).filter(is_beyond).count()
    }

    fn machines_of_voters(&self, except: Option<MemberId>) -> Vec<usize> {
        (self.voters().filter(|id| Some(*id) != except))
            .filter_map(|id| self.claims.get(&self.raft.members[&id].ordinal)?.machine)
            .collect()
    }

    fn shares(&self, domain: Domain, one: usize, other: usize) -> bool {
        match domain {
            Domain::Node => one == other,
            Domain::Zone => self.zone(one).is_some() && self.zone(one) == self.zone(other),
        }
    }

    fn zone(&self, machine: usize) -> Option<usize> {
        machine.checked_rem(self.topology.as_ref()?.zones)
    }
}
