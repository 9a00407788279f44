//! `raftery ledger`. Each subcommand has its own file.

mod columns;
pub(crate) mod evidence;
mod export;
mod history;
mod parquet_file;
mod scores;
mod source;
mod tail;
mod verify;
mod why;

use anyhow::Result;
use raftery_export::MongodbTls;
use raftery_ledger::MemberJson;

use self::history::History;
use crate::args::{LedgerArgs, LedgerCommand};
use crate::progress::Progress;

/// Runs the command. Returns false if `verify` found differences, which are then printed already.
pub(crate) async fn run(args: LedgerArgs, program: &'static str) -> Result<bool> {
    let node = Progress::during(async |shown| source::find(&args, program, shown).await).await?;
    let output = args.output;
    match args.command {
        LedgerCommand::Tail { args, archive, .. } => {
            tail::run(History::open(&node, archive).await?, output, &args).await?;
        }
        LedgerCommand::Scores(_) => scores::run(&node, output).await?,
        LedgerCommand::Why {
            member,
            limit,
            until,
            archive,
            ..
        } => {
            let history = History::open(&node, archive).await?;
            why::run(&history, output, &member, until, limit).await?;
        }
        LedgerCommand::Verify {
            mongodb_uri_file,
            mongodb_ca_file,
            mongodb_cert_key_file,
            ..
        } => {
            let tls = MongodbTls {
                is_required: false,
                ca_file: mongodb_ca_file,
                cert_key_file: mongodb_cert_key_file,
            };
            return verify::run(&node, output, &mongodb_uri_file, &tls).await;
        }
        LedgerCommand::Export {
            format,
            table,
            from,
            file,
            ..
        } => export::run(&node, format, table, from, file.as_deref()).await?,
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
