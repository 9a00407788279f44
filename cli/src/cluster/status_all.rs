//! `raftery status -A`: one line for each RaftCluster, and the next step for those that need one.

use raftery_status::names::conditions::{BACKUP_CURRENT, LEDGER_EXPORTED, READY, STALLED};

use super::advice::{NOTHING_TO_DO, next_action, worst_condition};
use super::freshness::Freshness;
use super::resource::RaftCluster;
use super::screen::Screen;
use crate::output::format_bytes;

const HEADINGS: [&str; 10] = [
    "NAMESPACE",
    "NAME",
    "READY",
    "STATE",
    "ALARMS",
    "DATA",
    "VERSION",
    "STATUS",
    "BACKUP",
    "LEDGER",
];

pub(super) fn show(clusters: &[(&RaftCluster, Freshness<'_>)], screen: &mut Screen) {
    let rows = clusters
        .iter()
        .map(|(cluster, freshness)| row(cluster, freshness));
    screen.table(&HEADINGS, rows);
    for (cluster, freshness) in clusters {
        let next = next_action(cluster, freshness);
        if next != NOTHING_TO_DO {
            screen.section();
            screen.paragraph("", &format!("{cluster}:"));
            for finding in &freshness.findings {
                screen.paragraph("Stale:   ", &finding.message);
            }
            if let Some(worst) = worst_condition(cluster)
                && !freshness.is_stale()
                && !cluster.is_stopped()
                && !worst.message.contains(&next)
            {
                screen.paragraph(
                    "Problem: ",
                    &format!("{} is {}, {worst}", worst.kind, worst.status),
                );
            }
            screen.paragraph("Next:    ", &next);
        }
    }
    screen.section();
    let mut notes = Vec::from_iter(clusters.iter().flat_map(|(_, known)| &known.unchecked));
    notes.sort();
    notes.dedup();
    for note in notes {
        screen.paragraph("Note:    ", note);
    }
}

/// A stale row counts the ready pods, and leaves the state open.
fn row(cluster: &RaftCluster, freshness: &Freshness<'_>) -> Vec<String> {
    let status = &cluster.status;
    let (ready, state) = if freshness.is_stale() {
        let pods = freshness.pods.as_ref();
        let ready = pods.map(|pods| pods.iter().filter(|pod| pod.is_ready()).count());
        (ready.map_or("?".to_owned(), |n| n.to_string()), "Unknown")
    } else {
        (status.ready_replicas.to_string(), state(cluster))
    };
    let mut alarms = Vec::from_iter(status.alarms.iter().map(|alarm| alarm.type_.to_string()));
    alarms.sort_unstable();
    alarms.dedup();
    let data = (status.storage.as_ref()).map(|it| (it.data_bytes, it.quota_bytes));
    let data = data.map(|(data, quota)| format!("{}/{}", format_bytes(data), format_bytes(quota)));
    vec![
        cluster.metadata.namespace.clone(),
        cluster.metadata.name.clone(),
        format!("{ready}/{}", cluster.spec.replicas()),
        state.to_owned(),
        alarms.join(","),
        data.unwrap_or_default(),
        status.version.clone().unwrap_or_default(),
        freshness.label(),
        reason(BACKUP_CURRENT, cluster, freshness).to_owned(),
        reason(LEDGER_EXPORTED, cluster, freshness).to_owned(),
    ]
}

fn reason<'a>(kind: &str, cluster: &'a RaftCluster, freshness: &Freshness<'_>) -> &'a str {
    match cluster.find_condition(|it| it.kind == kind) {
        Some(_) if freshness.is_stale() => "Unknown",
        Some(condition) => &condition.reason,
        None => "",
    }
}

fn state(cluster: &RaftCluster) -> &str {
    let stalled = cluster.condition(STALLED, "True");
    match stalled.or(cluster.condition(READY, "False")) {
        Some(condition) => &condition.reason,
        None if cluster.condition(READY, "True").is_some() => "Ready",
        None => "Unknown",
    }
}
