//! Runs workloads on clusters of both systems and adds the measured figures to tables.

use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::cli::LoadSize;
use crate::cluster::{Cluster, System};
use crate::figures::{FigureKind, Table, format_with_thousands};
use crate::keys::Keys;
use crate::load::{LoadGenerator, RunSettings};
use crate::programs::Programs;
use crate::progress::Progress;
use crate::workload::Workload;

/// Runs workloads with the settings that all measurements of a comparison share.
pub(crate) struct Runner {
    pub(crate) programs: Programs,
    pub(crate) progress: Progress,
    pub(crate) size: LoadSize,
    /// Duration of each measurement, without the warm-up.
    pub(crate) measured: Duration,
    pub(crate) rounds: u32,
    /// Additional arguments of Raftery's members.
    pub(crate) raftery_arguments: &'static [&'static str],
}

impl Runner {
    /// Returns the order of measurements as (round, system). The system that came last in a round
    /// comes first in the next one, so that neither always runs on a machine that the other has
    /// just used.
    pub(crate) fn measurement_order(&self) -> Vec<(u32, System)> {
        let order = |round: u32| match round % 2 {
            1 => [(round, System::Raftery), (round, System::Etcd)],
            _ => [(round, System::Etcd), (round, System::Raftery)],
        };
        (1..=self.rounds).flat_map(order).collect()
    }

    /// Runs all workloads of a round on one new cluster.
    pub(crate) async fn run_round(
        &self,
        table: &mut Table,
        workloads: &[Workload],
        keys: Keys,
        system: System,
        round: u32,
        members: u32,
    ) -> Result<()> {
        let (cluster, load, _) = self
            .start_filled_cluster(system, members as usize, keys)
            .await?;
        for workload in workloads {
            let run = Run {
                subject: &workload.to_string(),
                workload: *workload,
                callers: workload.default_callers(),
                system,
                round,
            };
            self.run(table, &cluster, &load, run).await?;
        }
        let memory = cluster.resident_bytes()? as f64;
        table.add(
            "after all workloads",
            FigureKind::Memory,
            system.is_raftery(),
            memory,
        );
        self.remove_cluster(cluster, load).await
    }

    /// Creates as many keys and values as the command line asks for.
    pub(crate) fn keys(&self) -> Keys {
        Keys::new(self.size.keys as usize, self.size.value_bytes as usize)
    }

    /// Starts a new cluster and writes the keys. Also returns the number of keys written per
    /// second.
    pub(crate) async fn start_filled_cluster(
        &self,
        system: System,
        members: usize,
        keys: Keys,
    ) -> Result<(Cluster, LoadGenerator, f64)> {
        let arguments = match system {
            System::Raftery => self.raftery_arguments,
            System::Etcd => &[],
        };
        let cluster = self.programs.start(system, members, arguments, None);
        let cluster = cluster.await?;
        let (load, per_second) = self.fill(&cluster, system, keys).await?;
        Ok((cluster, load, per_second))
    }

    /// Connects to a new cluster and writes the keys. Also returns the number of keys written per second.
    pub(crate) async fn fill(
        &self,
        cluster: &Cluster,
        system: System,
        keys: Keys,
    ) -> Result<(LoadGenerator, f64)> {
        let members = cluster.endpoints().len();
        let count = format_with_thousands(keys.count() as u64);
        self.progress.print(&format!(
            "{members} members of {system} are ready; writing {count} keys"
        ));
        let connections = self.size.connections as usize;
        let tls = self.programs.certificates.as_ref().map(|all| &all.client);
        let load =
            LoadGenerator::connect(&cluster.endpoints(), tls, connections, Rc::new(keys)).await?;
        let per_second = load
            .fill()
            .await
            .with_context(|| format!("cannot write the initial keys to {system}"))?;
        Ok((load, per_second))
    }

    /// Runs one workload and adds its figures to the table.
    pub(crate) async fn run(
        &self,
        table: &mut Table,
        cluster: &Cluster,
        load: &LoadGenerator,
        run: Run<'_>,
    ) -> Result<()> {
        let plan = RunSettings {
            workload: run.workload,
            callers: run.callers,
            warm_up: self.size.warm_up,
            measured: self.measured,
        };
        let Run {
            subject,
            system,
            round,
            ..
        } = run;
        let outcome = load
            .run(plan, &cluster.process_ids())
            .await
            .with_context(|| format!("workload {subject} on {system} failed"))?;
        let figures = [
            (FigureKind::PerSecond, outcome.per_second()),
            (FigureKind::P50, outcome.quantile_micros(0.5)),
            (FigureKind::P99, outcome.quantile_micros(0.99)),
            (
                FigureKind::ServerCpu,
                outcome.server_cpu_micros_per_operation(),
            ),
        ];
        self.record(
            table,
            (subject, system, round),
            &figures,
            outcome.problems(),
        );
        Ok(())
    }

    /// Adds the figures of one measurement to the table, and prints them.
    pub(crate) fn record(
        &self,
        table: &mut Table,
        (subject, system, round): (&str, System, u32),
        figures: &[(FigureKind, f64)],
        problems: impl IntoIterator<Item = String>,
    ) {
        for (figure, value) in figures {
            table.add(subject, *figure, system.is_raftery(), *value);
        }
        let shown: Vec<String> = figures
            .iter()
            .map(|(figure, value)| format!("{} {}", figure.name(), figure.show(*value)))
            .collect();
        self.progress.print(&format!(
            "round {round}/{} {system:<7} {subject}: {}",
            self.rounds,
            shown.join(", ")
        ));
        for problem in problems {
            self.progress.print(&format!("        {problem}"));
            table
                .marks
                .push(format!("round {round}, {system}, {subject}: {problem}"));
        }
    }

    /// Stops and removes a cluster. Waits until the disk is idle, so that the next cluster isn't
    /// disturbed.
    pub(crate) async fn remove_cluster(&self, cluster: Cluster, load: LoadGenerator) -> Result<()> {
        drop(load);
        drop(cluster);
        tokio::task::spawn_blocking(rustix::fs::sync)
            .await
            .context("cannot sync the disks")
    }
}

/// One measurement of a workload.
#[derive(Clone, Copy)]
pub(crate) struct Run<'a> {
    /// Label of the measurement's rows in the table.
    pub(crate) subject: &'a str,
    pub(crate) workload: Workload,
    pub(crate) callers: usize,
    pub(crate) system: System,
    /// Round number, starting at 1.
    pub(crate) round: u32,
}
