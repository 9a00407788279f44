//! The program of `make run`: `raftery playground` alone, which builds without the clients of Kubernetes and buckets.

use std::io::{self, Write};
use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::Parser;
use raftery_diagnosis::text::printable_lines;
use raftery_playground::PlaygroundArgs;
use tokio::task::LocalSet;

#[derive(Parser)]
struct Cli {
    #[command(flatten)]
    args: PlaygroundArgs,
}

fn main() -> ExitCode {
    let Err(error) = run(&Cli::parse().args) else {
        return ExitCode::SUCCESS;
    };
    // After a hang-up there is no terminal.
    let _ = writeln!(
        io::stderr(),
        "playground: {}",
        printable_lines(&format!("{error:#}"))
    );
    ExitCode::FAILURE
}

fn run(args: &PlaygroundArgs) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let runtime = runtime.context("cannot start the async runtime")?;
    LocalSet::new().block_on(&runtime, raftery_playground::run(args))
}
