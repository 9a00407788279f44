//! `raftery import`.

use clap::Args;

use super::target::TargetArgs;
use super::values::revision_count;

#[derive(Debug, Args)]
pub(crate) struct ImportArgs {
    /// Raise the revision by this number instead of one that follows the clock. A bump compacts all
    /// history, so that watchers list their keys again. Examples: 1000000000, 1_000_000_000, 1e9.
    #[arg(long, value_name = "N", value_parser = revision_count, allow_negative_numbers = true)]
    pub(crate) bump_revision: Option<u64>,
    /// Keep the revision and the history. Use this flag only if no client has seen a revision that
    /// is newer than FILE, as in a migration with stopped clients.
    #[arg(long, conflicts_with = "bump_revision")]
    pub(crate) keep_revision: bool,
    /// Do not import users and roles, and leave authentication disabled. Every client can then read
    /// and write all keys.
    #[arg(long)]
    pub(crate) drop_users: bool,
    /// Accept a file without a checksum, such as a copy of etcd's member/snap/db. Such a file may
    /// be missing acknowledged writes.
    #[arg(long)]
    pub(crate) skip_hash_check: bool,
    #[command(flatten)]
    pub(crate) target: TargetArgs,
}
