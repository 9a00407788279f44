//! The commands that list and change members. Their flags are etcdctl's.

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};

use super::client::{ClientArgs, Consistency};

#[derive(Debug, Subcommand)]
pub(crate) enum MemberCommand {
    /// Adds a member, and prints the settings with which to start it.
    ///
    /// In Raftery, the new member is a learner until it has caught up. The leader then promotes it.
    #[command(after_help = "\
Examples:
  raftery member add node-4 --peer-urls https://node-4:2380")]
    Add {
        /// The name of the new member.
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        name: String,
        /// The peer URLs of the new member, separated by commas.
        #[arg(long, value_name = "URL,…", required = true, value_delimiter = ',')]
        peer_urls: Vec<String>,
        /// Keep the member a learner, which does not vote, until you run `member promote`.
        #[arg(long)]
        learner: bool,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Removes a member. It can rejoin only as a new member with an empty data directory.
    #[command(after_help = "\
Examples:
  raftery member remove node-3
  raftery member remove 8e9e05c52164694d")]
    Remove(OneMemberArgs),
    /// Changes the peer URLs at which the others reach a member.
    #[command(after_help = "\
Examples:
  raftery member update node-3 --peer-urls https://10.0.0.7:2380")]
    Update {
        /// The new peer URLs, separated by commas.
        #[arg(long, value_name = "URL,…", required = true, value_delimiter = ',')]
        peer_urls: Vec<String>,
        #[command(flatten)]
        args: OneMemberArgs,
    },
    /// Promotes a learner that has caught up to a voter.
    #[command(after_help = "\
Examples:
  raftery member promote node-4")]
    Promote(OneMemberArgs),
    /// Lists the IDs, names and URLs of the members, as etcdctl does.
    #[command(after_help = "\
Examples:
  raftery member list -w table
  raftery member list --consistency s    works without a quorum")]
    List {
        /// A linearizable read (l) requires a quorum. A serializable read (s) uses the list of one
        /// member, which may be stale.
        #[arg(long, value_enum, default_value = "l")]
        consistency: Consistency,
        #[command(flatten)]
        client: ClientArgs,
    },
}

#[derive(Debug, Args)]
pub(crate) struct OneMemberArgs {
    /// The name or the hexadecimal ID of the member.
    // A member that has never started has an empty name, which an unset variable must not select.
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub(crate) member: String,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

impl MemberCommand {
    pub(crate) fn client(&self) -> &ClientArgs {
        match self {
            Self::Add { client, .. } | Self::List { client, .. } => client,
            Self::Remove(args) | Self::Promote(args) | Self::Update { args, .. } => &args.client,
        }
    }
}
