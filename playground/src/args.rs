//! The options of the playground.

use std::path::PathBuf;

use clap::Args;

/// Runs three members, a light load and the console locally.
///
/// Type `slow`, `slow network`, `slow cpu`, `freeze` or `kill` to harm the leader, and watch it lose leadership. Ctrl-C ends the
/// members and deletes their data.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  raftery playground
  raftery playground --mongodb                also exports rewards and penalties to a local MongoDB
  raftery playground --no-load --port 8080    an empty cluster for your own clients")]
pub struct PlaygroundArgs {
    /// Port of 127.0.0.1 for the console [default: any free one].
    #[arg(long, default_value_t = 0, hide_default_value = true)]
    pub(crate) port: u16,
    /// The program raftery-node [default: the one beside this program, or on the PATH].
    #[arg(long, value_name = "FILE")]
    pub(crate) node_program: Option<PathBuf>,
    /// Leave the cluster empty and idle.
    #[arg(long)]
    pub(crate) no_load: bool,
    /// Export rewards, penalties and intervals to the MongoDB with this connection string. Without a URI, start a local
    /// server, whose data is deleted at the end. That needs mongod on the PATH, or its path in $RAFTERY_MONGOD.
    #[arg(long, value_name = "URI")]
    pub(crate) mongodb: Option<Option<String>>,
}
