//! Fault injection for a [`MemFs`].

use std::io;
use std::ops::Range;
use std::path::Path;

use super::MemFs;

/// An injected fault: one operation fails, or all operations from one on.
#[derive(Clone, Copy, Debug)]
pub(super) struct Fault {
    at: u64,
    kind: io::ErrorKind,
    lasts: bool,
}

impl Fault {
    pub(super) fn error_at(self, operation: u64) -> Option<io::ErrorKind> {
        let hits = self.at == operation || (self.lasts && self.at < operation);
        hits.then_some(self.kind)
    }
}

impl MemFs {
    /// Makes operation number `at`, counted from 0, and all later ones fail, as if the process had
    /// died there. `None` removes this fault.
    pub fn stop_at(&self, at: Option<u64>) {
        self.disk().stop_at = at;
    }

    /// Makes only operation number `at`, counted from 0, fail with this error. A failed write may
    /// have written half of its bytes. A failed sync behaves as with [`MemFs::fail_next_sync`].
    pub fn fail_at(&self, at: u64, kind: io::ErrorKind) {
        let lasts = false;
        self.disk().fault = Some(Fault { at, kind, lasts });
    }

    /// Like [`MemFs::fail_at`], but all later operations fail as well, until
    /// [`MemFs::stop_failing`] or a crash.
    pub fn fail_from(&self, at: u64, kind: io::ErrorKind) {
        let lasts = true;
        self.disk().fault = Some(Fault { at, kind, lasts });
    }

    /// Removes the fault that [`MemFs::fail_at`] or [`MemFs::fail_from`] injected.
    pub fn stop_failing(&self) {
        self.disk().fault = None;
    }

    /// Makes the next sync of a file fail. As on Linux, the unsynced pages then count as clean:
    /// reads return them, but no later sync writes them to the disk.
    pub fn fail_next_sync(&self) {
        self.disk().fails_next_sync = true;
    }

    /// Limits the total size of all files; `None` removes the limit. Operations that would exceed
    /// it fail with `StorageFull`. The limit survives crashes.
    pub fn set_capacity(&self, bytes_max: Option<u64>) {
        self.disk().capacity = bytes_max;
    }

    /// Returns the total size of all files.
    #[must_use]
    pub fn used(&self) -> u64 {
        self.disk().used()
    }

    /// If `lies` is true, syncs of files succeed without making anything durable. This shows that a
    /// test would notice a missing sync.
    pub fn ignore_syncs(&self, lies: bool) {
        self.disk().ignores_syncs = lies;
    }

    /// Durably flips one bit (0–7) of a byte, to simulate bit rot.
    ///
    /// # Panics
    /// If the file doesn't exist or is too short.
    pub fn flip_bit(&self, path: &Path, offset: u64, bit: u8) {
        let mut disk = self.disk();
        let node = disk.find(path).expect("the file exists");
        let data = disk.data(node);
        let at = usize::try_from(offset).expect("fits memory");
        data.live[at] ^= 1 << bit;
        if let Some(byte) = data.durable.get_mut(at) {
            *byte ^= 1 << bit;
        }
    }

    /// Like [`MemFs::flip_bit`], but the page cache keeps the intact byte until a crash.
    ///
    /// # Panics
    /// If the file doesn't exist, or the byte isn't durable.
    pub fn flip_bit_below_cache(&self, path: &Path, offset: u64, bit: u8) {
        let mut disk = self.disk();
        let node = disk.find(path).expect("the file exists");
        disk.data(node).durable[offset as usize] ^= 1 << bit;
    }

    /// Makes reads of these bytes fail until something is written over them. A file can have one
    /// such range.
    ///
    /// # Panics
    /// If the file doesn't exist.
    pub fn make_unreadable(&self, path: &Path, bytes: Range<usize>) {
        let mut disk = self.disk();
        let node = disk.find(path).expect("the file exists");
        disk.data(node).unreadable = bytes;
    }

    /// Durably overwrites bytes, as a damaged sector does.
    ///
    /// # Panics
    /// If the file doesn't exist or is too short.
    pub fn overwrite(&self, path: &Path, offset: u64, bytes: &[u8]) {
        let mut disk = self.disk();
        let node = disk.find(path).expect("the file exists");
        let data = disk.data(node);
        let at = usize::try_from(offset).expect("fits memory");
        data.live[at..at + bytes.len()].copy_from_slice(bytes);
        data.durable[at..at + bytes.len()].copy_from_slice(bytes);
    }

    /// Durably truncates a file to `len` bytes, or extends it with zeros.
    ///
    /// # Panics
    /// If the file doesn't exist.
    pub fn set_len(&self, path: &Path, len: usize) {
        let mut disk = self.disk();
        let node = disk.find(path).expect("the file exists");
        let data = disk.data(node);
        data.live.resize(len, 0);
        data.durable.resize(len, 0);
    }
}
