//! Updates the operator's notes: with what was observed, and with the step that was chosen.

use std::time::Duration;

use crate::notes::{FailedRollout, MemberNote, Recovery, Since};
use crate::observed::MachineState;
use crate::step::Step;
use crate::view::{ClusterView, PlacedMember};
use crate::{fail_slow, replace, volumes};

/// How long a replacement counts against `spec.healing.maxReplacementsPerHour`.
const REPLACEMENT_LIMIT_PERIOD: Duration = Duration::from_secs(3600);

impl<'a> ClusterView<'a> {
    /// Notes what was observed. The nodes must belong to one cluster.
    pub(crate) fn refresh_notes(&mut self) {
        if self.spec.replicas > 0 {
            self.notes.size = Some(self.spec.replicas);
        }
        self.refresh_identity();
        self.refresh_class();
        self.refresh_growth();
        self.refresh_fallback();
        self.refresh_expansion();
        let is_cordoned = self
            .pods()
            .any(|(ordinal, _)| self.machine_state(ordinal) == Some(MachineState::Cordoned));
        if is_cordoned || self.notes.cordoned.is_some() {
            Since::update(&mut self.notes.cordoned, Some(is_cordoned), self.now);
        }
        let term = self.leader.map(|leader| leader.identity.term);
        Since::update(&mut self.notes.term, term, self.now);
        if self.knows_members() {
            self.notes.members = self
                .members
                .iter()
                .map(|placed| self.refreshed_member(*placed))
                .collect();
        }
        let recent = self.notes.replacements.iter().copied();
        self.notes.replacements = recent
            .filter(|at| self.time_since(*at) < REPLACEMENT_LIMIT_PERIOD)
            .collect();
        if self.spec.replace.is_some_and(|id| self.is_removed(id)) {
            self.notes.handled.replace = self.spec.replace;
        }
        self.refresh_templates();
        self.refresh_placement();
    }

    /// Restarts the deadlines if the spec, the voters or the number of updated voters changed. A
    /// step that is repeated without such a result is no progress.
    pub(crate) fn refresh_progress(&mut self) {
        // A restore deletes the old volumes even during a stop.
        if self.spec.replicas == 0 && !self.notes.replaces_members() {
            self.notes.leaderless_since = None;
            return;
        }
        if self.leader.is_none() {
            self.notes.leaderless_since.get_or_insert(self.now);
            return;
        }
        self.notes.leaderless_since = None;
        let voters = self.voters().fold(0, |all, voter| all ^ voter.member.id.0);
        let pods = self.voters().filter_map(|voter| self.pod(voter.ordinal));
        let updated = pods
            .filter(|pod| pod.template == self.spec.template)
            .count();
        let summary = format!("{}/{voters:x}/{updated}", self.spec.generation);
        Since::update(&mut self.notes.progress, Some(summary), self.now);
    }

    pub(crate) fn note_step(&mut self, step: &Step) {
        let is_caused_by_user = self.voters().any(|voter| {
            let is_move = || {
                (volumes::must_move(self, voter) || self.must_leave_pool(voter.ordinal))
                    && self.fault(voter).is_none()
            };
            step.ordinal() == Some(voter.ordinal) && (is_move() || replace::is_exempt(self, voter))
        });
        let notes = &mut self.notes;
        let request = self.spec.transfer.as_ref();
        match step {
            Step::MarkFounded => notes.founded = true,
            Step::AssignIdentity { cluster_id, .. } => notes.cluster_id = Some(*cluster_id),
            Step::Recover {
                id,
                lineage,
                bump_revision: 0,
                ..
            } => {
                notes.members.retain(|note| note.id == *id);
                notes.recovery = Some(Recovery {
                    ended: *lineage,
                    has_successor: false,
                });
            }
            Step::StartRecovery { .. }
            | Step::Recover { .. }
            | Step::EndLineage { .. }
            | Step::DeclineRecovery => {
                self.note_recovery(step);
            }
            Step::StartReplacement { id, .. } => {
                if let Some(note) = notes.member_mut(*id) {
                    note.replacing_since = Some(self.now);
                }
                if self.spec.replace != Some(*id) && !is_caused_by_user {
                    notes.replacements.push(self.now);
                }
            }
            Step::CancelReplacement { id, .. } => {
                let started = notes
                    .member_mut(*id)
                    .and_then(|note| note.replacing_since.take());
                if let Some(index) = notes
                    .replacements
                    .iter()
                    .position(|at| Some(*at) == started)
                {
                    notes.replacements.remove(index);
                }
            }
            Step::Compare { ordinal, .. } => {
                let process = self.process(*ordinal);
                let mut members = self.notes.members.iter_mut();
                if let Some(note) = members.find(|note| note.ordinal == *ordinal) {
                    Since::update(&mut note.compared, process, self.now);
                }
            }
            Step::Transfer {
                is_requested: true, ..
            }
            | Step::DeclineTransfer => {
                notes.handled.transfer = request.map(|request| request.value.clone());
            }
            Step::AddLearner { .. }
            | Step::Promote { .. }
            | Step::Remove { .. }
            | Step::Swap { .. }
            | Step::Transfer { .. }
            | Step::Open
            | Step::AwaitImport
            | Step::Configure { .. }
            | Step::MarkClaim { .. }
            | Step::DeleteClaim { .. }
            | Step::RecreateStatefulSet { .. }
            | Step::EvictPod { .. }
            | Step::DeletePod { .. } => {}
        }
    }

    fn refresh_identity(&mut self) {
        let founded = (self.identities().map(|(_, own)| own)).find(|own| own.is_founded());
        self.notes.founded |= founded.is_some();
        if let Some(own) = founded.or(self.leader.map(|leader| leader.identity)) {
            self.notes.cluster_id = Some(own.cluster_id);
        }
    }

    fn refreshed_member(&self, placed: PlacedMember<'a>) -> MemberNote {
        let known = self.note(placed);
        let unreachable_since = known.and_then(|note| note.unreachable_since);
        let silent_since = known.and_then(|note| note.silent_since);
        let is_heard = self.is_heard(placed);
        let is_silent = !is_heard && self.is_silent(placed.ordinal, silent_since.is_some());
        let old_restarts = self.pod(placed.ordinal).map_or(0, |pod| match known {
            Some(note) if !(is_heard && self.has_settled(pod)) => {
                note.old_restarts.min(pod.restarts)
            }
            Some(_) | None => pod.restarts,
        });
        MemberNote {
            old_restarts,
            id: placed.member.id,
            ordinal: placed.ordinal,
            is_learner: placed.member.is_learner,
            place: (self.place(placed.ordinal).cloned()).or_else(|| known?.place.clone()),
            unreachable_since: (!is_heard).then(|| unreachable_since.unwrap_or(self.now)),
            silent_since: is_silent.then(|| silent_since.unwrap_or(self.now)),
            readmissible_since: (self.is_readmissible(placed)).then(|| {
                known
                    .and_then(|note| note.readmissible_since)
                    .unwrap_or(self.now)
            }),
            replacing_since: known.and_then(|note| note.replacing_since),
            slowness: self.refreshed_slowness(placed),
            caught_up_at: known
                .and_then(|note| note.caught_up_at)
                .or_else(|| self.is_up_to_date(placed).then_some(self.now))
                .filter(|_| placed.member.is_learner && !self.is_dead(placed)),
            spared_at: known
                .and_then(|note| note.spared_at)
                .filter(|at| self.time_since(*at) < fail_slow::SPARED_FOR)
                .or_else(|| replace::is_in_vain(self, placed).then_some(self.now)),
            compared: known
                .and_then(|note| note.compared.clone())
                .filter(|asked| self.process(placed.ordinal).as_ref() == Some(&asked.value)),
            difference: self.refreshed_difference(placed),
        }
    }

    fn refresh_templates(&mut self) {
        let wanted = &self.spec.template;
        let proven = self.find_proven_template();
        if proven != self.notes.proven_template {
            let passed = self.voters().find_map(|voter| self.audition(voter));
            self.notes.audition = passed.filter(|_| proven.as_ref() == Some(wanted));
            let previous = std::mem::replace(&mut self.notes.proven_template, proven);
            self.notes.previous_template = previous.filter(|_| self.leader.is_some());
        }
        let has_fallback = self.safe_template() != wanted;
        let mut claims = self
            .observed
            .ordinals
            .values()
            .filter_map(|seen| seen.claim.as_ref());
        self.notes.failed_rollout.take_if(|failed| {
            let has_disk = failed
                .claim
                .as_ref()
                .is_none_or(|uid| claims.any(|claim| claim.version.uid == *uid));
            failed.template != *wanted || !has_fallback || !has_disk
        });
        let missing = self.missing_canary().map(|_| wanted.clone());
        Since::update(&mut self.notes.pod_missing, missing, self.now);
        if has_fallback && let Some((ordinal, difference)) = self.differing_canary() {
            self.notes.failed_rollout = Some(FailedRollout {
                template: wanted.clone(),
                reason: difference.describe(&self.spec.pod_name(ordinal)),
                // Another try would cost the next disk.
                claim: None,
            });
        } else if self.is_on_trial()
            && let Some(ordinal) = self.failed_canary()
        {
            self.notes.failed_rollout = Some(FailedRollout {
                template: wanted.clone(),
                reason: self.wait_for(ordinal).summary,
                // The volume of a successor ends with the rollback, which is no reason to try again.
                claim: (self.claim(ordinal).filter(|_| !self.changes_pool()))
                    .map(|claim| claim.version.uid.clone()),
            });
        }
    }
}
