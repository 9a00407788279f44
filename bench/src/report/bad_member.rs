//! Formats the results of the cases with one bad member.

use crate::bad_member::{CallFigures, CellResult, REACTION_TIME};
use crate::fault_results::format_seconds;

/// Formats all figures of a cell for the terminal.
pub(crate) fn format_for_terminal(result: &CellResult) -> String {
    let name = result.cell.name();
    let period = |calls: CallFigures| {
        format!(
            "p99 of puts {}, of gets {}; {} failed; {} members answered",
            format_seconds(calls.put_p99_seconds),
            format_seconds(calls.get_p99_seconds),
            calls.failed_calls,
            calls.serving_members
        )
    };
    match &result.outcome {
        Ok(figures) => format!(
            "{name}: leader changes: {}\n  before:     {}\n  first {} s: {}\n  afterwards: {}",
            figures.leader_changes,
            period(figures.baseline),
            REACTION_TIME.as_secs(),
            period(figures.reacting),
            period(figures.faulty),
        ),
        Err(error) => format!("{name}: measurement failed: {error}"),
    }
}
