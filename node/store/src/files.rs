//! Creates the store's directories, and deletes files that are no longer needed.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use bytes::Bytes;
use raftery_fs::{Fs, is_dir_missing, parent_dir};

use crate::applied::AppliedId;
use crate::dir::{ignore_not_found, list, remove_file};
use crate::error::StoreIoError;
use crate::finding;
use crate::index::{FIRST_REVISION, NEVER_COMPACTED};
use crate::manifest::{Manifest, ManifestFile, STAGE_EPOCH, epoch_dir, epoch_of};
use crate::outline;
use crate::segment::SegmentId;

/// Returns the first manifest of a new store.
pub(crate) fn first_manifest(epoch: u64, checkpoint: Bytes) -> Manifest {
    Manifest {
        epoch,
        revision: FIRST_REVISION,
        compact_revision: NEVER_COMPACTED,
        applied: AppliedId::default(),
        durable_before: 1,
        next_number: 1,
        next_sequence: 1,
        segments: Vec::new(),
        checkpoint,
    }
}

/// Creates an empty store in `root`.
pub(crate) fn create_store_files<F: Fs>(
    fs: &F,
    root: &Path,
    checkpoint: Bytes,
) -> Result<(), StoreIoError> {
    let epoch = 1;
    let dir = epoch_dir(root, epoch);
    let mut unsynced = vec![parent_dir(root)];
    // Parent directories that don't exist yet are created, and their names must be made durable as
    // well.
    while let Some(made) = unsynced.last().filter(|dir| is_dir_missing(fs, dir)) {
        unsynced.push(parent_dir(made));
    }
    fs.create_dir_all(&dir)
        .map_err(StoreIoError::io("create", &dir, 0))?;
    delete_other_segments(fs, &dir, &BTreeSet::new())?;
    delete_other_epochs(fs, root, epoch)?;
    for dir in unsynced {
        fs.sync_dir(dir).map_err(StoreIoError::sync(dir))?;
    }
    ManifestFile::create(fs, root, &first_manifest(epoch, checkpoint))
}

/// Durably deletes all segments in `dir` except `keep`, with their outlines, findings and patches. Crashes and rewrites
/// leave such files behind.
pub(crate) fn delete_other_segments<F: Fs>(
    fs: &F,
    dir: &Path,
    keep: &BTreeSet<SegmentId>,
) -> Result<(), StoreIoError> {
    for name in list(fs, dir)? {
        let id = SegmentId::of(&name).or_else(|| outline::segment_of(&name));
        let id = id.or_else(|| finding::segment_of(&name));
        let id = id.or_else(|| SegmentId::of_patches(&name));
        if id.is_some_and(|id| !keep.contains(&id)) {
            remove_file(fs, &dir.join(name))?;
        }
    }
    fs.sync_dir(dir).map_err(StoreIoError::sync(dir))
}

/// Durably deletes the directories of all epochs except `epoch`. Each received snapshot is an epoch
/// of its own, so the others are incomplete snapshots and states that a snapshot has replaced.
/// A stage stays. Returns the highest epoch found.
pub(crate) fn delete_other_epochs<F: Fs>(
    fs: &F,
    root: &Path,
    epoch: u64,
) -> Result<u64, StoreIoError> {
    let mut highest = epoch;
    let is_kept = |found| found == epoch || (found == STAGE_EPOCH && epoch < found);
    for name in list(fs, root)? {
        if let Some(found) = epoch_of(&name).filter(|found| !is_kept(*found)) {
            delete_epoch(fs, &root.join(name))?;
            highest = highest.max(found);
        }
    }
    fs.sync_dir(root).map_err(StoreIoError::sync(root))?;
    Ok(highest)
}

/// Deletes the directory `dir` of a replaced state or an incomplete snapshot. Another thread may be
/// deleting it at the same time.
pub(crate) fn delete_epoch<F: Fs>(fs: &F, dir: &Path) -> Result<(), StoreIoError> {
    match list(fs, dir) {
        Err(error) if error.is_damage() => return Ok(()),
        names => {
            for name in names? {
                remove_file(fs, &dir.join(name))?;
            }
        }
    }
    match fs.remove_dir(dir) {
        // An outline was written meanwhile. The next start deletes it.
        Err(error) if error.kind() == io::ErrorKind::DirectoryNotEmpty => Ok(()),
        removed => ignore_not_found(removed, dir),
    }
}
