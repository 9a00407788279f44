//! Benchmarks of Raftery and etcd on one machine. [`publish`] generates the published pages from the cases of [`case`],
//! [`measure`] runs single cases, and [`nodes`] replays the load of a Kubernetes cluster.
//!
//! This program starts the clusters, injects [`faults`] and collects the figures. The load generator is the Go program in
//! `bench/load` ([`go_load`]). Only the puts around a fault are sent from here, by the rig's writer, because their
//! history is checked against the time of the fault.

mod case;
mod cases;
mod certificates;
mod cli;
mod cluster;
mod cores;
mod fault_case;
mod faults;
mod figures;
mod floor;
mod go_load;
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
mod train;
mod wire;

use std::process::ExitCode;

use anyhow::Result;

pub use cli::Cli;
use cli::Command;

/// Runs the chosen subcommand.
pub async fn run(cli: Cli) -> Result<ExitCode> {
    match cli.command {
        Command::Publish(args) => publish::publish(args).await,
        Command::Measure(args) => measure::measure(args).await,
        Command::Nodes(args) => nodes::nodes(args).await,
        Command::Report { directory } => report::rewrite(&directory).map(|()| ExitCode::SUCCESS),
        Command::Floor { address } => floor::serve(address).await,
        Command::Train(paths) => train::train(paths).await,
    }
}
