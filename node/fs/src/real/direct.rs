//! Reads and writes that bypass the page cache.
//!
//! A sync of the write-ahead log is usually one such write of whole pages. For one page on ext4, that was up to four
//! times as fast as `write` and `fdatasync`. The error of a failed write also belongs to this write, and not to a page
//! that the kernel may have dropped in the meantime.
//!
//! The log's last page is written again, although it has acknowledged frames. If a power failure damages the whole
//! sector, the log is repaired from the leader (ADR 14).

use std::fs::{File, OpenOptions};
use std::io::{self, IoSlice};
use std::os::fd::AsRawFd;
use std::os::unix::fs::OpenOptionsExt;
use std::sync::{Mutex, PoisonError};

use rustix::fs::{OFlags, fstatfs};
use rustix::io::{Errno, ReadWriteFlags, pwritev2};

/// The alignment that `O_DIRECT` may need, both in the file and in memory.
pub(super) const DIRECT_BLOCK_BYTES: usize = 4096;

/// The write buffer is shrunk to this size after larger writes.
const KEPT_BUFFER_BYTES_MAX: usize = 1 << 20;

/// The magic numbers of ext4, XFS and btrfs, which are known to honour `RWF_DSYNC`. Other file systems may
/// accept the flag and ignore it. FUSE in direct mode, for example, leaves it to the server.
const HONOURS_DSYNC: [u32; 3] = [0xef53, 0x5846_5342, 0x9123_683e];

pub(super) fn is_aligned(offset: u64, bytes: &[u8]) -> bool {
    offset.is_multiple_of(DIRECT_BLOCK_BYTES as u64)
        && bytes.len().is_multiple_of(DIRECT_BLOCK_BYTES)
}

pub(super) fn open_direct(file: &File, options: &mut OpenOptions) -> io::Result<File> {
    options.custom_flags(OFlags::DIRECT.bits().cast_signed());
    options.open(format!("/proc/self/fd/{}", file.as_raw_fd()))
}

/// A file that is written with `O_DIRECT`. A durable write then costs the device one request and
/// one flush, and the kernel neither copies the data nor searches for dirty pages.
#[derive(Debug)]
pub(super) struct DirectFile {
    file: File,
    /// `RWF_DSYNC` if the file system honours it, and otherwise empty.
    flags: ReadWriteFlags,
    /// A copy of the data being written, because `O_DIRECT` needs aligned memory.
    aligned: Mutex<Vec<u8>>,
}

impl DirectFile {
    pub(super) fn open(file: &File) -> Option<Self> {
        let file = open_direct(file, OpenOptions::new().write(true)).ok()?;
        let flags = match fstatfs(&file) {
            Ok(found) if HONOURS_DSYNC.contains(&(found.f_type as u32)) => ReadWriteFlags::DSYNC,
            Ok(_) | Err(_) => ReadWriteFlags::empty(),
        };
        Some(Self {
            file,
            flags,
            aligned: Mutex::default(),
        })
    }

    /// Writes all of `bytes`. They are durable after [`DirectFile::finish_write`].
    pub(super) fn write_at(&self, mut offset: u64, bytes: &[u8]) -> Result<(), Errno> {
        let mut aligned = self.aligned.lock().unwrap_or_else(PoisonError::into_inner);
        aligned.resize(bytes.len() + DIRECT_BLOCK_BYTES, 0);
        aligned.shrink_to(KEPT_BUFFER_BYTES_MAX);
        let start = aligned.as_ptr().align_offset(DIRECT_BLOCK_BYTES);
        let mut left = &mut aligned[start..start + bytes.len()];
        left.copy_from_slice(bytes);
        while !left.is_empty() {
            let written = match pwritev2(&self.file, &[IoSlice::new(left)], offset, self.flags) {
                Err(Errno::INTR) => continue,
                Ok(0) => return Err(Errno::IO),
                written => written?,
            };
            offset += written as u64;
            left = &mut left[written..];
        }
        Ok(())
    }

    /// Syncs the file, unless the write itself was durable. The sync uses the descriptor of the write,
    /// because a FUSE server may have a buffer for each open file.
    pub(super) fn finish_write(&self) -> io::Result<()> {
        if self.flags.contains(ReadWriteFlags::DSYNC) {
            return Ok(());
        }
        self.file.sync_data()
    }
}
