//! Finds all readable writes, for a snapshot in etcd's format.

use raftery_fs::Fs;

use crate::etcd_writes::{ChosenWrites, EtcdWrites};
use crate::index::KEYS_PER_VISIT_MAX;
use crate::key::Key;
use crate::revision_set::RevisionSet;
use crate::store::Store;

/// A visit of the index that finds the writes that were readable when it began.
#[derive(Debug)]
pub struct ExportScope {
    epoch: u64,
    /// The last visited key.
    after: Option<Key>,
    chosen: ChosenWrites,
}

/// The result of [`Store::visit_for_export`].
#[expect(clippy::large_enum_variant, reason = "an export has only one")]
pub enum ExportVisit<F: Fs> {
    /// More keys are to be visited.
    More(ExportScope),
    /// A compaction or a snapshot may have removed writes. The caller must begin again.
    Outdated,
    /// All keys were visited.
    Done(EtcdWrites<F>),
}

impl<F: Fs> Store<F> {
    /// Begins to export all keys with their history, as they are now.
    #[must_use]
    pub fn export(&self) -> ExportScope {
        ExportScope {
            epoch: self.log.epoch,
            after: None,
            chosen: ChosenWrites {
                compact_revision: self.compact_revision(),
                revision: self.revision(),
                recent: 0,
                compacted: RevisionSet::default(),
            },
        }
    }

    /// Visits the next keys.
    #[must_use]
    pub fn visit_for_export(&self, mut scope: ExportScope) -> ExportVisit<F> {
        let chosen = &mut scope.chosen;
        if (scope.epoch, chosen.compact_revision) != (self.log.epoch, self.compact_revision()) {
            return ExportVisit::Outdated;
        }
        let keys = self.index.keys_after(scope.after.as_ref());
        for (count, (key, history)) in (1..).zip(keys) {
            let readable = &history.writes()[history.unreadable_writes(chosen.compact_revision)..];
            let up_to = |main| readable.partition_point(|write| write.revision().main <= main);
            let compacted = &readable[..up_to(chosen.compact_revision)];
            chosen.recent += up_to(chosen.revision) - compacted.len();
            for write in compacted {
                chosen.compacted.insert(write.revision());
            }
            if count == KEYS_PER_VISIT_MAX {
                scope.after = Some(key.clone());
                return ExportVisit::More(scope);
            }
        }
        ExportVisit::Done(self.etcd_writes(scope.chosen))
    }
}
