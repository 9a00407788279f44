//! Records the flags and variables that may still weaken the TLS of the configuration file.
//!
//! Releases up to 0.12 used them, so a member's clients and peers may depend on one. It stays in use until the member has
//! started without it. The record is the number of the start that wrote it, followed by the names of the settings. If
//! the member has started more often, it was rolled back to a release that used all overrides.

use std::path::Path;

use raftery_config::NodeConfig;
use raftery_fs::{RealFs, small};
use raftery_replica::BOOT_COUNT_FILE;
use raftery_replica::handle::Handle;
use tracing::warn;

pub(crate) const RECORD_FILE: &str = "kept-overrides";

/// Returns true if the last start in this data directory may have used the override of `key`.
pub(crate) fn is_kept(dir: &Path, key: &str) -> bool {
    let record = read(dir, RECORD_FILE);
    let mut words = record.split(' ');
    match words.next().and_then(|start| start.parse::<u64>().ok()) {
        Some(start) if start >= starts(dir) => words.any(|kept| kept == key),
        Some(_) | None => dir.join("store").exists(),
    }
}

/// Writes the record. Must be called before the member counts this start. A failure does not stop the start.
pub(crate) fn record(config: &NodeConfig) {
    let dir = &config.data_dir;
    let mut words = vec![starts(dir).saturating_add(1).to_string()];
    words.extend(config.kept_overrides.iter().map(|it| it.key.clone()));
    if let Err(error) = small::replace(&RealFs, &dir.join(RECORD_FILE), words.join(" ").as_bytes())
    {
        warn!(%error, "the next start may let a flag or a variable weaken the TLS of the configuration file");
    }
}

/// Reports the harmful overrides that are in use as a fault in the member's status.
pub(crate) fn report(handle: &Handle) {
    let config = handle.config();
    let used = config
        .kept_overrides
        .iter()
        .chain(&config.harmful_overrides);
    let texts = Vec::from_iter(used.map(|it| format!("{it}.")));
    if !texts.is_empty() {
        handle.raise_notice(
            "the configuration file is overridden unsafely",
            texts.join(" "),
        );
    }
}

fn starts(dir: &Path) -> u64 {
    read(dir, BOOT_COUNT_FILE).trim().parse().unwrap_or(0)
}

fn read(dir: &Path, name: &str) -> String {
    let bytes = small::read(&RealFs, &dir.join(name)).ok().flatten();
    String::from_utf8(bytes.unwrap_or_default()).unwrap_or_default()
}
