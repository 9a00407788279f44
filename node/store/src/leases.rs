//! Leases, as far as puts depend on them: which ones exist, and which keys each will take with it. The
//! caller knows when a lease expires.

use raftery_fs::Fs;

use crate::answer::AnswerOptions;
use crate::applied::AppliedId;
use crate::error::StoreIoError;
use crate::store::Store;
use crate::write::{KeysToDelete, RunningWrite};
use crate::write_lock::WriteLock;

/// The keys of a lease are deleted in parts of this size. Each part frees the memory that the next one needs.
const KEYS_PER_PART: usize = if cfg!(test) { 5 } else { 4_000 };

impl<F: Fs> Store<F> {
    /// Sets which leases exist. Call this after the store was opened or replaced: its files contain the
    /// lease of each key, but no list of leases.
    pub fn set_leases(&mut self, leases: impl Iterator<Item = i64>) {
        self.index.leases.set_existing(leases);
    }

    /// Adds a lease, so that keys can be attached to it. Call this only as a result of applying an
    /// entry.
    pub fn add_lease(&mut self, lease: i64) {
        self.index.leases.add(lease);
    }

    /// Returns all existing leases, in order.
    pub fn leases(&self) -> impl Iterator<Item = i64> {
        self.index.leases.leases()
    }

    /// Returns the keys that are attached to a lease, in order.
    pub fn lease_keys(&self, lease: i64) -> impl DoubleEndedIterator<Item = &[u8]> {
        self.index.leases.keys(lease).map(|key| &**key)
    }

    /// Returns the number of keys that are attached to a lease.
    #[must_use]
    pub fn lease_key_count(&self, lease: i64) -> usize {
        self.index.leases.key_count(lease)
    }

    /// Removes leases and deletes the keys that are attached to them. The keys of each lease are deleted
    /// in one revision, in key order. A lease without keys doesn't change the revision.
    ///
    /// `at` and `meta` are those of [`Store::record_applied`]. After a crash, either everything that the
    /// entry changed is there or nothing.
    ///
    /// # Errors
    /// If a full buffer or segment can't be written. Nothing has changed then.
    pub fn revoke_leases(
        mut store: impl WriteLock<Target = Self>,
        at: AppliedId,
        leases: &[i64],
        meta: Option<&[u8]>,
    ) -> Result<(), StoreIoError> {
        store.log.begin_frame()?;
        let mut write = RunningWrite::new(&mut store, AnswerOptions::UNLIMITED);
        write.may_fail_after_delete = false;
        for lease in leases {
            for _ in 0..write.store.lease_key_count(*lease).div_ceil(KEYS_PER_PART) {
                let mut keys = KeysToDelete::default();
                for key in write.store.index.leases.keys(*lease).take(KEYS_PER_PART) {
                    keys.push(key);
                }
                write.delete(keys);
            }
            write.end_revision();
            write.store.index.leases.remove(*lease);
        }
        write.commit();
        store.log.finish_frame(at, None, meta);
        Ok(())
    }
}
