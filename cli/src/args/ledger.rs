//! The commands that read the ledger.

use std::path::PathBuf;

use clap::builder::{ArgPredicate, PossibleValuesParser, TypedValueParser};
use clap::{Arg, Args, Subcommand, ValueEnum};
use jiff::Timestamp;

use super::history::since;
use super::kube::KubeArgs;
use super::mongodb::{MongodbArgs, with_uri_variable};
use super::node::NodeArgs;
use super::values::{self, Output};

pub(super) const EXAMPLES: &str = "\
Examples:
  raftery ledger scores                     shows the scores of all members
  raftery ledger tail -f                    follows new verdicts
  raftery ledger why node-2                 explains the score of node-2
  raftery ledger scores demo -n shop        connects to the RaftCluster demo";

#[derive(Debug, Args)]
pub(crate) struct LedgerArgs {
    #[command(flatten)]
    pub(crate) node: NodeArgs,

    /// The output format.
    #[arg(short, long, visible_short_alias = 'w', visible_aliases = ["format", "write-out"], global = true, value_enum, default_value = "table")]
    pub(crate) output: Output,

    #[command(subcommand)]
    pub(crate) command: LedgerCommand,
}

#[derive(Debug, Subcommand)]
pub(crate) enum LedgerCommand {
    /// Shows the latest verdicts, and with -f also follows new ones.
    #[command(after_help = "\
Examples:
  raftery ledger tail                  shows the verdicts of the last ten windows
  raftery ledger tail -n 1 -o json     shows the last window with all measurements
  raftery ledger tail -f               runs until you press Ctrl-C
  raftery ledger tail --member node-2 --since 10m
  raftery ledger tail --since 3d --until 2d --mongodb-uri-file uri")]
    #[command(mut_arg("namespace", |arg| arg.short(None)))]
    Tail {
        #[command(flatten)]
        target: LedgerTarget,
        #[command(flatten)]
        args: LedgerTailArgs,
        #[command(flatten)]
        archive: MongodbArgs,
    },
    /// Shows the slowness, score and last verdict of each member.
    ///
    /// The slowness shows whether a member is currently slow, from 1 (not slow) to 100. The score
    /// is the sum of the member's points, from -1000 to 1000, in which older points have less
    /// weight. In JSON and YAML, the slowness is the field `fast`, and the score is the field
    /// `slow`.
    #[command(after_help = "\
Examples:
  raftery ledger scores
  raftery ledger scores -o json
  raftery ledger scores --endpoint https://node-1:2379 --cacert ca.crt --cert tls.crt --key tls.key")]
    Scores(LedgerTarget),
    /// Shows the verdicts behind a member's score, and the current weight of each.
    ///
    /// Points lose half of their weight in each half-life, which is a cluster setting. Identical
    /// verdicts in consecutive windows are shown on one line. For a former member, the command
    /// shows the last score that it had.
    #[command(after_help = "\
Examples:
  raftery ledger why node-2
  raftery ledger why 8e9e05c52164694d --limit 100
  raftery ledger why node-2 --until 2d --mongodb-uri-file uri")]
    #[command(allow_missing_positional = true)]
    Why(LedgerWhyArgs),
    /// Compares the ledger with its export in MongoDB, and exits with 1 if they differ.
    ///
    /// The command checks that the hash of each retained batch matches the previous batch, that
    /// MongoDB has all documents of each exported batch unchanged, and that MongoDB has no other
    /// documents of this cluster in the same range. Recorded gaps and expired documents are shown,
    /// but do not count as differences.
    #[command(after_help = "\
Examples:
  raftery ledger verify --mongodb-uri-file uri
  raftery ledger verify --mongodb-uri-file uri -o json | jq .differences

The file contains only the connection string, as for the member's --ledger-mongodb-uri-file:
  mongodb://reader:PASSWORD@mongodb:27017/raftery?tls=true

A MongoDB that the operator manages needs ca.crt and client.pem from the Secret CLUSTER-mongodb-tls:
  raftery ledger verify --mongodb-uri-file uri --mongodb-ca-file ca.crt --mongodb-cert-key-file client.pem")]
    #[command(mut_arg("mongodb_uri_file", |arg| with_uri_variable(arg).required(true)))]
    Verify {
        #[command(flatten)]
        target: LedgerTarget,
        #[command(flatten)]
        archive: MongodbArgs,
    },
    /// Exports the retained batches as a table with the same fields as the documents in MongoDB.
    #[command(after_help = "\
Examples:
  raftery ledger export --format jsonl | jq 'select(.points < 0)'
  raftery ledger export --format csv --table intervals --file intervals.csv
  raftery ledger export --format parquet --file rewards.parquet")]
    #[command(arg = export_output())]
    Export(LedgerExportArgs),
}

#[derive(Debug, Args)]
pub(crate) struct LedgerTailArgs {
    /// The number of past scoring windows to show. With --since, the default is 100000.
    #[arg(
        short = 'n', long, value_name = "WINDOWS", default_value_t = 10, value_parser = window_count,
        default_value_if("since", ArgPredicate::IsPresent, "100000")
    )]
    pub(crate) batches: usize,
    /// Keep running, and show each new window.
    #[arg(short, long)]
    pub(crate) follow: bool,
    /// Show only the verdicts on this member, as NAME, pod/NAME or ID. A name also selects the former
    /// members that had it.
    #[arg(long, value_parser = values::pod_name)]
    pub(crate) member: Option<String>,
    /// Show only the windows within this duration, such as 2h, or since a time, such as '2027-01-05
    /// 10:00 UTC'.
    #[arg(long, value_name = "DURATION|TIME", value_parser = since)]
    pub(crate) since: Option<Timestamp>,
    /// Show only the windows up to this long ago, or up to this time.
    #[arg(long, value_name = "DURATION|TIME", value_parser = since, conflicts_with = "follow")]
    pub(crate) until: Option<Timestamp>,
}

#[derive(Debug, Args)]
pub(crate) struct LedgerWhyArgs {
    #[command(flatten)]
    target: LedgerTarget,
    /// The current or former member, as NAME, pod/NAME or ID.
    #[arg(value_parser = values::pod_name)]
    pub(crate) member: String,
    /// The maximum number of verdict lines to show, newest first.
    #[arg(long, value_name = "LINES", default_value_t = 20)]
    pub(crate) limit: usize,
    /// Explain the score that the member had this long ago, such as 2h, or at a time, such as
    /// '2027-01-05 10:00 UTC'.
    #[arg(long, value_name = "DURATION|TIME", value_parser = since)]
    pub(crate) until: Option<Timestamp>,
    #[command(flatten)]
    pub(crate) archive: MongodbArgs,
}

#[derive(Debug, Args)]
pub(crate) struct LedgerExportArgs {
    #[command(flatten)]
    target: LedgerTarget,
    /// The file format.
    #[arg(
        long, short = 'w', visible_alias = "write-out", value_enum, required = false,
        required_unless_present = "output",
        required_if_eq_any = [("output", "table"), ("output", "yaml")],
        default_value_ifs = [
            ("output", "jsonl", "jsonl"), ("output", "json", "jsonl"), ("output", "csv", "csv"),
            ("output", "parquet", "parquet"),
        ]
    )]
    pub(crate) format: Format,
    /// The table to export.
    #[arg(long, value_enum, default_value = "rewards")]
    pub(crate) table: Table,
    /// The Raft index of the first batch to export [default: the oldest batch].
    #[arg(
        long,
        value_name = "INDEX",
        default_value_t = 0,
        hide_default_value = true
    )]
    pub(crate) from: u64,
    /// The file to write [default: standard output].
    #[arg(long, value_name = "FILE")]
    pub(crate) file: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub(crate) struct LedgerTarget {
    /// The RaftCluster, as NAME or raftcluster/NAME, or an endpoint, as HOST:PORT. Without this
    /// argument, the command uses --endpoint. With --namespace, it uses the only RaftCluster in
    /// that namespace instead.
    #[arg(value_name = "NAME", value_parser = values::cluster_name)]
    pub(crate) cluster: Option<String>,
    #[command(flatten)]
    pub(crate) kube: KubeArgs,
}

impl LedgerCommand {
    pub(crate) fn target(&self) -> &LedgerTarget {
        match self {
            Self::Tail { target, .. }
            | Self::Scores(target)
            | Self::Why(LedgerWhyArgs { target, .. })
            | Self::Verify { target, .. }
            | Self::Export(LedgerExportArgs { target, .. }) => target,
        }
    }
}

/// Takes the place of the global `--output` in `export`, where its text only selects the default of `--format`.
fn export_output() -> Arg {
    let formats = PossibleValuesParser::new(["jsonl", "csv", "parquet", "json", "table", "yaml"]);
    Arg::new("output")
        .short('o')
        .long("output")
        .value_name("OUTPUT")
        .value_parser(formats.map(|_| Output::Table))
        .help("The file format if --format is not set. json means jsonl; table and yaml require --format")
}

fn window_count(text: &str) -> Result<usize, &'static str> {
    text.parse()
        .map_err(|_| "it must be a number of windows. For a namespace, write --namespace")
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

/// The table to export.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Table {
    /// The verdicts: rewards and penalties.
    Rewards,
    /// The measurements of each member in each window.
    Intervals,
}
