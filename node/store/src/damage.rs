//! Keeps track of damaged segments, and decides what is done with each of them next.

use raftery_fs::Fs;
use tracing::warn;

use crate::error::StoreIoError;
use crate::finding::{self, Finding, LiveWrite};
use crate::log::SegmentState;
use crate::record::Namespace;
use crate::repair::Purpose;
use crate::segment::DATA_START;
use crate::store::Store;

/// A summary of the damage that the store has found.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DamageStatus {
    /// The number of segments with damage that isn't repaired.
    pub segments: usize,
    /// The number of values that can't be read although they are needed. A value is needed until it is compacted.
    pub lost_values: usize,
    /// Whether the store has work to do for these segments. Otherwise each has lost values, and none keeps the store
    /// from opening.
    pub is_repairing: bool,
    /// Whether a restart restores the lost values: it cuts the store off before them, and the Raft log still has
    /// all later entries.
    pub needs_replay: bool,
    /// The number of damaged segments that were replaced by intact ones since the store was opened.
    pub repaired_segments: u64,
}

impl<F: Fs> Store<F> {
    /// Returns an error if damage has been found and isn't repaired.
    ///
    /// # Errors
    /// [`StoreIoError::Damaged`].
    pub fn check(&self) -> Result<(), StoreIoError> {
        self.log.damage.check()?;
        self.findings().next().map_or(Ok(()), |(_, state, it)| {
            let path = &state.segment.path;
            Err(StoreIoError::damaged(path, it.offset, it.reason))
        })
    }

    /// Returns the damage that is known. It includes what reads and scans had found at the last call of
    /// [`Store::record_damage`].
    #[must_use]
    pub fn damage(&self) -> DamageStatus {
        let lost = self.findings().map(|(.., it)| self.count_lost(it));
        DamageStatus {
            segments: self.findings().count(),
            lost_values: lost.sum(),
            is_repairing: self.findings().any(|(.., it)| !self.is_settled(it)),
            needs_replay: self.needs_replay(),
            repaired_segments: self.repaired_segments,
        }
    }

    /// Tells the store that the Raft log has all entries after `index`; see [`DamageStatus::needs_replay`].
    pub fn set_log_base(&mut self, index: u64) {
        self.log_base = Some(index);
    }

    /// Durably records the damage that reads and scans have found. If it is in the newest segment, that segment is
    /// sealed. [`Store::next_rewrite`] returns the repairs; the one of that segment needs a checkpoint first.
    ///
    /// # Errors
    /// The file system's errors. If the disk is full, the call can be repeated.
    pub fn record_damage(&mut self) -> Result<(), StoreIoError> {
        self.take_damage_reports();
        let log = &mut self.log;
        for slot in &log.order {
            let state = log.table.get_mut(*slot);
            if let Some(finding) = state.finding.as_mut().filter(|it| !it.is_recorded) {
                finding::record(&*log.fs, &log.dir, &state.segment.path)?;
                finding.is_recorded = true;
            }
        }
        let newest = log.table.get(log.newest_slot());
        let is_examined = newest.finding.as_ref().is_some_and(|it| it.lost.is_some());
        // After a crash, an empty segment may lack the end of its header.
        if is_examined && newest.bytes > DATA_START && !self.needs_replay() {
            self.log.start_segment()?;
        }
        Ok(())
    }

    /// Gives up the blobs that are lost, so that their segments can be repaired. This is for a member that can't be
    /// replaced by one with an intact copy. Until that repair, the next start finds the blobs again.
    pub fn drop_lost_blobs(&mut self) {
        let lost = self
            .findings()
            .flat_map(|(.., it)| it.lost.iter().flatten());
        let blobs = lost.filter(|it| it.namespace == Namespace::Blobs);
        let keys = Vec::from_iter(blobs.map(|it| it.key.clone()));
        for key in keys {
            if let Some(kept) = self.blobs.remove(&key) {
                let state = self.log.table.get_mut(kept.location.slot);
                state.live_bytes -= kept.record_bytes(&key);
                warn!(segment = %state.segment.path.display(), "gave up a damaged block of the ledger, which contains no keys");
            }
        }
    }

    /// Turns the reports of readers into findings. A reader may have kept a segment that is gone.
    pub(crate) fn take_damage_reports(&mut self) {
        for (path, (offset, reason)) in self.log.damage.take() {
            let log = &self.log;
            let has_path = |slot: &&_| log.table.get(**slot).segment.path == path;
            let Some(&slot) = log.order.iter().find(has_path) else {
                continue;
            };
            // The repair of any other segment reads all its records anyway.
            let may_be_new = (log.table.get(slot).finding.as_ref()).is_some_and(|it| {
                let mut lost = it.lost.iter().flatten();
                self.is_settled(it) && !lost.any(|it| it.write.location.offset() == offset)
            });
            let state = self.log.table.get_mut(slot);
            if let Some(finding) = &mut state.finding {
                finding.is_outdated |= may_be_new;
            } else {
                warn!(segment = %path.display(), offset, reason, "found damage in the store; check this member's disk");
                (state.finding, state.wants_outline) = (Some(Finding::new(offset, reason)), false);
            }
        }
    }

    /// Returns the position in `log.order` of the segment that must be rewritten next for the sake of a damaged one.
    pub(crate) fn choose_for_repair(&self) -> Option<usize> {
        if let Some((at, ..)) = self
            .findings()
            .find(|(.., it)| it.lost.is_none() || it.is_outdated)
        {
            return Some(at);
        }
        let listed = self.log.listed().count();
        let (at, damaged, _) =
            (self.findings()).find(|(at, _, it)| *at < listed && !self.is_settled(it))?;
        // The oldest of these has no pinned orphans itself, because revisions increase along the log.
        let pins = |older: &SegmentState<F>| older.superseded_from <= damaged.orphans_until;
        Some(self.log.listed().take(at).position(pins).unwrap_or(at))
    }

    pub(crate) fn repair_purpose(&self, finding: &Finding) -> Purpose {
        match finding.lost {
            None => Purpose::Examine,
            Some(_) if finding.is_outdated => Purpose::Examine,
            Some(_) if self.count_lost(finding) == 0 => Purpose::Copy,
            Some(_) => Purpose::Outline,
        }
    }

    /// See [`DamageStatus::needs_replay`]. Other damage could keep the store from opening.
    pub(crate) fn needs_replay(&self) -> bool {
        let Some((at, _, finding)) = self.findings().next() else {
            return false;
        };
        let Some((cut, base)) = finding.cut.zip(self.log_base) else {
            return false;
        };
        at + 1 == self.log.order.len()
            && self.count_lost(finding) > 0
            && self.manifest.holds(|manifest| {
                cut.sequence >= manifest.durable_before
                    && cut.last_index.max(manifest.applied.index) >= base
            })
    }

    fn is_settled(&self, finding: &Finding) -> bool {
        finding.has_outline && !finding.is_outdated && self.count_lost(finding) > 0
    }

    fn count_lost(&self, finding: &Finding) -> usize {
        self.still_needed(finding).count()
    }

    /// Returns the lost records of a segment that are not dead.
    pub(crate) fn still_needed<'a>(
        &self,
        finding: &'a Finding,
    ) -> impl Iterator<Item = &'a LiveWrite> {
        let is_live = move |it: &&LiveWrite| match it.namespace {
            Namespace::Keys => self.index.find(&it.key, it.write.revision()).is_some(),
            Namespace::Blobs => self.blobs.find(&it.key).is_some(),
        };
        finding.lost.iter().flatten().filter(is_live)
    }

    /// Returns the damaged segments with their positions in `log.order`, oldest first.
    pub(crate) fn findings(&self) -> impl Iterator<Item = (usize, &SegmentState<F>, &Finding)> {
        let states = self.log.order.iter().map(|slot| self.log.table.get(*slot));
        (states.enumerate()).filter_map(|(at, state)| Some((at, state, state.finding.as_ref()?)))
    }
}
