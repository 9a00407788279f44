//! Findings: what the store knows about a damaged segment, and the file that records it.
//!
//! The file has its segment's name, with `.damaged` in place of `.log`. It is empty at first, and then only says that
//! the segment must be examined. If the segment can't be repaired, the file gets an [outline](crate::outline) of the
//! live records, made from the index. From then on it replaces the segment's frames at each start, and it is no cache:
//! later tombstones may have been dropped because the dead puts are no longer listed.

use std::io;
use std::path::{Path, PathBuf};

use raftery_fs::{Fs, FsFile};

use crate::dir::remove_file;
use crate::error::StoreIoError;
use crate::history::{Attributes, RecordRef};
use crate::key::Key;
use crate::manifest::SealedSegment;
use crate::outline::{self, Outline};
use crate::record::Namespace;
use crate::segment::SegmentId;

const EXTENSION: &str = "damaged";
/// Each repair uses the same name, so that a crash leaves at most one such file.
const TEMPORARY_FILE_NAME: &str = "damaged.tmp";

/// Damage in one segment.
pub(crate) struct Finding {
    pub(crate) offset: u64,
    pub(crate) reason: &'static str,
    /// Whether the file exists durably.
    pub(crate) is_recorded: bool,
    /// The live records that couldn't be read; `None` before the segment was examined.
    pub(crate) lost: Option<Vec<LiveWrite>>,
    /// Whether a reader has met damage since then that may be new.
    pub(crate) is_outdated: bool,
    /// Whether a start can load the segment without reading its frames.
    pub(crate) has_outline: bool,
    /// Where a start would cut the log off, if the segment is the newest one.
    pub(crate) cut: Option<Cut>,
}

/// The first damaged frame of the newest segment.
#[derive(Clone, Copy)]
pub(crate) struct Cut {
    pub(crate) sequence: u64,
    /// The Raft index of the frame before it; 0 if the segment has none.
    pub(crate) last_index: u64,
}

/// A record that the index refers to.
#[derive(Clone)]
pub(crate) struct LiveWrite {
    pub(crate) namespace: Namespace,
    pub(crate) key: Key,
    pub(crate) write: RecordRef,
    /// Only true for the key's newest write. Those of older ones are always read from their records.
    pub(crate) attributes: Attributes,
}

impl Finding {
    pub(crate) fn new(offset: u64, reason: &'static str) -> Self {
        Self {
            offset,
            reason,
            is_recorded: false,
            lost: None,
            is_outdated: false,
            has_outline: false,
            cut: None,
        }
    }

    /// Returns the finding that an earlier process has recorded for this segment.
    pub(crate) fn recorded<F: Fs>(fs: &F, segment: &Path) -> Option<Self> {
        fs.open_read_only(&path_for(segment)).ok().map(|_| Self {
            is_recorded: true,
            ..Self::new(0, "damage was found before the last start")
        })
    }
}

/// Durably records that the segment in `dir` is damaged.
pub(crate) fn record<F: Fs>(fs: &F, dir: &Path, segment: &Path) -> Result<(), StoreIoError> {
    let path = path_for(segment);
    match fs.create(&path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        created => drop(created.map_err(StoreIoError::io("create", &path, 0))?),
    }
    fs.sync_dir(dir).map_err(StoreIoError::sync(dir))
}

/// Durably makes `writes`, which are in log order, the only records that a start loads from the segment.
pub(crate) fn save_outline<F: Fs>(
    fs: &F,
    dir: &Path,
    sealed: &SealedSegment,
    writes: &[LiveWrite],
) -> Result<(), StoreIoError> {
    let mut outline = Outline::new(sealed);
    for it in writes {
        outline.add_write(it.namespace, &it.key, &it.write, it.attributes);
    }
    let (segment, path) = (
        dir.join(sealed.id.file_name()),
        dir.join(TEMPORARY_FILE_NAME),
    );
    remove_file(fs, &path)?;
    let file = (fs.create(&path)).map_err(StoreIoError::io("create", &path, 0))?;
    (file.write_at(0, &outline.into_file())).map_err(StoreIoError::io("write", &path, 0))?;
    file.sync_data().map_err(StoreIoError::sync(&path))?;
    (fs.rename(&path, &path_for(&segment))).map_err(StoreIoError::io("rename", &path, 0))?;
    fs.sync_dir(dir).map_err(StoreIoError::sync(dir))?;
    // An earlier release would load the dead puts from it.
    outline::remove(fs, &segment);
    fs.sync_dir(dir).map_err(StoreIoError::sync(dir))
}

/// Returns the outline from which a start loads a sealed segment: the saved one, or else the cached one.
pub(crate) fn read_outline<F: Fs>(
    fs: &F,
    segment: &Path,
    sealed: &SealedSegment,
) -> Result<Option<Outline>, StoreIoError> {
    let path = path_for(segment);
    let size = match fs.open_read_only(&path).and_then(|file| file.size()) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
        size => size.map_err(StoreIoError::io("get the size of", &path, 0))?,
    };
    if size == 0 {
        return Ok(Outline::read(fs, segment, sealed));
    }
    let damaged = || StoreIoError::damaged(&path, 0, "checksum mismatch");
    (Outline::read_file(fs, &path, sealed).map(Some)).ok_or_else(damaged)
}

/// Deletes the finding of a segment that the manifest no longer lists. If that fails, the next start deletes it.
pub(crate) fn remove<F: Fs>(fs: &F, segment: &Path) {
    if Finding::recorded(fs, segment).is_some() {
        let _ = fs.remove_file(&path_for(segment));
    }
}

/// Returns the segment whose finding has this file name.
pub(crate) fn segment_of(name: &str) -> Option<SegmentId> {
    SegmentId::of(&format!("{}log", name.strip_suffix(EXTENSION)?))
}

fn path_for(segment: &Path) -> PathBuf {
    segment.with_extension(EXTENSION)
}
