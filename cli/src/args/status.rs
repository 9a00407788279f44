//! The options that only `raftery status` has.

use clap::{Args, ValueEnum};

#[derive(Debug, Args)]
pub(crate) struct StatusArgs {
    /// Show the status again every few seconds, until you press Ctrl-C.
    #[arg(long, conflicts_with = "exit_code")]
    pub(crate) watch: bool,
    /// Exit with code 1 if the cluster has a problem, or only if clients cannot write.
    #[arg(long, value_enum, value_name = "WHEN", num_args = 0..=1, require_equals = true, default_missing_value = "problem")]
    pub(crate) exit_code: Option<Failure>,
    /// Address of `raftery backup run --listen`, to include that backup. A RaftCluster reports its own backup.
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) backup_status: Option<String>,
}

/// The conditions that `--exit-code` can check, in order of increasing severity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Failure {
    /// Anything needs attention.
    Problem,
    /// Clients cannot write, or that is unknown.
    Unwritable,
}
