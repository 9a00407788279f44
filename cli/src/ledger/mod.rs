//! `raftery ledger`. Each subcommand has its own file.

mod columns;
pub(crate) mod evidence;
mod export;
mod parquet_file;
mod scores;
mod source;
mod tail;
mod verify;
mod why;

use anyhow::{Context, Result};
use raftery_behaviour::MemberId;
use raftery_export::MongodbTls;
use raftery_ledger::{LedgerPage, MemberJson};

use crate::args::{LedgerArgs, LedgerCommand};
use crate::progress::Progress;

/// Runs the command. Returns false if `verify` found differences, which are then printed already.
pub(crate) async fn run(args: LedgerArgs, program: &'static str) -> Result<bool> {
    let node = Progress::during(async |shown| source::find(&args, program, shown).await).await?;
    let output = args.output;
    match args.command {
        LedgerCommand::Tail {
            batches, follow, ..
        } => {
            tail::run(&node, output, batches, follow).await?;
        }
        LedgerCommand::Scores(_) => scores::run(&node, output).await?,
        LedgerCommand::Why { member, limit, .. } => why::run(&node, output, &member, limit).await?,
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

/// Finds a member by name or ID.
fn find_member<'a>(page: &'a LedgerPage, name_or_id: &str) -> Result<&'a MemberJson> {
    let id = u64::from_str_radix(name_or_id.trim_start_matches("0x"), 16).map(MemberId);
    let named = page.members.iter().find(|member| member.name == name_or_id);
    let found = named.or_else(|| page.members.iter().find(|member| Ok(member.id) == id));
    found.with_context(|| {
        let known = page
            .members
            .iter()
            .map(display_name)
            .collect::<Vec<_>>()
            .join(", ");
        format!("no member has the name or ID {name_or_id:?}; the members are {known}")
    })
}

/// Returns a member's name, or its ID if it has none.
fn display_name(member: &MemberJson) -> String {
    if member.name.is_empty() {
        member.id.to_string()
    } else {
        member.name.clone()
    }
}

/// Like [`display_name`], for a member that may have left the cluster. Then its name is unknown.
fn display_name_of(page: &LedgerPage, id: MemberId) -> String {
    let found = page.members.iter().find(|member| member.id == id);
    found.map_or_else(|| id.to_string(), display_name)
}
