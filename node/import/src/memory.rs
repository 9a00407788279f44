//! The memory that imported data takes in a member, and the memory limit that it needs.

use std::fmt;

use raftery_etcd_file::{Buckets, EtcdFile, FileError, Record};
use raftery_state::{Growth, MemoryLimit, StoredMemory};
use raftery_store::IndexForecast;

use crate::batches::RECORD_OVERHEAD_BYTES;
use crate::step_size::STEP_BYTES;

const MIB: u64 = 1 << 20;
/// No lower limit is recommended, however little data there is.
const LIMIT_MIB_MIN: u64 = 64;
/// An index of this size is forecast exactly by a process that has little memory itself.
const STREAM_EXACT_BYTES_MAX: u64 = 32 * MIB;

/// The memory of a source's index and leases. It is displayed as advice, in whole sentences.
#[derive(Clone, Copy, Debug)]
pub struct ImportMemory {
    /// The import fails unless a member has room for this.
    pub min_bytes: u64,
    /// The import needs no more than this.
    pub max_bytes: u64,
}

/// Why [`crate::Prepared::fit_into`] has failed.
#[derive(Debug, thiserror::Error)]
pub enum FitError {
    /// The file has become unreadable.
    #[error(transparent)]
    File(#[from] FileError),
    /// The import would run out of memory.
    #[error(
        "the data does not fit into a member's memory limit of {} MiB. {memory} Raise the limit, or compact the \
         source", .limit_bytes / MIB
    )]
    NoMemory {
        /// The limit that is too low.
        limit_bytes: u64,
        /// What the data needs.
        memory: ImportMemory,
    },
}

impl ImportMemory {
    /// Reads all records and leases of a file. This blocks.
    ///
    /// # Errors
    /// If the file is unreadable or damaged.
    pub fn of_file(file: &EtcdFile) -> Result<Self, FileError> {
        let leases = file.leases().map(|lease| lease.map(|_| 1_u64));
        Self::of(file.records(), 0, leases.sum::<Result<u64, _>>()?, None)
    }

    /// Like [`ImportMemory::of_file`], in little memory. `read` passes on all records, and returns the number of leases.
    /// If there are many keys, later writes may count as new keys.
    ///
    /// # Errors
    /// Those of `read`.
    pub fn of_stream<E>(
        read: impl FnOnce(&mut dyn FnMut(Record)) -> Result<u64, E>,
    ) -> Result<Self, E> {
        Self::forecast(read, 0, STREAM_EXACT_BYTES_MAX)
    }

    /// Returns a memory limit that is enough for the import.
    #[must_use]
    pub fn limit_bytes(self) -> u64 {
        self.limit_mib_for(Growth::Import) * MIB
    }

    /// `unsent_bytes` is the size of all steps. With 0, `min_bytes` says nothing about the keys.
    pub(crate) fn of(
        records: impl Iterator<Item = Result<Record, FileError>>,
        unsent_bytes: u64,
        leases: u64,
        limit_bytes: Option<u64>,
    ) -> Result<Self, FileError> {
        let exact_bytes_max = limit_bytes.map_or(u64::MAX, |it| room(it, Growth::Import));
        let read = |add: &mut dyn FnMut(Record)| {
            for record in records {
                add(record?);
            }
            Ok(leases)
        };
        Self::forecast(read, unsent_bytes, exact_bytes_max)
    }

    fn forecast<E>(
        read: impl FnOnce(&mut dyn FnMut(Record)) -> Result<u64, E>,
        mut unsent_bytes: u64,
        exact_bytes_max: u64,
    ) -> Result<Self, E> {
        let mut index = IndexForecast::exact_up_to(exact_bytes_max);
        let (mut writes, mut min_bytes) = (0, u64::MAX);
        let leases = read(&mut |record| {
            let bytes = record.bytes() + RECORD_OVERHEAD_BYTES;
            // Members check their memory before each step, so the last one may exceed it. That step may begin here.
            if unsent_bytes <= bytes.max(STEP_BYTES) as u64 {
                min_bytes = min_bytes.min(index.min_bytes());
            }
            unsent_bytes = unsent_bytes.saturating_sub(bytes as u64);
            let lease = record.put.map(|put| put.lease);
            index.add((record.revision, record.sub), &record.key, lease);
            writes += 1;
        })?;
        let demanded = StoredMemory::import_bytes_min(writes, leases);
        let lease_bytes = StoredMemory::import_bytes_min(0, leases);
        Ok(Self {
            min_bytes: min_bytes.min(index.min_bytes()).max(demanded),
            max_bytes: (index.max_bytes() + lease_bytes).max(demanded),
        })
    }

    fn limit_mib_for(self, growth: Growth) -> u64 {
        let mut mib = (self.max_bytes / MIB).max(LIMIT_MIB_MIN);
        while room(mib * MIB, growth) <= self.max_bytes {
            mib += 1;
        }
        mib
    }
}

impl fmt::Display for ImportMemory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [import, create] = [Growth::Import, Growth::Create].map(|it| self.limit_mib_for(it));
        write!(
            f,
            "The keys and their revisions take up to {} MiB of memory. A limit of {import} MiB is enough to import \
             them.",
            self.max_bytes.div_ceil(MIB)
        )?;
        if create > import {
            write!(f, " Below {create} MiB, new keys may then be rejected.")?;
        }
        Ok(())
    }
}

/// Returns how much of a memory limit the stored state may take.
pub(crate) fn room(bytes: u64, growth: Growth) -> u64 {
    let compacts = false;
    MemoryLimit { bytes, compacts }.bytes_max(growth)
}
