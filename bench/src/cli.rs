//! Command line.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Parser, Subcommand, ValueEnum};

use crate::case::{Case, Sizes};
use crate::case_choice::CaseChoice;
use crate::cluster::System;
use crate::contender::Contender;
use crate::cost_case::CostCase;
use crate::go_workload::GoWorkload;
use crate::mix::Mix;
use crate::workload::Workload;

/// Benchmarks Raftery and etcd on this machine.
///
/// The program starts and stops all servers itself. They listen on ports of 127.0.0.1, and their
/// data directories are removed afterwards. `make bench` builds the required programs and runs
/// `publish`.
#[derive(Parser, Debug)]
#[command(version, max_term_width = 100)]
pub struct Cli {
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Subcommand, Debug)]
pub(crate) enum Command {
    /// Measure all published cases in one run, and generate the pages and the README's figures
    #[command(after_help = "\
Run this through `make bench`, as root on a quiet machine with FUSE, loop devices and cgroup v1. The
measurements are planned for 50 minutes. Each finished trial is saved, and the same command resumes
as long as the binaries are the same.")]
    Publish(PublishArgs),
    /// Measure single cases, with etcd and the physical limit in the same run
    #[command(after_help = "\
Examples:
  raftery-bench measure --case paced,nodes --baseline old/raftery-node
  raftery-bench measure --case backup-restore --megabytes 1000")]
    Measure(MeasureArgs),
    /// Replay the recorded load of kube-apiserver for a Kubernetes cluster of N nodes
    #[command(after_help = "\
Examples:
  raftery-bench nodes --nodes 5000                           one minute, both systems
  raftery-bench nodes --search --mix leases --nodes 20000    the largest sustained count
  raftery-bench nodes --nodes 5000 --seconds 720 --store     a result for the pages

Five API servers watch with previous values, over mutual TLS. Each node has a Lease, a Node and ten
Pods, and gets a new Pod with four Events every 100 s. The members share one core; the load generator
and a backup get the others. A load is sustained if no request fails, the p99 of writes is below
100 ms, and watches lose nothing and lag by less than 1 s. The exit code is 0 either way.")]
    Nodes(NodesArgs),
    /// Compare Raftery and etcd under the load of Go's client, with servers and load on separate cores
    #[command(after_help = "\
Examples:
  raftery-bench headline                                      everything, five rounds
  raftery-bench headline --parts plain --only put --rounds 1  one workload, one round
  raftery-bench headline --server-cores 24 --threads 8 --callers 4096   on 32 cores")]
    Headline(HeadlineArgs),
    /// Serve puts and gets without doing anything; `headline` uses this
    #[command(hide = true)]
    Floor { address: SocketAddr },
    /// Run all workloads briefly on a build that records a profile; hack/optimized-node.sh uses this
    #[command(hide = true)]
    Train(ProgramPaths),
    /// Measure the start of a single member, and its memory afterwards, with more and more keys
    Starts(StartsArgs),
    /// Compare both systems across zones, on volumes with a budget, and with more data than memory
    Cloud(MeasureArgs),
    /// Compare them in more workloads, with a leaner client that shares the cores with the servers
    #[command(after_help = "\
Examples:
  raftery-bench compare                           all workloads, three rounds: about 20 minutes
  raftery-bench compare --only put,txn --rounds 1 two workloads, one round
  raftery-bench compare --tls --only put,get      two workloads with mutual TLS
  raftery-bench compare --growth                  also scale keys, members and callers: about an hour
  raftery-bench compare --growth --quick          a short trial of everything, with little data")]
    Compare(CompareArgs),
    /// Run a workload against a running cluster and print the result as one line of JSON
    #[command(after_help = "\
Example:
  raftery-bench load --endpoints http://127.0.0.1:2379,http://127.0.0.1:3379 --workload put --fill
  raftery-bench load --endpoints http://127.0.0.1:2379 --workload get --pids \"$(pidof -s raftery-node)\"")]
    Load(LoadArgs),
    /// Keep a Raftery cluster of three under full load, and fail if it holds an election
    Steady(SteadyArgs),
    /// Measure the CPU time of puts and gets without authentication, with a certificate and with a token
    LoginCost(LoginCostArgs),
    /// Compare the CPU time of puts and gets with another build, whose cluster runs at the same time
    BuildCost(BuildCostArgs),
    /// Measure the CPU time of every gRPC method at two sizes, and fail if it grows without a reason
    Costs(CostsArgs),
    /// Measure the recovery point and the memory of a backup into a directory, and its cost in throughput
    #[command(after_help = "\
The load runs with --keys and with ten times as many. Values are random, so compression saves
nothing. Set RAFTERY_BACKUP_KEY_FILE to measure an encrypted backup.")]
    Backup(BackupArgs),
    /// Append twelve hours of made-up verdicts to the logs of a new cluster that is stopped; `hack/bench.sh console` uses this
    FillLedger {
        /// The data directories of all members
        #[arg(value_name = "DIR", required = true)]
        data_dirs: Vec<PathBuf>,
    },
    /// Inject faults into members of Raftery and etcd clusters under constant load
    #[command(after_help = "\
Examples:
  raftery-bench faults --case leader-killed --times 3   time until puts succeed again, all systems
  raftery-bench faults --systems raftery --case jitter --minutes 1
  raftery-bench faults --case greedy-large --rounds 1   quiet clients beside a greedy writer
  raftery-bench faults --case bad-member --rounds 1     Go's client while one member stays bad
  raftery-bench faults --times 100                           all cases: many hours

Traffic between members passes through proxies, and data directories are on a FUSE file system, so
/dev/fuse and the permission to mount are required. Each case starts a new cluster of each system.
Before each fault, all members must answer and agree on a leader; then the cluster runs undisturbed
for a while (--settle). Clients are spread evenly over the members. After a failed or timed-out put,
a client doesn't retry it but connects to the next member at once. The cases with a greedy writer
or a wide network measure quiet clients instead: they use etcd's Go client and stay with their
members. In the cases of bad-member, Go's client knows all members, Raftery runs with
--shed-clients=hold, and each run has a new cluster, under a load that no option changes. The exit
code is 1 if an acknowledged put was lost, a read was stale, or a case couldn't be measured.")]
    Faults(FaultsArgs),
    /// Write benchmarks.md, faults.md, their plots and the README's figures from the stored run; measures nothing
    Report {
        /// Directory that holds benchmarks/run.json and benchmarks/nodes.json, two levels below the README
        #[arg(value_name = "DIR", default_value = "docs/reference")]
        directory: PathBuf,
    },
}

/// Paths of the measured programs and of their data.
#[derive(Args, Debug, Clone)]
pub(crate) struct ProgramPaths {
    /// Path of raftery-node [default: $RAFTERY_BIN_DIR/raftery-node]
    #[arg(long, value_name = "PATH", env = "RAFTERY_BENCH_NODE")]
    pub(crate) raftery_node: Option<PathBuf>,
    /// Path of etcd. Use a standalone binary: a program that bundles etcd with other tools needs
    /// more memory [default: $RAFTERY_TOOLS/etcd-alone, which hack/bench.sh builds]
    #[arg(long, value_name = "PATH")]
    pub(crate) etcd: Option<PathBuf>,
    /// Directory in which data directories are created; must be on a disk, not in memory [default:
    /// the directory for temporary files]
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: Option<PathBuf>,
}

/// Amount of data and number of connections.
#[derive(Args, Debug, Clone, Copy)]
pub(crate) struct LoadSize {
    /// Number of keys written before the measurement
    #[arg(long, value_name = "N", default_value_t = 100_000, value_parser = clap::value_parser!(u32).range(1..=100_000_000))]
    pub(crate) keys: u32,
    /// Size of each value in bytes
    #[arg(long, value_name = "N", default_value_t = 256, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub(crate) value_bytes: u32,
    /// Number of HTTP/2 connections, spread evenly over the members
    #[arg(long, value_name = "N", default_value_t = 16, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub(crate) connections: u32,
    /// Warm-up time before each measurement, in seconds
    #[arg(long, value_name = "SECONDS", default_value = "2", value_parser = parse_seconds)]
    pub(crate) warm_up: Duration,
}

/// A part of `headline`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum HeadlinePart {
    /// All workloads without TLS
    Plain,
    /// Puts and gets with mutual TLS
    Tls,
    /// Puts and gets on servers that do nothing
    Floor,
    /// The steps of a put that only one thread can work on
    Steps,
    /// A minute of an idle cluster
    Idle,
}

#[derive(Args, Debug)]
pub(crate) struct HeadlineArgs {
    #[command(flatten)]
    pub(crate) paths: ProgramPaths,
    /// Path of the program in bench/load [default: $RAFTERY_BIN_DIR/raftery-load]
    #[arg(long, value_name = "PATH")]
    pub(crate) go_load: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) size: LoadSize,
    /// Measured time of each workload in each round, in seconds
    #[arg(long, default_value = "5", value_parser = parse_seconds)]
    pub(crate) seconds: Duration,
    /// Number of rounds; both systems start with empty data directories in each
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=100))]
    pub(crate) rounds: u32,
    /// Measure only these parts
    #[arg(long, value_name = "PARTS", value_delimiter = ',')]
    pub(crate) parts: Vec<HeadlinePart>,
    /// Run only these workloads
    #[arg(long, value_name = "WORKLOADS", value_delimiter = ',')]
    pub(crate) only: Vec<GoWorkload>,
    /// Number of cores for all servers together; the load gets the others
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) server_cores: u32,
    /// Number of threads for the tasks of each Raftery member [default: its own choice; 4 for `steps`]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=255))]
    pub(crate) threads: Option<u32>,
    /// Number of concurrent callers of `put` and `get`
    #[arg(long, value_name = "N", default_value_t = 256, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub(crate) callers: u32,
    /// Requests a second of `kubernetes`, which runs once with each
    #[arg(long, value_name = "N,...", value_delimiter = ',', default_value = "300,1000", value_parser = clap::value_parser!(u32).range(10..=1_000_000))]
    pub(crate) rates: Vec<u32>,
    /// Path of the raftery-node of `make run`, whose puts and gets are also measured
    #[arg(long, value_name = "PATH")]
    pub(crate) playground_node: Option<PathBuf>,
    /// Store the results in DIR/measurements
    #[arg(long, value_name = "DIR", conflicts_with_all = ["parts", "only", "threads", "callers"])]
    pub(crate) write_docs: Option<PathBuf>,
    /// Commit and kind of the measured build, which is stored with the results
    #[arg(long, value_name = "TEXT")]
    pub(crate) commit: Option<String>,
}

#[derive(Args, Debug)]
pub(crate) struct MeasureArgs {
    #[command(flatten)]
    pub(crate) paths: ProgramPaths,
    /// Path of raftery [default: $RAFTERY_BIN_DIR/raftery]
    #[arg(long, value_name = "PATH", env = "RAFTERY_BENCH_CLI")]
    pub(crate) raftery: Option<PathBuf>,
    /// Path of another raftery-node, such as a release, that is also measured. Its restores use the
    /// raftery in the same directory, if there is one
    #[arg(long, value_name = "PATH")]
    pub(crate) baseline: Option<PathBuf>,
    /// Leave etcd out
    #[arg(long)]
    pub(crate) without_etcd: bool,
    /// Cases to run. Those that need root also need cgroup v1 [default of `cloud`: near-zones to large-values]
    #[arg(long, value_delimiter = ',')]
    pub(crate) case: Vec<Case>,
    /// Number of rounds [default: 3; 1 for backup-restore and million-keys; 5 in `cloud`]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=100))]
    pub(crate) rounds: Option<u32>,
    #[command(flatten)]
    pub(crate) sizes: Sizes,
    /// Replace the trials of these published cases in DIR/benchmarks/run.json. The pages then name their commit
    #[arg(long, value_name = "DIR", num_args = 0..=1, default_missing_value = "docs/reference", requires = "commit", conflicts_with_all = ["baseline", "without_etcd", "rounds"])]
    pub(crate) store: Option<PathBuf>,
    /// Store the results in DIR/measurements
    #[arg(long, value_name = "DIR")]
    pub(crate) write_docs: Option<PathBuf>,
    /// Commit and kind of the measured build, which is stored with the results
    #[arg(long, value_name = "TEXT")]
    pub(crate) commit: Option<String>,
}

#[derive(Args, Debug)]
pub(crate) struct NodesArgs {
    #[command(flatten)]
    pub(crate) paths: ProgramPaths,
    /// Path of raftery, which runs the backup [default: $RAFTERY_BIN_DIR/raftery]
    #[arg(long, value_name = "PATH", env = "RAFTERY_BENCH_CLI")]
    pub(crate) raftery: Option<PathBuf>,
    /// Path of the program in bench/load [default: $RAFTERY_BIN_DIR/raftery-load]
    #[arg(long, value_name = "PATH")]
    pub(crate) go_load: Option<PathBuf>,
    /// Numbers of Kubernetes nodes, one for each run. A search begins with the first
    #[arg(long, value_name = "N,...", value_delimiter = ',', default_value = "5000", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub(crate) nodes: Vec<u32>,
    /// The objects that are written
    #[arg(long, value_enum, default_value = "full")]
    pub(crate) mix: Mix,
    /// Measured time of each run. From 120 s on, a run includes a list of all Pods
    #[arg(long, default_value = "60", value_parser = parse_seconds)]
    pub(crate) seconds: Duration,
    /// Interval between compactions. The first interval only notes a revision [default: 300; in a
    /// search, 5/12 of --seconds]
    #[arg(long, value_name = "SECONDS", value_parser = parse_seconds)]
    pub(crate) compact_every: Option<Duration>,
    /// Number of members
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u8).range(3..=9))]
    pub(crate) members: u8,
    /// Measure only these systems
    #[arg(
        long,
        value_name = "SYSTEMS",
        value_delimiter = ',',
        value_enum,
        default_value = "raftery,etcd"
    )]
    pub(crate) systems: Vec<System>,
    /// Find the largest sustained number of nodes, to within a quarter. A run ends once it has failed
    #[arg(long, conflicts_with = "faults")]
    pub(crate) search: bool,
    /// Kill the leader and restart it, and later replace a member. Clients repeat failed requests
    #[arg(long)]
    pub(crate) faults: bool,
    /// Run no backup
    #[arg(long, conflicts_with = "store")]
    pub(crate) without_backup: bool,
    /// Add each result to DIR/benchmarks/nodes.json, replacing one with the same parameters and all
    /// from other processors
    #[arg(long, value_name = "DIR", num_args = 0..=1, default_missing_value = "docs/reference", requires = "commit")]
    pub(crate) store: Option<PathBuf>,
    /// Commit and kind of the measured build, which is stored with the results
    #[arg(long, value_name = "TEXT")]
    pub(crate) commit: Option<String>,
}

#[derive(Args, Debug)]
pub(crate) struct PublishArgs {
    #[command(flatten)]
    pub(crate) paths: ProgramPaths,
    /// Path of raftery [default: $RAFTERY_BIN_DIR/raftery]
    #[arg(long, value_name = "PATH", env = "RAFTERY_BENCH_CLI")]
    pub(crate) raftery: Option<PathBuf>,
    /// The commit from which the binaries were built
    #[arg(long, value_name = "HASH", required_unless_present = "rehearse")]
    pub(crate) commit: Option<String>,
    /// Run one round with tiny sizes and times, and write into this directory. A rehearsal accepts any
    /// build, uncommitted changes and a busy machine
    #[arg(long, value_name = "DIR")]
    pub(crate) rehearse: Option<PathBuf>,
    /// Discard the saved trials of these cases, for example after a change to their code
    #[arg(
        long,
        value_name = "CASES",
        value_delimiter = ',',
        hide_possible_values = true
    )]
    pub(crate) again: Vec<Case>,
    /// The machine is busy if other processes use more than this share of one core [default: 5]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=20))]
    pub(crate) foreign_percent_max: Option<u8>,
    /// The machine is busy if its steal time exceeds this during a trial, or a quarter of this before a
    /// case. The page states the highest value [default: 20]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=50))]
    pub(crate) steal_percent_max: Option<u8>,
    /// Stop if the machine stays busy for this long
    #[arg(long, value_name = "SECONDS", default_value = "120", value_parser = parse_seconds)]
    pub(crate) quiet_timeout: Duration,
}

#[derive(Args, Debug)]
pub(crate) struct StartsArgs {
    #[command(flatten)]
    pub(crate) paths: ProgramPaths,
    /// Path of another raftery-node, such as a release, that is also measured
    #[arg(long, value_name = "PATH")]
    pub(crate) baseline: Option<PathBuf>,
    /// Numbers of keys
    #[arg(long, value_name = "N,...", value_delimiter = ',', default_value = "500000,5000000", value_parser = clap::value_parser!(u64).range(1..=50_000_000))]
    pub(crate) keys: Vec<u64>,
    /// Number of starts with each
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    pub(crate) rounds: u32,
}

#[derive(Args, Debug)]
pub(crate) struct CompareArgs {
    #[command(flatten)]
    pub(crate) paths: ProgramPaths,
    #[command(flatten)]
    pub(crate) size: LoadSize,
    /// Measured time of each workload in each round, in seconds
    #[arg(long, default_value = "8", value_parser = parse_seconds)]
    pub(crate) seconds: Duration,
    /// Number of rounds; both systems start with empty data directories in each
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    pub(crate) rounds: u32,
    /// Run only these workloads
    #[arg(long, value_name = "WORKLOADS", value_delimiter = ',')]
    pub(crate) only: Vec<Workload>,
    /// Number of members of each cluster
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=9))]
    pub(crate) members: u32,
    /// Use mutual TLS on client and peer ports, with the same ECDSA P-256 certificates for both systems
    #[arg(long)]
    pub(crate) tls: bool,
    /// Also measure how the results change with the number of keys, members and callers
    #[arg(long)]
    pub(crate) growth: bool,
    /// One round of 2 s per workload with 10,000 keys: a smoke test, not for publishing
    #[arg(long)]
    pub(crate) quick: bool,
    /// Store the results in DIR/measurements
    #[arg(long, value_name = "DIR", requires = "growth", conflicts_with_all = ["only", "quick", "tls"])]
    pub(crate) write_docs: Option<PathBuf>,
    /// Replace the workloads of --only in DIR/measurements, and keep the other figures
    #[arg(long, value_name = "DIR", requires = "only", conflicts_with_all = ["write_docs", "growth", "quick", "tls"])]
    pub(crate) update_docs: Option<PathBuf>,
    /// Commit and kind of the measured build, which is stored with the results
    #[arg(long, value_name = "TEXT")]
    pub(crate) commit: Option<String>,
}

#[derive(Args, Debug)]
pub(crate) struct LoadArgs {
    /// Client URLs of the members
    #[arg(long, value_name = "URLS", value_delimiter = ',', required = true)]
    pub(crate) endpoints: Vec<String>,
    /// Operation that the callers repeat
    #[arg(long, value_enum)]
    pub(crate) workload: Workload,
    /// Number of concurrent callers, each with one request at a time [default: 256; 1 for one-put]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub(crate) callers: Option<u32>,
    /// Measured time in seconds
    #[arg(long, default_value = "8", value_parser = parse_seconds)]
    pub(crate) seconds: Duration,
    #[command(flatten)]
    pub(crate) size: LoadSize,
    /// Write every key first; required by gets and txns on a new cluster
    #[arg(long)]
    pub(crate) fill: bool,
    /// Process IDs of the servers, whose CPU time is then reported
    #[arg(long, value_name = "IDS", value_delimiter = ',')]
    pub(crate) pids: Vec<u32>,
}

#[derive(Args, Debug)]
pub(crate) struct SteadyArgs {
    #[command(flatten)]
    pub(crate) paths: ProgramPaths,
    #[command(flatten)]
    pub(crate) size: LoadSize,
    /// Duration in minutes
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub(crate) minutes: u32,
    /// Operation that the callers repeat
    #[arg(long, value_enum, default_value = "put")]
    pub(crate) workload: Workload,
    /// Number of concurrent callers
    #[arg(long, value_name = "N", default_value_t = 256, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub(crate) callers: u32,
}

#[derive(Args, Debug)]
pub(crate) struct LoginCostArgs {
    #[command(flatten)]
    pub(crate) paths: ProgramPaths,
    /// Path of another raftery-node, such as a release, that is also measured without authentication
    #[arg(long, value_name = "PATH")]
    pub(crate) baseline: Option<PathBuf>,
    /// Measured time of each workload in each case and round, in seconds
    #[arg(long, default_value = "2", value_parser = parse_seconds)]
    pub(crate) seconds: Duration,
    /// Number of rounds; each case starts a new cluster of three in each
    #[arg(long, value_name = "N", default_value_t = 8, value_parser = clap::value_parser!(u32).range(1..=100))]
    pub(crate) rounds: u32,
}

#[derive(Args, Debug)]
pub(crate) struct CostsArgs {
    #[command(flatten)]
    pub(crate) paths: ProgramPaths,
    /// Path of the program in bench/load [default: $RAFTERY_BIN_DIR/raftery-load]
    #[arg(long, value_name = "PATH")]
    pub(crate) go_load: Option<PathBuf>,
    /// Cases to run, separated by commas
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "keys,tombstones,revisions,watchers,leases,roles,connections"
    )]
    pub(crate) case: Vec<CostCase>,
    /// The larger size, instead of each case's own; the smaller one is a tenth of it
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(10..=100_000_000))]
    pub(crate) size: Option<u32>,
}

#[derive(Args, Debug)]
pub(crate) struct BuildCostArgs {
    #[command(flatten)]
    pub(crate) paths: ProgramPaths,
    /// Path of the other raftery-node, such as a release
    #[arg(long, value_name = "PATH", required_unless_present = "quotas")]
    pub(crate) baseline: Option<PathBuf>,
    /// Spread the keys over 1,000 prefixes with quotas. The baseline has no quotas, and defaults to the same build
    #[arg(long)]
    pub(crate) quotas: bool,
    /// Measured time of each workload in each round, in seconds
    #[arg(long, default_value = "3", value_parser = parse_seconds)]
    pub(crate) seconds: Duration,
    /// Number of rounds; each starts two new clusters of three
    #[arg(long, value_name = "N", default_value_t = 12, value_parser = clap::value_parser!(u32).range(1..=100))]
    pub(crate) rounds: u32,
}

#[derive(Args, Debug)]
pub(crate) struct BackupArgs {
    #[command(flatten)]
    pub(crate) paths: ProgramPaths,
    /// Path of raftery [default: $RAFTERY_BIN_DIR/raftery]
    #[arg(long, value_name = "PATH")]
    pub(crate) raftery: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) size: LoadSize,
    /// Measure instead how long `raftery rewind` takes for 1,000 of the keys, from the cluster and from the backup
    #[arg(long)]
    pub(crate) rewind: bool,
    /// Puts per second while the recovery point and the memory are measured
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub(crate) rate: u32,
    /// Least duration of that load, in seconds; a second base is due after half of it
    #[arg(long, default_value = "60", value_parser = parse_seconds)]
    pub(crate) seconds: Duration,
    /// Number of rounds at full load; each starts one cluster with a backup and one without
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=100))]
    pub(crate) rounds: u32,
}

#[derive(Args, Debug)]
pub(crate) struct FaultsArgs {
    #[command(flatten)]
    pub(crate) paths: ProgramPaths,
    /// Path of slowfs, the file system that injects disk faults [default: $RAFTERY_BIN_DIR/slowfs]
    #[arg(long, value_name = "PATH")]
    pub(crate) slowfs: Option<PathBuf>,
    /// Path of the program in bench/load, for quiet clients and bad-member [default:
    /// $RAFTERY_BIN_DIR/raftery-load]
    #[arg(long, value_name = "PATH")]
    pub(crate) go_load: Option<PathBuf>,
    /// Run only these cases
    #[arg(long, value_name = "CASES", value_delimiter = ',', value_enum)]
    pub(crate) case: Vec<CaseChoice>,
    /// Measure only these systems
    #[arg(long, value_name = "SYSTEMS", value_delimiter = ',', value_enum)]
    pub(crate) systems: Vec<Contender>,
    /// Sizes of the clusters in the cases of bad-member
    #[arg(long, value_name = "N,...", value_delimiter = ',', default_value = "3,5", value_parser = clap::value_parser!(u8).range(3..=9))]
    pub(crate) members: Vec<u8>,
    /// Number of clusters that run at the same time in the cases of bad-member
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=72))]
    pub(crate) at_once: u8,
    /// Keep the members' logs, the ledger and all calls of the cases of bad-member in this directory
    #[arg(long, value_name = "DIR")]
    pub(crate) keep_logs: Option<PathBuf>,
    /// Repetitions in cases that measure the time until puts succeed again
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub(crate) times: u32,
    /// Repetitions in all other cases
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub(crate) rounds: u32,
    /// Duration in minutes of cases in which the leader should stay the same
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub(crate) minutes: u32,
    /// Measured time in cases that measure quiet clients, and before and under the fault of
    /// bad-member, in seconds
    #[arg(long, default_value = "30", value_parser = parse_seconds)]
    pub(crate) seconds: Duration,
    /// Seconds that a healthy cluster runs undisturbed before each fault [default: 15 for Raftery,
    /// whose timeouts adapt to measured latencies; 5 for etcd, except in bad-member]
    #[arg(long, value_name = "SECONDS", value_parser = parse_seconds)]
    pub(crate) settle: Option<Duration>,
    /// Puts per second, except in cases that measure throughput or quiet clients
    #[arg(long, value_name = "N", default_value_t = 500, value_parser = clap::value_parser!(u32).range(10..=2000))]
    pub(crate) rate: u32,
    /// Number of concurrent callers in cases that measure throughput, each with one put at a time
    #[arg(long, value_name = "N", default_value_t = 32, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub(crate) callers: u32,
    /// Size of each value in bytes
    #[arg(long, value_name = "N", default_value_t = 256, value_parser = clap::value_parser!(u32).range(8..=1_000_000))]
    pub(crate) value_bytes: u32,
    /// Store results and plots in DIR/measurements after each case; results of other cases
    /// are kept
    #[arg(long, value_name = "DIR")]
    pub(crate) write_docs: Option<PathBuf>,
    /// Commit and kind of the measured build, which is stored with the results
    #[arg(long, value_name = "TEXT")]
    pub(crate) commit: Option<String>,
}

/// Parses a number of seconds from 0.1 to one day.
fn parse_seconds(text: &str) -> Result<Duration, String> {
    let number: f64 = text
        .parse()
        .map_err(|_| "expected a number of seconds, such as 8 or 0.5".to_owned())?;
    if !(0.1..=86_400.0).contains(&number) {
        return Err("must be between 0.1 and 86400 seconds".to_owned());
    }
    Ok(Duration::from_secs_f64(number))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::fault_case::FaultCase;

    #[test]
    fn the_definition_is_sound() {
        Cli::command().debug_assert();
    }

    #[test]
    fn workloads_are_listed_with_commas() {
        let cli =
            Cli::try_parse_from(["raftery-bench", "compare", "--only", "put,serializable-get"]);
        let Command::Compare(compare) = cli.unwrap().command else {
            panic!("it was compare");
        };
        assert_eq!(compare.only, [Workload::Put, Workload::SerializableGet]);
        assert_eq!((compare.rounds, compare.members), (3, 3));
        assert_eq!(compare.seconds, Duration::from_secs(8));
    }

    #[test]
    fn the_page_wants_whole_runs() {
        let parse = |more: &[&str]| {
            Cli::try_parse_from(
                [&["raftery-bench", "compare", "--write-docs", "docs"], more].concat(),
            )
        };
        assert!(parse(&["--growth"]).is_ok());
        assert!(parse(&[]).is_err());
        assert!(parse(&["--growth", "--quick"]).is_err());
        assert!(parse(&["--growth", "--tls"]).is_err());
        assert!(parse(&["--growth", "--only", "put"]).is_err());
    }

    #[test]
    fn a_length_of_time_is_a_sensible_number() {
        assert_eq!(parse_seconds("0.5"), Ok(Duration::from_millis(500)));
        for bad in ["", "x", "-1", "0", "NaN", "inf", "1e9"] {
            assert!(parse_seconds(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn cases_and_systems_are_listed_with_commas() {
        let line = "raftery-bench faults --case leader-killed,leader-sync-50 --systems etcd-tuned";
        let cli = Cli::try_parse_from(line.split(' ')).unwrap();
        let Command::Faults(faults) = cli.command else {
            panic!("it was faults");
        };
        assert_eq!(
            CaseChoice::resolve(&faults.case),
            (
                vec![FaultCase::LeaderKilled, FaultCase::LeaderSync50],
                vec![]
            )
        );
        assert_eq!(faults.systems, [Contender::EtcdTuned]);
        assert_eq!((faults.times, faults.minutes, faults.settle), (20, 5, None));
    }

    #[test]
    fn load_needs_endpoints() {
        assert!(Cli::try_parse_from(["raftery-bench", "load", "--workload", "put"]).is_err());
    }
}
