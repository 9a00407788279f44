//! Records the flags and variables that may still weaken the TLS of the configuration file.
//!
//! Releases up to 0.12 used them, so a member's clients and peers may depend on one. It stays in use until the member has
//! started without it. The record is the number of the start that wrote it, followed by the names of the settings. If
//! the member has started more often, it was rolled back to a release that used all overrides.

use std::path::Path;

use raftery_config::NodeConfig;
use raftery_fs::{RealFs, small};
use tracing::warn;

use crate::BOOT_COUNT_FILE;

pub(super) const RECORD_FILE: &str = "kept-overrides";
/// Stands for all settings.
const ALL: &str = "*";

/// Returns true if the last start in this data directory may have used the override of `key`.
pub fn is_kept(dir: &Path, key: &str) -> bool {
    kept(dir).iter().any(|it| it == key || it == ALL)
}

/// Carries the record over to this start, which may still fail. Must be called before the member counts the start.
/// Returns its number.
pub fn begin_start(dir: &Path) -> u64 {
    let start = starts(dir).saturating_add(1);
    write(dir, start, kept(dir));
    start
}

/// Forgets the overrides without which the member has opened its ports.
pub fn finish_start(config: &NodeConfig, start: u64) {
    let keys = config.kept_overrides.iter().map(|it| it.key.clone());
    write(&config.data_dir, start, keys.collect());
}

fn kept(dir: &Path) -> Vec<String> {
    let record = read(dir, RECORD_FILE);
    let mut words = record.split_whitespace();
    match words.next().and_then(|start| start.parse::<u64>().ok()) {
        Some(start) if start >= starts(dir) => words.map(str::to_owned).collect(),
        Some(_) | None => Vec::from_iter(dir.join("store").exists().then(|| ALL.to_owned())),
    }
}

/// A failure does not stop the start.
fn write(dir: &Path, start: u64, keys: Vec<String>) {
    let record = [vec![start.to_string()], keys].concat().join(" ");
    if let Err(error) = small::replace(&RealFs, &dir.join(RECORD_FILE), record.as_bytes()) {
        warn!(%error, "the next start may let a flag or a variable weaken the TLS of the configuration file");
    }
}

fn starts(dir: &Path) -> u64 {
    read(dir, BOOT_COUNT_FILE).trim().parse().unwrap_or(0)
}

fn read(dir: &Path, name: &str) -> String {
    let bytes = small::read(&RealFs, &dir.join(name)).ok().flatten();
    String::from_utf8(bytes.unwrap_or_default()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_successful_start_ends_an_override() {
        let dir = tempfile::tempdir().unwrap();
        let config = NodeConfig {
            data_dir: dir.path().to_owned(),
            ..NodeConfig::default()
        };
        std::fs::create_dir(dir.path().join("store")).unwrap();
        let start = begin_start(dir.path());
        assert!(is_kept(dir.path(), "client-cert-auth"));
        finish_start(&config, start);
        assert!(!is_kept(dir.path(), "client-cert-auth"));
        begin_start(dir.path());
        assert!(!is_kept(dir.path(), "client-cert-auth"));
    }
}
