//! Walks in which a cluster of the release e2a9e84 is taken over. The operator may be killed between
//! any two writes, and its writes may arrive late.
//!
//! The main planner stands in for the old operator, and is stopped in the middle of its work.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raftery_plan::takeover::{self, Object, Phase, Step};
use raftery_plan::{Notes, ObjectVersion, PlanState};

use crate::model::{Flaw, Model, Power};

const OLD_TEMPLATE: &str = "t1";
const NEW_TEMPLATE: &str = "new";
/// A conversion fails for a full disk, for data of an unknown version, or for lack of time.
const CONVERSION_EXITS: [i32; 3] = [11, 14, 137];

/// Runs one walk. With `trace`, prints what happens.
///
/// # Panics
/// If the operator breaks a rule.
pub fn walk_takeover(seed: u64, trace: bool) {
    let mut walk = Walk::new(seed, trace);
    walk.run(10);
    walk.is_requested = true;
    walk.run(60);
    for machine in 0..walk.model.machines.len() {
        walk.model.set_power(machine, Power::Up);
    }
    walk.run(250);
    walk.model
        .require(walk.phase == Phase::Done, "the takeover ends");
    if let Some((ordinal, _)) = walk.unconvertible.take() {
        walk.model.set_flaw(ordinal, None);
        walk.model.delete_pod(ordinal);
        walk.model.pass(5);
    }
    let is_steady = (0..1000).any(|_| walk.model.turn().state == PlanState::Steady);
    walk.model
        .require(is_steady, "the spec is reached after a takeover");
    walk.check();
}

struct Walk {
    rng: fastrand::Rng,
    model: Model,
    trace: bool,
    /// What the status says.
    phase: Phase,
    is_requested: bool,
    labelled: BTreeSet<u32>,
    has_certificates: bool,
    late: Vec<Step>,
    /// The UIDs of the claims that nothing may delete, by ordinal.
    kept: BTreeMap<u32, String>,
    /// The ordinal whose node cannot convert its volume, and its exit code.
    unconvertible: Option<(u32, i32)>,
}

impl Walk {
    fn new(seed: u64, trace: bool) -> Self {
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut model = Model::new([1, 3, 3, 5][rng.usize(..4)]);
        model.run(40);
        let last = model.spec.replicas - 1;
        match rng.u8(..6) {
            0 => model.spec.replicas += 2,
            1 => model.spec.replicas = 1,
            2 => model.spec.replace = model.member_at(last),
            3 if last > 0 => model.empty_disk(last),
            4 if last > 0 => model.set_power(last as usize, Power::Down),
            _ => {}
        }
        model.run(rng.u32(..25));
        // The old operator marks no claim, and today's operator cannot read its notes.
        for claim in model.claims.values_mut() {
            claim.object.member = None;
        }
        let (founded, cluster_id) = (model.notes.founded, model.notes.cluster_id);
        model.notes = Notes::default();
        if rng.u8(..4) > 0 {
            (model.notes.founded, model.notes.cluster_id) = (founded, cluster_id);
        }
        model.spec.replace = None;
        model.set_template(NEW_TEMPLATE);
        model.start_time = Duration::from_secs([1, 40, 200][rng.usize(..3)]);
        model.pass(5);
        let leaving = model.raft.joint.map(|(_, goes)| goes);
        let kept = model.claims.iter().filter(|(ordinal, claim)| {
            let holder = claim
                .identity
                .map(|(_, id)| id)
                .filter(|id| Some(*id) != leaving);
            **ordinal < model.spec.replicas
                && holder.is_some()
                && holder == model.member_at(**ordinal)
        });
        let kept = kept.map(|(ordinal, claim)| (*ordinal, claim.object.version.uid.clone()));
        let kept: BTreeMap<_, _> = kept.collect();
        let exit = CONVERSION_EXITS[rng.usize(..CONVERSION_EXITS.len())];
        let unconvertible = rng.choice(kept.keys()).map(|ordinal| (*ordinal, exit));
        Self {
            unconvertible: unconvertible.filter(|_| rng.bool()),
            rng,
            model,
            trace,
            phase: Phase::Waiting,
            is_requested: false,
            labelled: BTreeSet::new(),
            has_certificates: false,
            late: Vec::new(),
            kept,
        }
    }

    fn run(&mut self, reconciliations: u32) {
        for _ in 0..reconciliations {
            // The operator is killed before its first or its second write, or not at all.
            let writes = self.rng.u8(..8);
            match self.phase {
                Phase::Waiting | Phase::Stopping => self.take_over(writes),
                Phase::Done => self.reconcile(writes),
            }
            if !self.late.is_empty() && self.rng.u8(..8) == 0 {
                let step = self.late.swap_remove(self.rng.usize(..self.late.len()));
                self.write(&step);
            }
            self.model.pass(self.rng.u64(0..6));
            self.check();
        }
    }

    fn take_over(&mut self, writes: u8) {
        let (observed, model) = (self.observe(), &self.model);
        let plan = takeover::plan(&model.spec, &observed, self.phase, model.now);
        self.log(&plan.summary);
        model.require(
            observed.is_requested || (plan.step.is_none() && plan.phase == Phase::Waiting),
            "nothing changes before the lever",
        );
        if self.phase == Phase::Waiting && plan.phase != Phase::Waiting {
            let mut machines = model.pods.values().filter_map(|pod| pod.machine);
            model.require(
                self.has_certificates
                    && observed.unlabelled.is_empty()
                    && machines.all(|index| model.machines[index].power == Power::Up),
                "no member stops before all is prepared",
            );
        }
        if writes == 0 {
            return;
        }
        self.phase = plan.phase;
        if plan.phase == Phase::Done {
            self.model.notes = self.model.notes.after_takeover(observed.claims);
            if let Some((ordinal, _)) = self.unconvertible {
                self.model.set_flaw(ordinal, Some(Flaw::Damaged));
            }
        }
        if let Some(step) = plan.step {
            if writes > 1 {
                self.write(&step);
            }
            self.late.push(step);
        }
    }

    /// The model's node exits with code 12 on a flawed disk, so this replaces the code.
    fn reconcile(&mut self, writes: u8) {
        let mut observed = self.model.observe();
        if let Some((ordinal, code)) = self.unconvertible
            && let Some(seen) = observed.ordinals.get_mut(&ordinal)
            && let Some(exit) = seen.pod.as_mut().and_then(|pod| pod.last_exit.as_mut())
        {
            exit.code = code;
        }
        let model = &mut self.model;
        let plan = raftery_plan::plan(&model.spec, &observed, model.notes.clone(), model.now);
        model.check_plan(&plan);
        if writes > 0 {
            model.notes = plan.notes.clone();
        }
        if writes > 1 {
            model.apply_workload(&plan);
        }
        if writes > 2 {
            model.take_step(&plan);
        }
        self.log(&plan.to_string());
    }

    fn observe(&self) -> takeover::Observed {
        let (model, mut seen) = (&self.model, self.model.observe().ordinals);
        let object = |name: u32, version: &ObjectVersion| Object {
            kind: String::new(),
            name: name.to_string(),
            version: version.clone(),
        };
        let set = ObjectVersion {
            uid: OLD_TEMPLATE.to_owned(),
            resource_version: String::new(),
        };
        let claims = || {
            model
                .claims
                .iter()
                .map(|(at, it)| (*at, &it.object.version))
        };
        let pods = model.pods.iter().map(|(ordinal, pod)| takeover::Pod {
            object: object(*ordinal, &pod.object.version),
            deadline: pod.object.terminating.then_some(model.now),
            machine: pod
                .machine
                .and(seen.remove(ordinal).and_then(|it| it.machine)),
        });
        takeover::Observed {
            request: String::new(),
            is_requested: self.is_requested,
            is_converted: false,
            obstacle: None,
            unlabelled: claims()
                .filter(|(ordinal, _)| !self.labelled.contains(ordinal))
                .map(|(ordinal, version)| object(ordinal, version))
                .collect(),
            has_certificates: self.has_certificates,
            statefulsets: model.statefulset.iter().map(|_| object(0, &set)).collect(),
            pods: pods.collect(),
            claims: claims().map(|(at, it)| (at, it.uid.clone())).collect(),
        }
    }

    /// Like the API server, this refuses a write to another version of an object.
    fn write(&mut self, step: &Step) {
        let ordinal = |object: &Object| object.name.parse::<u32>().unwrap_or_default();
        match step {
            Step::Label(claim) => self.labelled.extend([ordinal(claim)]),
            Step::IssueCertificates => self.has_certificates = true,
            Step::DeleteStatefulSet(set) => {
                let live = &mut self.model.statefulset;
                live.take_if(|live| live.template == set.version.uid);
            }
            Step::DeletePod(pod) => {
                let live = self.model.pods.get(&ordinal(pod));
                if live.is_some_and(|live| live.object.version == pod.version) {
                    self.model.delete_pod(ordinal(pod));
                }
            }
        }
    }

    fn check(&self) {
        let model = &self.model;
        let has = |template| model.pods.values().any(|it| it.object.template == template);
        model.require(
            !has(OLD_TEMPLATE) || (!has(NEW_TEMPLATE) && self.phase != Phase::Done),
            "old and new pods never run together",
        );
        let is_kept = |(ordinal, uid): (&u32, &String)| {
            let claim = model.claims.get(ordinal).map(|claim| &claim.object);
            claim.is_some_and(|claim| claim.version.uid == *uid && !claim.terminating)
        };
        model.require(
            self.kept.iter().all(is_kept),
            "no member's claim is deleted",
        );
    }

    fn log(&self, text: &str) {
        if self.trace {
            println!("{} {text}", self.model.now.strftime("%T"));
        }
    }
}
