//! Returns the memory of cancelled watchers, which no longer count against any limit.

use std::collections::HashMap;
use std::hash::Hash;

/// Shrinks a map that is less than a third full. A map that has just grown is half full.
pub(crate) fn shrink_if_sparse<K: Hash + Eq, V>(map: &mut HashMap<K, V>) {
    if 3 * map.len() < map.capacity() {
        map.shrink_to_fit();
    }
}
