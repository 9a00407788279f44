//! Shows the members' recent figures and the findings of a diagnosis in a terminal.

use raftery_console::{Level, MemberRow, Overview, format_percentile};

use crate::cluster::screen::{Column, Screen};
use crate::output::format_bytes;

const FIGURES: [Column<MemberRow>; 7] = [
    ("MEMBER", |m| Some(m.name.clone())),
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
    ("MEMORY", |m| {
        Some(format_bytes(m.vitals?.memory_bytes?.cast_signed()))
    }),
    ("CONNECTIONS", |m| Some(m.vitals?.connections.to_string())),
];

/// `edit` gets each text that may repeat an error.
pub(crate) fn show(overview: &Overview, edit: impl Fn(&str) -> String, screen: &mut Screen) {
    if overview.members.iter().any(|it| it.vitals.is_some()) {
        screen.section();
        screen.columns(&FIGURES, &overview.members);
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

#[cfg(test)]
mod tests {
    use clap::Parser;
    use raftery_console::{Invocation, RaftClusterName, Step};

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
                Step::SaveSnapshot("a.db"),
            ] {
                let command = invocation.command(step, "https://a:2379");
                Cli::try_parse_from(command.trim_matches('`').split(' ')).expect(&command);
            }
        }
    }
}
