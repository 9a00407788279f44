//! Reads and checks a whole file before any of it is sent.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::panic::resume_unwind;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use raftery_etcd_file::{Buckets, DataDir, EtcdFile, EtcdMembers, FileError, Record};
use raftery_proto::imports as pb;
use raftery_state::{Growth, MemoryNeed};

use crate::batches::RECORD_OVERHEAD_BYTES;
use crate::memory::{FitError, ImportMemory, room};
use crate::obstacles::{LEASES_MAX, Obstacle};
use crate::packed::{UnpackError, Unpacker};
use crate::source::{Description, Ending, RecordSource, Stopped, Tally, stage_id};
use crate::users;

const REPORT_PERIOD: Duration = Duration::from_millis(50);
/// The search for history holds one key for so many bytes of a memory limit, and so takes at most an eighth of it.
const LIMIT_BYTES_PER_KEY: u64 = 700;
/// The search divides the keys into so many parts, until a part fits. With more keys, their index would not fit either.
const KEY_PARTS: [u64; 3] = [1, 4, 16];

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
    file: Arc<EtcdFile>,
    /// Says for each write of the file whether it is left out. Empty if none is.
    dropped: Vec<bool>,
    /// The size of the keys of all writes in the file.
    key_bytes: u64,
    leases: Vec<pb::Lease>,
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
    /// A packed file is refused.
    #[error(transparent)]
    Unpack(UnpackError),
    /// A directory has no database.
    #[error("it is a directory without member/snap/db; name a snapshot file or etcd's --data-dir")]
    NoDatabase,
    /// Nothing shows that the file is complete.
    #[error(
        "it has no checksum, so it is truncated, or it is a copy of etcd's member/snap/db that may lack acknowledged \
         writes. Use the whole data directory or `etcdctl snapshot save`, or accept the risk with `raftery import \
         --skip-hash-check`"
    )]
    NoChecksum,
    /// A write exceeds the largest request.
    #[error(transparent)]
    TooLarge(Obstacle),
    /// The file has more leases than a cluster may have.
    #[error("it has more than {LEASES_MAX} leases; revoke some in etcd first")]
    TooManyLeases,
}

impl Prepared {
    /// Checks a snapshot, which may be packed, or a data directory. This blocks. `on_progress` gets how much of how
    /// much is done.
    ///
    /// # Errors
    /// See [`PrepareError`].
    pub fn open(
        path: &Path,
        options: Options,
        on_progress: impl FnMut(u64, u64),
    ) -> Result<Self, PrepareError> {
        Self::open_with(path, &Unpacker::default(), options, on_progress)
    }

    /// Like [`Prepared::open`], with a choice of where a packed snapshot is unpacked.
    ///
    /// # Errors
    /// See [`PrepareError`].
    pub fn open_with(
        path: &Path,
        unpacker: &Unpacker,
        options: Options,
        mut on_progress: impl FnMut(u64, u64),
    ) -> Result<Self, PrepareError> {
        if let Some(dir) = DataDir::find(path) {
            return Self::open_data_dir(&dir, options, on_progress);
        }
        if path.is_dir() {
            return Err(PrepareError::NoDatabase);
        }
        // Unpacking counts as half of the work.
        let mut is_packed = false;
        let file = unpacker.open(path, |done, total| {
            is_packed = true;
            on_progress(done, 2 * total);
        });
        let file = file.map_err(|error| match error {
            UnpackError::File(error) => PrepareError::File(error),
            error => PrepareError::Unpack(error),
        })?;
        if !file.has_checksum() && !options.skip_hash_check {
            return Err(PrepareError::NoChecksum);
        }
        Self::check(file, None, options, |done, total| {
            let before = if is_packed { total } else { 0 };
            on_progress(before + done, before + total);
        })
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
        Self::check(file, Some(members), options, on_progress)
    }

    /// Returns true if a restore has written the file with a bumped revision, and no cluster has served it since.
    #[must_use]
    pub fn is_bumped(&self) -> bool {
        self.source.compact_revision == self.source.revision
            && self.file.consistent_index().is_ok_and(|index| index == 1)
    }

    /// Returns a hash of the users and roles that doesn't depend on passwords; `None` if none are imported.
    #[must_use]
    pub fn users_hash(&self) -> Option<u32> {
        self.users.as_ref().map(users::hash)
    }

    /// Returns the same import without the history that its bump drops at the end; `None` if it drops none. A cluster
    /// takes the two for different sources. This blocks, and needs memory for each existing key.
    ///
    /// # Errors
    /// If the file has become unreadable.
    pub fn without_history(&self, limit_bytes: u64) -> Result<Option<Self>, FileError> {
        if self.source.bump == 0 || self.source.compact_revision == self.source.revision {
            return Ok(None);
        }
        let search =
            |parts| find_history(&self.file, parts, limit_bytes / LIMIT_BYTES_PER_KEY).transpose();
        let Some(dropped) = KEY_PARTS.into_iter().find_map(search).transpose()? else {
            return Ok(None);
        };
        let mut live = Self {
            file: Arc::clone(&self.file),
            dropped,
            key_bytes: self.key_bytes,
            leases: self.leases.clone(),
            users: self.users.clone(),
            source: self.source,
            members: self.members.clone(),
        };
        let mut tally = Tally::default();
        for record in live.records() {
            tally.add(&record?);
        }
        let source = tally.finish(self.ending()).source;
        live.source = source;
        Ok((source != self.source).then_some(live))
    }

    /// Reads all writes again to calculate their memory. This blocks, and takes less memory than a member with this
    /// limit has for its index. The result is rough if the data exceeds the limit.
    ///
    /// # Errors
    /// If the file has become unreadable.
    pub fn memory(&self, limit_bytes: Option<u64>) -> Result<ImportMemory, FileError> {
        let (total_bytes, leases) = (self.stage().total_bytes, self.source.leases.into());
        ImportMemory::of(self.records(), total_bytes, leases, limit_bytes)
    }

    /// Returns what to import into members with this memory limit: this source, or [`Prepared::without_history`] if
    /// the history may not fit. This blocks. A cluster that has begun an import takes no other source.
    ///
    /// # Errors
    /// See [`FitError`].
    pub fn fit_into(self, limit_bytes: u64) -> Result<Self, FitError> {
        let room = room(limit_bytes, Growth::Import);
        // The file isn't read again if there is room for a new key in each write. Size classes add up to a quarter.
        let items = self.source.records + u64::from(self.source.leases);
        if items * MemoryNeed::CREATE.bytes + self.key_bytes / 4 * 5 <= room {
            return Ok(self);
        }
        let memory = self.memory(Some(limit_bytes))?;
        if memory.max_bytes > room
            && self.dropped.is_empty()
            && let Some(live) = self.without_history(limit_bytes)?
        {
            return live.fit_into(limit_bytes);
        }
        match memory.min_bytes <= room {
            true => Ok(self),
            false => Err(FitError::NoMemory {
                limit_bytes,
                memory,
            }),
        }
    }

    /// Returns the writes to import, oldest first.
    fn records(&self) -> impl Iterator<Item = Result<Record, FileError>> {
        let mut dropped = self.dropped.iter();
        (self.file.records()).filter(move |record| dropped.next() != Some(&true) || record.is_err())
    }

    fn ending(&self) -> Ending {
        Ending {
            revision: self.source.revision,
            compact_revision: self.source.compact_revision,
            leases: self.leases.clone(),
            users: self.users.clone(),
            bump: self.source.bump,
        }
    }

    fn check(
        file: EtcdFile,
        members: Option<EtcdMembers>,
        options: Options,
        mut on_progress: impl FnMut(u64, u64),
    ) -> Result<Self, PrepareError> {
        let size = file.file_bytes();
        let total = size * (1 + u64::from(file.has_checksum()));
        let scanned = AtomicU64::new(0);
        let described = std::thread::scope(|scope| {
            let (running, ended) = mpsc::channel::<()>();
            let scan = scope.spawn(|| {
                let _running = running;
                describe(&file, options, &scanned)
            });
            let mut report =
                |checked| on_progress(checked + scanned.load(Ordering::Relaxed), total);
            // A wrong checksum explains any error of the scan.
            file.verify_checksum(&mut report)?;
            while ended.recv_timeout(REPORT_PERIOD) == Err(RecvTimeoutError::Timeout) {
                report(total - size);
            }
            scan.join().unwrap_or_else(|panic| resume_unwind(panic))
        });
        let (description, key_bytes) = described?;
        let Description {
            source,
            leases,
            users,
        } = description;
        on_progress(total, total);
        Ok(Self {
            file: Arc::new(file),
            dropped: Vec::new(),
            key_bytes,
            leases,
            users,
            source,
            members,
        })
    }
}

impl RecordSource for Prepared {
    type Error = FileError;

    fn stage(&self) -> pb::Stage {
        pb::Stage {
            id: stage_id(&self.source),
            revision: self.source.revision,
            total_bytes: self.source.bytes + self.source.records * RECORD_OVERHEAD_BYTES as u64,
            records: None,
        }
    }

    fn description(&self) -> Option<Description> {
        Some(Description {
            source: self.source,
            leases: self.leases.clone(),
            users: self.users.clone(),
        })
    }

    fn read(
        &self,
        push: &mut dyn FnMut(Record) -> Result<(), Stopped>,
    ) -> Result<Ending, FileError> {
        for record in self.records() {
            if push(record?).is_err() {
                break;
            }
        }
        Ok(self.ending())
    }
}

/// Checks all contents of a file, and also returns the size of its keys. `scanned` follows the size of the records.
fn describe(
    file: &EtcdFile,
    options: Options,
    scanned: &AtomicU64,
) -> Result<(Description, u64), PrepareError> {
    let ending = Ending {
        revision: 1,
        users: (!options.drop_users).then(|| file.users()).transpose()?,
        leases: read_leases(file)?,
        compact_revision: file.compact_revision()?,
        bump: options.bump_revision,
    };
    let (mut tally, mut last, mut key_bytes) = (Tally::default(), None, 0);
    for record in file.records() {
        let record = record?;
        let revision = record.revision;
        if let Some(large @ Obstacle::LargeWrite { .. }) = Obstacle::of_record(&record) {
            return Err(PrepareError::TooLarge(large));
        }
        let position = Some((revision, record.sub));
        if revision < 1 || std::mem::replace(&mut last, position) == position {
            let what = format!("it has an impossible write at revision {revision}");
            return Err(FileError::Damaged(what).into());
        }
        tally.add(&record);
        key_bytes += record.key.len() as u64;
        scanned.store(tally.0.bytes, Ordering::Relaxed);
    }
    Ok((tally.finish(ending), key_bytes))
}

/// Says for each write whether it is a delete, or followed by another write of its key.
/// Reads the file once for each part of the keys. Returns `None` if a part has more than `keys_max`.
fn find_history(
    file: &EtcdFile,
    parts: u64,
    keys_max: u64,
) -> Result<Option<Vec<bool>>, FileError> {
    // A hash of 128 bits stands for a key, which may be long.
    let hashers = [RandomState::new(), RandomState::new()];
    let mut history = Vec::new();
    for part in 0..parts {
        let mut newest = HashMap::new();
        for (at, record) in file.records().enumerate() {
            let record = record?;
            if at == history.len() {
                history.push(record.put.is_none());
            }
            let key = hashers.each_ref().map(|it| it.hash_one(&record.key));
            let replaced = match record.put {
                _ if key[0] % parts != part => None,
                Some(_) => newest.insert(key, at),
                None => newest.remove(&key),
            };
            if let Some(at) = replaced {
                history[at] = true;
            }
            if newest.len() as u64 > keys_max {
                return Ok(None);
            }
        }
    }
    Ok(Some(history))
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
            ttl_seconds: lease.ttl_seconds.max(0).unsigned_abs(),
        });
    }
    Ok(leases)
}
