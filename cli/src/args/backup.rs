//! The commands for continuous backups.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Arg, ArgGroup, Args, Subcommand};
use jiff::Timestamp;
use raftery_backup::catalog::Owner;
use raftery_backup::name::HistoryId;

use super::amounts::{duration, size};
use super::time::past_time;
use super::transfer::TargetArgs;
use super::values::{Output, revision};

const URL_HELP: &str = "The backup: s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX, \
    file:///DIRECTORY or ./DIRECTORY";

/// Backs up a cluster continuously, and restores it to any revision or time.
///
/// A backup is a directory, or a prefix in an object store. Credentials come from the variables of
/// the store, such as AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and AWS_ENDPOINT_URL.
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
    /// File with secret keys, as age-keygen writes it. The first key encrypts, and each may decrypt.
    /// Only run, verify and restore read it [default: no encryption].
    #[arg(
        long,
        global = true,
        value_name = "FILE",
        env = "RAFTERY_BACKUP_KEY_FILE"
    )]
    pub(crate) key_file: Option<PathBuf>,
    /// Directory for temporary files, which hold the cluster's data unencrypted [default: $TMPDIR, or
    /// /tmp].
    #[arg(long, global = true, value_name = "DIR")]
    pub(crate) scratch_dir: Option<PathBuf>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum BackupCommand {
    /// Stores a snapshot of Raftery or etcd, and then every change, until it is stopped.
    ///
    /// It continues a backup that exists. It also verifies the backup by restoring it and comparing
    /// the hash with the cluster's, and deletes what is older than the retention. After Ctrl-C or
    /// SIGTERM, it stores the changes that it has received, and exits with 0.
    #[command(after_help = "\
Examples:
  raftery backup run ./backup                        from $ETCDCTL_ENDPOINTS into a directory
  raftery backup run demo s3://backups/demo -n shop  from the RaftCluster demo
  raftery backup run s3://backups/demo --key-file key.txt --retention 30d --listen 127.0.0.1:2390")]
    Run(Box<RunArgs>),
    /// Shows from when to when a backup can be restored, and every gap.
    ///
    /// It reads only the names of the objects, and needs no key. `verify` reads their contents.
    #[command(after_help = "\
Examples:
  raftery backup list s3://backups/demo
  raftery backup list ./backup -o json")]
    List(ListArgs),
    /// Reads all objects, and restores each base. Exits with 1 if there is a problem, or no backup.
    ///
    /// It needs no cluster: the backup has the hashes that the cluster has reported.
    #[command(after_help = "\
Examples:
  raftery backup verify s3://backups/demo --key-file key.txt
  raftery backup verify ./backup --history 0001-4e55fcf0a9ef9186 -o json")]
    Verify(VerifyArgs),
    /// Waits until a running backup has all writes that were acknowledged before this command.
    ///
    /// That compares this machine's clock with the clock of `backup run`. --revision needs no clock.
    #[command(after_help = "\
Examples:
  raftery backup wait s3://backups/demo    before a risky change
  raftery backup wait ./backup --revision 4711 --timeout 5m")]
    Wait(WaitArgs),
    /// Restores a backup into a snapshot file, or into a new cluster.
    ///
    /// The cluster must wait for an import: create the RaftCluster with `spec.bootstrap.manual: {}`,
    /// or start the nodes with --wait-for-import. After an interruption, the same command continues.
    ///
    /// The revision is raised above all revisions of the backup, so that watchers list again.
    #[command(after_help = "\
Examples:
  raftery backup restore ./backup -o demo.db              the newest state, for etcd or Raftery
  raftery backup restore demo s3://backups/demo -n shop   into the RaftCluster demo
  raftery backup restore ./backup --time '2026-01-05 10:00 UTC' --endpoint http://node-1:2379
  raftery backup restore ./backup --revision 4711 --keep-revision -o before.db")]
    Restore(Box<RestoreArgs>),
    /// Ends a fork: restores take this history, and no longer ask about the others of its owner.
    ///
    /// Nothing is deleted, and a later choice replaces this one. If another history grows, the question
    /// returns.
    #[command(after_help = "\
Examples:
  raftery backup choose s3://backups/demo --history 0002-4e55fcf0a9ef9186")]
    Choose(ChooseArgs),
    /// Deletes one history of a backup, or all. Objects that belong to no backup stay.
    ///
    /// Stop `backup run` first, or it begins again.
    #[command(after_help = "\
Examples:
  raftery backup delete s3://backups/demo --history 0001-4e55fcf0a9ef9186
  raftery backup delete ./backup --all --yes")]
    Delete(DeleteArgs),
}

#[derive(Debug, Args)]
#[command(mut_arg("first", describe_first), mut_arg("second", describe_second))]
pub(crate) struct RunArgs {
    /// How often changes are stored. A disaster loses about this much.
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = duration("10ms", "1d"))]
    pub(crate) interval: Duration,
    /// How far back a restore can go, such as 168h or 7d.
    #[arg(long, value_name = "DURATION", default_value = "168h", value_parser = duration("1s", "36500d"))]
    pub(crate) retention: Duration,
    /// How often a new base, which is a whole snapshot, is stored.
    #[arg(long, value_name = "DURATION", default_value = "24h", value_parser = duration("1s", "365d"))]
    pub(crate) base_interval: Duration,
    /// Also store a new base when the changes since the last one exceed both its size and this one.
    #[arg(long, value_name = "SIZE", default_value = "256MiB", value_parser = size)]
    pub(crate) base_bytes: u64,
    /// Serve /status, /metrics and /livez over HTTP at HOST:PORT, or on all addresses at :PORT.
    #[arg(long, value_name = "ADDR")]
    pub(crate) listen: Option<String>,
    /// Don't exit if the cluster or the bucket fails before the first upload. Later failures never
    /// end the command.
    #[arg(long)]
    pub(crate) keep_trying: bool,
    #[command(flatten)]
    pub(crate) whose: OwnerArgs,
    #[command(flatten)]
    pub(crate) target: TargetArgs,
}

#[derive(Debug, Args)]
pub(crate) struct OwnerArgs {
    /// Whose data this is, such as shop/kv. Clusters of different owners never get each other's data
    /// once they have a backup of their own [default: NAMESPACE/NAME of a named RaftCluster].
    #[arg(long, value_name = "NAME", env = "RAFTERY_BACKUP_OWNER")]
    pub(crate) owner: Option<Owner>,
}

#[derive(Debug, Args)]
pub(crate) struct ChooseArgs {
    #[arg(help = URL_HELP)]
    pub(crate) url: String,
    /// The history to prefer, as `list` shows it.
    #[arg(long)]
    pub(crate) history: HistoryId,
}

#[derive(Debug, Args)]
pub(crate) struct ListArgs {
    #[arg(help = URL_HELP)]
    pub(crate) url: String,
    /// Output format.
    #[arg(short, long, value_enum, default_value = "table")]
    pub(crate) output: Output,
}

#[derive(Debug, Args)]
pub(crate) struct VerifyArgs {
    #[arg(help = URL_HELP)]
    pub(crate) url: String,
    /// The history to check, as `list` shows it [default: all].
    #[arg(long)]
    pub(crate) history: Option<HistoryId>,
    /// Output format.
    #[arg(short, long, value_enum, default_value = "table")]
    pub(crate) output: Output,
}

#[derive(Debug, Args)]
pub(crate) struct WaitArgs {
    #[arg(help = URL_HELP)]
    pub(crate) url: String,
    /// Wait until the backup contains the writes up to this revision.
    #[arg(long, value_name = "N", value_parser = revision, allow_negative_numbers = true)]
    pub(crate) revision: Option<i64>,
    /// Exit with 1 after this time.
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
    /// Restore the state at this time, which needs a zone: 2026-01-05T10:00:00Z, '2026-01-05 11:00
    /// +01:00', '2026-01-05 11:00 Europe/Berlin', or '10m ago'.
    #[arg(long, value_parser = past_time, conflicts_with = "revision")]
    pub(crate) time: Option<Timestamp>,
    /// The history to restore from, as `list` shows it [default: the owner's, if that is clear].
    #[arg(long)]
    pub(crate) history: Option<HistoryId>,
    /// Don't raise the revision, and keep the older values of keys. Clients that have seen a later
    /// revision would then miss changes.
    #[arg(long)]
    pub(crate) keep_revision: bool,
    /// Also use changes whose verification has found another hash than the cluster's.
    #[arg(long)]
    pub(crate) accept_mismatch: bool,
    /// Print the result as JSON.
    #[arg(long)]
    pub(crate) json: bool,
    /// Write a snapshot in etcd's format, which only you can read, and use no cluster.
    #[arg(
        short, long, value_name = "FILE", value_parser = snapshot_file,
        conflicts_with_all = ["start_empty", "listen", "namespace", "context", "kubeconfig"]
    )]
    pub(crate) output: Option<PathBuf>,
    /// If the URL has no object at all, let the cluster serve clients without data. It has no effect
    /// with --revision, --time or --history.
    #[arg(long)]
    pub(crate) start_empty: bool,
    #[command(flatten)]
    pub(crate) whose: OwnerArgs,
    /// Keep trying after failures, report at /status on HOST:PORT or :PORT, and stay until SIGTERM.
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
    /// Don't ask. Required without a terminal.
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
        .help("The backup, after the name of a RaftCluster")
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
