//! Members that erase their own data for a restore in place, and the rules for erasing any.

use raftery_plan::restore::Phase;
use raftery_plan::{Container, Plan, volume_for};

use super::{Model, Power};

impl Model {
    /// Returns whether a volume has the data of a cluster that a restore has replaced.
    pub fn has_old_data(&self, ordinal: u32) -> bool {
        let identity = self.claims.get(&ordinal).and_then(|claim| claim.identity);
        identity.is_some_and(|(cluster, _)| self.restores.old_clusters.contains(&cluster))
    }

    /// A node carries out the order of its pod at each start.
    pub(super) fn reset_disks(&mut self) {
        for ordinal in Vec::from_iter(self.pods.keys().copied()) {
            let (pod, Some(claim)) = (&self.pods[&ordinal], self.claims.get(&ordinal)) else {
                continue;
            };
            let is_named = pod.reset.iter().any(|order| match claim.identity {
                Some((cluster, _)) => order.cluster_ids.contains(&cluster),
                None => order.incarnations.contains(&claim.incarnation),
            });
            let runs = !matches!(
                pod.object.container,
                Container::Creating | Container::Waiting(..)
            ) && pod
                .machine
                .is_some_and(|it| self.machines[it].power == Power::Up);
            if is_named && runs {
                self.require(
                    (claim.identity).is_none_or(|(id, _)| Some(id) != self.raft.cluster_id),
                    "a member only erases data that a restore has given up",
                );
                self.empty_disk(ordinal);
            } else if self.is_serving(ordinal) && !pod.is_fenced && !pod.object.terminating {
                self.require(
                    !self.has_old_data(ordinal),
                    "no member serves data from before a restore",
                );
            }
        }
    }

    /// Checks the plan that gives up the old data.
    pub(super) fn check_majority(&self, plan: &Plan) {
        if self.restore_phase() == Some(Phase::Replacing) || self.is_replacing() {
            return;
        }
        let is_usable = |index: usize| {
            self.machines[index].power == Power::Up && !self.machines[index].cordoned
        };
        let (kept, deleted): (Vec<u32>, Vec<u32>) = self.claims.keys().partition(|at| {
            let uid = &self.claims[*at].object.version.uid;
            plan.notes.reset.iter().any(|it| it.claims.contains(uid))
        });
        let taken = Vec::from_iter(kept.iter().filter_map(|at| self.claims[at].machine));
        let runs = |at: u32| {
            let machine = self.claims[&at].machine;
            machine.is_some_and(|it| self.machines[it].power == Power::Up) && !self.is_cordoned(at)
        };
        let running = kept.iter().map(|at| u32::from(runs(*at))).sum();
        let lacking = (self.spec.replicas / 2 + 1).saturating_sub(running);
        let free = (0..self.machines.len()).filter(|it| is_usable(*it) && !taken.contains(it));
        // The new members of a cluster that is down may wait for machines, like its old members.
        let is_given_up = plan.notes.restore.iter().any(|it| it.undo.is_none());
        let has_large = (0..self.machines.len()).any(|it| is_usable(it) && !self.takes_one_pod(it));
        let has_places = has_large || free.count() >= lacking as usize || is_given_up;
        self.require(
            lacking == 0 || (has_places && self.could_provide(&deleted, lacking, volume_for(1000))),
            "no data is erased unless a majority could run at that time",
        );
    }
}
