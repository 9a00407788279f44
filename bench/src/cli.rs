//! Command line.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Parser, Subcommand};

use crate::case::{Case, Sizes};
use crate::cluster::System;
use crate::mix::Mix;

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
measurements take about an hour. Each finished trial is saved, and the same command resumes
as long as the binaries are the same.")]
    Publish(PublishArgs),
    /// Measure single cases, with etcd and the physical limit in the same run
    #[command(after_help = "\
Examples:
  raftery-bench measure --case paced,leader-killed --baseline old/raftery-node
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
    /// Serve puts and gets without doing anything; the case `saturated` uses this
    #[command(hide = true)]
    Floor { address: SocketAddr },
    /// Run all workloads briefly on a build that records a profile; hack/optimized-node.sh uses this
    #[command(hide = true)]
    Train(ProgramPaths),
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
    /// Path of raftery [default: $RAFTERY_BIN_DIR/raftery]
    #[arg(long, value_name = "PATH", env = "RAFTERY_BENCH_CLI")]
    pub(crate) raftery: Option<PathBuf>,
    /// Path of the program in bench/load [default: $RAFTERY_BIN_DIR/raftery-load]
    #[arg(long, value_name = "PATH")]
    pub(crate) go_load: Option<PathBuf>,
    /// Path of etcd. Use a standalone binary: a program that bundles etcd with other tools needs
    /// more memory [default: $RAFTERY_TOOLS/etcd-alone, which hack/bench.sh builds]
    #[arg(long, value_name = "PATH")]
    pub(crate) etcd: Option<PathBuf>,
    /// Directory in which data directories are created; must be on a disk, not in memory [default:
    /// the directory for temporary files]
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: Option<PathBuf>,
}

#[derive(Args, Debug)]
pub(crate) struct MeasureArgs {
    #[command(flatten)]
    pub(crate) paths: ProgramPaths,
    /// Path of another raftery-node, such as a release, that is also measured. Its restores use the
    /// raftery in the same directory, if there is one
    #[arg(long, value_name = "PATH")]
    pub(crate) baseline: Option<PathBuf>,
    /// Leave etcd out
    #[arg(long)]
    pub(crate) without_etcd: bool,
    /// Cases to run. Those with a fault need FUSE, and backup-restore needs root and cgroup v1
    #[arg(long, value_delimiter = ',', required = true)]
    pub(crate) case: Vec<Case>,
    /// Number of rounds [default: 3; 1 for backup-restore and million-keys]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=100))]
    pub(crate) rounds: Option<u32>,
    #[command(flatten)]
    pub(crate) sizes: Sizes,
}

#[derive(Args, Debug)]
pub(crate) struct NodesArgs {
    #[command(flatten)]
    pub(crate) paths: ProgramPaths,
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

    #[test]
    fn the_definition_is_sound() {
        Cli::command().debug_assert();
    }

    #[test]
    fn a_length_of_time_is_a_sensible_number() {
        assert_eq!(parse_seconds("0.5"), Ok(Duration::from_millis(500)));
        for bad in ["", "x", "-1", "0", "NaN", "inf", "1e9"] {
            assert!(parse_seconds(bad).is_err(), "{bad}");
        }
    }
}
