//! `raftery snapshot status`.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::panic::resume_unwind;

use anyhow::{Context, Result, ensure};
use raftery_etcd_file::{Buckets, Record};
use raftery_import::Unpacker;
use serde::Serialize;

use crate::args::SnapshotStatusArgs;
use crate::output::{self, escape_key, format_bytes, format_table};
use crate::progress::{Progress, Unit};

/// Programs read these fields. The first four have the names that etcdutl gives them.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Report {
    hash: u32,
    revision: i64,
    total_key: usize,
    total_size: u64,
    /// `None` if the history was never compacted.
    compact_revision: Option<i64>,
    writes: u64,
    leases: u64,
    has_checksum: bool,
    has_authentication: bool,
    users: u64,
    roles: u64,
    /// The largest comes first.
    prefixes: Vec<Prefix>,
}

#[derive(Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
struct Prefix {
    prefix: String,
    keys: u64,
    bytes: u64,
    bytes_with_history: u64,
}

/// Adds up the writes of a file, oldest first.
#[derive(Default)]
struct Tally {
    depth: usize,
    revision: i64,
    writes: u64,
    /// The size of each existing key with its value. Keys are copied, since a slice keeps its page.
    existing: HashMap<Vec<u8>, u64>,
    prefixes: BTreeMap<Vec<u8>, Prefix>,
}

pub(crate) async fn run(args: &SnapshotStatusArgs) -> Result<()> {
    let report = Progress::during(async |progress| read(args, progress)).await;
    let report = report.with_context(|| format!("cannot use {}", args.file.display()))?;
    output::print(args.output, &report, |report| table(report, args.limit))
}

fn read(args: &SnapshotStatusArgs, progress: &Progress) -> Result<Report> {
    let report = |done, total| progress.report("Unpacking", Unit::Bytes, done, total);
    let file = Unpacker::default().open(&args.file, report)?;
    ensure!(
        file.has_checksum() || args.skip_hash_check,
        "it has no checksum, so it is truncated, or it is a copy of etcd's member/snap/db. To read it anyway, add \
         --skip-hash-check"
    );
    let total = file.file_bytes();
    let count = || {
        let mut tally = Tally {
            depth: args.depth,
            ..Tally::default()
        };
        let mut done = 0;
        for record in file.records() {
            let record = record?;
            tally.add(&record);
            done += record.bytes() as u64;
            progress.report("Counting", Unit::Steps, done, total);
        }
        progress.wait("Checking");
        anyhow::Ok(tally)
    };
    let (tally, checksum, hash) = std::thread::scope(|scope| {
        let checksum = scope.spawn(|| file.verify_checksum(|_| {}));
        let hash = scope.spawn(|| file.hash());
        (count(), checksum.join(), hash.join())
    });
    // A wrong checksum explains the other errors.
    checksum.unwrap_or_else(|panic| resume_unwind(panic))?;
    let (tally, hash) = (tally?, hash.unwrap_or_else(|panic| resume_unwind(panic))?);
    let compact_revision = file.compact_revision()?;
    let (users, roles) = file.count_users_and_roles()?;
    Ok(Report {
        hash,
        revision: tally.revision.max(compact_revision),
        total_key: tally.existing.len(),
        total_size: file.database_bytes(),
        compact_revision: (compact_revision >= 0).then_some(compact_revision),
        writes: tally.writes,
        leases: file
            .leases()
            .map(|lease| lease.map(|_| 1))
            .sum::<Result<_, _>>()?,
        has_checksum: file.has_checksum(),
        has_authentication: file.has_authentication()?,
        users,
        roles,
        prefixes: tally.into_prefixes(),
    })
}

impl Tally {
    fn add(&mut self, record: &Record) {
        self.revision = self.revision.max(record.revision);
        // The empty key only marks a bumped revision.
        if record.key.is_empty() {
            return;
        }
        self.writes += 1;
        let bytes = record.bytes() as u64;
        let sums = self
            .prefixes
            .entry(prefix(&record.key, self.depth).to_vec())
            .or_default();
        sums.bytes_with_history += bytes;
        if let Some(before) = self.existing.remove(&record.key[..]) {
            (sums.keys, sums.bytes) = (sums.keys - 1, sums.bytes - before);
        }
        if record.put.is_some() {
            self.existing.insert(record.key.to_vec(), bytes);
            (sums.keys, sums.bytes) = (sums.keys + 1, sums.bytes + bytes);
        }
    }

    fn into_prefixes(self) -> Vec<Prefix> {
        let named = self.prefixes.into_iter().map(|(prefix, sums)| Prefix {
            prefix: escape_key(&prefix),
            ..sums
        });
        let mut prefixes = Vec::from_iter(named);
        prefixes.sort_by_key(|sums| Reverse((sums.bytes, sums.bytes_with_history)));
        prefixes
    }
}

/// Returns the key up to the slash after `depth` elements, or up to its last slash if it has fewer.
fn prefix(key: &[u8], depth: usize) -> &[u8] {
    let slashes = (0..key.len()).filter(|at| key[*at] == b'/');
    let wanted = depth.saturating_add(key.starts_with(b"/").into());
    &key[..slashes.take(wanted).last().map_or(0, |at| at + 1)]
}

fn table(report: &Report, limit: usize) -> String {
    let compacted = report.compact_revision.map(|at| at.to_string());
    let checksum = if report.has_checksum {
        "correct"
    } else {
        "none"
    };
    let authentication = if report.has_authentication {
        "enabled"
    } else {
        "disabled"
    };
    let facts = [
        ("Revision:", report.revision.to_string()),
        ("Compact revision:", compacted.unwrap_or("none".to_owned())),
        ("Hash:", format!("{:x}", report.hash)),
        ("Keys:", report.total_key.to_string()),
        ("Writes:", report.writes.to_string()),
        ("Leases:", report.leases.to_string()),
        ("Users:", report.users.to_string()),
        ("Roles:", report.roles.to_string()),
        ("Authentication:", authentication.to_owned()),
        ("Size:", format_bytes(report.total_size)),
        ("SHA-256:", checksum.to_owned()),
    ];
    let facts = String::from_iter(
        facts
            .iter()
            .map(|(name, value)| format!("{name:<18}{value}\n")),
    );
    if report.prefixes.is_empty() {
        return facts;
    }
    let (shown, rest) = report.prefixes.split_at(limit.min(report.prefixes.len()));
    let others = (!rest.is_empty()).then(|| Prefix {
        prefix: format!("({} more)", rest.len()),
        keys: rest.iter().map(|sums| sums.keys).sum(),
        bytes: rest.iter().map(|sums| sums.bytes).sum(),
        bytes_with_history: rest.iter().map(|sums| sums.bytes_with_history).sum(),
    });
    let rows = shown.iter().chain(&others).map(|sums| {
        let name = if sums.prefix.is_empty() {
            "(no prefix)"
        } else {
            &sums.prefix
        };
        vec![
            name.to_owned(),
            sums.keys.to_string(),
            format_bytes(sums.bytes),
            format_bytes(sums.bytes_with_history),
        ]
    });
    let headings = ["PREFIX", "KEYS", "SIZE", "WITH HISTORY"];
    format!("{facts}\n{}", format_table(&headings, rows))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_ends_with_a_slash() {
        for (key, depth, expected) in [
            ("/registry/pods/shop/a", 2, "/registry/pods/"),
            ("registry/pods/shop/a", 2, "registry/pods/"),
            ("/registry/health", 2, "/registry/"),
            ("/a", 2, "/"),
            ("a", 2, ""),
            ("a/b", 0, ""),
            ("/a/b/c", usize::MAX, "/a/b/"),
        ] {
            assert_eq!(prefix(key.as_bytes(), depth), expected.as_bytes(), "{key}");
        }
    }

    #[test]
    fn keys_cannot_control_the_terminal() {
        let key = [b"/\xff\x1b[2J\n\\", "ä\u{202e}/".as_bytes()].concat();
        assert_eq!(escape_key(&key), r"/\xff\x1b[2J\x0a\\ä\xe2\x80\xae/");
    }
}
