//! Raises the cluster version when all members consent, and stores the progress of this member's upgrade trial.

use std::time::Duration;

use raftery_raft::LogIndex;
use raftery_state::{ClusterVersion, VersionPlan};
use tokio::time::sleep;

use crate::requests::DriverInput;
use crate::running::RunningMember;

/// A new cluster should have all features from its first request on.
/// So its members check more often after their start, for at most this many times.
const FIRST_RAISE_PERIOD: Duration = Duration::from_millis(10);
const FIRST_RAISE_CHECKS: usize = 1_000;

/// Returns this member's plan, and the index of the membership on which it is based.
pub(crate) fn plan(running: &RunningMember) -> (VersionPlan, LogIndex) {
    let membership = running.driver.status.borrow().membership.clone();
    let records = running.shared.members().borrow().clone();
    let (me, current) = (&running.me, running.shared.cluster_version());
    let consent_of = |id| match id == me.id {
        true => Some(me.trial.consent()),
        false => running.peer_versions.consent(id),
    };
    let plan = VersionPlan::new(current, me.id, &membership, &records, consent_of);
    (plan, membership.index)
}

/// Asks the driver to propose a version, unless the membership has changed since `membership`.
pub(crate) fn propose(running: &RunningMember, version: ClusterVersion, membership: LogIndex) {
    let input = DriverInput::RaiseClusterVersion(version, membership);
    // Ignore an error: the driver has ended.
    let _ = running.driver.inputs.send(input.into());
}

/// Raises the cluster version if this member leads and every member consents to a higher one. Returns true if so.
pub(super) fn raise(running: &RunningMember) -> bool {
    if !running.is_leader() {
        return false;
    }
    let (plan, membership) = plan(running);
    let raised = plan
        .raise_to
        .inspect(|to| propose(running, *to, membership));
    raised.is_some()
}

/// Raises the version of a new cluster as soon as it has a leader.
pub(super) async fn raise_first(running: &RunningMember) {
    for _ in 0..FIRST_RAISE_CHECKS {
        if running.me.boot.number > 1 || !is_below_highest(running) || raise(running) {
            return;
        }
        sleep(FIRST_RAISE_PERIOD).await;
    }
}

/// Stores this member's trial clock regularly, until the cluster has its highest version.
pub(super) async fn save_trial_clock(running: &RunningMember) {
    loop {
        sleep(running.me.trial.save_period()).await;
        if !is_below_highest(running) {
            return;
        }
        let trial = running.me.trial.clone();
        // It fails only if the runtime is stopping.
        let _ = tokio::task::spawn_blocking(move || trial.save()).await;
    }
}

fn is_below_highest(running: &RunningMember) -> bool {
    !running.driver.inputs.is_closed()
        && running.shared.cluster_version() < running.me.cluster_version_max
}
