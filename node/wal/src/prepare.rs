//! Preparing the next segment in small steps, in a new file or in that of a released segment.
//!
//! A new file is filled with zeros once. A released segment's file needs no zeros: it is renamed to
//! a temporary name, gets a header with a new salt and number, is synced, and is renamed again.
//! Recovery ignores the temporary name, so a crash never leaves an unfinished segment.
//!
//! One segment is prepared ahead, so a member reports a full disk while it can still write.

use std::io;
use std::path::{Path, PathBuf};

use raftery_fs::{Fs, FsFile, unless_missing};

use crate::segment::{Segment, released_file_name, segment_file_name};
use crate::{WalError, WalIdentity};

const TEMPORARY_FILE_NAME: &str = "next.tmp";
/// How many bytes of the next segment are zeroed and synced per step while the log is in use.
const ZERO_STEP_BYTES: u64 = 256 << 10;
/// How many bytes of the next segment are zeroed per write when the segment is needed at once.
const ZERO_WRITE_BYTES: u64 = 1 << 20;

/// The properties of the segment to prepare.
#[derive(Clone, Copy)]
pub(crate) struct SegmentPlan {
    pub(crate) identity: WalIdentity,
    pub(crate) number: u64,
    pub(crate) bytes: u64,
}

pub(crate) struct SegmentPreparation<F: Fs> {
    segment: Segment<F>,
    temporary: PathBuf,
    zeroed: u64,
}

impl<F: Fs> SegmentPreparation<F> {
    /// Starts to prepare a segment in a new file. Removes the file of an interrupted attempt first.
    pub(crate) fn start_in_new_file(
        fs: &F,
        dir: &Path,
        plan: SegmentPlan,
    ) -> Result<Self, WalError> {
        let temporary = dir.join(TEMPORARY_FILE_NAME);
        remove_file_if_exists(fs, &temporary)?;
        let file = fs
            .create(&temporary)
            .map_err(WalError::io("create", &temporary))?;
        file.allocate(plan.bytes)
            .map_err(WalError::io("allocate", &temporary))?;
        Self::of(fs, dir, plan, file, 0)
    }

    /// Starts to prepare a segment in the file of the released segment `old`. Returns `None` if
    /// that file has another length.
    pub(crate) fn start_in_released_file(
        fs: &F,
        dir: &Path,
        plan: SegmentPlan,
        old: u64,
    ) -> Result<Option<Self>, WalError> {
        let path = dir.join(released_file_name(old));
        let file = fs.open(&path).map_err(WalError::io("open", &path))?;
        let size = file
            .size()
            .map_err(WalError::io("get the size of", &path))?;
        if size != plan.bytes {
            return Ok(None);
        }
        fs.rename(&path, &dir.join(TEMPORARY_FILE_NAME))
            .map_err(WalError::io("rename", &path))?;
        Self::of(fs, dir, plan, file, plan.bytes).map(Some)
    }

    fn of(
        fs: &F,
        dir: &Path,
        plan: SegmentPlan,
        file: F::File,
        zeroed: u64,
    ) -> Result<Self, WalError> {
        let temporary = dir.join(TEMPORARY_FILE_NAME);
        let salt = fs
            .random()
            .map_err(WalError::io("generate a salt for", &temporary))?;
        let SegmentPlan {
            identity,
            number,
            bytes,
        } = plan;
        let segment = Segment {
            number,
            salt,
            bytes,
            identity,
            path: dir.join(segment_file_name(number)),
            file,
        };
        Ok(Self {
            segment,
            temporary,
            zeroed,
        })
    }

    /// Returns the length of the finished segment in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        self.segment.bytes
    }

    /// Returns true if the whole file is zeroed, so that only
    /// [`SegmentPreparation::finish_segment`] remains to be called.
    pub(crate) fn is_zeroed(&self) -> bool {
        self.zeroed == self.segment.bytes
    }

    /// Zeroes the next part of the file durably. The write bypasses the page cache, from which the log's own writes
    /// would have to evict each page again.
    pub(crate) fn step(&mut self) -> Result<(), WalError> {
        let bytes = ZERO_STEP_BYTES.min(self.segment.bytes - self.zeroed);
        (self.segment.file)
            .write_and_sync_at(self.zeroed, &vec![0; bytes as usize])
            .map_err(|cause| match raftery_fs::is_disk_full(&cause) {
                // The file is discarded then, so its sync is never retried.
                true => WalError::io("write", &self.temporary)(cause),
                false => WalError::sync(&self.temporary)(cause),
            })?;
        self.zeroed += bytes;
        Ok(())
    }

    /// Zeroes the rest of the file, writes the header and renames the file to its final name,
    /// durably.
    pub(crate) fn finish_segment(mut self, fs: &F, dir: &Path) -> Result<Segment<F>, WalError> {
        while !self.is_zeroed() {
            self.zero(ZERO_WRITE_BYTES)?;
        }
        let Self {
            segment, temporary, ..
        } = self;
        segment
            .file
            .write_at(0, &segment.encode_header())
            .map_err(WalError::io("write", &temporary))?;
        segment
            .file
            .sync_data()
            .map_err(WalError::sync(&temporary))?;
        fs.rename(&temporary, &segment.path)
            .map_err(WalError::io("rename", &temporary))?;
        fs.sync_dir(dir).map_err(WalError::sync(dir))?;
        Ok(segment)
    }

    fn zero(&mut self, bytes: u64) -> Result<(), WalError> {
        let bytes = bytes.min(self.segment.bytes - self.zeroed);
        zero(&self.segment.file, self.zeroed, bytes)
            .map_err(WalError::io("write", &self.temporary))?;
        self.zeroed += bytes;
        Ok(())
    }
}

/// Removes an unfinished segment, which frees its space.
pub(crate) fn discard_unfinished_segment<F: Fs>(fs: &F, dir: &Path) -> Result<(), WalError> {
    remove_file_if_exists(fs, &dir.join(TEMPORARY_FILE_NAME))
}

pub(crate) fn remove_file_if_exists<F: Fs>(fs: &F, path: &Path) -> Result<(), WalError> {
    unless_missing(fs.remove_file(path)).map_err(WalError::io("remove", path))?;
    Ok(())
}

/// Fills a part of a new segment with zeros. Merely allocating its blocks would be slower: the
/// first write to each of them would have to sync metadata as well, which adds about half the time
/// of a sync.
fn zero(file: &impl FsFile, offset: u64, bytes: u64) -> io::Result<()> {
    static ZEROS: [u8; 64 << 10] = [0; 64 << 10];
    for done in (0..bytes).step_by(ZEROS.len()) {
        let len = (bytes - done).min(ZEROS.len() as u64) as usize;
        file.write_at(offset + done, &ZEROS[..len])?;
    }
    Ok(())
}
