//! `raftery snapshot`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::target::TargetArgs;
use super::values::{Output, pod_name};

#[derive(Debug, Subcommand)]
pub(crate) enum SnapshotCommand {
    /// Saves a snapshot of Raftery or etcd, including history, leases and users.
    ///
    /// The command writes FILE.part, which only you can read, verifies its SHA-256 checksum, syncs
    /// it and renames it to FILE. If the command fails, an existing FILE is unchanged. If a member
    /// fails, the command tries the next one. The snapshot has all writes that were acknowledged
    /// before the command began. Without a quorum, the command fails unless --member is set.
    #[command(after_help = "\
Examples:
  raftery snapshot save demo demo.db -n shop     saves the RaftCluster demo
  raftery snapshot save backup.db                saves the cluster in $ETCDCTL_ENDPOINTS
  raftery snapshot save backup.db --user root    prompts for the password
  raftery snapshot save demo demo-1.db --member demo-1
  raftery snapshot save backup.db --endpoint https://node-1:2379 --cacert ca.crt --cert tls.crt --key tls.key")]
    Save(Box<SnapshotSaveArgs>),
    /// Verifies a snapshot, and shows its revision, hash, keys, users and size by prefix.
    ///
    /// The hash is the same one that `etcdutl snapshot status` prints. KEYS and SIZE cover the keys
    /// and values that exist at the snapshot's revision. WITH HISTORY also includes older values
    /// and deleted keys.
    #[command(after_help = "\
Examples:
  raftery snapshot status backup.db
  raftery snapshot status backup.db --depth 3    groups Kubernetes' objects by resource and namespace
  raftery snapshot status backup.db -o json")]
    Status(SnapshotStatusArgs),
}

#[derive(Debug, Args)]
pub(crate) struct SnapshotSaveArgs {
    /// Save the data of this member, even if it has no quorum or is quarantined. The snapshot may
    /// then lack acknowledged writes. Name a pod or an ID in a RaftCluster, and otherwise a client
    /// URL, which replaces the endpoints.
    #[arg(long, value_name = "POD|ID|URL", value_parser = pod_name)]
    pub(crate) member: Option<String>,
    #[command(flatten)]
    pub(crate) target: TargetArgs,
}

#[derive(Debug, Args)]
pub(crate) struct SnapshotStatusArgs {
    /// A snapshot of Raftery or etcd.
    pub(crate) file: PathBuf,
    /// The number of path segments in a prefix. For example, /registry/pods/ has two.
    #[arg(long, value_name = "N", default_value_t = 2)]
    pub(crate) depth: usize,
    /// The maximum number of prefixes in the table. JSON and YAML always contain all prefixes.
    #[arg(long, value_name = "N", default_value_t = 20)]
    pub(crate) limit: usize,
    /// Accept a file without a checksum, such as a copy of etcd's member/snap/db.
    #[arg(long)]
    pub(crate) skip_hash_check: bool,
    /// The output format.
    #[arg(short, long, visible_short_alias = 'w', visible_aliases = ["format", "write-out"], value_enum, default_value = "table")]
    pub(crate) output: Output,
}
