//! The history of one key: all writes since the last compaction.

use std::num::NonZeroU32;

use crate::packing::ValueSize;
use crate::record::{Record, Revision, record_bytes};
use crate::size_class::allocated_bytes;

/// Logical size of a write in addition to its key and value, for revisions, version, lease and
/// index entries. It is constant, so that the quota is reached at the same entry on every member.
const WRITE_OVERHEAD_BYTES: u64 = 64;

/// When a history grows, it reserves space for this fraction (1/8) of its current length.
const SPARE_FRACTION: usize = 8;

/// Identifies an open segment by its position in [`crate::log::SegmentTable`]. Positions are never
/// reused until a snapshot replaces the whole table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Slot(pub(crate) NonZeroU32);

/// Where a record is stored: the segment, and the offset in it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Location {
    pub(crate) slot: Slot,
    /// Offset in units of 8 bytes, so that 32 bits can address 32 GiB.
    eighths: u32,
}

impl Location {
    /// Creates the location of a record. `offset` is in bytes and must be a multiple of 8.
    pub(crate) fn new(slot: Slot, offset: u64) -> Self {
        let eighths = u32::try_from(offset / 8).expect("segments are far smaller than 32 GiB");
        Self { slot, eighths }
    }

    /// Returns the record's offset in the segment, in bytes.
    pub(crate) fn offset(&self) -> u64 {
        u64::from(self.eighths) * 8
    }
}

/// Refers to the record of a readable write. There may be tens of millions of these, so it is
/// packed into 24 bytes. The rest of an old write's metadata is only in its record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RecordRef {
    main: i64,
    sub: u32,
    size: ValueSize,
    pub(crate) location: Location,
}

impl RecordRef {
    pub(crate) fn new(record: &Record<'_>, location: Location) -> Self {
        Self {
            main: record.revision.main,
            sub: record.revision.sub,
            size: record.value_size(),
            location,
        }
    }

    pub(crate) fn revision(&self) -> Revision {
        Revision {
            main: self.main,
            sub: self.sub,
        }
    }

    pub(crate) fn is_tombstone(&self) -> bool {
        self.size == ValueSize::TOMBSTONE
    }

    /// Returns the size of the value; `None` for a tombstone.
    pub(crate) fn value_size(&self) -> Option<ValueSize> {
        (!self.is_tombstone()).then_some(self.size)
    }

    /// Returns the length of the value; 0 for a tombstone.
    pub(crate) fn value_bytes(&self) -> u32 {
        self.size.plain_bytes()
    }

    pub(crate) fn logical_bytes(&self, key: &[u8]) -> u64 {
        tombstone_bytes(key) + u64::from(self.value_bytes())
    }

    /// Returns the size of the record in the log.
    pub(crate) fn record_bytes(&self, key: &[u8]) -> u64 {
        record_bytes(key.len(), self.size.padded_bytes()) as u64
    }
}

/// Metadata of a key's newest write, which puts and compares need. All fields are 0 if that write
/// is a tombstone.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(crate) struct Attributes {
    pub(crate) create_revision: i64,
    pub(crate) version: i64,
    pub(crate) lease: i64,
}

impl Attributes {
    pub(crate) fn new(record: &Record<'_>) -> Self {
        record.put.as_ref().map_or(Self::default(), |put| Self {
            create_revision: put.create_revision,
            version: put.version,
            lease: put.lease,
        })
    }
}

/// A write that is visible at some revision.
#[derive(Debug, Clone, Copy)]
pub(crate) struct VisibleWrite<'a> {
    pub(crate) write: &'a RecordRef,
    /// `None` if this isn't the key's newest write. The attributes are then only in its record.
    pub(crate) attributes: Option<&'a Attributes>,
}

impl VisibleWrite<'_> {
    /// Returns the bytes of the value that a read takes from the disk. The attributes of an old write are
    /// only in its record, which is read and verified as a whole.
    pub(crate) fn value_bytes_read(&self, with_value: bool) -> usize {
        if with_value || self.attributes.is_none() {
            self.write.value_bytes() as usize
        } else {
            0
        }
    }
}

/// The writes of one key.
///
/// Most keys have a single write. It is stored inline, without an allocation.
///
/// Invariants:
/// - there is at least one write
/// - revisions increase from one write to the next
/// - the attributes are those of the newest write
#[derive(Debug)]
pub(crate) enum KeyHistory {
    One(RecordRef, Attributes),
    /// A write and a tombstone, so that deleting the keys of a full store needs little memory.
    Deleted([RecordRef; 2]),
    Many(Vec<RecordRef>, Attributes),
}

impl KeyHistory {
    /// Returns all writes, oldest first. The first ones may be unreadable until
    /// [`crate::index::Index::sweep`] removes them.
    pub(crate) fn writes(&self) -> &[RecordRef] {
        match self {
            Self::One(write, _) => std::slice::from_ref(write),
            Self::Deleted(writes) => writes,
            Self::Many(writes, _) => writes,
        }
    }

    /// Returns true if the newest write is a put.
    pub(crate) fn is_live(&self) -> bool {
        self.writes().last().is_some_and(|it| !it.is_tombstone())
    }

    /// Returns the size of the history's own allocation.
    pub(crate) fn memory_bytes(&self) -> u64 {
        match self {
            Self::One(..) | Self::Deleted(_) => 0,
            Self::Many(writes, _) => allocated_bytes(writes.capacity() * size_of::<RecordRef>()),
        }
    }

    /// Returns [`KeyHistory::memory_bytes`] after so many writes, of which none was removed.
    pub(crate) fn bytes_for(writes: usize, is_deleted: bool) -> u64 {
        if writes <= 1 + usize::from(is_deleted) {
            return 0;
        }
        let mut capacity = 2;
        while capacity < writes {
            capacity += capacity / SPARE_FRACTION + 1;
        }
        allocated_bytes(capacity * size_of::<RecordRef>())
    }

    pub(crate) fn newest_attributes(&self) -> &Attributes {
        match self {
            Self::One(_, newest) | Self::Many(_, newest) => newest,
            Self::Deleted(_) => &Attributes {
                create_revision: 0,
                version: 0,
                lease: 0,
            },
        }
    }

    /// Returns the write that is visible at `revision`, or `None` if the key doesn't exist there.
    pub(crate) fn at(&self, revision: i64) -> Option<VisibleWrite<'_>> {
        let newest = self.writes().last()?;
        let seen = if newest.main <= revision {
            VisibleWrite {
                write: newest,
                attributes: Some(self.newest_attributes()),
            }
        } else {
            VisibleWrite {
                write: self.newest_write_at(revision)?,
                attributes: None,
            }
        };
        (!seen.write.is_tombstone()).then_some(seen)
    }

    /// Returns the newest write at or before `revision`, even if it is a tombstone.
    pub(crate) fn newest_write_at(&self, revision: i64) -> Option<&RecordRef> {
        let writes = self.writes();
        let seen = writes.partition_point(|write| write.main <= revision);
        writes.get(seen.checked_sub(1)?)
    }

    /// Returns the write with exactly this revision.
    pub(crate) fn find(&self, revision: Revision) -> Option<&RecordRef> {
        let writes = self.writes();
        let found = writes
            .binary_search_by_key(&revision, RecordRef::revision)
            .ok()?;
        Some(&writes[found])
    }

    /// Returns the write with exactly this revision, so that its location can be changed.
    pub(crate) fn find_mut(&mut self, revision: Revision) -> Option<&mut RecordRef> {
        let writes = match self {
            Self::One(write, _) => std::slice::from_mut(write),
            Self::Deleted(writes) => writes,
            Self::Many(writes, _) => writes,
        };
        let found = writes
            .binary_search_by_key(&revision, RecordRef::revision)
            .ok()?;
        Some(&mut writes[found])
    }

    /// Appends a write. Returns the attributes of the previous write, which [`KeyHistory::pop`]
    /// needs to undo this.
    pub(crate) fn push(&mut self, write: RecordRef, attributes: Attributes) -> Attributes {
        match self {
            Self::One(first, newest) => {
                let before = *newest;
                *self = match write.is_tombstone() {
                    true => Self::Deleted([*first, write]),
                    false => Self::Many(vec![*first, write], attributes),
                };
                before
            }
            Self::Deleted([first, tombstone]) => {
                *self = Self::Many(vec![*first, *tombstone, write], attributes);
                Attributes::default()
            }
            Self::Many(writes, newest) => {
                if writes.len() == writes.capacity() {
                    // The default doubling would leave up to half of the memory unused.
                    writes.reserve_exact(writes.len() / SPARE_FRACTION + 1);
                }
                writes.push(write);
                std::mem::replace(newest, attributes)
            }
        }
    }

    /// Removes the last write, and returns it. Returns `None` if it is the only one. `before` are
    /// the attributes of the write before it.
    pub(crate) fn pop(&mut self, before: Attributes) -> Option<RecordRef> {
        match self {
            Self::One(..) => None,
            &mut Self::Deleted([first, tombstone]) => {
                *self = Self::One(first, before);
                Some(tombstone)
            }
            Self::Many(writes, newest) => {
                let popped = writes.pop();
                *newest = before;
                self.shrink();
                popped
            }
        }
    }

    /// Returns how many writes, starting with the oldest, are invisible to reads at `revision` and
    /// later. A tombstone at exactly `revision` is kept until the next compaction, because a watch
    /// that starts at `revision` must still deliver it.
    pub(crate) fn unreadable_writes(&self, revision: i64) -> usize {
        let writes = self.writes();
        let seen = writes.partition_point(|write| write.main <= revision);
        let Some(newest) = seen.checked_sub(1) else {
            return 0;
        };
        let write = &writes[newest];
        if write.is_tombstone() && write.main < revision {
            seen
        } else {
            newest
        }
    }

    /// Removes the oldest `count` writes, but always keeps the last one.
    pub(crate) fn drop_oldest(&mut self, count: usize) {
        match self {
            Self::Deleted([_, tombstone]) if count > 0 => {
                *self = Self::One(*tombstone, Attributes::default());
            }
            Self::One(..) | Self::Deleted(_) => {}
            Self::Many(writes, _) => {
                writes.drain(..count.min(writes.len() - 1));
                self.shrink();
            }
        }
    }

    /// Moves the writes into a new allocation of the same size.
    pub(crate) fn reallocate(&mut self) {
        if let Self::Many(writes, _) = self {
            let mut moved = Vec::with_capacity(writes.capacity());
            moved.append(writes);
            *writes = moved;
        }
    }

    fn shrink(&mut self) {
        if let Self::Many(writes, newest) = self {
            match writes[..] {
                [only] => *self = Self::One(only, *newest),
                [first, last] if last.is_tombstone() => *self = Self::Deleted([first, last]),
                // Free the capacity that the remaining writes do not need.
                _ if writes.capacity() > writes.len() + writes.len() / SPARE_FRACTION + 1 => {
                    // With mimalloc, `shrink_to` frees nothing unless the size is halved.
                    *self = Self::Many(writes.clone(), *newest);
                }
                _ => {}
            }
        }
    }
}

/// Returns the logical size of a tombstone for `key`.
pub(crate) fn tombstone_bytes(key: &[u8]) -> u64 {
    key.len() as u64 + WRITE_OVERHEAD_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::{Namespace, Put};

    fn write(main: i64) -> (RecordRef, Attributes) {
        let record = Record {
            namespace: Namespace::Keys,
            key: b"key",
            revision: Revision { main, sub: 0 },
            put: Some(Put {
                create_revision: 1,
                version: main,
                lease: 0,
                value: b"value",
                plain_bytes: None,
            }),
        };
        let slot = Slot(NonZeroU32::MIN);
        let location = Location::new(slot, 8 * main.unsigned_abs());
        (RecordRef::new(&record, location), Attributes::new(&record))
    }

    fn history(writes: i64) -> KeyHistory {
        let (first, attributes) = write(1);
        let mut history = KeyHistory::One(first, attributes);
        for main in 2..=writes {
            let (write, attributes) = write(main);
            history.push(write, attributes);
        }
        history
    }

    fn room(history: &KeyHistory) -> usize {
        match history {
            KeyHistory::One(..) => 1,
            KeyHistory::Deleted(_) => 2,
            KeyHistory::Many(writes, _) => writes.capacity(),
        }
    }

    #[test]
    fn a_key_with_one_write_takes_56_bytes_in_the_index_and_a_further_write_24() {
        assert_eq!(size_of::<RecordRef>(), 24);
        assert_eq!(size_of::<KeyHistory>(), 56);
    }

    #[test]
    fn a_history_has_little_room_to_spare() {
        for writes in [2, 3, 10, 1_000, 12_345] {
            let room = room(&history(writes));
            assert!(
                room * 8 <= writes as usize * 9 + 8,
                "{room} for {writes} writes"
            );
        }
        let mut history = history(1_000);
        history.drop_oldest(900);
        assert!(room(&history) <= 113, "{}", room(&history));
    }

    #[test]
    fn only_the_newest_write_has_its_attributes_at_hand() {
        let history = history(3);
        let newest = history.at(3).and_then(|seen| seen.attributes);
        assert_eq!(newest, Some(&write(3).1));
        assert_eq!(history.at(2).unwrap().write, &write(2).0);
        assert_eq!(history.at(2).unwrap().attributes, None);
    }

    #[test]
    fn a_write_that_is_taken_back_leaves_the_attributes_of_the_one_before() {
        for writes in [1, 2, 5] {
            let mut history = history(writes);
            let (next, attributes) = write(writes + 1);
            let before = history.push(next, attributes);
            assert_eq!(history.pop(before), Some(next));
            assert_eq!(history.writes().len(), writes as usize);
            assert_eq!(history.newest_attributes(), &write(writes).1);
        }
    }

    #[test]
    fn what_stays_of_a_shortened_history_keeps_the_newest_attributes() {
        let mut history = history(9);
        history.drop_oldest(7);
        assert_eq!(history.newest_attributes(), &write(9).1);
        history.drop_oldest(1);
        assert!(matches!(history, KeyHistory::One(..)));
        assert_eq!(history.newest_attributes(), &write(9).1);
    }
}
