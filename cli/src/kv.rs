//! `raftery get`, `put`, `del`, `watch`, `compact` and `member`, which print what etcdctl prints.
//! `raftery quota` connects in the same way.
//!
//! ```text
//! this file, watch, member ──> client ──> endpoints, or the pods of a named RaftCluster
//!            │                    └─────> failure
//!            └───────────────> printer ──> json
//! ```

mod client;
mod failure;
mod json;
pub(crate) mod member;
mod printer;
pub(crate) mod quota;
mod watch;

use std::io::{self, IsTerminal, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use raftery_client::{Authorized, MESSAGE_BYTES_MAX, Selection};
use raftery_proto::etcdserverpb::kv_client::KvClient;
use raftery_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use raftery_proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, PutRequest, RangeRequest,
};

use self::client::{Client, request};
use self::printer::Printer;
use crate::args::{
    CompactArgs, Consistency, DelArgs, GetArgs, KvCommand, Order, PutArgs, RangeArgs, SortBy,
};
use crate::output::{escape_key, slash_warning};
use crate::progress::Progress;

/// `del a b` looks as if it deleted two keys, so the user gets this long to interrupt it, as in etcdctl.
const RANGE_DELETE_DELAY: Duration = Duration::from_secs(2);
/// The same limit as in etcdctl.
const RESPONSE_BYTES_MAX: usize = i32::MAX as usize;

pub(crate) async fn run(command: &KvCommand) -> Result<()> {
    Progress::logging(async |progress| match command {
        KvCommand::Get(args) => get(args, progress).await,
        KvCommand::Put(args) => put(args, progress).await,
        KvCommand::Del(args) => del(args, progress).await,
        KvCommand::Watch(args) => {
            let (key, range_end) = bounds(&args.range);
            watch::run(args, key, range_end, progress).await
        }
        KvCommand::Compact(args) => compact(args, progress).await,
    })
    .await
}

async fn get(args: &GetArgs, progress: &Progress) -> Result<()> {
    let printer = Printer::with(&args.client, args.print_value_only, args.count_only)?;
    let (key, range_end) = bounds(&args.range);
    let sort_order = match (args.order, args.sort_by) {
        // Keys are stored in this order. An explicit order makes etcd load the whole range before it applies the limit.
        (None, _) | (Some(Order::Ascend), SortBy::Key) => SortOrder::None,
        (Some(Order::Ascend), _) => SortOrder::Ascend,
        (Some(Order::Descend), _) => SortOrder::Descend,
    };
    let sort_target = match args.sort_by {
        SortBy::Key => SortTarget::Key,
        SortBy::Value => SortTarget::Value,
        SortBy::Version => SortTarget::Version,
        SortBy::Create => SortTarget::Create,
        SortBy::Modify => SortTarget::Mod,
    };
    let range = RangeRequest {
        key: key.into(),
        range_end: range_end.into(),
        limit: args.limit.unwrap_or(0),
        revision: args.rev.unwrap_or(0),
        sort_order: sort_order.into(),
        sort_target: sort_target.into(),
        serializable: args.consistency == Consistency::Serializable,
        keys_only: args.keys_only,
        count_only: args.count_only,
        min_mod_revision: args.min_mod_rev.unwrap_or(0),
        max_mod_revision: args.max_mod_rev.unwrap_or(0),
        min_create_revision: args.min_create_rev.unwrap_or(0),
        max_create_revision: args.max_create_rev.unwrap_or(0),
    };
    let send = async |it| kv(it).range(request(range.clone(), args.consistency)).await;
    let client = Client::find(&args.client, progress).await?;
    let response = client.read("get the keys", send).await?.into_inner();
    let selection = Selection::of_prefix(args.range.start.as_bytes());
    response.kvs.iter().for_each(|it| selection.note(&it.key));
    if let Some(warning) = selection.neighbour_warning().filter(|_| args.range.prefix) {
        progress.note(&warning);
    }
    printer.get(&response)
}

async fn put(args: &PutArgs, progress: &Progress) -> Result<()> {
    let printer = Printer::new(&args.client)?;
    let client = Client::find(&args.client, progress).await?;
    let value = match &args.value {
        Some(value) => value.as_bytes().to_vec(),
        None if args.ignore_value => Vec::new(),
        None => read_value()?,
    };
    let put = PutRequest {
        key: args.name.as_bytes().to_vec().into(),
        value: value.into(),
        lease: args.lease.unwrap_or(0),
        prev_kv: args.prev_kv,
        ignore_value: args.ignore_value,
        ignore_lease: args.ignore_lease,
    };
    let send = async |it| kv(it).put(put.clone()).await;
    printer.put(client.write("put the key", send).await?.get_ref())
}

async fn del(args: &DelArgs, progress: &Progress) -> Result<()> {
    let printer = Printer::new(&args.client)?;
    let client = Client::find(&args.client, progress).await?;
    let (key, range_end) = bounds(&args.range);
    if args.range.range_end.is_some() && !args.yes {
        writeln!(
            io::stderr(),
            "Warning: all keys from \"{}\" up to \"{}\" will be deleted in {} s. Press Ctrl-C to cancel. \
             To skip this delay, add --range.",
            escape_key(&key),
            escape_key(&range_end),
            RANGE_DELETE_DELAY.as_secs()
        )?;
        tokio::time::sleep(RANGE_DELETE_DELAY).await;
    }
    let delete = DeleteRangeRequest {
        key: key.into(),
        range_end: range_end.into(),
        prev_kv: args.prev_kv,
    };
    let send = async |it| kv(it).delete_range(delete.clone()).await;
    let response = client.write("delete the keys", send).await?.into_inner();
    // The response names no keys, and a read of them would need time and a permission that etcdctl does not.
    let warning = slash_warning(args.range.start.as_bytes());
    if let Some(warning) = warning.filter(|_| args.range.prefix && response.deleted > 0) {
        progress.note(&format!("Warning: {warning}"));
    }
    printer.del(&response)
}

async fn compact(args: &CompactArgs, progress: &Progress) -> Result<()> {
    let (revision, physical) = (args.revision, args.physical);
    let client = Client::find(&args.client, progress).await?;
    let send = async |it| {
        kv(it)
            .compact(CompactionRequest { revision, physical })
            .await
    };
    client.write("compact the history", send).await?;
    // etcdctl prints this line in every output format.
    Ok(writeln!(io::stdout(), "compacted revision {revision}")?)
}

fn kv(channel: Authorized) -> KvClient<Authorized> {
    KvClient::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX)
}

/// Returns `key` and `range_end` of a request. In etcd's API, the end `\0` means that the range has no end.
fn bounds(args: &RangeArgs) -> (Vec<u8>, Vec<u8>) {
    let key = args.start.as_bytes();
    if !args.prefix && !args.from_key {
        let end = args.range_end.as_deref().unwrap_or_default();
        return (key.to_vec(), end.as_bytes().to_vec());
    }
    let end = match key.iter().rposition(|byte| *byte < 0xff) {
        Some(last) if args.prefix => [&key[..last], &[key[last] + 1]].concat(),
        _ => vec![0],
    };
    (if key.is_empty() { &[0] } else { key }.to_vec(), end)
}

fn read_value() -> Result<Vec<u8>> {
    if io::stdin().is_terminal() {
        writeln!(io::stderr(), "Type the value, and end it with Ctrl-D.")?;
    }
    let mut value = Vec::new();
    let mut input = io::stdin().take(MESSAGE_BYTES_MAX as u64 + 1);
    let read = input.read_to_end(&mut value);
    read.context("cannot read the value from standard input")?;
    // The command before a pipe may have failed, and must not empty the key.
    ensure!(
        !value.is_empty(),
        "the value is missing, and standard input is empty. To store an empty value, pass '' after the key"
    );
    ensure!(
        value.len() <= MESSAGE_BYTES_MAX,
        "the value on standard input is larger than {} MiB; split it into several keys",
        MESSAGE_BYTES_MAX >> 20
    );
    Ok(value)
}
