//! The section of `benchmarks.md` on zones, rented volumes and large data.

use super::markdown;
use crate::figures::{Spread, format_three_digits};
use crate::results::{CloudResult, CloudRow};

pub(super) fn section(cases: &[CloudResult]) -> String {
    let mut text = "
## Zones, rented volumes and large data

`hack/bench.sh cloud --case NAME` measures a table, with Go's client on the members' cores. Less is better, and ratios are those of the
medians. A failed call fails the run. [cloud.json](benchmarks/cloud.json) has all values and machines.

A *rented volume* is a cgroup that allows 3,000 operations and 125 MB a second. It is kinder than a real one: reads and writes have a
budget each, and only synced writes count. Its bytes include discards, if the file system is mounted with that option.
A limit of memory includes the page cache.
"
    .to_owned();
    for case in cases {
        let (stamp, CloudResult { name, title, .. }) = (&case.stamp, case);
        let commit = stamp.commit.as_deref().unwrap_or(&stamp.raftery_version);
        text += &format!(
            "\n**`{name}`**: {title}. Runs: {}, at {commit}, on {}.{}\n\n{}",
            stamp.rounds,
            stamp.machine.processor,
            failed_runs(&case.systems, &case.problems),
            table(case)
        );
    }
    text
}

/// Says which columns rest on fewer runs than the table.
fn failed_runs(systems: &[String], problems: &[String]) -> String {
    let sentence = |name: &String| {
        let label = format!(", {name}: ");
        let count = problems.iter().filter(|it| it.contains(&label)).count();
        (count > 0)
            .then(|| format!(" **Of {name}'s runs, {count} failed**; its column has the others."))
    };
    systems.iter().filter_map(sentence).collect()
}

pub(crate) fn table(case: &CloudResult) -> String {
    let mut head = vec!["", &case.systems[0]];
    head.extend(case.systems[1..].iter().flat_map(|name| [name, "ratio"]));
    let line = |row: &CloudRow| {
        let mut cells = vec![row.title.clone(), show(&row.values[0])];
        for (column, values) in row.values.iter().enumerate().skip(1) {
            cells.extend([
                show(values),
                ratio(row, column).map_or_else(String::new, show_ratio),
            ]);
        }
        cells
    };
    markdown::table(&head, 1, case.rows.iter().map(line))
}

/// Returns further lines for the table of losses.
pub(super) fn losses(cases: &[CloudResult]) -> String {
    let mut text = String::new();
    for case in cases
        .iter()
        .filter(|it| it.systems.get(1).is_some_and(|name| name == "etcd"))
    {
        for row in case.rows.iter().filter(|row| ratio(row, 1) >= Some(1.005)) {
            let (own, etcd) = (show(&row.values[0]), show(&row.values[1]));
            text += &format!("| `{}` | {} | {own} | {etcd} |\n", case.name, row.title);
        }
    }
    text
}

fn show(values: &[f64]) -> String {
    Spread::of(values).map_or("–".to_owned(), |it| it.show(format_three_digits))
}

fn show_ratio(ratio: f64) -> String {
    let decimals = if ratio < 0.01 { 3 } else { 2 };
    format!("{ratio:.decimals$}x")
}

fn ratio(row: &CloudRow, column: usize) -> Option<f64> {
    let other = Spread::of(&row.values[column])?.median;
    Some(Spread::of(&row.values[0])?.median / other).filter(|ratio| ratio.is_finite())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_runs_are_named_beside_their_table() {
        let systems = ["raftery", "etcd"].map(str::to_owned);
        let problems = [1, 3].map(|round| format!("large-values, round {round}, etcd: timed out"));
        assert_eq!(failed_runs(&systems, &[]), "");
        assert_eq!(
            failed_runs(&systems, &problems),
            " **Of etcd's runs, 2 failed**; its column has the others."
        );
    }
}
