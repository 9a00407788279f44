//! The rules for stopping pods that work. The operator only answers for the moment at which it
//! checks, because a policy may change right afterwards.

use raftery_plan::restore::Note;
use raftery_plan::{MemberId, Observed, Plan, Step};

use super::Model;

impl Model {
    /// Checks a plan that is about to be stored. Only such a plan can stop a pod.
    pub(crate) fn check_stopped_pods(&mut self, plan: &Plan, observed: &Observed) {
        let restore = plan.notes.restore.as_ref();
        let fencing = restore.filter(|note| note.is_fenced());
        self.may_stop_majority = (self.may_stop_majority && self.is_restoring())
            || fencing.is_some_and(|note| self.is_majority_proven(note, observed));
        if let Some(note) = restore {
            self.check_backup_order(note);
        }
        let victim = self.working_member_stopped_by(plan);
        self.first_stopped = fencing.and(self.first_stopped.or(victim));
        let Some(victim) = victim else {
            return;
        };
        let ordinal_of = |id: MemberId| self.raft.members[&id].ordinal;
        let Some(note) = fencing else {
            return self.require(
                self.could_return(ordinal_of(victim)) || self.is_abandoning(),
                "no member is stopped that could not return",
            );
        };
        // Another member may have failed since this one was chosen.
        let is_trial = self.first_stopped == Some(victim) && !has_no_spare(note);
        let stays = |id| self.is_live(id) && !self.pods[&ordinal_of(id)].object.terminating;
        let keeps_quorum = self.is_quorum(|id| id != victim && stays(id));
        self.require(
            is_trial || keeps_quorum || !self.is_quorum(stays) || self.may_stop_majority,
            "a restore stops no majority that could not return when it checked",
        );
    }

    /// A member must have returned behind the fence, unless the status says that none can be spared.
    fn is_majority_proven(&self, note: &Note, observed: &Observed) -> bool {
        let has_returned =
            (self.pods.iter()).any(|(at, pod)| pod.is_fenced && self.is_serving(*at));
        let nodes = observed.ordinals.values().flat_map(|seen| &seen.node);
        let is_down = (nodes.flat_map(|node| &node.identity)).all(|own| own.leader.is_none());
        let able = (0..self.spec.replicas).filter(|at| self.could_return(*at));
        (has_returned || has_no_spare(note))
            && (is_down || able.count() > self.spec.replicas as usize / 2)
    }

    /// A backup of 0.11.0 only gets an order with a new pod.
    fn check_backup_order(&self, note: &Note) {
        let is_new = note.order.is_some()
            && !self.is_restoring()
            && (self.notes.restore.iter()).all(|it| it.request.key != note.request.key);
        self.require(
            !(is_new && self.restores.has_old_backup) || self.may_expect_admission(),
            "a restore stops no working backup that could not return",
        );
    }

    /// A step for an earlier state of the pod fails its precondition.
    fn working_member_stopped_by(&self, plan: &Plan) -> Option<MemberId> {
        let step = plan.step.as_ref()?;
        let ordinal = step.ordinal()?;
        let pod = self.pods.get(&ordinal)?;
        let stops = match step {
            Step::EvictPod { uid, .. } => pod.object.version.uid == *uid,
            Step::DeletePod { version, .. } => pod.object.version == *version,
            _ => false,
        };
        // A fenced pod still votes.
        let counts = !pod.is_fenced || self.lifts_fence_of_restore();
        let works = pod.object.ready && !pod.object.terminating && counts;
        (self.member_at(ordinal)).filter(|id| stops && works && self.is_live(*id))
    }

    /// Returns whether no restore is under way, and no change of the spec is pending.
    pub(super) fn lifts_fence_of_restore(&self) -> bool {
        (self.notes.restore.iter()).any(|it| !it.is_under_way())
            && self.notes.proven_template.as_ref() == Some(&self.spec.template)
    }

    fn could_return(&self, ordinal: u32) -> bool {
        self.may_expect_admission() && (self.skips_admission || !self.is_stranded(ordinal))
    }

    fn may_expect_admission(&self) -> bool {
        self.lacks_dry_run() || self.why_successor_refused().is_none()
    }
}

fn has_no_spare(note: &Note) -> bool {
    let mut warnings = note.proof.iter().flat_map(|proof| &proof.warnings);
    warnings.any(|it| it.contains("cannot spare a member"))
}
