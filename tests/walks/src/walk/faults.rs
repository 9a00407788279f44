//! What happens to the cluster in a walk.

use raftery_plan::{Alarm, Blocker, MemberId, TransferRequest};

use super::Walk;
use crate::model::{BAD_TEMPLATES, Claim, Flaw, MISSING_CLASS, Power};

impl Walk<'_> {
    pub(super) fn disturb(&mut self) {
        let ordinal = self.rng.u32(..=self.model.spec.replicas);
        let (family, kind) = (self.rng.u8(..9), self.rng.u8(..8));
        self.log(format_args!("fault {family}.{kind} at ordinal {ordinal}"));
        match family {
            0 => self.lose_disk(kind, ordinal),
            1 => self.interrupt(kind, ordinal),
            2 => self.hinder_operator(kind, ordinal),
            3 | 4 => self.edit_spec(kind, ordinal),
            5 => self.change_storage(kind, ordinal),
            _ => self.end_interruptions(),
        }
    }

    pub(super) fn drain(&mut self) {
        let ordinal = self.rng.u32(..=self.model.spec.replicas);
        self.log(format_args!("drain at ordinal {ordinal}"));
        self.model.drain(ordinal);
    }

    /// Does what people do without touching a member: adds machines, and corrects the spec.
    pub(super) fn repair(&mut self) {
        self.end_interruptions();
        self.model.add_machines(10);
        self.model.set_template("corrected");
        self.model.edit(|spec| {
            (spec.may_start_rollout, spec.next_window) = (true, None);
            if spec.replicas == 0 {
                spec.replicas = 3;
            }
            if spec.storage_class.is_some() {
                spec.storage_class = Some("fast".to_owned());
            }
        });
    }

    /// If the corrected template was taken back in favour of a bad one, a user asks for a restart
    /// some time later, as the status advises.
    pub(super) fn retry_rollout(&mut self) {
        let notes = &self.model.notes;
        let has_failed = notes
            .failed_rollout
            .as_ref()
            .is_some_and(|failed| failed.template.starts_with("corrected"));
        let is_bad = notes
            .proven_template
            .as_deref()
            .is_some_and(|proven| BAD_TEMPLATES.contains(&proven));
        if has_failed && is_bad && self.rng.u8(..60) == 0 {
            self.model
                .set_template(&format!("corrected-{}", self.model.spec.generation));
        }
    }

    /// Returns whether the disks that are left cannot form, or found, a cluster.
    pub(super) fn is_beyond_repair(&self) -> bool {
        let model = &self.model;
        // A person decides about a copy that cannot be read.
        let is_unreadable = |(ordinal, claim): (&u32, &Claim)| {
            let is_copy = claim.copy.is_some() && model.old_disk(*ordinal).is_none();
            (is_copy || model.awaits_recovery()) && !self.is_usable(*ordinal)
        };
        // The same holds for a survivor that may have continued.
        let pending = model.notes.fence.as_ref().and_then(|fence| fence.pending);
        if pending.is_some_and(|pending| !self.is_usable(pending.ordinal)) {
            return true;
        }
        if model.claims.iter().any(is_unreadable) {
            return true;
        }
        if model.awaits_recovery() {
            return false;
        }
        let lacks_quorum = !model.is_quorum(|id| self.can_return(id));
        let has_unusable_disk =
            model.raft.leader.is_none() && model.claims.keys().any(|at| !self.is_usable(*at));
        if model.notes.founded || model.raft.open {
            lacks_quorum
        } else if model.notes.cluster_id.is_none() && model.raft.cluster_id.is_some() {
            // The founder of a restored cluster may be beyond the present size.
            lacks_quorum || (model.notes.attempt.is_some() && has_unusable_disk)
        } else {
            has_unusable_disk
        }
    }

    pub(super) fn can_return(&self, id: MemberId) -> bool {
        !self.model.has_lost_data(id) && self.is_usable(self.model.raft.members[&id].ordinal)
    }

    fn is_usable(&self, ordinal: u32) -> bool {
        let Some(claim) = self.model.claims.get(&ordinal) else {
            return false;
        };
        !claim.object.terminating
            && (claim.identity).is_none_or(|(_, id)| {
                claim.copy.is_some() || !self.model.raft.removed.contains(&id)
            })
            && matches!(claim.flaw, None | Some(Flaw::Slow))
            && claim
                .machine
                .is_none_or(|machine| !self.lost_machines.contains(&machine))
    }

    fn machine_of(&self, ordinal: u32) -> Option<usize> {
        let machine = self.model.claims.get(&ordinal)?.machine;
        machine.filter(|machine| !self.lost_machines.contains(machine))
    }

    /// Faults that last. They rarely hit a majority, because that ends all healing.
    fn lose_disk(&mut self, kind: u8, ordinal: u32) {
        let Some(machine) = self.machine_of(ordinal).filter(|_| self.is_usable(ordinal)) else {
            return;
        };
        let victim = self.model.member_at(ordinal);
        let is_spared = self
            .model
            .is_quorum(|id| Some(id) != victim && self.can_return(id));
        let model = &mut self.model;
        match kind {
            0 | 1 if is_spared || !model.raft.open || self.rng.u8(..4) == 0 => {
                model.empty_disk(ordinal);
            }
            _ if !is_spared => {}
            2 => model.set_flaw(ordinal, Some(Flaw::Damaged)),
            3 => model.set_flaw(ordinal, Some(Flaw::Hangs)),
            4 => model.set_flaw(ordinal, Some(Flaw::Unmountable)),
            5 => model.set_flaw(ordinal, Some(Flaw::RolledBack)),
            6 => model.delete_claim(ordinal),
            _ => {
                self.lost_machines.push(machine);
                model.set_power(machine, [Power::Deleted, Power::Down][self.rng.usize(..2)]);
            }
        }
    }

    fn interrupt(&mut self, kind: u8, ordinal: u32) {
        let Some(machine) = self.machine_of(ordinal) else {
            return;
        };
        match kind {
            0 | 1 => self.model.freeze(ordinal),
            2 | 3 => self.model.set_power(machine, Power::Down),
            4 => self.model.delete_pod(ordinal),
            5 if self.is_usable(ordinal) => self.model.set_flaw(ordinal, Some(Flaw::Slow)),
            _ => self.drain(),
        }
    }

    fn hinder_operator(&mut self, kind: u8, ordinal: u32) {
        let model = &mut self.model;
        match kind {
            // With the status and all claims gone, nothing is left of the cluster.
            0 | 1
                if !model.raft.open
                    || model.claims.values().any(|claim| {
                        claim.object.member.is_some() && !claim.object.terminating
                    }) =>
            {
                model.lose_status();
            }
            2 => {
                model.blocker = Some(Blocker::NameTaken(
                    "Service demo-client has another owner".to_owned(),
                ));
            }
            3 => model.refuses_operator = true,
            4 => model.is_operator_cut_off = true,
            5 => model.statefulset = None,
            6 if model.raft.joint.is_none() && ordinal > 0 => {
                model.raft.unlisted = model
                    .member_at(ordinal)
                    .filter(|id| model.raft.leader != Some(*id));
            }
            _ => {
                (0..40).for_each(|_| model.pass(4));
                self.history.clear();
            }
        }
    }

    fn edit_spec(&mut self, kind: u8, ordinal: u32) {
        let (rng, member) = (&mut self.rng, self.model.member_at(ordinal));
        self.model.edit(|spec| match kind {
            0 | 1 => spec.replicas = [1, 2, 3, 3, 4, 5, 5][rng.usize(..7)],
            2 | 3 => spec.template = format!("t{}", rng.u8(1..4)),
            4 => BAD_TEMPLATES[rng.usize(..BAD_TEMPLATES.len())].clone_into(&mut spec.template),
            5 => spec.replace = member,
            6 => {
                spec.transfer = member.map(|to| TransferRequest {
                    to,
                    value: rng.u32(..).to_string(),
                });
            }
            _ if rng.bool() => spec.scoring.slow_ratio = rng.u32(2..9),
            _ => spec.paused = true,
        });
        self.log(format_args!(
            "spec: {} of {}",
            self.model.spec.replicas, self.model.spec.template
        ));
    }

    fn change_storage(&mut self, kind: u8, ordinal: u32) {
        let model = &mut self.model;
        match kind {
            0 | 1 => model.set_class(["standard", "fast", MISSING_CLASS][self.rng.usize(..3)]),
            2 => model.set_full(ordinal, true),
            3 if model.raft.open => {
                let alarms = [
                    Alarm::NoSpace(None),
                    Alarm::Corrupt(model.member_at(ordinal)),
                ];
                model.raft.alarm = Some(alarms[self.rng.usize(..2)]);
                model.pass(0);
            }
            4 if self.rng.bool() => model.edit(|spec| spec.replicas = 0),
            5 | 6 => self.back_up_or_restore(kind == 6),
            _ => {}
        }
    }

    fn back_up_or_restore(&mut self, restores: bool) {
        let model = &self.model;
        let is_plain = |claim: &Claim| {
            let is_member = |(_, id)| model.raft.members.contains_key(&id);
            claim.copy.is_none()
                && claim.identity.is_none_or(is_member)
                && claim.flaw != Some(Flaw::Diverged)
        };
        if !model.raft.open
            || model.fence.is_some()
            || model.is_restoring()
            || model.notes.fence.is_some()
            || !model.claims.values().all(is_plain)
            || !model.voters().any(|id| model.has_disk(id))
        {
            return;
        }
        if !restores {
            self.backup = Some(model.clone());
            return;
        }
        let earlier = self.backup.take().filter(|it| {
            it.raft.ended == model.raft.ended && it.raft.cluster_id == model.raft.cluster_id
        });
        let earlier = earlier.unwrap_or_else(|| model.clone());
        let older: Vec<u32> = (0..10).filter(|_| self.rng.u8(..3) == 0).collect();
        let mut restored = model.clone();
        restored.restore_elsewhere(&earlier, &older);
        // With only blank volumes, nothing is left of the cluster.
        if restored.claims.values().all(|it| it.identity.is_none()) {
            return;
        }
        self.model = restored;
        // Some tools restore the status.
        if self.rng.bool() {
            self.model.lose_status();
        }
        self.late.clear();
        self.history.clear();
    }

    pub(super) fn end_interruptions(&mut self) {
        let model = &mut self.model;
        model.raft.alarm = None;
        for claim in model.claims.values_mut() {
            claim.is_full = false;
        }
        (model.blocker, model.raft.unlisted) = (None, None);
        (
            model.refuses_operator,
            model.is_operator_cut_off,
            model.spec.paused,
        ) = (false, false, false);
        model.pods.values_mut().for_each(|pod| pod.frozen = false);
        for machine in 0..model.machines.len() {
            model.machines[machine].cordoned = false;
            if !self.lost_machines.contains(&machine) {
                model.set_power(machine, Power::Up);
            }
        }
        model.pass(0);
    }
}
