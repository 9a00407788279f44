//! Reads a snapshot, or the database of a stopped etcd.

use std::fs::{File, TryLockError};
use std::path::Path;

use aws_lc_rs::digest::{Context, SHA256};
use bytes::Bytes;
use crc32c::crc32c_append;

use crate::bolt::{Bucket, Cursor, Database};
use crate::buckets::Buckets;
use crate::error::FileError;
use crate::record::Record;

const CHECKSUM_BYTES: u64 = 32;
/// A file has a checksum if its size exceeds a multiple of this by the checksum's size.
const SECTOR_BYTES: u64 = 512;
/// A part of this size is still in the processor's cache when it is hashed.
const READ_BYTES: usize = 256 << 10;

/// An opened snapshot or database. etcd can't open the file for writing as long as this value lives.
#[derive(Debug)]
pub struct EtcdFile {
    database: Database,
    buckets: Vec<(Bytes, Bucket)>,
    file_bytes: u64,
}

impl EtcdFile {
    /// Opens a file, and reads its list of buckets.
    ///
    /// # Errors
    /// If the file is unreadable, locked, cut off or of another format.
    pub fn open(path: &Path) -> Result<Self, FileError> {
        // Opening a pipe would wait for its writer.
        if !path.metadata().map_err(FileError::io(path))?.is_file() {
            return Err(FileError::Foreign("it is not a regular file"));
        }
        let file = File::open(path).map_err(FileError::io(path))?;
        // On a file system without locks, no etcd can be running either.
        if let Err(TryLockError::WouldBlock) = file.try_lock_shared() {
            return Err(FileError::Locked);
        }
        Self::from_file(file, path)
    }

    /// Like [`EtcdFile::open`], for a file that is open already. Errors call it `path`.
    ///
    /// # Errors
    /// If the file is unreadable, cut off or of another format.
    pub fn from_file(file: File, path: &Path) -> Result<Self, FileError> {
        let file_bytes = file.metadata().map_err(FileError::io(path))?.len();
        let database = Database::open(file, path, without_checksum(file_bytes))?;
        let buckets = database.buckets()?;
        let file = Self {
            database,
            buckets,
            file_bytes,
        };
        if file.bucket("key").is_none() || file.bucket("meta").is_none() {
            return Err(FileError::Foreign(
                "it is the bbolt database of another program",
            ));
        }
        Ok(file)
    }

    /// Returns the size of the file.
    #[must_use]
    pub fn file_bytes(&self) -> u64 {
        self.file_bytes
    }

    /// Returns the size of the database, which `etcdutl snapshot status` prints.
    #[must_use]
    pub fn database_bytes(&self) -> u64 {
        self.database.bytes()
    }

    /// Returns true if the file ends with a checksum, as a saved snapshot does.
    #[must_use]
    pub fn has_checksum(&self) -> bool {
        without_checksum(self.file_bytes) < self.file_bytes
    }

    /// Compares the file with its checksum, if it has one. `on_progress` gets the bytes read so far.
    ///
    /// # Errors
    /// If they differ, or the file is unreadable.
    pub fn verify_checksum(&self, mut on_progress: impl FnMut(u64)) -> Result<(), FileError> {
        if !self.has_checksum() {
            return Ok(());
        }
        let end = without_checksum(self.file_bytes);
        let (mut hash, mut buffer) = (Context::new(&SHA256), vec![0; READ_BYTES]);
        for offset in (0..end).step_by(READ_BYTES) {
            let part = &mut buffer[..(end - offset).min(READ_BYTES as u64) as usize];
            self.database.read_at(part, offset)?;
            hash.update(part);
            on_progress(offset + part.len() as u64);
        }
        let mut expected = [0; CHECKSUM_BYTES as usize];
        self.database.read_at(&mut expected, end)?;
        (hash.finish().as_ref() == expected)
            .then_some(())
            .ok_or(FileError::Checksum)
    }

    /// Returns all writes. They may include some that the compact revision has made unreadable.
    pub fn records(&self) -> impl Iterator<Item = Result<Record, FileError>> {
        self.pairs("key")
            .map(|pair| pair.and_then(|(key, value)| Record::decode(&key, value)))
    }

    /// Returns the revision that etcd has with this file. This reads all writes.
    ///
    /// # Errors
    /// If the file is unreadable or damaged.
    pub fn revision(&self) -> Result<i64, FileError> {
        let least = self.compact_revision()?.max(1);
        (self.records()).try_fold(least, |newest, record| Ok(record?.revision.max(newest)))
    }

    /// Returns the hash that `etcdutl snapshot status` prints: a CRC-32C of all buckets.
    ///
    /// # Errors
    /// If the file is unreadable or damaged.
    pub fn hash(&self) -> Result<u32, FileError> {
        let mut hash = 0;
        for (name, bucket) in &self.buckets {
            hash = crc32c_append(hash, name);
            for pair in self.database.pairs(Some(bucket)) {
                let (key, value) = pair?;
                hash = crc32c_append(crc32c_append(hash, &key), &value);
            }
        }
        Ok(hash)
    }

    /// Returns the index of the last Raft entry that is in the file.
    ///
    /// # Errors
    /// If the file is damaged.
    pub fn consistent_index(&self) -> Result<u64, FileError> {
        let Some(value) = self.get("meta", "consistent_index")? else {
            return Ok(0);
        };
        let bytes = value[..].try_into();
        Ok(u64::from_be_bytes(bytes.map_err(|_| {
            FileError::damaged("its Raft index is malformed")
        })?))
    }

    pub(crate) fn pairs(&self, bucket: &str) -> Cursor<'_> {
        self.database.pairs(self.bucket(bucket))
    }

    fn bucket(&self, name: &str) -> Option<&Bucket> {
        let found = self.buckets.iter().find(|(found, _)| found == name);
        found.map(|(_, bucket)| bucket)
    }
}

impl Buckets for EtcdFile {
    fn pairs(&self, bucket: &str) -> impl Iterator<Item = Result<(Bytes, Bytes), FileError>> {
        Self::pairs(self, bucket)
    }
}

fn without_checksum(file_bytes: u64) -> u64 {
    match file_bytes % SECTOR_BYTES {
        CHECKSUM_BYTES => file_bytes - CHECKSUM_BYTES,
        _ => file_bytes,
    }
}
