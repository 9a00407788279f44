//! The file system interface of the write-ahead log and the store. It has few operations, so that
//! tests and the simulator can make each of them fail ([`crate::MemFs`]).

use std::ffi::OsString;
use std::io;
use std::ops::Range;
use std::path::Path;

use rustix::io::Errno;

/// The free space of a file system that reports no size. Everything seems to fit, until a write fails.
pub const UNKNOWN_FREE_BYTES: u64 = u64::MAX;

/// Operations on directories and file names. A new, renamed or removed name is durable only after
/// [`Fs::sync_dir`] of its directory.
///
/// Methods return the operating system's error, unless their documentation says more.
pub trait Fs {
    /// An open file.
    type File: FsFile;

    /// Creates an empty file for reading and writing.
    ///
    /// # Errors
    /// `AlreadyExists` if there is a file of this name.
    fn create(&self, path: &Path) -> io::Result<Self::File>;

    /// Opens an existing file for reading and writing.
    ///
    /// # Errors
    /// `NotFound`; `WouldBlock` if another process has the file open.
    fn open(&self, path: &Path) -> io::Result<Self::File>;

    /// Opens an existing file for reading, even while another process or thread has it open.
    ///
    /// # Errors
    /// `NotFound`.
    fn open_read_only(&self, path: &Path) -> io::Result<Self::File>;

    /// Returns the names in a directory, in no particular order.
    ///
    /// # Errors
    /// `NotFound` if the directory doesn't exist.
    fn list(&self, dir: &Path) -> io::Result<Vec<OsString>>;

    /// Renames a file or directory. Replaces an existing file or empty directory of the new name.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Removes a file.
    fn remove_file(&self, path: &Path) -> io::Result<()>;

    /// Removes an empty directory.
    fn remove_dir(&self, path: &Path) -> io::Result<()>;

    /// Creates a directory and all missing parents. Only their owner can use the new directories.
    fn create_dir_all(&self, path: &Path) -> io::Result<()>;

    /// Makes the names in a directory durable. Callers never retry it after an error.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;

    /// Returns how many bytes new files in a directory can take up in total, or [`UNKNOWN_FREE_BYTES`].
    fn free_bytes(&self, dir: &Path) -> io::Result<u64>;

    /// Returns an unpredictable number, for example the salt in a segment's header.
    fn random(&self) -> io::Result<u64>;
}

/// Returns a function that adds the failed action and its path to an error, and keeps its kind.
pub fn path_error(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> io::Error {
    move |error| {
        let message = format!("cannot {action} {}: {error}", path.display());
        io::Error::new(error.kind(), message)
    }
}

/// Returns the directory that contains `path`.
pub fn parent_dir(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if parent != Path::new("") => parent,
        _ => Path::new("."),
    }
}

/// Turns the error `NotFound` into `None`.
pub fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Returns true if the disk is full, or a quota is used up.
#[must_use]
pub fn is_disk_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}

/// Returns true if `dir` is known not to exist.
pub fn is_dir_missing(fs: &impl Fs, dir: &Path) -> bool {
    dir.parent().is_some()
        && (fs.list(dir)).is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
}

/// Returns the error of a read that hits an unreadable sector. A disk that fails as a whole causes
/// the same error.
#[must_use]
pub fn sector_error() -> io::Error {
    Errno::IO.into()
}

/// Returns true if `error` is the one that [`sector_error`] returns.
#[must_use]
pub fn is_sector_error(error: &io::Error) -> bool {
    error.raw_os_error() == Some(Errno::IO.raw_os_error())
}

/// An open file. Offsets and lengths are in bytes. Methods return the operating system's error,
/// unless their documentation says more.
pub trait FsFile {
    /// Returns the length of the file.
    fn size(&self) -> io::Result<u64>;

    /// Fills `buf` with the bytes from `offset` on.
    ///
    /// # Errors
    /// `UnexpectedEof` if the file is too short.
    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<()>;

    /// Like [`FsFile::read_at`], but returns false instead of an error, and instead of waiting for the disk.
    /// If the system can't tell which bytes are cached, this may wait, but it returns false once reads are slow.
    fn try_read_at(&self, offset: u64, buf: &mut [u8]) -> bool {
        self.read_at(offset, buf).is_ok()
    }

    /// Like [`FsFile::read_at`], but neither uses nor fills the page cache, if the system allows that.
    ///
    /// # Errors
    /// As [`FsFile::read_at`].
    fn read_from_disk_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<()> {
        self.read_at(offset, buf)
    }

    /// Lets the disk begin to read these bytes into the page cache.
    fn read_ahead(&self, _bytes: Range<u64>) {}

    /// Writes all of `bytes` at `offset`. They are durable only after [`FsFile::sync_data`].
    ///
    /// # Errors
    /// After an error it is unknown how many bytes were written.
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;

    /// Writes all of `bytes` at `offset`, and returns once they are durable. Earlier writes may
    /// still need a sync. If the file system supports it, this is one operation; `offset` and the
    /// length must then be multiples of 4096.
    ///
    /// # Errors
    /// As [`FsFile::write_at`] and [`FsFile::sync_data`].
    fn write_and_sync_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.write_at(offset, bytes)?;
        self.sync_data()
    }

    /// Sets the length of the file to `len` bytes and reserves the disk space. New bytes read as
    /// zero.
    ///
    /// # Errors
    /// A full disk is reported here, rather than in the middle of a write.
    fn allocate(&self, len: u64) -> io::Result<()>;

    /// Frees the disk space beyond the end of a complete file. XFS reserves up to twice the length of a growing
    /// file there, and counts it as used while the file is open. No thread may write to the file meanwhile.
    fn release_preallocation(&self) {}

    /// Makes the contents and the length durable.
    ///
    /// # Errors
    /// After an error, unsynced bytes may be lost, yet the system may consider them written. A
    /// second call that succeeds proves nothing.
    fn sync_data(&self) -> io::Result<()>;

    /// Syncs the file and drops it from the page cache, so that later reads come from the disk.
    /// Without this, a read may return bytes that an earlier process wrote but failed to sync.
    ///
    /// If the system can't drop the cache, the file is written again, so that the disk has what reads
    /// return. A file that is open only for reading is then just synced.
    fn sync_and_drop_cache(&self) -> io::Result<()>;
}
