//! What people do in some walks: they import a snapshot, try new images, stop the cluster, or recover
//! from a lost quorum.

use raftery_plan::Plan;

use super::Walk;
use crate::model::{NEW_IMAGES, printed};

/// Has its own random numbers, so that it does not change the other walks.
pub(super) struct Person {
    rng: fastrand::Rng,
    pub(super) imports: bool,
    recovers: bool,
    stops: bool,
    upgrades: bool,
}

impl Person {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            rng: fastrand::Rng::with_seed(!seed),
            imports: seed % 5 == 2,
            recovers: seed % 4 == 1,
            stops: seed % 7 == 3,
            upgrades: seed.is_multiple_of(3),
        }
    }
}

impl Walk<'_> {
    /// Does what the status advises about different data.
    pub(super) fn resolve_difference(&mut self, plan: &Plan) {
        let model = &mut self.model;
        let failed = plan.notes.failed_rollout.as_ref();
        let has_difference = failed.is_some_and(|it| it.reason.contains("had data that differs"));
        // The member that was asked for may in turn wait for one that only a person gives up.
        let is_impatient =
            has_difference && plan.stalled.is_some() && model.now.as_second() % 600 < 2;
        if !plan.summary.contains("had data that differs") && !is_impatient {
            return;
        }
        if let Some(replace) = printed(plan, "raftery replace") {
            if is_impatient
                || model
                    .spec
                    .replace
                    .is_none_or(|id| !model.raft.members.contains_key(&id))
            {
                model.execute(replace);
            }
        } else if plan.summary.starts_with("the last change") {
            // The correction differs, because a wrong image has reached the other members.
            model.spec.trusted_image = Some(String::new());
            model.set_template(&format!("corrected-{}", model.spec.generation));
        }
    }

    pub(super) fn let_person_act(&mut self) {
        let (Person { rng, .. }, model) = (&mut self.person, &mut self.model);
        let (chance, choice) = (rng.u8(..200), rng.usize(..10));
        match chance {
            0 if self.person.imports => model.import_half(),
            1 if self.person.imports && model.raft.open => {
                model.edit(|spec| spec.awaits_import = !spec.awaits_import);
            }
            // Other faults rarely stop a cluster while a claim is being deleted.
            100..140
                if self.person.stops && model.claims.values().any(|it| it.object.terminating) =>
            {
                model.edit(|spec| spec.replicas = 0);
            }
            140..144 if self.person.upgrades => {
                model.set_template(NEW_IMAGES[choice.saturating_sub(5)]);
            }
            _ if !self.person.recovers => {}
            2 => model.spec.recover = None,
            3 => model.ask_for_recovery(0),
            4..8 => model.is_split = choice < 8,
            8..60 if model.raft.leader.is_none() => {
                let survivors = model.offered_survivors();
                if let Some(&ordinal) = survivors.get(choice).or(survivors.first()) {
                    model.ask_for_recovery(ordinal);
                    self.log(format_args!("recover from ordinal {ordinal}"));
                }
            }
            // The majority often returns at the worst moment.
            60..80 if model.fence.is_some() => self.end_interruptions(),
            // Other faults rarely keep a majority away for long enough.
            80 if model.raft.leader.is_some() => {
                let size = model.spec.replicas;
                (0..=size / 2).for_each(|ordinal| model.freeze(ordinal));
                model.run(35);
                self.history.clear();
            }
            _ => {}
        }
    }
}
