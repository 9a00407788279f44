//! Reads and replaces the write-ahead log.

mod view;

use std::path::{Path, PathBuf};

use raftery_fs::{Fs, FsFile, parent_dir};
use raftery_wal::{LogContents, Wal, WalError, WalOptions};
use tracing::warn;

use self::view::{HEADER_BYTES, RenumberedFs, is_old_header};
use crate::entries::Translator;
use crate::error::ConvertError;
use crate::files;

/// The old log is set aside as `wal.converted-N` before it is deleted.
const CONVERTED: &str = "converted";
/// An upper bound of the headers that the log adds to an entry.
const ENTRY_OVERHEAD_BYTES: u64 = 64;

/// Returns true if a segment of the log has the header of e2a9e84. Other faults are left to the node.
pub(crate) fn is_old<F: Fs>(fs: &F, dir: &Path) -> Result<bool, ConvertError> {
    let is_old = |path: &PathBuf| {
        let mut header = [0; HEADER_BYTES];
        let file = fs.open_read_only(path);
        file.and_then(|file| file.read_at(0, &mut header)).is_ok() && is_old_header(&header)
    };
    Ok(segments(fs, dir)?.iter().any(is_old))
}

/// A repair that was interrupted between its two renames has left the log in `wal.repair`.
fn segments<F: Fs>(fs: &F, dir: &Path) -> Result<Vec<PathBuf>, ConvertError> {
    for dir in [dir, &dir.with_extension("repair")] {
        if let Some(names) = files::list(fs, dir)? {
            let names = names.iter().filter(|name| name.ends_with(".wal"));
            return Ok(names.map(|name| dir.join(name)).collect());
        }
    }
    Ok(Vec::new())
}

/// The translated contents of an old log. No node can open the log while this value lives.
pub(crate) struct OldLog<F: Fs> {
    contents: LogContents,
    locks: Vec<F::File>,
}

impl<F: Fs + Clone> OldLog<F> {
    pub(crate) fn read(fs: &F, dir: &Path, translator: Translator) -> Result<Self, ConvertError> {
        let lock = |path: &PathBuf| fs.open(path).map_err(ConvertError::io("open", path));
        let locks = segments(fs, dir)?;
        let locks = locks.iter().map(lock).collect::<Result<_, _>>()?;
        let missing = || WalError::SegmentMissing { file: dir.into() };
        let mut contents = LogContents::read(&RenumberedFs(fs), dir)?.ok_or_else(missing)?;
        for entry in &mut contents.state.entries {
            let translated = translator.payload(&mut entry.payload);
            translated.map_err(|why| why.at(format_args!("log entry {}", entry.id)))?;
        }
        Ok(Self { contents, locks })
    }

    /// Entries are written in batches of a quarter segment, so segments may stay partly empty.
    pub(crate) fn room_needed(&self, segment_bytes: u64) -> u64 {
        let entries = self.contents.state.entries.iter();
        let sizes = entries.map(|entry| entry.payload.len() as u64 + ENTRY_OVERHEAD_BYTES);
        sizes.sum::<u64>() * 3 / 2 + segment_bytes
    }

    pub(crate) fn convert(self, fs: &F, dir: &Path, segment_bytes: u64) -> Result<(), WalError> {
        let LogContents { state, is_damaged } = &self.contents;
        if *is_damaged {
            warn!(
                "the write-ahead log is damaged; the lost entries will be fetched from the leader"
            );
        }
        let reason = if *is_damaged { "damaged" } else { CONVERTED };
        Wal::replace_files(fs.clone(), dir, WalOptions { segment_bytes }, state, reason)?;
        drop(self.locks);
        Ok(())
    }
}

/// Deletes old logs that a converted one has replaced.
pub(crate) fn remove_converted<F: Fs>(fs: &F, dir: &Path) -> Result<(), ConvertError> {
    let parent = parent_dir(dir);
    let prefix = format!("wal.{CONVERTED}-");
    for name in files::list(fs, parent)?.unwrap_or_default() {
        if !name.starts_with(&prefix) {
            continue;
        }
        // A crash must not bring back the old log's name without its files.
        files::sync_dir(fs, parent)?;
        let old = parent.join(name);
        for name in files::list(fs, &old)?.unwrap_or_default() {
            let removed = fs.remove_file(&old.join(name));
            removed.map_err(ConvertError::io("empty", &old))?;
        }
        let removed = fs.remove_dir(&old);
        removed.map_err(ConvertError::io("remove", &old))?;
    }
    Ok(())
}
