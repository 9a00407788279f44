//! Shows a diagnosis in a terminal and as JSON: the members, their recent figures, and the findings.

use raftery_diagnosis::{Level, MemberRow, Overview, Quota, format_percentile};
use serde_json::{Value, json};

use super::screen::{Column, Screen};
use crate::output::{self, format_bytes};

/// The status lists this many prefixes of each quota.
const QUOTA_ROWS_MAX: usize = 3;

const MEMBER: Column<MemberRow> = ("MEMBER", |m| Some(m.name.clone()));
const ID: Column<MemberRow> = ("ID", |m| Some(m.id.to_string()));
const ROLE: Column<MemberRow> = ("ROLE", |m| Some(m.role.to_owned()));
const STATE: Column<MemberRow> = ("STATE", |m| Some(m.state.title.clone()));
const SCORE: Column<MemberRow> = ("SCORE", |m| Some(m.score?.to_string()));
const SLOWNESS: Column<MemberRow> = ("SLOWNESS", |m| Some(m.fast_score?.to_string()));
const FREE: Column<MemberRow> = ("FREE", |m| Some(format_bytes(m.disk?.0)));
const VERDICT: Column<MemberRow> = ("LAST VERDICT", last_verdict);
const VERSION: Column<MemberRow> = ("VERSION", |m| m.version.clone());
const ADDRESS: Column<MemberRow> = ("ADDRESS", |m| m.address.clone());
const FIGURES: [Column<MemberRow>; 7] = [
    MEMBER,
    ("FSYNC P99", |m| {
        m.vitals?.sync_p99_micros.map(format_percentile)
    }),
    ("REQUEST P99", |m| {
        m.vitals?.request_p99_micros.map(format_percentile)
    }),
    ("REQUESTS/S", |m| {
        let vitals = m.vitals.filter(|it| it.span_ms > 0)?;
        Some(format!(
            "{:.1}",
            1e3 * f64::from(vitals.requests) / f64::from(vitals.span_ms)
        ))
    }),
    ("ERRORS", |m| {
        Some(format!("{:.1}%", m.vitals?.error_percent()?))
    }),
    ("MEMORY", |m| Some(format_bytes(m.vitals?.memory_bytes?))),
    ("CONNECTIONS", |m| Some(m.vitals?.connections.to_string())),
];

/// Shows the lines about the whole cluster. `edit` gets each text that may repeat an error.
pub(crate) fn summary(overview: &Overview, edit: impl Fn(&str) -> String, screen: &mut Screen) {
    let writes = &overview.writes;
    screen.paragraph("Cluster: ", &overview.title);
    screen.paragraph(
        "Writes:  ",
        &format!("{}. {}", writes.title, edit(&writes.text)),
    );
    if let Some(storage) = &overview.storage {
        let [data, quota] = [storage.total_bytes, storage.quota_bytes].map(format_bytes);
        let keys = output::count(storage.keys, "key");
        let text = format!(
            "{data} of data, {quota} quota, {keys}, revision {}",
            storage.revision
        );
        screen.paragraph("Storage: ", &text);
    }
    if let Some(backup) = overview
        .backup
        .as_ref()
        .filter(|it| it.level == Level::Good)
    {
        screen.paragraph(
            "Backup:  ",
            &format!("{}. {}", backup.title, edit(&backup.text)),
        );
    }
    let expiries = overview
        .members
        .iter()
        .filter_map(|it| it.certificate_expiry_ms);
    if let Some(first) = expiries.min() {
        let date = output::format_date(first - first % 1_000);
        screen.paragraph(
            "TLS:     ",
            &format!("the first certificate to expire is valid until {date}"),
        );
    }
}

/// Shows the members, their figures and the findings.
pub(crate) fn details(overview: &Overview, edit: impl Fn(&str) -> String, screen: &mut Screen) {
    screen.section();
    table(
        overview,
        &[MEMBER, ROLE, STATE, SCORE, SLOWNESS, FREE, VERDICT],
        screen,
    );
    show(overview, edit, screen);
}

pub(crate) fn members(overview: &Overview, screen: &mut Screen) {
    let columns = [MEMBER, ID, ROLE, STATE, SCORE, SLOWNESS, VERSION, ADDRESS];
    table(overview, &columns, screen);
}

fn table(overview: &Overview, columns: &[Column<MemberRow>], screen: &mut Screen) {
    if !overview.members.is_empty() {
        screen.columns(columns, &overview.members);
    }
}

/// Adds the figures and the findings.
pub(super) fn show(overview: &Overview, edit: impl Fn(&str) -> String, screen: &mut Screen) {
    if overview.members.iter().any(|it| it.vitals.is_some()) {
        screen.section();
        screen.columns(&FIGURES, &overview.members);
    }
    if !overview.quotas.is_empty() {
        screen.section();
        screen.line(&Quota::table(&overview.quotas, QUOTA_ROWS_MAX));
    }
    screen.section();
    for finding in &overview.findings {
        let label = match finding.level {
            Level::Good | Level::Plain => "Note:    ",
            Level::Warning | Level::Bad => "Problem: ",
        };
        screen.final_paragraph(
            label,
            &format!("{}. {}", finding.title, edit(&finding.text)),
        );
        if let Some(heading) = finding.runbook.filter(|_| finding.level >= Level::Warning) {
            let anchor = heading.to_lowercase().replace(' ', "-");
            screen.line(&format!(
                "         Runbook: docs/guides/runbooks.md#{anchor}"
            ));
        }
    }
}

/// Shows the keys of values that no member has. A report must not contain them.
pub(crate) fn lost_keys(overview: &Overview, screen: &mut Screen) {
    for key in &overview.lost_keys {
        screen.line(&format!("Lost:    key \"{}\"", key.escape_ascii()));
    }
}

/// Programs read this: fields may be added, but never renamed or removed.
pub(crate) fn document(overview: &Overview) -> Value {
    let member = |member: &MemberRow| {
        json!({
            "name": member.name,
            "id": member.id,
            "role": member.role,
            "address": member.address,
            "answers": answers_at(member).is_some(),
            "state": member.state,
            "score": member.score,
            "fastScore": member.fast_score,
            "lastVerdict": last_verdict(member),
            "shedsClients": member.is_shedding,
            "lagEntries": member.lag_entries,
            "diskFreeBytes": member.disk.map(|(free, _)| free),
            "version": member.version,
            "vitals": member.vitals,
            "certificateExpiry": member.certificate_expiry_ms.map(output::format_date),
        })
    };
    let storage = overview.storage.as_ref().map(|it| {
        json!({"dataBytes": it.total_bytes, "quotaBytes": it.quota_bytes, "keys": it.keys, "revision": it.revision})
    });
    json!({
        "writable": overview.writes.level == Level::Good,
        "writes": overview.writes,
        "split": overview.is_split,
        "leader": leader(overview).filter(|_| !overview.is_split).map(|member| &member.name),
        "bestSurvivor": overview.best_survivor,
        "backup": overview.backup,
        "storage": storage,
        "quotas": overview.quotas,
        "members": Value::from_iter(overview.members.iter().map(member)),
        "findings": overview.findings,
    })
}

/// Returns the address at which this very member has answered. An advertised one may lead to another cluster.
pub(crate) fn answers_at(member: &MemberRow) -> Option<&str> {
    member.version.as_ref().and(member.address.as_deref())
}

pub(crate) fn leader(overview: &Overview) -> Option<&MemberRow> {
    overview.members.iter().find(|it| it.role == "Leader")
}

fn last_verdict(member: &MemberRow) -> Option<String> {
    let (points, reason) = member.verdict.as_ref()?;
    Some(format!("{points:+} {reason}"))
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use raftery_diagnosis::{Invocation, RaftClusterName, Step};

    use crate::args::Cli;

    #[test]
    fn each_suggested_command_is_valid() {
        let named = RaftClusterName {
            program: "raftery",
            name: "demo".to_owned(),
            namespace: "shop".to_owned(),
        };
        for (raft_cluster, options) in [
            (None, " --cacert ca"),
            (Some(named), " --context prod --cacert ca"),
        ] {
            let invocation = Invocation {
                raft_cluster,
                options: options.to_owned(),
                user: Some("root".to_owned()),
            };
            for step in [
                Step::ExplainScore("demo-1"),
                Step::Report,
                Step::OpenConsole,
                Step::ShowUsage,
                Step::Watch,
                Step::Compact(5),
                Step::Rewind(b"-a/", 5),
                Step::SaveSnapshotOf("demo-1", "a.db"),
            ] {
                let command = invocation.command(step, "https://a:2379");
                Cli::try_parse_from(command.trim_matches('`').split(' ')).expect(&command);
            }
        }
    }
}
