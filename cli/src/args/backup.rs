//! The commands for continuous backups.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::{Arg, ArgGroup, Args, Subcommand};
use jiff::Timestamp;
use raftery_backup::catalog::Owner;
use raftery_backup::catalog::name::HistoryId;

use super::amounts::{duration, size};
use super::history::SelectionArgs;
use super::kube::KubeArgs;
use super::target::TargetArgs;
use super::time::past_time;
use super::values::{JsonArgs, Output, cluster_name, revision};

const URL_HELP: &str = "The location of the backup: s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX, \
    file:///DIRECTORY or ./DIRECTORY";

/// Backs up continuously, and restores into a file or new cluster.
///
/// A backup is a directory, or a prefix in object storage. Credentials come from the provider's
/// environment variables, such as AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and
/// AWS_ENDPOINT_URL. A backup contains one or more histories, which are like PostgreSQL's
/// timelines.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  raftery backup run s3://backups/demo --key-file key.txt
  raftery backup list s3://backups/demo
  raftery backup restore s3://backups/demo --key-file key.txt --time '10m ago' -o demo.db")]
pub(crate) struct BackupArgs {
    #[command(flatten)]
    pub(crate) files: FileArgs,
    #[command(subcommand)]
    pub(crate) command: BackupCommand,
}

#[derive(Debug, Args)]
pub(crate) struct FileArgs {
    /// A file of encryption keys in the format of age-keygen. The first key encrypts, and every key
    /// can decrypt. Only `run`, `verify` and `restore` read the file [default: no encryption].
    #[arg(
        long,
        global = true,
        value_name = "FILE",
        env = "RAFTERY_BACKUP_KEY_FILE"
    )]
    pub(crate) key_file: Option<PathBuf>,
    /// The directory for temporary files, which contain the cluster's data unencrypted [default:
    /// $TMPDIR, or /tmp].
    #[arg(long, global = true, value_name = "DIR")]
    pub(crate) scratch_dir: Option<PathBuf>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum BackupCommand {
    /// Uploads a base backup of Raftery or etcd, and then every change, until you stop it.
    ///
    /// If the backup already exists, the command continues it. The command also verifies the backup
    /// with test restores, whose hashes it compares with the cluster's, and deletes data that is
    /// older than the retention period. After Ctrl-C or SIGTERM, it uploads the changes that it has
    /// received and exits with 0.
    #[command(after_help = "\
Examples:
  raftery backup run ./backup                        backs up $ETCDCTL_ENDPOINTS to a directory
  raftery backup run demo s3://backups/demo -n shop  backs up the RaftCluster demo
  raftery backup run s3://backups/demo --key-file key.txt --retention 30d --listen 127.0.0.1:2390")]
    Run(Box<RunArgs>),
    /// Shows the recovery window of a backup, and any gaps in it.
    ///
    /// The command reads only the names of the objects, so it needs no encryption key. Use `verify`
    /// to check their contents. For a RaftCluster, it runs in the backup pod, which requires access
    /// to pods/exec.
    #[command(after_help = "\
Examples:
  raftery backup list s3://backups/demo
  raftery backup list demo -n shop
  raftery backup list ./backup -o json")]
    List(ListArgs),
    /// Reads all objects of a backup, and performs a test restore of each base backup.
    ///
    /// The exit code is 1 if the command finds a problem or no backup. It needs no cluster, because
    /// the backup contains the hashes that the cluster reported.
    #[command(after_help = "\
Examples:
  raftery backup verify s3://backups/demo --key-file key.txt
  raftery backup verify ./backup --history 0001-4e55fcf0a9ef9186 -o json")]
    Verify(VerifyArgs),
    /// Waits until a running backup contains all writes that were acknowledged before this command.
    ///
    /// The command compares the clock of this host with the clock of `backup run`. With --revision,
    /// it does not depend on clocks. For a RaftCluster, it runs in the backup pod.
    #[command(after_help = "\
Examples:
  raftery backup wait s3://backups/demo    is useful before a risky change
  raftery backup wait ./backup --revision 4711 --timeout 5m")]
    Wait(WaitArgs),
    /// Restores a backup into a snapshot file or into a new cluster.
    ///
    /// The cluster must be waiting for an import. Create the RaftCluster with
    /// `spec.bootstrap.manual: {}`, or start the members with --wait-for-import. If the restore is
    /// interrupted, run the same command again to resume it.
    ///
    /// The restore raises the revision above all revisions in the backup, so that watchers list
    /// their keys again.
    ///
    /// With --prefix or --match, the snapshot file contains only the selected keys and their leases,
    /// and no users or roles.
    #[command(after_help = "\
Examples:
  raftery backup restore ./backup -o demo.db              writes a snapshot for etcd or Raftery
  raftery backup restore demo s3://backups/demo -n shop   restores into the RaftCluster demo
  raftery backup restore ./backup --time '2026-01-05 10:00 UTC' --endpoint http://node-1:2379
  raftery backup restore ./backup --prefix /shop/ -o shop.db
  raftery backup restore ./backup --revision 4711 --keep-revision -o before.db")]
    Restore(Box<RestoreArgs>),
    /// Resolves a fork by choosing the history that restores use.
    ///
    /// Restores then ignore the other histories of the same owner. Nothing is deleted, and a later
    /// choice replaces this one. If another history receives new writes, you must choose again.
    #[command(after_help = "\
Examples:
  raftery backup choose s3://backups/demo --history 0002-4e55fcf0a9ef9186")]
    Choose(ChooseArgs),
    /// Deletes one history of a backup, or all of them.
    ///
    /// Objects that are not part of a backup are kept. Stop `backup run` first, or it starts a new
    /// backup.
    #[command(after_help = "\
Examples:
  raftery backup delete s3://backups/demo --history 0001-4e55fcf0a9ef9186
  raftery backup delete ./backup --all --yes")]
    Delete(DeleteArgs),
    /// Writes a part of a backup to standard output, for `history` and `rewind`.
    #[command(
        hide = true,
        after_help = "Use `raftery history` or `raftery rewind` instead."
    )]
    Excerpt {
        #[arg(help = URL_HELP)]
        url: String,
        /// The request, in a private format.
        query: String,
    },
}

#[derive(Debug, Args)]
#[command(mut_arg("first", describe_first), mut_arg("second", describe_second))]
pub(crate) struct RunArgs {
    /// The interval between uploads of changes. A disaster loses about this much data, so this is
    /// the recovery point objective (RPO).
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = duration("10ms", "1d"))]
    pub(crate) interval: Duration,
    /// The retention period, which is how far back you can restore, such as 168h or 7d. The backup
    /// stores it [default: the stored period, or 168h for a new backup].
    #[arg(long, value_name = "DURATION", value_parser = duration("1s", "36500d"))]
    pub(crate) retention: Option<Duration>,
    /// The interval between base backups. A base backup is a full snapshot.
    #[arg(long, value_name = "DURATION", default_value = "24h", value_parser = duration("1s", "365d"))]
    pub(crate) base_interval: Duration,
    /// Also take a base backup when the changes since the last one are larger than both that base
    /// backup and this size.
    #[arg(long, value_name = "SIZE", default_value = "256MiB", value_parser = size)]
    pub(crate) base_bytes: u64,
    /// Serve /status, /metrics and /livez over HTTP at HOST:PORT, or on all addresses at :PORT.
    #[arg(long, value_name = "ADDR")]
    pub(crate) listen: Option<String>,
    /// Retry instead of exiting if the cluster or the object storage fails before the first upload.
    /// Later failures are always retried.
    #[arg(long)]
    pub(crate) keep_trying: bool,
    /// Without --key-file, store unencrypted data although earlier histories are encrypted.
    #[arg(long, env = "RAFTERY_BACKUP_ALLOW_PLAINTEXT")]
    pub(crate) allow_plaintext: bool,
    #[command(flatten)]
    pub(crate) whose: OwnerArgs,
    #[command(flatten)]
    pub(crate) target: TargetArgs,
}

#[derive(Debug, Args)]
pub(crate) struct OwnerArgs {
    /// The owner of the data, such as shop/kv. A cluster that has a backup of its own is never
    /// restored from the data of another owner [default: NAMESPACE/NAME of a named RaftCluster].
    #[arg(long, value_name = "NAME", env = "RAFTERY_BACKUP_OWNER")]
    pub(crate) owner: Option<Owner>,
}

#[derive(Debug, Args)]
pub(crate) struct LocationArgs {
    #[arg(help = format!("{URL_HELP}. Or a RaftCluster, as NAME or raftcluster/NAME"), value_parser = cluster_name)]
    pub(crate) url: String,
    #[command(flatten)]
    pub(crate) kube: KubeArgs,
}

impl LocationArgs {
    pub(crate) fn names_cluster(&self) -> Result<bool> {
        let is_allowed = |it: char| it.is_ascii_alphanumeric() || it == '-';
        let is_name = !self.url.is_empty() && self.url.chars().all(is_allowed);
        ensure!(
            is_name || !self.kube.is_set(),
            "--namespace, --context and --kubeconfig need the name of a RaftCluster instead of a URL"
        );
        Ok(is_name)
    }
}

#[derive(Debug, Args)]
pub(crate) struct ChooseArgs {
    #[command(flatten)]
    pub(crate) location: LocationArgs,
    /// The history to prefer, as `list` shows it.
    #[arg(long)]
    pub(crate) history: HistoryId,
}

#[derive(Debug, Args)]
pub(crate) struct ListArgs {
    #[command(flatten)]
    pub(crate) location: LocationArgs,
    /// The output format.
    #[arg(short, long, visible_short_alias = 'w', visible_aliases = ["format", "write-out"], value_enum, default_value = "table")]
    pub(crate) output: Output,
}

#[derive(Debug, Args)]
pub(crate) struct VerifyArgs {
    #[arg(help = URL_HELP)]
    pub(crate) url: String,
    /// The history to verify, as `list` shows it [default: all].
    #[arg(long)]
    pub(crate) history: Option<HistoryId>,
    /// The output format.
    #[arg(short, long, visible_short_alias = 'w', visible_aliases = ["format", "write-out"], value_enum, default_value = "table")]
    pub(crate) output: Output,
}

#[derive(Debug, Args)]
pub(crate) struct WaitArgs {
    #[command(flatten)]
    pub(crate) location: LocationArgs,
    /// Wait until this revision can be restored. Exit with 1 at once if it precedes the first base
    /// backup.
    #[arg(long, value_name = "N", value_parser = revision, allow_negative_numbers = true)]
    pub(crate) revision: Option<i64>,
    /// Has no effect. The command line passes it to the backup pod, because one of 0.12.0 needs it.
    #[arg(long, hide = true, requires = "revision")]
    restorable: bool,
    /// Exit with 1 if the backup has not caught up within this timeout.
    #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = duration("10ms", "365d"))]
    pub(crate) timeout: Duration,
    #[command(flatten)]
    pub(crate) whose: OwnerArgs,
}

#[derive(Debug, Args)]
#[command(mut_arg("first", describe_first), mut_arg("second", describe_second))]
pub(crate) struct RestoreArgs {
    /// Restore this revision [default: the newest].
    #[arg(long, value_name = "N", value_parser = revision, allow_negative_numbers = true)]
    pub(crate) revision: Option<i64>,
    /// Restore the data as it was at this time. A date requires a time zone. Examples:
    /// 2026-01-05T10:00:00Z, '2026-01-05 11:00 +01:00', '2026-01-05 11:00 Europe/Berlin', '10m
    /// ago'.
    #[arg(long, value_parser = past_time, conflicts_with = "revision")]
    pub(crate) time: Option<Timestamp>,
    /// The history to restore from, as `list` shows it [default: the owner's history, if it is
    /// unambiguous].
    #[arg(long)]
    pub(crate) history: Option<HistoryId>,
    /// Keep the revision and the older values of keys. Clients that have seen a later revision then
    /// miss changes.
    #[arg(long, conflicts_with_all = ["prefix", "patterns"])]
    pub(crate) keep_revision: bool,
    #[command(flatten)]
    pub(crate) keys: SelectionArgs,
    /// Also restore changes whose hash differed from the cluster's during verification.
    #[arg(long)]
    pub(crate) accept_mismatch: bool,
    #[command(flatten)]
    pub(crate) json: JsonArgs,
    /// Write a snapshot in etcd's format to this file instead of restoring into a cluster. Only you
    /// can read the file.
    #[arg(
        short, long, value_name = "FILE", value_parser = snapshot_file,
        conflicts_with_all = ["start_empty", "only_own", "listen", "namespace", "context", "kubeconfig"]
    )]
    pub(crate) output: Option<PathBuf>,
    /// If the URL contains no objects, let the cluster start serving clients without data. This
    /// flag has no effect with --revision, --time or --history.
    #[arg(long)]
    pub(crate) start_empty: bool,
    /// Restore only a history of --owner, and treat those of other owners as no backup. Unless
    /// --history names the history, first wait until no cluster writes it any more.
    #[arg(long, requires = "listen")]
    pub(crate) only_own: bool,
    #[command(flatten)]
    pub(crate) whose: OwnerArgs,
    /// Retry after failures, serve /status at HOST:PORT or :PORT, and keep running until SIGTERM.
    #[arg(long, value_name = "ADDR")]
    pub(crate) listen: Option<String>,
    #[command(flatten)]
    pub(crate) target: TargetArgs,
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("part").args(["history", "all"]).required(true))]
pub(crate) struct DeleteArgs {
    #[arg(help = URL_HELP)]
    pub(crate) url: String,
    /// The history to delete, as `list` shows it.
    #[arg(long)]
    pub(crate) history: Option<HistoryId>,
    /// Delete all histories.
    #[arg(long)]
    all: bool,
    /// Skip the confirmation prompt. This flag is required without a terminal.
    #[arg(short, long)]
    pub(crate) yes: bool,
}

fn describe_first(arg: Arg) -> Arg {
    let help = format!(
        "{URL_HELP}. With two arguments, the first is a RaftCluster, as NAME or raftcluster/NAME"
    );
    arg.value_name("NAME|URL").help(help).long_help(None)
}

fn describe_second(arg: Arg) -> Arg {
    arg.value_name("URL")
        .help("The location of the backup, if the first argument is a RaftCluster")
}

/// In the other commands, `-o` takes a format.
fn snapshot_file(text: &str) -> Result<PathBuf, String> {
    match text.to_lowercase().as_str() {
        "" => Err("expected the name of the snapshot file".to_owned()),
        "json" | "yaml" | "table" => Err(format!(
            "here, -o names the snapshot file. For a result in JSON, use --json. For a file with this name, \
             write ./{text}"
        )),
        _ => Ok(text.into()),
    }
}
