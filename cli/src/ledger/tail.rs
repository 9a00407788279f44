//! `raftery ledger tail`.

use std::io::{self, Write};
use std::time::Duration;

use anyhow::Result;
use raftery_ledger::{LedgerPage, RowJson};

use super::display_name_of;
use crate::args::Output;
use crate::node::Node;
use crate::output;

/// How often `--follow` asks for new batches.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

pub(super) async fn run(node: &Node, output: Output, batches: usize, follow: bool) -> Result<()> {
    let mut page = node.newest_batches(batches).await?;
    if output == Output::Table {
        writeln!(io::stdout().lock(), "{}", format_heading())?;
    }
    let mut next_index = page.last_index + 1;
    let mut is_failing = false;
    loop {
        for row in &page.rows {
            print_row(output, &page, row)?;
            next_index = next_index.max(row.index + 1);
        }
        if !follow {
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        match node.batches_from(next_index).await {
            Ok(next) => {
                page = next;
                is_failing = false;
            }
            // The node may be restarting. Prints the error only once until a request succeeds.
            Err(error) => {
                if !is_failing {
                    eprintln!("raftery: {error:#}; retrying");
                }
                if let Some(name) = node.change().await {
                    eprintln!("raftery: continuing with {name}");
                }
                page.rows.clear();
                is_failing = true;
            }
        }
    }
}

fn print_row(output: Output, page: &LedgerPage, row: &RowJson) -> Result<()> {
    let mut out = io::stdout().lock();
    match output {
        Output::Table => write!(out, "{}", format_verdicts(page, row))?,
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

fn format_heading() -> String {
    format_line([
        "AT",
        "INDEX",
        "TERM/WINDOW",
        "MEMBER",
        "POINTS",
        "REASON",
        "DETAILS",
    ])
}

fn format_verdicts(page: &LedgerPage, row: &RowJson) -> String {
    let mut lines = String::new();
    for verdict in &row.verdicts {
        lines.push_str(&format_line([
            &output::format_date(row.at_unix_ms),
            &row.index.to_string(),
            &format!("{}/{}", row.term, row.window),
            &display_name_of(page, verdict.member),
            &format!("{:+}", verdict.points),
            &verdict.reason,
            &output::format_details(verdict),
        ]));
        lines.push('\n');
    }
    lines
}
