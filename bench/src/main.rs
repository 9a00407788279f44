//! Command-line entry point. A signal ends the run and everything that it started.

use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::Parser;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::LocalSet;

use raftery_bench::Cli;

/// The writer of the fault cases shares the cores with the servers, and glibc's allocator would take time from them.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Exit code after SIGINT, SIGTERM or SIGHUP. Shells report the same code for a program that SIGINT
/// ended.
const EXIT_INTERRUPTED: u8 = 130;

fn main() -> ExitCode {
    let cli = Cli::parse();
    // Without any subscriber, h2's spans are offered to the crate `log` for each frame.
    let _ = tracing::subscriber::set_global_default(tracing::subscriber::NoSubscriber::new());
    match run_until_signal(cli) {
        Ok(code) => code,
        Err(error) => {
            eprintln!("raftery-bench: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run_until_signal(cli: Cli) -> Result<ExitCode> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("cannot start the async runtime")?;
    // A signal drops the future of this run, which kills every process and removes every directory
    // that the run created.
    LocalSet::new().block_on(&runtime, async {
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut terminate = signal(SignalKind::terminate())?;
        let mut hangup = signal(SignalKind::hangup())?;
        tokio::select! {
            code = raftery_bench::run(cli) => code,
            _ = interrupt.recv() => Ok(ExitCode::from(EXIT_INTERRUPTED)),
            _ = terminate.recv() => Ok(ExitCode::from(EXIT_INTERRUPTED)),
            _ = hangup.recv() => Ok(ExitCode::from(EXIT_INTERRUPTED)),
        }
    })
}
