//! Kubernetes events that tell users what the operator did and what changed.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::runtime::events::{Event, EventType, Recorder, Reporter};
use kube::{Client, Resource, ResourceExt};
use raftery_plan::certificates::{ClientSecret, Holder};
use raftery_plan::quotas::Level;
use raftery_plan::{ClusterView, Step, format_bytes};
use raftery_status::names::conditions::{
    BACKUP_CURRENT, CERTIFICATES_READY, CLIENTS_AUTHENTICATED, DISASTER_RECOVERY_READY,
    LEDGER_EXPORTED, NODE_LOST, PEERS_IDENTIFIED, QUORUM_HEALTHY, QUOTAS_APPLIED, READY, STALLED,
    STORAGE_FITS, WRITABLE,
};
use raftery_status::names::reasons::{
    BACKUP_NOT_CURRENT, NO_BACKUP, NO_BACKUP_YET, ROLLOUT_QUEUED, SHARED_NODE, SHARED_ZONE,
    WAITING_FOR_WINDOW,
};
use serde_json::json;
use tracing::warn;

use crate::api::{
    BackupJob, DesiredCluster, ImportPhase, RaftClusterStatus, RestorePhase, SheddingReason,
};
use crate::kubernetes::WatchedCluster;
use crate::observe::{BackupReport, Passwords, Snapshot};
use crate::resources::own_url_in_pod;

/// Kubernetes limits the length of an event's note.
const NOTE_BYTES_MAX: usize = 1024;

/// `replica` is the name of this replica of the operator.
pub(crate) async fn publish(
    client: &Client,
    replica: &str,
    cluster: &WatchedCluster,
    event: &Event,
) {
    let reporter = Reporter {
        controller: "raftery-operator".to_owned(),
        instance: Some(replica.to_owned()),
    };
    // A shared recorder would merge events with the same reason, and only keep the first note.
    let recorder = Recorder::new(client.clone(), reporter);
    if let Err(error) = recorder.publish(event, &cluster.object_ref(&())).await {
        warn!(%error, reason = event.reason, "cannot publish an event");
    }
}

pub(crate) fn warning(reason: &str, note: &str) -> Event {
    Event {
        type_: EventType::Warning,
        ..normal(reason, note)
    }
}

/// Reports a step that the operator took.
pub(crate) fn of_step(step: &Step, summary: &str) -> Option<Event> {
    match step {
        Step::MarkClaim { .. } | Step::AssignIdentity { .. } => None,
        Step::DeclineTransfer | Step::DeclineRecovery | Step::Recover { .. } => {
            Some(warning(step.kind(), summary))
        }
        _ => Some(normal(step.kind(), summary)),
    }
}

/// Reports the problems and recoveries between two statuses.
pub(crate) fn of_status(previous: &RaftClusterStatus, next: &RaftClusterStatus) -> Vec<Event> {
    let newly = |type_, status: &str| {
        let (known, now) = (previous.condition(type_), next.condition(type_)?);
        let is_new =
            known.is_none_or(|known| known.status != now.status || known.reason != now.reason);
        (is_new && now.status == status).then_some(now)
    };
    let mut events = Vec::new();
    for (type_, status) in [
        (STALLED, "True"),
        (QUORUM_HEALTHY, "False"),
        (LEDGER_EXPORTED, "False"),
        (BACKUP_CURRENT, "False"),
        (DISASTER_RECOVERY_READY, "False"),
        (CERTIFICATES_READY, "False"),
        (PEERS_IDENTIFIED, "False"),
        (CLIENTS_AUTHENTICATED, "False"),
        (STORAGE_FITS, "False"),
        (NODE_LOST, "True"),
    ] {
        // Every new member waits for its certificates, and every start for a leader. A missing backup is no change.
        let was_stopped = |known: &Condition| known.reason == "Stopped";
        if let Some(condition) = newly(type_, status)
            && !matches!(
                &*condition.reason,
                "Issuing" | BACKUP_NOT_CURRENT | NO_BACKUP | NO_BACKUP_YET
            )
            && !(condition.reason == "NoLeader"
                && previous.condition(type_).is_some_and(was_stopped))
        {
            let note = format!("{type_} is {status}: {}", condition.message);
            events.push(warning(&condition.reason, &note));
        }
    }
    events.extend(newly(READY, "True").map(|ready| normal("Ready", &ready.message)));
    events.extend(newly(BACKUP_CURRENT, "True").map(|it| normal("BackupCurrent", &it.message)));
    let writable = previous.condition(WRITABLE);
    let was_refused = |known: &Condition| {
        matches!(
            &*known.reason,
            "QuotaExceeded" | "DiskFull" | "MemoryFull" | "Corrupt"
        )
    };
    if writable.is_some_and(was_refused) && newly(WRITABLE, "True").is_some() {
        events.push(normal("Writable", "the cluster accepts writes again"));
    }
    let compacted = |status: &RaftClusterStatus| status.storage.as_ref()?.compacted_for_quota;
    if let Some(revision) = compacted(next).filter(|_| compacted(next) > compacted(previous)) {
        let note = format!(
            "the data had nearly reached the quota, or took half of the memory limit, so the leader \
             compacted the history before revision {revision}. To choose how much history is kept, set \
             spec.options.autoCompaction and autoCompactionAtQuota"
        );
        events.push(normal("HistoryCompacted", &note));
    }
    if previous.ledger_windows_lost.is_none() && next.ledger_windows_lost.is_some() {
        let note = "ledger windows were deleted before they were exported: MongoDB has been \
                    unavailable for longer than members keep them";
        events.push(warning("LedgerLost", note));
    }
    if previous.defaults.is_empty() && !next.defaults.is_empty() {
        let note = format!(
            "these defaults of the operator apply: {}",
            json!(next.defaults)
        );
        events.push(normal("DefaultsTaken", &note));
    }
    let queued = newly(READY, "False")
        .filter(|it| matches!(&*it.reason, ROLLOUT_QUEUED | WAITING_FOR_WINDOW));
    events.extend(queued.map(|it| normal(&it.reason, &it.message)));
    if let Some(audition) = next.notes().audition
        && previous.notes().audition.as_ref() != Some(&audition)
    {
        events.push(if audition.is_equal {
            normal("DataEqual", &audition.summary)
        } else {
            warning("DataNotCompared", &audition.summary)
        });
    }
    if let Some(it) = &next.restore
        && previous
            .restore
            .as_ref()
            .is_none_or(|old| (&old.request, &old.phase) != (&it.request, &it.phase))
    {
        let event = if it.phase == RestorePhase::Refused || it.phase == RestorePhase::Held {
            warning
        } else {
            normal
        };
        events.push(event(&format!("Restore{}", it.phase), &it.describe()));
    }
    let known = previous.notes().quarantined;
    for new in next.notes().quarantined {
        if known.iter().all(|old| old.id != new.id) {
            let note = format!(
                "member {} at ordinal {} is quarantined, and keeps its volume until you decide: {}",
                new.id, new.ordinal, new.proof
            );
            events.push(warning("MemberQuarantined", &note));
        }
    }
    let unapplied = newly(QUOTAS_APPLIED, "False").filter(|it| it.reason != "Pending");
    events.extend(unapplied.map(|it| warning(&it.reason, &it.message)));
    events.extend(of_quota_levels(previous, next));
    events.extend(of_growth(previous, next));
    events.extend(of_shedding(previous, next));
    let [known, moving] = [previous, next].map(|it| it.operator.planner().spread.moving.as_ref());
    events.extend((moving.filter(|_| moving != known)).map(|it| normal("MoveMember", &it.summary)));
    events.extend(of_spread(previous, next));
    events
}

/// Reports the rules whose level has risen, even if another rule was full already.
fn of_quota_levels(previous: &RaftClusterStatus, next: &RaftClusterStatus) -> Vec<Event> {
    let [old, new] = [previous, next].map(|it| it.quotas.clone().unwrap_or_default());
    let event = |mut rules: Vec<String>, level, reason, threshold| {
        rules.retain(|rule| old.level(rule) < level);
        let note = format!(
            "a prefix has reached {threshold} in these rules: {}",
            rules.join(", ")
        );
        (!rules.is_empty()).then(|| warning(reason, &note))
    };
    let nearly_full = event(
        new.nearly_full,
        Level::NearlyFull,
        "PrefixNearlyFull",
        "80 % of its quota",
    );
    let full = event(new.full, Level::Full, "PrefixFull", "its quota");
    nearly_full.into_iter().chain(full).collect()
}

fn of_growth(previous: &RaftClusterStatus, next: &RaftClusterStatus) -> Vec<Event> {
    let (old, new, mut events) = (previous.notes().grown, next.notes().grown, Vec::new());
    if let Some(bytes) = new
        .requested_bytes
        .filter(|it| Some(*it) > old.requested_bytes)
    {
        events.push(normal(
            "GrowVolumes",
            &format!("grow the volumes to {}", format_bytes(bytes)),
        ));
    }
    if let Some(bytes) = new
        .fallback_bytes
        .filter(|it| Some(*it) != old.fallback_bytes)
    {
        let size = format_bytes(bytes);
        let note = format!("request {size} for new PVCs, because the usual size is not available");
        events.push(normal("RequestSmallerVolume", &note));
    }
    if let Some(bytes) = new.quota_bytes.filter(|it| Some(*it) > old.quota_bytes) {
        let quota = format_bytes(bytes);
        let note = format!("raise the quota to {quota}, which restarts the pods one at a time");
        events.push(normal("RaiseQuota", &note));
    }
    events
}

/// An additional voter often shares a node for a moment, so only a ready cluster gets a warning.
fn of_spread(previous: &RaftClusterStatus, next: &RaftClusterStatus) -> Option<Event> {
    fn shared(status: &RaftClusterStatus) -> Option<&Condition> {
        status.condition(READY).filter(|it| it.status == "True")?;
        (status.conditions.iter()).find(|it| matches!(&*it.reason, SHARED_NODE | SHARED_ZONE))
    }
    let now = shared(next)?;
    let is_new = shared(previous).is_none_or(|known| known.reason != now.reason);
    is_new.then(|| warning(&now.reason, &now.message))
}

/// A member that is only behind gets no event, because that is normal after a restart.
fn of_shedding(previous: &RaftClusterStatus, next: &RaftClusterStatus) -> Vec<Event> {
    let changes = next.members.iter().filter_map(|member| {
        let known = previous
            .members
            .iter()
            .find(|known| known.id == member.id)?;
        let was_slow = known
            .shedding
            .as_ref()
            .is_some_and(|it| it.reason == SheddingReason::Slow);
        let who = format!("{} (member {})", member.name, member.id);
        match &member.shedding {
            Some(now) if now.reason == SheddingReason::Slow && !was_slow => {
                let note = format!(
                    "{who} is directing its clients to other members: {}",
                    now.message
                );
                Some(warning("SheddingClients", &note))
            }
            None if was_slow => Some(normal(
                "SheddingEnded",
                &format!("{who} no longer directs its clients to other members"),
            )),
            Some(_) | None => None,
        }
    });
    changes.collect()
}

/// Reports the end of the restore of `spec.bootstrap.backup`.
pub(crate) fn of_restore(
    desired: &DesiredCluster,
    report: Option<&BackupReport>,
    previous: &RaftClusterStatus,
    next: &RaftClusterStatus,
) -> Option<Event> {
    let (before, import) = (previous.import.as_ref()?, next.import.as_ref()?);
    if desired.is_restoring()
        || before.phase == ImportPhase::Finished
        || import.phase != ImportPhase::Finished
    {
        return None;
    }
    let url = BackupJob::restore(&desired.spec)?.ok()?.url;
    let own = BackupJob::own_backup(&desired.spec).and_then(Result::ok);
    let source = match (own, report.and_then(|it| it.restored_from.as_deref())) {
        (Some(own), Some(read))
            if read.trim_end_matches('/') == own_url_in_pod(&own).trim_end_matches('/') =>
        {
            format!(
                "{}, the cluster's own backup, which continues {url}",
                own.url
            )
        }
        // The members may report the end before the pod does.
        (Some(own), None) => format!("{url} or {}; the pod has not reported which", own.url),
        (Some(_), Some(_)) | (None, _) => url.clone(),
    };
    // The first write to a cluster has revision 2.
    Some(match import.revision {
        ..2 => normal(
            "StartedEmpty",
            &format!("no data was restored from {url}, so the cluster starts empty"),
        ),
        revision => normal(
            "Restored",
            &format!("restored revision {revision} from {source}"),
        ),
    })
}

/// Reports the members that became slow or recovered between two statuses.
pub(crate) fn of_slowness(
    view: &ClusterView<'_>,
    previous: &RaftClusterStatus,
    next: &RaftClusterStatus,
) -> Vec<Event> {
    let changes = view.members.iter().filter_map(|placed| {
        let is_slow = |status: &RaftClusterStatus| {
            status.members.iter().any(|member| {
                member.slow_since.is_some() && member.id == placed.member.id.to_string()
            })
        };
        let note = |state| format!("{placed} is {state}: {}", view.slowness_evidence(*placed));
        match (is_slow(previous), is_slow(next)) {
            (false, true) => Some(warning("MemberSlow", &note("much slower than the others"))),
            (true, false) => Some(normal("MemberRecovered", &note("no longer slow"))),
            (false, false) | (true, true) => None,
        }
    });
    changes.collect()
}

/// Returns reason and note of a warning for each request that is unwise or is ignored.
pub(crate) fn of_requests(
    desired: &DesiredCluster,
    view: &ClusterView<'_>,
) -> Vec<(&'static str, String)> {
    let mut ignored = desired.warnings.clone();
    if let (Some(id), Some(leader)) = (desired.goal.replace, view.leader)
        && !leader.identity.removed.contains(&id)
        && view.members.iter().all(|placed| placed.member.id != id)
    {
        ignored.push(format!(
            "the annotation raftery.dev/replace is ignored: there is no member {id}"
        ));
    }
    let mut warnings: Vec<_> = ignored
        .into_iter()
        .map(|note| ("InvalidAnnotation", note))
        .collect();
    warnings.extend(of_bootstrap(desired, view).map(|note| ("BootstrapIgnored", note.to_owned())));
    let size = desired.goal.replicas;
    if size > 0 && size.is_multiple_of(2) {
        let note = format!(
            "spec.replicas is {size}: this tolerates no more failures than {} members",
            size - 1
        );
        warnings.push(("EvenSize", note));
    }
    warnings
}

/// `spec.bootstrap` is read once. Describes a later change from which a user may expect more.
fn of_bootstrap(desired: &DesiredCluster, view: &ClusterView<'_>) -> Option<&'static str> {
    let own = view.leader.filter(|_| !desired.is_restoring())?.identity;
    if own.open && BackupJob::own_backup(&desired.spec).is_some() {
        return Some(
            "spec.bootstrap.backup names a different location than spec.backup. Remove its url \
             and its settings: otherwise a restore after a disaster needs both locations",
        );
    }
    // Without a chosen state, the field only prepares for a disaster.
    if let Some(restore) = desired.spec.restore() {
        return (own.open && restore.names_a_state()).then_some(
            "time, revision and history of spec.bootstrap.backup have no effect on a cluster \
             that serves clients: only a new one restores. Remove them, or a restore after a \
             disaster waits until you do",
        );
    }
    if desired.goal.awaits_import {
        return (own.open && own.import.is_none()).then_some(
            "spec.bootstrap.manual has no effect: this cluster was bootstrapped without it, and \
             only a new cluster can import. Create a RaftCluster with another name",
        );
    }
    own.is_importing().then_some(
        "the cluster keeps waiting for its import although its source was removed from the spec. To start \
         empty, delete the RaftCluster and its PVCs, and create it again",
    )
}

/// Returns reason and note of a warning if the operator takes over CAs that it has not created for
/// this RaftCluster.
pub(crate) fn of_adoption(
    desired: &DesiredCluster,
    snapshot: &Snapshot,
) -> Option<(&'static str, String)> {
    let secret = snapshot.credentials.ca.as_ref()?;
    let note = format!(
        "Secret {} belongs to no RaftCluster, and the operator adopts it. Whoever knows its keys has \
         access to all data. Unless it comes from your own backup or an earlier RaftCluster, run {}",
        secret.name_any(),
        desired
            .goal
            .kubectl(&format!("raftery rotate-ca {}", desired.name()))
    );
    let is_adopted = !secret
        .owner_references()
        .iter()
        .any(|it| it.uid == desired.uid);
    let is_adopted = is_adopted && snapshot.credentials.blocker.is_none();
    is_adopted.then_some(("AdoptedCA", note))
}

/// Returns reason and note of a warning for each Secret whose trouble stalls nothing. A Secret
/// `<name>-monitoring` of somebody else may be older than this operator.
pub(crate) fn of_secrets(
    snapshot: &Snapshot,
    passwords: &Passwords,
) -> Vec<(&'static str, String)> {
    let trimmed = passwords.trimmed.iter();
    let mut warnings: Vec<_> = trimmed
        .map(|note| ("PasswordTrimmed", note.clone()))
        .collect();
    let secrets = &snapshot.credentials.observed.limited;
    if let Some(ClientSecret::NameTaken(why)) = secrets.get(&Holder::Monitoring) {
        warnings.push((
            "NameTaken",
            format!("cannot issue the certificate for monitoring: {why}"),
        ));
    }
    warnings
}

pub(crate) fn normal(reason: &str, note: &str) -> Event {
    Event {
        type_: EventType::Normal,
        reason: reason.to_owned(),
        note: Some(note[..note.floor_char_boundary(NOTE_BYTES_MAX)].to_owned()),
        action: reason.to_owned(),
        secondary: None,
    }
}

#[cfg(test)]
mod tests {
    use raftery_walks::Model;
    use serde_json::json;

    use super::*;

    #[test]
    fn only_the_first_lost_windows_are_reported() {
        let status = |ledger_windows_lost| RaftClusterStatus {
            ledger_windows_lost,
            ..RaftClusterStatus::default()
        };
        for (previous, next, count) in [(None, None, 0), (None, Some(1), 1), (Some(1), Some(9), 0)]
        {
            assert_eq!(of_status(&status(previous), &status(next)).len(), count);
        }
    }

    #[test]
    fn a_new_image_that_passes_is_reported_once() {
        for (template, reason) in [
            ("image-good", "DataEqual"),
            ("image-mute", "DataNotCompared"),
        ] {
            let mut model = Model::founded(3);
            model.set_template(template);
            let (mut status, mut reasons) = (RaftClusterStatus::default(), Vec::new());
            for _ in 0..150 {
                let previous = status.clone();
                status.set_notes(model.turn().notes);
                reasons.extend(
                    of_status(&previous, &status)
                        .into_iter()
                        .map(|it| it.reason),
                );
            }
            assert_eq!(reasons, [reason]);
        }
    }

    #[test]
    fn a_move_is_announced_once() {
        let mut model = Model::new(3);
        model.machines.truncate(3);
        model.topology.get_or_insert_default().has_zonal_volumes = true;
        model.run(200);
        model.drain(1);
        model.run(100);
        model.machines[1].cordoned = false;
        let (mut status, mut events) = (RaftClusterStatus::default(), Vec::new());
        for _ in 0..120 {
            let previous = status.clone();
            status.set_notes(model.turn().notes);
            events.extend(of_status(&previous, &status));
        }
        assert_eq!((events.len(), &*events[0].reason), (1, "MoveMember"));
        assert!(events[0].note.as_ref().unwrap().contains("restart demo-1"));
    }

    #[test]
    fn a_later_change_of_the_bootstrap_causes_a_warning() {
        for (before, after) in [(false, false), (false, true), (true, false), (true, true)] {
            let mut model = Model::new(3);
            model.spec.awaits_import = before;
            model.run(60);
            let mut desired = DesiredCluster::example(json!({})).unwrap();
            desired.goal.awaits_import = after;
            let observed = model.observe();
            let view = ClusterView::new(&model.spec, &observed, model.notes.clone(), model.now);
            assert_eq!(
                of_requests(&desired, &view).len(),
                usize::from(before != after)
            );
        }
    }

    #[test]
    fn a_slow_member_and_its_recovery_are_reported_once() {
        let model = Model::founded(3);
        let observed = model.observe();
        let view = ClusterView::new(&model.spec, &observed, model.notes.clone(), model.now);
        let member = json!({
            "name": "demo-2", "id": model.notes.members[2].id, "ordinal": 2, "role": "Follower",
            "phase": "Active", "ready": true, "slowSince": model.now,
        });
        let slow = serde_json::from_value(json!({"members": [member]})).unwrap();
        let healthy = RaftClusterStatus::default();
        let events = of_slowness(&view, &healthy, &slow);
        assert_eq!((events.len(), &*events[0].reason), (1, "MemberSlow"));
        assert!(events[0].note.as_ref().unwrap().contains("Slowness"));
        assert!(of_slowness(&view, &slow, &slow).is_empty());
        assert_eq!(
            of_slowness(&view, &slow, &healthy)[0].reason,
            "MemberRecovered"
        );
    }
}
