//! `raftery snapshot`. Each subcommand has its own file.

mod save;
mod status;

use anyhow::Result;

use crate::args::SnapshotCommand;

pub(crate) async fn run(command: SnapshotCommand, program: &'static str) -> Result<()> {
    match command {
        SnapshotCommand::Save(args) => save::run(&args, program).await,
        SnapshotCommand::Status(args) => status::run(&args).await,
    }
}
