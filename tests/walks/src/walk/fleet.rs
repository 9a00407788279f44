//! The life of one cluster among many, in some walks: its data grows, its machines are drained,
//! other clusters take the slots for rollouts, and its maintenance window opens and closes.

use std::time::Duration;

use super::Walk;
use crate::model::{GIB, Model};

/// Has its own random numbers, so that it does not change the other walks.
pub(super) struct Fleet {
    rng: fastrand::Rng,
    grows: bool,
    drains: bool,
    limits: bool,
    has_windows: bool,
}

impl Fleet {
    pub(super) fn new(seed: u64, model: &mut Model) -> Self {
        let mut rng = fastrand::Rng::with_seed(seed.rotate_left(32));
        // Each pair of them meets in some walks.
        let [grows, drains, limits, has_windows] =
            [[0, 1, 2], [2, 4, 5], [1, 5, 6], [2, 6, 7]].map(|walks| walks.contains(&(seed % 11)));
        if grows {
            model.set_max_size([12, 40, 100][rng.usize(..3)] * GIB);
            model.storage.has_history = rng.bool();
            model.storage.expansion_time = Duration::from_secs([0, 20, 200][rng.usize(..3)]);
        }
        model.spec.leaves_cordoned_nodes = drains;
        Self {
            rng,
            grows,
            drains,
            limits,
            has_windows,
        }
    }
}

impl Walk<'_> {
    pub(super) fn let_fleet_act(&mut self) {
        let (fleet, model) = (&mut self.fleet, &mut self.model);
        let (chance, choice) = (fleet.rng.u8(..200), fleet.rng.usize(..12));
        match chance {
            0..40 if fleet.grows && model.raft.open => {
                model.put(GIB / 8);
            }
            40 if fleet.grows => model.storage.is_fixed = choice < 3,
            50..56 if fleet.drains => {
                if let Some(machine) = model.machines.get_mut(choice) {
                    machine.cordoned = !machine.cordoned;
                }
            }
            56..70 if fleet.drains => model.continue_drains(),
            70..76 if fleet.limits => model.spec.may_start_rollout = choice < 3,
            76..84 if fleet.has_windows => model.set_window(choice < 3),
            _ => {}
        }
    }

    /// Checks what must follow by itself once the cluster matches its spec.
    pub(super) fn settle_fleet(&mut self) {
        if self.fleet.grows {
            self.run_until(
                "the data has room, or a warning says why not",
                Model::has_room_or_warns,
            );
        }
        if self.fleet.limits || self.fleet.has_windows {
            self.run_until("a complete rollout frees its slot", |it| {
                it.notes.rollout.is_none()
            });
            self.model.spec.may_start_rollout = !self.fleet.limits;
            self.model.set_window(!self.fleet.has_windows);
            self.model.set_template("crash");
            // An ordinal is vacant while a temporary member stays.
            let ordinal =
                (self.model.raft.members.values().map(|it| it.ordinal).min()).unwrap_or(0);
            let old = self.model.member_at(ordinal);
            self.model.delete_claim(ordinal);
            self.run_until("healing waits for no slot or window", |it| {
                it.member_at(ordinal) != old && it.plan().only_awaits_slot()
            });
        }
        if self.fleet.drains {
            self.model.spec.replacements_per_hour_max = 0;
            let ordinal = self.fleet.rng.u32(..self.model.spec.replicas);
            let machine = self.model.claims.get(&ordinal).and_then(|it| it.machine);
            self.model.drain(ordinal);
            self.run_until("a drain ends without a person", |it| {
                it.claims.values().all(|claim| claim.machine != machine)
            });
        }
    }

    pub(super) fn run_until(&mut self, rule: &str, holds: impl Fn(&Model) -> bool) {
        self.log(format_args!("until {rule}"));
        for _ in 0..super::STEPS_TO_SETTLE {
            if holds(&self.model) {
                return self.count(rule);
            }
            let plan = self.model.turn();
            self.record(&plan);
            self.model.pass(1);
        }
        self.model.require(false, rule);
    }
}
