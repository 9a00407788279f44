//! Node pools, and the nodes that volumes can reach. The template `pool-N` selects the machines from
//! number N upward, and any other template selects all.

use raftery_plan::Admission;

use super::{Model, Power};

pub(super) fn selects(template: &str, machine: usize) -> bool {
    let first: Option<usize> =
        (template.strip_prefix("pool-")).and_then(|it| it.split('-').next()?.parse().ok());
    machine >= first.unwrap_or(0)
}

impl Model {
    /// Returns the machines that would take a new pod with the template of the spec, if they have room.
    pub(super) fn offered_machines(&self) -> impl Iterator<Item = usize> {
        (0..self.machines.len())
            .filter(|it| self.is_schedulable(*it) && selects(&self.spec.template, *it))
    }

    /// Returns whether this volume only reaches machines that the template of the spec does not select.
    pub fn is_outside_pool(&self, ordinal: u32) -> bool {
        let Some(home) = self.claims.get(&ordinal).and_then(|it| it.machine) else {
            return false;
        };
        let mut reached = (0..self.machines.len())
            .filter(|it| self.can_attach(home, *it) && self.machines[*it].power != Power::Deleted);
        !selects(&self.spec.template, home)
            && reached.clone().next().is_some()
            && reached.all(|it| !selects(&self.spec.template, it))
    }

    pub(super) fn observe_mobility(&self, admission: &mut Admission) {
        for (&ordinal, claim) in &self.claims {
            if self.is_outside_pool(ordinal) {
                admission.stranded.insert(ordinal);
                if self.offered_machines().next().is_some() {
                    admission.mobility.outside_pool.insert(ordinal);
                }
            }
            if let Some(home) = claim.machine.filter(|_| self.notes.spread.wants_move()) {
                let reached = self
                    .offered_machines()
                    .filter(|it| self.can_attach(home, *it));
                let places = reached.map(|it| self.place(it)).collect();
                admission.mobility.reachable.insert(ordinal, places);
            }
        }
    }
}
