//! Formats the results of the cases with one bad member.

use std::collections::BTreeSet;

use super::markdown;
use crate::bad_member::{CALL_RATE, CallFigures, CellFigures, CellResult, REACTION_TIME};
use crate::fault_results::{format_seconds, format_spread};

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
            cell(&[figures]),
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
    let mut head = vec!["case", "members", "runs"];
    head.extend(contenders.iter().map(|contender| contender.title()));
    let row_of = |one: &CellResult| (one.cell.case, one.cell.members);
    let rows = results.chunk_by(|a, b| row_of(a) == row_of(b)).map(|row| {
        let runs = contenders.iter().map(|contender| {
            let own = row.iter().filter(|one| one.cell.contender == *contender);
            Vec::from_iter(own.flat_map(|one| &one.outcome))
        });
        let mut counts = Vec::from_iter(runs.clone().map(|runs| runs.len().to_string()));
        if counts.iter().all(|count| *count == counts[0]) {
            counts.truncate(1);
        }
        let (case, members) = row_of(&row[0]);
        let mut cells = vec![case.title(), members.to_string(), counts.join("; ")];
        cells.extend(runs.map(|runs| cell(&runs)));
        cells
    });
    let early = contenders.iter().map(|contender| {
        let own = results
            .iter()
            .filter(|one| one.cell.contender == *contender);
        let runs = Vec::from_iter(own.flat_map(|one| &one.outcome));
        let failed: usize = runs.iter().map(|one| one.reacting.failed_calls).sum();
        vec![
            contender.title().to_owned(),
            latencies(&runs, |run| run.baseline),
            format!("{failed} in {} runs", runs.len()),
        ]
    });
    format!(
        "## One bad member

`make faults CASE=bad-member` measures this table, which has no plots. etcd's Go client knows all members, and sends {CALL_RATE} calls a second:
puts and linearizable gets in turn. **Raftery runs with `--shed-clients=hold`**, which is not its default, and with log segments of
16 MiB, which a new member prepares sooner. Only the cases with a slow disk use FUSE.

Each cell has the p99 of puts / of gets **from {reaction} s after the fault**. A failed call counts as its deadline of 5 s, and a cell names
the failed calls of all its runs. At this rate a p99 rests on the slowest few calls.

{table}
Before that, in all rows together:

{early}
",
        reaction = REACTION_TIME.as_secs(),
        table = markdown::table(&head, 1, rows),
        early = markdown::table(&["", "p99 before the fault", "failed calls while the cluster reacts"], 1, early),
    )
}

fn latencies(runs: &[&CellFigures], period: fn(&CellFigures) -> CallFigures) -> String {
    let calls = runs.iter().map(|run| period(run));
    let (puts, gets): (Vec<_>, Vec<_>) = calls
        .map(|it| (it.put_p99_seconds, it.get_p99_seconds))
        .unzip();
    [puts, gets]
        .map(|values| format_spread(&values, format_seconds))
        .join(" / ")
}

fn cell(runs: &[&CellFigures]) -> String {
    let latencies = latencies(runs, |run| run.faulty);
    match runs
        .iter()
        .map(|run| run.faulty.failed_calls)
        .sum::<usize>()
    {
        0 => latencies,
        failed => format!("{latencies}, **{failed} failed**"),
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
        for (members, contender, round, faulty) in [
            (3, Raftery, 0, calls(1.0, 1)),
            (3, Raftery, 1, calls(1.0, 1)),
            (3, Raftery, 2, calls(1.0, 1)),
            (5, Etcd, 0, calls(5.0, 7)),
            (3, Raftery, 0, calls(0.015, 0)),
            (3, Raftery, 1, calls(0.025, 0)),
        ] {
            let case = BadMemberCase::FollowerStutter;
            results.put_cell(CellResult {
                cell: Cell {
                    case,
                    members,
                    contender,
                },
                round,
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
| Follower runs 200 of 800 ms | 3 | 2; 0 | 20 ms (15 ms–25 ms) / 2.0 ms | – / – |
| Follower runs 200 of 800 ms | 5 | 0; 1 | – / – | 5.00 s / 2.0 ms, **7 failed** |
";
        let text = section(&results.bad_members);
        assert!(text.contains(expected), "{text}");
        assert!(
            text.contains("| raftery | 10 ms / 2.0 ms | 4 in 2 runs |"),
            "{text}"
        );
    }
}
