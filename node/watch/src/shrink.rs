//! Returns the memory of cancelled watchers, which no longer count against any limit.

use std::collections::HashMap;
use std::hash::Hash;

/// Costs nothing unless the table can be halved. The spare room keeps it from growing again at once.
pub(crate) fn shrink_if_sparse<K: Hash + Eq, V>(map: &mut HashMap<K, V>) {
    map.shrink_to(map.len() + map.len() / 8);
}
