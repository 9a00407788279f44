//! The command that moves a running etcd.

use std::path::PathBuf;

use clap::{ArgGroup, Args};

use super::login::LoginArgs;
use super::values::JsonArgs;

/// Migrates a running etcd to a new cluster.
///
/// The command copies etcd's revisions, leases and users, replicates further changes, and compares the hashes. It then
/// fences etcd with an alarm, so that writes fail, and runs your switch command. Raftery starts
/// serving clients once no etcd member responds.
///
/// The new cluster must be waiting for an import. Create the RaftCluster with
/// `spec.bootstrap.manual: {}`, or start the members with --wait-for-import. If the migration is
/// interrupted, run the same command again to resume it, or roll it back with --abort.
#[derive(Debug, Args)]
#[command(
    group = ArgGroup::new("action").args(["switch", "check", "abort", "finish"]).required(true).multiple(true),
    mut_arg("user", |arg| arg.long("from-user").alias("user")),
    mut_arg("password", |arg| arg.long("from-password").alias("password")),
    mut_arg("format", |arg| arg.short('o').long("output").visible_short_alias('w').visible_alias("format")),
    after_help = "\
Examples:
  raftery move --from etcd-1,etcd-2,etcd-3 --to node-1,node-2,node-3 --check
  raftery move --from etcd-1,etcd-2,etcd-3 --to node-1,node-2,node-3 --switch ./switch.sh --confirm
  raftery move --from etcd-1,etcd-2,etcd-3 --to node-1,node-2,node-3 --abort"
)]
pub(crate) struct MoveArgs {
    /// The client URLs of all etcd members, separated by commas. Use each member's own address, not
    /// one that the switch command redirects. A URL without a scheme uses TLS if a CA or a
    /// certificate is set. The new cluster stores these URLs, so --finish does not need them.
    #[arg(
        long,
        value_name = "URL,…",
        required_unless_present = "finish",
        value_delimiter = ','
    )]
    pub(crate) from: Vec<String>,
    /// The client URLs of members of the new cluster, separated by commas.
    #[arg(long, value_name = "URL,…", required = true, value_delimiter = ',')]
    pub(crate) to: Vec<String>,
    /// A shell command that redirects the clients' address to Raftery and then kills all etcd
    /// members. It runs exactly as given.
    #[arg(long, value_name = "COMMAND", value_parser = shell_command)]
    pub(crate) switch: Option<String>,
    /// Wait for Enter on the terminal before fencing etcd. Replication continues in the meantime.
    #[arg(long, requires = "switch")]
    pub(crate) confirm: bool,
    /// Run only the preflight checks, and change nothing. The exit code is 1 if anything would
    /// block the migration.
    #[arg(long)]
    pub(crate) check: bool,
    /// Roll back an unfinished migration, so that etcd accepts writes again.
    #[arg(long, conflicts_with_all = ["switch", "confirm", "check", "finish"])]
    pub(crate) abort: bool,
    /// Let Raftery serve clients after an interruption that has left etcd fenced and unreachable.
    #[arg(long, conflicts_with_all = ["switch", "confirm", "check"])]
    pub(crate) finish: bool,
    /// Do not check that the new cluster's certificates are valid for the host names that clients
    /// use.
    #[arg(long)]
    pub(crate) skip_certificate_check: bool,
    /// The directory for temporary files, which contain etcd's data unencrypted [default: $TMPDIR,
    /// or /tmp].
    #[arg(long, value_name = "DIR")]
    pub(crate) scratch_dir: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) json: JsonArgs,
    /// The CA bundle that verifies the new cluster's certificates [default: --from-cacert].
    #[arg(long, value_name = "FILE")]
    pub(crate) to_cacert: Option<PathBuf>,
    /// The client certificate for the new cluster [default: --from-cert].
    #[arg(long, value_name = "FILE", requires = "to_key")]
    pub(crate) to_cert: Option<PathBuf>,
    /// The private key of --to-cert [default: --from-key].
    #[arg(long, value_name = "FILE", requires = "to_cert")]
    pub(crate) to_key: Option<PathBuf>,
    // The aliases are etcdctl's names, which the messages about certificates and logins use.
    /// The CA bundle that verifies etcd's certificates [default: the system's CAs].
    #[arg(long, alias = "cacert", value_name = "FILE", env = "ETCDCTL_CACERT")]
    pub(crate) from_cacert: Option<PathBuf>,
    /// The client certificate for etcd.
    #[arg(
        long,
        alias = "cert",
        value_name = "FILE",
        env = "ETCDCTL_CERT",
        requires = "from_key"
    )]
    pub(crate) from_cert: Option<PathBuf>,
    /// The private key of --from-cert.
    #[arg(
        long,
        alias = "key",
        value_name = "FILE",
        env = "ETCDCTL_KEY",
        requires = "from_cert"
    )]
    pub(crate) from_key: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) login: LoginArgs,
}

/// An empty command, as from an unset variable, would leave etcd fenced and switch nothing.
fn shell_command(text: &str) -> Result<String, &'static str> {
    match text.trim() {
        "" => Err("the command is empty"),
        _ => Ok(text.to_owned()),
    }
}
