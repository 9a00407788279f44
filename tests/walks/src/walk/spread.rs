//! Walks on few machines in zones. Those with an even seed run one maintenance after another, and
//! check the spread after each. The others have all the usual faults.

use std::collections::BTreeSet;

use raftery_plan::{Domain, Plan, PlanState, Step};

use super::Walk;
use crate::model::{Power, Topology, printed};

/// Seeds from here upward have zones and an unkind scheduler.
pub const FIRST_ZONED_SEED: u64 = 2_000_000_000;
const MAINTENANCES: u32 = 6;
const STEPS_OF_MAINTENANCE: u32 = 80;
/// Longer than any pause between two attempts to move a member.
const THREE_DAYS: u64 = 3 * 24 * 3600;

impl Walk<'_> {
    pub(super) fn draw_topology(&mut self) {
        let rng = &mut self.rng;
        let small = [0, 0, 3][rng.usize(..3)];
        self.model.topology = Some(Topology {
            zones: [0, 2, 3, 3, 4][rng.usize(..5)],
            small: (0..40).filter(|_| rng.u8(..6) < small).collect(),
            keeps_apart: rng.u8(..4) == 0,
            has_zonal_volumes: false,
        });
    }

    /// A person follows the advice for two pods whose volumes are on a machine with room for one pod.
    pub(super) fn resolve_shared_node(&mut self, plan: &Plan) {
        let advice = plan.stalled.and(plan.advice.as_deref()).unwrap_or_default();
        if advice.contains("node of another voter")
            && let Some(replace) = printed(plan, "raftery replace")
        {
            self.model.execute(replace);
        } else if let Some((_, rest)) = advice.split_once("has room for only one of them")
            && let Some(delete) = rest.split('`').nth(1)
        {
            self.model.execute(delete);
        }
    }

    pub(super) fn maintain_machines(&mut self) {
        let (model, rng) = (&mut self.model, &mut self.rng);
        (model.spec.awaits_import, model.spec.leaves_cordoned_nodes) = (false, rng.bool());
        model.spec.replicas = [3, 3, 5][rng.usize(..3)];
        model.machines.clear();
        model.add_machines(model.spec.replicas as usize + rng.usize(..3));
        model.topology.get_or_insert_default().has_zonal_volumes = rng.u8(..3) == 0;
        self.log(format_args!("{:?}", self.model.topology));
        let mut survived = BTreeSet::new();
        self.come_to_rest(&mut survived);
        for _ in 0..MAINTENANCES {
            let successor = self.begin_maintenance();
            self.finish_maintenance(successor, &mut survived);
        }
        let has_local_volumes = self.model.topology.iter().all(|it| !it.has_zonal_volumes);
        if has_local_volumes && self.rng.u8(..3) == 0 {
            let (first, replicas) = (self.model.machines.len(), self.model.spec.replicas);
            self.model.add_machines(replicas as usize + 2);
            self.model.set_template(&format!("pool-{first}"));
            self.finish_maintenance(None, &mut survived);
            let model = &self.model;
            let stays = |id| model.is_outside_pool(model.raft.members[&id].ordinal);
            model.require(!model.voters().any(stays), "all voters reach the new pool");
            self.count("PoolChanged");
        }
    }

    fn finish_maintenance(&mut self, successor: Option<usize>, survived: &mut BTreeSet<Domain>) {
        let returns_at = self.rng.u32(..STEPS_OF_MAINTENANCE);
        for step in 0..STEPS_OF_MAINTENANCE {
            if let Some(machine) = successor.filter(|_| step == returns_at) {
                self.model.set_power(machine, Power::Up);
            }
            self.check_membership(survived);
            self.reconcile();
        }
        self.late.clear();
        self.history.clear();
        (self.model.machines.iter_mut()).for_each(|it| it.cordoned = false);
        self.come_to_rest(survived);
    }

    /// Returns the machine that will come up in place of another one.
    fn begin_maintenance(&mut self) -> Option<usize> {
        let voters = Vec::from_iter(self.model.voters());
        let id = voters[self.rng.usize(..voters.len())];
        let (ordinal, kind) = (self.model.raft.members[&id].ordinal, self.rng.u8(..7));
        self.log(format_args!("maintenance {kind} at ordinal {ordinal}"));
        let model = &mut self.model;
        let old = model.claims[&ordinal].machine?;
        match kind {
            0 | 1 if model.survives(Domain::Node) => {
                // The numbers between belong to other zones.
                let (zones, first) = (model.topology.as_ref()?.zones.max(1), model.machines.len());
                let new = (first..first + zones).find(|it| it % zones == old % zones)?;
                model.add_machines(new + 1 - first);
                (model.machines[first..].iter_mut()).for_each(|it| it.power = Power::Deleted);
                model.set_power(old, Power::Deleted);
                return Some(new);
            }
            2 => drop(model.drain(ordinal)),
            3 => model.edit(|spec| spec.replace = Some(id)),
            4 => model.empty_disk(ordinal),
            5 => model.edit(|spec| spec.replicas = 8 - spec.replicas),
            _ => model.set_template(&format!("u{}", model.spec.generation)),
        }
        None
    }

    fn come_to_rest(&mut self, survived: &mut BTreeSet<Domain>) {
        let mut calm_days = 0;
        for _ in 0..super::STEPS_TO_SETTLE * 2 {
            self.check_membership(survived);
            let plan = self.model.turn();
            self.record(&plan);
            self.model.pass(1);
            let model = &mut self.model;
            // A voter that is drained during a change of the pool may fail it. A person tries again.
            if plan.notes.failed_rollout.is_some() && model.spec.template.starts_with("pool-") {
                model.set_template(&format!("{}-again", model.spec.template));
            }
            let lacks_room = ["Unschedulable", "would weaken the spread"]
                .iter()
                .any(|it| plan.summary.contains(*it));
            if plan.stalled.is_some() && lacks_room {
                let lacks_member = model.voters().filter(|id| model.is_live(*id)).count()
                    < model.spec.replicas as usize
                    || model
                        .voters()
                        .any(|id| !model.is_live(id) || model.spec.replace == Some(id));
                if lacks_member && self.rng.u8(..30) == 0 {
                    model.add_machines(1);
                }
            }
            if plan.state != PlanState::Steady {
                continue;
            }
            if survived.iter().all(|it| !model.could_improve(*it)) {
                survived.extend(Domain::ALL.into_iter().filter(|it| model.survives(*it)));
                let is_waiting = plan.summary.contains("stays a voter");
                self.count(if is_waiting {
                    "TemporaryMemberStays"
                } else {
                    "Maintained"
                });
                return self.count(if calm_days > 0 {
                    "Rebalanced"
                } else {
                    "SpreadAtOnce"
                });
            }
            model.require(
                calm_days < 30,
                "the spread never ends worse where there is room",
            );
            model.pass(THREE_DAYS);
            calm_days += 3;
        }
        (self.model).require(false, "a cluster whose voters can all run comes to rest");
    }

    fn check_membership(&self, survived: &BTreeSet<Domain>) {
        let plan = self.model.plan();
        self.check_promotion(&plan);
        self.check_removal(&plan, survived);
    }

    /// Three domains are enough for each size that these walks ask for.
    fn check_promotion(&self, plan: &Plan) {
        let model = &self.model;
        let Some(Step::Promote { id, .. }) = plan.step else {
            return;
        };
        let grows = plan.notes.founded
            && model.voters().count() < model.spec.replicas as usize
            && model.voters().all(|it| model.is_live(it));
        for domain in Domain::ALL
            .into_iter()
            .filter(|it| grows && model.survives(*it))
        {
            model.require(
                model.can_survive_with(domain, id),
                "a scale-up never depends on a member that may not come",
            );
        }
    }

    /// Room may be gone when it is needed again, so the spread must not depend on a later move.
    fn check_removal(&self, plan: &Plan, survived: &BTreeSet<Domain>) {
        let model = &self.model;
        let Some(Step::Remove { id, .. }) = plan.step else {
            return;
        };
        let is_free_choice = model.voters().count() == model.spec.replicas as usize + 1
            && model.voters().any(|it| it == id)
            && model.voters().all(|it| model.is_live(it))
            && plan
                .notes
                .members
                .iter()
                .all(|it| it.replacing_since.is_none());
        for &domain in survived.iter().filter(|_| is_free_choice) {
            model.require(
                model.survives_without(domain, id)
                    || !model.voters().any(|it| model.survives_without(domain, it)),
                "a voter that the spread needs is not removed",
            );
        }
    }
}
