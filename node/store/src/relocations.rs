//! Where a rewrite has copied the live records, until the index points there.

use std::collections::VecDeque;

use crate::delta_list::DeltaList;
use crate::key::Key;
use crate::record::{Namespace, Revision};

pub(crate) struct Relocation {
    pub(crate) namespace: Namespace,
    pub(crate) key: Key,
    pub(crate) revision: Revision,
    /// Offset of the copied record in the new segment.
    pub(crate) to: u64,
}

/// A queue of relocations. A segment can have a million records, so each takes only about 12 bytes.
#[derive(Default)]
pub(crate) struct Relocations {
    /// The rest of the oldest batch.
    unpacked: VecDeque<Relocation>,
    /// None of the batches is empty.
    batches: VecDeque<(Box<[Key]>, DeltaList)>,
}

impl Relocations {
    pub(crate) fn push(&mut self, batch: &[Relocation]) {
        if batch.is_empty() {
            return;
        }
        // Offsets are multiples of 8, which leaves their lowest bit for the namespace.
        let row = |it: &Relocation| {
            let place = it.to.cast_signed() | i64::from(it.namespace == Namespace::Blobs);
            [it.revision.main, i64::from(it.revision.sub), place]
        };
        let rows: Vec<_> = batch.iter().map(row).collect();
        let keys = batch.iter().map(|it| it.key.clone()).collect();
        self.batches.push_back((keys, DeltaList::new(&rows)));
    }

    pub(crate) fn pop(&mut self) -> Option<Relocation> {
        if self.unpacked.is_empty() {
            let (keys, rows) = self.batches.pop_front()?;
            for (key, [main, sub, place]) in keys.into_iter().zip(rows.rows()) {
                let sub = u32::try_from(sub).expect("`push` has widened it");
                self.unpacked.push_back(Relocation {
                    namespace: match place & 1 {
                        0 => Namespace::Keys,
                        _ => Namespace::Blobs,
                    },
                    key,
                    revision: Revision { main, sub },
                    to: (place & !1).cast_unsigned(),
                });
            }
        }
        self.unpacked.pop_front()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.unpacked.is_empty() && self.batches.is_empty()
    }
}
