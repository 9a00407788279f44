//! `headline`: both systems under the load of Go's client, with servers and load on separate cores.

pub(crate) mod idle;
mod steps;

use std::process::{Command, ExitCode};

use anyhow::{Context, Result};
use clap::ValueEnum;
use raftery_rig::ports::free_port;
use raftery_rig::process::Process;

use crate::certificates::Certificates;
use crate::cli::{HeadlineArgs, HeadlinePart};
use crate::cluster::{Cluster, System};
use crate::cores::Cores;
use crate::figures::{FigureKind, Table};
use crate::go_load::{GoLoad, Target};
use crate::go_workload::GoWorkload;
use crate::programs::Programs;
use crate::progress::Progress;
use crate::report;
use crate::results::{HeadlineResults, Stamp};
use crate::runner::Runner;

const MEMBERS: usize = 3;
/// The workloads that also run with TLS, and on the floor.
const PUT_AND_GET: [GoWorkload; 2] = [GoWorkload::Put, GoWorkload::Get];

/// A workload, with its rate if that is fixed.
type Case = (GoWorkload, Option<u32>);

/// The settings that all measurements share.
struct Headline {
    runner: Runner,
    go: GoLoad,
    cores: Cores,
    /// Additional arguments of Raftery's members.
    arguments: Vec<String>,
}

pub(crate) async fn headline(args: HeadlineArgs) -> Result<ExitCode> {
    let cores = Cores::split(args.server_cores)?;
    let programs = Programs::new(args.paths.clone())?;
    let mut results = HeadlineResults {
        stamp: Stamp::new(&programs, args.commit.clone(), args.rounds)?,
        seconds: args.seconds.as_secs_f64(),
        cores: (cores.servers.count(), cores.load.count()),
        keys: args.size.keys,
        value_bytes: args.size.value_bytes,
        connections: args.size.connections,
        workloads: Table::new("With Go's client", "workload"),
        floor: Table::new(
            "The floor: servers that do nothing, with each system's gRPC library",
            "workload",
        ),
        idle: Table::new("An idle member", "cluster"),
        steps: Table::new("The steps of a put", "step"),
    };
    let threads = args.threads.map(|n| format!("--runtime-threads={n}"));
    let mut run = Headline {
        go: GoLoad {
            program: programs.go_load(args.go_load.as_deref())?,
            size: args.size,
            measured: args.seconds,
            callers: args.callers,
        },
        runner: Runner {
            programs,
            progress: Progress::start(),
            size: args.size,
            measured: args.seconds,
            rounds: args.rounds,
            raftery_arguments: &[],
        },
        cores,
        arguments: threads.into_iter().collect(),
    };
    let cases = |workloads: &[GoWorkload]| -> Vec<Case> {
        let chosen = workloads
            .iter()
            .filter(|it| args.only.is_empty() || args.only.contains(it));
        let with_rates = |workload: &GoWorkload| match workload {
            GoWorkload::Kubernetes => args
                .rates
                .iter()
                .map(|rate| (*workload, Some(*rate)))
                .collect(),
            _ => vec![(*workload, None)],
        };
        chosen.flat_map(with_rates).collect()
    };
    let (all, short) = (cases(GoWorkload::value_variants()), cases(&PUT_AND_GET));
    let has = |part| args.parts.is_empty() || args.parts.contains(&part);
    let mut playground = Table::new("", "");
    for (round, system) in run.runner.measurement_order() {
        if has(HeadlinePart::Plain) {
            run.measure_cluster(&mut results.workloads, &all, system, round)
                .await?;
        }
        if has(HeadlinePart::Plain) && system.is_raftery() && args.playground_node.is_some() {
            run.runner
                .programs
                .paths
                .raftery_node
                .clone_from(&args.playground_node);
            run.measure_cluster(&mut playground, &short, system, round)
                .await?;
            run.runner.programs.paths.clone_from(&args.paths);
        }
        if has(HeadlinePart::Tls) && !short.is_empty() {
            let programs = &mut run.runner.programs;
            programs.certificates = Some(Certificates::create(programs.directory())?);
            run.measure_cluster(&mut results.workloads, &short, system, round)
                .await?;
            run.runner.programs.certificates = None;
        }
        if has(HeadlinePart::Floor) {
            run.measure_floor(&mut results.floor, &short, system, round)
                .await?;
        }
        if has(HeadlinePart::Steps) && system.is_raftery() {
            steps::measure(&run, &mut results.steps, args.threads).await?;
        }
    }
    results
        .workloads
        .add_variant(playground, ", as `make run` builds it");
    if has(HeadlinePart::Idle) {
        idle::measure(&run.runner, &mut results.idle).await?;
    }
    for table in results
        .tables()
        .into_iter()
        .filter(|it| !it.rows.is_empty())
    {
        println!("\n{}", report::format_for_terminal(table));
    }
    if let Some(directory) = &args.write_docs {
        report::store_measurement(&results, directory, "headline")?;
    }
    Ok(ExitCode::SUCCESS)
}

impl Headline {
    async fn measure_cluster(
        &self,
        table: &mut Table,
        workloads: &[Case],
        system: System,
        round: u32,
    ) -> Result<()> {
        let (runner, cores) = (&self.runner, &self.cores);
        let arguments = self.arguments.iter().filter(|_| system.is_raftery());
        let arguments: Vec<_> = arguments.map(String::as_str).collect();
        let start = runner.programs.start(system, MEMBERS, &arguments, None);
        let cluster = cores.on(cores.servers, start).await?;
        let fill = runner.fill(&cluster, system, runner.keys());
        let (lean, _) = cores.on(cores.load, fill).await?;
        for workload in workloads {
            self.measure(table, *workload, &self.target(&cluster), system, round)
                .await?;
        }
        runner.remove_cluster(cluster, lean).await
    }

    fn target(&self, cluster: &Cluster) -> Target<'_> {
        Target {
            endpoints: cluster.endpoints(),
            process_ids: cluster.process_ids(),
            certificates: self.runner.programs.certificates.as_ref(),
        }
    }

    /// Measures as many servers as a cluster has, which use the gRPC library of `system` and store nothing.
    async fn measure_floor(
        &self,
        table: &mut Table,
        workloads: &[Case],
        system: System,
        round: u32,
    ) -> Result<()> {
        let (program, argument) = match system {
            System::Raftery => (std::env::current_exe()?, "floor"),
            System::Etcd => (self.go.program.clone(), "-floor"),
        };
        let log = tempfile::NamedTempFile::new_in(self.runner.programs.directory())?;
        let addresses = [(); MEMBERS].map(|()| format!("127.0.0.1:{}", free_port()));
        let start = |address: &String| {
            Process::start(
                "floor",
                Command::new(&program).args([argument, address]),
                log.path(),
            )
        };
        let all = async { addresses.iter().map(start).collect::<Result<Vec<_>>>() };
        let servers = self.cores.on(self.cores.servers, all).await?;
        let target = Target {
            endpoints: addresses.iter().map(|at| format!("http://{at}")).collect(),
            process_ids: servers.iter().map(Process::id).collect(),
            certificates: None,
        };
        for workload in workloads {
            self.measure(table, *workload, &target, system, round)
                .await?;
        }
        Ok(())
    }

    async fn measure(
        &self,
        table: &mut Table,
        (workload, rate): Case,
        target: &Target<'_>,
        system: System,
        round: u32,
    ) -> Result<()> {
        let tls = target.certificates.map_or("", |_| ", TLS");
        let at = rate.map_or_else(String::new, |rate| format!(", {rate}/s"));
        let subject = format!("{}{at}{tls}", workload.title());
        let outcome = self
            .cores
            .on(self.cores.load, self.go.run(workload, rate, target))
            .await;
        let outcome = outcome.with_context(|| format!("workload {subject} on {system} failed"))?;
        let figures = [
            (FigureKind::PerSecond, outcome.per_second()),
            (FigureKind::P50, outcome.p50_us),
            (FigureKind::P99, outcome.p99_us),
            (FigureKind::ServerCpu, outcome.server_micros()),
            (FigureKind::LoadCpu, outcome.load_micros()),
        ];
        // Between lone requests the cluster is idle, so only their latencies mean something.
        let figures = match workload {
            GoWorkload::OnePut | GoWorkload::OneKeepAlive => &figures[1..3],
            GoWorkload::Put | GoWorkload::Get | GoWorkload::Watch | GoWorkload::Kubernetes => {
                &figures
            }
        };
        self.runner.record(
            table,
            (&subject, system, round),
            figures,
            outcome.problems(),
        );
        Ok(())
    }
}
