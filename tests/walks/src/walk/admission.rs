//! Walks in which policies, quotas and taints begin and end at any moment, while people ask for
//! rollouts, restores and new members.

use std::time::Duration;

use raftery_plan::{Admission, Step};

use super::Walk;
use crate::model::{Model, Policies, Scarcity, Topology, commands_in};

/// The walks from this seed on are of this kind.
pub const FIRST_ADMISSION_SEED: u64 = 3_000_000_000;
const ROUNDS: u32 = 3;
const STEPS_OF_ROUND: u32 = 100;

/// A kind of cause that keeps new pods from running.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Hindrance {
    /// Admission control and taints.
    Policies,
    /// A quota on the number of pods or claims.
    Scarcity,
    Cordons,
}

impl Walk<'_> {
    pub(super) fn run_with_admission(&mut self) {
        let (rng, model) = (&mut self.rng, &mut self.model);
        *model = Model::new([1, 2, 3, 3, 3, 3, 5][rng.usize(..7)]);
        model.machines.truncate([3, 3, 6][rng.usize(..3)]);
        model.topology = Some(Topology {
            has_zonal_volumes: rng.u8(..3) == 0,
            ..Topology::default()
        });
        model.run(60);
        model.pull_time = Duration::from_secs([1, 1, 20][rng.usize(..3)]);
        model.restores.has_old_backup = rng.u8(..4) == 0;
        let (rarity, mut has_moved) = ([150, 300, 600][rng.usize(..3)], false);
        for _ in 0..ROUNDS {
            for _ in 0..STEPS_OF_ROUND {
                self.change_hindrances(rarity);
                self.ask_for_change();
                has_moved |= self.model.notes.spread.moving.is_some();
                self.check_move(has_moved);
                self.check_repair();
                self.reconcile();
            }
            self.try_printed_commands();
        }
        self.lift_hindrances(None);
        self.reach_spec();
    }

    pub(super) fn lift_hindrances(&mut self, except: Option<Hindrance>) {
        let model = &mut self.model;
        if except != Some(Hindrance::Policies) {
            (model.policies, model.admission) = (Policies::default(), Admission::default());
            (model.machines.iter_mut()).for_each(|it| it.is_tainted = false);
        }
        if except != Some(Hindrance::Scarcity) {
            model.scarcity = Scarcity::default();
        }
        if except != Some(Hindrance::Cordons) {
            (model.machines.iter_mut()).for_each(|it| it.cordoned = false);
        }
    }

    fn change_hindrances(&mut self, rarity: u16) {
        let (rng, model) = (&mut self.rng, &mut self.model);
        let (kind, choice) = (rng.u16(..rarity), rng.u64(..3));
        match kind {
            0 => model.policies.is_webhook_down = true,
            1 => model.policies.memory_mib_max = Some(900 + 200 * choice),
            2 | 3 => model.policies.adds_sidecar ^= true,
            // The quota is exceeded, is exactly full, or has room for a sidecar.
            4 | 5 => {
                let at = rng.usize(..2);
                let hard = (model.requested()[at] + 300 * choice).saturating_sub(300);
                model.policies.quota[at] = Some(hard);
            }
            6 => model.policies.blocks_start = true,
            7 | 8 => {
                for machine in &mut model.machines {
                    machine.is_tainted |= rng.bool();
                }
            }
            9 => model.policies.adds_toleration ^= true,
            10 => model.admission.refusal = Some("a policy refuses the operator".to_owned()),
            11 => model.admission.unavailable = Some("no permission".to_owned()),
            12 | 13 => {
                model.scarcity.pods = Some((model.pods.len() as u64 + choice).saturating_sub(1));
            }
            14 => model.scarcity.claims = Some(model.claims.len() as u64 + choice),
            15 | 16 => model.admission.mobility.lacks_slot ^= true,
            17..23 => self.lift_hindrances(None),
            23..33 => self.end_interruptions(),
            _ => return,
        }
        self.log(format_args!(
            "hindrance {kind}.{choice}: {:?}",
            self.model.policies
        ));
    }

    fn ask_for_change(&mut self) {
        let (rng, model) = (&mut self.rng, &mut self.model);
        let (kind, ordinal) = (rng.u16(..300), rng.u32(..model.spec.replicas));
        match kind {
            0 | 1 => model.set_template(&format!("u{}", model.spec.generation)),
            2..5 if model.raft.open => {
                let word = if kind == 2 { ",dry-run" } else { "" };
                model.ask_for_restore(&format!("id={}{word}", rng.u32(..)));
            }
            // The person confirms, cancels or undoes a restore.
            5 | 6 => {
                let note = model.notes.restore.as_ref();
                let advice = note.and_then(|it| it.advice(&model.spec));
                let advice = advice.unwrap_or_default();
                if let Some(command) = rng.choice(Vec::from_iter(commands_in(&advice))) {
                    model.execute(command);
                }
            }
            7 | 8 if model.spec.replicas >= 3 => {
                model.edit(|spec| spec.replicas = 8 - spec.replicas);
            }
            9 => model.spec.replace = model.member_at(ordinal),
            10 => model.delete_pod(ordinal),
            11 => self.drain(),
            _ => return,
        }
        self.log(format_args!("change {kind} at ordinal {ordinal}"));
    }

    /// Checks the start of a move. After a futile restart, the next attempt may copy the data.
    fn check_move(&self, has_moved: bool) {
        let (model, spread) = (&self.model, &self.model.notes.spread);
        if !spread.wants_move() || spread.moving.is_some() {
            return;
        }
        let Some(started) = model.plan().notes.spread.moving else {
            return;
        };
        let has_slot = !model.admission.mobility.lacks_slot;
        model.require(has_slot, "a move waits for its slot");
        let can_follow = model.topology.iter().all(|it| it.has_zonal_volumes)
            && (model.machines.iter()).all(|it| !it.cordoned && !it.is_tainted)
            && (0..model.spec.replicas).all(|at| model.member_at(at).is_some());
        model.require(
            has_moved || !can_follow || started.summary.contains("with its volume"),
            "a move copies no volume that can follow its pod",
        );
    }

    fn check_repair(&self) {
        let model = &self.model;
        let mut admission = model.observe_admission();
        if admission.refusal.take().is_none() || model.pods.values().all(|it| it.object.ready) {
            return;
        }
        let (observed, notes) = (model.observe(), model.notes.clone());
        let unrefused = raftery_plan::plan(&model.spec, &observed, &admission, notes, model.now);
        let repairs = matches!(unrefused.step, Some(Step::DeletePod { .. }))
            && unrefused.summary.contains("not work with its template");
        model.require(
            !repairs || model.plan().step.is_some(),
            "a refusal withholds no repair from a broken pod",
        );
    }
}
