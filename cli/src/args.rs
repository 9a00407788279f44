//! The command-line arguments, with the texts of `--help`.

mod accept_loss;
mod amounts;
mod backup;
mod client;
mod cluster;
mod complete;
mod console;
mod fleet;
mod guesses;
mod habits;
mod help;
mod history;
mod import;
mod kube;
mod kv;
mod ledger;
mod login;
mod member;
mod mongodb;
mod moving;
mod node;
mod quota;
mod report;
mod restore;
mod rewind;
mod shared;
mod snapshot;
mod status;
mod subject;
mod target;
mod time;
mod values;

use std::ffi::{OsStr, OsString};
use std::io::{self, Write};
use std::path::Path;

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use clap_complete::Shell;

pub(crate) use self::accept_loss::AcceptLossArgs;
pub(crate) use self::backup::{
    BackupArgs, BackupCommand, ChooseArgs, DeleteArgs, FileArgs, ListArgs, LocationArgs, OwnerArgs,
    RestoreArgs, RunArgs, VerifyArgs, WaitArgs,
};
pub(crate) use self::client::{ClientArgs, Consistency, WriteOut};
pub(crate) use self::cluster::{ClusterCommand, EnvArgs, MemberArgs, RecoverArgs, ViewArgs};
pub(crate) use self::console::{ConsoleArgs, SubjectArgs, UsageArgs};
pub(crate) use self::fleet::{FleetArgs, UpgradeArgs, version_numbers};
pub(crate) use self::history::{HistoryArgs, SourceArgs};
pub(crate) use self::import::ImportArgs;
pub(crate) use self::kube::{ClusterArgs, KubeArgs};
pub(crate) use self::kv::{
    CompactArgs, DelArgs, GetArgs, KvCommand, Order, PutArgs, RangeArgs, SortBy, WatchArgs,
};
pub(crate) use self::ledger::{
    Format, LedgerArgs, LedgerCommand, LedgerExportArgs, LedgerTailArgs, LedgerTarget,
    LedgerWhyArgs, Table,
};
pub(crate) use self::login::LoginArgs;
pub(crate) use self::member::MemberCommand;
pub(crate) use self::mongodb::MongodbArgs;
pub(crate) use self::moving::MoveArgs;
pub(crate) use self::node::NodeArgs;
pub(crate) use self::quota::{QuotaCommand, QuotaSetArgs};
pub(crate) use self::report::ReportArgs;
pub(crate) use self::restore::InPlaceArgs;
pub(crate) use self::rewind::RewindArgs;
pub(crate) use self::snapshot::{SnapshotCommand, SnapshotSaveArgs, SnapshotStatusArgs};
pub(crate) use self::status::{Failure, StatusArgs};
pub(crate) use self::subject::DirectArgs;
pub(crate) use self::target::TargetArgs;
pub(crate) use crate::output::Output;

const HELP_EXAMPLES: &str = "\
Examples:
  raftery playground
  raftery put greeting hello --endpoint 127.0.0.1:2379
  raftery status --cluster demo -n shop
  raftery rewind --prefix /shop/ --time '10m ago' --cluster demo

Use `raftery COMMAND -h` for a summary of a command, and --help for all flags.";

/// The subcommands of `member` that are implemented as a [`ClusterCommand`], beside their hidden former names.
const MOVED_TO_MEMBER: [&str; 3] = ["health", "replace", "transfer"];

/// Reads and writes keys, and inspects and operates Raftery clusters.
#[derive(Debug, Parser)]
#[command(name = "raftery", version, after_help = HELP_EXAMPLES)]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) command: Command,
}

impl Cli {
    /// Parses the arguments of this process, or exits. Usage and examples begin with `program`.
    pub(crate) fn parse_as(program: &str) -> Self {
        let words = Vec::from_iter(std::env::args_os());
        if let [path, rest @ ..] = &words[..]
            && Path::new(path).ends_with("kubectl_complete-raftery")
        {
            let rest = Vec::from_iter(rest.iter().map(|it| it.to_string_lossy().into_owned()));
            let _ = write!(
                io::stdout(),
                "{}",
                complete::candidates(Self::command_as(program), &rest)
            );
            std::process::exit(0);
        }
        let (cli, warnings) =
            Self::try_parse_as(program, words).unwrap_or_else(|it| help::exit(&it));
        for warning in warnings {
            let _ = writeln!(io::stderr(), "{program}: warning: {warning}");
        }
        cli
    }

    /// Also returns the warnings about the flags.
    fn try_parse_as(
        program: &str,
        words: Vec<OsString>,
    ) -> Result<(Self, Vec<String>), clap::Error> {
        let command = Self::command_for(program, words.get(1).and_then(|it| it.to_str()));
        let words = habits::normalize(&command, words);
        let matches = command.try_get_matches_from(words);
        let matches = matches.map_err(|error| guesses::with_hint(error, program))?;
        let is_moved = |name: &str| MOVED_TO_MEMBER.contains(&name);
        let member = matches.subcommand_matches("member");
        let moved = member.filter(|it| it.subcommand_name().is_some_and(is_moved));
        let cli = Self::from_arg_matches(moved.unwrap_or(&matches))?;
        Ok((cli, shared::warnings(&matches)))
    }

    /// Returns the completion script for a shell.
    pub(crate) fn completion(shell: Shell) -> Vec<u8> {
        let mut script = Vec::new();
        let mut command = Self::command_as("raftery");
        clap_complete::generate(shell, &mut command, "raftery", &mut script);
        script
    }

    fn command_as(program: &str) -> clap::Command {
        Self::command_for(program, None)
    }

    /// If the first word names a command, only that one gets its shared flags and its layout. For all commands, that
    /// would take longer than a request.
    fn command_for(program: &str, first_word: Option<&str>) -> clap::Command {
        let root = Self::command();
        let moved = MOVED_TO_MEMBER.map(|name| root.find_subcommand(name).cloned());
        let show = |it: clap::Command| it.hide(false).alias(None).display_order(100);
        let root = root.mut_subcommand("member", |it| {
            it.subcommands(moved.into_iter().flatten().map(show))
        });
        let chosen =
            first_word.filter(|word| root.get_subcommands().any(|it| it.get_name() == *word));
        let root =
            root.mut_subcommands(|it| match chosen.is_none_or(|name| name == it.get_name()) {
                true => help::arrange_each(shared::add_flags(it), program),
                false => it,
            });
        help::arrange(root, program)
    }
}

/// Returns what the user typed to run this process.
pub(crate) fn program() -> &'static str {
    program_name(&std::env::args_os().next().unwrap_or_default())
}

fn program_name(path: &OsStr) -> &'static str {
    match Path::new(path).file_stem() {
        Some(name) if name == "kubectl-raftery" => "kubectl raftery",
        _ => "raftery",
    }
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    #[command(flatten)]
    Cluster(ClusterCommand),
    #[command(flatten)]
    Kv(Box<KvCommand>),
    /// Lists, adds, removes and replaces members, and moves leadership.
    ///
    /// The operator manages the membership of a RaftCluster. Change spec.replicas there, or use `replace`.
    #[command(
        subcommand,
        after_help = "\
Examples:
  raftery member list
  raftery member remove node-3
  raftery member add node-3 --peer-urls https://node-3:2380"
    )]
    Member(Box<MemberCommand>),
    /// Limits the size and the number of keys below a prefix.
    ///
    /// The operator manages the quotas of a RaftCluster, so only `list` works there. Change
    /// spec.quotas instead.
    #[command(
        subcommand,
        after_help = "\
Examples:
  raftery quota set shop --prefix /shop/ --size 500Mi
  raftery quota list
  raftery quota delete shop"
    )]
    Quota(Box<QuotaCommand>),
    Upgrade(UpgradeArgs),
    Restore(InPlaceArgs),
    AcceptLoss(AcceptLossArgs),
    /// Recovers a RaftCluster from quorum loss. This can lose writes.
    ///
    /// The cluster continues from one member. The command shows the surviving members and the data that may be lost, and asks you to type
    /// the name of the cluster. It then sets the annotation raftery.dev/recover and waits until the
    /// cluster serves clients. The operator erases the volumes of the other members. If those
    /// members can come back, wait for them instead. A cluster that has a quorum can be recovered
    /// only from a quarantined member, whose history then replaces that of the others.
    #[command(after_help = "\
Examples:
  raftery recover demo -n shop
  raftery recover demo --yes      skips the confirmation prompt")]
    Recover(RecoverArgs),
    /// Imports a snapshot or a stopped etcd's data into a new cluster.
    ///
    /// The cluster must be waiting for an import. Create the RaftCluster with
    /// `spec.bootstrap.manual: {}`, or start the members with --wait-for-import. Keys keep their
    /// revisions and leases, and users keep their passwords and roles. The cluster's revision is
    /// bumped, so that watchers list their keys again. The command
    /// verifies the whole file first, and the cluster serves clients once it has all the data. If
    /// the import is interrupted, run the same command again to resume it.
    #[command(after_help = "\
Examples:
  raftery import demo backup.db -n shop     imports into the RaftCluster demo
  raftery import demo etcd.db --keep-revision
                                            migrates with stopped clients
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
    Report(Box<ReportArgs>),
    Console(Box<ConsoleArgs>),
    Playground(raftery_playground::PlaygroundArgs),
    Usage(Box<UsageArgs>),
    History(Box<HistoryArgs>),
    Backup(BackupArgs),
    Rewind(Box<RewindArgs>),
    #[command(visible_alias = "migrate")]
    Move(Box<MoveArgs>),
    /// Prints etcdctl's environment variables for a RaftCluster.
    ///
    /// The command copies ca.crt, tls.crt and tls.key from the Secret CLUSTER-client into files
    /// that only you can read. Without --user, these files give full access to the data. The copies
    /// are not renewed, so run the command again when they expire and after a CA rotation.
    ///
    /// With `clientAccess: TLS`, the command copies only ca.crt. With `clientAccess: Plaintext`, it
    /// copies no certificate. It unsets the environment variables that the cluster does not need.
    #[command(after_help = "\
Examples:
  eval \"$(raftery env demo)\"
  etcdctl put greeting hello
  eval \"$(raftery env demo --user shop)\"    uses the permissions of the user shop

The endpoint is reachable only inside Kubernetes. From outside, forward the port after the eval
(use http:// with clientAccess: Plaintext):
  kubectl port-forward service/demo-client 2379 &
  export ETCDCTL_ENDPOINTS=https://127.0.0.1:2379")]
    Env(EnvArgs),
    /// Shows the rewards and penalties behind the members' scores.
    #[command(after_help = ledger::EXAMPLES)]
    Ledger(LedgerArgs),
    /// Prints a shell completion script.
    ///
    /// For `kubectl raftery`, put a link to this binary named kubectl_complete-raftery on the PATH instead.
    #[command(after_help = "\
Examples:
  raftery completion bash > ~/.local/share/bash-completion/completions/raftery
  raftery completion fish > ~/.config/fish/completions/raftery.fish")]
    Completion {
        /// The shell for which to generate the script.
        shell: Shell,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse<'a>(
        words: impl IntoIterator<Item = &'a str>,
    ) -> Result<(Cli, Vec<String>), clap::Error> {
        let words = ["raftery"].into_iter().chain(words);
        Cli::try_parse_as("raftery", words.map(OsString::from).collect())
    }

    fn meaning(line: &str) -> String {
        format!("{:?}", parse(line.split(' ')).expect(line).0)
    }

    /// Returns the root and all commands below it, each with the words that name it.
    fn all_commands(root: &clap::Command) -> Vec<(Vec<&str>, &clap::Command)> {
        let (mut all, mut pending) = (Vec::new(), vec![(Vec::new(), root)]);
        while let Some((path, command)) = pending.pop() {
            for below in command.get_subcommands() {
                pending.push(([&path[..], &[below.get_name()]].concat(), below));
            }
            all.push((path, command));
        }
        all
    }

    #[test]
    fn each_spelling_means_the_same() {
        for (line, same) in [
            ("status --cluster demo", "status demo"),
            ("members --cluster raft/demo", "member health demo"),
            ("health demo", "member health demo"),
            (
                "replace a --cluster demo",
                "member replace --cluster demo a",
            ),
            ("transfer a", "member transfer a"),
            ("scores --cluster demo", "ledger scores demo"),
            ("ledger why a --cluster demo", "ledger why demo a"),
            (
                "snapshot save x.db --cluster demo",
                "snapshot save demo x.db",
            ),
            ("backup list --cluster demo", "backup list demo"),
            ("backup wait --cluster demo", "backup wait demo"),
            (
                "backup choose --cluster demo --history 0001-00000000000000aa",
                "backup choose demo --history 0001-00000000000000aa",
            ),
            (
                "snapshot status x.db --cluster demo -n shop",
                "snapshot status x.db",
            ),
            ("usage /a/ --cluster demo", "usage demo --prefix /a/"),
            ("rewind /a/ --rev 5", "rewind --prefix /a/ --revision 5"),
            (
                "history /a/ --rev 5",
                "history --prefix /a/ --from-revision 5",
            ),
            (
                "restore --cluster demo --rev 5",
                "restore demo --revision 5",
            ),
            ("get k --revision 5", "get k --rev 5"),
            ("compact --revision 5", "compact 5"),
            ("--keepalive-time 2s --debug get k", "get k"),
            ("--dial-timeout=2s snapshot save x.db", "snapshot save x.db"),
        ] {
            assert_eq!(meaning(line), meaning(same));
        }
        assert!(meaning("member health").contains("Cluster(Members"));
    }

    #[test]
    fn an_error_names_the_wrong_argument_or_the_right_command() {
        for (line, expected) in [
            ("--endpoints a --bogus get k", "argument '--bogus'"),
            ("--endpoints a --bogus 1 get k", "argument '--bogus'"),
            ("--endpoints a lease list", "`etcdctl lease`"),
            ("--bogus --help", "unexpected argument '--bogus'"),
            ("undo", "`raftery rewind`"),
            ("delete k", "`raftery del`"),
            ("member delete a", "`raftery member remove`"),
            ("backup status", "`raftery backup list`"),
            ("ledger intervals", "--table intervals`"),
            ("snapshot save --cluster demo", "<NAME|FILE>"),
            ("status a --cluster b", "'--cluster <NAME>': it conflicts"),
            ("backup list ./b --cluster a", "with the first argument"),
            ("compact 5 --rev 6", "'--revision <N>': it conflicts"),
            ("history /a/ --since 5", "such as 2h"),
            ("status --cluster a --cluster b", "this flag once"),
            ("backup verify --cluster demo", "`raftery status NAME`"),
            (
                "backup delete ./b --all --yes --cluster demo",
                "`raftery backup delete URL --history HISTORY`",
            ),
            (
                "backup delete -n shop --cluster demo",
                "`raftery status demo`",
            ),
            ("backup delete ./b --all -n shop", "--cluster"),
            ("restart -A --cluster demo", "cannot be used with"),
            ("ledger scores --mongodb-ca-file a", "'--mongodb-ca-file'"),
        ] {
            let error = parse(line.split(' ')).unwrap_err().to_string();
            assert!(error.contains(expected), "{line}: {error}");
        }
    }

    #[test]
    fn ignored_and_insecure_flags_cause_a_warning() {
        for (line, expected) in [
            ("get k --dial-timeout 1s", ""),
            ("backup run ./b --base-interval 10m", ""),
            (
                "backup run ./b --base-interval 10M",
                "--base-interval means months",
            ),
            ("get k --cluster demo", ""),
            ("playground --cluster demo", "--cluster has no effect"),
            ("--cluster demo completion bash", "--cluster has no effect"),
            (
                "backup verify ./b --cluster demo",
                "--cluster has no effect",
            ),
            (
                "move --from a --to b --check --cluster demo",
                "--cluster has no effect",
            ),
            ("get k --insecure-skip-tls-verify=false", ""),
            (
                "--keepalive-time=2s get k",
                "--keepalive-time has no effect",
            ),
            ("ledger --insecure-skip-tls-verify scores", "not verified"),
        ] {
            let warnings = parse(line.split(' ')).expect(line).1.concat();
            assert!(warnings.contains(expected), "{line}: {warnings}");
            assert_eq!(warnings.is_empty(), expected.is_empty(), "{line}");
        }
    }

    #[test]
    fn the_help_fits_into_80_columns() {
        let mut root = Cli::command_as("raftery");
        let help = root.clone().render_long_help().to_string();
        assert!(help.lines().count() <= 60, "{help}");
        root.build();
        for (path, command) in all_commands(&root) {
            let help = command.clone().render_long_help().to_string();
            let wrapped = help::wrap(&help, 80);
            let joined = wrapped.replace(" \\\n    --", " --");
            assert!(help.split_whitespace().eq(joined.split_whitespace()));
            for line in wrapped.lines() {
                assert!(line.chars().count() <= 80, "{path:?}: {line}");
            }
        }
    }

    #[test]
    fn kubectl_gets_commands_flags_and_values() {
        for (line, expected) in [
            ("ledger sc", "scores\n"),
            ("mem", "member\n"),
            ("-n shop status --clu", "--cluster\n"),
            ("status -o j", "json\n"),
            ("import ", ""),
        ] {
            let words = Vec::from_iter(line.split(' ').map(str::to_owned));
            assert_eq!(
                complete::candidates(Cli::command_as("raftery"), &words),
                expected
            );
        }
    }

    #[test]
    fn bash_completes_the_flags_of_members() {
        let script = String::from_utf8(Cli::completion(Shell::Bash)).unwrap();
        assert!(script.contains("raftery,members)"));
    }

    #[test]
    fn every_example_is_a_valid_command() {
        let root = Cli::command_as("raftery");
        root.clone().debug_assert();
        let commands = all_commands(&root).into_iter().map(|(_, command)| command);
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
            let words = words.take_while(|word| !["<", ">", "|"].contains(word));
            parse(words).expect(line);
        }
    }

    #[test]
    fn the_help_follows_the_name_of_the_executable() {
        for (path, typed) in [
            ("/bin/kubectl-raftery", "kubectl raftery"),
            ("./raftery", "raftery"),
        ] {
            let command = Cli::command_as(program_name(path.as_ref()));
            let parsed = command.try_get_matches_from([path, "member", "replace", "--help"]);
            let help = parsed.unwrap_err().to_string();
            assert!(
                help.contains(&format!("Usage: {typed} member replace")),
                "{help}"
            );
            assert!(
                help.contains(&format!("  {typed} member replace demo-1")),
                "{help}"
            );
        }
    }

    #[test]
    fn the_help_lists_each_command_once() {
        let help = Cli::command_as("raftery").render_help().to_string();
        for command in Cli::command().get_subcommands() {
            let entry = format!("\n  {} ", command.get_name());
            let expected = usize::from(!command.is_hide_set());
            assert_eq!(help.matches(&entry).count(), expected, "{entry} in {help}");
        }
    }

    #[test]
    fn all_commands_have_the_same_common_flags() {
        let mut root = Cli::command_as("raftery");
        root.build();
        let mut pending = vec![("raftery".to_owned(), &root)];
        while let Some((path, command)) = pending.pop() {
            let below = command.get_subcommands();
            pending.extend(below.map(|it| (format!("{path} {}", it.get_name()), it)));
            let spellings = Vec::from_iter(command.get_arguments().map(|arg| {
                let longs = arg.get_long_and_visible_aliases().into_iter().flatten();
                let shorts = arg.get_short_and_visible_aliases().into_iter().flatten();
                let longs = longs.map(|it| format!("--{it}"));
                Vec::from_iter(longs.chain(shorts.map(|it| format!("-{it}"))))
            }));
            let flag = |name: &str| {
                spellings
                    .iter()
                    .position(|all| all.iter().any(|it| it == name))
            };
            let formats = match path.as_str() {
                // -o is a file in the first command, and only the default of --format in the second.
                "raftery backup restore" | "raftery ledger export" => "--format -w --write-out",
                _ => "--format -w --write-out -o --output",
            };
            assert_eq!(
                flag("--kubeconfig").is_some(),
                flag("--cluster").is_some(),
                "{path}"
            );
            let is_help = path.contains(" help");
            let is_group = command.has_subcommands();
            assert!(flag("--cluster").is_some() || is_group || is_help, "{path}");
            for names in [
                "--endpoint --endpoints",
                "--yes -y",
                "--rev --revision",
                formats,
            ] {
                let flags = Vec::from_iter(names.split(' ').map(flag));
                assert!(flags.iter().all(|it| *it == flags[0]), "{path}: {names}");
            }
            assert!(
                flag("--json").is_none() || flag("--format").is_some(),
                "{path}"
            );
            for arg in command.get_arguments() {
                let help = arg.get_help().map(ToString::to_string).unwrap_or_default();
                let shows_default =
                    !arg.get_default_values().is_empty() && !arg.is_hide_default_value_set();
                assert!(
                    !(shows_default && help.contains("[default")),
                    "{path} {arg} shows two defaults"
                );
            }
        }
    }

    #[test]
    fn ledger_export_takes_its_format_from_either_flag() {
        for (flags, expected) in [
            ("-o csv", Some(Format::Csv)),
            ("-w parquet", Some(Format::Parquet)),
            ("-o json", Some(Format::Jsonl)),
            ("-o json --format csv", Some(Format::Csv)),
            ("-o table", None),
            ("--from 1", None),
        ] {
            let line = format!("raftery ledger export {flags}");
            let format = Cli::try_parse_from(line.split(' '))
                .ok()
                .map(|it| match it.command {
                    Command::Ledger(LedgerArgs {
                        command: LedgerCommand::Export(LedgerExportArgs { format, .. }),
                        ..
                    }) => format,
                    other => panic!("{other:?}"),
                });
            assert_eq!(format, expected, "{line}");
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
