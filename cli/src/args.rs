//! The command-line arguments, with the texts of `--help`.

mod amounts;
mod backup;
mod cluster;
mod console;
mod login;
mod moving;
mod node;
mod time;
mod transfer;
mod values;

use std::ffi::OsStr;
use std::path::{Path, PathBuf};

use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand, ValueEnum};
use clap_complete::Shell;

pub(crate) use self::backup::{
    BackupArgs, BackupCommand, ChooseArgs, DeleteArgs, FileArgs, ListArgs, OwnerArgs, RestoreArgs,
    RunArgs, VerifyArgs, WaitArgs,
};
pub(crate) use self::cluster::{ClusterCommand, EnvArgs, KubeArgs, RecoverArgs, ReportArgs};
pub(crate) use self::console::{ConsoleArgs, PlaygroundArgs, SubjectArgs, UsageArgs};
pub(crate) use self::login::LoginArgs;
pub(crate) use self::moving::MoveArgs;
pub(crate) use self::node::NodeArgs;
pub(crate) use self::transfer::{ImportArgs, SnapshotCommand, SnapshotStatusArgs, TargetArgs};
pub(crate) use self::values::Output;

const HELP_EXAMPLES: &str = "\
Examples:
  raftery playground              three members on this machine, and faults to try
  raftery console demo            a page with members, verdicts, data and clients
  raftery status                  members, conditions and what to do next
  raftery status -A               all RaftClusters, one line each
  raftery plan demo -n shop       what the operator does or waits for
  raftery replace demo-1          gives up the disk of demo-1 and adds a new member
  raftery snapshot save demo db   saves all data to the file db, in etcd's format
  raftery backup list s3://b/demo
                                  from when to when a backup can be restored
  raftery env demo                the address and the certificates for etcdctl
  raftery ledger why demo-2       the verdicts behind the score of demo-2

To use this program as a kubectl plugin, put a link named kubectl-raftery on the PATH.";

const LEDGER_EXAMPLES: &str = "\
Examples:
  raftery ledger scores                     the scores of all members
  raftery ledger tail -f                    new verdicts as they come
  raftery ledger why node-2                 the verdicts behind the score of node-2
  raftery ledger verify --mongodb-uri-file uri
                                            compares the ledger with MongoDB
  raftery ledger export --format csv --file rewards.csv

For a RaftCluster named demo, get its certificates and forward its port first. With
clientAccess: Plaintext, the address starts with http://.
  eval \"$(raftery env demo)\"
  kubectl port-forward service/demo-client 2379 &
  export ETCDCTL_ENDPOINTS=https://127.0.0.1:2379";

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
        let matches = Self::command_as(program).get_matches();
        Self::from_arg_matches(&matches).unwrap_or_else(|error| error.exit())
    }

    /// Returns the completion script for a shell.
    pub(crate) fn completion(shell: Shell) -> Vec<u8> {
        let mut script = Vec::new();
        clap_complete::generate(shell, &mut Self::command(), "raftery", &mut script);
        script
    }

    fn command_as(program: &str) -> clap::Command {
        rename_examples(Self::command(), program).bin_name(program)
    }
}

/// Returns what the user typed to run the executable at this path.
pub(crate) fn program_name(path: &OsStr) -> &'static str {
    match Path::new(path).file_stem() {
        Some(name) if name == "kubectl-raftery" => "kubectl raftery",
        _ => "raftery",
    }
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
    Console(Box<ConsoleArgs>),
    Playground(PlaygroundArgs),
    Usage(Box<UsageArgs>),
    Backup(BackupArgs),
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
    #[command(after_help = LEDGER_EXAMPLES)]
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

#[derive(Debug, Args)]
pub(crate) struct LedgerArgs {
    #[command(flatten)]
    pub(crate) node: NodeArgs,

    /// Output format.
    #[arg(short, long, global = true, value_enum, default_value = "table")]
    pub(crate) output: Output,

    #[command(subcommand)]
    pub(crate) command: LedgerCommand,
}

#[derive(Debug, Subcommand)]
pub(crate) enum LedgerCommand {
    /// Shows the latest verdicts. With -f, also new ones as they come.
    #[command(after_help = "\
Examples:
  raftery ledger tail                  the verdicts of the last ten windows
  raftery ledger tail -n 1 -o json     the last window, with all measurements
  raftery ledger tail -f               runs until it is interrupted")]
    Tail {
        /// Number of past windows to show.
        #[arg(short = 'n', long, value_name = "WINDOWS", default_value_t = 10)]
        batches: usize,
        /// Keep running and show new windows as they come.
        #[arg(short, long)]
        follow: bool,
    },
    /// Shows fast score, slow score and last verdict of each member.
    ///
    /// The fast score tells whether a member is slow at the moment, from 1 (not slow) to 100. The
    /// slow score adds up all points, from -1000 to 1000. Older points count less.
    #[command(after_help = "\
Examples:
  raftery ledger scores
  raftery ledger scores -o json
  raftery ledger scores --endpoint https://node-1:2379 --cacert ca.crt --cert tls.crt --key tls.key")]
    Scores,
    /// Shows the verdicts behind a member's slow score, and how much each still counts.
    ///
    /// Points lose half of their weight in each half-life, which is a setting of the cluster. Equal
    /// verdicts of consecutive windows share a line.
    #[command(after_help = "\
Examples:
  raftery ledger why node-2
  raftery ledger why 8e9e05c52164694d --limit 100")]
    Why {
        /// Name or ID of the member, or pod/NAME.
        #[arg(value_parser = values::pod_name)]
        member: String,
        /// Maximum number of lines with verdicts, newest first.
        #[arg(long, value_name = "LINES", default_value_t = 20)]
        limit: usize,
    },
    /// Compares the ledger with MongoDB. Exits with 1 if there is a difference.
    ///
    /// Checks three things: that the hash of each retained batch matches the batch before it, that
    /// MongoDB has all documents of each exported batch, unchanged, and that MongoDB has no other
    /// documents of this cluster in the same range. Recorded gaps and expired documents are shown,
    /// but don't count as differences.
    #[command(after_help = "\
Examples:
  raftery ledger verify --mongodb-uri-file uri
  raftery ledger verify --mongodb-uri-file uri -o json | jq .differences

The file's only content is the connection string, as in the node's --ledger-mongodb-uri-file:
  mongodb://reader:PASSWORD@mongodb:27017/raftery?tls=true

A MongoDB that the operator manages needs ca.crt and client.pem from the Secret CLUSTER-mongodb-tls:
  raftery ledger verify --mongodb-uri-file uri --mongodb-ca-file ca.crt --mongodb-cert-key-file client.pem")]
    Verify {
        /// File with MongoDB's connection string.
        #[arg(long, value_name = "FILE", env = "RAFTERY_LEDGER_MONGODB_URI_FILE")]
        mongodb_uri_file: PathBuf,
        /// CAs that sign MongoDB's certificate; turns on TLS [default: public CAs].
        #[arg(long, value_name = "FILE")]
        mongodb_ca_file: Option<PathBuf>,
        /// File with the client certificate for MongoDB and its key; turns on TLS.
        #[arg(long, value_name = "FILE")]
        mongodb_cert_key_file: Option<PathBuf>,
    },
    /// Exports the retained batches as a table. It has the same fields as the documents in MongoDB.
    #[command(after_help = "\
Examples:
  raftery ledger export --format jsonl | jq 'select(.points < 0)'
  raftery ledger export --format csv --table intervals --file intervals.csv
  raftery ledger export --format parquet --file rewards.parquet")]
    Export {
        /// File format.
        #[arg(long, value_enum)]
        format: Format,
        /// Table to export.
        #[arg(long, value_enum, default_value = "rewards")]
        table: Table,
        /// Raft index of the first batch [default: the oldest].
        #[arg(long, value_name = "INDEX", default_value_t = 0)]
        from: u64,
        /// Output file [default: standard output].
        #[arg(long, value_name = "FILE")]
        file: Option<PathBuf>,
    },
}

/// File format of an exported table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    /// One JSON object per line.
    Jsonl,
    /// Comma-separated values, with a header line.
    Csv,
    /// Apache Parquet, without compression.
    Parquet,
}

/// Table to export.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Table {
    /// The verdicts: rewards and penalties.
    Rewards,
    /// The measurements of each member in each window.
    Intervals,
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
