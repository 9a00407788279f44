//! `raftery status`, `plan` and `members`.

use super::resource::{Condition, Member, RaftCluster, Status};
use super::screen::Screen;

type Column = (&'static str, fn(&Member) -> Option<String>);

const POD: Column = ("POD", |m| Some(m.name.clone()));
const ID: Column = ("ID", |m| Some(m.id.clone()));
const ROLE: Column = ("ROLE", |m| m.role.clone());
const PHASE: Column = ("PHASE", |m| m.phase.clone());
const READY: Column = ("READY", |m| Some(if m.ready { "yes" } else { "no" }.into()));
const SCORE: Column = ("SCORE", |m| Some(m.score?.to_string()));
const FAST: Column = ("FAST", |m| Some(m.fast_score?.to_string()));
const RANK: Column = ("RANK", |m| Some(m.rank?.to_string()));
const CLAIM: Column = ("CLAIM", |m| m.claim.clone());
const DISK: Column = ("DISK", |m| m.capacity.clone());
const NODE: Column = ("NODE", |m| m.node_name.clone());
const VERDICT: Column = ("LAST VERDICT", |m| m.last_verdict.clone());

pub(super) fn status(cluster: &RaftCluster, screen: &mut Screen) {
    let status = &cluster.status;
    screen.paragraph("", &headline(cluster));
    warn_if_outdated(cluster, screen);
    screen.section();
    let columns = [POD, ROLE, PHASE, READY, SCORE, DISK, NODE, VERDICT];
    show_members(&status.members, &columns, screen);
    screen.section();
    show_problems(&status.members, screen);
    screen.section();
    let kinds = status.conditions.iter().map(|c| c.kind.len());
    let width = kinds.max().unwrap_or_default();
    for condition in &status.conditions {
        let label = format!("{:<width$}  {:<8}", condition.kind, condition.status);
        screen.paragraph(&label, &describe_condition(status, condition));
    }
    screen.section();
    show_plan(cluster, screen);
}

pub(super) fn plan(cluster: &RaftCluster, screen: &mut Screen) {
    warn_if_outdated(cluster, screen);
    if let Some(stalled) = cluster.condition("Stalled", "True") {
        screen.paragraph("Stalled: ", &describe_condition(&cluster.status, stalled));
    }
    show_plan(cluster, screen);
}

pub(super) fn members(cluster: &RaftCluster, screen: &mut Screen) {
    warn_if_outdated(cluster, screen);
    let columns = [POD, ID, ROLE, PHASE, READY, SCORE, FAST, RANK, CLAIM, NODE];
    show_members(&cluster.status.members, &columns, screen);
}

fn headline(cluster: &RaftCluster) -> String {
    let RaftCluster {
        metadata,
        spec,
        status,
    } = cluster;
    format!(
        "RaftCluster {}/{}: {} of {} members ready, leader {}, version {}",
        metadata.namespace,
        metadata.name,
        status.ready_replicas,
        spec.replicas,
        status.leader.as_deref().unwrap_or("unknown"),
        status.version.as_deref().unwrap_or("unknown"),
    )
}

pub(super) fn warn_if_outdated(cluster: &RaftCluster, screen: &mut Screen) {
    if let Some(warning) = cluster.outdated_warning() {
        screen.paragraph("Warning: ", &warning);
    }
}

fn show_members(members: &[Member], columns: &[Column], screen: &mut Screen) {
    if members.is_empty() {
        return screen.paragraph("", "The status lists no members.");
    }
    let headings: Vec<_> = columns.iter().map(|(heading, _)| *heading).collect();
    let row = |member| {
        let cells = columns
            .iter()
            .map(|(_, cell)| cell(member).filter(|text| !text.is_empty()));
        cells
            .map(|cell| cell.unwrap_or_else(|| "-".to_owned()))
            .collect()
    };
    screen.table(&headings, members.iter().map(row));
}

fn show_problems(members: &[Member], screen: &mut Screen) {
    for member in members {
        if let Some(problem) = &member.problem {
            screen.paragraph("Problem: ", problem);
        }
        if let Some(since) = &member.slow_since {
            screen.paragraph(
                "Problem: ",
                &format!("{} has been slow since {since}", member.name),
            );
        }
    }
}

/// Leaves out the message if all is well, or if it only repeats the plan and the advice.
fn describe_condition(status: &Status, condition: &Condition) -> String {
    let Condition {
        reason, message, ..
    } = condition;
    let shown = status.plan.iter().chain(&status.advice);
    let news = shown.fold(message.clone(), |rest, shown| rest.replace(shown, ""));
    if condition.is_normal() || !news.contains(char::is_alphanumeric) {
        return reason.clone();
    }
    format!("{reason}: {message}")
}

fn show_plan(cluster: &RaftCluster, screen: &mut Screen) {
    for request in cluster.pending_requests() {
        screen.paragraph("Pending: ", &request);
    }
    if let Some(plan) = &cluster.status.plan {
        screen.paragraph("Plan:    ", plan);
    }
    screen.paragraph("Next:    ", &next_action(cluster));
}

fn next_action(cluster: &RaftCluster) -> String {
    if cluster.outdated_warning().is_some() {
        return "Check that the operator runs.".to_owned();
    }
    let status = &cluster.status;
    let is_working = cluster.condition("Reconciling", "True").is_some()
        && cluster.condition("Stalled", "True").is_none();
    let abnormal = status.conditions.iter().find(|c| !c.is_normal());
    let describe = cluster.kubectl("describe raftcluster", &[]);
    match (&status.advice, abnormal) {
        (Some(advice), _) if is_working => format!("If this does not resolve itself: {advice}"),
        (Some(advice), _) => advice.clone(),
        (None, _) if status.conditions.iter().any(Condition::is_ca_rotation) => {
            "Make sure that clients load their certificates and CAs again during each wait of the \
             rotation."
                .to_owned()
        }
        (None, _) if is_working => "Wait for the operator.".to_owned(),
        (None, Some(Condition { kind, .. })) => {
            format!("Read the condition {kind} and the events with {describe}.")
        }
        (None, None) if cluster.pending_requests().next().is_some() => {
            "Wait for the operator. If the request stays pending, check that it runs.".to_owned()
        }
        (None, None) if status.members.iter().any(|m| m.slow_since.is_some()) => {
            "Check the disk and the network of each slow member.".to_owned()
        }
        (None, None) => "Nothing to do.".to_owned(),
    }
}
