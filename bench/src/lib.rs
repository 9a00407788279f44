//! Benchmarks of Raftery and etcd on one machine: throughput and latency ([`headline`], [`compare`]), and
//! recovery from faults under load ([`faults`]). [`publish`] generates the published pages from the
//! cases of [`case`], and [`measure`] runs single ones.
//!
//! Both systems get the same load. That of the headline comes from Go's client ([`go_load`]). Elsewhere it is
//! callers in a closed loop ([`load`]) that speak etcd's API over
//! plain HTTP/2 connections ([`wire`]). Load and orchestration share one thread, because they
//! compete with the measured servers for the cores.

mod backup;
mod bad_member;
mod build_cost;
mod case;
mod case_choice;
mod cases;
mod certificates;
mod cli;
mod cluster;
mod compare;
mod contender;
mod cores;
mod cost_case;
mod costs;
mod fault_case;
mod fault_results;
mod faults;
mod figures;
mod fill_ledger;
mod floor;
mod go_load;
mod go_workload;
mod growth;
mod headline;
mod keys;
mod load;
mod login_cost;
mod machine;
mod measure;
mod mix;
mod nodes;
mod noise;
mod programs;
mod progress;
mod publish;
mod readings;
mod record;
mod report;
mod results;
mod runner;
mod starts;
mod steady;
mod train;
mod wire;
mod workload;
mod writer;

use std::process::ExitCode;
use std::rc::Rc;

use anyhow::Result;

pub use cli::Cli;
use cli::{Command, LoadArgs};
use keys::Keys;
use load::{LoadGenerator, RunSettings};

/// Runs the chosen subcommand.
pub async fn run(cli: Cli) -> Result<ExitCode> {
    match cli.command {
        Command::Headline(args) => headline::headline(args).await,
        Command::Floor { address } => floor::serve(address).await,
        Command::Train(paths) => train::train(paths).await,
        Command::Starts(args) => starts::starts(args).await,
        Command::Cloud(args) => measure::cloud(args).await,
        Command::Measure(args) => measure::measure(args).await,
        Command::Nodes(args) => nodes::nodes(args).await,
        Command::Publish(args) => publish::publish(args).await,
        Command::Compare(args) => compare::compare(args).await,
        Command::Load(args) => run_load(args).await,
        Command::Steady(args) => steady::steady(args).await,
        Command::LoginCost(args) => login_cost::login_cost(args).await,
        Command::BuildCost(args) => build_cost::build_cost(args).await,
        Command::Costs(args) => costs::costs(args).await,
        Command::Backup(args) => backup::backup(args).await,
        Command::FillLedger { data_dirs } => fill_ledger::fill_ledger(&data_dirs),
        Command::Faults(args) => faults::faults(args).await,
        Command::Report { directory } => report::rewrite(&directory).map(|()| ExitCode::SUCCESS),
    }
}

async fn run_load(args: LoadArgs) -> Result<ExitCode> {
    let size = args.size;
    let keys = Rc::new(Keys::new(size.keys as usize, size.value_bytes as usize));
    let load =
        LoadGenerator::connect(&args.endpoints, None, size.connections as usize, keys).await?;
    if args.fill {
        load.fill().await?;
    }
    let callers = args.callers.map(|callers| callers as usize);
    let plan = RunSettings {
        workload: args.workload,
        callers: callers.unwrap_or(args.workload.default_callers()),
        warm_up: size.warm_up,
        measured: args.seconds,
    };
    let outcome = load.run(plan, &args.pids).await?;
    let line = serde_json::json!({
        "workload": args.workload,
        "callers": plan.callers,
        "connections": size.connections,
        "seconds": outcome.elapsed.as_secs_f64(),
        "operations": outcome.operations,
        "operations_per_second": outcome.per_second().round(),
        "p50_us": outcome.quantile_micros(0.5),
        "p99_us": outcome.quantile_micros(0.99),
        "max_us": outcome.latency.max(),
        "server_cpu_us_per_operation": (!args.pids.is_empty()).then(|| outcome.server_cpu_micros_per_operation()),
        "load_cpu_us_per_operation": outcome.load_cpu_micros_per_operation(),
        "conflicts": outcome.conflicts,
        "elections": outcome.elections(),
        "errors": outcome.errors,
        "first_error": outcome.first_error,
    });
    println!("{line}");
    Ok(match outcome.errors {
        0 => ExitCode::SUCCESS,
        _ => ExitCode::FAILURE,
    })
}
