//! Chooses the figures that compare both systems from the stored runs of `nodes`.

use std::collections::{BTreeMap, BTreeSet};

use crate::case::{Case, Column};
use crate::cluster::System;
use crate::figures::format_with_thousands;
use crate::nodes::result::{Mix, NodesResult};
use crate::readings::{Figure, Unit};

/// The runs from which rows of the table come.
struct Pair<'a> {
    ours: &'a NodesResult,
    theirs: Option<&'a NodesResult>,
}

pub(super) struct Comparison {
    pub(super) figures: Vec<Figure>,
    /// The largest node count with the full mix, and the build and processor that sustained it.
    pub(super) headline: Option<(Figure, String)>,
    /// The sentence that names Raftery's build. It is empty if each row names its own.
    pub(super) build: String,
}

impl Comparison {
    pub(super) fn of(results: &[NodesResult]) -> Self {
        let (full, leases) = (largest(results, Mix::Full), largest(results, Mix::Leases));
        let (shared, faults) = (at_etcds_count(results, &full), with_faults(results));
        let at_limit = full.first().map(|it| Pair {
            theirs: None,
            ..*it
        });
        let pairs = full.iter().chain(&leases).chain(&shared).chain(&faults);
        let builds = BTreeSet::from_iter(pairs.map(|it| it.ours.commit.as_str()));
        let row = |pair: &Pair<'_>, name: String, figure: Measure| {
            let build = (builds.len() > 1).then(|| format!("; {}", pair.ours.commit));
            let time = duration(pair.ours);
            pair.figure(
                format!("{name} ({time}{})", build.unwrap_or_default()),
                figure,
            )
        };
        let mut figures = Vec::new();
        for pair in &full {
            figures.push(row(
                pair,
                format!("Nodes sustained{}", limit_note(results, pair)),
                NODES,
            ));
        }
        for pair in &leases {
            figures.push(row(
                pair,
                format!("Nodes sustained, Leases alone{}", limit_note(results, pair)),
                NODES,
            ));
        }
        for (pair, when, measures) in [
            (&shared, "", &COSTS[..]),
            (&at_limit, "", &COMPACTIONS[..]),
            (&faults, " during faults", &FAULTS[..]),
        ] {
            let Some(pair) = pair else { continue };
            let nodes = format_with_thousands(pair.ours.parameters.nodes.into());
            let rows = measures
                .iter()
                .map(|(name, measure)| row(pair, format!("{name}{when}, {nodes} nodes"), *measure));
            figures.extend(rows);
        }
        let headline = full.first().map(|pair| {
            let name = format!("Kubernetes nodes sustained for {}", duration(pair.ours));
            let origin = format!("{} on {}", pair.ours.commit, pair.ours.processor());
            (pair.figure(name, NODES), origin)
        });
        let build = match Vec::from_iter(builds)[..] {
            [only] => format!("Each figure is from one run of {only}."),
            _ => String::new(),
        };
        Self {
            figures,
            headline,
            build,
        }
    }
}

type Measure = (fn(&NodesResult) -> f64, Unit);

const NODES: Measure = (|it| it.parameters.nodes.into(), Unit::Rate);
const PAUSE: (&str, Measure) = (
    "Longest pause",
    (|it| it.load.longest_pause_ms, Unit::Millis),
);
#[rustfmt::skip]
const COSTS: [(&str, Measure); 6] = [
    ("CPU time", (|it| it.usage.cores * 100.0, Unit::Percent)),
    ("Memory", (|it| it.usage.memory_bytes / f64::from(1 << 20), Unit::Mebibytes)),
    ("Disk", (|it| it.usage.member_disk_bytes / 1e9, Unit::Gigabytes)),
    ("p99 of writes", (|it| it.load.write_p99_ms, Unit::Millis)),
    ("Highest watch lag", (|it| it.load.watch_lag_max_ms, Unit::Millis)),
    PAUSE,
];
#[rustfmt::skip]
const COMPACTIONS: [(&str, Measure); 2] = [
    ("p99 of writes in the 30 s after a compaction", (|it| it.load.write_p99_after_compaction_ms, Unit::Millis)),
    ("p99 of writes at other times", (|it| it.load.write_p99_at_other_times_ms, Unit::Millis)),
];
#[rustfmt::skip]
const FAULTS: [(&str, Measure); 2] = [PAUSE, ("Cancelled watches", (|it| it.load.cancelled_watches as f64, Unit::Count))];

impl Pair<'_> {
    fn figure(&self, name: String, (value, unit): Measure) -> Figure {
        let mut values = BTreeMap::from([(Column::Raftery, vec![value(self.ours)])]);
        values.extend(self.theirs.map(|it| (Column::Etcd, vec![value(it)])));
        Figure {
            case: Case::Nodes,
            name,
            unit,
            values,
        }
    }
}

/// Returns the sustained runs of three members without faults.
pub(super) fn sustained(
    results: &[NodesResult],
    system: System,
    mix: Mix,
) -> impl Iterator<Item = &NodesResult> {
    plain(results, system, mix).filter(|it| it.is_sustained())
}

fn plain(results: &[NodesResult], system: System, mix: Mix) -> impl Iterator<Item = &NodesResult> {
    results.iter().filter(move |it| {
        let it = it.parameters;
        (it.system, it.mix, it.members, it.has_faults) == (system, mix, 3, false)
    })
}

/// Prefers a longer run to a larger one, because only a long run has a realistic history.
pub(super) fn best<'a>(runs: impl Iterator<Item = &'a NodesResult>) -> Option<&'a NodesResult> {
    runs.max_by_key(|it| (it.parameters.seconds as u64, it.parameters.nodes))
}

pub(super) fn duration(result: &NodesResult) -> String {
    match result.parameters.seconds {
        seconds if seconds % 60.0 == 0.0 => format!("{} min", seconds / 60.0),
        seconds => format!("{seconds} s"),
    }
}

fn has_same_times(a: &NodesResult, b: &NodesResult) -> bool {
    let times = |it: &NodesResult| (it.parameters.seconds, it.parameters.compact_every_seconds);
    times(a) == times(b)
}

/// Returns the largest counts in Raftery's longest runs. If etcd has no such run, those in the longest runs of both follow.
fn largest(results: &[NodesResult], mix: Mix) -> Vec<Pair<'_>> {
    let ours = || sustained(results, System::Raftery, mix);
    let theirs = |ours: &NodesResult| {
        best(sustained(results, System::Etcd, mix).filter(|it| has_same_times(it, ours)))
    };
    let (longest, shared) = (best(ours()), best(ours().filter(|it| theirs(it).is_some())));
    let runs = longest
        .into_iter()
        .chain(shared.filter(|_| shared != longest));
    runs.map(|ours| Pair {
        ours,
        theirs: theirs(ours),
    })
    .collect()
}

fn at_etcds_count<'a>(results: &'a [NodesResult], largest: &[Pair<'a>]) -> Option<Pair<'a>> {
    let theirs = largest.iter().find_map(|it| it.theirs)?;
    let ours = results.iter().find(|it| theirs.is_etcd_twin_of(it))?;
    Some(Pair {
        ours,
        theirs: Some(theirs),
    })
}

fn with_faults(results: &[NodesResult]) -> Option<Pair<'_>> {
    let ours = best(results.iter().filter(|it| {
        let run = it.parameters;
        (run.system, run.mix, run.members, run.has_faults) == (System::Raftery, Mix::Full, 3, true)
            && it.fault_error.is_none()
    }))?;
    let theirs = results
        .iter()
        .find(|it| it.is_etcd_twin_of(ours) && it.fault_error.is_none());
    Some(Pair { ours, theirs })
}

/// The count is only a lower bound if the generator was the limit in this run or in the next larger one.
fn limit_note(results: &[NodesResult], pair: &Pair<'_>) -> &'static str {
    let (ours, run) = (pair.ours, pair.ours.parameters);
    let larger = plain(results, run.system, run.mix)
        .filter(|it| it.parameters.nodes > run.nodes && !it.is_sustained());
    let next = larger.min_by_key(|it| it.parameters.nodes);
    match next
        .into_iter()
        .chain([ours])
        .any(NodesResult::is_generator_the_limit)
    {
        true => "; the load generator is the limit",
        false => "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::nodes::result::tests::sample;

    fn rows(results: &[NodesResult]) -> Vec<String> {
        let row = |it: &Figure| {
            format!(
                "{}|{}|{}",
                it.name,
                it.median(Column::Raftery),
                it.median(Column::Etcd)
            )
        };
        Comparison::of(results).figures.iter().map(row).collect()
    }

    #[test]
    fn only_sustained_runs_of_equal_duration_are_compared() {
        let mut results = [
            (System::Raftery, 8000),
            (System::Raftery, 9000),
            (System::Raftery, 20_000),
            (System::Etcd, 2000),
        ]
        .map(|(system, nodes)| sample(system, nodes));
        results[0].load.write_p99_after_compaction_ms = 30.0;
        results[0].load.write_p99_at_other_times_ms = 20.0;
        results[1].load.failed_requests = 1;
        (results[2].parameters.seconds, results[3].parameters.seconds) = (60.0, 60.0);
        assert_eq!(
            rows(&results),
            [
                "Nodes sustained (12 min)|8,000|",
                "Nodes sustained (1 min)|20,000|2,000",
                "p99 of writes in the 30 s after a compaction, 8,000 nodes (12 min)|30.0 ms|",
                "p99 of writes at other times, 8,000 nodes (12 min)|20.0 ms|"
            ]
        );
        results[1].usage.generator_cores = 1.0;
        assert!(rows(&results)[0].contains("the load generator is the limit"));
    }

    #[test]
    fn costs_are_compared_at_the_count_of_etcd() {
        let mut results = vec![sample(System::Raftery, 8000), sample(System::Etcd, 2000)];
        assert!(!rows(&results).concat().contains("CPU time"));
        results.push(sample(System::Raftery, 2000));
        assert_eq!(
            rows(&results)[1],
            "CPU time, 2,000 nodes (12 min)|4.00 %|8.00 %"
        );
        results[2].commit = "other".to_owned();
        assert!(rows(&results)[1].contains("(12 min; other)"));
    }
}
