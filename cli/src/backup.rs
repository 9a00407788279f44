//! `raftery backup`. Each subcommand has its own file, and the crate `raftery-backup` does the work.

mod choose;
mod delete;
mod excerpt;
mod list;
mod restore;
mod run;
mod shared;
mod verify;
mod wait;

use anyhow::Result;

pub(crate) use self::shared::open;
use crate::args::{BackupArgs, BackupCommand};

/// Returns false if `verify` has found a problem.
pub(crate) async fn run(args: BackupArgs) -> Result<bool> {
    let files = &args.files;
    match args.command {
        BackupCommand::Run(args) => run::run(*args, files).await?,
        BackupCommand::List(args) => list::run(&args).await?,
        BackupCommand::Verify(args) => return verify::run(&args, files).await,
        BackupCommand::Wait(args) => wait::run(&args).await?,
        BackupCommand::Restore(args) => restore::run(&args, files).await?,
        BackupCommand::Excerpt { url, query } => excerpt::run(&url, &query, files).await?,
        BackupCommand::Choose(args) => choose::run(&args).await?,
        BackupCommand::Delete(args) => delete::run(&args, files).await?,
    }
    Ok(true)
}
