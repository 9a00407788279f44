//! Walks in which the data grows under a ResourceQuota. Then storage gets scarcer, and a volume is lost.

use std::time::Duration;

use raftery_plan::{PlanState, volume_for};

use super::Walk;
use crate::model::{Driver, GIB, Model, Scarcity};

/// The walks from this seed on are of this kind.
pub const FIRST_SCARCE_SEED: u64 = 1_000_000_000;

impl Walk<'_> {
    pub(super) fn run_with_scarce_storage(&mut self) {
        let (rng, model) = (&mut self.rng, &mut self.model);
        let replicas = [1, 3, 3, 5][rng.usize(..4)];
        *model = Model::founded(replicas);
        model.set_max_size([12, 40, 100][rng.usize(..3)] * GIB);
        model.storage.has_history = rng.bool();
        model.storage.expansion_time = Duration::from_secs([0, 20, 200][rng.usize(..3)]);
        let drivers = [
            Driver::Online,
            Driver::Online,
            Driver::AtStart,
            Driver::NeverFinishes,
        ];
        model.storage.driver = drivers[rng.usize(..4)];
        let (slots, neighbour) = (u64::from(replicas) + 1, [0, 8, 30][rng.usize(..3)]);
        model.scarcity = Scarcity {
            storage_bytes: Some((rng.u64(8 * slots..30 * slots) + 2 * neighbour) * GIB),
            claims: rng.bool().then_some(slots + 1),
            pods: rng.bool().then_some(slots),
            class: rng.bool().then(|| "standard".to_owned()),
            neighbour_bytes: neighbour * GIB,
            ..Scarcity::default()
        };
        for _ in 0..super::STEPS_WITH_FAULTS {
            self.grow_or_disturb();
            self.reconcile();
        }
        self.end_interruptions();
        // A pod that freezes while the quota rises fails that rollout, and a person repeats it.
        self.model.run(60);
        if self.model.notes.failed_rollout.is_some() {
            self.model.set_template("restarted");
        }
        self.run_until("growth never blocks a replacement", is_steady);
        self.run_until("an expansion that needs a restart gets one", |it| {
            is_steady(it) && (it.storage.driver == Driver::NeverFinishes || !it.is_expanding())
        });
        self.run_until("the data has room, or a warning says why not", |it| {
            is_steady(it) && it.has_room_or_warns()
        });
        if let Some((reason, _)) = self.model.growth_warning() {
            self.count(reason);
        }
        if replicas > 1 {
            self.lose_volume_in_shortage();
        }
    }

    fn grow_or_disturb(&mut self) {
        let model = &mut self.model;
        let ordinal = self.rng.u32(..model.spec.replicas);
        match self.rng.u16(..400) {
            0..80 => {
                model.put(GIB / 8);
            }
            80 => model.spec.replace = model.member_at(ordinal),
            81 => model.freeze(ordinal),
            82 => model.delete_pod(ordinal),
            83 => model.lose_status(),
            84 => {
                model.scarcity.storage_bytes = model.scarcity.storage_bytes.map(|it| it + 20 * GIB);
            }
            85..100 => self.end_interruptions(),
            _ => {}
        }
    }

    fn lose_volume_in_shortage(&mut self) {
        let (rng, model) = (&mut self.rng, &mut self.model);
        let ordinal = rng.u32(..model.spec.replicas);
        let old = model.member_at(ordinal);
        let size = model.claims[&ordinal].object.size.requested_bytes;
        let left = rng.u64(1..=size / GIB) * GIB;
        let used: u64 = model
            .claims
            .values()
            .map(|it| it.object.size.requested_bytes)
            .sum();
        // Nothing grows any more, so what is left stays the same.
        model.edit(|spec| spec.growth = None);
        let scarcity = &mut model.scarcity;
        match rng.u8(..7) {
            0 | 1 => scarcity.storage_bytes = Some(scarcity.neighbour_bytes + used - size + left),
            2 | 3 => scarcity.pool = Some(vec![GIB / 8, left]),
            4 | 5 => scarcity.volume_bytes_max = Some(left),
            _ => scarcity.retired_classes = ["standard".to_owned()].into(),
        }
        if rng.u8(..4) > 0 {
            // Clients have deleted keys, so that a smaller volume is enough.
            model.storage.live_bytes /= rng.u64(2..6);
            model.storage.has_history = false;
        }
        let quota = model.storage.quota_bytes;
        let ample = if model.storage.has_history {
            quota
        } else {
            (model.storage.live_bytes * 3 / 2).clamp(quota / 2, quota)
        };
        let can_heal = model.could_provide(&[ordinal], 1, volume_for(ample));
        model.delete_claim(ordinal);
        model.delete_pod(ordinal);
        let least = volume_for(model.storage.live_bytes);
        let is_healed = |it: &Model| {
            let holds_data = it
                .claims
                .values()
                .all(|it| it.object.size.requested_bytes >= least);
            it.require(holds_data, "a new volume holds the data");
            it.member_at(ordinal) != old && is_steady(it)
        };
        if can_heal {
            return self.run_until("a refused claim falls back to a size that fits", is_healed);
        }
        self.run_until("a shortage is reported", |it| {
            is_healed(it) || it.plan().stalled.is_some()
        });
        self.model.scarcity = Scarcity::default();
        self.run_until("healing continues after a shortage", is_healed);
    }
}

fn is_steady(model: &Model) -> bool {
    model.plan().state == PlanState::Steady
}
