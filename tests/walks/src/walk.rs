//! Random walks: faults and edits at any moment, with an operator whose caches are stale and whose
//! writes are lost, late or repeated.
//!
//! When no new faults come, the cluster must match its spec or report an obstacle. When the faults
//! that people can repair are repaired, it must match its spec unless a majority of disks is gone.

mod admission;
mod advice;
mod divergence;
mod faults;
mod fleet;
mod people;
mod restorer;
mod scarce;
mod spread;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use raftery_plan::{
    ACCEPT_SPREAD_ANNOTATION, ClusterView, FailSlow, Observed, Obstacle, Plan, PlanState,
};

use crate::model::{Model, printed};
pub use admission::FIRST_ADMISSION_SEED;
use divergence::Divergence;
use fleet::Fleet;
use people::Person;
use restorer::Restorer;
pub use scarce::FIRST_SCARCE_SEED;
pub use spread::FIRST_ZONED_SEED;

const STEPS_WITH_FAULTS: u32 = 500;
/// The cluster must come to rest within this many steps.
const STEPS_TO_SETTLE: u32 = 1500;
/// A cache is at most this many steps behind.
const CACHE_LAG_MAX: usize = 4;

/// How often something happened in walks: `steps`, each kind of step, and each obstacle.
pub type Counts = BTreeMap<String, u64>;

/// Runs one walk. With `trace`, prints what happens.
///
/// # Panics
/// If the operator breaks a rule.
pub fn walk(seed: u64, trace: bool, counts: &mut Counts) {
    let mut rng = fastrand::Rng::with_seed(seed);
    let mut model = Model::new([1, 2, 3, 3, 3, 4, 5, 5, 7][rng.usize(..9)]);
    model.pull_time = Duration::from_secs([0, 1, 3, 40][rng.usize(..4)]);
    model.start_time = Duration::from_secs([0, 1, 3, 40][rng.usize(..4)]);
    model.machines.truncate(rng.usize(3..12));
    model.spec.fail_slow = FailSlow::Replace;
    model.spec.node_lost_after = Duration::from_secs(120);
    // Some walks have few faults, so that changes with many steps can finish.
    let rarity = [4, 10, 25][rng.usize(..3)];
    let person = Person::new(seed);
    model.spec.awaits_import = person.imports;
    let mut walk = Walk {
        person,
        restorer: Restorer::new(seed),
        divergence: Divergence::new(seed),
        fleet: Fleet::new(seed, &mut model),
        rng,
        model,
        trace,
        counts,
        history: VecDeque::new(),
        lags: [0; 2],
        late: Vec::new(),
        lost_machines: Vec::new(),
        backup: None,
    };
    if seed >= FIRST_ADMISSION_SEED {
        return walk.run_with_admission();
    } else if seed >= FIRST_ZONED_SEED {
        walk.draw_topology();
        if seed.is_multiple_of(2) {
            return walk.maintain_machines();
        }
    } else if seed >= FIRST_SCARCE_SEED {
        return walk.run_with_scarce_storage();
    }
    for _ in 0..STEPS_WITH_FAULTS {
        if walk.rng.u8(..rarity) == 0 {
            walk.disturb();
        }
        walk.let_person_act();
        walk.let_restorer_act();
        walk.let_fleet_act();
        walk.let_histories_diverge();
        walk.reconcile();
    }
    walk.model.spec.paused = false;
    walk.model.raft.unlisted = None;
    walk.settle("an obstacle is reported, with a command", |_, plan| {
        (plan.stalled.is_some() || plan.state == PlanState::Stopped || plan.only_awaits_slot())
            && plan
                .advice
                .as_ref()
                .is_some_and(|advice| advice.contains("kubectl"))
    });
    walk.end_scarcity_of_restore();
    walk.reach_spec();
    if walk.model.plan().state == PlanState::Steady {
        walk.settle_fleet();
    }
}

struct Walk<'a> {
    rng: fastrand::Rng,
    model: Model,
    person: Person,
    restorer: Restorer,
    divergence: Divergence,
    fleet: Fleet,
    trace: bool,
    counts: &'a mut Counts,
    /// Machines that never come back.
    lost_machines: Vec<usize>,
    /// An earlier state, from which some volumes may be restored.
    backup: Option<Model>,
    /// Recent observations, the newest first.
    history: VecDeque<Observed>,
    /// How far the caches of pods and of claims are behind.
    lags: [usize; 2],
    /// Plans whose writes are still under way, with the version of the workload that they saw.
    late: Vec<(Plan, u64)>,
}

impl Walk<'_> {
    fn reconcile(&mut self) {
        let observed = self.observe_through_caches();
        let model = &self.model;
        let plan = model.plan_for(&observed);
        let view = ClusterView::new(&model.spec, &observed, plan.notes.clone(), model.now);
        model.require(
            view.leader.is_none() || model.raft.alarm.is_none() || view.refusal().is_some(),
            "an alarm is reported",
        );
        self.record(&plan);
        self.count("steps");
        self.count_phase(&plan);
        self.model.check_plan(&plan);
        self.model.check_quarantines(&plan, &observed);
        if self.lags == [0; 2] {
            self.model.check_template(&plan);
            self.model.check_stop(&plan);
            self.model.check_order_of_copies(&plan);
        }
        // The operator may stop before any of its three writes.
        let writes = self.rng.u8(..20);
        if writes > 0 {
            self.model.check_stopped_pods(&plan, &observed);
            self.model.store_notes(&plan, &observed);
        }
        if writes == 1 {
            self.late
                .push((Plan { step: None, ..plan }, self.model.workload_version));
        } else if writes > 1 {
            if plan.notes.fence.is_some() {
                self.model.label_pods(&plan, &observed);
            }
            self.model.apply_workload(&plan);
            self.take_step(plan, writes > 3);
        }
        self.deliver_late_write();
        self.model.pass(self.rng.u64(0..4));
    }

    fn take_step(&mut self, plan: Plan, arrives: bool) {
        if plan.step.is_none() {
            return;
        }
        if self.rng.u8(..20) == 0 {
            self.drain();
        }
        if arrives {
            self.model.take_step(&plan);
        }
        if !arrives || self.rng.u8(..10) == 0 {
            self.late.push((
                Plan {
                    workload: None,
                    ..plan
                },
                0,
            ));
        }
    }

    fn deliver_late_write(&mut self) {
        if self.late.is_empty() || self.rng.u8(..8) != 0 {
            return;
        }
        let (plan, version) = self.late.swap_remove(self.rng.usize(..self.late.len()));
        self.log(format_args!("late: {:?} {:?}", plan.step, plan.workload));
        if version == self.model.workload_version {
            self.model.apply_workload(&plan);
        }
        self.model.take_step(&plan);
    }

    /// Pods and claims come from caches of their own. Nodes are asked at the address of the cached
    /// pod. A cache never goes back in time.
    fn observe_through_caches(&mut self) -> Observed {
        let mut observed = self.model.observe();
        self.history.truncate(CACHE_LAG_MAX);
        self.history.push_front(observed.clone());
        self.lags = self.lags.map(|lag| {
            if self.rng.u8(..3) == 0 {
                (lag + 1).min(self.history.len() - 1)
            } else {
                0
            }
        });
        observed.restore.fenced_pods.clear();
        for ordinal in 0..10 {
            let [pods, claims] = self
                .lags
                .map(|lag| self.history[lag].ordinals.get(&ordinal));
            let mut seen = observed.ordinals.remove(&ordinal).unwrap_or_default();
            let pod = pods.and_then(|cached| cached.pod.clone());
            if pod.as_ref().map(|pod| &pod.version.uid)
                != seen.pod.as_ref().map(|pod| &pod.version.uid)
            {
                (seen.node, seen.refuses_operator) = (None, false);
                // The cached pod names its machine, but the state of that is read afresh.
                let cached = pods.and_then(|cached| cached.machine.clone());
                seen.machine = cached.map(|cached| {
                    let live = seen.machine.take().filter(|live| live.name == cached.name);
                    live.unwrap_or(cached)
                });
            }
            if self.history[self.lags[0]]
                .restore
                .fenced_pods
                .contains(&ordinal)
            {
                observed.restore.fenced_pods.insert(ordinal);
            }
            seen.place = pods.and_then(|cached| cached.place.clone());
            (seen.pod, seen.claim) = (pod, claims.and_then(|cached| cached.claim.clone()));
            if seen.pod.is_some() || seen.claim.is_some() {
                observed.ordinals.insert(ordinal, seen);
            }
        }
        observed
    }

    fn reach_spec(&mut self) {
        self.repair();
        self.settle("the spec is reached", |walk, plan| match plan.stalled {
            Some(Obstacle::ClusterConflict) if !walk.model.raft.open => true,
            Some(Obstacle::RestoreHeld | Obstacle::Quarantined) | None => false,
            Some(_) => {
                walk.is_beyond_repair()
                    && !(walk.model.is_replacing() && walk.model.claims.is_empty())
            }
        });
    }

    /// Runs a reliable operator until the cluster matches its spec, or the plan `is_acceptable`.
    fn settle(&mut self, rule: &str, is_acceptable: impl Fn(&Self, &Plan) -> bool) {
        self.log(format_args!("until {rule}"));
        for _ in 0..STEPS_TO_SETTLE {
            let matches_spec = self.matches_spec();
            let plan = self.model.turn();
            self.record(&plan);
            if plan.state == PlanState::Steady && !self.model.is_restoring() {
                let lacks_room = plan.summary.contains("stays a voter until there is room");
                let mut ordinals = 0..self.model.spec.replicas;
                self.model.require(
                    matches_spec
                        && (lacks_room || ordinals.all(|it| self.model.member_at(it).is_some())),
                    "a cluster is only reported as up to date if it is",
                );
                return self.count(rule);
            }
            if is_acceptable(self, &plan) {
                return;
            }
            self.model.pass(1);
            self.retry_rollout();
            self.resolve_difference(&plan);
            self.resolve_hold(&plan);
            self.resolve_shared_node(&plan);
            self.resolve_quarantine(&plan);
            if plan.stalled.is_some() && printed(&plan, ACCEPT_SPREAD_ANNOTATION).is_some() {
                self.model.spec.accepts_reduced_spread = true;
            }
        }
        self.model.require(false, rule);
    }

    fn matches_spec(&self) -> bool {
        let model = &self.model;
        model.raft.members.len() == model.spec.replicas as usize
            && model
                .raft
                .members
                .values()
                .map(|it| it.ordinal)
                .all(|ordinal| {
                    model.member_at(ordinal).is_some_and(|id| model.is_live(id))
                        && model.pods[&ordinal].object.template == model.spec.template
                        && (model.spec.storage_class.is_none()
                            || model.claims[&ordinal].object.class == model.spec.storage_class)
                })
    }

    fn record(&mut self, plan: &Plan) {
        self.log(format_args!(
            "{plan} {:?} {:?}",
            plan.workload, plan.stalled
        ));
        self.model.check_commands(plan);
        if let Some(step) = &plan.step {
            self.count(step.kind());
            if plan.summary.contains("differs from that of the majority") {
                self.count("Outvoted");
            } else if plan.summary.contains("bound to a cordoned") {
                self.count("LeavesCordon");
            }
        }
        if plan.state == PlanState::Stopped {
            self.count("Stopped");
        } else if self.model.spec.replicas == 0 && plan.step.is_some() {
            self.count("StepBeforeStop");
        }
        let grown = plan.notes.grown;
        let situations = [
            ("VolumesGrown", grown.reached_bytes.is_some()),
            ("QuotaGrown", grown.quota_bytes.is_some()),
            ("AwaitsSlot", plan.only_awaits_slot()),
        ];
        for (what, _) in situations.into_iter().filter(|(_, holds)| *holds) {
            self.count(what);
        }
        if let Some(obstacle) = plan.stalled {
            self.count(&format!("{obstacle:?}"));
        }
    }

    fn count(&mut self, what: &str) {
        *self.counts.entry(what.to_owned()).or_default() += 1;
    }

    fn log(&self, text: std::fmt::Arguments<'_>) {
        if self.trace {
            println!("{} {text}", self.model.now.strftime("%T"));
        }
    }
}
