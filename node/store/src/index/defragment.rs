//! Moves what belongs to single keys into new allocations.
//!
//! The allocator keeps each size in pages of its own, and frees a page only once it is empty. So after scattered
//! deletes, a few keys hold all the pages, whose gaps fit nothing else. New allocations fill the gaps of one page after
//! another. Once all keys have moved, they share few pages, and the others are free.

use super::Index;
use crate::key::Key;

/// A key with more writes stays, because moving it takes too long. Its history is larger than the page that it holds.
const WRITES_MAX: usize = 4_096;
/// Copying so many bytes of a name takes about as long as visiting a write.
const BYTES_PER_VISIT: usize = 1_024;

impl Index {
    pub(crate) fn begin_defragmenting(&mut self) {
        self.unmoved_keys = self.keys.len();
    }

    pub(crate) fn is_defragmenting(&self) -> bool {
        self.unmoved_keys > 0
    }

    /// Moves keys until it has visited about `visits_max` writes. It begins at the last position, since the removal of a
    /// key only ever takes another one to a lower position.
    pub(crate) fn defragment(&mut self, visits_max: usize) {
        self.unmoved_keys = self.unmoved_keys.min(self.keys.len());
        let mut visits = 0;
        while visits < visits_max && self.is_defragmenting() {
            self.unmoved_keys -= 1;
            visits += self.move_key(self.unmoved_keys);
        }
    }

    /// Replaces all references to the key at a position. Returns the number of visits.
    fn move_key(&mut self, position: usize) -> usize {
        let (slot, history) = self.keys.entry_mut(position);
        if history.writes().len() > WRITES_MAX {
            return 1;
        }
        let key = Key::from(&slot[..]);
        let old = std::mem::replace(slot, key.clone());
        history.reallocate();
        let revisions = history.writes().iter().map(|write| write.revision());
        for at in revisions.filter(|at| at.main >= self.complete_from) {
            // The last change up to the write is its own, or the first of its group.
            let after = self.changed.partition_point(|change| change.at() <= at);
            let change = after.checked_sub(1).and_then(|it| self.changed.get_mut(it));
            let change = change.expect("the changes are complete");
            let first = change.at();
            match (at.sub - first.sub).checked_sub(1) {
                None => change.key = key.clone(),
                Some(place) => self.groups.after_mut(first)[place as usize] = key.clone(),
            }
        }
        let visits = history.writes().len()
            + key.len() / BYTES_PER_VISIT
            + self.leases.replace(history.newest_attributes().lease, &key);
        // Few keys are the first of a node in the tree.
        if old.is_shared() {
            self.keys.refresh_tree(position);
        }
        visits
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use crate::testing::TestStore;
    use crate::{DeleteRangeOp, KeyRange, PutOp, WriteOp};

    fn name(number: u16) -> Bytes {
        Bytes::copy_from_slice(&number.to_be_bytes())
    }

    fn delete(store: &mut TestStore, start: u16, end: u16) {
        let (start, end, prev_kv) = (name(start), name(end), false);
        let range = KeyRange::Span { start, end };
        let op = WriteOp::DeleteRange(DeleteRangeOp { range, prev_kv });
        store.apply(&op).unwrap();
    }

    #[test]
    fn no_reference_to_an_old_allocation_is_left() {
        let mut store = TestStore::new();
        (1..3).for_each(|lease| store.store.add_lease(lease));
        for number in (0..300).chain(100..200) {
            let put = PutOp {
                key: name(number),
                lease: i64::from(number % 3),
                ..PutOp::default()
            };
            store.apply(&WriteOp::Put(put)).unwrap();
        }
        delete(&mut store, 20, 80);
        delete(&mut store, 150, 170);
        let revision = store.revision();
        delete(&mut store, 190, 210);
        let old = Vec::from_iter(store.store.index.iter().map(|(key, _)| key.clone()));

        store.store.begin_defragmenting();
        store.store.index.defragment(50);
        // The sweep changes the positions of keys.
        store.apply(&WriteOp::Compact { revision }).unwrap();
        while store.store.sweep() {}
        let memory = store.index_memory();
        while store.store.defragment() {}

        store.sync();
        store.check_invariants();
        assert_eq!(store.index_memory(), memory);
        assert_eq!(old.iter().find(|key| key.is_shared()), None);
    }
}
