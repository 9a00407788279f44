//! Chooses what a user should do next.

use raftery_diagnosis::Level;
use raftery_status::names::conditions::{BACKUP_CURRENT, RECONCILING, STALLED, WRITABLE};
use raftery_status::names::reasons::{NO_BACKUP, TOO_FEW_MEMBERS};

use super::freshness::Freshness;
use super::resource::{Condition, RaftCluster};

pub(super) const NOTHING_TO_DO: &str = "Nothing to do.";

pub(super) fn next_action(cluster: &RaftCluster, freshness: &Freshness<'_>) -> String {
    let mut findings = freshness.overview().into_iter().flat_map(|it| &it.findings);
    let worst = findings.find(|it| it.level >= Level::Warning);
    // The operator may see only one side, and advise replacing the other.
    let is_split = freshness.overview().is_some_and(|it| it.is_split);
    match (operators_next_action(cluster, freshness), worst) {
        (action, Some(worst)) if action == NOTHING_TO_DO || is_split => {
            format!("Resolve the problem \"{}\".", worst.title)
        }
        (action, None) if action == NOTHING_TO_DO => {
            // A cluster without a backup may be the user's choice, and its condition is shown anyway.
            let warning =
                cluster.find_condition(|it| it.is_disaster_warning() && it.reason != NO_BACKUP);
            warning.map_or(action, |it| it.message.clone())
        }
        (action, _) => action,
    }
}

fn operators_next_action(cluster: &RaftCluster, freshness: &Freshness<'_>) -> String {
    if freshness.is_stale() {
        return freshness.remedy();
    }
    let status = &cluster.status;
    let is_stalled = cluster.condition(STALLED, "True").is_some();
    if cluster.is_stopped() && !is_stalled {
        return match cluster.condition(BACKUP_CURRENT, "False") {
            Some(backup) => backup.message.clone(),
            None => format!("To start the cluster, run {}.", cluster.start_command()),
        };
    }
    let is_working = cluster.condition(RECONCILING, "True").is_some() && !is_stalled;
    let describe = cluster.kubectl("describe raftcluster", &[]);
    match (&status.advice, worst_condition(cluster)) {
        (Some(advice), _) if is_working => format!("If this does not resolve itself: {advice}"),
        (Some(advice), _) => advice.clone(),
        (None, _) if status.conditions.iter().any(Condition::is_ca_rotation) => {
            "Make sure that clients reload their certificates and CAs during each waiting period \
             of the rotation."
                .to_owned()
        }
        (None, Some(condition)) if condition.names_command() => condition.message.clone(),
        (None, _) if is_working || !freshness.lags.is_empty() => {
            "Wait for the operator.".to_owned()
        }
        (None, Some(Condition { kind, .. })) => {
            format!("Read the condition {kind} and the events with {describe}.")
        }
        (None, None) => without_failing_condition(cluster, &describe),
    }
}

/// Prefers a known problem, then one that names its own command, then the one about writes.
pub(super) fn worst_condition(cluster: &RaftCluster) -> Option<&Condition> {
    let conditions = (cluster.status.conditions.iter()).filter(|c| !c.is_disaster_warning());
    // One or two members are the user's choice.
    let failing =
        conditions.filter(|c| !c.is_normal() && !c.is_open_access() && c.reason != TOO_FEW_MEMBERS);
    failing.min_by_key(|c| {
        (
            c.status == "Unknown",
            !c.names_command(),
            c.kind != WRITABLE,
        )
    })
}

fn without_failing_condition(cluster: &RaftCluster, describe: &str) -> String {
    let status = &cluster.status;
    if !status.alarms.is_empty() || status.members.iter().any(|m| m.problem.is_some()) {
        format!("Read the events with {describe}.")
    } else if cluster.pending_requests().next().is_some() {
        "Wait for the operator. If the request stays pending, check that the operator is running."
            .to_owned()
    } else if status.members.iter().any(|m| m.shedding.is_some()) {
        "Check the CPU and the network of the member that sheds clients.".to_owned()
    } else if status.members.iter().any(|m| m.slow_since.is_some()) {
        "Check the disk and the network of each slow member.".to_owned()
    } else if status.conditions.iter().any(Condition::is_open_access) {
        "Clients need no certificate. Make sure that spec.network.clients admits only those that \
         may read and change all data."
            .to_owned()
    } else {
        NOTHING_TO_DO.to_owned()
    }
}
