//! `raftery history`, and the options that it shares with `rewind` and `backup restore`.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use clap::{ArgGroup, Args, value_parser};
use jiff::Timestamp;
use raftery_backup::catalog::name::HistoryId;
use raftery_client::Selection;
use raftery_diagnosis::text::unescape_key;

use super::console::SubjectArgs;
use super::time::past_time;
use super::values::{Output, revision};

/// Shows when keys changed, and marks mass deletes.
///
/// The command reads the revisions that the cluster has not compacted, and older ones from a
/// backup. For each mass delete, it prints the `rewind` command that brings the keys back. It
/// prints no values and changes nothing. It also works with etcd 3.4 and later.
#[derive(Debug, Args)]
#[command(
    group = ArgGroup::new("keys").args(["prefix", "patterns"]).multiple(true).required(true),
    after_help = "\
Examples:
  raftery history demo --prefix /shop/ --since 2h
  raftery history --match '/shop/*/orders/**' --from-revision 4711 -o json
  raftery history --prefix /shop/ --backup s3://backups/demo --key-file key.txt"
)]
pub(crate) struct HistoryArgs {
    #[command(flatten)]
    pub(crate) keys: SelectionArgs,
    /// Show the changes within this duration, such as 2h, or since a time, such as '2026-01-05 10:00
    /// UTC' [default: 1h with a backup, and otherwise all that the cluster has].
    #[arg(long, value_name = "DURATION|TIME", value_parser = since)]
    pub(crate) since: Option<Timestamp>,
    /// Show the changes from this revision on.
    #[arg(long, value_name = "N", value_parser = revision, allow_negative_numbers = true, conflicts_with = "since")]
    pub(crate) from_revision: Option<i64>,
    /// Condense the changes into at most this number of rows.
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = value_parser!(u16).range(3..=1_000))]
    pub(crate) rows: u16,
    /// The output format.
    #[arg(short, long, visible_short_alias = 'w', visible_aliases = ["format", "write-out"], value_enum, default_value = "table")]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) source: SourceArgs,
    #[command(flatten)]
    pub(crate) subject: SubjectArgs,
}

#[derive(Debug, Args)]
pub(crate) struct SelectionArgs {
    /// Select the keys with this prefix, in which `\xNN` stands for a byte. You can repeat this flag.
    #[arg(long)]
    pub(crate) prefix: Vec<OsString>,
    /// Select the keys that match this pattern as a whole. `*` matches any text without a slash, `**`
    /// any text, `{a,b}` either pattern, `[a-z]` one character of a set, and `+(a)` a repetition.
    /// You can repeat this flag.
    #[arg(long = "match", value_name = "GLOB")]
    pub(crate) patterns: Vec<String>,
}

#[derive(Clone, Debug, Default, Args)]
pub(crate) struct SourceArgs {
    /// The location of the cluster's backup, such as s3://BUCKET/PREFIX or ./DIRECTORY [default: the
    /// backup of a RaftCluster, through its backup pod].
    #[arg(long, value_name = "URL")]
    pub(crate) backup: Option<String>,
    /// Read only this history of the backup, as `backup list` shows it, even if it belongs to
    /// another cluster or was discarded by a restore.
    #[arg(long)]
    pub(crate) history: Option<HistoryId>,
    /// The file with the encryption keys of --backup.
    #[arg(long, value_name = "FILE", env = "RAFTERY_BACKUP_KEY_FILE")]
    pub(crate) key_file: Option<PathBuf>,
    /// The directory for temporary files, which contain the backup's data unencrypted [default:
    /// $TMPDIR, or /tmp].
    #[arg(long, value_name = "DIR")]
    pub(crate) scratch_dir: Option<PathBuf>,
}

impl SelectionArgs {
    pub(crate) fn is_set(&self) -> bool {
        !self.prefix.is_empty() || !self.patterns.is_empty()
    }

    /// An unset variable in a script must not select all keys.
    pub(crate) fn selection(&self) -> Result<Selection> {
        ensure!(
            self.prefix.iter().all(|it| !it.is_empty()),
            "--prefix is empty. To select all keys, use --match '**'"
        );
        let prefixes = self.prefix.iter().map(|it| unescape_key(it.as_bytes()));
        Selection::new(prefixes.collect(), &self.patterns)
    }
}

pub(super) fn since(text: &str) -> Result<Timestamp, String> {
    let time = past_time(&format!("{text} ago")).or_else(|_| past_time(text));
    time.map_err(|error| error + "\nA duration such as 2h also works.")
}
