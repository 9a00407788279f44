//! A recovery from a lost quorum, the old lineage that may return, and the client Service.

use std::collections::BTreeSet;
use std::time::Duration;

use raftery_plan::{
    ClusterView, Fence, Identity, Lineage, MemberId, Observed, Plan, RecoverRequest, Role, Step,
};

use super::raft::Raft;
use super::{Model, Pod};

/// A node drops a call whose deadline has passed.
const CALL_DEADLINE: Duration = Duration::from_secs(10);

impl Model {
    /// Returns the ordinals of the survivors that the status lists, the best one first.
    pub fn offered_survivors(&self) -> Vec<u32> {
        let observed = self.observe();
        let view = ClusterView::new(&self.spec, &observed, self.notes.clone(), self.now);
        let survivors = view.lost_quorum().into_iter().flat_map(|it| it.survivors);
        survivors.map(|(ordinal, _)| ordinal).collect()
    }

    /// Does what `kubectl raftery recover` does.
    pub fn ask_for_recovery(&mut self, ordinal: u32) {
        let lineage = self.lineage();
        self.spec.recover = self.member_at(ordinal).map(|member| RecoverRequest {
            member,
            lineage,
            value: format!("{member}@{lineage}@{}", self.now),
        });
    }

    /// Returns the ordinals of the ready pods that the client Service selects.
    pub fn endpoints(&self) -> Vec<u32> {
        let demanded = self.fence.as_ref().map(Fence::label);
        let pods = self.pods.iter().filter(|(_, pod)| {
            pod.object.ready
                && !pod.object.terminating
                && demanded.is_none_or(|label| pod.label == label)
        });
        pods.map(|(ordinal, _)| *ordinal).collect()
    }

    /// Labels the pods that the operator has seen, if they still exist.
    pub(crate) fn label_pods(&mut self, plan: &Plan, observed: &Observed) {
        if plan.workload.is_none() {
            return;
        }
        let view = ClusterView::new(&self.spec, observed, plan.notes.clone(), self.now);
        let label = plan.notes.fence.as_ref().and_then(|fence| fence.label());
        for (ordinal, pod) in &mut self.pods {
            let seen = view.pod(*ordinal).map(|seen| &seen.version);
            if let Some(is_admitted) = view.is_admitted(*ordinal)
                && seen == Some(&pod.object.version)
            {
                pod.label = label.filter(|_| is_admitted);
            }
        }
    }

    /// Returns the report of the disk at this ordinal, if a recovery has ended its lineage.
    pub(crate) fn old_disk(&self, ordinal: u32) -> Option<&Identity> {
        let report = &self.copy_at(ordinal)?.report;
        report.moved_from.is_none().then_some(report)
    }

    /// Returns the leader that an old member follows. A majority of them goes on by itself.
    pub(super) fn old_leader(&self, ordinal: u32) -> Option<MemberId> {
        let own = self
            .old_disk(ordinal)
            .filter(|_| self.is_serving(ordinal))?;
        let voters = || own.members.iter().filter(|member| !member.is_learner);
        let running = (self.claims.keys())
            .filter(|other| self.is_serving(**other))
            .filter_map(|other| self.old_disk(*other))
            .filter(|other| other.lineage == own.lineage)
            .map(|other| other.member_id)
            .filter(|id| voters().any(|voter| voter.id == *id));
        let running: Vec<_> = running.collect();
        (running.len() > voters().count() / 2).then(|| running[0])
    }

    pub(super) fn old_report(&self, ordinal: u32) -> Option<Identity> {
        let mut own = self.old_disk(ordinal)?.clone();
        own.leader = self.old_leader(ordinal);
        own.term += 100;
        if own.leader == Some(own.member_id) {
            own.role = Role::Leader;
        }
        own.members.iter_mut().for_each(|it| it.active = true);
        Some(own)
    }

    /// Returns whether an old member reaches the new lineage, which tells it to end.
    pub(super) fn learns_of_its_end(&self, ordinal: u32) -> bool {
        self.old_disk(ordinal).is_some() && !self.is_split && self.raft.leader.is_some()
    }

    /// A member only continues alone while it knows no leader.
    pub(super) fn may_continue(&self, plan: &Plan, id: MemberId, lineage: Lineage) -> bool {
        let called = plan.notes.recover_called;
        called.is_some_and(|at| self.time_since(at) <= CALL_DEADLINE)
            && lineage == self.lineage()
            && self.has_disk(id)
            && self.copy_at(self.raft.members[&id].ordinal).is_none()
            && (self.raft.leader.is_none() || !self.is_live(id))
    }

    /// All other disks keep the old lineage.
    pub(super) fn continue_alone(&mut self, id: MemberId, ordinal: u32) {
        let ended = self.lineage();
        let before = self.clone();
        for (other, claim) in self.claims.iter_mut().filter(|(_, it)| it.copy.is_none()) {
            claim.copy = before.copy_of(*other);
            claim
                .copy
                .iter_mut()
                .for_each(|it| it.report.moved_from = None);
        }
        self.recover(id, ordinal);
        self.raft.ended.push(ended);
        self.before_recovery = Some(Box::new(before.raft));
        self.claims.entry(ordinal).and_modify(|claim| {
            claim.flaw.take_if(|flaw| flaw.is_in_data());
        });
        self.end_process(ordinal, 0);
    }

    /// If the only disk of a new lineage is lost before the operator has seen it, the old lineage goes
    /// on. The Service has never led to the new one.
    pub(super) fn undo_unseen_recovery(&mut self) {
        let (Some(_), Some(&ended)) = (&self.before_recovery, self.raft.ended.last()) else {
            return;
        };
        let knows = |fence: &Option<Fence>| fence.iter().any(|it| it.ended.contains(&ended));
        let survivor = self
            .voters()
            .next()
            .filter(|_| !knows(&self.fence) && self.raft.members.len() == 1);
        let Some(id) = survivor else {
            self.before_recovery = None;
            return;
        };
        let ordinal = self.raft.members[&id].ordinal;
        let is_leaving = |pod: &Pod| pod.object.terminating && !pod.object.ready;
        let is_lost = !self.has_disk(id)
            || (self.claims[&ordinal].object.terminating
                && self.pods.get(&ordinal).is_none_or(is_leaving));
        let is_undone = is_lost && !knows(&self.notes.fence);
        let old = self
            .before_recovery
            .take_if(|_| is_undone || self.fence.is_none());
        if let Some(old) = old.filter(|_| is_undone) {
            self.raft = Raft {
                alarm: self.raft.alarm,
                unlisted: None,
                ..*old
            };
            for claim in self.claims.values_mut() {
                claim.copy.take_if(|copy| copy.report.lineage == ended);
            }
            self.empty_disk(ordinal);
        }
    }

    /// Checks a plan at the moment at which it is made.
    pub(super) fn check_recovery(&self, step: &Step) {
        match *step {
            Step::Recover {
                id,
                lineage,
                bump_revision: 1..,
                ..
            } => {
                let request = self.spec.recover.as_ref();
                self.require(
                    request.is_some_and(|it| (it.member, it.lineage) == (id, lineage)),
                    "only a person starts a recovery",
                );
                self.require(
                    self.raft.leader.is_none() || self.is_quarantined(id),
                    "a quorum is only given up for a quarantined member",
                );
                self.require(
                    self.fence.iter().any(|it| it.pending.is_some()),
                    "the Service has the decision before a recovery begins",
                );
            }
            Step::EndLineage { lineage, .. } => self.require(
                self.raft.ended.contains(&lineage),
                "only a lineage with a successor is ended",
            ),
            Step::DeleteClaim {
                ordinal,
                ref version,
            } => {
                let is_meant =
                    (self.claims.get(&ordinal)).is_some_and(|it| it.object.version == *version);
                let has_data = self.member_at(ordinal).is_some_and(|id| self.has_disk(id));
                self.require(
                    !(is_meant && has_data && self.raft.open && self.raft.leader.is_none()),
                    "no disk that could be the best copy is wiped before the person's command",
                );
            }
            _ => {}
        }
    }

    pub(super) fn check_service(&self) {
        if self.raft.ended.is_empty() {
            return;
        }
        let lineage = |at| self.old_disk(at).map_or(self.lineage(), |own| own.lineage);
        let served: BTreeSet<_> = self.endpoints().into_iter().map(lineage).collect();
        self.require(
            served.len() <= 1,
            "never two lineages serve behind the Service",
        );
        self.require(
            served.iter().all(|it| !self.raft.ended.contains(it)),
            "an ended lineage never serves behind the Service",
        );
    }
}
