//! The command-line arguments, with the texts of `--help`.

mod amounts;
mod backup;
mod cluster;
mod console;
mod fleet;
mod groups;
mod in_place;
mod incident;
mod kube;
mod ledger;
mod login;
mod moving;
mod node;
mod status;
mod subject;
mod time;
mod transfer;
mod values;

use std::ffi::OsStr;
use std::path::Path;

use clap::error::{ContextKind, ErrorKind};
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use clap_complete::Shell;

pub(crate) use self::backup::{
    BackupArgs, BackupCommand, ChooseArgs, DeleteArgs, FileArgs, ListArgs, OwnerArgs, RestoreArgs,
    RunArgs, VerifyArgs, WaitArgs,
};
pub(crate) use self::cluster::{ClusterCommand, EnvArgs, RecoverArgs, ReportArgs};
pub(crate) use self::console::{ConsoleArgs, SubjectArgs, UsageArgs};
pub(crate) use self::fleet::{FleetArgs, UpgradeArgs, version_numbers};
pub(crate) use self::in_place::InPlaceArgs;
pub(crate) use self::incident::IncidentArgs;
pub(crate) use self::kube::KubeArgs;
pub(crate) use self::ledger::{Format, LedgerArgs, LedgerCommand, LedgerTarget, Table};
pub(crate) use self::login::LoginArgs;
pub(crate) use self::moving::MoveArgs;
pub(crate) use self::node::NodeArgs;
pub(crate) use self::status::{Failure, StatusArgs};
pub(crate) use self::subject::DirectArgs;
pub(crate) use self::transfer::{ImportArgs, SnapshotCommand, SnapshotStatusArgs, TargetArgs};
pub(crate) use self::values::Output;

const HELP_EXAMPLES: &str = "\
Examples:
  raftery playground              three members on this machine, and faults to try
  raftery console demo            a page with members, verdicts, data and clients
  raftery status                  members, conditions and what to do next
  raftery status -A               all RaftClusters, one line each
  raftery status 127.0.0.1:2379   a cluster without Kubernetes
  raftery report --since 2h       one archive about an incident
  raftery plan demo -n shop       what the operator does or waits for
  raftery replace demo-1          gives up the disk of demo-1 and adds a new member
  raftery upgrade -A --to 0.10.0  all RaftClusters, three at a time
  raftery restore demo --time '10m ago'
                                  takes the data back to that time
  raftery snapshot save demo db   saves all data to the file db, in etcd's format
  raftery backup list s3://b/demo
                                  from when to when a backup can be restored
  raftery env demo                the address and the certificates for etcdctl
  raftery ledger why demo-2       the verdicts behind the score of demo-2

To use this program as a kubectl plugin, put a link named kubectl-raftery on the PATH.";

/// For people who come from etcd's `snapshot restore`, or guess at the command.
const RESTORE_HINT: &str = "\
These commands restore data:

  raftery restore NAME                 a RaftCluster in place, from its own backup
  raftery backup restore [NAME] URL    into a new cluster, from a continuous backup
  raftery import [NAME] FILE           into a new cluster, from a snapshot or etcd's data directory
";

/// Inspects and operates Raftery clusters.
#[derive(Debug, Parser)]
#[command(name = "raftery", version, after_help = HELP_EXAMPLES)]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) command: Command,
}

impl Cli {
    /// Parses the arguments of this process, or exits. Usage and examples begin with `program`.
    pub(crate) fn parse_as(program: &str) -> Self {
        let matches = Self::command_as(program).try_get_matches();
        let matches = matches.unwrap_or_else(|error| with_restore_hint(error, program).exit());
        Self::from_arg_matches(&matches).unwrap_or_else(|error| error.exit())
    }

    /// Returns the completion script for a shell.
    pub(crate) fn completion(shell: Shell) -> Vec<u8> {
        let mut script = Vec::new();
        clap_complete::generate(shell, &mut Self::command(), "raftery", &mut script);
        script
    }

    fn command_as(program: &str) -> clap::Command {
        groups::group_commands(rename_examples(Self::command(), program)).bin_name(program)
    }
}

/// Returns what the user typed to run the executable at this path.
pub(crate) fn program_name(path: &OsStr) -> &'static str {
    match Path::new(path).file_stem() {
        Some(name) if name == "kubectl-raftery" => "kubectl raftery",
        _ => "raftery",
    }
}

fn with_restore_hint(error: clap::Error, program: &str) -> clap::Error {
    let context = |kind| error.get(kind).map(ToString::to_string).unwrap_or_default();
    let cause = match error.kind() {
        ErrorKind::InvalidSubcommand if context(ContextKind::InvalidSubcommand) == "restore" => {
            "unrecognized subcommand 'restore'"
        }
        ErrorKind::MissingRequiredArgument
            if context(ContextKind::Usage).contains("raftery restore") =>
        {
            "the name of the RaftCluster is missing"
        }
        _ => return error,
    };
    let hint = RESTORE_HINT.replace("raftery", program);
    clap::Error::raw(error.kind(), format!("{cause}. {hint}"))
}

fn rename_examples(mut command: clap::Command, program: &str) -> clap::Command {
    if let Some(help) = command.get_after_help().map(ToString::to_string) {
        let help = help.replace("$(raftery ", &format!("$({program} "));
        command = command.after_help(help.replace("\n  raftery ", &format!("\n  {program} ")));
    }
    command.mut_subcommands(|command| rename_examples(command, program))
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    #[command(flatten)]
    Cluster(ClusterCommand),
    Upgrade(UpgradeArgs),
    Restore(InPlaceArgs),
    /// Lets a RaftCluster that has lost its quorum continue from one survivor. This can lose writes.
    ///
    /// Shows the survivors and what may be lost, and asks for the name of the cluster. Then it sets
    /// the annotation raftery.dev/recover, and waits until clients are served. The volumes of the
    /// other members are wiped. If these members can come back, wait for them instead.
    #[command(after_help = "\
Examples:
  raftery recover demo -n shop
  raftery recover demo --yes      in a script")]
    Recover(RecoverArgs),
    /// Loads a snapshot, or the data directory of a stopped etcd, into a new cluster.
    ///
    /// The cluster must wait for it: create the RaftCluster with `spec.bootstrap.manual: {}`, or
    /// start the nodes with --wait-for-import. Keys keep their revisions, history and leases, and
    /// users their passwords and roles. The whole file is checked first, and the cluster serves
    /// clients once it has all data. After an interruption, the same command continues the import.
    #[command(after_help = "\
Examples:
  raftery import demo backup.db -n shop     into the RaftCluster demo
  raftery import demo backup.db --bump-revision 1e9
                                            an old backup: watchers must list again
  raftery import /var/lib/etcd --endpoint https://node-1:2379 --cacert ca.crt --cert tls.crt --key tls.key")]
    Import(ImportArgs),
    /// Saves and inspects snapshots in etcd's format.
    #[command(
        subcommand,
        after_help = "\
Examples:
  raftery snapshot save demo backup.db -n shop
  raftery snapshot status backup.db"
    )]
    Snapshot(SnapshotCommand),
    Report(Box<IncidentArgs>),
    Console(Box<ConsoleArgs>),
    Playground(raftery_playground::PlaygroundArgs),
    Usage(Box<UsageArgs>),
    Backup(BackupArgs),
    #[command(visible_alias = "migrate")]
    Move(Box<MoveArgs>),
    /// Saves the files that clients of a RaftCluster need, and prints the variables for etcdctl.
    ///
    /// Copies ca.crt, tls.crt and tls.key from the Secret CLUSTER-client into files that only you
    /// can read. Without --user, they give full access to the data. The copies are not renewed: run
    /// the command again when they expire, and after a rotation of the CAs.
    ///
    /// If the cluster's clientAccess is TLS, it copies only ca.crt, and with Plaintext nothing. It
    /// unsets the variables that the cluster does not need.
    #[command(after_help = "\
Examples:
  eval \"$(raftery env demo)\"
  etcdctl put greeting hello
  eval \"$(raftery env demo --user shop)\"    with the rights of the user shop

The address works inside Kubernetes. From outside, run this after the eval, with http:// for
clientAccess: Plaintext:
  kubectl port-forward service/demo-client 2379 &
  export ETCDCTL_ENDPOINTS=https://127.0.0.1:2379

To save the files for another program:
  raftery env demo -n shop --dir certs")]
    Env(EnvArgs),
    /// Shows the ledger: the rewards and penalties of all members, and whether MongoDB has them
    /// all.
    #[command(after_help = ledger::EXAMPLES)]
    Ledger(LedgerArgs),
    /// Prints a script that completes the commands and options of `raftery` in a shell.
    #[command(after_help = "\
Examples:
  raftery completion bash > ~/.local/share/bash-completion/completions/raftery
  raftery completion fish > ~/.config/fish/completions/raftery.fish")]
    Completion {
        /// The shell that reads the script.
        shell: Shell,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_example_is_a_valid_command() {
        Cli::command().debug_assert();
        let root = Cli::command();
        let below = |name| root.find_subcommand(name).unwrap().get_subcommands();
        let nested = below("snapshot").chain(below("backup"));
        let commands = root.get_subcommands().chain(nested).chain([&root]);
        let helps: Vec<_> = commands
            .map(|command| command.get_after_help().unwrap().to_string())
            .collect();
        for line in helps.join("\n").lines() {
            let Some(rest) = line.trim().strip_prefix("raftery ") else {
                continue;
            };
            let parts = (0..).zip(rest.split("  ").next().unwrap().split('\''));
            let words = parts.flat_map(|(at, part)| match at % 2 {
                0 => part.split_whitespace().collect(),
                _ => vec![part],
            });
            let words = words.take_while(|word| *word != ">");
            Cli::try_parse_from(std::iter::once("raftery").chain(words)).expect(line);
        }
    }

    #[test]
    fn the_help_follows_the_name_of_the_executable() {
        for (path, typed) in [
            ("/bin/kubectl-raftery", "kubectl raftery"),
            ("./raftery", "raftery"),
        ] {
            let command = Cli::command_as(program_name(path.as_ref()));
            let parsed = command.try_get_matches_from([path, "replace", "--help"]);
            let help = parsed.unwrap_err().to_string();
            assert!(help.contains(&format!("Usage: {typed} replace")), "{help}");
            assert!(
                help.contains(&format!("  {typed} replace demo-1")),
                "{help}"
            );
        }
    }

    #[test]
    fn the_help_lists_each_command_once() {
        let help = Cli::command_as("raftery").render_help().to_string();
        for command in Cli::command().get_subcommands() {
            let entry = format!("\n  {} ", command.get_name());
            assert_eq!(help.matches(&entry).count(), 1, "{entry} in {help}");
        }
    }

    #[test]
    fn global_options_may_follow_the_command() {
        let words = "raftery ledger scores -o json --endpoint http://a:1";
        let Command::Ledger(ledger) = Cli::parse_from(words.split(' ')).command else {
            panic!("not a ledger command")
        };
        assert_eq!(
            (ledger.output, ledger.node.endpoint.as_deref()),
            (Output::Json, Some("http://a:1"))
        );
    }
}
