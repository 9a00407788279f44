//! `raftery status`, `plan` and `members`.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use raftery_status::names::conditions::STALLED;
use raftery_status::{
    AlarmStatus, AlarmType, ClientAccess, ImportPhase, ImportStatus, RecoveryStatus, RolloutPhase,
    RolloutStatus, StorageStatus, SurvivorStatus,
};

use super::advice::next_action;
use super::backup;
use super::findings;
use super::freshness::Freshness;
use super::origin::{describe_progress, describe_restore};
use super::resource::{Condition, Member, RaftCluster, Status};
use super::screen::{self, Screen};
use crate::output::format_bytes;

type Column = screen::Column<Member>;

const POD: Column = ("POD", |m| Some(m.name.clone()));
const ID: Column = ("ID", |m| Some(m.id.clone()));
const ROLE: Column = ("ROLE", |m| Some(m.role.to_string()));
const PHASE: Column = ("PHASE", |m| Some(m.phase.to_string()));
const READY: Column = ("READY", |m| Some(if m.ready { "yes" } else { "no" }.into()));
const SCORE: Column = ("SCORE", |m| Some(m.score?.to_string()));
const SLOWNESS: Column = ("SLOWNESS", |m| Some(m.fast_score?.to_string()));
const RANK: Column = ("RANK", |m| Some(m.rank?.to_string()));
const CLAIM: Column = ("CLAIM", |m| m.claim.clone());
const DISK: Column = ("DISK", |m| m.capacity.clone());
const FREE: Column = ("FREE", |m| m.disk_free_bytes.map(format_bytes));
const NODE: Column = ("NODE", |m| m.node_name.clone());
const VERDICT: Column = ("LAST VERDICT", |m| m.last_verdict.clone());

pub(super) fn status(cluster: &RaftCluster, freshness: &Freshness<'_>, screen: &mut Screen) {
    let status = &cluster.status;
    if let Some(overview) = freshness.overview().filter(|it| it.is_split) {
        // The operator may see only one side.
        findings::summary(overview, str::to_owned, screen);
        return findings::details(overview, str::to_owned, screen);
    }
    if !cluster.has_status() {
        screen.paragraph("", &format!("{cluster}: no status"));
        show_freshness(freshness, screen);
        return show_plan(cluster, freshness, screen);
    }
    if freshness.is_stale() {
        screen.paragraph("", &format!("{cluster}: the status is stale"));
        show_freshness(freshness, screen);
        screen.section();
        screen.paragraph(
            "",
            "The operator's last report follows. It may no longer be true.",
        );
    } else {
        screen.paragraph("", &format!("{cluster}: {}", summary(cluster, freshness)));
        show_freshness(freshness, screen);
    }
    show_service(cluster, screen);
    screen.section();
    let mut columns = vec![POD, ROLE, PHASE, READY, SCORE, SLOWNESS, DISK];
    if status.members.iter().any(|m| m.disk_free_bytes.is_some()) {
        columns.push(FREE);
    }
    columns.extend([NODE, VERDICT]);
    show_members(cluster, &columns, screen);
    screen.section();
    match freshness.diagnosis {
        Some(Ok(overview)) => {
            findings::show(overview, str::to_owned, screen);
            findings::lost_keys(overview, screen);
        }
        Some(Err(cause)) => screen.final_paragraph(
            "Note:    ",
            &format!(
                "Latency and errors are unknown, because the members could not be queried: {cause}"
            ),
        ),
        None => {}
    }
    if !cluster.is_stopped() {
        show_problems(&status.members, screen);
    }
    screen.section();
    if let Some(recovery) = &status.recovery {
        show_survivors(cluster, recovery, screen);
        screen.section();
    }
    let next = next_action(cluster, freshness);
    let kinds = status.conditions.iter().map(|c| c.kind.len());
    let width = kinds.max().unwrap_or_default();
    for condition in &status.conditions {
        let label = format!("{:<width$}  {:<8}", condition.kind, condition.status);
        screen.paragraph(&label, &describe_condition(status, condition, &next));
    }
    screen.section();
    show_plan(cluster, freshness, screen);
}

pub(super) fn plan(cluster: &RaftCluster, freshness: &Freshness<'_>, screen: &mut Screen) {
    show_freshness(freshness, screen);
    if let Some(stalled) = cluster.condition(STALLED, "True") {
        let next = next_action(cluster, freshness);
        screen.paragraph(
            "Stalled: ",
            &describe_condition(&cluster.status, stalled, &next),
        );
    }
    show_plan(cluster, freshness, screen);
}

pub(super) fn members(cluster: &RaftCluster, freshness: &Freshness<'_>, screen: &mut Screen) {
    show_freshness(freshness, screen);
    if freshness.is_stale() {
        screen.paragraph("Next:    ", &freshness.remedy());
    }
    let columns = [
        POD, ID, ROLE, PHASE, READY, SCORE, SLOWNESS, RANK, CLAIM, NODE,
    ];
    show_members(cluster, &columns, screen);
}

/// Shows why the status is stale or may be so. Shows nothing if it is current.
pub(super) fn show_freshness(freshness: &Freshness<'_>, screen: &mut Screen) {
    for finding in &freshness.findings {
        screen.paragraph("Stale:   ", &finding.message);
    }
    if let Some(pods) = freshness.describe_pods().filter(|_| freshness.is_stale()) {
        screen.paragraph("Pods:    ", &pods);
    }
    let lags = freshness.lags.iter().filter(|_| !freshness.is_stale());
    for note in lags.chain(&freshness.unchecked) {
        screen.paragraph("Note:    ", note);
    }
}

/// TERM and INDEX are those of the last entry, which decide whose data is the newest.
pub(super) fn show_survivors(
    cluster: &RaftCluster,
    recovery: &RecoveryStatus,
    screen: &mut Screen,
) {
    let is_quarantined = |survivor: &SurvivorStatus| cluster.quarantined(&survivor.id).is_some();
    let comparable = recovery.survivors.iter().filter(|it| !is_quarantined(it));
    let newest = comparable.map(SurvivorStatus::last_entry).max();
    let row = |survivor: &SurvivorStatus| {
        let is_newest = Some(survivor.last_entry()) == newest;
        let mut cells = vec![survivor.pod.clone(), survivor.id.clone()];
        cells.extend([survivor.term, survivor.index, survivor.revision].map(|n| n.to_string()));
        let data = match is_newest {
            _ if is_quarantined(survivor) => "diverged",
            true => "newest",
            false => "older",
        };
        cells.push(data.to_owned());
        cells
    };
    let headings = ["SURVIVOR", "ID", "TERM", "INDEX", "REVISION", "DATA"];
    screen.table(&headings, recovery.survivors.iter().map(row));
    if !recovery.silent.is_empty() {
        let pods = recovery.silent.join(", ");
        screen.paragraph(
            "Missing: ",
            &format!("{pods} (unreachable, and may have newer data)"),
        );
    }
}

fn summary(cluster: &RaftCluster, freshness: &Freshness<'_>) -> String {
    let status = &cluster.status;
    if cluster.is_stopped() {
        let has_pods = freshness.pods.as_ref().is_some_and(|pods| !pods.is_empty());
        let is_running = has_pods || status.ready_replicas > 0;
        let state = if is_running { "stopping" } else { "stopped" };
        let data = match &status.restore {
            Some(it) if !it.has_ended() && !it.keeps_old_data() => {
                "only the backup has the data, and the restore goes on after a start"
            }
            _ => "the volumes keep the data",
        };
        return format!("{state} (spec.replicas is 0); {data}");
    }
    format!(
        "{} of {} members ready, leader {}, version {}",
        status.ready_replicas,
        cluster.spec.replicas(),
        status.leader.as_deref().unwrap_or("unknown"),
        status.version.as_deref().unwrap_or("unknown"),
    )
}

/// Shows what clients find. Operators before 0.3 report none of it.
fn show_service(cluster: &RaftCluster, screen: &mut Screen) {
    if let Some(import) = &cluster.status.import {
        screen.paragraph("Import:  ", &describe_import(cluster, import));
    }
    for alarm in &cluster.status.alarms {
        screen.paragraph("Alarm:   ", &describe_alarm(alarm));
    }
    if let Some(storage) = cluster.status.storage.as_ref().map(describe_storage) {
        let growth = cluster
            .max_size()
            .map(|it| format!(", volumes grow up to {it}"));
        screen.paragraph("Storage: ", &(storage + &growth.unwrap_or_default()));
    }
    if let Some(version) = &cluster.status.cluster_version {
        screen.paragraph("Version: ", &version.to_string());
    }
    if let Some(access) = describe_access(cluster) {
        screen.paragraph("Clients: ", &access);
    }
    if let Some(stored) = &cluster.status.backup {
        screen.paragraph("Backup:  ", &backup::describe(stored));
    }
    if let Some(restore) = &cluster.status.restore {
        screen.paragraph(
            "Restore: ",
            &format!("{}: {}", restore.phase, describe_restore(restore)),
        );
        if let Some(progress) = &restore.progress {
            screen.paragraph("         ", &describe_progress(progress));
        }
    }
    if let Some(rollout) = &cluster.status.rollout {
        screen.paragraph("Rollout: ", &describe_rollout(rollout));
    }
    if let Some(defaults) = cluster.status.defaults.as_ref().filter(|it| !it.is_empty()) {
        let sections = Vec::from_iter(defaults.keys().map(String::as_str)).join(", ");
        screen.paragraph(
            "Chart:   ",
            &format!("its defaults apply to {sections} (status.defaults)"),
        );
    }
    if cluster.spec.deletion_protection {
        screen.paragraph("Guard:   ", "spec.deletionProtection is set");
    }
}

fn describe_rollout(RolloutStatus { phase, waiting_for }: &RolloutStatus) -> String {
    let state = match phase.known() {
        Some(RolloutPhase::Waiting) if waiting_for.is_empty() => "waits for a slot".to_owned(),
        Some(RolloutPhase::Waiting) => {
            format!("waits behind {} for a slot", waiting_for.join(", "))
        }
        Some(RolloutPhase::Failed) => {
            "has failed, and until you correct or undo it, keeps its slot".to_owned()
        }
        _ => "has a slot".to_owned(),
    };
    format!("{state} within the operator's limit (maxConcurrentRollouts)")
}

fn describe_import(cluster: &RaftCluster, import: &ImportStatus) -> String {
    let source = format!("a snapshot at revision {}", import.revision);
    match import.phase.known() {
        Some(ImportPhase::Waiting) if cluster.is_restoring() => {
            "waiting for the restore in place".to_owned()
        }
        Some(ImportPhase::Waiting) if cluster.restores_backup() => {
            "waiting for the restore of spec.bootstrap.backup".to_owned()
        }
        Some(ImportPhase::Waiting) if cluster.restores_own_backup() => {
            "waiting for the restore of its own backup, if there is one".to_owned()
        }
        Some(ImportPhase::Waiting) => format!(
            "waiting for {}",
            cluster.kubectl("raftery import", &["FILE"])
        ),
        // The first write has revision 2.
        Some(ImportPhase::Finished) if import.revision <= 1 => {
            "finished without data, so the cluster started empty".to_owned()
        }
        Some(ImportPhase::Finished) => format!("finished, from {source}"),
        _ => format!(
            "{}%, {} of {}, of {source}",
            import.done_bytes.saturating_mul(100) / import.total_bytes.max(1),
            format_bytes(import.done_bytes),
            format_bytes(import.total_bytes),
        ),
    }
}

fn describe_alarm(AlarmStatus { type_, member }: &AlarmStatus) -> String {
    let place = member.as_ref().map(|name| format!(" on {name}"));
    let meaning = match type_.known() {
        Some(AlarmType::Nospace) => ": puts are refused for lack of space",
        Some(AlarmType::Corrupt) => ": the members' data differs, so writes are refused",
        None => "",
    };
    format!("{type_}{}{meaning}", place.unwrap_or_default())
}

fn describe_storage(storage: &StorageStatus) -> String {
    let parts = [
        (Some(storage.data_bytes), "of data"),
        (Some(storage.quota_bytes).filter(|it| *it > 0), "quota"),
        (storage.disk_free_bytes, "free on the fullest disk"),
    ];
    let known = parts.into_iter();
    let known = known.filter_map(|(bytes, what)| Some(format!("{} {what}", format_bytes(bytes?))));
    Vec::from_iter(known).join(", ")
}

fn describe_access(cluster: &RaftCluster) -> Option<String> {
    let Some(served) = &cluster.status.client_access else {
        let wanted = cluster.spec.client_access.as_ref();
        let wanted = wanted.filter(|_| !cluster.is_stopped())?;
        return Some(format!(
            "the spec asks for {wanted}, but not all members serve that"
        ));
    };
    let meaning = match served.known() {
        Some(ClientAccess::MutualTls) => " (encrypted; clients need a certificate)",
        Some(ClientAccess::Tls) => " (encrypted; clients need no certificate)",
        Some(ClientAccess::Plaintext) => " (not encrypted; clients need no certificate)",
        None => "",
    };
    Some(match cluster.client_access() {
        wanted if wanted == *served => format!("{served}{meaning}"),
        wanted => format!("{served}{meaning}, changing to {wanted}"),
    })
}

fn show_members(cluster: &RaftCluster, columns: &[Column], screen: &mut Screen) {
    let mut members = cluster.status.members.clone();
    // The operator keeps what the last leader has reported.
    for it in (members.iter_mut()).filter(|_| cluster.status.leader.is_none()) {
        (it.score, it.fast_score, it.last_verdict) = (None, None, None);
    }
    if members.is_empty() {
        return screen.paragraph("", "The status lists no members.");
    }
    screen.columns(columns, &members);
}

fn show_problems(members: &[Member], screen: &mut Screen) {
    for member in members {
        if let Some(problem) = &member.problem {
            screen.paragraph("Problem: ", problem);
        }
        if let Some(shedding) = &member.shedding {
            let text = format!("{} sheds clients: {}", member.name, shedding.message);
            screen.paragraph("Problem: ", &text);
        }
        if let Some(Time(since)) = &member.slow_since {
            screen.paragraph(
                "Problem: ",
                &format!("{} has been slow since {since}", member.name),
            );
        }
    }
}

/// Leaves out the message if all is well, or if it only repeats the plan, the advice and the next step.
fn describe_condition(status: &Status, condition: &Condition, next: &str) -> String {
    let Condition {
        reason, message, ..
    } = condition;
    let shown = status.plan.iter().chain(&status.advice);
    let news = shown.fold(message.clone(), |rest, shown| rest.replace(shown, ""));
    if condition.is_normal() || message == next || !news.contains(char::is_alphanumeric) {
        return reason.clone();
    }
    format!("{reason}: {message}")
}

fn show_plan(cluster: &RaftCluster, freshness: &Freshness<'_>, screen: &mut Screen) {
    for request in cluster.pending_requests() {
        screen.paragraph("Pending: ", &request);
    }
    let (plan, advice) = (&cluster.status.plan, &cluster.status.advice);
    if freshness.is_stale() {
        for text in plan.iter().chain(advice) {
            screen.paragraph("Earlier: ", text);
        }
    } else if let Some(plan) = plan {
        screen.paragraph("Plan:    ", plan);
    }
    screen.paragraph("Next:    ", &next_action(cluster, freshness));
}
