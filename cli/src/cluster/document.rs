//! The output of `-o json` and `-o yaml`. Programs read it: fields may be added, but never renamed
//! or removed. Each field is always present, and null if its value is unknown.

use raftery_status::{BackupStatus, ClusterVersionStatus, MemberStatus, RestoreStatus};
use serde_json::{Value, json};

use super::advice::next_action;
use super::findings;
use super::freshness::Freshness;
use super::resource::RaftCluster;
use super::screen::Screen;

/// `screen` adapts the suggested commands to the user's program and context.
pub(super) fn document(cluster: &RaftCluster, freshness: &Freshness<'_>, screen: &Screen) -> Value {
    let status = &cluster.status;
    let pods = freshness.pods.as_ref().map(|pods| {
        let pods = pods.iter();
        Value::from_iter(pods.map(|pod| json!({"name": pod.name(), "ready": pod.is_ready()})))
    });
    let storage = status.storage.as_ref();
    let alarms = status
        .alarms
        .iter()
        .map(|it| json!({"type": it.type_, "member": it.member}));
    let rollout = status
        .rollout
        .as_ref()
        .map(|it| json!({"phase": it.phase, "waitingFor": it.waiting_for}));
    json!({
        "namespace": cluster.metadata.namespace,
        "name": cluster.metadata.name,
        "replicas": cluster.spec.replicas(),
        "readyReplicas": status.ready_replicas,
        "paused": cluster.spec.paused,
        "stopped": cluster.is_stopped(),
        "leader": status.leader,
        "version": status.version,
        "clusterVersion": status.cluster_version.as_ref().map(cluster_version),
        "clientAccess": status.client_access,
        "storage": {
            "dataBytes": storage.map(|it| it.data_bytes),
            "quotaBytes": storage.map(|it| it.quota_bytes),
            "diskFreeBytes": storage.and_then(|it| it.disk_free_bytes),
        },
        "alarms": Vec::from_iter(alarms),
        "import": status.import,
        "backup": status.backup.as_ref().map(backup),
        "recovery": status.recovery,
        "restore": status.restore.as_ref().map(restore),
        "rollout": rollout,
        "defaults": status.defaults,
        "deletionProtection": cluster.spec.deletion_protection,
        "members": Vec::from_iter(status.members.iter().map(member)),
        "conditions": status.conditions,
        "pending": Vec::from_iter(cluster.pending_requests()),
        "plan": status.plan,
        "next": screen.adapt_commands(&next_action(cluster, freshness)),
        "diagnosis": freshness.overview().map(findings::document),
        "diagnosisError": freshness.diagnosis.and_then(|it| it.as_ref().err()),
        "staleness": {
            "stale": freshness.is_stale(),
            "causes": freshness.findings,
            "recentChanges": freshness.lags,
            "unchecked": freshness.unchecked,
            "pods": pods,
        },
    })
}

pub(crate) fn cluster_version(it: &ClusterVersionStatus) -> Value {
    let trial = (it.trial.as_ref()).map(|it| json!({"next": it.next, "endsAt": it.ends_at}));
    json!({"current": it.current, "oldestRelease": it.oldest_release, "trial": trial})
}

fn backup(it: &BackupStatus) -> Value {
    json!({
        "url": it.url, "history": it.history, "revision": it.revision,
        "recoverableFrom": it.recoverable_from, "recoverableUntil": it.recoverable_until,
        "verifiedAt": it.verified_at, "fork": it.fork, "stoppedAtRevision": it.stopped_at_revision,
        "complete": it.complete,
    })
}

fn restore(it: &RestoreStatus) -> Value {
    let progress = (it.progress.as_ref())
        .map(|it| json!({"step": it.step, "percent": it.percent, "secondsLeft": it.seconds_left}));
    json!({
        "request": it.request, "phase": it.phase, "message": it.message, "progress": progress,
        "advice": it.advice, "dryRun": it.dry_run, "discard": it.discard, "target": it.target,
        "revisionBefore": it.revision_before, "undo": it.undo,
    })
}

fn member(it: &MemberStatus) -> Value {
    json!({
        "name": it.name, "id": it.id, "role": it.role, "phase": it.phase, "ready": it.ready,
        "nodeName": it.node_name, "claim": it.claim, "capacity": it.capacity,
        "diskFreeBytes": it.disk_free_bytes, "problem": it.problem, "quarantined": it.quarantined,
        "score": it.score, "fastScore": it.fast_score, "rank": it.rank,
        "lastVerdict": it.last_verdict, "slowSince": it.slow_since, "shedding": it.shedding,
    })
}
