//! Segments: the files of the revision log.
//!
//! The file name is `<number>-<generation>.log`, both as 16 hex digits. Segment numbers increase in
//! log order. Entries are written to segments of generation 0. A rewrite copies the live records of
//! one or more segments to a new file. That file has the number of the last of them, and a higher
//! generation.
//!
//! The header is in the first 4096 bytes, little-endian:
//!
//! ```text
//! offset size
//!      0    8  "rafteryS"
//!      8    4  version of the format: 1
//!     12    4  zero
//!     16    8  number of the segment
//!     24    8  generation
//!     32    8  salt: random, different for each file
//!     40    8  sequence number of the first frame
//!     48    4  CRC-32C of bytes 0..48
//!     52    …  zero, up to 4096
//! ```
//! Frames follow from offset 4096 on ([`crate::frame`]). Files grow as they are written. Allocating
//! them in advance would only make syncs faster, and applying entries doesn't wait for syncs. Once
//! a segment has reached the configured size, the next one is started. The last entry may exceed
//! that size.

use std::io;
use std::path::{Path, PathBuf};

use crc32c::crc32c;
use raftery_fs::{Fs, FsFile, is_sector_error};

use crate::dir::remove_file;
use crate::error::StoreIoError;
use crate::patch::{self, Patches};
use raftery_fs::le::{u32_at, u64_at};

/// Offset of the first frame in a segment. The header has its own page, so appending frames never
/// rewrites it.
pub(crate) const DATA_START: u64 = 4096;

/// Frames are read in parts of about this size, unless a single record is larger.
pub(crate) const FRAME_WINDOW_BYTES: u64 = 256 << 10;

const SEGMENT_MAGIC: &[u8; 8] = b"rafteryS";
const SEGMENT_FORMAT_VERSION: u32 = 1;
const SEGMENT_HEADER_BYTES: usize = 48;

/// One of the ways to read a file.
pub(crate) type Read<F> = fn(&<F as Fs>::File, u64, &mut [u8]) -> io::Result<()>;

/// Identifies a segment file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SegmentId {
    pub(crate) number: u64,
    pub(crate) generation: u64,
}

impl SegmentId {
    /// Returns the ID of segment `number` before any rewrite.
    pub(crate) fn first(number: u64) -> Self {
        Self {
            number,
            generation: 0,
        }
    }

    pub(crate) fn file_name(self) -> String {
        format!("{:016x}-{:016x}.log", self.number, self.generation)
    }

    /// Parses a file name. Returns `None` if it isn't the name of a segment.
    pub(crate) fn of(name: &str) -> Option<Self> {
        let (number, generation) = name.strip_suffix(".log")?.split_once('-')?;
        let id = Self {
            number: u64::from_str_radix(number, 16).ok()?,
            generation: u64::from_str_radix(generation, 16).ok()?,
        };
        (name == id.file_name()).then_some(id)
    }

    /// Returns the segment whose patch file has this name.
    pub(crate) fn of_patches(name: &str) -> Option<Self> {
        Self::of(&format!("{}log", name.strip_suffix(patch::EXTENSION)?))
    }
}

/// An open segment of the revision log.
pub(crate) struct Segment<F: Fs> {
    pub(crate) id: SegmentId,
    pub(crate) salt: u64,
    /// Sequence number of the first frame.
    pub(crate) sequence: u64,
    pub(crate) path: PathBuf,
    pub(crate) file: F::File,
    pub(crate) patches: Patches<F>,
}

impl<F: Fs> Segment<F> {
    /// Creates a segment in `dir`, and replaces the file of an earlier attempt. Neither the file
    /// nor its name are durable yet.
    pub(crate) fn create(
        fs: &F,
        dir: &Path,
        id: SegmentId,
        sequence: u64,
    ) -> Result<Self, StoreIoError> {
        let path = dir.join(id.file_name());
        let salt = fs
            .random()
            .map_err(StoreIoError::io("generate a random salt for", &path, 0))?;
        let segment = Self::create_blank(fs, dir, id, salt)?;
        let segment = Self {
            sequence,
            ..segment
        };
        segment.write(0, &segment.encode_header())?;
        Ok(segment)
    }

    /// Creates a segment without a header. The caller writes the whole file, for example from a
    /// snapshot.
    pub(crate) fn create_blank(
        fs: &F,
        dir: &Path,
        id: SegmentId,
        salt: u64,
    ) -> Result<Self, StoreIoError> {
        let path = dir.join(id.file_name());
        remove_file(fs, &path)?;
        let file = fs
            .create(&path)
            .map_err(StoreIoError::io("create", &path, 0))?;
        Ok(Self {
            id,
            salt,
            sequence: 0,
            patches: Patches::none(),
            path,
            file,
        })
    }

    /// Opens a segment and verifies its header.
    pub(crate) fn open(fs: &F, dir: &Path, id: SegmentId) -> Result<Self, StoreIoError> {
        let path = dir.join(id.file_name());
        let damaged = |reason| StoreIoError::damaged(&path, 0, reason);
        let file = fs.open(&path).map_err(|source| match source.kind() {
            io::ErrorKind::NotFound => damaged("the file is missing"),
            _ => StoreIoError::io("open", &path, 0)(source),
        })?;
        let mut header = [0; SEGMENT_HEADER_BYTES + 4];
        file.read_at(0, &mut header)
            .map_err(|source| match source.kind() {
                io::ErrorKind::UnexpectedEof => damaged("the file is shorter than its header"),
                _ => StoreIoError::io("read", &path, 0)(source),
            })?;
        if &header[..8] != SEGMENT_MAGIC
            || u32_at(&header, SEGMENT_HEADER_BYTES) != crc32c(&header[..SEGMENT_HEADER_BYTES])
        {
            return Err(damaged("header checksum mismatch"));
        }
        let value = u32_at(&header, 8);
        if value != SEGMENT_FORMAT_VERSION {
            return Err(StoreIoError::Unsupported {
                path,
                offset: 0,
                what: "segment format",
                value,
            });
        }
        let found = SegmentId {
            number: u64_at(&header, 16),
            generation: u64_at(&header, 24),
        };
        if found != id {
            return Err(damaged("the header belongs to another segment"));
        }
        Ok(Self {
            id,
            salt: u64_at(&header, 32),
            sequence: u64_at(&header, 40),
            patches: Patches::open(fs, &path),
            path,
            file,
        })
    }

    /// Verifies that the disk still has the header, which a start needs.
    pub(crate) fn check_header(&self) -> Result<(), StoreIoError> {
        let mut header = [0; SEGMENT_HEADER_BYTES + 4];
        self.read_with(F::File::read_from_disk_at, 0, &mut header)?;
        let damaged = || StoreIoError::damaged(&self.path, 0, "header checksum mismatch");
        (self.encode_header().starts_with(&header).then_some(())).ok_or_else(damaged)
    }

    fn encode_header(&self) -> Vec<u8> {
        let mut header = Vec::with_capacity(DATA_START as usize);
        header.extend_from_slice(SEGMENT_MAGIC);
        header.extend_from_slice(&SEGMENT_FORMAT_VERSION.to_le_bytes());
        header.extend_from_slice(&[0; 4]);
        for word in [self.id.number, self.id.generation, self.salt, self.sequence] {
            header.extend_from_slice(&word.to_le_bytes());
        }
        header.extend_from_slice(&crc32c(&header).to_le_bytes());
        header.resize(DATA_START as usize, 0);
        header
    }

    pub(crate) fn sync(&self) -> Result<(), StoreIoError> {
        self.file
            .sync_data()
            .map_err(StoreIoError::sync(&self.path))
    }

    pub(crate) fn write(&self, offset: u64, bytes: &[u8]) -> Result<(), StoreIoError> {
        self.file
            .write_at(offset, bytes)
            .map_err(StoreIoError::io("write", &self.path, offset))
    }

    /// Fills `buf` from `offset` on. Reports a file that is too short and an unreadable sector as
    /// damage.
    pub(crate) fn read(&self, offset: u64, buf: &mut [u8]) -> Result<(), StoreIoError> {
        self.read_with(F::File::read_at, offset, buf)
    }

    pub(crate) fn read_with(
        &self,
        read: Read<F>,
        offset: u64,
        buf: &mut [u8],
    ) -> Result<(), StoreIoError> {
        read(&self.file, offset, buf).map_err(|source| match source.kind() {
            io::ErrorKind::UnexpectedEof => {
                StoreIoError::damaged(&self.path, offset, "the file is too short")
            }
            _ if is_sector_error(&source) => {
                StoreIoError::damaged(&self.path, offset, "the disk has an unreadable sector")
            }
            _ => StoreIoError::io("read", &self.path, offset)(source),
        })
    }

    pub(crate) fn size(&self) -> Result<u64, StoreIoError> {
        self.file
            .size()
            .map_err(StoreIoError::io("get the size of", &self.path, 0))
    }
}
