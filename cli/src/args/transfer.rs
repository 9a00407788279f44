//! The commands that move all data into a cluster, or out of it.

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use clap::{Arg, Args, Subcommand};

use super::kube::KubeArgs;
use super::login::LoginArgs;
use super::node::NodeArgs;
use super::values::{Output, cluster_name, pod_name, revision_count};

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

/// A file or a backup, and either a RaftCluster or endpoints.
#[derive(Debug, Args)]
#[command(mut_arg("endpoint", describe_endpoints))]
pub(crate) struct TargetArgs {
    /// The RaftCluster, as NAME or raftcluster/NAME. If this is the only argument, it is the FILE,
    /// and --endpoint selects the cluster.
    #[arg(value_name = "NAME|FILE")]
    first: PathBuf,
    /// The file, if the first argument is a RaftCluster.
    #[arg(value_name = "FILE")]
    second: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) kube: KubeArgs,
    #[command(flatten)]
    pub(crate) node: NodeArgs,
    #[command(flatten)]
    pub(crate) login: LoginArgs,
}

impl TargetArgs {
    pub(crate) fn file(&self) -> &Path {
        self.second.as_ref().unwrap_or(&self.first)
    }

    /// Returns the name of the RaftCluster. Options for the other kind of target are refused, since
    /// the data would go to a cluster that the user does not mean.
    pub(crate) fn cluster(&self) -> Result<Option<String>> {
        if self.second.is_none() {
            ensure!(
                !self.kube.is_set(),
                "-n, --context and --kubeconfig need two arguments, of which the first is the RaftCluster's NAME, or --cluster"
            );
            return Ok(None);
        }
        ensure!(
            self.node.without_variables().endpoint.is_none(),
            "name either a RaftCluster or --endpoint, not both"
        );
        let Ok(name) = cluster_name(&self.first.to_string_lossy());
        Ok(Some(name))
    }
}

pub(super) fn describe_endpoints(arg: Arg) -> Arg {
    arg.long_help(None).help(
        "The client URLs of members, separated by commas. A URL without a scheme uses TLS if --cacert or \
         --cert is set [default: $ETCDCTL_ENDPOINTS, or 127.0.0.1:2379]",
    )
}
