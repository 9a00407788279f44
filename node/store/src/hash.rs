//! A hash of the logical state, to compare members in tests and the simulator.

use std::hash::{DefaultHasher, Hash, Hasher};

use raftery_fs::Fs;

use crate::error::StoreIoError;
use crate::store::Store;

impl<F: Fs> Store<F> {
    /// Returns a hash of all readable writes and both revisions. It is equal on all
    /// members that applied the same entries, even if their files differ. This reads every value,
    /// so it can take long.
    ///
    /// # Errors
    /// If a value can't be read.
    pub fn hash(&self) -> Result<u64, StoreIoError> {
        let mut hash = DefaultHasher::new();
        (self.revision(), self.compact_revision()).hash(&mut hash);
        for (key, history) in self.index.iter() {
            let unreadable = history.unreadable_writes(self.compact_revision());
            let kept = &history.writes()[unreadable..];
            if kept.is_empty() {
                continue;
            }
            key.hash(&mut hash);
            for (at, write) in kept.iter().enumerate() {
                let revision = write.revision();
                (revision.main, revision.sub, write.is_tombstone()).hash(&mut hash);
                if write.is_tombstone() {
                    continue;
                }
                let stored = self.log.read(key, write)?;
                // Hash what the index would answer, so that the hash also reveals a wrong index.
                let attributes = if at + 1 == kept.len() {
                    history.newest_attributes()
                } else {
                    &stored.attributes
                };
                (attributes, &stored.value).hash(&mut hash);
            }
        }
        Ok(hash.finish())
    }
}
