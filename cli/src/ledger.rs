//! `raftery ledger`. Each subcommand has its own file.

mod columns;
mod export;
mod parquet_file;
mod scores;
mod source;
mod tail;
mod verdicts;
mod verify;
mod why;

use anyhow::{Context, Result};
use raftery_ledger::MemberJson;

use self::verdicts::History;
use crate::args::{LedgerArgs, LedgerCommand};
use crate::progress::Progress;

/// Runs the command. Returns false if `verify` found differences, which are then printed already.
pub(crate) async fn run(args: LedgerArgs) -> Result<bool> {
    let node = Progress::during(async |shown| source::find(&args, shown).await).await?;
    let output = args.output;
    match args.command {
        LedgerCommand::Tail { args, archive, .. } => {
            tail::run(History::open(&node, archive).await?, output, &args).await?;
        }
        LedgerCommand::Scores(_) => scores::run(&node, output).await?,
        LedgerCommand::Why(args) => why::run(&node, output, args).await?,
        LedgerCommand::Verify { archive, .. } => {
            let mongodb = archive
                .into_settings()
                .context("--mongodb-uri-file is missing")?;
            return verify::run(&node, output, &mongodb).await;
        }
        LedgerCommand::Export(args) => export::run(&node, &args).await?,
    }
    Ok(true)
}

/// Returns a member's name, or its ID if it has none.
fn display_name(member: &MemberJson) -> String {
    if member.name.is_empty() {
        member.id.to_string()
    } else {
        member.name.clone()
    }
}
