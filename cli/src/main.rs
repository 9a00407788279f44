//! `raftery`, also `kubectl raftery`: shows RaftClusters and their ledgers, passes requests to the
//! operator, reads and writes keys, imports and saves snapshots, backs up and restores clusters, moves a running etcd, and runs the
//! console and a playground.
//!
//! ```text
//! Kubernetes API <──> cluster::{status, request, fleet, restore, recover, env, records}
//!
//! endpoints ──────────────────┐
//!                             ├── target, raftery_client <──> kv, import, snapshot, backup, node; console, usage, direct, report
//! cluster::pods, forwarded ───┘
//!
//! node: /ledger ────────┐
//!                       ├──> ledger::{tail, scores, why, verify, export} ──> output
//! MongoDB ──> Archive ──┘
//! ```

mod accept_loss;
mod args;
mod backup;
mod cluster;
mod console;
mod direct;
mod dispatch;
mod finalize;
mod history;
mod import;
mod kv;
mod ledger;
mod login;
mod moving;
mod node;
mod output;
mod part_file;
mod past;
mod progress;
mod prompt;
mod report;
mod rewind;
mod snapshot;
mod status;
mod subject;
mod target;
mod transfer;
mod usage;

use std::io::{self, Write};
use std::process::ExitCode;

use anyhow::Context;
use raftery_client::signals;
use tokio::task::LocalSet;

use args::{Cli, Command, SnapshotCommand};
use cluster::fleet;

/// Exit code if the command failed, or if a check found a problem. Clap uses 2 for a wrong
/// command line.
const EXIT_FAILURE: u8 = 1;

fn main() -> ExitCode {
    let program = args::program();
    let command = Cli::parse_as(program).command;
    let result = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("cannot start the async runtime")
        .and_then(|runtime| LocalSet::new().block_on(&runtime, run(command)));
    match result {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::from(EXIT_FAILURE),
        // A closed pipe is no failure: in `raftery … | head`, `head` exits early.
        Err(error) if is_broken_pipe(&error) => ExitCode::SUCCESS,
        Err(error) => {
            let message = output::printable_lines(&format!("{error:#}"));
            // After a hang-up there is no terminal.
            let _ = writeln!(io::stderr(), "{program}: {message}");
            ExitCode::from(EXIT_FAILURE)
        }
    }
}

/// Returns false if a check has found a problem, which is printed already.
async fn run(command: Command) -> anyhow::Result<bool> {
    match command {
        Command::Cluster(command) => return dispatch::run(&command).await,
        Command::Backup(args) => return backup::run(args).await,
        Command::Rewind(args) => return rewind::run(&args).await,
        Command::Move(args) => return moving::run(&args).await,
        Command::Ledger(args) => return ledger::run(args).await,
        Command::Report(args) => report::run(&args).await?,
        Command::Upgrade(args) if args.finalize => finalize::run(&args).await?,
        Command::Upgrade(args) => fleet::run(fleet::Change::Upgrade(&args), &args.fleet).await?,
        Command::Restore(args) => cluster::restore::run(&args).await?,
        Command::Recover(args) => cluster::recover::run(&args).await?,
        Command::AcceptLoss(args) => accept_loss::run(&args).await?,
        Command::Import(args) => import::run(args).await?,
        Command::Snapshot(SnapshotCommand::Save(args)) => snapshot::save::run(&args).await?,
        Command::Snapshot(SnapshotCommand::Status(args)) => snapshot::status::run(&args).await?,
        Command::Env(args) => cluster::env::run(args).await?,
        Command::Console(args) => console::run(*args).await?,
        Command::Kv(command) => kv::run(&command).await?,
        Command::Member(command) => kv::member::run(&command).await?,
        Command::Quota(command) => kv::quota::run(&command).await?,
        Command::Playground(args) => raftery_playground::run(&args).await?,
        Command::Usage(args) => usage::run(&args).await?,
        Command::History(args) => history::run(&args).await?,
        Command::Completion { shell } => io::stdout().write_all(&Cli::completion(shell))?,
    }
    Ok(true)
}

fn is_broken_pipe(error: &anyhow::Error) -> bool {
    let kind = error.downcast_ref::<io::Error>().map(io::Error::kind);
    kind == Some(io::ErrorKind::BrokenPipe)
}
