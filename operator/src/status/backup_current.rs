//! `status.backup`, and the condition `BackupCurrent`: the backup follows the cluster closely. The
//! condition also describes a restore. It is absent if there is neither.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use raftery_status::CHECKING_FOR_WRITER;
use raftery_status::names::conditions::{BACKUP_CURRENT, RECONCILING, STALLED};
use raftery_status::names::reasons::POD_FAILING;

use super::backup_stopped;
use super::conditions::ConditionValue;
use super::inputs::StatusInputs;
use super::problem::Problem;
use crate::api::{
    BackupFork, BackupJob, BackupStatus, BackupTask, ClientAccess, DesiredCluster,
    RaftClusterStatus,
};
use crate::backup::{BackupPlan, Stage};
use crate::observe::{BackupPodState, BackupReport, ObservedBackup, Snapshot};
use crate::resources::{BACKUP_PORT, BackupWorkload, backup_name};

const MEMBERS_RESTARTING: &str = "MembersRestarting";

/// The time for a new pod to serve, and for the backup to reconnect and make progress.
const RECONNECT_TIME: SignedDuration = SignedDuration::from_secs(60);
/// GitOps tools give up on a stalled object, so a short failure of a restore must not count.
const RESTORE_STALLS_AFTER: SignedDuration = SignedDuration::from_secs(30);
const ERRORS_MAX: usize = 3;
const ERROR_CHARS_MAX: usize = 2000;

/// The options in the errors of a restore, and the fields that set them.
const RESTORE_FIELDS: [(&str, &str); 4] = [
    ("--history", "spec.bootstrap.backup.history"),
    ("--revision", "spec.bootstrap.backup.revision"),
    ("--time", "spec.bootstrap.backup.time"),
    (
        "--start-empty",
        "spec.bootstrap.backup.ifMissing: StartEmpty",
    ),
];

/// The last figures stay while the pod is away or knows none, because they matter most in an outage.
pub(crate) fn backup_status(
    desired: &DesiredCluster,
    seen: Option<&ObservedBackup>,
    previous: Option<&BackupStatus>,
) -> Option<BackupStatus> {
    let url = desired.spec.backup.as_ref()?.url()?;
    let reported = seen
        .and_then(|seen| seen.report_on(url))
        .filter(|it| it.recoverable_until.is_some());
    let Some(report) = reported else {
        return previous.filter(|known| known.url == url).cloned();
    };
    // Kubernetes stores whole seconds. Rounding inwards keeps both ends restorable.
    let time = |at: Timestamp, added| {
        Timestamp::from_second(at.as_second() + added)
            .ok()
            .map(Time)
    };
    let until = report.recoverable_until.and_then(|at| time(at, 0));
    let from =
        (report.recoverable_from).and_then(|at| time(at, (at.subsec_nanosecond() > 0).into()));
    Some(BackupStatus {
        url: url.to_owned(),
        history: report.history.clone(),
        revision: report.revision,
        recoverable_from: from.filter(|from| Some(from) <= until.as_ref()),
        recoverable_until: until,
        verified_at: report.verified_at.and_then(|at| time(at, 0)),
        fork: report.fork.clone(),
        ..BackupStatus::default()
    })
}

pub(super) fn condition(inputs: &StatusInputs<'_>) -> Option<ConditionValue> {
    let (mut value, desired) = (of_plan(inputs)?, inputs.desired);
    if desired.restores_own_backup() && inputs.backup.stage == Stage::Importing {
        // Unlike a field, this command leaves nothing in the manifest that would apply to the next disaster.
        let start_empty = desired.goal.kubectl(&format!(
            r#"raftery backup restore {} "file://$(mktemp -d)" --start-empty"#,
            desired.name()
        ));
        value.message = format!(
            "{}. The new cluster serves clients once it has restored its own backup, or has found \
             that there is none. To start empty instead, run {start_empty}.",
            value.message.trim_end_matches('.')
        );
    }
    Some(value)
}

fn of_plan(inputs: &StatusInputs<'_>) -> Option<ConditionValue> {
    if let Some(problem) = &inputs.backup_problem {
        let message = format!("{}. {}", problem.summary, problem.advice);
        return Some(ConditionValue::no(problem.reason, message));
    }
    if let Some(stopped) = backup_stopped::condition(inputs) {
        return Some(stopped);
    }
    let (plan, seen) = inputs.backup.planned.as_ref()?;
    let desired = inputs.desired;
    let starting = |message: &str| ConditionValue::unknown("Starting", message);
    Some(match plan {
        BackupPlan::Remove => {
            let name = seen.deployment.as_ref()?.metadata.name.as_ref()?;
            let message =
                format!("Deployment {name} is no longer needed. The backup's objects stay");
            ConditionValue::unknown("Stopping", message)
        }
        BackupPlan::Hold { reason, message } => ConditionValue::no(reason, message),
        _ if desired.spec.replicas == 0 && !desired.spec.paused && !inputs.is_stop_delayed() => {
            ConditionValue::unknown(
                "Stopped",
                "spec.replicas is 0; whether the backup has the last writes was not recorded",
            )
        }
        BackupPlan::Wait(message) => starting(message),
        BackupPlan::Run(workload) => {
            let mut value = of_pod(inputs, seen, workload);
            if let Some(why) = &inputs.backup.held {
                value.warn(why);
            }
            value
        }
    })
}

/// Returns the fault of a restore once it has lasted. A backup's faults never stall the cluster.
pub(crate) fn restore_problem(
    desired: &DesiredCluster,
    stage: Stage,
    previous: &RaftClusterStatus,
    now: Timestamp,
) -> Option<Problem> {
    let restores = desired.spec.restore().is_some() || desired.is_restoring();
    if !restores || stage != Stage::Importing {
        return None;
    }
    let known = previous.condition(BACKUP_CURRENT)?;
    let has_lasted = now.duration_since(known.last_transition_time.0) >= RESTORE_STALLS_AFTER;
    let is_current = known.observed_generation == Some(desired.goal.generation);
    let fixed_target = match desired.is_restoring() {
        true => {
            " Its target can no longer be changed. For another target, create the cluster again with spec.bootstrap.backup."
        }
        false => "",
    };
    (known.status == "False" && has_lasted && is_current).then(|| Problem {
        reason: "RestoreFailing",
        summary: known.message.clone(),
        advice: format!(
            "The restore continues once the cause is gone; follow it with {}.{fixed_target}",
            desired
                .goal
                .kubectl(&format!("raftery status {}", desired.name()))
        ),
        stalls: true,
    })
}

/// Returns whether a member's pod was just deleted or created, as in a rollout or a drain. That
/// excuses no failure that began earlier. A container that crashes keeps its pod.
pub(crate) fn may_be_reconnecting(
    snapshot: &Snapshot,
    previous: &RaftClusterStatus,
    now: Timestamp,
) -> bool {
    let Some(known) = previous.condition(BACKUP_CURRENT) else {
        return false;
    };
    let pods = snapshot.children.pods.values().map(|pod| &pod.metadata);
    let changes = pods.flat_map(|it| it.creation_timestamp.iter().chain(&it.deletion_timestamp));
    // A deleted pod may have no successor.
    let began = (known.reason == MEMBERS_RESTARTING).then_some(&known.last_transition_time);
    previous.backup.is_some()
        && known.status != "False"
        && (changes.chain(began)).any(|at| now.duration_since(at.0).abs() < RECONNECT_TIME)
}

/// Removes what changes all the time: the figures, and the numbers and request IDs in the pod's errors.
pub(super) fn clear_numbers(status: &mut RaftClusterStatus) {
    if let Some(backup) = &mut status.backup {
        (
            backup.revision,
            backup.recoverable_from,
            backup.recoverable_until,
        ) = (None, None, None);
        backup.verified_at = (backup.verified_at.as_ref()).map(|_| Time(Timestamp::UNIX_EPOCH));
    }
    if (status.condition(BACKUP_CURRENT)).is_some_and(|known| known.status == "False") {
        for condition in &mut status.conditions {
            if matches!(&*condition.type_, BACKUP_CURRENT | STALLED | RECONCILING) {
                let words = condition.message.split_whitespace();
                condition.message = words
                    .filter(|it| !it.contains(|c: char| c.is_ascii_digit()))
                    .collect();
            }
        }
    }
}

fn of_pod(
    inputs: &StatusInputs<'_>,
    seen: &ObservedBackup,
    workload: &BackupWorkload,
) -> ConditionValue {
    let (desired, hash) = (inputs.desired, workload.hash(inputs.desired));
    let deployment = backup_name(desired.name());
    let is_held = inputs.backup.held.is_some();
    let Some(pod) = (seen.pod.as_ref()).filter(|pod| is_held || pod.template == hash) else {
        return match seen.creation_failure() {
            _ if inputs.plan.workload.is_none() => ConditionValue::unknown(
                "Paused",
                format!(
                    "Deployment {deployment} doesn't follow the spec while the cluster is paused or blocked"
                ),
            ),
            Some(why) => ConditionValue::no(
                POD_FAILING,
                format!(
                    "the pod cannot be created: {why}. See {}.",
                    desired
                        .goal
                        .kubectl(&format!("describe deployment {deployment}"))
                ),
            ),
            None => ConditionValue::unknown(
                "Starting",
                format!("Deployment {deployment} creates its pod"),
            ),
        };
    };
    let name = &pod.name;
    match &pod.state {
        BackupPodState::Starting => {
            ConditionValue::unknown("Starting", format!("pod {name} is starting"))
        }
        BackupPodState::Failing(why) => ConditionValue::no(
            POD_FAILING,
            format!(
                "pod {name} does not run: {}. See {}.",
                with_fields(desired, &workload.job, why),
                desired.goal.kubectl(&format!("describe pod {name}"))
            ),
        ),
        BackupPodState::Silent(why) => ConditionValue::unknown(
            "NoContact",
            format!(
                "pod {name} gives no status: {why}. Check that port {BACKUP_PORT} admits the operator \
                 with {}.",
                desired.goal.kubectl("describe networkpolicies")
            ),
        ),
        BackupPodState::Reports(report) => {
            let url = pod.url.as_ref().unwrap_or(&workload.job.url);
            of_report(inputs, &workload.job, url, report)
        }
    }
}

/// `url` is that of the pod, which differs from the job's while a change is held.
fn of_report(
    inputs: &StatusInputs<'_>,
    job: &BackupJob,
    url: &str,
    report: &BackupReport,
) -> ConditionValue {
    let desired = inputs.desired;
    let logs = desired
        .goal
        .kubectl(&format!("logs deployment/{}", backup_name(desired.name())));
    if let Some(fork) = &report.fork {
        let mut message = describe_fork(desired, url, report.history.as_deref(), fork);
        // One of the errors is the fork.
        if report.errors.len() > 1 {
            message = format!("{message} The pod has other errors too; see {logs}.");
        }
        return ConditionValue::no("Forked", message);
    }
    // Each default restore begins with this check, so it must not stall the cluster.
    if let [only] = &*report.errors
        && let Some(at) = only.find(CHECKING_FOR_WRITER)
    {
        return ConditionValue::unknown("Restoring", with_fields(desired, job, &only[at..]));
    }
    if !report.errors.is_empty() && !job.is_restore() && inputs.backup.may_be_reconnecting {
        let message = format!("the backup is interrupted while members restart; see {logs}");
        return ConditionValue::unknown(MEMBERS_RESTARTING, message);
    }
    if !report.errors.is_empty() {
        let errors = Vec::from_iter(
            report
                .errors
                .iter()
                .take(ERRORS_MAX)
                .map(|it| with_fields(desired, job, it)),
        );
        // The text of the errors only adds a sentence of advice. It decides neither the status nor the reason.
        let needs_password = desired.client_access() != ClientAccess::MutualTls
            && inputs.view.auth().is_some_and(|auth| auth.is_enabled)
            && errors.iter().any(|error| error.contains("--user"));
        let login = match needs_password {
            true => {
                " Certificates don't count with this spec.clientAccess: add the keys ETCDCTL_USER and \
                     ETCDCTL_PASSWORD to the Secret of credentialsSecretRef."
            }
            false => "",
        };
        let reason = if job.is_restore() {
            "RestoreFailing"
        } else {
            "BackupFailing"
        };
        let message = format!(
            "{}.{login} The pod keeps trying; see {logs}.",
            errors.join("; ")
        );
        return ConditionValue::no(reason, message);
    }
    let BackupTask::Run { interval, .. } = job.task else {
        return ConditionValue::unknown("Restoring", format!("restoring {url}"));
    };
    let (cluster, limit) = (
        inputs.plan.notes.cluster_id,
        BackupReport::lag_seconds_max(interval),
    );
    if report.is_current() {
        return ConditionValue::yes("Current", format!("{url} follows the cluster"));
    }
    match report.lag_behind(cluster) {
        Some(lag) if lag > limit => ConditionValue::no(
            "Lagging",
            format!(
                "{url} is more than {limit} s behind; status.backup.recoverableUntil says how far. Check \
                 that the cluster has a leader, and that the pod has enough CPU and bandwidth; see {logs}."
            ),
        ),
        Some(_) | None => {
            ConditionValue::unknown("Starting", format!("catching up with the cluster in {url}"))
        }
    }
}

fn describe_fork(
    desired: &DesiredCluster,
    url: &str,
    own: Option<&str>,
    fork: &BackupFork,
) -> String {
    let BackupFork {
        history,
        revision,
        cluster_revision,
    } = fork;
    // Until the new history has a base, the pod may still describe the other one.
    let own = own.filter(|own| own != history).unwrap_or("NEW_HISTORY");
    let (goal, name) = (&desired.goal, desired.name());
    let (pod, url) = (backup_name(name), url.replace('\'', r"'\''"));
    format!(
        "history {history} of the backup has revision {revision}, but the cluster went on from \
         revision {cluster_revision} without it, as after a restore of older volumes. Both are kept \
         until you choose. To return to the backup's data, run {}. To keep the cluster's data, run {}.",
        goal.kubectl(&format!("raftery restore {name} --history {history}")),
        goal.kubectl(&format!(
            "exec deployment/{pod} -- /raftery backup choose '{url}' --history {own}"
        ))
    )
}

/// Puts an error of the pod on one line, with the fields of the spec in place of options.
pub(crate) fn with_fields(desired: &DesiredCluster, job: &BackupJob, error: &str) -> String {
    let words = Vec::from_iter(error.trim_end_matches('.').split_whitespace());
    let text = String::from_iter(words.join(" ").chars().take(ERROR_CHARS_MAX));
    let text = text.replace("--key-file", "keySecretRef").replace(
        "--allow-plaintext",
        "the variable RAFTERY_BACKUP_ALLOW_PLAINTEXT=true in spec.backup.env",
    );
    let fields = RESTORE_FIELDS
        .iter()
        .filter(|_| job.is_restore() && !desired.is_restoring());
    fields.fold(text, |text, (option, field)| text.replace(option, field))
}
