//! Fits the member's own buffers to its memory limit: together they take about an eighth of it.

use crate::limits::memory::container_limit_bytes;

const MIB: u64 = 1 << 20;
/// From this limit on, the default sizes fit.
const AMPLE_LIMIT_BYTES: u64 = 2 << 30;

/// The sizes of the buffers under a small memory limit. A single entry always passes, however large it is.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WorkingMemory {
    limit_bytes: u64,
}

impl WorkingMemory {
    /// Returns `None` if the default sizes apply to this process.
    pub(crate) fn of_container() -> Option<Self> {
        let limit_bytes = container_limit_bytes().filter(|it| *it < AMPLE_LIMIT_BYTES)?;
        Some(Self { limit_bytes })
    }

    /// Returns the size of the store's buffer, and the argument of [`raftery_driver::Driver::limit_memory`].
    pub(crate) fn buffer_bytes(self) -> usize {
        (self.limit_bytes / 64).max(2 * MIB) as usize
    }

    /// A start reads a whole segment of the log, and holds the entries of up to two before it opens the store.
    pub(crate) fn segment_bytes_max(self) -> u64 {
        (self.limit_bytes / 8 / MIB).max(8) * MIB
    }
}

/// Returns true if an index of this size may stay in memory while that of a snapshot is built. The buffers are empty
/// meanwhile, so it can have their room.
pub(crate) fn fits_beside_new_index(index_bytes: u64) -> bool {
    container_limit_bytes().is_none_or(|limit| index_bytes <= limit / 8)
}
