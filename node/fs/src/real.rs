//! The operating system's file system.

use std::ffi::OsString;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, IoSlice, IoSliceMut};
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::{Mutex, OnceLock, PoisonError};
use std::thread;
use std::time::Duration;

use rustix::fs::{
    Advice, FallocateFlags, FlockOperation, IFlags, OFlags, fadvise, fallocate, fcntl_getfl, flock,
    ioctl_getflags, ioctl_setflags, statvfs,
};
use rustix::io::{Errno, ReadWriteFlags, preadv2, pwritev2, retry_on_intr};

use crate::{Fs, FsFile, UNKNOWN_FREE_BYTES, is_sector_error};

/// Pause before another attempt to open a file when there was no file descriptor.
const DESCRIPTOR_RETRY_PAUSE: Duration = Duration::from_millis(20);
const DESCRIPTOR_RETRIES: u32 = 250;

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
}

impl RealFile {
    fn lock_file(file: File) -> io::Result<Self> {
        match flock(&file, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => Ok(Self {
                file,
                direct: OnceLock::new(),
            }),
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
        Ok(RealFile {
            file: with_descriptor(|| File::open(path))?,
            direct: OnceLock::new(),
        })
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
        self.file.read_exact_at(buf, offset)
    }

    fn try_read_at(&self, offset: u64, buf: &mut [u8]) -> bool {
        let parts = &mut [IoSliceMut::new(buf)];
        match preadv2(&self.file, parts, offset, ReadWriteFlags::NOWAIT) {
            Err(error) if is_unavailable(error) => self.read_at(offset, buf).is_ok(),
            read => read == Ok(buf.len()),
        }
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
            Ok(_) | Err(_) => self.read_at(offset, buf)?,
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
            match direct.write_and_sync_at(offset, bytes) {
                // The device needs larger blocks, or the system lacks the call. A normal write of
                // all bytes and a sync are just as durable.
                Err(error) if is_unavailable(error) => {}
                done => return Ok(done?),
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

/// The alignment that `O_DIRECT` may need, both in the file and in memory.
const DIRECT_BLOCK_BYTES: usize = 4096;

/// The write buffer is shrunk to this size after larger writes.
const KEPT_BUFFER_BYTES_MAX: usize = 1 << 20;

fn is_aligned(offset: u64, bytes: &[u8]) -> bool {
    offset.is_multiple_of(DIRECT_BLOCK_BYTES as u64)
        && bytes.len().is_multiple_of(DIRECT_BLOCK_BYTES)
}

/// A file that is written with `O_DIRECT`. A durable write then costs the device one request and
/// one flush, and the kernel neither copies the data nor searches for dirty pages.
#[derive(Debug)]
struct DirectFile {
    file: File,
    /// A copy of the data being written, because `O_DIRECT` needs aligned memory.
    aligned: Mutex<Vec<u8>>,
}

fn open_direct(file: &File, options: &mut OpenOptions) -> io::Result<File> {
    options.custom_flags(OFlags::DIRECT.bits().cast_signed());
    options.open(format!("/proc/self/fd/{}", file.as_raw_fd()))
}

impl DirectFile {
    fn open(file: &File) -> Option<Self> {
        let file = open_direct(file, OpenOptions::new().write(true)).ok()?;
        Some(Self {
            file,
            aligned: Mutex::default(),
        })
    }

    fn write_and_sync_at(&self, mut offset: u64, bytes: &[u8]) -> Result<(), Errno> {
        let mut aligned = self.aligned.lock().unwrap_or_else(PoisonError::into_inner);
        aligned.resize(bytes.len() + DIRECT_BLOCK_BYTES, 0);
        aligned.shrink_to(KEPT_BUFFER_BYTES_MAX);
        let start = aligned.as_ptr().align_offset(DIRECT_BLOCK_BYTES);
        let mut left = &mut aligned[start..start + bytes.len()];
        left.copy_from_slice(bytes);
        while !left.is_empty() {
            let written = match pwritev2(
                &self.file,
                &[IoSlice::new(left)],
                offset,
                ReadWriteFlags::DSYNC,
            ) {
                Err(Errno::INTR) => continue,
                Ok(0) => return Err(Errno::IO),
                written => written?,
            };
            offset += written as u64;
            left = &mut left[written..];
        }
        Ok(())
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
