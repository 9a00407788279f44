//! Tells people who guess at a command which one they need.

use clap::error::{ContextKind, ErrorKind};

/// For people who come from etcd's `snapshot restore`, or guess at the command.
const RESTORE_HINT: &str = "\
These commands restore data:

  raftery restore NAME                 restores a RaftCluster in place from its own backup
  raftery backup restore [NAME] URL    restores a continuous backup into a new cluster
  raftery import [NAME] FILE           imports a snapshot or etcd's data directory into a new cluster";
const RECOVER_HINT: &str = "For a cluster that has no operator, follow \"Recover without Kubernetes\" in the manual: \
                            docs/guides/recover.md#recover-without-kubernetes";

/// The commands of etcdctl that `raftery` does not have.
const ETCDCTL_COMMANDS: &str = "alarm auth defrag elect endpoint lease lock role txn user";

/// The parent of a guess, the guesses, and the right command. An empty parent stands for any. The first match counts.
const GUESSES: [(&str, &str, &str); 13] = [
    ("backup", "status ls", "backup list"),
    ("member", "status scores", "member health"),
    ("member", "delete del rm", "member remove"),
    ("quota", "remove rm", "quota delete"),
    ("<COMMAND>", "delete remove rm", "del"),
    (
        "<COMMAND>",
        "list ls keys",
        "get PREFIX --prefix --keys-only",
    ),
    ("<COMMAND>", "set", "put"),
    ("", "undo undelete revert rollback", "rewind"),
    ("", "rewards penalties verdicts", "ledger tail"),
    (
        "",
        "intervals",
        "ledger export --format csv --table intervals",
    ),
    ("", "move-leader", "member transfer"),
    ("", "ui dashboard", "console"),
    ("", "version", "--version"),
];

pub(super) fn with_hint(error: clap::Error, program: &str) -> clap::Error {
    let context = |kind| error.get(kind).map(ToString::to_string).unwrap_or_default();
    let name = context(ContextKind::InvalidSubcommand);
    let usage = context(ContextKind::Usage);
    let is_in = |parent: &str| usage.contains(&format!("raftery {parent}"));
    let is_among = |names: &str| names.split(' ').any(|it| it == name);
    let guess = GUESSES.into_iter().find(|it| is_in(it.0) && is_among(it.1));
    let unknown = format!("unrecognized subcommand '{name}'");
    let missing = "the name of the RaftCluster is missing";
    let restore = RESTORE_HINT.replace("raftery", program);
    let lacks_url = context(ContextKind::InvalidArg).contains("<URL>");
    let message = match (error.kind(), guess) {
        (_, Some((_, _, command))) => format!("{unknown}. Use `{program} {command}`."),
        _ if is_among(ETCDCTL_COMMANDS) => format!(
            "{unknown}. Use `etcdctl {name}`, which works with Raftery, or see `{program} --help`."
        ),
        _ if name == "restore" => format!("{unknown}. {restore}"),
        (ErrorKind::MissingRequiredArgument, _) if is_in("restore") => {
            format!("{missing}. {restore}")
        }
        (ErrorKind::MissingRequiredArgument, _) if is_in("recover") => {
            format!("{missing}. {RECOVER_HINT}")
        }
        (ErrorKind::MissingRequiredArgument, _) if is_in("backup verify") && lacks_url => {
            format!(
                "<URL> is missing. For a RaftCluster, `{program} status NAME` shows it. If it is a directory, run this command in the backup's pod."
            )
        }
        _ => return error,
    };
    clap::Error::raw(error.kind(), message + "\n")
}
