//! The operating system's file system.

mod direct;
mod read_delays;

use std::ffi::OsString;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, IoSliceMut};
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use rustix::fs::{
    Advice, FallocateFlags, FlockOperation, IFlags, OFlags, fadvise, fallocate, fcntl_getfl, flock,
    ioctl_getflags, ioctl_setflags, statvfs,
};
use rustix::io::{Errno, ReadWriteFlags, preadv2, retry_on_intr};

use self::direct::{DIRECT_BLOCK_BYTES, DirectFile, is_aligned, open_direct};
use self::read_delays::ReadDelays;
use crate::{Fs, FsFile, UNKNOWN_FREE_BYTES, is_sector_error};

/// Pause before another attempt to open a file when there was no file descriptor.
const DESCRIPTOR_RETRY_PAUSE: Duration = Duration::from_millis(20);
const DESCRIPTOR_RETRIES: u32 = 250;
/// The unit of `st_blocks`.
const STAT_BLOCK_BYTES: u64 = 512;
/// A file may take this much more space than its length for its last block and its metadata.
const FILE_OVERHEAD_BYTES_MAX: u64 = 64 << 10;

/// The delays of all files that lack `RWF_NOWAIT`. They share a disk, so one file predicts the others.
static READ_DELAYS: ReadDelays = ReadDelays::new();

/// The operating system's file system. Files are locked while they are open, because two nodes in
/// one data directory would destroy each other's log.
#[derive(Clone, Copy, Debug, Default)]
pub struct RealFs;

/// An open file of [`RealFs`].
#[derive(Debug)]
pub struct RealFile {
    file: File,
    /// The same file opened with `O_DIRECT`, for [`FsFile::write_and_sync_at`]. Opened on first
    /// use; `None` if the file system doesn't support it.
    direct: OnceLock<Option<DirectFile>>,
    /// Set when the system refuses `RWF_NOWAIT` for this file. Its reads are timed from then on.
    lacks_nowait: AtomicBool,
}

impl RealFile {
    fn new(file: File) -> Self {
        Self {
            file,
            direct: OnceLock::new(),
            lacks_nowait: AtomicBool::new(false),
        }
    }

    fn lock_file(file: File) -> io::Result<Self> {
        match flock(&file, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => Ok(Self::new(file)),
            Err(Errno::WOULDBLOCK) => Err(io::Error::new(
                io::ErrorKind::WouldBlock,
                "another process has locked it. Stop the node that uses this data directory, or \
                 choose another one with --data-dir",
            )),
            Err(error) => Err(error.into()),
        }
    }

    /// Writes each block over itself, so that the disk gets those that only the page cache has.
    fn write_again(&self) -> io::Result<()> {
        if !fcntl_getfl(&self.file)?.contains(OFlags::RDWR) {
            return Ok(());
        }
        let (size, mut block) = (self.size()?, [0; DIRECT_BLOCK_BYTES]);
        for offset in (0..size).step_by(DIRECT_BLOCK_BYTES) {
            let left = usize::try_from(size - offset).unwrap_or(usize::MAX);
            let block = &mut block[..left.min(DIRECT_BLOCK_BYTES)];
            match self.read_at(offset, block) {
                Ok(()) => self.write_at(offset, block)?,
                // The cache doesn't have this block, and the caller's read will report it.
                Err(error) if is_sector_error(&error) => {}
                Err(error) => return Err(error),
            }
        }
        self.sync_data()
    }
}

/// Returns true if the kernel, an emulator, a seccomp filter or the file system doesn't offer a call.
fn is_unavailable(error: Errno) -> bool {
    [Errno::NOSYS, Errno::PERM, Errno::OPNOTSUPP, Errno::INVAL].contains(&error)
}

/// Calls `open` again, for some seconds, while this process or the system has no file descriptor left.
/// That says nothing about the disk, so a member should not end because of it.
fn with_descriptor<T>(open: impl Fn() -> io::Result<T>) -> io::Result<T> {
    for _ in 0..DESCRIPTOR_RETRIES {
        match open() {
            Err(error)
                if [Some(Errno::MFILE), Some(Errno::NFILE)]
                    .contains(&Errno::from_io_error(&error)) =>
            {
                thread::sleep(DESCRIPTOR_RETRY_PAUSE);
            }
            opened => return opened,
        }
    }
    open()
}

impl Fs for RealFs {
    type File = RealFile;

    fn create(&self, path: &Path) -> io::Result<RealFile> {
        let mut options = OpenOptions::new();
        options.read(true).write(true).create_new(true).mode(0o600);
        RealFile::lock_file(with_descriptor(|| options.open(path))?)
    }

    fn open(&self, path: &Path) -> io::Result<RealFile> {
        let mut options = OpenOptions::new();
        options.read(true).write(true);
        RealFile::lock_file(with_descriptor(|| options.open(path))?)
    }

    fn open_read_only(&self, path: &Path) -> io::Result<RealFile> {
        with_descriptor(|| File::open(path)).map(RealFile::new)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<OsString>> {
        with_descriptor(|| fs::read_dir(dir))?
            .map(|entry| Ok(entry?.file_name()))
            .collect()
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        fs::remove_dir(path)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        with_descriptor(|| File::open(dir))?.sync_all()
    }

    fn free_bytes(&self, dir: &Path) -> io::Result<u64> {
        match statvfs(dir) {
            Ok(found) if found.f_blocks > 0 => Ok(found.f_bavail.saturating_mul(found.f_frsize)),
            Err(error) if !is_unavailable(error) => Err(error.into()),
            Ok(_) | Err(_) => Ok(UNKNOWN_FREE_BYTES),
        }
    }

    fn random(&self) -> io::Result<u64> {
        getrandom::u64().map_err(io::Error::other)
    }
}

impl FsFile for RealFile {
    fn size(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<()> {
        let began = self.lacks_nowait.load(Ordering::Relaxed).then(Instant::now);
        let read = self.file.read_exact_at(buf, offset);
        if let Some(began) = began {
            READ_DELAYS.record(buf.len(), began.elapsed());
        }
        read
    }

    fn try_read_at(&self, offset: u64, buf: &mut [u8]) -> bool {
        if !self.lacks_nowait.load(Ordering::Relaxed) {
            let parts = &mut [IoSliceMut::new(buf)];
            match preadv2(&self.file, parts, offset, ReadWriteFlags::NOWAIT) {
                Err(error) if is_unavailable(error) => {
                    self.lacks_nowait.store(true, Ordering::Relaxed);
                }
                read => return read == Ok(buf.len()),
            }
        }
        !READ_DELAYS.are_high() && self.read_at(offset, buf).is_ok()
    }

    fn read_from_disk_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<()> {
        let skipped = (offset % DIRECT_BLOCK_BYTES as u64) as usize;
        let wanted = skipped..skipped + buf.len();
        let bytes = wanted.end.next_multiple_of(DIRECT_BLOCK_BYTES);
        let mut memory = vec![0; bytes + DIRECT_BLOCK_BYTES];
        let start = memory.as_ptr().align_offset(DIRECT_BLOCK_BYTES);
        let blocks = &mut memory[start..start + bytes];
        let direct = open_direct(&self.file, OpenOptions::new().read(true));
        match direct.and_then(|file| file.read_at(blocks, offset - skipped as u64)) {
            Ok(read) if read >= wanted.end => buf.copy_from_slice(&blocks[wanted]),
            Err(error) if is_sector_error(&error) => return Err(error),
            Ok(_) | Err(_) => self.file.read_exact_at(buf, offset)?,
        }
        Ok(())
    }

    fn read_ahead(&self, bytes: Range<u64>) {
        if let Some(len) = NonZeroU64::new(bytes.end - bytes.start) {
            // Without it, the reads only take longer.
            let _ = fadvise(&self.file, bytes.start, Some(len), Advice::WillNeed);
        }
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all_at(bytes, offset)
    }

    fn write_and_sync_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let direct = self.direct.get_or_init(|| DirectFile::open(&self.file));
        if let Some(direct) = direct
            && is_aligned(offset, bytes)
        {
            match direct.write_at(offset, bytes) {
                Ok(()) => return direct.finish_write(),
                // The device needs larger blocks, or the system lacks the call. A normal write of
                // all bytes and a sync are just as durable.
                Err(error) if is_unavailable(error) => {}
                Err(error) => return Err(error.into()),
            }
        }
        self.write_at(offset, bytes)?;
        self.sync_data()
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        // Otherwise btrfs needs new space for each overwrite. Other file systems refuse the flag.
        if let Ok(flags) = ioctl_getflags(&self.file) {
            let _ = ioctl_setflags(&self.file, flags | IFlags::NOCOW);
        }
        match retry_on_intr(|| fallocate(&self.file, FallocateFlags::empty(), 0, len)) {
            // Some systems can't reserve space. The log writes zeros to the whole file anyway.
            Err(error) if is_unavailable(error) => self.file.set_len(len),
            done => Ok(done?),
        }
    }

    fn release_preallocation(&self) {
        // The check is independent of the type of the file system, because overlayfs and FUSE may hide XFS.
        if let Ok(found) = self.file.metadata()
            && found.blocks() * STAT_BLOCK_BYTES > found.len() + FILE_OVERHEAD_BYTES_MAX
        {
            // If this fails, XFS releases the space by itself after some minutes.
            let _ = self.file.set_len(found.len());
        }
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn sync_and_drop_cache(&self) -> io::Result<()> {
        self.file.sync_data()?;
        match fadvise(&self.file, 0, None, Advice::DontNeed) {
            Err(error) if is_unavailable(error) => self.write_again(),
            done => Ok(done?),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_past_the_cache_and_through_it_is_one_file() {
        let dir = tempfile::tempdir().unwrap();
        let file = RealFs.create(&dir.path().join("file")).unwrap();
        file.allocate(16_384).unwrap();
        file.write_at(0, &[1; 16_384]).unwrap();
        file.write_and_sync_at(4_096, &[2; 8_192]).unwrap();
        file.write_at(8_190, &[3; 4]).unwrap();
        // This write isn't aligned to blocks.
        file.write_and_sync_at(12_290, &[4; 10]).unwrap();
        file.write_and_sync_at(0, &[5; 4_096]).unwrap();

        let mut found = vec![0; 16_384];
        file.read_at(0, &mut found).unwrap();
        let mut expected = vec![1; 16_384];
        expected[..4_096].fill(5);
        expected[4_096..12_288].fill(2);
        expected[8_190..8_194].fill(3);
        expected[12_290..12_300].fill(4);
        assert!(found == expected);
    }

    #[test]
    fn releasing_preallocated_space_keeps_the_bytes_of_a_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        let file = RealFs.create(&path).unwrap();
        file.write_at(0, &[1; 10_000]).unwrap();
        // Not every file system can reserve space beyond the end of a file.
        let _ = fallocate(&file.file, FallocateFlags::KEEP_SIZE, 0, 4 << 20);
        file.release_preallocation();
        assert!(path.metadata().unwrap().blocks() * STAT_BLOCK_BYTES < 1 << 20);
        assert!(fs::read(&path).unwrap() == [1; 10_000]);
    }

    #[test]
    fn a_file_that_is_written_again_keeps_its_bytes() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        let bytes: Vec<u8> = (0..251).cycle().take(10_000).collect();
        let file = RealFs.create(&path).unwrap();
        file.write_at(0, &bytes).unwrap();
        file.file.set_modified(std::time::UNIX_EPOCH).unwrap();
        RealFs.open_read_only(&path).unwrap().write_again().unwrap();
        file.write_again().unwrap();
        assert!(path.metadata().unwrap().modified().unwrap() > std::time::UNIX_EPOCH);
        assert!(fs::read(&path).unwrap() == bytes);
    }
}
