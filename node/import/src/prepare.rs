//! Reads and checks a whole file before any of it is sent.

use std::path::Path;

use crc32c::crc32c_append;
use raftery_etcd_file::{DataDir, EtcdFile, EtcdMembers, FileError};
use raftery_proto::imports as pb;

use crate::users;

/// The largest key with its value. With it, a step still fits into one entry of the log.
const RECORD_BYTES_MAX: usize = 11 << 20;
/// The most leases that a cluster may have.
const LEASES_MAX: usize = 1_000_000;
/// Progress is reported after so many records.
const RECORDS_PER_REPORT: u64 = 1_024;

/// What the user has chosen.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    /// The revision rises by this number, and all history is compacted. With 0, neither happens.
    pub bump_revision: u64,
    /// Leaves users and roles out, and doesn't turn authentication on.
    pub drop_users: bool,
    /// Accepts a database without a checksum and without its log.
    pub skip_hash_check: bool,
}

/// A file that was read completely.
#[derive(Debug)]
pub struct Prepared {
    pub(crate) file: EtcdFile,
    pub(crate) leases: Vec<pb::Lease>,
    /// `None` if the file has no users and no roles, or if they are dropped.
    pub users: Option<pb::Users>,
    /// Describes the contents.
    pub source: pb::Source,
    /// The members of etcd, if the file is part of a data directory.
    pub members: Option<EtcdMembers>,
}

/// Why a file can't be imported. The caller names the path.
#[derive(Debug, thiserror::Error)]
pub enum PrepareError {
    /// The file is unreadable, damaged or incomplete.
    #[error(transparent)]
    File(#[from] FileError),
    /// A directory has no database.
    #[error("it is a directory without member/snap/db; name a snapshot file or etcd's --data-dir")]
    NoDatabase,
    /// Nothing shows that the file is complete.
    #[error(
        "it has no checksum, so it is cut off, or it is a copy of etcd's member/snap/db that may lack \
         acknowledged writes. Use the whole data directory or `etcdctl snapshot save`, or accept the \
         risk with `raftery import --skip-hash-check`"
    )]
    NoChecksum,
    /// A write exceeds the largest request.
    #[error("the write at revision {revision} has {bytes} bytes; the limit is {RECORD_BYTES_MAX}")]
    TooLarge {
        /// The revision of the write.
        revision: i64,
        /// The size of its key and value.
        bytes: usize,
    },
    /// The file has more leases than a cluster may have.
    #[error("it has more than {LEASES_MAX} leases; revoke some in etcd first")]
    TooManyLeases,
}

impl Prepared {
    /// Checks a snapshot or a data directory. This blocks. `on_progress` gets how much of how much is done.
    ///
    /// # Errors
    /// See [`PrepareError`].
    pub fn open(
        path: &Path,
        options: Options,
        on_progress: impl FnMut(u64, u64),
    ) -> Result<Self, PrepareError> {
        if let Some(dir) = DataDir::find(path) {
            return Self::open_data_dir(&dir, options, on_progress);
        }
        if path.is_dir() {
            return Err(PrepareError::NoDatabase);
        }
        let file = EtcdFile::open(path)?;
        if !file.has_checksum() && !options.skip_hash_check {
            return Err(PrepareError::NoChecksum);
        }
        Self::read(file, None, options, on_progress)
    }

    /// Like [`Prepared::open`], for a data directory whose log may be elsewhere.
    ///
    /// # Errors
    /// See [`PrepareError`].
    pub fn open_data_dir(
        dir: &DataDir,
        options: Options,
        on_progress: impl FnMut(u64, u64),
    ) -> Result<Self, PrepareError> {
        let (file, members) = dir.open()?;
        Self::read(file, Some(members), options, on_progress)
    }

    /// Like [`Prepared::open`], for a snapshot that is open already.
    ///
    /// # Errors
    /// See [`PrepareError`].
    pub fn from_file(
        file: EtcdFile,
        options: Options,
        on_progress: impl FnMut(u64, u64),
    ) -> Result<Self, PrepareError> {
        Self::read(file, None, options, on_progress)
    }

    /// Returns a hash of the users and roles that doesn't depend on passwords; `None` if none are imported.
    #[must_use]
    pub fn users_hash(&self) -> Option<u32> {
        self.users.as_ref().map(users::hash)
    }

    fn read(
        file: EtcdFile,
        members: Option<EtcdMembers>,
        options: Options,
        mut on_progress: impl FnMut(u64, u64),
    ) -> Result<Self, PrepareError> {
        let checked = if file.has_checksum() {
            file.file_bytes()
        } else {
            0
        };
        let total = checked + file.file_bytes();
        file.verify_checksum(|done| on_progress(done, total))?;
        let users = match options.drop_users {
            true => None,
            false => users::read(&file)?,
        };
        let leases = read_leases(&file)?;
        let compact_revision = file.compact_revision()?;
        let mut source = pb::Source {
            revision: compact_revision.max(1),
            compact_revision,
            hash: crc32c_append(0, b"key"),
            leases: leases.len() as u32,
            leases_hash: leases.iter().fold(0, |hash, lease| {
                let hash = crc32c_append(hash, &lease.id.to_be_bytes());
                crc32c_append(hash, &lease.ttl_seconds.to_be_bytes())
            }),
            bump: options.bump_revision,
            ..pb::Source::default()
        };
        if let Some(all) = &users {
            // A cluster takes only one source, so no importer can finish this import without the users.
            source.leases_hash = crc32c_append(source.leases_hash, &users::hash(all).to_be_bytes());
        }
        let mut last = None;
        for record in file.records() {
            let record = record?;
            let (revision, bytes) = (record.revision, record.bytes());
            if bytes > RECORD_BYTES_MAX {
                return Err(PrepareError::TooLarge { revision, bytes });
            }
            let position = Some((revision, record.sub));
            if revision < 1 || std::mem::replace(&mut last, position) == position {
                let what = format!("it has an impossible write at revision {revision}");
                return Err(FileError::Damaged(what).into());
            }
            let (key, value) = record.encode();
            source.hash = crc32c_append(crc32c_append(source.hash, &key), &value);
            source.revision = source.revision.max(revision);
            source.records += 1;
            source.bytes += bytes as u64;
            if source.records.is_multiple_of(RECORDS_PER_REPORT) {
                on_progress(checked + source.bytes, total);
            }
        }
        on_progress(total, total);
        Ok(Self {
            file,
            leases,
            users,
            source,
            members,
        })
    }
}

fn read_leases(file: &EtcdFile) -> Result<Vec<pb::Lease>, PrepareError> {
    let mut leases = Vec::new();
    for lease in file.leases() {
        let lease = lease?;
        if leases.len() == LEASES_MAX {
            return Err(PrepareError::TooManyLeases);
        }
        leases.push(pb::Lease {
            id: lease.id,
            // etcd, too, raises a time that is too short when it starts.
            ttl_seconds: lease.ttl_seconds.max(1).unsigned_abs(),
        });
    }
    Ok(leases)
}
