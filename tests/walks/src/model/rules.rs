//! The rules that the operator must never break. They are checked against the true state of the
//! model, not against what the operator has observed.

use std::time::Duration;

use raftery_plan::restore::{Note, Phase};
use raftery_plan::{Grace, MemberId, Plan, Step, Workload};

use super::{BAD_TEMPLATES, Flaw, Model, Power};

/// The start of the panic message for a broken rule.
pub const BROKEN_RULE: &str = "broken rule: ";

impl Model {
    #[track_caller]
    pub(crate) fn require(&self, holds: bool, rule: &str) {
        assert!(holds, "{BROKEN_RULE}{rule}\n{self:?}");
    }

    /// Checks a plan at the moment at which it is made.
    pub(crate) fn check_plan(&self, plan: &Plan) {
        let writes = plan.workload.is_some() || plan.step.is_some();
        self.require(
            !writes || self.blocker.is_none(),
            "nothing foreign is touched",
        );
        self.require(
            !writes || !self.spec.paused,
            "a paused cluster is not changed",
        );
        let restore = plan.notes.restore.as_ref();
        if restore.is_some_and(|note| note.phase == Phase::Replacing) {
            self.check_majority(plan);
            return self.require(
                plan.step.is_none() || self.is_replacing(),
                "the Service has the decision before old volumes go",
            );
        }
        self.require(
            plan.notes.founded || !self.notes.founded || self.is_abandoning(),
            "a cluster stays founded",
        );
        let stops = plan
            .workload
            .as_ref()
            .map(|workload| workload.replicas == 0);
        self.require(
            stops != Some(true) || self.spec.replicas == 0,
            "a cluster is only stopped if the spec says so",
        );
        self.require(
            stops != Some(true) || plan.step.is_none(),
            "a stopped cluster keeps its members and volumes",
        );
        self.check_growth(plan);
        self.check_attempt(plan);
        plan.step.iter().for_each(|step| self.check_copies(step));
        plan.step.iter().for_each(|step| self.check_recovery(step));
        match plan.step {
            Some(Step::Open | Step::AwaitImport) => {
                self.require(
                    (self.spec.awaits_import || restore.is_some_and(Note::refounds))
                        == (plan.step == Some(Step::AwaitImport)),
                    "a cluster waits for an import exactly if the spec or a restore says so",
                );
                self.require(self.notes.founded, "founded is stored before clients come");
                let is_enabled = self.raft.auth.as_ref().is_some_and(|auth| auth.is_enabled);
                self.require(
                    self.spec.users.is_none() || is_enabled,
                    "users come before clients",
                );
            }
            Some(Step::StartReplacement { id, .. }) => self.require(
                self.deserves_replacement(id),
                "only what another disk can cure is replaced",
            ),
            Some(Step::Promote { id, .. }) => self.require(
                self.is_caught_up(id),
                "only a learner that has caught up votes",
            ),
            Some(Step::EvictPod { ordinal, .. }) => self
                .member_at(ordinal)
                .into_iter()
                .for_each(|id| self.check_disturbance(id)),
            Some(Step::Swap { id, promote, .. }) => {
                self.check_disturbance(id);
                let is_slow = |id| self.flaw(self.raft.members[&id].ordinal) == Some(Flaw::Slow);
                let is_only_slow = is_slow(id)
                    && self.is_live(id)
                    && !self.is_given_up(id)
                    && !self.is_drained(id)
                    && self.spec.storage_class.is_none();
                self.require(
                    !(is_only_slow && is_slow(promote)),
                    "a slow member is not swapped for a slow one",
                );
            }
            Some(Step::Remove { id, .. }) if self.is_voter(id) => {
                self.check_disturbance(id);
                let size = match self.spec.replicas {
                    0 => plan.notes.size.unwrap_or(u32::MAX),
                    size => size,
                };
                let is_surplus = self.voters().count() > size as usize;
                let may_go = self.has_lost_data(id) || (self.is_given_up(id) && !self.is_live(id));
                self.require(
                    is_surplus || may_go || self.differs_from_majority(id),
                    "a new member joins before a usable disk is given up",
                );
            }
            _ => {}
        }
    }

    /// Checks a plan for 0 replicas that was made from current objects.
    pub(crate) fn check_stop(&self, plan: &Plan) {
        let Some(workload) = plan.workload.as_ref().filter(|_| self.spec.replicas == 0) else {
            return;
        };
        if workload.replicas > 0 {
            return self.require(
                self.spec.stop_awaits_backup
                    || self.claims.values().any(|it| it.object.terminating),
                "a stop only waits for a deleted claim or for the backup",
            );
        }
        let ends_with_pod = |id| {
            let ordinal = self.raft.members[&id].ordinal;
            self.has_disk(id)
                && self.claims[&ordinal].object.terminating
                && self
                    .pods
                    .get(&ordinal)
                    .is_some_and(|pod| !pod.object.terminating)
                && self
                    .statefulset
                    .as_ref()
                    .is_none_or(|set| ordinal < set.replicas)
        };
        self.require(
            self.is_replacing()
                || self.is_abandoning()
                || !self.raft.open
                || !self.voters().any(ends_with_pod),
            "a stop destroys no voter's disk",
        );
    }

    /// Checks the template in a plan that was made from current objects.
    pub(crate) fn check_template(&self, plan: &Plan) {
        self.check_image(plan);
        self.check_slot(plan);
        let Some(Workload { template, .. }) = &plan.workload else {
            return;
        };
        let pods = || {
            self.voters()
                .filter_map(|id| self.pods.get(&self.raft.members[&id].ordinal))
        };
        let is_bad = |template: &str| BAD_TEMPLATES.contains(&template);
        let is_known_to_fail = is_bad(template)
            && !matches!(template.as_str(), "leak" | "isolated")
            && pods().any(|pod| {
                let is_up = pod
                    .machine
                    .is_some_and(|machine| self.machines[machine].power == Power::Up);
                pod.object.template == *template && is_up && !pod.object.terminating
            });
        let has_alternative = pods().any(|pod| {
            pod.object.ready
                && !is_bad(&pod.object.template)
                && self.time_since(pod.run_at) > Duration::from_secs(120)
        });
        let can_know = !self.refuses_operator
            && !self.is_operator_cut_off
            && !self.has_orphans
            && self.raft.unlisted.is_none();
        self.require(
            !(is_known_to_fail && has_alternative && can_know),
            "a template that fails reaches no further pod",
        );
    }

    pub(super) fn check_workload(&self, workload: &Workload) {
        let has_room = |id| self.raft.members[&id].ordinal < workload.replicas || !self.is_live(id);
        let shrinks = self
            .statefulset
            .as_ref()
            .is_some_and(|set| set.replicas > workload.replicas && workload.replicas > 0);
        self.require(
            !self.raft.open || !shrinks || self.voters().all(has_room),
            "the StatefulSet keeps the pods of live voters",
        );
    }

    /// Checks a write at the moment at which it takes effect.
    pub(super) fn check_write(&self, plan: &Plan, step: &Step) {
        if self.is_replacing() {
            return self.check_replacing(step);
        }
        let voter_at = |ordinal| {
            self.member_at(ordinal)
                .filter(|id| self.raft.open && self.is_voter(*id) && self.has_disk(*id))
        };
        match *step {
            Step::AssignIdentity {
                creates_cluster: true,
                ..
            } => self.require(!self.raft.open, "a cluster is founded once"),
            Step::AddLearner { id, ordinal, .. } => {
                self.require(
                    self.voters().count() == self.raft.members.len(),
                    "there is at most one learner",
                );
                self.require(
                    !self.raft.removed.contains(&id) && !self.raft.members.contains_key(&id),
                    "no ID is used twice",
                );
                self.require(
                    self.member_at(ordinal).is_none(),
                    "an ordinal has one member",
                );
            }
            Step::DeleteClaim { ordinal, .. } => self.require(
                voter_at(ordinal).is_none(),
                "the disk of a voter is never wiped",
            ),
            Step::DeletePod { ordinal, grace, .. } => {
                let Some(id) = voter_at(ordinal) else { return };
                self.require(
                    grace != Grace::Force,
                    "the pod of a voter is never deleted by force",
                );
                let is_fenced = plan.notes.restore.as_ref().is_some_and(Note::is_fenced);
                let changes_port = self.pods[&ordinal].is_fenced != is_fenced;
                let is_small = (1..=2).contains(&plan.notes.members.len());
                self.require(
                    is_small
                        || changes_port
                        || !self.is_live(id)
                        || !self.pods[&ordinal].object.ready,
                    "ready voters are evicted, not deleted",
                );
            }
            _ => {}
        }
    }

    /// Checks an eviction that the disruption budget allows, by the operator or by a drain.
    pub(super) fn check_eviction(&self, ordinal: u32) {
        let ordinal_of = |id| self.raft.members[&id].ordinal;
        let stays = |id| self.is_live(id) && !self.pods[&ordinal_of(id)].object.terminating;
        let keeps_quorum = self.is_quorum(|id| stays(id) && ordinal_of(id) != ordinal);
        self.require(
            keeps_quorum || !self.is_quorum(stays),
            "no eviction costs the quorum",
        );
    }

    fn check_disturbance(&self, id: MemberId) {
        self.require(self.raft.leader != Some(id), "a leader hands over first");
        let is_fine = |other| other == id || self.is_caught_up(other);
        self.require(
            !self.is_live(id) || self.voters().all(is_fine),
            "a live voter is only disturbed while all others are well",
        );
    }

    /// Returns whether a member has a problem that justifies its replacement if it lasts.
    pub(super) fn needs_another_disk(&self, id: MemberId) -> bool {
        let ordinal = self.raft.members[&id].ordinal;
        let machine = self
            .claims
            .get(&ordinal)
            .and_then(|claim| claim.machine)
            .map(|index| &self.machines[index]);
        let is_lost = machine.is_some_and(|machine| match machine.power {
            Power::Up => false,
            Power::Down => self.time_since(machine.since) >= self.spec.node_lost_after,
            Power::Deleted => true,
        });
        is_lost
            || self.flaw(ordinal).is_some()
            || self.pods.get(&ordinal).is_some_and(|pod| pod.frozen)
    }

    fn deserves_replacement(&self, id: MemberId) -> bool {
        let member = &self.raft.members[&id];
        let has_lasted = self.time_since(member.heard.0) >= self.spec.unresponsive_after;
        let is_slow = self.flaw(member.ordinal) == Some(Flaw::Slow);
        let (claim, class) = (self.claims.get(&member.ordinal), &self.spec.storage_class);
        let must_move = class.is_some() && claim.is_some_and(|claim| claim.object.class != *class);
        self.has_lost_data(id)
            || self.is_given_up(id)
            || must_move
            || self.is_outside_pool(member.ordinal)
            || self.is_drained(id)
            || self.differs_from_majority(id)
            || is_slow
            || (member.is_suspect && has_lasted)
    }

    pub(crate) fn has_lost_data(&self, id: MemberId) -> bool {
        !self.has_disk(id)
            || matches!(
                self.flaw(self.raft.members[&id].ordinal),
                Some(Flaw::Damaged | Flaw::RolledBack)
            )
    }

    fn is_drained(&self, id: MemberId) -> bool {
        self.spec.leaves_cordoned_nodes && self.is_cordoned(self.raft.members[&id].ordinal)
    }

    fn is_given_up(&self, id: MemberId) -> bool {
        let claim = self.claims.get(&self.raft.members[&id].ordinal);
        self.spec.replace == Some(id) || claim.is_some_and(|claim| claim.object.terminating)
    }
}
