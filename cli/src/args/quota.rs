//! The commands for quotas by prefix.

use std::ffi::OsString;

use clap::{ArgGroup, Args, Subcommand};

use super::amounts;
use super::client::ClientArgs;
use super::values::revision_count;

#[derive(Debug, Subcommand)]
pub(crate) enum QuotaCommand {
    /// Adds a rule, or replaces the whole rule that has this name.
    ///
    /// A prefix that has reached a limit accepts no new keys. Its values can grow to 110 % of the
    /// size, and further in steps of 1 KiB. With authentication, the command requires the role root.
    #[command(after_help = "\
Examples:
  raftery quota set shop --prefix /shop/ --size 500Mi
  raftery quota set tenants --prefix / --each --size 100Mi --keys 200000")]
    Set(QuotaSetArgs),
    /// Lists the rules, and how full their prefixes are.
    ///
    /// A user without the role root sees only the prefixes whose keys it may read.
    #[command(after_help = "\
Examples:
  raftery quota list
  raftery quota list --cluster demo --prefix /shop/ -w json")]
    List {
        /// Show only the prefixes that begin with this text, or that contain this key.
        #[arg(long)]
        prefix: Option<OsString>,
        /// The number of prefixes to show for each rule, the fullest first. 0 shows up to 20,000.
        #[arg(long, default_value = "20")]
        limit: u32,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Deletes a rule. The keys stay.
    #[command(
        alias = "del",
        after_help = "\
Examples:
  raftery quota delete shop"
    )]
    Delete {
        /// The name of the rule.
        #[arg(value_parser = rule_name)]
        name: String,
        #[command(flatten)]
        client: ClientArgs,
    },
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("limits").required(true).multiple(true)))]
pub(crate) struct QuotaSetArgs {
    /// The name of the rule in errors and metrics.
    #[arg(value_parser = rule_name)]
    pub(crate) name: String,
    /// Count the keys that begin with this text. \xNN stands for a byte. Omit it to change
    /// only the given limits of an existing rule.
    #[arg(long, value_parser = prefix)]
    pub(crate) prefix: Option<String>,
    /// Apply the limits separately to each child of the prefix, up to the next slash.
    #[arg(long, requires = "prefix")]
    pub(crate) each: bool,
    /// The limit on the size of the current keys and values, such as 500Mi. 0 blocks the prefix.
    #[arg(long, group = "limits", value_parser = size, allow_negative_numbers = true)]
    pub(crate) size: Option<u64>,
    /// The limit on the number of keys. 0 blocks new keys.
    #[arg(long, value_name = "N", group = "limits", value_parser = revision_count, allow_negative_numbers = true)]
    pub(crate) keys: Option<u64>,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

impl QuotaCommand {
    pub(crate) fn client(&self) -> &ClientArgs {
        match self {
            Self::Set(args) => &args.client,
            Self::List { client, .. } | Self::Delete { client, .. } => client,
        }
    }
}

fn rule_name(text: &str) -> Result<String, &'static str> {
    let is_allowed = |it| matches!(it, 'a'..='z' | '0'..='9' | '-');
    let is_label = (1..=63).contains(&text.len())
        && text.chars().all(is_allowed)
        && text.trim_matches('-') == text;
    is_label.then(|| text.to_owned()).ok_or(
        "expected the name of a rule: at most 63 lower-case letters, digits and '-', with no '-' at either end",
    )
}

fn prefix(text: &str) -> Result<String, &'static str> {
    match text.chars().last() {
        None => Err(
            "the prefix is empty; --quota-backend-bytes of the members limits the whole cluster",
        ),
        Some('*') => Err(
            r"a prefix has no wildcard: remove the '*', and add --each for a quota per child. \x2a stands for a real '*'",
        ),
        Some(_) => Ok(text.to_owned()),
    }
}

fn size(text: &str) -> Result<u64, &'static str> {
    let number = text.trim().trim_end_matches(char::is_alphabetic).trim();
    let bytes = match number {
        // The unit must still be valid.
        "0" => amounts::size(&text.replace('0', "1")).map(|_| 0),
        _ => amounts::size(text),
    };
    bytes.map_err(|_| "expected a size from 0 to 1024Ti, such as 500Mi, 0.5Gi or 500MB")
}
