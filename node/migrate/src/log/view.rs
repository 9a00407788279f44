//! Shows the segments of an old log with today's version numbers. Nothing else in them differs, so the
//! log's own recovery can tell incomplete writes from damage.

use std::ffi::OsString;
use std::io;
use std::path::Path;

use crc32c::{crc32c, crc32c_append};
use raftery_fs::le::u32_at;
use raftery_fs::{Fs, FsFile};

/// A segment's header, whose last four bytes are its checksum.
pub(super) const HEADER_BYTES: usize = 68;
const HEADER_START: &[u8] = b"rafteryW\x02\0\0\0";
const HEADER_CHECKSUM_AT: usize = 64;
const DATA_START: usize = 4096;
const FRAME_HEADER_BYTES: usize = 24;
const FRAME_VERSION_AT: usize = 21;
const OLD_VERSION: u8 = 2;
const NEW_VERSION: u8 = 1;

pub(super) fn is_old_header(bytes: &[u8]) -> bool {
    bytes.len() >= HEADER_BYTES
        && bytes.starts_with(HEADER_START)
        && u32_at(bytes, HEADER_CHECKSUM_AT) == crc32c(&bytes[..HEADER_CHECKSUM_AT])
}

/// Changes the versions in the bytes from `start` on, of a segment with this header. It tries every position of a
/// frame, because recovery also looks for frames after an invalid one.
fn renumber(segment_header: &[u8], start: usize, bytes: &mut [u8]) {
    if !is_old_header(segment_header) {
        return;
    }
    if start == 0 {
        bytes[8] = NEW_VERSION;
        let checksum = crc32c(&bytes[..HEADER_CHECKSUM_AT]);
        bytes[HEADER_CHECKSUM_AT..HEADER_BYTES].copy_from_slice(&checksum.to_le_bytes());
    }
    let salted = crc32c(&segment_header[24..32]);
    for offset in (start.max(DATA_START)..=start + bytes.len() - FRAME_HEADER_BYTES).step_by(8) {
        let header = &mut bytes[offset - start..][..FRAME_HEADER_BYTES];
        let checksum = |header: &[u8]| {
            let placed = crc32c_append(salted, &(offset as u64).to_le_bytes());
            crc32c_append(placed, &header[4..])
        };
        if header[FRAME_VERSION_AT] == OLD_VERSION && u32_at(header, 0) == checksum(header) {
            header[FRAME_VERSION_AT] = NEW_VERSION;
            let checksum = checksum(header);
            header[..4].copy_from_slice(&checksum.to_le_bytes());
        }
    }
}

fn refused<T>() -> io::Result<T> {
    Err(io::Error::other("the old log is only read"))
}

/// A file system in which files can be read and renamed, but not changed. It takes no locks.
pub(super) struct RenumberedFs<'a, F>(pub(super) &'a F);

impl<F: Fs> Fs for RenumberedFs<'_, F> {
    type File = RenumberedFile<F::File>;

    fn open(&self, path: &Path) -> io::Result<Self::File> {
        self.open_read_only(path)
    }

    fn open_read_only(&self, path: &Path) -> io::Result<Self::File> {
        self.0.open_read_only(path).map(RenumberedFile)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<OsString>> {
        self.0.list(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.0.rename(from, to)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.0.sync_dir(dir)
    }

    fn create(&self, _: &Path) -> io::Result<Self::File> {
        refused()
    }

    fn remove_file(&self, _: &Path) -> io::Result<()> {
        refused()
    }

    fn remove_dir(&self, _: &Path) -> io::Result<()> {
        refused()
    }

    fn create_dir_all(&self, _: &Path) -> io::Result<()> {
        refused()
    }

    fn free_bytes(&self, _: &Path) -> io::Result<u64> {
        refused()
    }

    fn random(&self) -> io::Result<u64> {
        refused()
    }
}

pub(super) struct RenumberedFile<T>(T);

impl<T: FsFile> FsFile for RenumberedFile<T> {
    fn size(&self) -> io::Result<u64> {
        self.0.size()
    }

    /// The disk's errors lose their number, so that recovery doesn't try to read around a bad sector.
    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<()> {
        let read = |at: usize, bytes: &mut [u8]| {
            let read = self.0.read_at(at as u64, bytes);
            read.map_err(|error| io::Error::new(error.kind(), error.to_string()))
        };
        let mut header = [0; HEADER_BYTES];
        read(0, &mut header)?;
        // A header may reach across either end of `buf`.
        let (from, to) = (offset as usize, offset as usize + buf.len());
        let start = from.saturating_sub(FRAME_HEADER_BYTES) / DATA_START * DATA_START;
        let end = (to + HEADER_BYTES).min(self.size()? as usize).max(to);
        let mut bytes = vec![0; end - start];
        read(start, &mut bytes)?;
        renumber(&header, start, &mut bytes);
        buf.copy_from_slice(&bytes[from - start..to - start]);
        Ok(())
    }

    fn sync_and_drop_cache(&self) -> io::Result<()> {
        self.0.sync_and_drop_cache()
    }

    fn write_at(&self, _: u64, _: &[u8]) -> io::Result<()> {
        refused()
    }

    fn allocate(&self, _: u64) -> io::Result<()> {
        refused()
    }

    fn sync_data(&self) -> io::Result<()> {
        refused()
    }
}

#[cfg(test)]
mod tests {
    use raftery_fs::MemFs;

    use super::*;

    #[test]
    fn a_file_reads_the_same_in_any_parts() {
        let mut old = vec![0; 3 * DATA_START];
        old[..HEADER_START.len()].copy_from_slice(HEADER_START);
        let checksum = crc32c(&old[..HEADER_CHECKSUM_AT]);
        old[HEADER_CHECKSUM_AT..HEADER_BYTES].copy_from_slice(&checksum.to_le_bytes());
        let frames = [
            DATA_START,
            2 * DATA_START - 8,
            old.len() - FRAME_HEADER_BYTES,
        ];
        for at in frames {
            old[at + FRAME_VERSION_AT] = OLD_VERSION;
            let covered = [
                &[0; 8],
                &(at as u64).to_le_bytes(),
                &old[at + 4..at + FRAME_HEADER_BYTES],
            ]
            .concat();
            old[at..at + 4].copy_from_slice(&crc32c(&covered).to_le_bytes());
        }
        let file = RenumberedFile(MemFs::new(1).create(Path::new("/log")).unwrap());
        file.0.write_at(0, &old).unwrap();
        let read = |part_bytes: usize| {
            let mut new = vec![0; old.len()];
            for (at, part) in (0..).step_by(part_bytes).zip(new.chunks_mut(part_bytes)) {
                file.read_at(at, part).unwrap();
            }
            new
        };
        let whole = read(old.len());
        assert_eq!(
            frames.map(|at| whole[at + FRAME_VERSION_AT]),
            [NEW_VERSION; 3]
        );
        assert!(read(DATA_START) == whole && read(13) == whole);
    }
}
