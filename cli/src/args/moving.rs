//! The command that moves a running etcd.

use std::path::PathBuf;

use clap::{ArgGroup, Args};

use super::login::LoginArgs;
use super::values::JsonArgs;

/// Moves a running etcd into a new cluster, with its revisions, leases and users.
///
/// It copies etcd, follows it, and compares the hashes. Then it fences etcd with an alarm, so that
/// writes fail, and runs your switch command. Raftery serves clients once no member of etcd answers.
///
/// The new cluster must wait for an import: create the RaftCluster with `spec.bootstrap.manual: {}`,
/// or start the nodes with --wait-for-import. After an interruption, the same command continues, and
/// --abort takes the move back.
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
    /// Client URLs of all members of etcd, separated by commas. Name each member itself, not an address
    /// that the switch changes. Without a scheme, TLS is used if a CA or a certificate is set.
    #[arg(long, value_name = "URL,…", required = true, value_delimiter = ',')]
    pub(crate) from: Vec<String>,
    /// Client URLs of members of the new cluster, separated by commas.
    #[arg(long, value_name = "URL,…", required = true, value_delimiter = ',')]
    pub(crate) to: Vec<String>,
    /// Shell command that points the clients' address at Raftery, and then kills all members of etcd.
    /// It is run as given.
    #[arg(long, value_name = "COMMAND", value_parser = shell_command)]
    pub(crate) switch: Option<String>,
    /// Wait for Enter on the terminal before etcd is fenced. The copy stays current meanwhile.
    #[arg(long, requires = "switch")]
    pub(crate) confirm: bool,
    /// Change nothing, and report what would stop the move. Exits with 1 if there is an obstacle.
    #[arg(long)]
    pub(crate) check: bool,
    /// Take an unfinished move back, so that etcd takes writes again.
    #[arg(long, conflicts_with_all = ["switch", "confirm", "check", "finish"])]
    pub(crate) abort: bool,
    /// Let Raftery serve clients, after an interruption that has left etcd fenced and silent.
    #[arg(long, conflicts_with_all = ["switch", "confirm", "check"])]
    pub(crate) finish: bool,
    /// Don't check that the new cluster's certificates are valid for the names that clients use.
    #[arg(long)]
    pub(crate) skip_certificate_check: bool,
    /// Directory for temporary files, which hold etcd's data unencrypted [default: $TMPDIR, or /tmp].
    #[arg(long, value_name = "DIR")]
    pub(crate) scratch_dir: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) json: JsonArgs,
    /// CAs that sign the certificates of the new cluster [default: --from-cacert].
    #[arg(long, value_name = "FILE")]
    pub(crate) to_cacert: Option<PathBuf>,
    /// Client certificate for the new cluster [default: --from-cert].
    #[arg(long, value_name = "FILE", requires = "to_key")]
    pub(crate) to_cert: Option<PathBuf>,
    /// Key of that certificate [default: --from-key].
    #[arg(long, value_name = "FILE", requires = "to_cert")]
    pub(crate) to_key: Option<PathBuf>,
    // The aliases are etcdctl's names, which the messages about certificates and logins use.
    /// CAs that sign etcd's certificates [default: those of the system].
    #[arg(long, alias = "cacert", value_name = "FILE", env = "ETCDCTL_CACERT")]
    pub(crate) from_cacert: Option<PathBuf>,
    /// Client certificate for etcd.
    #[arg(
        long,
        alias = "cert",
        value_name = "FILE",
        env = "ETCDCTL_CERT",
        requires = "from_key"
    )]
    pub(crate) from_cert: Option<PathBuf>,
    /// Key of that certificate.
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
