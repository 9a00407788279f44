//! Checks the invariants of the whole store.

use std::collections::BTreeMap;

use raftery_fs::Fs;

use crate::blobs;
use crate::history::Slot;
use crate::segment::DATA_START;
use crate::store::Store;

impl<F: Fs> Store<F> {
    /// Checks the invariants of the index and the log, and the accounting of live bytes. This
    /// visits the whole store, so it is meant for tests and the simulator.
    ///
    /// # Panics
    /// If an invariant doesn't hold.
    pub fn check_invariants(&self) {
        self.index.check_invariants();
        self.log.check_invariants();
        self.check_lease_keys();
        let mut live: BTreeMap<Slot, u64> = BTreeMap::new();
        for (key, history) in self.index.iter() {
            for write in history.writes() {
                *live.entry(write.location.slot).or_default() += write.record_bytes(key);
            }
        }
        for (number, kept) in self.blobs.iter() {
            let bytes = kept.record_bytes(&blobs::blob_key(number));
            *live.entry(kept.location.slot).or_default() += bytes;
        }
        for slot in &self.log.order {
            let state = self.log.table.get(*slot);
            let live = live.remove(slot).unwrap_or(0);
            assert_eq!(state.live_bytes, live, "{:?}", state.segment.id);
            assert!(state.live_bytes + state.orphan_bytes <= state.record_bytes);
        }
    }

    /// Checks the bound on space that holds whenever maintenance has nothing left to do: without
    /// their headers, the sealed segments take at most twice the live bytes and two segments.
    ///
    /// # Errors
    /// If they take more. The text names the sizes.
    pub fn check_space_bound(&self) -> Result<(), String> {
        let files: u64 = (self.log.listed())
            .map(|state| state.bytes - DATA_START)
            .sum();
        let live: u64 = self.log.listed().map(|state| state.live_bytes).sum();
        if files > 2 * live + 2 * self.log.segment_bytes {
            return Err(format!("{live} live bytes take {files} bytes of segments"));
        }
        Ok(())
    }

    fn check_lease_keys(&self) {
        let mut attached: BTreeMap<i64, Vec<&[u8]>> = BTreeMap::new();
        for (key, history) in self.index.iter() {
            let lease = history.newest_attributes().lease;
            if lease != 0 {
                attached.entry(lease).or_default().push(key);
            }
        }
        for lease in self.leases() {
            let keys = attached.remove(&lease).unwrap_or_default();
            assert!(self.lease_keys(lease).eq(keys), "keys of lease {lease:x}");
        }
        assert!(
            attached.is_empty(),
            "keys have leases that don't exist: {attached:?}"
        );
    }
}
