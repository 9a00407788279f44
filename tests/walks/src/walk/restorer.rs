//! In some walks, a person restores in place, while a GitOps tool applies old annotations.

use raftery_plan::restore::{Attempt, Phase};
use raftery_plan::{Obstacle, Plan};

use super::Walk;
use crate::model::{Model, Power, Scarcity, printed};

/// Has its own random numbers, so that it does not change the other walks.
pub(super) struct Restorer {
    rng: fastrand::Rng,
    is_active: bool,
    has_old_backup: bool,
    /// Each value that the annotation has had. Git may have any of them.
    values: Vec<String>,
}

impl Restorer {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            rng: fastrand::Rng::with_seed(seed.rotate_left(16)),
            is_active: [0, 4, 6, 8].contains(&(seed % 11)),
            has_old_backup: seed % 11 == 4,
            values: Vec::new(),
        }
    }
}

impl Walk<'_> {
    pub(super) fn let_restorer_act(&mut self) {
        let Restorer {
            rng,
            is_active: true,
            has_old_backup,
            values,
        } = &mut self.restorer
        else {
            return;
        };
        let model = &mut self.model;
        model.restores.has_old_backup = *has_old_backup;
        if !model.is_restoring() {
            model.scarcity = Scarcity::default();
        }
        let (chance, choice) = (rng.u8(..200), rng.usize(..5));
        let key = model
            .notes
            .restore
            .as_ref()
            .map(|note| note.request.key.clone());
        match (chance, key) {
            (0..3, _) if model.raft.cluster_id.is_some() => {
                let word = ["", "", "", ",dry-run", ",discard"][choice];
                values.push(model.ask_for_restore(&format!("id={}{word}", values.len())));
            }
            (3..7, Some(key)) => {
                let value = key + ["", "", "", ",cancel", ",discard"][choice];
                model.annotate_restore(&value);
                values.push(value);
            }
            (10..20, _) => model.spec.restore = None,
            (20..30, _) if !values.is_empty() => {
                model.annotate_restore(&values[rng.usize(..values.len())]);
            }
            (30..33, _) => {
                (model.restores.is_damaged, model.restores.is_read_only) =
                    (choice == 0, choice == 1);
            }
            // Other faults rarely hit the few steps of a restore.
            (40..43, _) if model.is_restoring() => {
                (0..=model.spec.replicas / 2).for_each(|ordinal| model.freeze(ordinal));
            }
            (43..46, _) if model.observe().restore.copy.is_some() => model.lose_status(),
            (46..50, _) => model.restart_backup_pod(),
            (50..80, _) if model.restore_phase() == Some(Phase::Proving) => {
                make_scarce(model, choice, rng.u32(..=model.spec.replicas));
            }
            (50..55, _) if model.is_restoring() => {
                make_scarce(model, choice, rng.u32(..=model.spec.replicas));
            }
            // The Kubernetes node of the founder, or of the second member, fails.
            (100..112, _) if model.restores.attempt.is_some() && !model.raft.open => {
                make_scarce(model, 3, rng.u32(..2));
            }
            (112..140, _)
                if model.restores.attempt.is_some()
                    && model.raft.is_importing()
                    && model.raft.leader.is_some() =>
            {
                (0..=model.spec.replicas / 2).for_each(|ordinal| model.empty_disk(ordinal));
            }
            (140..170, _) if model.restores.attempt.is_some() && model.raft.open => {
                let plan = model.plan();
                model.abandon_as_advised(&plan);
            }
            _ => return,
        }
        self.log(format_args!(
            "restorer {chance}.{choice}: {:?}",
            self.model.spec.restore
        ));
    }

    pub(super) fn end_scarcity_of_restore(&mut self) {
        if self.restorer.is_active {
            self.model.scarcity = Scarcity::default();
        }
    }

    /// Follows the advice for a restore without a quorum, or one of the two pieces for one that is held.
    pub(super) fn resolve_hold(&mut self, plan: &Plan) {
        if plan.stalled.is_some() {
            self.model.abandon_as_advised(plan);
        }
        if let Some(note) = &plan.notes.restore
            && plan.stalled == Some(Obstacle::RestoreHeld)
            && !note.request.discards
        {
            let word = [",discard", ",cancel"][self.restorer.rng.usize(..2)];
            self.model.execute(printed(plan, word).unwrap_or_default());
        }
    }

    pub(super) fn count_phase(&mut self, plan: &Plan) {
        let abandons = |attempt: &Option<Attempt>| attempt.iter().any(Attempt::is_abandoned);
        if abandons(&plan.notes.attempt) && !abandons(&self.model.notes.attempt) {
            self.count("RestoreAbandoned");
        }
        let known = self.model.restore_phase();
        match plan
            .notes
            .restore
            .as_ref()
            .filter(|note| Some(note.phase) != known)
        {
            Some(note) if note.phase == Phase::Replacing && note.undo.is_none() => {
                self.count("RestoreDiscards");
            }
            Some(note) if note.phase == Phase::Done && plan.notes.reset.is_some() => {
                self.count("RestoreWithoutMember");
            }
            Some(note) if note.summary().contains("could not be created") => {
                self.count("RestoreLacksVolumes");
            }
            Some(note) => self.count(&format!("Restore{:?}", note.phase)),
            None => {}
        }
    }
}

/// Takes away something that the members once got.
fn make_scarce(model: &mut Model, choice: usize, ordinal: u32) {
    let machine = model.claims.get(&ordinal).and_then(|claim| claim.machine);
    match (choice, machine) {
        (0, _) => model.scarcity.claims = Some(ordinal.into()),
        (1, _) => model.scarcity.retired_classes = ["standard", "fast"].map(String::from).into(),
        (2, Some(machine)) => model.machines[machine].cordoned = true,
        (_, Some(machine)) if model.machines[machine].power == Power::Up => {
            model.set_power(machine, Power::Down);
        }
        _ => {}
    }
}
