//! The tables of what a member needs for a number of Kubernetes nodes, and of what more members cost.

use super::markdown;
use super::nodes::{best, duration, sustained};
use crate::cluster::System;
use crate::figures::{format_three_digits, format_with_thousands};
use crate::nodes::result::{Mix, NodesResult, Parameters};
use crate::readings::Unit;

const NODE_COUNTS: [u32; 4] = [1_000, 5_000, 30_000, 100_000];
const MEMBER_COUNTS: [usize; 3] = [5, 7, 9];
const DAY_SECONDS: f64 = 86_400.0;

/// Returns `None` without a sustained run.
pub(super) fn by_nodes(results: &[NodesResult]) -> Option<String> {
    let runs = || sustained(results, System::Raftery, Mix::Full);
    let largest = best(runs())?;
    let rows = NODE_COUNTS.map(|nodes| {
        // A short run lacks history. A busier member batches more, so a distant run is a poor basis too.
        let longest = runs().filter(|it| it.parameters.seconds >= largest.parameters.seconds);
        let nearest = longest
            .min_by_key(|it| it.parameters.nodes.abs_diff(nodes))
            .unwrap_or(largest);
        let measured = Some(nearest).filter(|it| it.parameters.nodes == nodes);
        let mut row = vec![format_with_thousands(nodes.into())];
        row.extend(needs(nearest, nodes));
        row.push(match measured {
            Some(run) => format!("measured, {}", duration(run)),
            None => format!(
                "extrapolated from {}",
                format_with_thousands(nearest.parameters.nodes.into())
            ),
        });
        row
    });
    let head = [
        "Nodes",
        "Cores",
        "Memory",
        "Disk",
        "Sent",
        "Backup a day",
        "Basis",
    ];
    Some(markdown::table(&head, 0, rows))
}

/// Scales the figures of a run linearly.
fn needs(run: &NodesResult, nodes: u32) -> [String; 5] {
    let (usage, factor) = (
        &run.usage,
        f64::from(nodes) / f64::from(run.parameters.nodes),
    );
    let gigabytes = |bytes: f64| Unit::Gigabytes.show(factor * bytes / 1e9);
    let sent = usage
        .member_sent_bytes_per_second
        .map(|bytes| format!("{} MB/s", Unit::Number.show(factor * bytes / 1e6)));
    let backup = run
        .backup
        .as_ref()
        .map(|it| it.change_bytes_per_second + it.later_base_bytes_per_second);
    [
        Unit::Number.show(factor * usage.member_cores),
        Unit::Mebibytes.show(factor * usage.member_memory_bytes / f64::from(1 << 20)),
        gigabytes(usage.member_disk_bytes),
        sent.unwrap_or_default(),
        backup
            .map(|bytes| gigabytes(bytes * DAY_SECONDS))
            .unwrap_or_default(),
    ]
}

/// Compares each cluster size with three members under the same load. Returns `None` without such runs.
pub(super) fn by_members(results: &[NodesResult]) -> Option<String> {
    let with = |members, three: &NodesResult| {
        let wanted = Parameters {
            members,
            ..three.parameters
        };
        results
            .iter()
            .find(|it| it.parameters == wanted && it.is_sustained())
    };
    let row = |members: usize| {
        let three = best(
            sustained(results, System::Raftery, Mix::Full).filter(|it| with(members, it).is_some()),
        )?;
        let more = with(members, three)?;
        let ratio = |figure: fn(&NodesResult) -> Option<f64>| {
            let both = figure(more).zip(figure(three));
            both.map_or_else(String::new, |(more, three)| {
                format!("{}x", format_three_digits(more / three))
            })
        };
        Some(vec![
            members.to_string(),
            ratio(|it| Some(it.usage.cores)),
            ratio(|it| Some(it.usage.member_cores)),
            ratio(|it| it.usage.member_sent_bytes_per_second),
            format!(
                "{} nodes, {}",
                format_with_thousands(three.parameters.nodes.into()),
                duration(three)
            ),
        ])
    };
    let rows = Vec::from_iter(MEMBER_COUNTS.into_iter().filter_map(row));
    let head = [
        "Members, relative to 3",
        "Cores of all",
        "Cores",
        "Sent",
        "Measured with",
    ];
    (!rows.is_empty()).then(|| markdown::table(&head, 0, rows))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::nodes::result::tests::sample;

    #[test]
    fn missing_counts_are_extrapolated_from_the_nearest_run() {
        let mut results = [1000, 10_000, 30_000, 5000].map(|it| sample(System::Raftery, it));
        results[3].parameters.seconds = 20.0;
        results[0].usage.member_cores = 0.07;
        results[2].load.write_p99_ms = 500.0;
        let table = by_nodes(&results).unwrap();
        for row in [
            "| 1,000 | 0.07 | 10 MiB | 0.10 GB | 1.00 MB/s | 0.86 GB | measured, 12 min |",
            "| 5,000 | 0.35 | 48 MiB | 0.50 GB | 5.00 MB/s | 4.32 GB | extrapolated from 1,000 |",
            "| 30,000 | 0.30 | 286 MiB | 3.00 GB | 30.0 MB/s | 25.9 GB | extrapolated from 10,000 |",
        ] {
            assert!(table.contains(row), "{table}");
        }
        assert_eq!(by_nodes(&results[2..3]), None);
    }

    #[test]
    fn more_members_are_compared_under_the_same_load() {
        let mut results = [1000, 1000, 2000].map(|nodes| sample(System::Raftery, nodes));
        (results[1].parameters.members, results[2].parameters.members) = (5, 7);
        results[1].usage.cores *= 1.5;
        let table = by_members(&results).unwrap();
        assert!(
            table.ends_with("--:|\n| 5 | 1.50x | 1.00x | 1.00x | 1,000 nodes, 12 min |\n"),
            "{table}"
        );
        assert_eq!(by_members(&results[1..]), None);
    }
}
