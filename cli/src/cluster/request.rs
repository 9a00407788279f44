//! `raftery replace`, `restart`, `transfer` and `rotate-ca`: checks a request, and explains what will
//! happen.

use std::io::Write;

use anyhow::{Result, bail, ensure};
use raftery_status::MemberRole;
use raftery_status::names::annotations::{REPLACE, RESTART, ROTATE_CA, TRANSFER};
use raftery_status::names::conditions::QUORUM_HEALTHY;

use super::evidence::Evidence;
use super::freshness::Freshness;
use super::resource::{Member, RaftCluster};
use super::screen::Screen;
use super::status::show_freshness;
use crate::prompt;

/// The key and the value of an annotation that asks the operator to do something.
pub(super) type Request = (&'static str, String);

pub(super) fn replace(
    cluster: &RaftCluster,
    member: &Member,
    force: bool,
    evidence: &Evidence,
    screen: &mut Screen,
) -> Result<Request> {
    if let Some(other) = cluster
        .pending_replacement()
        .filter(|other| other.id != member.id)
    {
        ensure!(
            force,
            "the request to replace {other} is still pending; wait until that member is removed, \
             or withdraw that request with --force"
        );
        screen.paragraph("", &format!("Withdrew the request to replace {other}."));
    }
    let claim = member.claim.as_ref();
    let claim = claim
        .map(|name| format!(" (PVC {name})"))
        .unwrap_or_default();
    let summary = format!(
        "Requested the replacement of {member}. The operator will remove this member and delete \
         its disk{claim}. A new member copies the data from the leader. A voter that still works \
         stays until an additional pod has replaced it as a voter; one that is down is removed at \
         once."
    );
    explain(cluster, &summary, evidence, screen);
    explain_cancel(cluster, REPLACE, "the member is removed", screen);
    Ok((REPLACE, member.id.clone()))
}

/// Asks before a replacement deletes the only copy of acknowledged writes.
pub(super) async fn confirm_replacement(cluster: &RaftCluster, member: &Member) -> Result<()> {
    if member.quarantined.is_none() {
        return Ok(());
    }
    let arguments = ["quarantined.db", "--member", &member.name];
    let save = cluster.kubectl("raftery snapshot save", &arguments);
    let loss = format!(
        "{member} is quarantined. Writes that only it has are lost with its disk. To keep a copy, first run {save}."
    );
    writeln!(std::io::stderr(), "{loss}")?;
    prompt::accept_loss(&cluster.metadata.name, "replace it").await
}

pub(super) fn restart(cluster: &RaftCluster, evidence: &Evidence, screen: &mut Screen) -> Request {
    let mut summary = format!(
        "Requested a restart of {}. The operator will restart the pods one at a time. The members \
         keep their disks.",
        cluster.metadata.name
    );
    if (1..3).contains(&cluster.spec.replicas()) {
        summary +=
            " With fewer than three members, the cluster is unavailable during each restart.";
    }
    explain(cluster, &summary, evidence, screen);
    if !cluster.spec.paused {
        screen.paragraph("Pause:   ", &cluster.pause_command(true));
    }
    (RESTART, request_time(evidence))
}

pub(super) fn transfer(
    cluster: &RaftCluster,
    member: &Member,
    evidence: &Evidence,
    screen: &mut Screen,
) -> Result<Request> {
    let outcome = match member.role.known() {
        Some(MemberRole::Learner) => {
            bail!("{member} is a learner and cannot lead; wait until it is a voter")
        }
        // The status may be outdated, so the operator decides.
        Some(MemberRole::Leader) => "According to the status, it leads already.",
        _ => "The operator tries once, and declines with an event if the member is not ready.",
    };
    let summary = format!("Requested the transfer of leadership to {member}. {outcome}");
    explain(cluster, &summary, evidence, screen);
    explain_cancel(cluster, TRANSFER, "the operator acts", screen);
    let value = format!("{}@{}", member.id, request_time(evidence));
    Ok((TRANSFER, value))
}

pub(super) fn rotate_ca(
    cluster: &RaftCluster,
    evidence: &Evidence,
    screen: &mut Screen,
) -> Request {
    let overlap = cluster.spec.tls.ca_overlap.as_deref().unwrap_or("24h");
    let summary = format!(
        "Requested new CAs for {}. The operator will add them, then replace the certificates \
         that it has issued, and then drop the old CAs. No member restarts. After each of the \
         first two steps, clients have {overlap} (spec.tls.caOverlap) to reload their files. Old \
         certificates, including leaked ones, work until the last step.",
        cluster.metadata.name
    );
    explain(cluster, &summary, evidence, screen);
    (ROTATE_CA, request_time(evidence))
}

/// Shows what was requested, what delays it, and how to follow it.
fn explain(cluster: &RaftCluster, summary: &str, evidence: &Evidence, screen: &mut Screen) {
    screen.paragraph("", summary);
    screen.section();
    let freshness = Freshness::new(cluster, evidence);
    show_freshness(&freshness, screen);
    if freshness.lacks_operator() {
        let warning = "The request stays in place, but nothing happens until an operator runs.";
        screen.paragraph("Warning: ", warning);
    }
    if freshness.is_stale() {
        screen.paragraph("Next:    ", &freshness.remedy());
    }
    if cluster.spec.paused {
        let resume = cluster.pause_command(false);
        let warning = format!("The cluster is paused. The request waits until you run {resume}.");
        screen.paragraph("Warning: ", &warning);
    }
    if cluster.is_stopped() {
        let start = cluster.start_command();
        let warning = format!("The cluster is stopped. The request waits until you run {start}.");
        screen.paragraph("Warning: ", &warning);
    } else if !freshness.lacks_operator() && cluster.condition(QUORUM_HEALTHY, "True").is_none() {
        let warning = "The operator sees no healthy quorum. The request stays in place, and takes \
                       effect once a majority of the members responds.";
        screen.paragraph("Warning: ", warning);
    }
    screen.paragraph("Follow:  ", &cluster.kubectl("raftery status", &[]));
}

/// The time tells one request from the next, so it needs the local clock's fractions of a second.
fn request_time(evidence: &Evidence) -> String {
    format!("{:.3}", evidence.local_now)
}

fn explain_cancel(cluster: &RaftCluster, key: &str, too_late: &str, screen: &mut Screen) {
    let command = cluster.kubectl("annotate raftcluster", &[&format!("{key}-")]);
    screen.paragraph("Cancel:  ", &format!("{command} before {too_late}"));
}
