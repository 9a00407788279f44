//! `raftery ledger tail`.

use std::io::{self, Write};
use std::time::Duration;

use anyhow::{Result, ensure};
use raftery_diagnosis::describe_reason;
use raftery_ledger::RowJson;

use super::verdicts::{History, Selection, time_range};
use crate::args::{LedgerTailArgs, Output};
use crate::output;

/// How often `--follow` asks for new batches.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const HEADINGS: [&str; 7] = [
    "AT",
    "INDEX",
    "TERM/WINDOW",
    "MEMBER",
    "POINTS",
    "REASON",
    "DETAILS",
];

pub(super) async fn run(
    mut history: History<'_>,
    output: Output,
    args: &LedgerTailArgs,
) -> Result<()> {
    let selection = Selection {
        members: match &args.member {
            Some(member) => history.find_members(member)?,
            None => Vec::new(),
        },
        unix_ms: time_range(args.since, args.until),
    };
    ensure!(
        !selection.unix_ms.is_empty(),
        "--since is later than --until"
    );
    let (rows, next_index) = past_rows(&history, &selection, args).await?;
    if output == Output::Table {
        writeln!(io::stdout().lock(), "{}", format_line(HEADINGS))?;
    }
    for row in &rows {
        print_row(output, &history, row)?;
    }
    if args.follow {
        follow(
            &mut history,
            output,
            args.member.as_deref(),
            selection,
            next_index,
        )
        .await?;
    }
    Ok(())
}

/// Also returns the Raft index from which new batches follow.
async fn past_rows(
    history: &History<'_>,
    selection: &Selection,
    args: &LedgerTailArgs,
) -> Result<(Vec<RowJson>, u64)> {
    let has_times = args.since.is_some() || args.until.is_some();
    if args.batches == 0 || !(has_times || args.member.is_some() || history.has_archive()) {
        let page = history.node.newest_batches(args.batches).await?;
        return Ok((page.rows, page.last_index + 1));
    }
    let (rows, next_index) = history.read(selection, args.batches).await?;
    if let (Some(member), false, true) = (&args.member, has_times, rows.is_empty()) {
        let mut members = selection.members.iter();
        ensure!(
            members.any(|id| history.member(*id).is_some()),
            history.no_such_member(member)
        );
    }
    if args.since.is_some() && rows.len() == args.batches {
        eprintln!(
            "raftery: showing only the last {} windows; raise -n to see earlier ones",
            rows.len()
        );
    } else if rows.is_empty() && !history.has_archive() {
        eprintln!(
            "raftery: the members retain no such verdict; to search MongoDB, add --mongodb-uri-file"
        );
    }
    Ok((rows.iter().map(RowJson::from).collect(), next_index))
}

async fn follow(
    history: &mut History<'_>,
    output: Output,
    member: Option<&str>,
    mut selection: Selection,
    mut next_index: u64,
) -> Result<()> {
    let node = history.node;
    let mut is_failing = false;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        match node.batches_from(next_index).await {
            Ok(mut page) => {
                is_failing = false;
                let rows = std::mem::take(&mut page.rows);
                history.advance(page);
                // A replacement takes over the name.
                if let Some(Ok(members)) = member.map(|member| history.find_members(member)) {
                    selection.members = members;
                }
                for mut row in rows {
                    next_index = next_index.max(row.index + 1);
                    row.verdicts.retain(|it| selection.has_member(it.member));
                    row.intervals.retain(|it| selection.has_member(it.member));
                    if selection.members.is_empty() || !row.verdicts.is_empty() {
                        print_row(output, history, &row)?;
                    }
                }
            }
            // The node may be restarting. Prints the error only once until a request succeeds.
            Err(error) => {
                if !is_failing {
                    eprintln!("raftery: {error:#}; retrying");
                }
                if let Some(name) = node.change().await {
                    eprintln!("raftery: continuing with {name}");
                }
                is_failing = true;
            }
        }
    }
}

fn print_row(output: Output, history: &History<'_>, row: &RowJson) -> Result<()> {
    let mut out = io::stdout().lock();
    match output {
        Output::Table => write!(out, "{}", format_verdicts(history, row))?,
        Output::Json => writeln!(out, "{}", serde_json::to_string(row)?)?,
        Output::Yaml => write!(out, "---\n{}", serde_yaml::to_string(row)?)?,
    }
    Ok(out.flush()?)
}

/// Formats a line of the table. The widths are fixed, because later lines are not known yet.
fn format_line(cells: [&str; 7]) -> String {
    let [at, index, window, member, points, reason, details] = cells;
    let line = format!(
        "{at:<24}  {index:>9}  {window:>12}  {member:<16}  {points:>6}  {reason:<21}  {details}"
    );
    output::printable_lines(line.trim_end())
}

fn format_verdicts(history: &History<'_>, row: &RowJson) -> String {
    let mut lines = String::new();
    for verdict in &row.verdicts {
        // A newer node may give a reason that has no sentence here.
        let details = verdict.verdict().map_or_else(
            |_| output::format_details(verdict),
            |it| describe_reason(&it.reason, |id| history.name(id)),
        );
        lines.push_str(&format_line([
            &output::format_date(row.at_unix_ms),
            &row.index.to_string(),
            &format!("{}/{}", row.term, row.window),
            &history.name(verdict.member),
            &format!("{:+}", verdict.points),
            &verdict.reason,
            &details,
        ]));
        lines.push('\n');
    }
    lines
}
