//! Formats the results of the cases with one bad member.

use std::collections::BTreeSet;

use super::markdown;
use crate::bad_member::{CALL_RATE, CallFigures, CellFigures, CellResult, REACTION_TIME};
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
            "{name}: {}; leader changes: {}\n  before:     {}\n  first {} s: {}\n  afterwards: {}",
            cell(figures),
            figures.leader_changes,
            period(figures.baseline),
            REACTION_TIME.as_secs(),
            period(figures.reacting),
            period(figures.faulty),
        ),
        Err(error) => format!("{name}: measurement failed: {error}"),
    }
}

/// Formats the section of `faults.md`, if anything was measured. `results` is sorted by cell.
pub(super) fn section(results: &[CellResult]) -> String {
    if results.is_empty() {
        return String::new();
    }
    let contenders = BTreeSet::from_iter(results.iter().map(|one| one.cell.contender));
    let mut head = vec!["case", "members"];
    head.extend(contenders.iter().map(|contender| contender.title()));
    let row_of = |one: &CellResult| (one.cell.case, one.cell.members);
    let rows = results.chunk_by(|a, b| row_of(a) == row_of(b)).map(|row| {
        let mut cells = vec![row[0].cell.case.title(), row[0].cell.members.to_string()];
        cells.extend(contenders.iter().map(|contender| {
            let result = row.iter().find(|one| one.cell.contender == *contender);
            let figures = result.and_then(|result| result.outcome.as_ref().ok());
            figures.map_or_else(|| "–".to_owned(), cell)
        }));
        cells
    });
    let early_failures = contenders.iter().map(|contender| {
        let own = results
            .iter()
            .filter(|one| one.cell.contender == *contender);
        let figures = own.flat_map(|one| &one.outcome);
        let failed: usize = figures.map(|one| one.reacting.failed_calls).sum();
        format!("{}: {failed}", contender.title())
    });
    format!(
        "## One bad member

`make faults CASE=bad-member` measures this table, which has no plots. etcd's Go client knows all members, and sends {CALL_RATE} calls a second:
puts and linearizable gets in turn. **Raftery runs with `--shed-clients=hold`**, which is not its default, and with log segments of
16 MiB, which a new member prepares sooner. Only the cases with a slow disk use FUSE.

Each cell has the p99 of puts / of gets **from {reaction} s after the fault**, and in parentheses its ratio to the p99 before the fault.
A failed call counts as its deadline of 5 s. A cell names failed calls if there were any. At this rate a p99 rests on the slowest
few calls, so small ratios vary from run to run. A ratio far below 1 is no gain: clusters that start together disturb the time before the fault.
Several clusters of tuned etcd can overload two cores, so its figures may be too high.

{table}
Calls that failed within the first {reaction} s, in all rows together: {early_failures}.

",
        reaction = REACTION_TIME.as_secs(),
        table = markdown::table(&head, 1, rows),
        early_failures = Vec::from_iter(early_failures).join("; "),
    )
}

fn cell(figures: &CellFigures) -> String {
    let compare = |p99: fn(CallFigures) -> f64| {
        let ratio = p99(figures.faulty) / p99(figures.baseline);
        let digits = usize::from(ratio < 10.0);
        format!(
            "{} ({ratio:.digits$}x)",
            format_seconds(p99(figures.faulty))
        )
    };
    let puts = compare(|calls| calls.put_p99_seconds);
    let gets = compare(|calls| calls.get_p99_seconds);
    match figures.faulty.failed_calls {
        0 => format!("{puts} / {gets}"),
        failed => format!("{puts} / {gets}, **{failed} failed**"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bad_member::{BadMemberCase, Cell};
    use crate::contender::Contender::{Etcd, Raftery};
    use crate::fault_results::FaultResults;

    #[test]
    fn cells_of_several_runs_merge_into_one_table() {
        let calls = |put_p99_seconds, failed_calls| CallFigures {
            put_p99_seconds,
            get_p99_seconds: 0.002,
            failed_calls,
            serving_members: 3,
        };
        let mut results = FaultResults::default();
        for (members, contender, faulty) in [
            (3, Raftery, calls(1.0, 1)),
            (5, Etcd, calls(5.0, 7)),
            (3, Raftery, calls(0.015, 0)),
        ] {
            let case = BadMemberCase::FollowerStutter;
            results.put_cell(CellResult {
                cell: Cell {
                    case,
                    members,
                    contender,
                },
                date: String::new(),
                commit: None,
                versions: Vec::new(),
                extent: String::new(),
                outcome: Ok(CellFigures {
                    baseline: calls(0.01, 0),
                    reacting: calls(5.0, 2),
                    faulty,
                    leader_changes: 0,
                }),
            });
        }
        let expected = "--:|
| Follower runs 200 of 800 ms | 3 | 15 ms (1.5x) / 2.0 ms (1.0x) | – |
| Follower runs 200 of 800 ms | 5 | – | 5.00 s (500x) / 2.0 ms (1.0x), **7 failed** |

Calls that failed within the first 30 s, in all rows together: raftery: 2; etcd: 2.";
        let text = section(&results.bad_members);
        assert!(text.contains(expected), "{text}");
    }
}
