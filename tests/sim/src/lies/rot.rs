//! Bits flip in the stores. A member may fail because of that, but it must never respond with a damaged value, and
//! neither may a member that gets its snapshot.
//!
//! Rot below the page cache becomes visible only when the cache is lost. So some bits flip while a member runs, and
//! others while it is down.

use super::history::{LITERAL_BYTES, value_of};
use super::{Checked, Cluster, Occurrence, STORAGE_WORKS, id};
use crate::key::Key;

impl Cluster<'_> {
    /// Ends a run. Nothing is promised about progress, because any number of members may fail.
    pub(super) fn run_with_rot(&mut self) -> Checked {
        self.may_fail = true;
        for _ in 0..self.rng.u8(1..6) {
            // This member may need a snapshot afterwards.
            if self.rng.u8(0..3) == 0 {
                let lagging = self.rng.usize(0..self.members.len());
                self.isolate(lagging);
                self.run_for(0, 600)?;
            }
            let at = self.rng.usize(0..self.members.len());
            let value = self.some_value(at);
            if self.rng.u8(0..3) == 0 {
                self.crash(at);
            }
            // A start can locate a single bit.
            let bits = self.rng.u8(1..=2);
            self.flip_bits(at, bits, value);
            self.end_partitions();
            let started = self.start(at);
            self.tolerate_rot(at, started)?;
            self.run_for(0, 500)?;
        }
        Ok(())
    }

    /// Ends a member's process if `result` is an error of its damaged store.
    pub(super) fn tolerate_rot(&mut self, at: usize, result: Checked) -> Checked {
        match result {
            Err((STORAGE_WORKS, why)) if self.may_fail && self.members[at].volume.has_rot => {
                self.print(format_args!("{} fails: {why}", id(at)));
                self.tally.count(Occurrence::FailureByRot);
                self.crash(at);
                Ok(())
            }
            result => result,
        }
    }

    /// Returns some bytes of a current value or of an overwritten one, or `None` for any other place.
    fn some_value(&mut self, at: usize) -> Option<(Vec<u8>, Occurrence)> {
        let (committed, key) = (
            self.members[at].volume.committed,
            Key::random(&mut self.rng),
        );
        let current = self.histories.value(committed, key)?;
        let (write, kind) = match self.rng.u8(0..4) {
            0 => return None,
            1 => {
                let mut index = self.histories.end(committed).index;
                index.0 = self.rng.u64(0..=index.0);
                let old = self
                    .histories
                    .value(self.histories.up_to(committed, index), key);
                (
                    old.filter(|old| *old != current)?,
                    Occurrence::RotInOldValue,
                )
            }
            _ => (current, Occurrence::RotInCurrentValue),
        };
        Some((value_of(write)[LITERAL_BYTES].to_vec(), kind))
    }

    pub(super) fn flip_bits(&mut self, at: usize, bits: u8, value: Option<(Vec<u8>, Occurrence)>) {
        let member = &mut self.members[at];
        let (bytes, kind) = value.unwrap_or((Vec::new(), Occurrence::RotAnywhere));
        let Some(path) = member
            .volume
            .disk
            .flip_bits_in_store(&mut self.rng, bits, &bytes)
        else {
            return;
        };
        member.volume.has_rot = true;
        self.tally.count(kind);
        if member.process.is_none() {
            self.tally.count(Occurrence::RotWhileDown);
        }
        self.print(format_args!(
            "{bits} bits flip in {} of {}",
            path.display(),
            id(at)
        ));
    }
}
