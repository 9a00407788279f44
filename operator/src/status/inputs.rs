//! What the status depends on.

use std::sync::Arc;

use raftery_plan::teams::Verdicts;
use raftery_plan::{ClusterView, Plan, PlanState, backup_stop, certificates, users};

use super::conditions::ConditionValue;
use super::problem::Problem;
use crate::api::{BackupStatus, DesiredCluster, RolloutStatus};
use crate::backup::{BackupPlan, Stage};
use crate::observe::{BackupReport, ObservedBackup, ObservedMongodb, Passwords, Snapshot};

pub(crate) struct StatusInputs<'a> {
    pub(crate) desired: &'a DesiredCluster,
    pub(crate) snapshot: &'a Snapshot,
    pub(crate) view: &'a ClusterView<'a>,
    pub(crate) plan: &'a Plan,
    pub(crate) certificates: &'a certificates::Plan,
    pub(crate) users: &'a UsersInputs,
    /// The plan is for the template that runs, not for that of the spec.
    pub(crate) is_template_refused: bool,
    /// The most important one first.
    pub(crate) problems: Vec<Problem>,
    /// `None` if it could not be read.
    pub(crate) mongodb: Option<&'a ObservedMongodb>,
    pub(crate) mongodb_plan: &'a raftery_plan::mongodb::Plan,
    pub(crate) mongodb_problem: Option<Problem>,
    /// Why a working MongoDB does not get its due restart.
    pub(crate) mongodb_held: Option<&'a str>,
    /// Whether that holds back a change of its resources.
    pub(crate) is_mongodb_refused: bool,
    pub(crate) backup: &'a BackupInputs,
    pub(crate) backup_problem: Option<Problem>,
    pub(crate) rollout: Option<&'a RolloutStatus>,
    /// The condition `MonitoringReady`.
    pub(crate) monitoring: Option<ConditionValue>,
}

/// The plan for the backup, and what it is based on.
#[derive(Default)]
pub(crate) struct BackupInputs {
    pub(crate) stage: Stage,
    pub(crate) status: Option<BackupStatus>,
    pub(crate) stop: Option<backup_stop::Stop>,
    /// The pod may have lost its connection only because a member has restarted.
    pub(crate) may_be_reconnecting: bool,
    /// `None` if the cluster has no backup, or if its objects could not be read.
    pub(crate) planned: Option<(BackupPlan, ObservedBackup)>,
    /// Why a working pod keeps running although the plan would replace it.
    pub(crate) held: Option<String>,
    /// The cause of that is a change that would stop the backup.
    pub(crate) is_change_refused: bool,
    /// The backup runs with earlier settings than those of the spec.
    pub(crate) is_rolled_back: bool,
}

impl BackupInputs {
    pub(crate) fn is_stopping(&self) -> bool {
        self.stop.is_some_and(|stop| stop.is_under_way())
    }

    pub(crate) fn report(&self) -> Option<&BackupReport> {
        self.planned.as_ref()?.1.report()
    }
}

/// The plan for the users, and what it is based on.
#[derive(Default)]
pub(crate) struct UsersInputs {
    pub(crate) plan: users::Plan,
    pub(crate) passwords: Passwords,
    pub(crate) teams: Arc<Verdicts>,
}

impl UsersInputs {
    /// Returns whether the users are about to change without a person's help.
    pub(crate) fn is_pending(&self) -> bool {
        self.plan.step_kind().is_some()
            || self.passwords.error.is_some()
            || self.plan == users::Plan::AwaitVersion
    }
}

impl StatusInputs<'_> {
    /// Returns whether the operator keeps the pods running although `spec.replicas` is 0.
    pub(super) fn is_stop_delayed(&self) -> bool {
        self.desired.goal.replicas == 0
            && (self.plan.workload.as_ref()).is_some_and(|it| it.replicas > 0)
    }

    /// Returns whether there may be a leader although the operator sees none.
    pub(super) fn lacks_contact(&self) -> bool {
        let mut pods = self
            .snapshot
            .observed
            .ordinals
            .values()
            .flat_map(|seen| &seen.pod);
        let state = self.plan.state;
        state == PlanState::NoContact
            || self.snapshot.children.has_orphans
            || (matches!(state, PlanState::Blocked | PlanState::Paused)
                && pods.any(|pod| pod.ready))
    }
}
