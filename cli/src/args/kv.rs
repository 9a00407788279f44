//! The commands that read and write keys. Their flags are etcdctl's.

use std::ffi::OsString;

use clap::{Args, Subcommand, ValueEnum, value_parser};

use super::client::{ClientArgs, Consistency};
use super::values::revision;

#[derive(Debug, Subcommand)]
pub(crate) enum KvCommand {
    /// Prints a key and its value, or a range of keys.
    ///
    /// On a terminal, control characters and invalid UTF-8 are printed as `\xNN`. A pipe or a file
    /// receives the bytes unchanged.
    #[command(after_help = "\
Examples:
  raftery get greeting
  raftery get /shop/ --prefix --keys-only
  raftery get '' --prefix --count-only           counts all keys
  raftery get greeting -w json                   also prints the current revision
  raftery get greeting --cluster demo -n shop    reads from the RaftCluster demo")]
    Get(GetArgs),
    /// Writes a key.
    ///
    /// The write is sent only once. If the response is lost, the command exits with 1 and reports
    /// that the outcome is unknown.
    #[command(after_help = "\
Examples:
  raftery put greeting hello
  raftery put config < config.json
  raftery put greeting hello --cluster demo -n shop")]
    Put(PutArgs),
    /// Deletes a key or a range of keys, and prints their number.
    #[command(after_help = "\
Examples:
  raftery del greeting
  raftery del /shop/carts/ --prefix --prev-kv")]
    Del(DelArgs),
    /// Prints the changes to keys, until you press Ctrl-C.
    ///
    /// If the member fails, the watch resumes on the next endpoint without losing or repeating
    /// events. If a revision that it needs has been compacted, the command exits with 1.
    #[command(after_help = "\
Examples:
  raftery watch /shop/ --prefix
  raftery watch greeting --rev 2 --prev-kv    starts with past changes")]
    Watch(WatchArgs),
    /// Discards old values before a revision, which frees space.
    #[command(
        visible_alias = "compaction",
        after_help = "\
Examples:
  raftery status          shows the current revision
  raftery compact 4711"
    )]
    Compact(CompactArgs),
}

#[derive(Debug, Args)]
pub(crate) struct RangeArgs {
    /// The key, or the first key of the range.
    #[arg(value_name = "KEY")]
    pub(crate) start: OsString,
    /// Select all keys from KEY up to, but not including, this key.
    #[arg(conflicts_with_all = ["prefix", "from_key"])]
    pub(crate) range_end: Option<OsString>,
    /// Select all keys that begin with KEY. An empty KEY selects every key.
    #[arg(long, conflicts_with = "from_key")]
    pub(crate) prefix: bool,
    /// Select KEY and all keys that follow it in byte order.
    #[arg(long)]
    pub(crate) from_key: bool,
}

#[derive(Debug, Args)]
pub(crate) struct GetArgs {
    #[command(flatten)]
    pub(crate) range: RangeArgs,
    /// Read the keys as they were at this revision [default: the current one].
    #[arg(long, value_name = "N", value_parser = value_parser!(i64).range(0..))]
    pub(crate) rev: Option<i64>,
    /// Print at most this many keys [default: all].
    #[arg(long, value_name = "N", value_parser = value_parser!(i64).range(0..))]
    pub(crate) limit: Option<i64>,
    /// Omit the values.
    #[arg(long, conflicts_with = "count_only")]
    pub(crate) keys_only: bool,
    /// Omit the keys. This requires the output format simple.
    #[arg(long)]
    pub(crate) print_value_only: bool,
    /// Print only the number of keys.
    #[arg(long)]
    pub(crate) count_only: bool,
    /// A linearizable read (l) requires a quorum. A serializable read (s) uses the data of one
    /// member, which may be stale.
    #[arg(long, value_enum, default_value = "l")]
    pub(crate) consistency: Consistency,
    /// The sort order [default: ascend].
    #[arg(long, value_enum, ignore_case = true)]
    pub(crate) order: Option<Order>,
    /// The field to sort by.
    #[arg(long, value_enum, ignore_case = true, default_value = "key")]
    pub(crate) sort_by: SortBy,
    /// Omit keys that were created before this revision.
    #[arg(long, value_name = "N")]
    pub(crate) min_create_rev: Option<i64>,
    /// Omit keys that were created after this revision.
    #[arg(long, value_name = "N")]
    pub(crate) max_create_rev: Option<i64>,
    /// Omit keys that were last modified before this revision.
    #[arg(long, value_name = "N")]
    pub(crate) min_mod_rev: Option<i64>,
    /// Omit keys that were last modified after this revision.
    #[arg(long, value_name = "N")]
    pub(crate) max_mod_rev: Option<i64>,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
pub(crate) enum Order {
    Ascend,
    Descend,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
pub(crate) enum SortBy {
    Key,
    Value,
    Version,
    Create,
    Modify,
}

#[derive(Debug, Args)]
pub(crate) struct PutArgs {
    /// The key.
    #[arg(value_name = "KEY")]
    pub(crate) name: OsString,
    /// The value. Write `--` before a value that begins with a dash [default: standard input].
    #[arg(allow_negative_numbers = true, conflicts_with = "ignore_value")]
    pub(crate) value: Option<OsString>,
    /// Attach the key to the lease with this hexadecimal ID.
    #[arg(long, value_name = "ID", value_parser = lease_id)]
    pub(crate) lease: Option<i64>,
    /// Also print the previous key and value.
    #[arg(long)]
    pub(crate) prev_kv: bool,
    /// Keep the current value of the key, which must exist.
    #[arg(long)]
    pub(crate) ignore_value: bool,
    /// Keep the current lease of the key, which must exist.
    #[arg(long)]
    pub(crate) ignore_lease: bool,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

#[derive(Debug, Args)]
pub(crate) struct DelArgs {
    #[command(flatten)]
    pub(crate) range: RangeArgs,
    /// Also print the deleted keys and values.
    #[arg(long)]
    pub(crate) prev_kv: bool,
    /// With RANGE_END, delete immediately. By default, the command warns and gives you two seconds
    /// to press Ctrl-C.
    #[arg(short, long, visible_alias = "range")]
    pub(crate) yes: bool,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

#[derive(Debug, Args)]
pub(crate) struct WatchArgs {
    #[command(flatten)]
    pub(crate) range: RangeArgs,
    /// Start with the changes of this revision [default: the next one].
    #[arg(long, value_name = "N", value_parser = value_parser!(i64).range(0..))]
    pub(crate) rev: Option<i64>,
    /// Print the previous key and value before each change.
    #[arg(long)]
    pub(crate) prev_kv: bool,
    /// Print the current revision periodically while there are no changes.
    #[arg(long)]
    pub(crate) progress_notify: bool,
    // etcdctl runs the words after `--` as a command. They must not be taken for RANGE_END.
    #[arg(last = true, hide = true)]
    pub(crate) exec: Vec<OsString>,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

#[derive(Debug, Args)]
pub(crate) struct CompactArgs {
    /// The oldest revision that remains readable.
    #[arg(value_parser = revision)]
    pub(crate) revision: i64,
    /// Wait until the member has removed the old revisions from its storage.
    #[arg(long)]
    pub(crate) physical: bool,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

fn lease_id(text: &str) -> Result<i64, &'static str> {
    i64::from_str_radix(text, 16)
        .map_err(|_| "expected a lease ID in hexadecimal, such as 694d77aa9e38260f")
}
