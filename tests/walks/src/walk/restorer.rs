//! In some walks, a person restores in place, while a GitOps tool applies old annotations.

use raftery_plan::restore::Phase;
use raftery_plan::{Obstacle, Plan};

use super::Walk;

/// Has its own random numbers, so that it does not change the other walks.
pub(super) struct Restorer {
    rng: fastrand::Rng,
    is_active: bool,
    /// Each value that the annotation has had. Git may have any of them.
    values: Vec<String>,
}

impl Restorer {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            rng: fastrand::Rng::with_seed(seed.rotate_left(16)),
            is_active: [0, 4, 6, 8].contains(&(seed % 11)),
            values: Vec::new(),
        }
    }
}

impl Walk<'_> {
    pub(super) fn let_restorer_act(&mut self) {
        let Restorer {
            rng,
            is_active: true,
            values,
        } = &mut self.restorer
        else {
            return;
        };
        let model = &mut self.model;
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
            _ => return,
        }
        self.log(format_args!(
            "restorer {chance}.{choice}: {:?}",
            self.model.spec.restore
        ));
    }

    /// Follows one of the two pieces of advice for a restore that is held.
    pub(super) fn resolve_hold(&mut self, plan: &Plan) {
        if let Some(note) = &plan.notes.restore
            && plan.stalled == Some(Obstacle::RestoreHeld)
            && !note.request.discards
        {
            let word = ["discard", "cancel"][self.restorer.rng.usize(..2)];
            self.model
                .annotate_restore(&format!("{},{word}", note.request.key));
        }
    }

    pub(super) fn count_phase(&mut self, plan: &Plan) {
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
            Some(note) => self.count(&format!("Restore{:?}", note.phase)),
            None => {}
        }
    }
}
