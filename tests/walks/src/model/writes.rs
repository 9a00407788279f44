//! Carries out the operator's writes. The model only refuses what the API server and the nodes do.

use raftery_plan::restore::Note;
use raftery_plan::{Grace, Import, Incarnation, MemberId, Plan, Step};

use super::raft::{Member, Raft, is_majority};
use super::{Model, StatefulSet};

impl Model {
    pub fn apply_workload(&mut self, plan: &Plan) {
        let Some(workload) = &plan.workload else {
            return;
        };
        self.apply_attempt(plan);
        self.check_workload(workload);
        self.resize_claims(plan);
        let claim_bytes = self.new_claim_bytes();
        let set = self.statefulset.get_or_insert_with(|| StatefulSet {
            replicas: 0,
            template: String::new(),
            seen_template: workload.template.clone(),
            reset: None,
            seen_reset: plan.notes.reset_for_pods().cloned(),
            is_fenced: false,
            seen_fenced: plan.notes.restore.as_ref().is_some_and(Note::is_fenced),
            class: self.spec.storage_class.clone(),
            steering: None,
            seen_steering: None,
            claim_bytes,
            created: self.now,
            uid: self.rng.u64(..),
        });
        set.steering.clone_from(&plan.notes.spread.steering);
        // The controller sees a new size together with the preferences of the same write.
        if set.replicas != workload.replicas {
            set.seen_steering.clone_from(&set.steering);
        }
        if (set.replicas, &set.template, self.min_available)
            != (
                workload.replicas,
                &workload.template,
                workload.min_available,
            )
        {
            set.replicas = workload.replicas;
            set.template.clone_from(&workload.template);
            self.min_available = workload.min_available;
            self.workload_version += 1;
        }
        if self.fence != plan.notes.fence {
            self.fence.clone_from(&plan.notes.fence);
            self.workload_version += 1;
        }
        // The operator deletes none while the controller may still create pods from it.
        self.config_maps.retain(|template| {
            plan.notes.proven_template.as_ref() == Some(template)
                || set.seen_template == *template
                || self
                    .pods
                    .values()
                    .any(|pod| pod.object.template == *template)
        });
        self.config_maps.insert(workload.template.clone());
        self.apply_restore(plan);
        self.check_service();
    }

    /// Takes the step of a plan, which may have been made long ago.
    pub fn take_step(&mut self, plan: &Plan) {
        let Some(step) = &plan.step else { return };
        if self.accepts(plan, step) && !self.is_for_erased_cluster(plan, step) {
            self.check_write(plan, step);
            self.write(step);
            if let Some(ordinal) = self.restart_for_expansion(plan) {
                self.count_restart(ordinal);
            }
            self.run_raft();
        }
    }

    fn accepts(&self, plan: &Plan, step: &Step) -> bool {
        let raft = &self.raft;
        let is_current = |index: &u64| {
            raft.leader.is_some()
                && raft.joint.is_none()
                && raft.unlisted.is_none()
                && raft.config_index == *index
        };
        let keeps_quorum = |comes: Option<MemberId>, goes: Option<MemberId>| {
            let voters = self.voters().filter(|id| Some(*id) != goes).chain(comes);
            is_majority(&voters, |id| self.is_live(id))
        };
        match step {
            Step::MarkFounded
            | Step::StartReplacement { .. }
            | Step::CancelReplacement { .. }
            | Step::DeclineTransfer
            | Step::StartRecovery { .. }
            | Step::DeclineRecovery => false,
            Step::AssignIdentity {
                ordinal,
                incarnation,
                ..
            } => {
                self.is_serving(*ordinal)
                    && self.claims.get(ordinal).is_some_and(|claim| {
                        claim.incarnation == *incarnation && claim.identity.is_none()
                    })
            }
            Step::Recover {
                id,
                ordinal,
                lineage,
                bump_revision: 1..,
            } => self.is_serving(*ordinal) && self.may_continue(plan, *id, *lineage),
            Step::Recover {
                id,
                ordinal,
                lineage,
                ..
            }
            | Step::EndLineage {
                id,
                ordinal,
                lineage,
            } => {
                let own = self.copy_at(*ordinal).map(|copy| &copy.report);
                self.is_serving(*ordinal)
                    && own.is_some_and(|own| (own.member_id, own.lineage) == (*id, *lineage))
            }
            Step::RecreateStatefulSet { version } => {
                let set = self.statefulset.as_ref();
                set.is_some_and(|set| set.uid.to_string() == version.uid)
            }
            Step::Compare { ordinal, .. } => self.is_serving(*ordinal),
            Step::AddLearner { config_index, .. } => is_current(config_index),
            Step::Promote {
                id, config_index, ..
            } => is_current(config_index) && keeps_quorum(Some(*id), None),
            Step::Remove {
                id, config_index, ..
            } => is_current(config_index) && keeps_quorum(None, Some(*id)),
            Step::Swap {
                id,
                promote,
                config_index,
                ..
            } => {
                is_current(config_index)
                    && self.voters().count() > 2
                    && raft.leader != Some(*id)
                    && keeps_quorum(Some(*promote), Some(*id))
            }
            Step::Transfer { id, .. } => {
                raft.leader.is_some() && self.is_voter(*id) && self.is_live(*id)
            }
            Step::Open | Step::AwaitImport | Step::Configure { .. } => raft.leader.is_some(),
            Step::MarkClaim {
                ordinal, version, ..
            }
            | Step::DeleteClaim { ordinal, version } => self
                .claims
                .get(ordinal)
                .is_some_and(|claim| claim.object.version == *version),
            Step::EvictPod { ordinal, uid } => self
                .pods
                .get(ordinal)
                .is_some_and(|pod| pod.object.version.uid == *uid),
            Step::DeletePod {
                ordinal, version, ..
            } => self
                .pods
                .get(ordinal)
                .is_some_and(|pod| pod.object.version == *version),
        }
    }

    fn write(&mut self, step: &Step) {
        match *step {
            Step::MarkFounded
            | Step::StartReplacement { .. }
            | Step::CancelReplacement { .. }
            | Step::DeclineTransfer
            | Step::StartRecovery { .. }
            | Step::DeclineRecovery => {}
            Step::AssignIdentity {
                id,
                ordinal,
                incarnation,
                cluster_id,
                creates_cluster,
                ..
            } => {
                self.claims
                    .entry(ordinal)
                    .and_modify(|claim| claim.identity = Some((cluster_id, id)));
                if creates_cluster {
                    // Calls for an abandoned cluster go to a leader that no longer exists.
                    let config_index = self.raft.config_index;
                    self.raft = Raft {
                        cluster_id: Some(cluster_id),
                        config_index,
                        ..Raft::default()
                    };
                    self.add_learner(id, ordinal, incarnation);
                    self.promote(id);
                }
            }
            Step::AddLearner {
                id,
                ordinal,
                incarnation,
                ..
            } => self.add_learner(id, ordinal, incarnation),
            Step::Recover {
                id,
                ordinal,
                bump_revision: 0,
                ..
            } => self.recover(id, ordinal),
            Step::Recover { id, ordinal, .. } => self.continue_alone(id, ordinal),
            Step::EndLineage { ordinal, .. } => self.end_process(ordinal, 10),
            Step::RecreateStatefulSet { .. } => {
                (self.statefulset, self.has_orphans) = (None, true);
                self.workload_version += 1;
            }
            Step::Promote { id, .. } => self.promote(id),
            Step::Remove { id, .. } => self.remove_member(id),
            Step::Swap { id, promote, .. } => {
                self.promote(promote);
                self.raft.joint = Some((promote, id));
            }
            Step::Transfer { id, .. } => {
                (self.raft.leader, self.raft.unlisted) = (Some(id), None);
                self.raft.term += 1;
            }
            Step::Compare { ordinal, ref with } => self.start_comparison(ordinal, with),
            Step::Open => self.raft.open = true,
            Step::AwaitImport if self.raft.open => {}
            Step::AwaitImport => {
                (self.raft.open, self.raft.import) = (true, Some(Import::default()));
            }
            Step::Configure { scoring } => self.raft.scoring = scoring,
            Step::MarkClaim { id, ordinal, .. } => {
                self.claims.entry(ordinal).and_modify(|claim| {
                    claim.object.member = Some(id);
                    claim.object.version.resource_version = self.rng.u32(..).to_string();
                });
            }
            Step::DeleteClaim { ordinal, .. } => self.delete_claim(ordinal),
            Step::EvictPod { ordinal, .. } => {
                self.evict(ordinal);
            }
            Step::DeletePod {
                ordinal,
                grace: Grace::Force,
                ..
            } => {
                self.pods.remove(&ordinal);
            }
            Step::DeletePod { ordinal, .. } => self.delete_pod(ordinal),
        }
    }

    fn add_learner(&mut self, id: MemberId, ordinal: u32, incarnation: Incarnation) {
        let member = Member {
            ordinal,
            incarnation,
            is_learner: true,
            heard: (self.now, 0),
            away: self.now,
            is_suspect: false,
            hash: self.raft.leader.map_or(0, |id| self.raft.members[&id].hash),
            debt: 0,
        };
        self.raft.members.insert(id, member);
        self.raft.config_index += 1;
    }

    pub(super) fn promote(&mut self, id: MemberId) {
        self.raft
            .members
            .entry(id)
            .and_modify(|member| member.is_learner = false);
        self.raft.config_index += 1;
    }
}
