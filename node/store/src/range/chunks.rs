//! Reads a range chunk by chunk, so that a streamed answer needs little memory however large it is.

use raftery_fs::Fs;

use super::RangeRead;
use super::cold::ColdPairs;
use crate::error::{ReadError, StoreError};
use crate::op::RangeOp;
use crate::result::KeyValue;
use crate::store::Store;

/// A range that is read chunk by chunk, in key order and at one revision.
#[derive(Debug, Clone)]
pub struct ChunkedRange(RangeRead);

/// A part of a range's answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RangeChunk {
    /// The key-value pairs, which follow those of the previous chunk.
    pub kvs: Vec<KeyValue>,
    /// The rest of the answer; only the last chunk has it.
    pub end: Option<RangeEnd>,
}

/// The part of a range's answer that is known once the whole range has been visited. The fields mean
/// the same as those of [`crate::RangeResult`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RangeEnd {
    /// True if the limit cut off further pairs.
    pub more: bool,
    /// The number of keys in the range, ignoring the limit.
    pub count: i64,
    /// The store's revision when the read began.
    pub revision: i64,
}

impl ChunkedRange {
    /// Visits about `visits_max` keys; values count according to their size. Returns the next chunk
    /// once it has about `chunk_bytes` or the range ends. Don't call this again after the last chunk.
    ///
    /// # Errors
    /// [`StoreError::Compacted`] if the revision has been compacted since the previous step.
    /// [`ReadError::Io`] if a record can't be read.
    pub fn step<F: Fs>(
        &mut self,
        store: &Store<F>,
        visits_max: usize,
        chunk_bytes: u64,
    ) -> Result<Option<RangeChunk>, ReadError> {
        let cold = self.begin_step(store, visits_max, chunk_bytes)?;
        self.finish_step(cold, chunk_bytes)
    }

    /// The part of [`ChunkedRange::step`] that needs the store; see [`crate::RangeRead::begin_step`].
    ///
    /// # Errors
    /// See [`ChunkedRange::step`].
    pub fn begin_step<F: Fs>(
        &mut self,
        store: &Store<F>,
        visits_max: usize,
        chunk_bytes: u64,
    ) -> Result<ColdPairs<F>, ReadError> {
        self.0.chunk_bytes = chunk_bytes;
        self.0.visit_next(store, visits_max)
    }

    /// The part of [`ChunkedRange::step`] that needs no lock on the store, and may wait for the disk.
    ///
    /// # Errors
    /// [`ReadError::Io`] if a record can't be read.
    pub fn finish_step<F: Fs>(
        &mut self,
        cold: ColdPairs<F>,
        chunk_bytes: u64,
    ) -> Result<Option<RangeChunk>, ReadError> {
        let read = &mut self.0;
        let end = read.finish_step(cold)?.then_some(RangeEnd {
            more: read.more,
            count: read.count,
            revision: read.current_revision,
        });
        if end.is_none() && read.pairs_bytes < chunk_bytes {
            return Ok(None);
        }
        read.pairs_bytes = 0;
        let kvs = read.take_pairs();
        Ok(Some(RangeChunk { kvs, end }))
    }
}

impl<F: Fs> Store<F> {
    /// Begins to read a range chunk by chunk. Ignores the sort options and the filters of `op`.
    ///
    /// # Errors
    /// See [`Store::range`].
    pub fn begin_chunks(&self, op: &RangeOp) -> Result<ChunkedRange, StoreError> {
        self.begin_range(RangeOp {
            limit: op.limit,
            revision: op.revision,
            keys_only: op.keys_only,
            count_only: op.count_only,
            ..RangeOp::new(op.range.clone())
        })
        .map(ChunkedRange)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::key_range::KeyRange;
    use crate::testing::TestStore;
    use crate::{PutOp, RangeResult, WriteOp};

    /// A store with ten keys of two revisions each.
    fn store() -> TestStore {
        let mut store = TestStore::new();
        for value in ["old", "new"] {
            for number in 0..10 {
                let op = PutOp {
                    key: format!("key-{number}").into(),
                    value: format!("{value} {number}").into(),
                    ..PutOp::default()
                };
                store.apply(&WriteOp::Put(op)).unwrap();
            }
        }
        store
    }

    fn all() -> RangeOp {
        RangeOp::new(KeyRange::From(Bytes::from_static(b"key")))
    }

    /// Reads everything in steps of three keys. Returns the number of chunks, and their sum.
    fn read(store: &TestStore, op: &RangeOp, chunk_bytes: u64) -> (usize, RangeResult) {
        let mut read = store.begin_chunks(op).unwrap();
        let (mut kvs, mut chunks) = (Vec::new(), 0);
        loop {
            let Some(chunk) = read.step(&store.store, 3, chunk_bytes).unwrap() else {
                continue;
            };
            chunks += 1;
            kvs.extend(chunk.kvs);
            if let Some(RangeEnd {
                more,
                count,
                revision,
            }) = chunk.end
            {
                let whole = RangeResult {
                    kvs,
                    more,
                    count,
                    revision,
                };
                return (chunks, whole);
            }
        }
    }

    #[test]
    fn chunks_add_up_to_the_answer_of_a_range() {
        let store = store();
        let nothing = KeyRange::Key(Bytes::from_static(b"absent"));
        for op in [
            all(),
            RangeOp::new(KeyRange::Key(Bytes::from_static(b"key-3"))),
            RangeOp::new(nothing),
            RangeOp { limit: 4, ..all() },
            RangeOp { limit: 10, ..all() },
            RangeOp {
                count_only: true,
                limit: 4,
                ..all()
            },
            RangeOp {
                revision: 7,
                ..all()
            },
            RangeOp {
                keys_only: true,
                revision: 11,
                limit: 9,
                ..all()
            },
        ] {
            let whole = store.range(&op).unwrap();
            let (_, few) = read(&store, &op, u64::MAX);
            let (_, many) = read(&store, &op, 1);
            assert_eq!((&few, &many), (&whole, &whole), "{op:?}");
        }
    }

    #[test]
    fn a_chunk_ends_with_the_pair_that_fills_it() {
        let store = store();
        assert_eq!(read(&store, &all(), 1).0, 10);
        assert_eq!(read(&store, &all(), 300).0, 5);
        assert_eq!(read(&store, &all(), u64::MAX).0, 1);
    }

    #[test]
    fn writes_after_the_first_chunk_are_invisible_and_a_compaction_ends_the_read() {
        let mut store = store();
        let mut read = store.begin_chunks(&all()).unwrap();
        read.step(&store.store, 3, 1).unwrap().unwrap();
        let op = PutOp {
            key: "key-1".into(),
            value: "newest".into(),
            ..PutOp::default()
        };
        let revision = store.apply(&WriteOp::Put(op)).unwrap().revision();
        let chunk = read.step(&store.store, 3, 1).unwrap().unwrap();
        assert_eq!(chunk.kvs[0].value, "new 1");
        store.apply(&WriteOp::Compact { revision }).unwrap();
        let refused = read.step(&store.store, 3, 1).unwrap_err();
        assert!(
            matches!(refused, ReadError::Refused(StoreError::Compacted { .. })),
            "{refused}"
        );
    }
}
