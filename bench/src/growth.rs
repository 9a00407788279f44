//! Measures how throughput and resource use change with the number of keys, members, callers and
//! threads.

use anyhow::Result;
use serde::{Deserialize, Serialize};

use crate::cluster::System;
use crate::figures::{FigureKind, Row, Table, format_with_thousands};
use crate::keys::Keys;
use crate::runner::{Run, Runner};
use crate::workload::Workload;

/// Size of each value in measurements with a growing number of keys, and in lists and events.
pub(crate) const VALUE_BYTES: usize = 1024;
/// Number of members in measurements with a growing number of keys or callers.
pub(crate) const MEMBER_COUNT: usize = 3;
/// Number of callers in measurements with a growing number of keys or members.
const CALLER_COUNT: usize = 256;

const KEY_COUNTS: [usize; 3] = [10_000, 100_000, 1_000_000];
const MEMBER_COUNTS: [usize; 3] = [3, 5, 7];
const CALLER_COUNTS: [usize; 6] = [1, 4, 16, 64, 256, 1024];
const QUICK_KEY_COUNTS: [usize; 2] = [1_000, 10_000];

/// The numbers of members and callers at which a put is one of the workloads. Such a load is
/// measured once, as a workload.
const WORKLOAD_OF_MEMBERS: [(usize, Workload); 1] = [(MEMBER_COUNT, Workload::Put)];
const WORKLOAD_OF_CALLERS: [(usize, Workload); 2] =
    [(1, Workload::OnePut), (CALLER_COUNT, Workload::Put)];

/// Results of measurements in which one parameter grows, as one table for each parameter.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct GrowthTables {
    /// Results for a growing number of keys with values of 1 KiB.
    pub(crate) keys: Table,
    /// Results for a growing number of members.
    pub(crate) members: Table,
    /// Results for a growing number of callers.
    pub(crate) callers: Table,
    /// Results of one round in which Raftery has as many threads as on a large machine.
    pub(crate) threads: Table,
}

impl GrowthTables {
    pub(crate) fn all(&self) -> [&Table; 4] {
        [&self.keys, &self.members, &self.callers, &self.threads]
    }

    /// Returns the tables together with the rows that were measured as workloads.
    pub(crate) fn completed_by(&self, workloads: &Table) -> Self {
        let mut tables = self.clone();
        complete(&mut tables.members, &WORKLOAD_OF_MEMBERS, workloads);
        complete(&mut tables.callers, &WORKLOAD_OF_CALLERS, workloads);
        tables
    }
}

fn complete(table: &mut Table, shared: &[(usize, Workload)], workloads: &Table) {
    for (count, workload) in shared {
        let (subject, name) = (format_with_thousands(*count as u64), workload.to_string());
        if table.rows_of(&subject).next().is_none() {
            table.rows.extend(workloads.rows_of(&name).map(|row| Row {
                subject: subject.clone(),
                ..row.clone()
            }));
        }
    }
    // The subjects are numbers, so a shorter one is smaller.
    let rows = &mut table.rows;
    rows.sort_by_key(|row| (row.subject.len(), row.subject.clone()));
}

/// Returns the counts that no measured workload stands for.
fn unmeasured(counts: &[usize], shared: &[(usize, Workload)], measured: &[Workload]) -> Vec<usize> {
    let is_measured = |count: usize| measured.iter().any(|one| shared.contains(&(count, *one)));
    let counts = counts.iter().copied();
    counts.filter(|count| !is_measured(*count)).collect()
}

/// Runs all measurements with growing keys, members, callers and threads. A quick run uses fewer keys.
/// The `measured` workloads have run on three members, and aren't repeated.
pub(crate) async fn measure_growth(
    mut runner: Runner,
    measured: &[Workload],
    is_quick: bool,
) -> Result<GrowthTables> {
    let mut tables = GrowthTables {
        keys: Table::new("Growing keys: puts over keys of 1 KiB", "keys"),
        members: Table::new("Growing clusters: puts", "members"),
        callers: Table::new("Growing load: puts", "callers"),
        threads: Table::new(
            "Raftery with four threads, as on four or more cores: one round",
            "workload",
        ),
    };
    let key_counts = if is_quick {
        &QUICK_KEY_COUNTS[..]
    } else {
        &KEY_COUNTS
    };
    for (round, system) in runner.measurement_order() {
        for count in key_counts {
            measure_keys(&runner, &mut tables.keys, system, round, *count).await?;
        }
        for size in unmeasured(&MEMBER_COUNTS, &WORKLOAD_OF_MEMBERS, measured) {
            measure_members(&runner, &mut tables.members, system, round, size).await?;
        }
        let counts = unmeasured(&CALLER_COUNTS, &WORKLOAD_OF_CALLERS, measured);
        measure_callers(&runner, &mut tables.callers, system, round, counts).await?;
    }
    runner.rounds = 1;
    runner.raftery_arguments = &["--runtime-threads=4"];
    for (round, system) in runner.measurement_order() {
        let (table, keys) = (&mut tables.threads, runner.keys());
        let (workloads, members) = (&Workload::SINGLE_KEYS, MEMBER_COUNT as u32);
        runner
            .run_round(table, workloads, keys, system, round, members)
            .await?;
    }
    Ok(tables)
}

async fn measure_keys(
    runner: &Runner,
    table: &mut Table,
    system: System,
    round: u32,
    count: usize,
) -> Result<()> {
    let keys = Keys::new(count, VALUE_BYTES);
    let (mut cluster, load, fill) = runner
        .start_filled_cluster(system, MEMBER_COUNT, keys)
        .await?;
    let subject = format_with_thousands(count as u64);
    let run = describe_put_run(&subject, CALLER_COUNT, system, round);
    runner.run(table, &cluster, &load, run).await?;
    let memory = cluster.resident_bytes()? as f64;
    let restart = cluster.restart_follower().await?.as_secs_f64();
    let figures = [
        (FigureKind::FillPerSecond, fill),
        (FigureKind::Memory, memory),
        (FigureKind::Restart, restart),
    ];
    for (figure, value) in figures {
        table.add(&subject, figure, system.is_raftery(), value);
        let (name, value) = (figure.name(), figure.show(value));
        runner.progress.print(&format!("        {name} {value}"));
    }
    runner.remove_cluster(cluster, load).await
}

async fn measure_members(
    runner: &Runner,
    table: &mut Table,
    system: System,
    round: u32,
    size: usize,
) -> Result<()> {
    let (cluster, load, _) = runner
        .start_filled_cluster(system, size, runner.keys())
        .await?;
    let subject = size.to_string();
    let run = describe_put_run(&subject, CALLER_COUNT, system, round);
    runner.run(table, &cluster, &load, run).await?;
    runner.remove_cluster(cluster, load).await
}

async fn measure_callers(
    runner: &Runner,
    table: &mut Table,
    system: System,
    round: u32,
    counts: Vec<usize>,
) -> Result<()> {
    let (cluster, load, _) = runner
        .start_filled_cluster(system, MEMBER_COUNT, runner.keys())
        .await?;
    for count in counts {
        let subject = format_with_thousands(count as u64);
        let run = describe_put_run(&subject, count, system, round);
        runner.run(table, &cluster, &load, run).await?;
    }
    runner.remove_cluster(cluster, load).await
}

fn describe_put_run(subject: &str, callers: usize, system: System, round: u32) -> Run<'_> {
    Run {
        subject,
        workload: Workload::Put,
        callers,
        system,
        round,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_put_that_is_a_workload_has_one_value() {
        let counts = unmeasured(&CALLER_COUNTS, &WORKLOAD_OF_CALLERS, &[Workload::Put]);
        assert_eq!(counts, [1, 4, 16, 64, 1024]);
        let mut callers = Table::new("t", "callers");
        for count in counts {
            let subject = format_with_thousands(count as u64);
            callers.add(&subject, FigureKind::P50, true, count as f64);
        }
        let mut workloads = Table::new("t", "workload");
        workloads.add("put", FigureKind::P50, true, 0.5);
        workloads.add("put, one caller", FigureKind::P50, true, 0.25);
        complete(&mut callers, &WORKLOAD_OF_CALLERS, &workloads);
        let values: Vec<_> = callers.rows.iter().map(|row| row.raftery[0]).collect();
        assert_eq!(values, [1.0, 4.0, 16.0, 64.0, 0.5, 1024.0]);
    }
}
